"""A person re-runs a failed deployment, or an old operation or promotion, of the generated workflows."""

import pytest

from tests.scenarios.action.operations import deploy, live, release, start
from tests.support.actions.events import push
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import summary
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import pipeline


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


def operate(github, operation, unit):
    return github.dispatch("nyl-operate", operation=operation, environment="dev", unit=unit, reason="Test")


def assert_superseded(world, github, kept=0):
    """Re-run the last form, which must stop without changing anything."""
    refs, ran = world.refs(), world.ran()
    assert not github.rerun(kept), github.log
    assert "NYL-SOURCE-SUPERSEDED" in summary(github)
    assert "start a new run of the workflow" in summary(github)
    assert (world.refs(), world.ran()) == (refs, ran)


def test_an_old_resume_keeps_a_new_hold_until_a_new_run(world, github):
    start(world.environment().unit("app"))
    world.nyl("hold", "-e", "dev", "--unit", "app", "--reason", "First incident")
    assert operate(github, "resume", "app"), github.log
    world.nyl("hold", "-e", "dev", "--unit", "app", "--reason", "Second incident")

    assert_superseded(world, github)

    assert operate(github, "resume", "app"), github.log
    assert world.plan().verdicts() == {"app": "execute"}


@pytest.mark.long
@pytest.mark.parametrize("kept", [0, 1], ids=["all jobs", "the last job"])
def test_an_old_teardown_keeps_the_recreated_unit(world, github, kept):
    start(world.environment().unit("db", teardown=["true"]))
    world.reconcile()
    assert operate(github, "teardown", "db"), github.log
    world.reconcile()

    assert_superseded(world, github, kept)


@pytest.mark.long
def test_an_old_deploy_keeps_a_newer_release(world, github):
    start(release(world.environment("production"), "v1"), "production")
    world.reconcile("-e", "production")
    assert deploy(github, release(world, "v2").commit()), github.log
    release(world, "v3").commit()
    world.reconcile("-e", "production")

    assert not github.rerun()
    assert ("NYL-SOURCE-SUPERSEDED" in summary(github), live(world), github.gates) == (True, "v3", [])


@pytest.mark.long
def test_a_failed_operation_can_be_retried_after_a_verification(world, github):
    ready = world.tmp / "ready"
    commit = start(
        world.environment("production").unit("app", script=f"test -e {ready}", idempotent=True), "production"
    )
    assert not deploy(github, commit)
    world.nyl("verify", "-e", "production", exits=None)
    ready.touch()

    assert github.rerun(), github.log
    assert world.plan("-e", "production").verdicts("production") == {"app": "none"}


@pytest.mark.long
def test_a_promotion_finishes_its_own_version_until_another_one_follows(world, github):
    ready = world.tmp / "ready"
    pipeline.settled(world).nyl("init", "--github")
    world.unit("gate", labels={"in": "staging"}, script=f"test -e {ready}", idempotent=True)
    own = pipeline.release(world, "v2")
    assert not github.dispatch("nyl-promote", path=pipeline.PATH)
    pipeline.release(world, "v3")
    ready.touch()

    assert github.rerun(), github.log
    assert pipeline.promoted(world) == (1, own, "app:v2")
    world.report("status", "-e", "staging", exits=0)

    pipeline.promote(world)
    pipeline.release(world, "v4")
    assert_superseded(world, github)
    assert_superseded(world, github, kept=2)


@pytest.mark.long
def test_an_approval_can_be_retried_until_another_run_changes_the_environment(world, github):
    ready = world.tmp / "ready"
    world.environment().unit("app", script=f"test -e {ready}", teardown=["true"], idempotent=True, approval="manual")
    start(world)
    assert not github.dispatch("nyl-approve", environment="dev")
    ready.touch()
    assert github.rerun(), github.log

    world.nyl("teardown", "-e", "dev", "--unit", "app", "--reason", "Test", "--approve", "app", "--yes")
    assert_superseded(world, github)


def test_a_teardown_step_can_be_retried_until_its_unit_is_recreated(world, runner):
    ready = world.tmp / "ready"
    world.environment().unit("db", teardown=["test", "-e", str(ready)], idempotent=True).initialise().reconcile()
    event = push(world.git("rev-parse", "HEAD"))

    def tear_down(attempt):
        step = {"command": "teardown", "environment": "dev", "args": "--unit=db", "reason": "Test"}
        return runner(event, attempt=attempt).run_action(**step)

    assert tear_down(attempt=1).step("run").code == 3
    ready.touch()
    world.nyl("recover", "-e", "dev", "--unit", "db", "--retry", "--reason", "Test", exits=None)
    retried = tear_down(attempt=2)
    assert not retried.failed, retried.text

    world.reconcile()
    refs = world.refs()
    assert "NYL-SOURCE-SUPERSEDED" in tear_down(attempt=3).step("run").summary
    assert world.refs() == refs


def summary_of(job):
    return "".join(step.summary for step in job.steps)


def fail_a_test(world, github):
    """Deploy `dev`, whose test fails and so stops `production`. The next test will pass."""
    result = world.tmp / "result.json"
    result.write_text('{"works": "fail"}')
    world.environment().environment("production")
    world.unit("smoke", script=f"cp {result} $NYL_ATTESTATIONS", attestations=[{"name": "works"}], idempotent=True)
    world.nyl("init", "--github")
    world.initialise("dev", "production")
    assert not github.dispatch("nyl-reconcile"), github.log
    assert world.ran() == ["smoke"]
    result.write_text('{"works": "pass"}')
    world.forget()


@pytest.mark.long
@pytest.mark.parametrize("jobs", ["all", "failed"])
def test_a_rerun_repeats_a_failed_test_and_deploys_the_next_stage(world, github, jobs):
    fail_a_test(world, github)
    (failed,) = (job for job in github.jobs if job.failed)
    assert "Re-run all jobs" in summary_of(failed)
    first_attempt = len(github.jobs)

    assert github.rerun(github.jobs.index(failed) if jobs == "failed" else 0), github.log
    assert world.ran() == ["smoke", "smoke"]
    if jobs == "all":
        assert "its test failed in an earlier run" in summary_of(github.jobs[first_attempt])


@pytest.mark.long
def test_the_summary_of_a_reapply_has_its_result_and_then_the_new_status(world, github):
    fail_a_test(world, github)
    assert operate(github, "reapply", "smoke"), github.log
    assert summary(github).startswith("## Reconcile of `dev`: 1 executed")
    # The runner has only a stand-in for `nyl status`.
    steps = [step.name for step in github.jobs[-1].steps if step.conclusion == "success"]
    assert steps[-2:] == ["Run the operation", "Show the environment's status"]
