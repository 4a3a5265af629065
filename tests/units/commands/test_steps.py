"""What the teardown, verify and inspect steps of a Command get, and what comes of how they end."""

import json
import sys
from collections.abc import Callable, Mapping
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from nyl.core.canonical import digest_bytes
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.process.cancellation import CancellationToken
from nyl.core.schemas import Validator
from nyl.units.commands.driver import CommandDriver
from nyl.units.commands.project_programs import ProjectPrograms
from nyl.units.commands.steps import fingerprint
from nyl.units.driver import Capability, ReceiptFacts, RecoveryPolicy
from nyl.units.outcomes import (
    Failed,
    FailureCategory,
    InspectOutcome,
    NotApplied,
    Removed,
    Succeeded,
    TeardownOutcome,
    Uncertain,
    Unknown,
    Verified,
    VerifyOutcome,
)
from tests.support.environment import SYSTEM_PATH
from tests.units.building import Bench, unit

RECEIPT = ReceiptFacts({"host": "dü", "port": 5}, {"image": {"kind": "ContainerImage"}})
DRIVER = CommandDriver()


def step(script: str) -> list[str]:
    return ["/bin/sh", "-c", script]


def tear_down(bench: Bench, script: str, *, idempotent: bool = False, seconds: float = 60) -> TeardownOutcome:
    spec = {"command": ["./x"], "teardown": {"command": step(script), "idempotent": idempotent}}
    return bench.tear_down(DRIVER, unit(spec, seconds=seconds), RECEIPT)


def verify(bench: Bench, script: str, seconds: float = 60) -> VerifyOutcome:
    return bench.verify(DRIVER, unit({"command": ["./x"], "verify": step(script)}, seconds=seconds), RECEIPT)


def inspect(bench: Bench, script: str, outputs: Mapping[str, str] | None = None) -> InspectOutcome:
    return bench.inspect(DRIVER, unit({"command": ["./x"], "inspect": step(script)}, outputs), RECEIPT)


@pytest.mark.parametrize(
    ("spec", "capabilities"),
    [
        ({}, set()),
        ({"teardown": ["./t"]}, {Capability.TEARDOWN}),
        ({"verify": ["./v"], "inspect": ["./i"]}, {Capability.VERIFY, Capability.INSPECT}),
    ],
)
def test_a_command_can_do_what_it_has_a_step_for(spec: dict[str, Any], capabilities: set[Capability]) -> None:
    assert DRIVER.capabilities({"command": ["./x"], **spec}) == capabilities


@pytest.mark.parametrize(
    ("teardown", "policy"),
    [
        (["./t"], RecoveryPolicy.MANUAL),
        ({"command": ["./t"]}, RecoveryPolicy.MANUAL),
        ({"command": ["./t"], "idempotent": True}, RecoveryPolicy.CONVERGE),
    ],
)
def test_only_an_idempotent_teardown_converges(teardown: object, policy: RecoveryPolicy) -> None:
    assert DRIVER.teardown_recovery({"command": ["./x"], "idempotent": True, "teardown": teardown}) is policy


@pytest.mark.parametrize(
    ("teardown", "reason"),
    [
        (1, "must be a list"),
        ([], "must not be empty"),
        ([""], "must not be empty"),
        ({"idempotent": True}, "command"),
        ({"command": ["./t"], "idempotnt": True}, "idempotent"),
        ({"command": 1}, "must be a list"),
    ],
)
def test_a_teardown_that_is_not_a_step_is_rejected(teardown: object, reason: str) -> None:
    (problem,) = Validator(DRIVER.schema()).problems({"command": ["./x"], "teardown": teardown})

    assert problem.pointer.startswith("/teardown")
    assert reason in problem.reason


@pytest.mark.parametrize("ask", [tear_down, verify, inspect])
def test_a_step_gets_the_outputs_of_the_receipt_and_what_the_command_gets(bench: Bench, ask: Any) -> None:
    mode = 'ls -l "$NYL_RECEIPT" | cut -c 1-10'
    ask(bench, f'cat "$NYL_RECEIPT" "$NYL_INPUTS"; echo "$NYL_ENVIRONMENT/$NYL_UNIT"; {mode}; pwd')

    assert json.loads(bench.lines[0]) == RECEIPT.outputs
    assert bench.lines[1:] == ["{}", "dev/seed", "-rw-------", str(bench.checkout)]


def test_the_receipt_is_an_empty_object_where_there_is_none(bench: Bench) -> None:
    bench.verify(DRIVER, unit({"command": ["./x"], "verify": step('cat "$NYL_RECEIPT"')}))

    assert bench.lines == ["{}"]


def test_a_teardown_may_be_a_plain_argv(bench: Bench) -> None:
    assert bench.tear_down(DRIVER, unit({"command": ["./x"], "teardown": step("echo gone")})) == Removed()
    assert bench.lines == ["gone"]


