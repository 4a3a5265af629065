"""Warnings about pending, blocked and incomplete deletions."""

from collections.abc import Iterable, Iterator, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.engine.model.results import Leaving, LeavingEffect
from nyl.engine.rules.ancestry import WAITS_FOR_TIP, tip_warning
from nyl.engine.rules.approvals import approve_option
from nyl.engine.rules.attempts import attempts_of, is_unproven
from nyl.engine.rules.claims import is_owned_by
from nyl.engine.rules.holds import effective_policy
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.lifecycle import Kind, abandon_command, is_in_progress, is_permitted, successor_of
from nyl.engine.rules.reviewed_plan import OUTSIDE_PLAN
from nyl.engine.rules.teardown import TeardownDecision, TeardownStatus, how_to_keep
from nyl.engine.run.dependents import are_local, dependents_fix
from nyl.engine.run.leaving import is_tombstone
from nyl.engine.run.teardown_reports import Deletions
from nyl.engine.run.twins import moved_warning
from nyl.project.templating.units import approval_policy
from nyl.project.units import SCRIPT_KIND
from nyl.state.model.documents import DeletionIntent, DeletionReason, DesiredUnit, LifecycleState, ObservedUnit

_WAITS = {
    TeardownStatus.UNPERMITTED: Code.TEARDOWN_PENDING,
    TeardownStatus.UNREQUESTED: Code.TEARDOWN_PENDING,
    TeardownStatus.UNAPPROVED: Code.TEARDOWN_PENDING,
    TeardownStatus.BEHIND: Code.TEARDOWN_PENDING,
    TeardownStatus.WAITING: Code.TEARDOWN_WAITING,
    TeardownStatus.HAS_DEPENDENTS: Code.TEARDOWN_HAS_DEPENDENTS,
    TeardownStatus.UNREADY: Code.TEARDOWN_INCOMPLETE,
}


def deletion_warnings(environment: str, deletions: Deletions) -> tuple[Diagnostic, ...]:
    """Return a run's warnings about pending deletions, in teardown order, and about remaining resources."""
    return (*waiting_warnings(environment, deletions), *_left_behind(environment, deletions))


def waiting_warnings(environment: str, deletions: Deletions, command: str = "") -> tuple[Diagnostic, ...]:
    """Return the diagnostics of pending deletions, which can be derived from the state alone.

    A preview records no request that a reconcile could continue, so it passes the `command` that takes approvals.
    """
    return tuple(_waiting_units(environment, deletions, command))


def rename_warnings(ledger: Ledger, leaving: Iterable[Leaving]) -> Iterator[Diagnostic]:
    """Explain how to rename or move each leaving unit that resembles another one."""
    return (moved_warning(ledger, entry.unit) for entry in leaving if entry.unit in ledger.look_alikes)


def with_rename_fixes(
    ledger: Ledger, leaving: Sequence[Leaving], diagnostics: Iterable[Diagnostic]
) -> tuple[Diagnostic, ...]:
    """Give the consequences of a probable rename the fix of its NYL-UNIT-MOVED, so that no other fix competes."""
    found, fixes = list(diagnostics), list[str]()
    for entry in leaving:
        for moved in rename_warnings(ledger, [entry]):
            fixes.append(moved.fix)
            # Once the new unit has run, the pending teardown's own fix agrees, and also covers unrelated units.
            if ledger.provenance_of(str(moved.unit)) is None:
                found = [replace(each, fix=moved.fix) if _follows(each, entry.unit, moved) else each for each in found]
    if fixes and len(fixes) == len(leaving):
        found = [
            replace(each, fix="; ".join(fixes)) if each.code is Code.PLAN_UNITS_LEAVING else each for each in found
        ]
    return tuple(found)


def _follows(diagnostic: Diagnostic, old: str, moved: Diagnostic) -> bool:
    """Return whether a diagnostic is about the old unit's pending teardown, or a claim that the two units dispute."""
    if diagnostic.unit == old:
        return diagnostic.code in (Code.TEARDOWN_PENDING, Code.RESOURCE_CLAIMED)
    return diagnostic.unit == moved.unit and is_owned_by(diagnostic.message, f"{moved.environment}/{old}")


def _left_behind(environment: str, deletions: Deletions) -> Iterator[Diagnostic]:
    for name, document in deletions.record.documents.items():
        kind = deletions.settlement.owned.get(name)
        if kind is not None and _changed_kind(document) and name in deletions.ledger.dropped:
            yield _kind_changed(environment, document, kind)
    for name in deletions.released:
        kept = deletions.ledger.desired_of(name)
        yield _released(environment, name, held=kept is not None and kept.lifecycle is LifecycleState.HELD)
    for name, leftovers in deletions.incomplete.items():
        yield _incomplete(environment, name, leftovers)


