import pytest

from nyl.action.command_lines import ReportFiles
from nyl.action.inputs import ActionInputs, Command, CommentMode
from nyl.action.results.outcomes import StepReport, StepResult, deciding_exit, step_exit, step_result
from nyl.cli.action.posting import report_comment_failure, wants_comment
from nyl.cli.action.publishing import publish
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.core.system import surroundings
from nyl.report.report_files import WrittenReport
from tests.github.events import context, pull_request, variables

AUTO, ALWAYS, NEVER, CHANGES = CommentMode

REQUEST = {"pull_request": pull_request()}


@pytest.mark.parametrize(
    ("mode", "event", "payload", "wanted"),
    [
        (AUTO, "pull_request", REQUEST, True),
        (AUTO, "pull_request_target", REQUEST, True),
        (AUTO, "issue_comment", {"issue": {"number": 7, "pull_request": {}}}, True),
        (AUTO, "push", {}, False),
        (AUTO, "schedule", {}, False),
        (AUTO, "merge_group", {}, False),
        (ALWAYS, "push", {}, True),
        (ALWAYS, "schedule", {}, False),
        (ALWAYS, "merge_group", REQUEST, False),
        (NEVER, "pull_request", REQUEST, False),
    ],
)
def test_which_events_get_a_comment(mode: CommentMode, event: str, payload: dict[str, object], wanted: bool) -> None:
    assert wants_comment(mode, context(event, payload)) is wanted


@pytest.mark.parametrize(
    ("exit", "would_change", "expected"),
    [
        (Exit.OK, False, StepResult.CLEAN),
        (Exit.OK, True, StepResult.CHANGES),
        (Exit.ERROR, True, StepResult.ERROR),
        (Exit.WAITING, True, StepResult.WAITING),
        (Exit.FAILED, False, StepResult.FAILED),
        (Exit.UNCERTAIN, False, StepResult.UNCERTAIN),
    ],
)
def test_the_result_follows_the_exit_code(exit: Exit, would_change: bool, expected: StepResult) -> None:
    assert step_result(exit, would_change=would_change) is expected


@pytest.mark.parametrize("operation", Command)
@pytest.mark.parametrize("exit", Exit)
def test_the_exit_code_decides_the_step(operation: Command, exit: Exit) -> None:
    passes = exit is Exit.OK or (exit is Exit.WAITING and operation is Command.PLAN)
    assert step_exit(ActionInputs(operation), exit) is (Exit.OK if passes else exit)


@pytest.mark.parametrize("operation", Command)
def test_fail_on_waiting_overrides_what_waiting_means(operation: Command) -> None:
    assert step_exit(ActionInputs(operation, fail_on_waiting=True), Exit.WAITING) is Exit.WAITING
    assert step_exit(ActionInputs(operation, fail_on_waiting=False), Exit.WAITING) is Exit.OK
    assert step_exit(ActionInputs(operation, fail_on_waiting=False), Exit.FAILED) is Exit.FAILED


@pytest.mark.parametrize(
    ("operation", "environment", "exit", "stopped"),
    [
        (Command.RECONCILE, "qa", Exit.FAILED, "`eu`, `us`"),
        (Command.RECONCILE, "eu", Exit.WAITING, "`us`"),
        (Command.PLAN, "eu", Exit.ERROR, "`us`"),
        (Command.PLAN, "eu", Exit.WAITING, ""),
        (Command.RECONCILE, "eu", Exit.OK, ""),
        (Command.RECONCILE, "us", Exit.FAILED, ""),
        (Command.RECONCILE, "unlisted", Exit.FAILED, ""),
    ],
)
def test_a_failing_step_lists_the_later_stages(tmp_path, operation, environment, exit, stopped):
    inputs = ActionInputs(operation, (environment,), run_stages=(("dev",), ("qa", "staging"), ("eu",), ("us",)))
    summary = tmp_path / "job.md"
    process = replace(surroundings(), environ={"GITHUB_STEP_SUMMARY": str(summary)})
    publish(inputs, ReportFiles.within(tmp_path), exit, process)
    assert summary.read_text().partition("This run did not deploy ")[2].partition(",**")[0] == stopped


@pytest.mark.parametrize(
    ("event", "branch", "inputs", "expected"),
    [
        ("push", "main", ActionInputs(Command.PLAN), Exit.WAITING),
        ("workflow_dispatch", "release", ActionInputs(Command.PLAN, skip_superseded=True), Exit.WAITING),
        ("push", "release", ActionInputs(Command.PLAN), Exit.ERROR),
        ("schedule", "main", ActionInputs(Command.PLAN), Exit.ERROR),
        ("push", "main", ActionInputs(Command.PLAN, plan_only=True), Exit.ERROR),
        ("push", "main", ActionInputs(Command.PLAN, arguments=("--fail-on-leaving",)), Exit.ERROR),
        ("push", "main", ActionInputs(Command.RECONCILE), Exit.ERROR),
    ],
)
def test_a_denial_counts_as_waiting_only_in_the_plan_of_a_deployment(tmp_path, event, branch, inputs, expected) -> None:
    file = tmp_path / "event.json"
    file.write_text('{"repository": {"default_branch": "main"}}')
    environ = variables(event, GITHUB_EVENT_PATH=str(file), GITHUB_REF=f"refs/heads/{branch}")
    report = WrittenReport(diagnostics=(Diagnostic(Code.POLICY_DENIED, "it is denied", "change it"),))
    assert deciding_exit(inputs, StepReport(Exit.ERROR, report, "", ""), environ) is expected


@pytest.mark.parametrize(
    ("mode", "head", "severity"),
    [(ALWAYS, "fork/shop", "error"), (AUTO, "fork/shop", "notice"), (AUTO, "acme/shop", "warning")],
)
def test_a_comment_failure_has_the_severity_of_its_mode_and_repository(capfd, mode, head, severity) -> None:
    error = NylError(Code.GITHUB_UNAVAILABLE, "it failed", "try again")
    report_comment_failure(mode, error, context("pull_request", {"pull_request": pull_request(fork=head)}))
    assert capfd.readouterr().out.startswith(f"::{severity} ")
