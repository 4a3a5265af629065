"""An apply's output is shown as the tool prints it for people, and avoids a query for outputs."""

import json
import stat
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import PIPE, Popen
from types import SimpleNamespace

import pytest

from nyl.project.units import OutputDeclaration
from nyl.units.driver import ReceiptFacts
from nyl.units.execution import native
from nyl.units.outcomes import Failed, FailureCategory, NativeCommand, Removed, Succeeded, Uncertain, Verified
from nyl.units.terraform.apply_output import ApplyMessages
from nyl.units.terraform.options import lock_options
from tests.support.servers.state_server import StateServer, state_server
from tests.units.terraform.modules import LOCAL, SHOWN, SIZED, Module

BROKEN = (
    LOCAL + 'resource "terraform_data" "box" {\n  provisioner "local-exec" {\n    command = "echo hi; exit 3"\n  }\n}\n'
)

CHECKED = """\
variable "size" {}
resource "terraform_data" "box" {
  input = var.size
  lifecycle {
    postcondition {
      condition     = self.id == "x${var.size}"
      error_message = "no"
    }
  }
}
"""


@pytest.fixture
def commands(module: Module, tmp_path: Path) -> Path:
    """The commands that the tool gets, one a line."""
    log = tmp_path / "commands"
    module.tool(f'#!/bin/sh\necho "$1" >>{log}\nexec $REAL "$@"\n')
    return log


@pytest.mark.tools
def test_outputs_that_the_apply_reports_are_not_queried(module: Module, commands: Path) -> None:
    module.declare(size="integer")
    assert module.applied(size=3) == {"size": 3}
    assert commands.read_text().split() == ["version", "init", "plan", "show", "apply"]
    assert module.applied() == {"size": 3}
    assert commands.read_text().split()[5:] == ["version", "init", "plan", "show", "apply"]


@pytest.mark.tools
def test_sensitive_outputs_are_requested(module: Module, commands: Path) -> None:
    module.write(LOCAL + SIZED + SHOWN + 'output "key" {\n  value = "canary"\n  sensitive = true\n}\n')
    module.declare(size="integer")
    module.outputs["key"] = OutputDeclaration("string", sensitive=True)
    assert module.applied(size=3) == {"size": 3}
    assert commands.read_text().split()[-2:] == ["apply", "output"]
    assert "canary" not in module.text
    assert "key = <sensitive>" in module.lines


@pytest.mark.tools
def test_an_apply_reads_as_the_tool_words_it(module: Module) -> None:
    module.applied(size=3)
    lines = module.lines[module.lines.index("terraform_data.box: Creating...") :]
    assert lines[1].startswith("terraform_data.box: Creation complete after 0s [id=")
    assert lines[2:] == ["Apply complete! Resources: 1 added, 0 changed, 0 destroyed.", "", "Outputs:", "", "size = 3"]


@pytest.mark.tools
def test_a_failed_apply_reports_where_and_why(module: Module) -> None:
    module.write(BROKEN)
    outcome = module.apply()
    assert isinstance(outcome, Failed)
    assert "terraform apply exited with code 1: local-exec provisioner error (main.tf line " in outcome.message
    at = module.lines.index("Error: local-exec provisioner error")
    assert module.lines[at + 1 : at + 7] == [
        "",
        "  with terraform_data.box,",
        '  on main.tf line 5, in resource "terraform_data" "box":',
        '   5:   provisioner "local-exec" {',
        "",
        "Error running command 'echo hi; exit 3': exit status 3. Output: hi",
    ]


@pytest.mark.tools
def test_a_failed_check_is_a_warning_of_the_plan_and_the_apply(module: Module) -> None:
    check = 'check "big" {\n  assert {\n    condition = var.size > 5\n    error_message = "Too small."\n  }\n}\n'
    module.write(LOCAL + SIZED + check)
    planned, applied = module.planned(size=1), module.apply(size=1)
    assert isinstance(applied, Succeeded)
    for (warning,) in (planned.warnings, applied.warnings):
        assert warning.startswith("Warning: Check block assertion failed\n")
        assert warning.endswith("Too small.")


