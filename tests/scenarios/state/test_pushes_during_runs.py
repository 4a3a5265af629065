"""A person pushes to the state, or holds a unit, while a run has the lease."""

import shlex
from collections.abc import Callable

import pytest

from tests.support.faults.gates import Gate, wait_until
from tests.support.process.processes import Invocation
from tests.support.worlds.world import World

RECONCILE = ("reconcile", "-e", "dev")
COMMENT = (r"\Z", "# checked\n")


def during(world: World, arguments: tuple[str, ...], action: Callable[[], object]) -> Invocation:
    """Run nyl, and call `action` while its first script waits at the gate."""
    gate = Gate(world.forget()).close()
    running = world.start(*arguments, "-o", "json")
    try:
        wait_until(lambda: bool(world.ran()))
        action()
    finally:
        gate.open()
    stdout, stderr = running.communicate(timeout=60)
    return Invocation(arguments, running.returncode, stdout, stderr)


def printed_command(stopped: Invocation) -> list[str]:
    """Return the arguments of the command that continues a run whose state was edited."""
    (error,) = (each for each in stopped.diagnostics if each["severity"] == "error")
    assert (error["code"], stopped.code) == ("NYL-STATE-CONTENDED", 1)
    return shlex.split(error["fix"].split("`")[1])[1:]


def revert(world: World, commit: str) -> None:
    clone = world.clone("person", "--branch=nyl/dev/desired")
    world.git("revert", "--no-edit", commit, cwd=clone)
    world.git("push", "-q", cwd=clone)


def hold(world: World, unit: str) -> None:
    world.nyl("hold", "-e", "dev", "--unit", unit, "--reason", "incident")


def hold_and_resume(world: World, unit: str) -> str:
    """Return the commit of the resume."""
    hold(world, unit)
    world.nyl("resume", "-e", "dev", "--unit", unit)
    return world.state("desired")


def change_web(world: World) -> None:
    world.unit("web", script=Gate(world).script).commit()


@pytest.fixture
def deployed(world: World) -> World:
    """`web` and `queue` are deployed. The teardown of `queue` waits at the gate."""
    teardown = f"echo removing >> {world.log}; {Gate(world).script}"
    world.environment().unit("web").unit("queue", teardown=teardown).initialise().reconcile()
    return world


def test_a_hold_survives_a_run_that_does_not_select_its_returning_unit(deployed: World) -> None:
    deployed.remove("units/queue.yaml").commit()
    deployed.reconcile(exits=2)
    change_web(deployed.unit("queue", script=":", teardown="true"))

    assert during(deployed, (*RECONCILE, "--unit", "web"), lambda: hold(deployed, "queue")).code == 0

    assert deployed.reconcile(exits=2).verdicts()["queue"] == "held"
    assert deployed.ran() == ["web"]


@pytest.mark.parametrize("path", ["desired/units/web.yaml", "observed/units/queue.yaml"])
def test_a_comment_does_not_repeat_a_teardown(deployed: World, path: str) -> None:
    deployed.remove("units/queue.yaml").commit()

    stopped = during(deployed, (*RECONCILE, "--allow-teardown"), lambda: deployed.edit_state(path, *COMMENT))

    assert deployed.report(*printed_command(stopped)).verdicts()["queue"] == "removed"
    assert deployed.ran() == ["removing"]


def test_a_comment_in_the_running_units_result_does_not_repeat_its_script(deployed: World) -> None:
    change_web(deployed.unit("queue", script=":", teardown="true"))
    selected = (*RECONCILE, "--unit", "web")

    stopped = during(deployed, selected, lambda: deployed.edit_state("observed/units/web.yaml", *COMMENT))

    assert deployed.report(*printed_command(stopped)).verdicts()["web"] == "imported"
    assert deployed.ran() == ["web"]


def test_a_teardown_is_continued_by_the_same_command(deployed: World) -> None:
    typed = ("teardown", "-e", "dev", "--unit", "queue", "--hold")

    stopped = during(deployed, typed, lambda: deployed.edit_state("desired/units/web.yaml", *COMMENT))

    assert tuple(printed_command(stopped)) == typed
    deployed.nyl(*typed)
    assert deployed.reconcile(exits=2).verdicts()["queue"] == "held"
    assert deployed.ran() == ["removing"]


def test_a_reverted_resume_holds_the_running_unit(deployed: World) -> None:
    resume = hold_and_resume(deployed, "web")
    change_web(deployed)

    stopped = during(deployed, RECONCILE, lambda: revert(deployed, resume))

    deployed.nyl(*printed_command(stopped), exits=2)
    deployed.unit("web", script=": again").commit()
    assert deployed.reconcile(exits=2).verdicts()["web"] == "held"
    assert deployed.ran() == ["web"]


def test_a_reverted_resume_keeps_a_torn_down_unit_from_being_created_again(deployed: World) -> None:
    resume = hold_and_resume(deployed, "queue")

    stopped = during(deployed, ("teardown", "-e", "dev", "--unit", "queue"), lambda: revert(deployed, resume))

    deployed.nyl(*printed_command(stopped))
    assert deployed.reconcile(exits=2).verdicts()["queue"] == "held"
    assert deployed.ran() == ["removing"]


def test_a_reverted_hold_does_not_tear_down_a_retained_unit(deployed: World) -> None:
    hold(deployed, "queue")
    held = deployed.state("desired")
    deployed.unit("queue", teardown="true", deletionPolicy="Retain").commit()
    change_web(deployed.remove("units/queue.yaml"))

    stopped = during(deployed, (*RECONCILE, "--allow-teardown"), lambda: revert(deployed, held))

    assert deployed.report(*printed_command(stopped), "--allow-teardown").verdicts()["queue"] == "retained"
    assert deployed.ran() == ["web"]


def test_another_file_on_the_state_branch_does_not_disturb_a_run(deployed: World) -> None:
    def push_notes() -> None:
        clone = deployed.clone("person", "--branch=nyl/dev/observed")
        (clone / "NOTES.md").write_text("Notes\n")
        deployed.git("add", "NOTES.md", cwd=clone)
        deployed.git("commit", "-qm", "Add notes", cwd=clone)
        deployed.git("push", "-q", cwd=clone)

    change_web(deployed)

    assert during(deployed, RECONCILE, push_notes).code == 0
    assert deployed.reconcile().verdicts()["web"] == "current"
