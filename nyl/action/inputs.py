"""Read the Action's inputs and build the command line that they describe.

For a step with `command: plan` and `environment: dev`, `action_inputs` parses and checks the inputs, and `command_line`
returns `plan --environment=dev ...`. Inputs arrive in NYL_ACTION_* variables, so that none is interpolated into a
script. After the types, the file has four parts:

1. `action_inputs` and `command_line`.
2. Functions that read the *plan file*, the JSON report of an earlier plan step, from `planned_units` on.
3. `comment_key` and `step_key`, which identify the comment that a step posts or replaces.
4. The `_check_*` functions, with which `action_inputs` rejects invalid combinations of inputs.

Two inputs are easily confused:

* `command`, such as `plan`, is stored in `ActionInputs.operation` and has the type `Operation`.
* `operation`, such as `hold`, is stored in `ActionInputs.operation_name`. A person chooses it in the form that starts
  the `nyl-operate` workflow, and the command `operate` runs it.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from enum import StrEnum
from pathlib import Path
from typing import Any, TypeVar

import msgspec
from msgspec import Struct

from nyl.action.github_run import DEPLOY_OPERATION
from nyl.core.clock import parse_duration
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.engine.model.results import Action
from nyl.engine.model.stops import Cause
from nyl.engine.prepare.plan_files import read_report_file
from nyl.github.comments import LONGEST_KEY
from nyl.report.report_files import Target, TargetForm, section_file

PREFIX = "NYL_ACTION_"
_Value = TypeVar("_Value")
_Default = TypeVar("_Default")
_KEPT_KEY_LENGTH = 120
"""How much of a long comment key is kept, before a hash. The result stays below the limit, `LONGEST_KEY`."""
_APPROVAL_SETTING_CAUSES = (Cause.APPROVAL, Cause.DESTRUCTIVE, Cause.DIGEST_REQUIRED)
"""The stops that a unit's `approval` setting causes: `manual`, `when: destructive` and `requireDigest`."""
_SELECTION_OPTIONS = ("--unit", "--environment", "--selector", "--group", "-e", "-l", "-g")


class Operation(StrEnum):
    """The values of the input `command`."""

    PLAN = "plan"
    RECONCILE = "reconcile"
    VERIFY = "verify"
    STATUS = "status"
    VALIDATE = "validate"
    TEARDOWN = "teardown"
    ATTEST = "attest"
    PROMOTE = "promote"
    PREVIEW = "preview"
    WAIT = "wait"
    OPERATE = "operate"
    CHECK_OPERATION = "check-operation"
    SELECT_PIPELINES = "select-pipelines"


class CommentMode(StrEnum):
    """When to post the report as a comment."""

    AUTO = "auto"
    """On the event's pull request, if the token has write permission."""
    ALWAYS = "always"
    """Also on a pushed commit's pull request. A failure to post is annotated as an error."""
    NEVER = "never"
    CHANGES = "changes"
    """Like AUTO, but a plan without changes or warnings only updates an existing comment."""


class CompareValues(StrEnum):
    """When a Terraform unit's planned values must equal those in the plan file."""

    ALWAYS = "always"
    IF_REVIEWED = "if-reviewed"


class OnPause(StrEnum):
    """What a reconcile does if a rollback has paused its environment."""

    WARN = "warn"
    STOP = "stop"
    RESUME = "resume"


class PlannedPause(Struct, frozen=True):
    """The pause that a plan showed, identified by its rollback's run."""

    run: str


class PlannedSection(Struct, frozen=True):
    """The deployment and the pause that an environment had when the plan file was made."""

    replaces: str | None = None
    """The commit that was deployed when the plan was made. Set only if that deployment or the plan used --source."""
    pause: PlannedPause | None = None