@pytest.mark.tools
def test_a_warning_that_precedes_the_plan_does_not_include_it(module: Module) -> None:
    module.write(
        LOCAL
        + 'resource "terraform_data" "a" {}\nresource "terraform_data" "b" { depends_on = ["terraform_data.a"] }\n'
    )
    (warning,) = module.planned().warnings
    assert "Quoted references are deprecated" in warning
    assert "will be created" not in warning


def test_a_line_that_is_not_a_message_of_the_tool_is_rejected() -> None:
    for line in (b"", b"null", b"Applying...", b"{}", b'{"type": "outputs", "outputs": []}', b'{"@message": NaN}'):
        with pytest.raises((ValueError, AttributeError, KeyError)):
            ApplyMessages().text(line)


def test_values_are_shown_as_they_are_written_and_no_sensitive_one() -> None:
    messages = ApplyMessages()
    reported = {"city": {"value": "M\u00fcnchen"}, "key": {"value": "canary", "sensitive": True}}
    text = messages.text(json.dumps({"type": "outputs", "outputs": reported}).encode())
    assert text == '\nOutputs:\n\ncity = "M\u00fcnchen"\nkey = <sensitive>'
    assert messages.outputs == {"city": "M\u00fcnchen"}


def test_a_state_that_could_be_written_nowhere_is_shown() -> None:
    dump = {"@message": "Emergency state dump", "type": "log", "state": {"serial": 3}}
    assert ApplyMessages().text(json.dumps(dump).encode()) == 'Emergency state dump\n{"serial": 3}'


@pytest.mark.tools
def test_values_that_a_condition_read_appear_under_its_code(module: Module) -> None:
    module.write(LOCAL + CHECKED)
    assert isinstance(module.apply(size=-1), Failed)
    at = module.lines.index('   9:       condition     = self.id == "x${var.size}"')
    assert module.lines[at + 1].startswith('    self.id is "')
    assert module.lines[at + 2] == "    var.size is -1"


@pytest.mark.parametrize(
    ("completed", "plan", "expected"),
    [
        (["delete", "create"], b"", ["replace a.b"]),
        (["create", "delete"], b"", ["replace a.b"]),
        (["delete"], b"  # a.b must be replaced\n", ["delete a.b"]),
        (["create"], b"  # a.b must be replaced\n", []),
        (["delete"], b"  # a.b (deposed object 0f26) will be destroyed\n", ["delete a.b (deposed object)"]),
        (["update"], b"", []),
        (["create"], b"  # a.b must be replaced - older instance will not be destroyed (lifecycle", ["replace a.b"]),
        ([], b"  # a.b must be replaced - older instance will not be destroyed (lifecycle", []),
    ],
)
def test_only_completed_deletions_count_as_destroyed(completed, plan, expected):
    messages = ApplyMessages()
    for action in completed:
        hook = {"action": action, "resource": {"addr": "a.b"}}
        messages.text(json.dumps({"type": "apply_complete", "@message": "", "hook": hook}).encode())
    assert list(map(str, messages.destroyed(plan))) == expected


def test_outputs_in_an_unknown_major_ui_version_are_not_trusted() -> None:
    messages = ApplyMessages()
    assert "Unsupported" in str(messages.text(b'{"type": "version", "ui": "2.0"}'))
    assert messages.text(b'{"type": "outputs", "@message": "One", "outputs": {"a": {"value": 1}}}') == "One"
    assert messages.outputs == {}


# A state that another process has locked: a distinct failure that names the holder, and is never unlocked.


HTTP = 'terraform {\n  backend "http" {}\n}\n'
HOLDER = {"ID": "8a3f-77", "Operation": "OperationTypeApply", "Who": "bob@ci-7", "Created": "2026-01-02T03:04:05Z"}


@pytest.fixture
def server() -> Iterator[StateServer]:
    with state_server() as found:
        yield found