def _changed_kind(document: DesiredUnit) -> bool:
    return document.deletion is not None and document.deletion.reason is DeletionReason.KIND_CHANGE


def _kind_changed(environment: str, document: DesiredUnit, kind: Kind) -> Diagnostic:
    """Warn that the old incarnation was removed and the next run creates the new one."""
    unit = document.unit
    return Diagnostic(
        Code.UNIT_KIND_CHANGE,
        f"unit {unit.name} of {environment} changed its kind; the previous {unit.kind} was removed from the state, "
        f"and the next run creates the {kind[1]}",
        f"run `nyl reconcile -e {environment}` again",
        Severity.WARNING,
        environment,
        unit.name,
    )


def _released(environment: str, unit: str, *, held: bool) -> Diagnostic:
    left = "it is held without an incarnation to prevent its recreation," if held else "it was removed from the state"
    return Diagnostic(
        Code.UNIT_RELEASED,
        f"unit {unit} of {environment} was released: {left} and its resources were kept",
        "delete the resources manually when they are no longer needed; the transition commit lists them",
        Severity.WARNING,
        environment,
        unit,
    )


def _incomplete(environment: str, unit: str, leftovers: str) -> Diagnostic:
    return Diagnostic(
        Code.TEARDOWN_INCOMPLETE,
        f"the teardown of unit {unit} of {environment} finished, but resources may remain: {leftovers}",
        "check for remaining resources and delete them manually",
        Severity.WARNING,
        environment,
        unit,
    )


def _waiting_units(environment: str, deletions: Deletions, command: str) -> Iterator[Diagnostic]:
    record, ended = deletions.record, deletions.outcome.ended
    for name, decision in record.decisions.items():
        document = record.documents[name]
        if name in record.errors:
            yield from record.errors[name].about(environment=environment, unit=name).diagnostics
        if _changed_kind(document) and name not in deletions.ledger.dropped:
            yield _kind_change(environment, name, document)
        if decision.status in _WAITS and name not in ended:
            warning = _waits(environment, name, document, decision)
            yield replace(warning, fix=_specific_fix(deletions, name, command) or warning.fix)
        if (failure := deletions.failed_before_start.get(name)) and ended[name].is_denied:
            yield _denied(environment, name, deletions.ledger.desired_of(name), failure.message)
        elif failure:
            yield _not_started(environment, document, deletions.ledger.observed_of(name), failure.message)
        if document.unit.kind == SCRIPT_KIND and record.effects[name] is LeavingEffect.TEARDOWN:
            yield from _script_warnings(document, deletions.observed_of(name))
        if deletions.overrides_declaration(name):
            yield _still_declared(environment, document)


def _specific_fix(deletions: Deletions, unit: str, command: str) -> str:
    decision = deletions.record.decisions[unit]
    if decision.status is TeardownStatus.HAS_DEPENDENTS:
        return _consumers_fix(deletions, unit, decision.others)
    if command and decision.status is TeardownStatus.UNAPPROVED:
        return f"review this plan, then run `{command} {_approving(unit, decision)}`"
    return ""


def _kind_change(environment: str, unit: str, document: DesiredUnit) -> Diagnostic:
    held, begun = document.lifecycle is LifecycleState.HELD, is_in_progress(document)
    first = f"lift its hold with `nyl resume -e {environment} --unit {unit}`, and then " if held else ""
    ways = (
        f"finish its teardown; run `nyl status -e {environment}` for details"
        if begun
        else f"run `nyl state forget -e {environment} --unit {unit}` and reconcile again to keep the resources (for "
        "example, from Terraform to OpenTofu), restore the old kind in source, or pass --allow-teardown to nyl "
        "reconcile to destroy them"
    )
    return Diagnostic(
        Code.UNIT_KIND_CHANGE,
        f"unit {unit} of {environment} changed its kind; the previous {document.unit.kind} "
        + ("is held" if held else "must be deleted before the new kind can start"),
        f"{first}{ways}",
        Severity.WARNING,
        environment,
        unit,
    )


def _waits(environment: str, unit: str, document: DesiredUnit, decision: TeardownDecision) -> Diagnostic:
    if WAITS_FOR_TIP in decision.reason:
        return tip_warning(environment, f"unit {unit} stays in {environment}: {decision.reason}", unit)
    message, fix = {
        TeardownStatus.UNPERMITTED: _unpermitted,
        TeardownStatus.UNREQUESTED: _unrequested,
        TeardownStatus.UNAPPROVED: _unapproved,
        TeardownStatus.BEHIND: _behind,
        TeardownStatus.WAITING: _waiting,
        TeardownStatus.HAS_DEPENDENTS: _has_dependents,
        TeardownStatus.UNREADY: _unready,
    }[decision.status](environment, unit, document, decision)
    return Diagnostic(_WAITS[decision.status], message, fix, Severity.WARNING, environment, unit)