@dataclass(frozen=True)
class ActionInputs:
    """A step's parsed inputs. `action.yml` describes them, and `_check_supported` limits many to certain commands.

    Most fields have their input's name, such as `plan_file` for `plan-file`. `action_inputs` shows the exceptions.
    """

    operation: Operation
    """The input `command`."""
    environments: tuple[str, ...] = ()
    selectors: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    arguments: tuple[str, ...] = ()
    working_directory: str = "."
    comment: CommentMode = CommentMode.AUTO
    comment_key: str = ""
    approve: tuple[str, ...] = ()
    allow_teardown: bool = False
    summary: bool = True
    fail_on_waiting: bool | None = None
    token: str = field(default="", repr=False)
    allow_teardown_of: tuple[str, ...] = ()
    preview: bool = True
    """Whether a plan includes provisional plans (--preview). It is unrelated to the command `preview`."""
    compare: bool = False
    """Whether to compare a plan with that of the merged pull request."""
    plan_file: str = ""
    approve_plan: bool = False
    stages: tuple[str, ...] = ()
    """The deployment order for `validate`. Each line selects a *stage*: environments that can run in parallel."""
    fail_on_unplanned: bool = False
    path: str = ""
    """The PromotionPath for `promote`."""
    revision: str = ""
    reason: str = ""
    require_review: bool = False
    approve_workflow: str = ""
    skip_superseded: bool = False
    wait_for_runs: timedelta | None = None
    cache_providers: bool = False
    issue: bool = False
    """Whether `verify` keeps its findings in a GitHub issue."""
    release_branches: tuple[str, ...] = ()
    skip_environments: tuple[str, ...] = ()
    require_environment: str = ""
    require_stages_for: str = ""
    """A unit, or `*`. If it has changed, `wait` fails unless the earlier stages have deployed this commit."""
    plan_stages: tuple[tuple[str, ...], ...] | None = None
    """The environments, by stage, that one `plan` step plans before the first stage starts."""
    is_reviewed: bool = False
    """Not an input. It is set later, if `require-review` finds that a reviewer approved the run."""
    objections: tuple[tuple[str, int, str], ...] = ()
    """Not an input. `require-review` adds a unit, a pull request and the reason if its plan comment does not count."""
    subcommand: tuple[str, ...] = ()
    """Not an input. The command `preview` sets it later, to the subcommand and arguments that it chose."""
    operation_name: str = ""
    """The input `operation`, such as `hold`. It arrives in NYL_ACTION_OPERATION_NAME."""
    unit: str = ""
    id: str = ""
    """The lock ID, run ID or digests that the operation needs."""
    on_pause: OnPause = OnPause.WARN
    preview_label: str = ""
    plan_only: bool = False
    wait_if_newest: timedelta | None = None
    """A longer `wait_for_runs`, which applies while the run's commit is the newest on its branch."""
    run_stages: tuple[tuple[str, ...], ...] = ()
    """The environments, by stage, that this workflow run deploys."""
    pipelines: tuple[str, ...] = ()
    omitted_pipelines: str = ""
    from_environment: str = ""
    compare_values: CompareValues = CompareValues.ALWAYS

    @property
    def is_deploy(self) -> bool:
        """Whether the step plans or applies a chosen version, with the operation `deploy` or `rollback`."""
        return self.operation_name == DEPLOY_OPERATION or self.is_rollback

    @property
    def is_rollback(self) -> bool:
        """Whether the step plans or applies the operation `rollback`."""
        return self.operation_name == "rollback"


class _Reader(Struct, frozen=True):
    """Reads inputs, such as `plan-file` from NYL_ACTION_PLAN_FILE. An invalid value is added to `problems`."""

    environ: Mapping[str, str]
    problems: Problems

    def verbatim(self, name: str) -> str:
        return self.environ.get(PREFIX + name.upper().replace("-", "_"), "")

    def text(self, name: str) -> str:
        return self.verbatim(name).strip()

    def words(self, name: str) -> tuple[str, ...]:
        """Split an input at whitespace and commas."""
        return tuple(dict.fromkeys(self.text(name).replace(",", " ").split()))

    def lines(self, name: str) -> tuple[str, ...]:
        return tuple(line.strip() for line in self.text(name).splitlines() if line.strip())

    def flag(self, name: str, default: _Default) -> bool | _Default:
        return self.value(name, lambda text: {"true": True, "false": False}[text.lower()], default, "true or false")

    def value(self, name: str, parse: Callable[[str], _Value], default: _Default, expected: str) -> _Value | _Default:
        text = self.text(name)
        if not text:
            return default
        try:
            return parse(text)
        except (KeyError, ValueError):
            self.problems.add(_invalid(f"The input {name} has the invalid value {text!r}.", f"set it to {expected}"))
            return default