@pytest.fixture
def remote(either: Module, server: StateServer) -> Module:
    """A unit whose state is on the server."""
    either.write(HTTP + SIZED + SHOWN)
    either.spec["backend"] = server.backend("db")
    either.spec |= {"variables": {"size": 3}, "lockTimeout": "0s"}
    return either


def locked(outcome: object) -> str:
    assert isinstance(outcome, Failed), outcome
    assert (outcome.category, outcome.retryable) == (FailureCategory.LOCKED, True)
    return outcome.message


@pytest.mark.tools
def test_a_held_lock_is_a_distinct_failure_with_the_locks_id(remote: Module, server: StateServer) -> None:
    server.hold("db", **HOLDER)
    reported = locked(remote.apply())
    assert "lock 8a3f-77; wait for that operation to finish" in reported
    assert "`nyl force-unlock -e dev --unit db 8a3f-77`" in reported
    assert server.locks["/db"]["Who"] == "bob@ci-7"
    assert "UNLOCK /db" not in server.requests
    assert server.states == {}


@pytest.mark.tools
@pytest.mark.parametrize("operation", ["apply", "destroy"])
def test_a_lock_is_awaited_by_default(remote: Module, server: StateServer, operation: str) -> None:
    del remote.spec["lockTimeout"]
    server.hold("db", **HOLDER)
    with ThreadPoolExecutor() as pool:
        outcome = pool.submit(getattr(remote, operation))
        while server.requests.count("LOCK /db") < 2 and not outcome.done():
            time.sleep(0.01)
        server.locks.clear()
    assert isinstance(outcome.result(), Succeeded | Removed)


@pytest.mark.tools
@pytest.mark.parametrize(
    ("declared", "arguments", "left", "options"),
    [
        (None, "", None, ("-lock-timeout=300s",)),
        ("1h30m", "-lock-timeout=1m", None, ("-lock-timeout=5400s",)),
        (None, "--lock-timeout 1m", None, ()),
        (None, "", -1, ("-lock-timeout=0s",)),
    ],
)
def test_the_wait_is_configurable_and_ends_before_the_timeout(module: Module, declared, arguments, left, options):
    module.spec |= {"lockTimeout": declared} if declared else {}
    module.admit(TF_CLI_ARGS_plan=arguments)
    module.context.deadline = left and time.monotonic() + left
    assert lock_options(SimpleNamespace(unit=module.unit, context=module.context), "plan") == options


@pytest.mark.tools
def test_plan_and_verify_take_no_lock_and_write_nothing(remote: Module, server: StateServer) -> None:
    remote.applied()
    server.hold("db", **HOLDER)
    locked(remote.destroy())
    server.requests.clear()
    assert remote.check() == Verified(False)
    assert "will be updated" in remote.planned(size=4).text
    remote.plan_teardown(remote.driver, remote.unit, ReceiptFacts())
    remote.spec["variables"] = {}
    assert "No value for required variable" in str(remote.check())
    assert set(server.requests) == {"GET /db"}


@pytest.mark.tools
def test_a_lock_is_reported_with_holder_and_time_where_the_backend_knows_them(module: Module) -> None:
    module.applied(size=3)
    module.spec["lockTimeout"] = "0s"
    info = module.state.with_name(f".{module.state.name}.lock.info")
    # Another process holds the lock: a POSIX lock of this one would be released when nyl reads the state.
    hold = "import fcntl, sys; f = open(sys.argv[1], 'r+'); fcntl.lockf(f, fcntl.LOCK_EX); print(); sys.stdin.read()"
    with Popen([sys.executable, "-uc", hold, module.state], stdin=PIPE, stdout=PIPE) as holder:
        assert holder.stdout is not None
        holder.stdout.readline()
        info.write_text(json.dumps(HOLDER))
        reported = locked(module.apply(size=4))
    for fact in ("lock 8a3f-77", "by bob@ci-7", "OperationTypeApply", "since 2026-01-02 03:04:05"):
        assert fact in reported
    assert info.exists()


@pytest.mark.tools
def test_a_lock_that_is_taken_between_plan_and_apply_is_reported(remote: Module, server: StateServer) -> None:
    server.next_holder = HOLDER
    assert "lock 8a3f-77" in locked(remote.apply())
    assert server.states == {}


