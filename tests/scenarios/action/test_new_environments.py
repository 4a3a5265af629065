"""Which deployments skip an environment without a state."""

import pytest

from tests.scenarios.action.conftest import Runners
from tests.support.actions.events import push, workflow_dispatch
from tests.support.worlds.world import World

DEPLOYMENT = {"environment": "staging", "wait_for_runs": "1m", "skip_superseded": "true"}


@pytest.mark.parametrize(
    ("case", "is_skipped"),
    [
        ("added", True),
        ("added while an empty environment is removed", True),
        ("renamed", False),
        ("declared before", False),
        ("restored", False),
        ("half of the state is left", False),
        ("re-run", False),
        ("manual run", False),
    ],
)
def test_only_an_environment_that_the_push_adds_is_skipped(
    world: World, runner: Runners, case: str, is_skipped: bool
) -> None:
    before = world.environment("old").unit("app").initialise("old").git("rev-parse", "HEAD")
    if case == "renamed":
        world.reconcile("-e", "old")
    if case in ("renamed", "added while an empty environment is removed"):
        world.remove("environments/old.yaml")
    sha = world.environment("staging").commit()
    if case == "declared before":
        before, sha = sha, world.unit("other").commit()
    if case == "restored":
        world.remove("environments/staging.yaml").commit()
        before, sha = world.unit("other").commit(), world.environment("staging").commit()
    if case == "half of the state is left":
        world.nyl("state", "init", "-e", "staging")
        world.git("push", "origin", ":nyl/staging/observed")
    event = workflow_dispatch(sha) if case == "manual run" else push(sha, before=before)
    clone = world.clone("job", "--depth=1")

    run = runner(event, clone, attempt=2 if case == "re-run" else 1, is_warm=True).run_action(**DEPLOYMENT)

    assert (run.outputs.get("up-to-date") == "true", "Skipped staging" in run.text) == (is_skipped, is_skipped), (
        run.text
    )


@pytest.mark.parametrize("is_updated", [False, True])
def test_the_warning_leads_to_a_form_that_offers_the_environment(world: World, runner: Runners, is_updated) -> None:
    world.environment("old").unit("app").nyl("init", "--github", "--action", "acme/nyl@v1")
    before = world.commit()
    world.environment("staging").nyl("update", "github", "--check", exits=2)
    if is_updated:
        world.nyl("update", "github")

    run = runner(push(world.commit(), before=before), is_warm=True).run_action(**DEPLOYMENT)

    [warning] = run.step("run").log.annotations("warning")
    assert ("nyl-operate" in warning.data, "nyl update github" in warning.data) == (True, not is_updated)
