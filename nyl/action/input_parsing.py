"""Parse the Action's inputs, and reject invalid values and combinations.

`action.yml` passes each input in a variable, such as NYL_ACTION_PLAN_FILE for `plan-file`, so that no value is
interpolated into a script. All problems are reported together.
"""

from collections.abc import Callable, Mapping
from enum import StrEnum

import msgspec
from msgspec import Struct

from nyl.action.inputs import OPERATION_COMMANDS, ActionInputs, Command, CommentMode, CompareValues, OnPause
from nyl.core.clock import parse_duration
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.github.comments import LONGEST_KEY
from nyl.report.approved_stops import ApprovedStops, unit_approvals

PREFIX = "NYL_ACTION_"
_SELECTION_OPTIONS = ("--unit", "--environment", "--selector", "--group", "-e", "-l", "-g")
_COMMANDS_WITH_REASON = (Command.RECONCILE, Command.TEARDOWN, Command.ATTEST, Command.PROMOTE, Command.OPERATE)


def action_inputs(environ: Mapping[str, str]) -> ActionInputs:
    """Parse the inputs. Raises NYL-ACTION-INPUT with all invalid ones."""
    reader = _Reader(environ, Problems())
    approvals = reader.text("approve").split()
    inputs = ActionInputs(
        reader.value("command", Command, Command.PLAN, _choices(Command)),
        environments=reader.words("environment"),
        selectors=tuple(reader.text("selector").split()),
        groups=reader.words("group"),
        arguments=reader.lines("args"),
        working_directory=reader.text("working-directory") or ".",
        comment=reader.value("comment", CommentMode, CommentMode.AUTO, _choices(CommentMode)),
        comment_key=reader.text("comment-key"),
        approve=unit_approvals(approvals),
        approved_stops=ApprovedStops.parse(approvals),
        allow_teardown=reader.flag("allow-teardown", False),
        allow_teardown_of=reader.words("allow-teardown-of"),
        summary=reader.flag("summary", True),
        fail_on_waiting=reader.flag("fail-on-waiting", None),
        token=reader.text("github-token"),
        preview=reader.flag("preview", True),
        preview_label=reader.text("preview-label"),
        compare=reader.flag("compare", False),
        plan_file=reader.text("plan-file"),
        approve_plan=reader.flag("approve-plan", False),
        stages=reader.lines("stages"),
        fail_on_unplanned=reader.flag("fail-on-unplanned", False),
        plan_only=reader.flag("plan-only", False),
        path=reader.text("path"),
        revision=reader.text("revision"),
        reason=reader.text("reason"),
        require_review=reader.flag("require-review", None),
        approve_workflow=reader.text("approve-workflow"),
        skip_superseded=reader.flag("skip-superseded", False),
        wait_for_runs=reader.value("wait-for-runs", parse_duration, None, "a duration such as 30m"),
        wait_if_newest=reader.value("wait-if-newest", parse_duration, None, "a duration such as 2h"),
        cache_providers=reader.flag("cache-providers", False),
        issue=reader.flag("issue", False),
        release_branches=tuple(reader.text("release-branches").split()),
        skip_environments=reader.words("skip-environments"),
        require_environment=reader.text("require-environment"),
        pipelines=reader.words("pipelines"),
        omitted_pipelines=reader.text("omitted-pipelines"),
        require_stages_for=reader.text("require-stages-for"),
        plan_stages=reader.value("plan-stages", _parse_stages, None, "the `stages` output of a validate step"),
        run_stages=reader.value("run-stages", _parse_stages, (), "the `stages` output of a validate step"),
        operation_name=reader.text("operation-name"),  # `action.yml` passes the input `operation` under this name
        unit=reader.text("unit"),
        id=reader.text("id"),
        until=reader.text("until"),
        from_environment=reader.text("from-environment"),
        on_pause=reader.value("on-pause", OnPause, OnPause.STOP, _choices(OnPause)),
        compare_values=reader.value("compare-values", CompareValues, CompareValues.ALWAYS, _choices(CompareValues)),
    )
    _check_supported(inputs, reader.problems)
    _check_combinations(inputs, reader.problems)
    reader.problems.raise_any()
    return inputs


