"""Bind each approval to the execution or teardown that it allows.

Suppose that a person runs `nyl reconcile --approve db`. The functions are then used in this order:

1. `check_named` rejects the approval if --unit excludes `db`, and `check_leaving` if --leaving does.
2. `bind_approvals` turns it into a `Consent`, which is valid for one execution key, as the table shows. If the key
   changes later in the run, `db` needs a new approval.

| `db` | The consent is for |
| --- | --- |
| Waits for a producer, and CI approved it with a plan file | Any execution key, because --plan limits it |
| Waits for a producer, and has --reapply | The key in its receipt |
| Waits for a producer, in a --local run | Nothing, but `RunRules.allowed_to_undo` lifts that run's own stop |
| Waits for a producer, and may then run an older version | Nothing, but `RunRules.allowed_to_go_back` lifts that stop |
| Is *leaving* (removed, or replaced by another kind) and not held | The teardown of its recorded incarnation |
| Is held, failed, uncertain or drifted, or waits for a producer in any other case | Nothing, and a warning says so |
| Otherwise | The key that it has at the start of the run |

`approvers.py` identifies the person, and `reports/approval_warnings.py` lists the units that still await approval.
See docs/guide/approvals.md.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Set

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, NylErrors, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.text import did_you_mean
from nyl.engine.model.stops import END_EXCLUSION
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.advice.next_steps import (
    execution_step,
)
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.plans.approvals import Approvals, approve_option
from nyl.engine.rules.plans.permissions import Consent
from nyl.engine.rules.recovery.steps import retry_command
from nyl.engine.rules.removal.lifecycle import is_in_progress
from nyl.project.templating.units import approval_policy
from nyl.state.model.documents import DesiredUnit, LifecycleState

_NO_EFFECT_REASONS = {
    DecisionStatus.BLOCKED: "it can be approved only after its dependencies have run",
    DecisionStatus.HELD: "it is held, and an approval does not lift the hold",
    DecisionStatus.FAILED: "it failed and requires `nyl recover`",
    DecisionStatus.UNCERTAIN: "it is uncertain and requires `nyl recover`",
    DecisionStatus.DRIFTED: "it is drifted, and a repair requires --reapply without `driftRepair: converge`",
}


class Approvable(Struct, frozen=True):
    """The units that can be approved at the start of a run."""

    environment: str
    resolutions: Mapping[str, Resolution] = {}
    """The declared units that the run may execute, each with its status and execution key."""
    leaving: Mapping[str, DesiredUnit] = {}
    """The recorded units that the run may tear down."""
    reports_digest: Callable[[str], bool] = lambda _: False
    """Whether a unit's approval can have the digest of its plan."""
    waiting_in_plan: Set[str] = frozenset()
    """The units that the file passed to --plan shows as waiting, and expects to run after their producers."""
    reapplied: Mapping[str, str] = {}
    """The execution keys in the receipts of the units that --reapply selects."""


class BoundApprovals(Struct, frozen=True):
    """Approved executions and teardowns by unit, and warnings for approvals that have no effect."""

    executions: Mapping[str, Consent] = {}
    teardowns: Mapping[str, Consent] = {}
    warnings: tuple[Diagnostic, ...] = ()


def check_named(environment: str, approvals: Approvals, only: Iterable[str] | None) -> None:
    """Raise NYL-APPROVAL-INVALID for approved units that --unit excludes. `only` has its values, or is None."""
    if only is not None:
        fix = "add --unit {unit}, or remove {option}"
        _check_excluded(environment, approvals, only, "--unit", fix)


def check_leaving(environment: str, approvals: Approvals, leaving: Iterable[str]) -> None:
    """Raise NYL-APPROVAL-INVALID for approved units that --leaving excludes."""
    _check_excluded(environment, approvals, leaving, "--leaving", "remove either --leaving or {option}")