def _unpermitted(environment: str, unit: str, document: DesiredUnit, decision: TeardownDecision) -> tuple[str, str]:
    forget = f"let it go without a teardown with `nyl state forget -e {environment} --unit {unit}`"
    unapproved = f", and {decision.reason}" if decision.reason else ""
    options = "--allow-teardown" + (f" {_approving(unit, decision)}" if unapproved else "")
    tear_down = f"run `nyl reconcile -e {environment} {options}` to tear it down"
    if _changed_kind(document):
        why, fix = "changed its kind", f"restore its former kind to keep it, {forget}, or {tear_down}"
    else:
        why, fix = "left the ownership set", f"{tear_down}, restore it in source to keep it, or {forget}"
    return f"unit {unit} of {environment} {why}; its teardown waits for --allow-teardown{unapproved}", fix


def _unrequested(environment: str, unit: str, document: DesiredUnit, _: TeardownDecision) -> tuple[str, str]:
    target = f"-e {environment} --unit {unit}"
    skipped = f"unit {unit} of {environment} is not torn down, even with --allow-teardown, because"
    forget = f"let it go without a teardown with `nyl state forget {target}`"
    tear_down = f"`nyl teardown {target}`"
    if policy := approval_policy(document.resolved_spec):
        tear_down = f"`nyl teardown {target} {approve_option(unit, policy)}`"
    if successor := successor_of(document):
        return (
            f"{skipped} unit {successor} appears to manage the same resources",
            f"{forget}; if the two units are unrelated, run {tear_down}",
        )
    return (
        f"{skipped} its spec never succeeded, and may name resources that are not its own",
        f"check what it would delete with `nyl plan --teardown {target}`; if the unit created that, run {tear_down}; "
        f"otherwise {forget}",
    )


def _script_warnings(document: DesiredUnit, observed: ObservedUnit | None) -> Iterator[Diagnostic]:
    """Warn if a script's teardown may delete more, or less, than the script created."""
    environment, unit = document.unit.environment, document.unit.name
    if is_unproven(document, observed) and is_permitted(document):
        yield Diagnostic(
            Code.TEARDOWN_UNPROVEN,
            f"the spec of unit {unit} of {environment} never succeeded, so its teardown may delete resources that the "
            "unit did not create",
            "check that the resources which its `teardown` step names were its own",
            Severity.WARNING,
            environment,
            unit,
        )
    attempts = attempts_of(document, observed)
    if attempts.other_teardown:
        yield Diagnostic(
            Code.TEARDOWN_INCOMPLETE,
            f"unit {unit} of {environment} is torn down with its spec from commit {document.source_commit[:12]}, but "
            "an attempt with another `teardown`, `values` or `env` may have left resources behind",
            f"check for the resources of its attempts up to commit {attempts.source_commit[:12]}, and delete them "
            "manually",
            Severity.WARNING,
            environment,
            unit,
        )


def _consumers_fix(deletions: Deletions, unit: str, users: Sequence[str]) -> str:
    """Return the fix for a teardown that a declared or decommissioned unit stops, or ""."""
    environment, decisions = deletions.ledger.snapshot.environment, deletions.record.decisions
    if unit in deletions.record.overridable:
        return f"{dependents_fix(environment, unit, users)}, or pass --allow-dependents to tear it down anyway"
    if not are_local(users):
        return ""
    for user in users:
        if user in decisions and decisions[user].status is TeardownStatus.HAS_PRODUCERS:
            return (
                f"to keep {unit} for {user}, set `deletionPolicy: Retain` on it too and commit; to tear it down "
                f"anyway, run `nyl teardown -e {environment} --all --allow-dependents`"
            )
        document = deletions.ledger.desired_of(user)
        if document is not None and not is_tombstone(document):
            return (
                f"deploy {user} without {unit} first (`nyl status -e {environment}` shows what it waits for), and the "
                f"same `nyl reconcile -e {environment} --allow-teardown` tears {unit} down; or pass "
                "--allow-dependents to tear it down anyway"
            )
    return ""


def _approving(unit: str, decision: TeardownDecision) -> str:
    return approve_option(unit, decision.policy, decision.digest)