class _Reader(Struct, frozen=True):
    """Reads inputs by name. An invalid value is added to `problems`, and the default is returned instead."""

    environ: Mapping[str, str]
    problems: Problems

    def text(self, name: str) -> str:
        return self.environ.get(PREFIX + name.upper().replace("-", "_"), "").strip()

    def words(self, name: str) -> tuple[str, ...]:
        """Split an input at whitespace and commas."""
        return tuple(dict.fromkeys(self.text(name).replace(",", " ").split()))

    def lines(self, name: str) -> tuple[str, ...]:
        return tuple(line.strip() for line in self.text(name).splitlines() if line.strip())

    def flag[Default](self, name: str, default: Default) -> bool | Default:
        return self.value(name, lambda text: {"true": True, "false": False}[text.lower()], default, "true or false")

    def value[ValueT, Default](
        self, name: str, parse: Callable[[str], ValueT], default: Default, expected: str
    ) -> ValueT | Default:
        text = self.text(name)
        if not text:
            return default
        try:
            return parse(text)
        except KeyError, ValueError:
            self.problems.add(_invalid(f"The input {name} has the invalid value {text!r}.", f"set it to {expected}"))
            return default


def _parse_stages(text: str) -> tuple[tuple[str, ...], ...]:
    """Parse a list of stages, such as `[["staging"], ["prod"]]`."""
    try:
        return msgspec.json.decode(text, type=tuple[tuple[str, ...], ...])
    except msgspec.DecodeError as error:
        raise ValueError(text) from error


def _choices(choices: type[StrEnum]) -> str:
    return f"one of {', '.join(choice.value for choice in choices)}"


def _check_supported(inputs: ActionInputs, problems: Problems) -> None:
    """Reject the inputs of other commands instead of silently ignoring them."""
    command = inputs.command
    # `plan` supports an operation's inputs only if it plans one, as with `operation: teardown` and `unit: db`.
    operation_commands = (*OPERATION_COMMANDS, Command.PLAN) if inputs.operation_name else OPERATION_COMMANDS
    on_pause = "" if inputs.on_pause is OnPause.STOP else inputs.on_pause.value
    # Each row has an input, a value that is truthy if the input is set, and the commands that support it.
    for name, value, *supported in (
        ("allow-teardown", inputs.allow_teardown, Command.RECONCILE),
        ("allow-teardown-of", inputs.allow_teardown_of, Command.RECONCILE),
        ("plan-file", inputs.plan_file, Command.RECONCILE, Command.OPERATE),
        # `_check_plan_file` reports `approve-plan` without a plan file.
        ("approve-plan", inputs.approve_plan and inputs.plan_file, Command.RECONCILE),
        ("fail-on-unplanned", inputs.fail_on_unplanned, Command.PLAN),
        ("plan-only", inputs.plan_only, Command.PLAN),
        ("compare", inputs.compare, Command.PLAN),
        ("plan-stages", inputs.plan_stages, Command.PLAN),
        ("run-stages", inputs.run_stages, Command.PLAN, Command.RECONCILE, Command.WAIT),
        ("stages", inputs.stages, Command.VALIDATE),
        ("release-branches", inputs.release_branches, Command.VALIDATE, Command.SELECT_PIPELINES),
        ("skip-environments", inputs.skip_environments, Command.VALIDATE, Command.SELECT_PIPELINES),
        ("require-environment", inputs.require_environment, Command.VALIDATE, Command.SELECT_PIPELINES),
        ("pipelines", inputs.pipelines, Command.SELECT_PIPELINES),
        ("omitted-pipelines", inputs.omitted_pipelines, Command.RECONCILE),
        ("require-stages-for", inputs.require_stages_for, Command.WAIT),
        ("approve", inputs.lists_approvals, Command.RECONCILE, Command.TEARDOWN),
        ("require-review", inputs.require_review, Command.RECONCILE),
        ("compare-values", inputs.compare_values is CompareValues.IF_REVIEWED, Command.RECONCILE, Command.OPERATE),
        ("approve-workflow", inputs.approve_workflow, Command.PLAN, Command.RECONCILE),
        ("skip-superseded", inputs.skip_superseded, Command.PLAN, Command.RECONCILE),
        ("wait-for-runs", inputs.wait_for_runs, Command.PLAN, Command.WAIT),
        ("wait-if-newest", inputs.wait_if_newest, Command.WAIT),
        ("issue", inputs.issue, Command.VERIFY),
        ("path", inputs.path, Command.PROMOTE),
        ("revision", inputs.revision, Command.ATTEST, Command.PROMOTE, *operation_commands),
        ("reason", inputs.reason, *_COMMANDS_WITH_REASON),
        ("operation", inputs.operation_name, *operation_commands),
        ("unit", inputs.unit, *operation_commands),
        ("id", inputs.id, *operation_commands),
        ("until", inputs.until, *operation_commands),
        ("from-environment", inputs.from_environment, *operation_commands),
        ("on-pause", on_pause, Command.RECONCILE, Command.WAIT, *operation_commands),
    ):
        if value and command not in supported:
            message = f"The input {name} is not supported by the command {command.value}."
            problems.add(_invalid(message, f"remove the input; it applies only to {' and '.join(supported)}"))