class ReportFiles(Struct, frozen=True):
    """The files to which the step's command writes its report. `command_line` passes them with --report."""

    json: Path
    markdown: Path
    summary: Path

    @classmethod
    def within(cls, folder: Path) -> "ReportFiles":
        """Return the report paths in a dedicated directory."""
        return cls(folder / "report.json", folder / "report.md", folder / "summary.md")

    def section(self, environment: str) -> "ReportFiles":
        """Return the files to which a plan with `plan-stages` writes one environment's report."""
        return ReportFiles(*(section_file(path, environment) for path in (self.json, self.markdown, self.summary)))

    @property
    def is_complete(self) -> bool:
        """Whether the command has written every file."""
        return all(target.path.is_file() for target in self.targets)

    @property
    def targets(self) -> tuple[Target, ...]:
        """The files with their formats."""
        return (
            Target(self.json, TargetForm.JSON),
            Target(self.markdown, TargetForm.MARKDOWN),
            Target(self.summary, TargetForm.SUMMARY),
        )

    def document(self) -> dict[str, Any] | None:
        """Read the JSON report, or return None if the command failed before writing it."""
        return json.loads(_read_without_plan_texts(self.json)) if self.json.is_file() else None


WRITING = (
    Operation.RECONCILE,
    Operation.TEARDOWN,
    Operation.VERIFY,
    Operation.ATTEST,
    Operation.PROMOTE,
    Operation.PREVIEW,
)
"""Commands that may commit and therefore need an author."""
OPERATING = (Operation.OPERATE, Operation.CHECK_OPERATION)
"""Commands whose inputs are the fields of the `nyl-operate` form."""
_WITH_REASON = (Operation.RECONCILE, Operation.TEARDOWN, Operation.ATTEST, Operation.PROMOTE, Operation.OPERATE)


def action_inputs(environ: Mapping[str, str]) -> ActionInputs:
    """Parse the inputs. Raises NYL-ACTION-INPUT with all invalid ones."""
    reader = _Reader(environ, Problems())
    inputs = ActionInputs(
        operation=reader.value("command", Operation, Operation.PLAN, _choices(Operation)),
        environments=reader.words("environment"),
        selectors=tuple(reader.text("selector").split()),
        groups=reader.words("group"),
        arguments=reader.lines("args"),
        working_directory=reader.text("working-directory") or ".",
        comment=reader.value("comment", CommentMode, CommentMode.AUTO, _choices(CommentMode)),
        comment_key=reader.text("comment-key"),
        approve=tuple(reader.text("approve").split()),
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
        require_review=reader.flag("require-review", False),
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
        plan_stages=reader.value("plan-stages", _stages, None, "the `stages` output of a validate step"),
        run_stages=reader.value("run-stages", _stages, (), "the `stages` output of a validate step"),
        operation_name=reader.text("operation-name"),
        # Workflows that nyl generated up to 0.5.0 also copy the untrimmed value into `args`, so it is checked as is.
        unit=reader.verbatim("unit"),
        id=reader.text("id"),
        from_environment=reader.text("from-environment"),
        on_pause=reader.value("on-pause", OnPause, OnPause.WARN, _choices(OnPause)),
        compare_values=reader.value("compare-values", CompareValues, CompareValues.ALWAYS, _choices(CompareValues)),
    )
    _check_supported(inputs, reader.problems)
    _check_combinations(inputs, reader.problems)
    if inputs.operation is Operation.PREVIEW:
        _check_preview(inputs, reader.problems)
    reader.problems.raise_any()
    return inputs


def command_line(inputs: ActionInputs, files: ReportFiles, author: str | None) -> tuple[str, ...]:
    """Return nyl's arguments. An --author in the input `args` overrides `author`.

    Only `args` can pass arbitrary options. Other values are attached with `=` or follow `--`, so they stay values.
    """
    plans_reconcile = inputs.operation is Operation.PLAN and "--teardown" not in inputs.arguments
    revision_option = "--expect-revision" if inputs.operation is Operation.ATTEST else "--revision"
    return (
        inputs.operation.value,
        *inputs.subcommand,
        *(f"--environment={name}" for name in inputs.environments),
        *(f"--selector={selector}" for selector in inputs.selectors),
        *(f"--group={group}" for group in inputs.groups),
        *(f"--approve={approval}" for approval in inputs.approve),
        *(["--allow-teardown"] if inputs.allow_teardown else []),
        *(f"--allow-teardown-of={unit}" for unit in inputs.allow_teardown_of),
        *(["--preview"] if plans_reconcile and inputs.preview else []),
        *([f"--plan={inputs.plan_file}"] if inputs.plan_file else []),
        *([f"{revision_option}={inputs.revision}"] if inputs.revision else []),
        *([f"--reason={inputs.reason}"] if inputs.reason else []),
        *([f"--author={author}"] if author and not _has_author(inputs.arguments) else []),
        *(f"--report={target.form}:{target.path}" for target in files.targets),
        *inputs.arguments,
        *(["--", inputs.path] if inputs.path else []),
    )


