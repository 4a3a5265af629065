"""A manual `nyl-reconcile` that finds no work explains how to deploy a changed secret."""

import json
import re

import pytest

from tests.scenarios.action.planning_steps import step
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host

NOTE = "Changing a GitHub secret runs no unit"
BOTH_LAYOUTS = pytest.mark.parametrize("job", ["", "dev"], ids=["one job", "separate plans"])


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host, environment_secrets={name: {"API_KEY": "first-key"} for name in ("dev", "prod")})


def deploy(world, github, separate_plans="false"):
    settings = f'[github]\nsecrets = ["API_KEY"]\nstages = ["dev", "prod"]\nseparate_plans = {separate_plans}\n'
    world.write("nyl.toml", settings).environment().environment("prod")
    script = f'echo "$API_KEY" > {world.tmp}/key-$1'
    arguments = ["{{ environment.metadata.name }}"]
    world.unit("app", script=script, arguments=arguments, env={"optional": ["API_KEY"]}, idempotent=True)
    world.nyl("init", "--github")
    world.initialise("dev", "prod").commit(push=False)
    assert github.merge(), github.log


def notes(github):
    """Return the notes in the job summaries of the last run."""
    summaries = "".join(each.summary for job in github.jobs[-len(github.started) :] for each in job.steps)
    return [line for line in summaries.splitlines() if NOTE in line]


@pytest.mark.long
@pytest.mark.parametrize("separate_plans", ["false", "true"])
def test_following_the_note_deploys_a_changed_secret(world, github, separate_plans):
    deploy(world, github, separate_plans)
    github.environment_secrets["prod"]["API_KEY"] = "second-key"

    assert github.dispatch("nyl-reconcile"), github.log
    assert (world.tmp / "key-prod").read_text() == "first-key\n"
    [note] = notes(github)
    workflow, operation = re.search(r"/workflows/([\w-]+)\.yml.* `operation: (\w+)`", note).groups()

    assert github.dispatch(workflow, operation=operation, environment="prod", unit="app", reason="Rotate"), github.log
    assert (world.tmp / "key-prod").read_text() == "second-key\n"


@pytest.mark.long
def test_a_push_and_an_approval_without_work_have_no_note(world, github):
    deploy(world, github)
    world.write("notes.txt", "unrelated\n").commit(push=False)
    assert (github.merge(), github.gates, notes(github)) == (True, [], [])
    assert (github.dispatch("nyl-approve", environment="prod"), github.gates, notes(github)) == (True, [], [])


def deploy_locally(world, operations="hold, reapply", **spec):
    world.write(".github/workflows/nyl-operate.yml", f"options: [{operations}]\n")
    world.environment().environment("prod").unit("app", idempotent=True, **spec).initialise("dev", "prod")
    world.reconcile("-e", "dev", "-e", "prod")


def has_note(world, job, event="workflow_dispatch"):
    """Run only the step that plans, for one environment or for all."""
    files, variables = step(world, [["dev"], ["prod"]], environment=job)
    payload = world.tmp / "event.json"
    payload.write_text(json.dumps({"workflow": ".github/workflows/nyl-reconcile.yml"}))
    run = {"ACTIONS": "true", "EVENT_NAME": event, "EVENT_PATH": str(payload), "REPOSITORY": "acme/shop"}
    world.nyl("action", "run", environ=variables | {f"GITHUB_{name}": value for name, value in run.items()})
    return NOTE in files.summary()


def test_a_scheduled_run_has_no_note(world):
    deploy_locally(world)
    assert (has_note(world, ""), has_note(world, "", "schedule")) == (True, False)


def test_the_note_names_no_operation_that_the_workflows_lack(world):
    deploy_locally(world, operations="hold")
    assert not has_note(world, "")


@BOTH_LAYOUTS
def test_work_in_a_later_stage_prevents_the_note(world, job):
    deploy_locally(world)
    assert has_note(world, job)
    world.unit("cache").commit()
    world.reconcile("-e", "dev")
    assert not has_note(world, job)


@BOTH_LAYOUTS
def test_a_pause_prevents_the_note(world, job):
    deploy_locally(world)
    world.unit("app", idempotent=True, script="echo second").commit()
    world.reconcile("-e", "dev", "-e", "prod")
    world.nyl("rollback", "-e", "prod", "--yes")
    assert not has_note(world, job)


def test_a_job_runs_no_other_environments_fingerprint_for_the_note(world):
    log = world.tmp / "fingerprints"
    deploy_locally(world, fingerprint=["sh", "-c", f"echo $0 >> {log}; echo 1", "{{ environment.metadata.name }}"])
    log.unlink()
    assert (has_note(world, "dev"), set(log.read_text().split())) == (False, {"dev"})