@pytest.mark.parametrize("idempotent", [True, False])
@pytest.mark.parametrize(
    ("script", "outcome"),
    [
        ("true", Removed()),
        ("kill -KILL $$", Uncertain("/bin/sh was killed by SIGKILL")),
    ],
)
def test_exit_0_is_removed_and_a_signal_uncertain(
    bench: Bench, script: str, outcome: TeardownOutcome, idempotent: bool
) -> None:
    assert tear_down(bench, script, idempotent=idempotent) == outcome


@pytest.mark.parametrize("idempotent", [True, False])
def test_a_failed_teardown_is_retryable_when_it_is_idempotent(bench: Bench, idempotent: bool) -> None:
    outcome = tear_down(bench, "exit 2", idempotent=idempotent)

    assert outcome == Failed(FailureCategory.EXECUTION, idempotent, "/bin/sh exited with code 2")


def test_a_teardown_past_its_timeout_is_uncertain(bench: Bench) -> None:
    outcome = tear_down(bench, "trap 'exit 0' TERM; sleep 60 & wait", seconds=0.2)

    assert isinstance(outcome, Uncertain)
    assert "timed out" in outcome.reason


def test_a_teardown_that_cannot_start_had_no_effect(bench: Bench) -> None:
    outcome = bench.tear_down(DRIVER, unit({"command": ["./x"], "teardown": ["./missing.sh"]}))

    assert isinstance(outcome, Failed)
    assert (outcome.category, outcome.retryable) == (FailureCategory.START, True)


@pytest.mark.parametrize(
    ("script", "outcome"),
    [
        ("true", Verified(False)),
        ("exit 2", Verified(True, "/bin/sh found drift")),
        ("echo looking; printf '\\033[31mtwo rows gone\\033[0m\\n\\n'; exit 2", Verified(True, "two rows gone")),
        (
            "exit 1",
            Failed(FailureCategory.EXECUTION, True, "/bin/sh exited with code 1, not 0 (no drift) or 2 (drift)"),
        ),
        (
            "exit 3",
            Failed(FailureCategory.EXECUTION, True, "/bin/sh exited with code 3, not 0 (no drift) or 2 (drift)"),
        ),
        ("kill -SEGV $$", Failed(FailureCategory.EXECUTION, True, "/bin/sh was killed by SIGSEGV")),
    ],
)
def test_a_verify_step_is_clean_drifted_or_failed(bench: Bench, script: str, outcome: VerifyOutcome) -> None:
    assert verify(bench, script) == outcome


@pytest.mark.parametrize("border", ["*" * 80, "+----+----+", "└────┴────┘", "=== ===\n----"])
def test_drift_details_skip_borders(bench: Bench, border: str) -> None:
    assert verify(bench, f"echo 'Updates=1\n{border}'; exit 2") == Verified(True, "Updates=1")


@pytest.mark.parametrize("ending", ["}", "  ]", ")", "},", "/>", "}\n-----", "---", "..."])
def test_drift_details_omit_the_value_before_a_closing_bracket(bench: Bench, ending: str) -> None:
    output = f'"token": "undeclared"\n{ending}'
    assert verify(bench, f"echo '{output}'; exit 2") == Verified(True, "/bin/sh found drift")


@pytest.mark.parametrize("ending", ["-", "+", "-\n+", "-    ", "+    #"])
def test_drift_details_omit_the_value_before_the_end_of_a_diff(bench: Bench, ending: str) -> None:
    output = f"--- a\n+++ b\n-DB_PASSWORD=example\n{ending}"
    assert verify(bench, f"echo '{output}'; exit 2") == Verified(True, "/bin/sh found drift")


def test_drift_details_are_masked(bench: Bench) -> None:
    bench.context.masker.add("hunter2222")

    assert verify(bench, "echo user hunter2222 is gone; exit 2") == Verified(True, "user *** is gone")


def test_a_verify_step_past_the_timeout_failed_even_with_exit_code_2(bench: Bench) -> None:
    outcome = verify(bench, "trap 'exit 2' TERM; sleep 60 & wait", seconds=0.2)

    assert isinstance(outcome, Failed)
    assert "timed out" in outcome.message


def test_a_verify_step_that_cannot_start_failed(bench: Bench) -> None:
    outcome = bench.verify(DRIVER, unit({"command": ["./x"], "verify": ["./missing.sh"]}))

    assert isinstance(outcome, Failed)
    assert outcome.category is FailureCategory.START


WRITE = 'echo "{\\"host\\": \\"db\\"}" > "$NYL_OUTPUTS"'


@pytest.mark.parametrize(
    ("script", "outcome"),
    [
        (WRITE, Succeeded({"host": "db"})),
        (f"{WRITE}; exit 3", NotApplied()),
        ("exit 3", NotApplied()),
        ("exit 2", Unknown("/bin/sh exited with code 2")),
        ("true", Unknown("/bin/sh exited with code 0, but wrote no outputs file")),
        ("kill -TERM $$", Unknown("/bin/sh was killed by SIGTERM")),
        ('echo "{}" > "$NYL_OUTPUTS"', Unknown("the unit was applied, but output host is missing")),
    ],
)
def test_an_inspect_step_is_applied_not_applied_or_unknown(bench: Bench, script: str, outcome: InspectOutcome) -> None:
    assert inspect(bench, script, {"host": "string"}) == outcome