# Reading the plan file


def planned_units(inputs: ActionInputs, *, with_plan_texts: bool = False) -> dict[str, dict[str, Any]]:
    """Return the JSON of the plan file's units that have an action, by environment and name. Raises NYL-ACTION-INPUT.

    Plan texts, such as Terraform's output, can be very large, so they are empty unless `with_plan_texts` is set.
    """
    file = Path(inputs.plan_file)
    with reading_plan_file(inputs):
        content = file.read_bytes() if with_plan_texts else _read_without_plan_texts(file)
        sections = json.loads(content)["environments"]
        return {
            environment: {name: unit for name, unit in section["units"].items() if unit["action"] != Action.NONE}
            for environment, section in sections.items()
            if not inputs.environments or environment in inputs.environments
        }


def planned_section(inputs: ActionInputs) -> PlannedSection:
    """Return the plan file's section for the step's only environment. Raises NYL-ACTION-INPUT."""
    with reading_plan_file(inputs):
        sections = json.loads(_read_without_plan_texts(Path(inputs.plan_file)))["environments"]
        return msgspec.convert(sections[inputs.environments[0]], PlannedSection)


def _read_without_plan_texts(report_file: Path) -> bytes:
    content, _file_digest = read_report_file(report_file)
    return content


@contextmanager
def reading_plan_file(inputs: ActionInputs) -> Iterator[None]:
    """Raise NYL-ACTION-INPUT if the block finds the plan file missing or malformed."""
    try:
        yield
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not a plan report"
        message = f"Cannot read the input plan-file {inputs.plan_file!r}: {reason}."
        raise NylError(Code.ACTION_INPUT, message, "set it to the `report` output of a plan step") from error


def plan_approvals(inputs: ActionInputs) -> tuple[str, ...]:
    """Return values for --approve, such as `dev/db=sha256:...`, from the plan file. Raises NYL-ACTION-INPUT.

    They cover the units that wait because of their `approval` setting. With `approve-plan`, they also cover the other
    units that await approval, and the allowed teardowns. A unit is omitted if the input `approve` has a digest for it.
    """
    units_with_given_digest = {approval.partition("=")[0] for approval in inputs.approve if "=" in approval}
    approvals = list[str]()
    for environment, units in planned_units(inputs).items():
        for name, unit in units.items():
            address = f"{environment}/{name}"
            if name in units_with_given_digest or address in units_with_given_digest:
                continue
            if _may_approve(inputs, environment, name, unit):
                approvals.append(f"{address}={unit['changeDigest']}" if "changeDigest" in unit else address)
    return tuple(approvals)


def _may_approve(inputs: ActionInputs, environment: str, name: str, unit: Mapping[str, Any]) -> bool:
    if unit["action"] == Action.TEARDOWN:
        return inputs.approve_plan and allows_teardown(inputs, environment, name)
    return is_manual(unit) or (inputs.approve_plan and unit["action"] == Action.AWAIT_APPROVAL)


def is_manual(planned: Mapping[str, Any]) -> bool:
    """Return whether a plan file's unit waits for its `approval` setting, now or once its producers have run."""
    is_stopped = planned["action"] == Action.AWAIT_APPROVAL and planned.get("cause") in _APPROVAL_SETTING_CAUSES
    return is_stopped or planned.get("needsApproval", False)


def allows_teardown(inputs: ActionInputs, environment: str, unit: str) -> bool:
    """Return whether the inputs allow a unit's teardown."""
    return inputs.allow_teardown or not {unit, f"{environment}/{unit}"}.isdisjoint(inputs.allow_teardown_of)


# Identifying the step's comment


def comment_key(inputs: ActionInputs) -> str:
    """Return the input `comment-key`, or else the command and selection, such as `plan dev`. `step_key` extends it."""
    if inputs.comment_key:
        return inputs.comment_key
    folder = [] if inputs.working_directory == "." else [inputs.working_directory]
    selection = [inputs.path] if inputs.path else [*inputs.environments, *inputs.selectors, *inputs.groups]
    return _shortened(" ".join([inputs.operation.value, *selection, *folder]))


