"""GitHub drops a job output that contains a masked value. That must not change a deployment."""

import json

import pytest

from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host

FORMATTED = json.dumps({"hosts": ["db", "production"], "ports": [[5432]]}, indent=2)
SHORT = "\n".join([*'[]{}",1=-\\', "],", "true", "false", "dev", "production", "planned", "up-to-date"])
FIRST = "Validate and plan"


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


def deploy(world, github, secret, settings="", **spec):
    """Deploy four environments, and commit a change that `eu-1` does not have."""

    def declare(version):
        for name in ("dev", "production", "us"):
            world.environment(name, values={"version": version})

    github.secrets = {"CONFIG": secret}
    world.write("nyl.toml", f'[github]\nsecrets = ["CONFIG"]\nstages = ["dev eu-1", "*"]\n{settings}')
    world.environment("eu-1", values={"version": "a"}).unit("app", arguments=["{{ values.version }}"], **spec)
    declare("a")
    world.nyl("init", "--github")
    world.initialise("dev", "eu-1", "production", "us").reconcile(
        "-e", "dev", "-e", "eu-1", "-e", "production", "-e", "us"
    )
    declare("b")
    world.forget().commit(push=False)


@pytest.mark.long
@pytest.mark.parametrize(
    ("secret", "settings", "first"),
    [
        (FORMATTED, "", [FIRST]),
        (f"{FORMATTED}\ndev", "", [FIRST]),
        (SHORT, "separate_plans = true", ["Validate", "Plan dev", "Plan eu-1", "Plan production", "Plan us"]),
    ],
    ids=["json", "name", "separate"],
)
def test_the_same_environments_are_deployed_with_any_secret(world, github, secret, settings, first):
    deploy(world, github, secret, settings)

    assert github.merge(), github.log

    assert github.started == [*first, "Reconcile dev", "Reconcile production", "Reconcile us"]
    assert world.ran() == ["app"] * 3
    assert "GitHub drops" not in github.jobs[0].text


@pytest.mark.long
def test_a_value_that_a_unit_masks_stops_no_stage(world, github):
    deploy(world, github, "", plan=["echo", "::add-mask::production"])

    assert github.merge(), github.log

    assert (github.started[1], github.gates) == ("Reconcile dev", ["dev", "production", "us"])


@pytest.mark.long
def test_a_stage_still_reports_that_it_is_up_to_date_or_superseded(world, github):
    deploy(world, github, SHORT, fingerprint=["true"])
    world.environment("production", values={"version": "a"}).environment("us", values={"version": "a"})
    world.commit(push=False)
    assert github.merge(), github.log
    assert github.started[2:] == ["Plan dev", "Reconcile dev", "Plan eu-1", "Plan production", "Plan us"]

    world.environment("dev", values={"version": "c"}).commit(push=False)
    github.at_gate = lambda _: world.environment("dev", values={"version": "b"}).commit()
    assert github.merge(), github.log
    assert github.started[2:] == ["Plan dev", "Reconcile dev", "Plan eu-1"]


@pytest.mark.long
def test_an_approval_follows_the_fallback_and_skips_environments(world, github):
    deploy(world, github, SHORT)
    world.unit("manual", approval="manual").commit()

    assert not github.dispatch("nyl-approve", environment="dev", skip="eu-1 us")

    assert (github.started[1], github.gates) == ("List the stages", ["dev", "production"])
    assert world.ran().count("manual") == 1


@pytest.mark.long
def test_a_workflow_that_passes_the_stages_as_json_learns_which_secret_drops_them(world, github):
    deploy(world, github, FORMATTED)
    workflow = world.root / ".github/workflows/nyl-reconcile.yml"
    workflow.write_text(workflow.read_text().replace("NYL_ACTION_HAS_FALLBACK", "UNUSED"))
    world.commit(push=False)

    first = next(github.start_merge())

    assert "contains a line of the secret in CONFIG. Pass the output `route`" in first.text