@pytest.mark.tools
def test_another_failure_is_not_treated_as_a_lock(remote: Module, server: StateServer) -> None:
    text = 'resource "terraform_data" "bad" {\n  lifecycle {\n    precondition {\n      condition = var.size == 0\n'
    remote.write(
        HTTP + SIZED + SHOWN + text + '      error_message = "Lock Info:\\n  ID: 1\\n  Who: me"\n    }\n  }\n}\n'
    )
    reported = remote.apply()
    assert isinstance(reported, Failed)
    assert (reported.category, reported.retryable) == (FailureCategory.EXECUTION, True)
    assert "plan exited with code 1: Resource precondition failed (main.tf line " in reported.message


# States that the tool cannot write to their backend, and leaves next to the module.


LOST = """#!/bin/sh
case $1 in
apply) "$REAL" "$@" >/dev/null && mv {state} errored.tfstate; echo 'Error: Failed to save state'; {ends} ;;
state) {pushes}; exec "$REAL" "$@" ;;
*) exec "$REAL" "$@" ;;
esac
"""
"""A tool whose apply does its work, and cannot write the state."""


def losing(module: Module, pushes: str = "true", ends: str = "exit 1") -> None:
    module.tool(LOST.format(state=module.state, pushes=pushes, ends=ends))


def kept(module: Module) -> Path:
    (found,) = module.context.backups.glob("dev-db-*.tfstate")
    return found


@pytest.fixture
def own(tmp_path: Path, module: Module) -> Module:
    """A unit with a cache of its own."""
    module.context.shared = tmp_path / "cache"
    return module


@pytest.mark.tools
def test_a_state_that_was_left_is_written_once_the_backend_takes_it(own: Module) -> None:
    losing(own)
    found = own.apply(size=1)
    assert isinstance(found, Failed)
    assert found.retryable
    made = own.resources()["box"]["attributes"]["id"]
    own.tool('#!/bin/sh\nexec "$REAL" "$@"\n')
    own.applied()
    assert own.resources()["box"]["attributes"]["id"] == made


@pytest.mark.tools
@pytest.mark.parametrize("pushes", ["exit 1", "kill -KILL $$"])
def test_a_state_that_cannot_be_written_is_kept_and_blocks_apply_until_an_operator_decides(
    own: Module, pushes: str
) -> None:
    losing(own, pushes)
    found = own.apply(size=1)
    assert isinstance(found, Failed)
    assert not found.retryable
    file = kept(own)
    assert f"nyl exec -e dev --unit db -- state push {file}" in found.message
    assert json.loads(file.read_text())["resources"][0]["name"] == "box"
    assert stat.S_IMODE(file.stat().st_mode) == 0o600


@pytest.mark.tools
def test_the_state_of_an_apply_that_was_killed_is_kept(own: Module) -> None:
    losing(own, ends="kill -KILL $$")
    found = own.apply(size=1)
    assert isinstance(found, Uncertain)
    assert str(kept(own)) in found.reason


@pytest.mark.tools
def test_the_state_that_an_operators_command_could_not_write_is_kept_too(own: Module) -> None:
    losing(own)
    own.spec["variables"] = {"size": 1}
    own.context.start_over()
    prepared = native(own.driver, own.unit, own.context, ReceiptFacts(), ["apply", "-auto-approve"])
    assert isinstance(prepared, NativeCommand), prepared
    assert own.context.run_native(prepared, lambda _: None).exit_code == 1
    (warning,) = own.context.warnings
    assert str(kept(own)) in warning.message


@pytest.mark.tools
def test_a_state_that_cannot_be_kept_either_is_reported(own: Module) -> None:
    losing(own, pushes="exit 1")
    directory = own.context.backups
    directory.parent.mkdir(parents=True, exist_ok=True)
    directory.write_text("no folder")
    found = own.apply(size=1)
    assert isinstance(found, Failed)
    assert not found.retryable
    assert "saving a backup also failed" in found.message
