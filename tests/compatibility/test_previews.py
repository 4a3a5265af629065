"""Current code updates and removes the previews that a release deployed from a deleted branch."""

import pytest

from tests.compatibility.snapshot import since
from tests.support.worlds.previews import down, expire, fresh_clone, prune, record, service, services, up
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow
since_0_3 = pytest.mark.parametrize("release", since("0.3.0"))
since_0_4 = pytest.mark.parametrize("release", since("0.4.0"))


@pytest.fixture
def world(world: World) -> World:
    """The recorded project, with the files that represent the previews' resources."""
    for name in ("pr-7", "pr-8"):
        (world.tmp / f"{name}.storefront").touch()
    return world


@since_0_3
@pytest.mark.every_release
def test_a_preview_is_listed_and_stays_current(world: World) -> None:
    assert "pr-7" in world.nyl("get", "environments").stdout
    world.nyl("state", "check", "-e", "pr-7")
    world.git("fetch", "-q", "origin", "refs/nyl-previews/pr-7")
    world.git("switch", "-q", "--detach", record(world)["sourceCommit"])

    assert up(world).verdicts("pr-7") == {"storefront": "current"}
    assert world.ran() == []


@since_0_3
def test_a_failed_preview_is_pruned_and_another_is_removed_on_request(world: World) -> None:
    expire(world, "pr-8")
    assert prune(world) == {"pr-8": True}
    assert services(world, "storefront") == ["pr-7"]

    down(world)
    assert services(world, "storefront") == []
    assert [ref for ref in world.refs() if "/pr-" in ref] == []


@pytest.fixture
def trial(world: World) -> World:
    """The recorded project, with the resources of both pushes to `trial`. The second push has failed."""
    for resource in ("storefront", "search", "queue"):
        (world.tmp / f"trial.{resource}").touch()
    return world


@since_0_4
def test_a_removal_tears_down_the_success_and_skips_a_failed_push_without_claims(trial: World) -> None:
    assert "NYL-PREVIEW-SHARED" in down(trial, "trial", cwd=fresh_clone(trial)).codes

    assert [file.name for file in trial.tmp.glob("trial.*")] == ["trial.queue"]
    assert "refs/nyl-previews/trial" not in trial.refs()


@since_0_4
def test_a_push_that_corrects_a_failed_one_runs_only_the_failed_unit(trial: World) -> None:
    trial.git("fetch", "-q", "origin", "refs/nyl-previews/trial")
    trial.git("switch", "-q", "--detach", record(trial, "trial")["sourceCommit"])
    service(trial, "storefront", script="true").commit(push=False)

    assert up(trial, "trial").verdicts("trial") == {"storefront": "executed", "search": "current"}
    assert trial.ran() == ["storefront"]