def test_an_outputs_file_that_does_not_count_is_unknown(bench: Bench) -> None:
    outcome = inspect(bench, 'echo "{" > "$NYL_OUTPUTS"')

    assert isinstance(outcome, Unknown)
    assert "not valid JSON" in outcome.reason


def test_outputs_of_an_earlier_step_are_not_treated_as_those_of_an_inspection(bench: Bench) -> None:
    bench.sh(WRITE, {"host": "string"})

    assert isinstance(inspect(bench, "true", {"host": "string"}), Unknown)


@pytest.mark.parametrize(
    ("script", "succeeds"),
    [
        ("#!/usr/bin/env bash\n[[ -n $BASH_VERSION ]]", True),
        ('\n#! /bin/bash -u\ntest "$(dirname "$0")" = .', True),
        ("#!/usr/bin/env bash\nfalse\ntrue", False),
        ("#!/usr/bin/env -S A=1 bash -o pipefail\nfalse | cat", False),
        ("#!/bin/sh -\nyes | head -1", True),
        (f"#!{sys.executable} -I\nimport sys\nassert sys.flags.isolated", True),
        ("#!/usr/bin/awk -f\nBEGIN { exit 0 }", True),
        ("#!/usr/bin/env no-such-interpreter\ntrue", False),
    ],
)
def test_an_inline_script_runs_with_the_interpreter_in_its_shebang(bench: Bench, script: str, succeeds: bool) -> None:
    outcome = bench.tear_down(DRIVER, unit({"command": ["./x"], "teardown": script}), RECEIPT)
    assert isinstance(outcome, Removed if succeeds else Failed)


# Fingerprints are programs that print what a unit depends on.


def taken(bench: Bench, script: str, seconds: float = 30) -> str:
    what = unit({"values": {"a": 1}})
    return fingerprint(["/bin/sh", "-c", script], what, bench.context, limit=timedelta(seconds=seconds))


def test_a_fingerprint_is_the_digest_of_stdout_only(bench: Bench) -> None:
    assert taken(bench, r"printf '1.0\000'; echo noise >&2") == digest_bytes(b"1.0\0")
    assert bench.lines == []


def test_a_fingerprint_sees_the_values_of_its_unit(bench: Bench) -> None:
    assert taken(bench, 'cat "$NYL_INPUTS"') == digest_bytes(b'{"a": 1}\n')


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("echo broken >&2; exit 3", "exited with code 3. Error output: broken"),
        ("sleep 60", "timed out after 1s"),
        ("kill -9 $$", "was killed"),
    ],
)
def test_a_fingerprint_that_does_not_end_well_is_rejected(bench: Bench, script: str, reason: str) -> None:
    with pytest.raises(NylError) as caught:
        taken(bench, script, seconds=1)

    assert caught.value.diagnostic.code is Code.FINGERPRINT_FAILED
    assert caught.value.diagnostic.unit == "seed"
    assert reason in caught.value.diagnostic.message


def test_a_fingerprint_of_a_cancelled_run_is_not_a_fault_of_its_program(bench: Bench) -> None:
    bench.cancellation.cancel()

    with pytest.raises(NylError) as caught:
        taken(bench, "true")

    assert caught.value.diagnostic.code is Code.RUN_CANCELLED


# Programs that belong to the project and to no unit.


Run = Callable[..., bytes]


@pytest.fixture
def run(tmp_path: Path) -> Run:
    environ = {"PATH": SYSTEM_PATH, "VAULT": "v", "GIT_DIR": "/decoy", "GIT_SSH_COMMAND": "ssh"}
    programs = ProjectPrograms(tmp_path, environ, CancellationToken())
    return lambda script, seconds=30.0: programs(["/bin/sh", "-c", script], seconds)


def test_stdout_is_given_and_stderr_dropped(run: Run, tmp_path: Path) -> None:
    assert run("pwd; echo noise >&2").decode() == f"{tmp_path}\n"


def test_the_runner_s_environment_is_there_without_that_of_a_hook(run: Run) -> None:
    assert run('echo "$VAULT|$GIT_DIR|$GIT_SSH_COMMAND"') == b"v||ssh\n"


@pytest.mark.parametrize(
    ("script", "error"),
    [("echo hunter22; exit 3", ChildProcessError), ("kill -9 $$", ChildProcessError), ("sleep 60", TimeoutError)],
)
def test_a_program_that_does_not_end_well_raises_without_what_it_printed(
    run: Run, script: str, error: type[OSError]
) -> None:
    with pytest.raises(error) as caught:
        run(script, 0.5)

    assert "hunter22" not in str(caught.value)


def test_a_missing_program_is_distinguished_from_one_that_cannot_run(tmp_path: Path) -> None:
    programs = ProjectPrograms(tmp_path, {"PATH": SYSTEM_PATH}, CancellationToken())
    (tmp_path / "plain").write_text("")

    with pytest.raises(FileNotFoundError):
        programs(["no-such-program"], 5)
    with pytest.raises(OSError, match="not executable"):
        programs(["./plain"], 5)