def bind_approvals(approvals: Approvals, among: Approvable) -> BoundApprovals:
    """Bind each approval to its unit's current execution key, or warn if the approval cannot let it run.

    `approvals.digests` maps each unit from `--approve UNIT[=DIGEST]` to its digest or None.
    Raises the errors of `check_approvable`.
    """
    known = among.resolutions.keys() | among.leaving.keys()
    check_approvable(among.environment, approvals, known, among.reports_digest)
    executions = dict[str, Consent]()
    teardowns = dict[str, Consent]()
    warnings = list[Diagnostic]()
    for unit, digest in _approved_units(approvals, among):
        leaving = among.leaving.get(unit)
        resolution = among.resolutions.get(unit)
        by_person = unit not in approvals.copied  # CI approves a unit by copying its digest from a plan file
        if consent := _consent_for_blocked_unit(unit, digest, among, by_person=by_person):
            executions[unit] = consent
        elif digest is None and _is_approvable_early(resolution):
            continue  # It gets no consent, which would lift other stops too.
        elif no_effect_reason := _no_effect_reason(leaving, resolution):
            warnings.append(_no_effect_warning(among.environment, unit, no_effect_reason, resolution))
        elif leaving is not None:
            teardowns[unit] = Consent(
                key=leaving.execution_key, digest=digest, uid=leaving.unit.uid, by_person=by_person
            )
        elif resolution is not None and resolution.key is not None:
            executions[unit] = Consent(key=resolution.key, digest=digest, by_person=by_person)
    return BoundApprovals(executions, teardowns, tuple(warnings))


def check_approvable(
    environment: str, approvals: Approvals, known: Set[str], reports_digest: Callable[[str], bool]
) -> None:
    """Raise NYL-APPROVAL-INVALID for unknown units, and for digests of units that do not report one."""
    problems = []
    for unit, digest in sorted(approvals.digests.items()):
        if unit not in known:
            why = f"environment {environment} has no such unit to execute or tear down"
            list_units = Sentence("run ", command("get units", environment), " to list the units")
            fix = did_you_mean(unit, sorted(known), list_units)
            problems.append(_invalid(environment, unit, why, fix))
        elif digest is not None and not reports_digest(unit):
            why = "it does not produce a plan digest"
            problems.append(_invalid(environment, unit, why, f"approve it without a digest, with --approve {unit}"))
    if problems:
        raise NylErrors(problems)


def _consent_for_blocked_unit(unit: str, digest: str | None, among: Approvable, *, by_person: bool) -> Consent | None:
    """Handle the two cases in which a unit can be approved while it waits for a producer and has no execution key."""
    resolution = among.resolutions.get(unit)
    if resolution is None or resolution.status is not DecisionStatus.BLOCKED:
        return None
    if not by_person and unit in among.waiting_in_plan:
        # The plan file was approved as a whole. --plan still stops the unit if its own inputs or its destructions
        # differ from those in that file.
        return Consent(key="", by_person=False, covers_any_key=True)
    if unit in among.reapplied:
        # Use the key in the unit's receipt. The producer is usually reapplied first. If that changes the unit's inputs,
        # the unit needs a new approval.
        return Consent(key=among.reapplied[unit], digest=digest, by_person=by_person)
    return None  # The approval of any other blocked unit has no effect.


def _is_approvable_early(resolution: Resolution | None) -> bool:
    if resolution is None or resolution.status is not DecisionStatus.BLOCKED:
        return False
    stop = resolution.decision.stop
    may_go_back = resolution.may_go_back or resolution.later_stop is not None
    return may_go_back or (stop is not None and stop.is_approvable_early)


def _approved_units(approvals: Approvals, among: Approvable) -> Iterator[tuple[str, str | None]]:
    """Yield the explicitly approved units, then those covered by --approve-all."""
    yield from sorted(approvals.digests.items())
    if not approvals.everything:
        return
    waiting = {name for name, resolution in among.resolutions.items() if _may_await_approval(resolution)}
    leaving = {name for name, document in among.leaving.items() if _teardown_needs_approval(document)}
    for unit in sorted((waiting | leaving) - approvals.digests.keys()):
        yield unit, None