def step_key(inputs: ActionInputs, environ: Mapping[str, str]) -> str:
    """Return the key of a step's comment. A later comment with the same key replaces it.

    The key of a deployment's result includes the run and the attempt, so that no later run replaces that comment.
    """
    key = comment_key(inputs)
    if inputs.operation not in (Operation.RECONCILE, Operation.TEARDOWN, Operation.WAIT):
        return key
    # A `comment-key` input may have the maximum length, which leaves no room for the suffix.
    return f"{_shortened(key)} {environ.get('GITHUB_RUN_ID', '')}.{environ.get('GITHUB_RUN_ATTEMPT', '')}"


def _shortened(key: str) -> str:
    return key if len(key) <= _KEPT_KEY_LENGTH else f"{key[:_KEPT_KEY_LENGTH]}#{_digest(key)}"


# Parsing and checking the inputs


def _stages(text: str) -> tuple[tuple[str, ...], ...]:
    """Parse a list of stages, such as `[["staging"], ["prod"]]`."""
    try:
        return msgspec.json.decode(text, type=tuple[tuple[str, ...], ...])
    except msgspec.DecodeError as error:
        raise ValueError(text) from error


def _choices(choices: type[StrEnum]) -> str:
    return f"one of {', '.join(choice.value for choice in choices)}"


def _check_supported(inputs: ActionInputs, problems: Problems) -> None:
    """Reject the inputs of other commands instead of silently ignoring them."""
    command = inputs.operation
    # `command: plan` with the input `operation` plans that operation, so it takes the form's fields too.
    form_commands = (*OPERATING, Operation.PLAN) if inputs.operation_name else OPERATING
    on_pause = "" if inputs.on_pause is OnPause.WARN else inputs.on_pause.value
    # Each row has an input, a value that is truthy if the input is set, and the commands that support it.
    for name, value, *supported in (
        ("allow-teardown", inputs.allow_teardown, Operation.RECONCILE),
        ("allow-teardown-of", inputs.allow_teardown_of, Operation.RECONCILE),
        ("plan-file", inputs.plan_file, Operation.RECONCILE, Operation.OPERATE),
        # `_check_plan_file` reports `approve-plan` without a plan file.
        ("approve-plan", inputs.approve_plan and inputs.plan_file, Operation.RECONCILE),
        ("fail-on-unplanned", inputs.fail_on_unplanned, Operation.PLAN),
        ("plan-only", inputs.plan_only, Operation.PLAN),
        ("compare", inputs.compare, Operation.PLAN),
        ("plan-stages", inputs.plan_stages, Operation.PLAN),
        ("run-stages", inputs.run_stages, Operation.PLAN, Operation.RECONCILE, Operation.WAIT),
        ("stages", inputs.stages, Operation.VALIDATE),
        ("release-branches", inputs.release_branches, Operation.VALIDATE, Operation.SELECT_PIPELINES),
        ("skip-environments", inputs.skip_environments, Operation.VALIDATE, Operation.SELECT_PIPELINES),
        ("require-environment", inputs.require_environment, Operation.VALIDATE, Operation.SELECT_PIPELINES),
        ("pipelines", inputs.pipelines, Operation.SELECT_PIPELINES),
        ("omitted-pipelines", inputs.omitted_pipelines, Operation.RECONCILE),
        ("require-stages-for", inputs.require_stages_for, Operation.WAIT),
        ("approve", inputs.approve, Operation.RECONCILE, Operation.TEARDOWN),
        ("require-review", inputs.require_review, Operation.RECONCILE),
        ("compare-values", inputs.compare_values is CompareValues.IF_REVIEWED, Operation.RECONCILE, Operation.OPERATE),
        ("approve-workflow", inputs.approve_workflow, Operation.PLAN, Operation.RECONCILE),
        ("skip-superseded", inputs.skip_superseded, Operation.PLAN, Operation.RECONCILE),
        ("wait-for-runs", inputs.wait_for_runs, Operation.PLAN, Operation.WAIT),
        ("wait-if-newest", inputs.wait_if_newest, Operation.WAIT),
        ("issue", inputs.issue, Operation.VERIFY),
        ("path", inputs.path, Operation.PROMOTE),
        ("revision", inputs.revision, Operation.ATTEST, Operation.PROMOTE, *form_commands),
        ("reason", inputs.reason, *_WITH_REASON),
        ("operation", inputs.operation_name, *form_commands),
        ("unit", inputs.unit, *form_commands),
        ("id", inputs.id, *form_commands),
        ("from-environment", inputs.from_environment, *form_commands),
        ("on-pause", on_pause, Operation.RECONCILE, Operation.WAIT, *form_commands),
    ):
        if value and command not in supported:
            problems.add(_misplaced(name, command, " and ".join(supported)))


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


