"""A person can repeat a failed test with --unit, or by re-running a workflow."""

import pytest

from tests.github.events import variables
from tests.support.manual import run_script
from tests.support.worlds.pipeline import PATH, declare_path, promote
from tests.support.worlds.world import World

DEV = {"in": "dev"}


def reports(world: World, result: str) -> World:
    (world.tmp / "result.json").write_text(f'{{"works": "{result}"}}')
    return world.forget()


def service(world: World, version: str = "v1", **smoke) -> World:
    world.environment("dev", unitSelector={"matchLabels": DEV})
    world.unit("app", labels=DEV, script=f"echo {version}", idempotent=True)
    spec = {"dependsOn": [{"unit": "app", "rerun": True}], "idempotent": True} | smoke
    script = f"cp {world.tmp}/result.json $NYL_ATTESTATIONS"
    return world.unit("smoke", labels=DEV, script=script, attestations=[{"name": "works"}], **spec)


def failed_release(world: World, **smoke) -> World:
    """Deploy v1, which passes, and v2, which fails."""
    service(reports(world, "pass"), **smoke).initialise().reconcile()
    service(reports(world, "fail"), "v2", **smoke).commit()
    world.reconcile(exits=3)
    return world.forget()


def advised(run) -> list[str]:
    (fix,) = (each["fix"] for each in run.diagnostics if each["code"] == "NYL-ATTESTATION-FAILED")
    return fix.split("`")[1].split()[1:]


def attempt(world: World, number: int) -> dict[str, str]:
    commit = {"GITHUB_REF": "refs/heads/main", "GITHUB_SHA": world.git("rev-parse", "HEAD")}
    return variables("push", GITHUB_EVENT_PATH="", GITHUB_RUN_ATTEMPT=str(number), **commit)


def test_unit_repeats_a_failed_test_but_no_pass(world: World) -> None:
    service(reports(world, "fail")).initialise().reconcile(exits=3)
    retry = advised(reports(world, "pass").reconcile(exits=3))
    assert (retry, world.ran()) == (["reconcile", "-e", "dev", "--unit", "smoke"], [])
    world.nyl(*retry)
    world.nyl(*retry)
    assert world.ran() == ["smoke"]


@pytest.mark.long
def test_a_test_that_fails_again_runs_once_and_offers_the_rollback(world: World) -> None:
    run = failed_release(world).nyl("reconcile", "-e", "dev", "--unit", "smoke", exits=3)
    assert world.ran() == ["smoke"]
    assert "To roll dev back" in run.stderr


@pytest.mark.long
@pytest.mark.parametrize("smoke", [{"idempotent": False}, {"approval": "manual"}], ids=str)
def test_a_test_that_needs_an_approval_is_not_retried(world: World, smoke) -> None:
    service(reports(world, "fail"), **smoke).initialise().reconcile(exits=(2, 3))
    world.reconcile("--approve-all", exits=3)
    assert "--reapply" in advised(world.forget().reconcile("--unit", "smoke", exits=3))
    assert world.ran() == []


@pytest.mark.long
def test_a_rerun_announces_the_test_and_stays_within_its_plan(world: World) -> None:
    file = failed_release(world).tmp / "plan.json"
    rerun = attempt(reports(world, "pass"), 2)
    file.write_text(world.plan(environ=attempt(world, 1)).stdout)
    assert advised(world.reconcile("--plan", file, environ=rerun, exits=3))[-2:] == ["--unit", "smoke"]
    assert world.ran() == []

    plan = world.plan(environ=rerun)
    assert (plan.verdicts(), plan.codes) == ({"app": "none", "smoke": "execute"}, set())
    assert plan.environment()["units"]["smoke"]["reasons"] == ["its test failed in an earlier run"]
    file.write_text(plan.stdout)
    world.reconcile("--plan", file, environ=rerun)
    assert world.ran() == ["smoke"]


@pytest.mark.long
def test_the_advised_retry_keeps_a_rollback(world: World) -> None:
    rollback = failed_release(world).report("rollback", "-e", "dev", "--yes", exits=3)
    before = world.stored("desired/environment.yaml", "desired")
    for run in (rollback, world.report("status", "-e", "dev", exits=(2, 3))):
        world.forget().nyl(*advised(run), exits=3)
        assert world.ran() == ["smoke"]
    reports(world, "pass").nyl(*advised(rollback))
    assert world.stored("desired/environment.yaml", "desired")["override"] == before["override"]


@pytest.mark.long
def test_a_verification_replaces_a_failure_and_only_it_repeats_its_own(world: World) -> None:
    failed_release(world, verify=["sh", "-c", f"cp {world.tmp}/result.json $NYL_ATTESTATIONS"])
    reports(world, "pass").nyl("verify", "-e", "dev")
    world.reconcile()
    reports(world, "fail").nyl("verify", "-e", "dev", exits=3)
    assert advised(world.reconcile("--unit", "smoke", exits=3))[0] == "verify"
    assert world.ran() == []


@pytest.mark.long
def test_a_promotion_shows_the_failures_before_a_pass(world: World) -> None:
    declare_path(service(reports(world, "fail")), values={}, evidence="attested")
    world.environment("staging", unitSelector={"matchLabels": {"in": "x"}}, source={"fromPromotion": {"path": PATH}})
    world.initialise("dev", "staging").reconcile(exits=3)
    assert "run `nyl reconcile -e dev --unit smoke`" in promote(world, exits=(1, 2, 3)).diagnostics[0]["fix"]
    world.reconcile("--unit", "smoke", exits=3)
    world.write("README.md", "Read me").commit()
    reports(world, "pass").reconcile("--unit", "smoke")
    world.reconcile()
    summary = world.tmp / "summary.md"
    assert "pass, after 2 failures" in world.nyl("promote", PATH, f"--report=markdown:{summary}").stdout
    assert "pass, after 2 failures" in summary.read_text()

    for version, result, exits in (("v2", "fail", 3), ("v3", "pass", 0)):
        service(reports(world, result), version).commit()
        world.reconcile(exits=exits)
    assert world.nyl("promote", PATH).stdout.count(" pass\n") == 1


@pytest.mark.long
def test_status_calls_the_environment_failing_and_advises_one_command(world: World) -> None:
    shown = run_script("nyl status # exits 3", failed_release(world).project, world.environ)
    assert ["dev", "failing"] in (line.split()[:2] for line in shown.splitlines())
    assert shown.count("nyl ") == shown.count("nyl reconcile -e dev --unit smoke`") == 1


@pytest.mark.long
def test_a_shallow_clone_can_run_the_abbreviated_rollback_of_status(world: World) -> None:
    clone = failed_release(world, idempotent=False, forwardOnly=False).clone("shallow", "--depth=1")
    shown = run_script("nyl status # exits 3", clone, world.environ)
    (rollback,) = (line.split()[1:] for line in shown.splitlines() if "nyl rollback" in line)
    assert len(rollback[-1]) == 26
    reports(world, "pass").nyl(*rollback, "--yes", cwd=clone)
    assert world.ran() == ["app", "smoke"]
