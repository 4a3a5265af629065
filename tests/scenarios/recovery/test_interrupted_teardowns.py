"""A teardown that was cancelled or killed waits for a person. See docs/operations/teardown.md."""

import shlex
import signal

import pytest

from tests.support.faults.gates import Gate, kill, wait_until
from tests.support.process.processes import Invocation
from tests.support.tools import tofu
from tests.support.worlds.stacks import stack, tfstate
from tests.support.worlds.world import Started, World

TEARDOWN = ("teardown", "-e", "dev", "--unit", "db")
ALLOWING = ("reconcile", "-e", "dev", "--allow-teardown")


@pytest.fixture
def deployed(world: World) -> World:
    """`db` is deployed. Its teardown is safe to repeat, and waits at the gate."""
    script = f"echo removing >> {world.log}; {Gate(world).script}"
    world.environment().unit("db", idempotent=True, teardown={"command": script, "idempotent": True})
    world.initialise().reconcile()
    return world.forget()


def started(world: World, *arguments: str) -> Started:
    Gate(world).close()
    running = world.start(*arguments, "-o", "json")
    wait_until(lambda: bool(world.ran()))
    return running


def cancelled(world: World, *arguments: str) -> Invocation:
    running = started(world, *arguments)
    running.send_signal(signal.SIGINT)
    stdout, stderr = running.communicate(timeout=60)
    Gate(world.forget()).open()
    return Invocation(arguments, running.returncode, stdout, stderr)


def commands_for_db(call: Invocation) -> list[list[str]]:
    """Return the commands in the only warning about `db`."""
    (warning,) = (each for each in call.diagnostics if each.get("unit") == "db")
    return [shlex.split(line)[1:] for line in warning["fix"].split("`")[1::2]]


def test_no_job_finishes_a_cancelled_teardown(deployed: World) -> None:
    printed = commands_for_db(cancelled(deployed, *TEARDOWN))

    # The first reconcile imports the cancelled run.
    for command in 2 * [("status", "-e", "dev"), ALLOWING]:
        call = deployed.report(*command, exits=2)
        assert (call.unit("db")["cause"], commands_for_db(call)) == ("interrupted", printed)
    assert deployed.ran() == []


def test_a_plan_and_its_comment_predict_the_wait(deployed: World) -> None:
    cancelled(deployed, *TEARDOWN)
    file = deployed.tmp / "comment.md"
    row = deployed.plan(f"--report=markdown:{file}").unit("db")
    assert (row["action"], row["cause"]) == ("blocked", "interrupted")
    comment = file.read_text()
    assert "its teardown was interrupted" in comment


def test_the_printed_command_finishes_the_teardown(deployed: World) -> None:
    _keep, finish = commands_for_db(cancelled(deployed, *TEARDOWN, "--hold"))
    assert finish == [*TEARDOWN, "--hold"]
    assert deployed.report(*finish).verdicts() == {"db": "removed"}


def test_the_printed_command_keeps_the_unit(deployed: World) -> None:
    keep, _finish = commands_for_db(cancelled(deployed, *TEARDOWN))
    deployed.nyl(*keep)
    assert (deployed.reconcile().verdicts(), deployed.ran()) == ({"db": "recovered"}, ["db"])


@pytest.mark.parametrize("command", [TEARDOWN, ALLOWING])
def test_a_removed_unit_must_be_restored_to_keep_it(deployed: World, command: tuple[str, ...]) -> None:
    removal = deployed.remove("units/db.yaml").commit()
    deployed.reconcile(exits=2)
    call = cancelled(deployed, *command)
    assert "first restore its declaration" in str(call.diagnostics)

    deployed.git("revert", "--no-commit", removal)
    deployed.commit()
    assert "first restore" not in str(deployed.report("status", "-e", "dev", exits=2).diagnostics)
    keep, _finish = commands_for_db(call)
    assert "unless the source declares it again" in deployed.nyl(*keep).stderr
    assert deployed.report(*ALLOWING).verdicts() == {"db": "recovered"}


def test_a_retry_lets_the_next_job_finish_a_killed_teardown(deployed: World) -> None:
    deployed.remove("units/db.yaml").commit()
    kill(started(deployed, *ALLOWING))
    Gate(deployed.forget()).open()
    deployed.nyl("lease", "break", "-e", "dev", "--reason", "killed")
    assert (deployed.report(*ALLOWING, exits=2).unit("db")["cause"], deployed.ran()) == ("interrupted", [])

    deployed.nyl("recover", "-e", "dev", "--unit", "db", "--retry", "--reason", "checked")

    assert deployed.reconcile().verdicts() == {"db": "removed"}


def test_the_printed_steps_finish_a_teardown_that_is_not_idempotent(deployed: World) -> None:
    deployed.unit("db", teardown=f"echo removing >> {deployed.log}; {Gate(deployed).script}").commit()
    deployed.reconcile()
    calls = [cancelled(deployed.forget(), *TEARDOWN), deployed.report("status", "-e", "dev", exits=4)]
    (fix,) = {each["fix"] for call in calls for each in call.diagnostics if each["code"] == "NYL-TEARDOWN-PENDING"}
    keep, retry, finish = (shlex.split(line)[1:] for line in fix.split("`")[1::2])
    assert "--abandon-teardown" in keep

    # A premature `nyl teardown` ends the interruption, but still needs the retry.
    deployed.nyl(*finish, exits=4)
    assert "waits for a retry" in deployed.nyl("status", "-e", "dev", exits=4).stderr
    deployed.nyl(*retry)
    assert deployed.report(*finish).verdicts() == {"db": "removed"}


def test_the_next_job_continues_a_teardown_that_timed_out(world: World) -> None:
    teardown = {"command": Gate(world).close().script, "idempotent": True}
    world.environment().unit("db", teardown=teardown, timeout="3s").initialise().reconcile()
    world.remove("units/db.yaml").commit()
    world.nyl(*ALLOWING, exits=4)
    Gate(world).open()
    assert world.reconcile().verdicts() == {"db": "removed"}


@pytest.mark.tools
@pytest.mark.long
@pytest.mark.parametrize("command", [TEARDOWN, ALLOWING])
def test_nothing_is_destroyed_after_ctrl_c_during_prepare(world: World, command: tuple[str, ...]) -> None:
    tofu()
    world.write("stacks/a/main.tf", 'terraform {\n  backend "local" {}\n}\nresource "terraform_data" "disk" {}\n')
    stack(
        world.environment(), "db", files=["stacks/a/*"], prepare=f"echo preparing >> {world.log}; {Gate(world).script}"
    )
    world.initialise().reconcile()
    if command is ALLOWING:
        world.remove("units/db.yaml").commit()

    assert cancelled(world.forget(), *command).unit("db")["cause"] == "interrupted"

    assert world.report(*ALLOWING, exits=2).unit("db")["cause"] == "interrupted"
    assert "terraform_data" in tfstate(world, "a").read_text()
    assert world.report(*TEARDOWN).verdicts() == {"db": "removed"}