def _check_required(inputs: ActionInputs, problems: Problems) -> None:
    command = inputs.operation
    if command is Operation.WAIT and not inputs.wait_for_runs:
        problems.add(_invalid("The command wait requires wait-for-runs.", "set `wait-for-runs: 30m`"))
    ignores_reviews = command is Operation.RECONCILE and not inputs.require_review
    if ignores_reviews and inputs.compare_values is CompareValues.IF_REVIEWED:
        message = "The input `compare-values: if-reviewed` requires require-review."
        problems.add(_invalid(message, "set `require-review: true`, or remove `compare-values`"))


def _check_selection(inputs: ActionInputs, problems: Problems) -> None:
    command = inputs.operation
    has_selector_or_group = inputs.selectors or inputs.groups
    if command is Operation.SELECT_PIPELINES and (inputs.environments or has_selector_or_group or inputs.arguments):
        fix = "remove `environment`, `selector`, `group` and `args`"
        problems.add(_invalid("The command select-pipelines considers the whole project.", fix))
    if command is Operation.PROMOTE and (not inputs.path or inputs.environments or has_selector_or_group):
        problems.add(
            _invalid(
                "The command promote takes a path, which determines the environments.",
                "set the `path` input to a PromotionPath's name, and remove `environment`, `selector` and `group`",
            )
        )


def _check_single_environment(inputs: ActionInputs, problems: Problems) -> None:
    if len(inputs.environments) == 1 and not (inputs.selectors or inputs.groups):
        return
    command = inputs.operation
    for subject, applies in (
        (f"The command {command.value}", command in (Operation.TEARDOWN, Operation.ATTEST, Operation.OPERATE)),
        ("The plan of an operation", command is Operation.PLAN and inputs.operation_name),
        ("The input require-review", inputs.require_review),
        ("The input wait-for-runs", inputs.wait_for_runs),
        ("The input issue", inputs.issue),
        ("The input run-stages", inputs.run_stages),
        ("The input on-pause", inputs.on_pause is not OnPause.WARN),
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


def _check_plan_file(inputs: ActionInputs, problems: Problems) -> None:
    if inputs.plan_file:
        return
    fix = "set `plan-file` to a plan step's report"
    if inputs.approve_plan:
        problems.add(_invalid("The input approve-plan requires plan-file.", fix))
    if inputs.on_pause is OnPause.RESUME:
        problems.add(_invalid("The input `on-pause: resume` requires plan-file.", fix))


def _check_preview(inputs: ActionInputs, problems: Problems) -> None:
    if inputs.environments or inputs.selectors or inputs.groups:
        fix = "remove `environment`, `selector` and `group`"
        problems.add(_invalid("The command preview selects the pull request's preview.", fix))
    if inputs.cache_providers:
        message = "The command preview runs unreviewed code, so it cannot use cache-providers."
        problems.add(_invalid(message, "remove the input"))


def _check_plan_stages(inputs: ActionInputs, problems: Problems) -> None:
    others = (inputs.selectors, inputs.groups, inputs.arguments, inputs.wait_for_runs, inputs.skip_superseded)
    if inputs.plan_stages and any(others):
        fix = "remove `selector`, `group`, `args`, `wait-for-runs` and `skip-superseded`"
        problems.add(_invalid("The input plan-stages plans whole environments and does not wait.", fix))


def _misplaced(name: str, command: Operation, supported: str) -> NylError:
    return _invalid(
        f"The input {name} is not supported by the command {command.value}.",
        f"remove the input; it applies only to {supported}",
    )


def _invalid(message: str, fix: str) -> NylError:
    return NylError(Code.ACTION_INPUT, message, fix)


def _has_author(arguments: Iterable[str]) -> bool:
    return any(argument.partition("=")[0] == "--author" for argument in arguments)


def _digest(text: str) -> str:
    import hashlib

    return hashlib.sha256(text.encode()).hexdigest()[:16]