def _unapproved(environment: str, unit: str, document: DesiredUnit, decision: TeardownDecision) -> tuple[str, str]:
    allow = "" if is_permitted(document) else " --allow-teardown"
    if OUTSIDE_PLAN in decision.reason:
        approve = f" {_approving(unit, decision)}" if decision.digest else ""
        plan = "the reported plan" if decision.digest else f"it with `nyl plan -e {environment}`"
        fix = f"review {plan}, then run `nyl reconcile -e {environment} --leaving --allow-teardown-of {unit}{approve}`"
        return f"the deletion of unit {unit} of {environment} is {decision.reason}", fix
    return (
        f"the teardown of unit {unit} of {environment} waits for an approval: {decision.reason}",
        f"review it with `nyl plan -e {environment}`, then run `nyl reconcile -e {environment}{allow} "
        f"{_approving(unit, decision)}`",
    )


def _behind(environment: str, unit: str, document: DesiredUnit, decision: TeardownDecision) -> tuple[str, str]:
    torn_down = document.deletion is None or document.deletion.intent is DeletionIntent.TEARDOWN
    what = "its teardown waits" if torn_down else "it stays in the state"
    others = ", ".join(decision.others)
    return (
        f"unit {unit} of {environment} is being deleted; {what} until its dependents are removed: {others}",
        f"finish deleting {others} first; run `nyl status -e {environment}` for details",
    )


def _waiting(environment: str, unit: str, document: DesiredUnit, decision: TeardownDecision) -> tuple[str, str]:
    others, allow = ", ".join(decision.others), "" if is_permitted(document) else " --allow-teardown"
    confirm = " ".join(f"--unit {name}" for name in decision.others)
    return (
        f"unit {unit} of {environment} waits for the teardown of {others}, which is still in progress",
        f"run `nyl reconcile -e {environment}{allow}` once the wait is over, or confirm the removal with "
        f"`nyl teardown -e {environment} {confirm} --confirm-removed`",
    )


def _has_dependents(environment: str, unit: str, _: DesiredUnit, decision: TeardownDecision) -> tuple[str, str]:
    return (
        f"unit {unit} of {environment} is not torn down, because it is still used by {', '.join(decision.others)}",
        dependents_fix(environment, unit, decision.others),
    )


def _unready(environment: str, unit: str, document: DesiredUnit, _: TeardownDecision) -> tuple[str, str]:
    return (
        f"the teardown of unit {unit} of {environment} was not started because it would be incomplete: "
        f"{'; '.join(document.readiness)}",
        "keep the unit declared, fix these problems and reconcile it before the teardown; or pass --allow-incomplete "
        "to tear it down anyway, and check for remaining resources",
    )


def _not_started(environment: str, document: DesiredUnit, observed: ObservedUnit | None, error: str) -> Diagnostic:
    from nyl.units.remedies import remedy

    unit, policy = document.unit.name, effective_policy(approval_policy(document.resolved_spec), observed)
    allow = "" if is_permitted(document) else " --allow-teardown"
    approve = f" {approve_option(unit, policy)}" if policy else ""
    cancel = f"run {abandon_command(document.unit)}" if is_permitted(document) else "restore the unit in source"
    return Diagnostic(
        Code.UNIT_FAILED,
        f"the teardown of unit {unit} failed before it destroyed anything, and is still pending: {error}",
        f"{remedy(error)}, then run `nyl reconcile -e {environment}{allow}{approve}`; the teardown uses the files of "
        f"commit {document.source_commit[:12]}, so to change them, commit the change and run `nyl teardown -e "
        f"{environment} --unit {unit} --source <revision>{approve}`; to cancel the teardown, "
        f"{cancel}; to stop managing the resources, run `nyl state forget -e {environment} --unit {unit}`",
        Severity.WARNING,
        environment,
        unit,
    )


def _denied(environment: str, unit: str, document: DesiredUnit | None, error: str) -> Diagnostic:
    fix = "to tear the unit down, change the policy in a separate commit first"
    if document is not None and document.deletion is not None:
        cancel = f"run {abandon_command(document.unit)}" if is_permitted(document) else "restore it in source"
        forget = f"to stop managing its resources, run `nyl state forget -e {environment} --unit {unit}`"
        fix = f"to keep the unit, {cancel}; {forget}; {fix}"
    message = f"the teardown of unit {unit} destroyed nothing: {error}"
    return Diagnostic(Code.POLICY_DENIED, message, fix, Severity.WARNING, environment, unit)


def _still_declared(environment: str, document: DesiredUnit) -> Diagnostic:
    unit, cause = document.unit.name, "has started" if is_in_progress(document) else "was requested"
    return Diagnostic(
        Code.TEARDOWN_CONTINUES,
        f"unit {unit} of {environment} is declared, but its teardown {cause} and continues without --allow-teardown",
        f"{how_to_keep(document)}; otherwise let the teardown finish",
        Severity.WARNING,
        environment,
        unit,
    )
