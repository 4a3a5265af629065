"""Commands whose steps behave like real tools: they print times, report on stderr and fail on stdout."""

import pytest

from tests.support.worlds.declarations import from_unit


def saved_plan(world):
    file = world.tmp / "plan.json"
    file.write_text(world.plan("--preview", exits=(0, 2)).stdout)
    return f"--plan={file}"


def markdown(world, command, exits):
    file = world.tmp / "report.md"
    world.nyl(command, "-e", "dev", f"--report=markdown:{file}", exits=exits)
    return file.read_text()


def test_a_plan_on_stderr_waits_for_its_approval_and_stays_out_of_the_comment(world):
    world.environment().unit("db", plan="seq 4710 4711 >&2", approval={"mode": "manual", "when": "destructive"})

    comment = markdown(world.initialise(), "plan", exits=2)

    assert "2>&1" in comment
    assert "no changes" not in comment
    assert "4710\n4711" not in comment
    assert world.reconcile(exits=2).verdicts() == {"db": "awaiting-approval"}


def test_a_reviewed_plan_that_prints_the_time_deploys_with_a_warning(world):
    plan = saved_plan(world.environment().unit("db", plan="date; sleep 1").initialise())

    assert "different text each time" in world.reconcile(plan).stdout
    assert world.ran() == ["db"]


def test_a_bound_plan_that_varies_stops_once_with_a_digest_that_works(world):
    world.environment().unit("db", plan="echo $$", approval={"mode": "manual", "bind": "plan"}).initialise()
    plan = saved_plan(world)

    stopped = world.reconcile(plan, "--approve=db", exits=2).unit("db")

    assert "approve the digest of the unit's inputs" in stopped["detail"]
    assert world.reconcile(plan, f"--approve=db={stopped['changeDigest']}").verdicts() == {"db": "executed"}


def test_a_stable_plan_stops_if_it_changes_or_fails_after_its_review(world):
    live = world.tmp / "live"
    live.write_text("add total")
    plan = saved_plan(world.environment().unit("db", plan=["cat", str(live)]).initialise())

    live.write_text("add total, drop notes")
    assert world.reconcile(plan, exits=2).verdicts() == {"db": "awaiting-approval"}
    live.unlink()
    assert world.reconcile(plan, exits=3).verdicts() == {"db": "failed"}
    assert world.ran() == []


def test_a_new_output_reaches_a_planned_command_in_one_run(world):
    world.environment().unit("web", plan='cat "$NYL_INPUTS"', values={"image": from_unit("build", "image")})
    world.unit("build", writes={"image": "a"}).initialise().reconcile()
    world.unit("build", writes={"image": "b"}).commit()

    assert world.reconcile(saved_plan(world)).verdicts() == {"build": "executed", "web": "executed"}


@pytest.fixture
def failing(world):
    step = "echo connection' 'refused; exit 255"
    return world.environment().unit("db", plan=step, verify=step).initialise()


def test_a_failed_plan_reports_the_error_from_stdout(failing):
    assert "connection refused" in markdown(failing, "plan", exits=1)


def test_a_failed_drift_check_reports_the_error_and_the_expected_codes(failing):
    failing.reconcile()

    row = failing.nyl("verify", "-e", "dev", "-o", "json", exits=1).unit("db")

    assert row["detail"] == "sh exited with code 255, not 0 (no drift) or 2 (drift)"
    assert row["toolError"] == "connection refused"
    assert "connection refused" in markdown(failing, "verify", exits=1)