def _check_combinations(inputs: ActionInputs, problems: Problems) -> None:
    _check_plan_file(inputs, problems)
    _check_required(inputs, problems)
    _check_plan_stages(inputs, problems)
    _check_selection(inputs, problems)
    _check_single_environment(inputs, problems)
    _check_issue(inputs, problems)
    if len(inputs.comment_key) > LONGEST_KEY:
        message = f"The input comment-key has {len(inputs.comment_key)} characters; the maximum is {LONGEST_KEY}."
        problems.add(_invalid(message, "use a shorter key that is unique within the pull request"))
    if inputs.command is Command.PREVIEW:
        _check_preview(inputs, problems)


def _check_plan_file(inputs: ActionInputs, problems: Problems) -> None:
    if inputs.approve_plan and not inputs.plan_file:
        problems.add(_invalid("The input approve-plan requires plan-file.", "set `plan-file` to a plan step's report"))


def _check_required(inputs: ActionInputs, problems: Problems) -> None:
    command = inputs.command
    if command is Command.WAIT and not inputs.wait_for_runs:
        problems.add(_invalid("The command wait requires wait-for-runs.", "set `wait-for-runs: 30m`"))
    compares_if_reviewed = inputs.compare_values is CompareValues.IF_REVIEWED
    if command is Command.RECONCILE and compares_if_reviewed and not inputs.require_review:
        message = "The input `compare-values: if-reviewed` requires require-review."
        problems.add(_invalid(message, "set `require-review: true`, or remove `compare-values`"))


def _check_plan_stages(inputs: ActionInputs, problems: Problems) -> None:
    others = (inputs.selectors, inputs.groups, inputs.arguments, inputs.wait_for_runs, inputs.skip_superseded)
    if inputs.plan_stages and any(others):
        fix = "remove `selector`, `group`, `args`, `wait-for-runs` and `skip-superseded`"
        problems.add(_invalid("The input plan-stages plans whole environments and does not wait.", fix))


def _check_selection(inputs: ActionInputs, problems: Problems) -> None:
    command = inputs.command
    has_selector_or_group = inputs.selectors or inputs.groups
    if command is Command.SELECT_PIPELINES and (inputs.environments or has_selector_or_group or inputs.arguments):
        fix = "remove `environment`, `selector`, `group` and `args`"
        problems.add(_invalid("The command select-pipelines considers the whole project.", fix))
    if command is Command.PROMOTE and (not inputs.path or inputs.environments or has_selector_or_group):
        fix = "set the `path` input to a PromotionPath's name, and remove `environment`, `selector` and `group`"
        problems.add(_invalid("The command promote takes a path, which determines the environments.", fix))


def _check_single_environment(inputs: ActionInputs, problems: Problems) -> None:
    if inputs.has_single_environment:
        return
    command = inputs.command
    for subject, applies in (
        (f"The command {command.value}", command in (Command.TEARDOWN, Command.ATTEST, Command.OPERATE)),
        ("The plan of an operation", command is Command.PLAN and inputs.operation_name),
        ("The input require-review", inputs.require_review),
        ("The input wait-for-runs", inputs.wait_for_runs),
        ("The input issue", inputs.issue),
        ("The input run-stages", inputs.run_stages),
    ):
        if applies:
            fix = "set the `environment` input to one name, and remove `selector` and `group`"
            problems.add(_invalid(f"{subject} takes exactly one environment.", fix))


def _check_issue(inputs: ActionInputs, problems: Problems) -> None:
    selection_options = [argument for argument in inputs.arguments if argument.startswith(_SELECTION_OPTIONS)]
    if inputs.issue and selection_options:
        # A clean result for some of the units would close the issue about the others.
        message = f"The input issue reports on one whole environment, but args contains {selection_options[0]!r}."
        problems.add(_invalid(message, "remove that option from `args`, or remove `issue`"))


def _check_preview(inputs: ActionInputs, problems: Problems) -> None:
    if inputs.environments or inputs.selectors or inputs.groups:
        fix = "remove `environment`, `selector` and `group`"
        problems.add(_invalid("The command preview selects the pull request's preview.", fix))
    if inputs.cache_providers:
        message = "The command preview runs unreviewed code, so it cannot use cache-providers."
        problems.add(_invalid(message, "remove the input"))


def _invalid(message: str, fix: str) -> NylError:
    return NylError(Code.ACTION_INPUT, message, fix)