def _may_await_approval(resolution: Resolution) -> bool:
    """Return whether a unit awaits approval now, or may do so later in the run."""
    decision = resolution.decision
    # A unit with `when: destructive` starts without an approval, and needs one only if its plan destroys something.
    if decision.limit is not None and decision.limit.destruction_needs_approval:
        return True
    # The driver of an uncertain unit may first inspect whether its execution was applied. If not, the unit runs again,
    # which may need an approval if it is not safe to repeat.
    if decision.inspecting and decision.unsafe:
        return True
    # --approve-all must not restore an older script or secret, or repeat a script for a file that no one has listed.
    if decision.awaits_edit or decision.keeps_newer_version:
        return False
    return decision.status is DecisionStatus.AWAITING_APPROVAL


def _teardown_needs_approval(document: DesiredUnit) -> bool:
    # An approval does not lift a hold, and a teardown that has started is not approved again.
    if document.lifecycle is LifecycleState.HELD or is_in_progress(document):
        return False
    return approval_policy(document.resolved_spec) is not None


def _no_effect_reason(leaving: DesiredUnit | None, resolution: Resolution | None) -> str:
    """Return why the approval of a leaving or declared unit cannot let it run, or ""."""
    if leaving is not None:
        return _NO_EFFECT_REASONS[DecisionStatus.HELD] if leaving.lifecycle is LifecycleState.HELD else ""
    if resolution is None:
        return ""
    if resolution.status in _NO_EFFECT_REASONS:
        return _NO_EFFECT_REASONS[resolution.status]
    if resolution.key is None:
        return _NO_EFFECT_REASONS[DecisionStatus.BLOCKED]
    return ""


def _no_effect_warning(environment: str, unit: str, why: str, resolution: Resolution | None) -> Diagnostic:
    # A leaving unit has no resolution, and only a hold makes its approval useless.
    status = resolution.status if resolution else DecisionStatus.HELD
    stop = resolution.decision.stop if resolution else None  # why the unit does not proceed
    if stop and status is DecisionStatus.DRIFTED:
        fix = execution_step(environment, unit, stop)
    elif stop and stop.excluded_by:
        fix = END_EXCLUSION  # a setting in the unit's own files excludes it, rather than a hold
    elif status is DecisionStatus.HELD:
        fix = Sentence("run ", command("resume", environment, unit=unit), " first")
    elif status in (DecisionStatus.FAILED, DecisionStatus.UNCERTAIN):
        fix = Sentence("run ", retry_command(environment, unit), " once it is safe to run again")
    else:  # the unit waits for its dependencies
        fix = "once they have run, repeat this command"
    message = Sentence(f"the approval of unit {unit} has no effect: ", why)
    return Diagnostic(Code.APPROVAL_INVALID, message, fix, Severity.WARNING, environment, unit)


def _check_excluded(environment: str, approvals: Approvals, included: Iterable[str], flag: str, fix: str) -> None:
    """Reject the approved units that `flag` excludes. `fix` is a template with the fields `unit` and `option`."""
    included_units = frozenset(included)
    problems = []
    for unit, digest in sorted(approvals.digests.items()):
        if unit not in included_units:
            option = approve_option(unit, digest=digest)
            why = f"{flag} excludes it from the run"
            problems.append(_invalid(environment, unit, why, fix.format(unit=unit, option=option)))
    if problems:
        raise NylErrors(problems)


def _invalid(environment: str, unit: str, why: str, fix: str) -> NylError:
    message = f"Unit {unit} cannot be approved: {why}."
    return NylError(Code.APPROVAL_INVALID, message, fix, environment=environment, unit=unit)
