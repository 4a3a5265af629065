"""Collect the errors and warnings about declared units, for reconcile, plan and status.

Suppose that `db` has failed, and that `app` refers to an output that does not exist:

* `condition_warnings` reads the report's rows, and returns a warning with the command that retries `db`.
* `resolution_diagnostics` returns the error that nyl found in `app` while it decided whether that unit must run.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import CommandLine, Sentence
from nyl.engine.execution.reports.approval_warnings import approval_warnings
from nyl.engine.model.results import UnitReport
from nyl.engine.resolution.producers import Unavailable
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.drift import drift_warnings
from nyl.engine.rules.recovery.conditions import condition_warning, with_abandon_teardown_fix
from nyl.project.resources import EnvironmentSource
lazy from nyl.engine.rules.recovery.steps import retry_command, unchanged_command


def resolution_diagnostics(
    environment: str, resolutions: Mapping[str, Resolution], only: frozenset[str] | None
) -> tuple[Diagnostic, ...]:
    """Return the errors, and the warnings about skipped or blocked units, for the units in `only` if given."""
    diagnostics: list[Diagnostic] = []
    for name, resolution in resolutions.items():
        if only is None or name in only:
            diagnostics += _diagnostics_of(environment, name, resolution)
    return tuple(diagnostics)


def condition_warnings(
    environment: str,
    units: Iterable[UnitReport],
    teardowns: Collection[str] = (),
    source: EnvironmentSource | None = None,
    teardown_command: CommandLine | None = None,
    *,
    is_rollback: bool = False,
) -> tuple[Diagnostic, ...]:
    """Return a warning for each unit that is held, uncertain, failed, drifted or awaiting approval.

    The optional arguments choose the commands in the fixes:

    * `teardowns` lists the declared units that still have an unfinished teardown. Their fix offers to abandon it.
    * `source` is the Environment's `spec.source`.
    * `teardown_command` continues a teardown.
    * `is_rollback` marks a rollback or its plan.
    """
    reports = list(units)
    if source is not None and source.is_preview:  # `nyl preview up` abandons such a teardown automatically
        teardowns = ()
    conditions = []
    for report in reports:
        is_teardown = report.unit in teardowns
        unit_source = None if is_teardown else source  # a teardown does not run from the environment's source
        warning = condition_warning(environment, report, unit_source, teardown_command, is_rollback=is_rollback)
        if not warning:
            continue
        if is_teardown:
            warning = with_abandon_teardown_fix(warning)
        conditions.append(warning)
    return (*conditions, *drift_warnings(environment, reports), *approval_warnings(environment, reports))


def _diagnostics_of(environment: str, unit: str, resolution: Resolution) -> Iterator[Diagnostic]:
    if resolution.kept_commit is not None:
        yield _forward_only_warning(environment, unit, resolution.kept_commit, awaits_retry=resolution.awaits_retry)
    yield from resolution.warnings
    if resolution.error is not None:
        yield from resolution.error.about(environment=environment).diagnostics
    for producer in resolution.producers.values():
        if isinstance(producer, Unavailable):
            yield from producer.warnings


def _forward_only_warning(environment: str, unit: str, kept_commit: str, *, awaits_retry: bool) -> Diagnostic:
    """Warn that a rollback skips a unit with `forwardOnly: true`, which stays deployed at `kept_commit`."""
    message = f"unit {unit} is forward-only and stays at commit {kept_commit[:12]}"
    if awaits_retry:
        message += "; a later execution failed"
        fix: str = Sentence(
            "before you deploy a newer commit, check what that execution changed and run ",
            retry_command(environment, unit),
            ", or ",
            unchanged_command(environment, unit),
            " if it changed nothing",
        )
    else:
        fix = (
            "no action is needed; to run its older version, "
            f"reconcile with `--source <commit> --unit {unit} --reapply --reason <text>`"
        )
    return Diagnostic(Code.UNIT_FORWARD_ONLY, message, fix, Severity.WARNING, environment, unit)
