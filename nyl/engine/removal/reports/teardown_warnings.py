"""Collect the warnings about leaving units: which deletions still wait, and what the finished ones left behind.

Suppose that a commit removes `db` and `image`, and the run lacks --allow-teardown. `image` has no teardown, so the run
releases it. `deletion_warnings` returns both warnings. `nyl status` shows only the first, from
`leaving_unit_warnings`:

    unit db of dev left the ownership set; its teardown waits for --allow-teardown
    unit image of dev was removed without a teardown, so its resources were kept

`deletions.record` has each leaving unit's last desired document, its *effect* (teardown, retain or release), and its
*decision*, which says whether the deletion proceeds or why it waits. `deletions.outcome.ended` has the results of the
teardowns that ran.

`rerun` is the command that a fix should suggest running again, such as `nyl teardown -e dev --all`. It is None if a
plain reconcile continues the teardown. A teardown is *requested* if a person has run `nyl teardown` for the unit.
"""

from collections.abc import Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.manual import SWITCH_TO_OPENTOFU
from nyl.core.sentences import CommandLine, Phrase, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.model.stops import Cause
from nyl.engine.model.traits import traits_of
from nyl.engine.removal.reports.teardown_waits import (
    WAIT_CODES,
    advise_command,
    interruption_warning,
    is_kind_change,
    wait_warning,
)
from nyl.engine.removal.teardowns.deletions import DeletionResults
from nyl.engine.rules.advice.next_steps import is_preview_step
from nyl.engine.rules.recovery.conditions import preview_retry
from nyl.engine.rules.recovery.steps import retry_command
from nyl.engine.rules.removal.lifecycle import Kind, is_in_progress, is_interrupted, is_requested_or_started
from nyl.engine.rules.removal.teardown import TeardownDecision, TeardownStatus, cancel_step, how_to_keep
from nyl.engine.rules.resources.attempts import attempts_of, is_unproven, why_unproven
from nyl.state.model.documents import DesiredUnit, LifecycleState, ObservedUnit
from nyl.units.outcomes import Failed, FailureCategory
lazy from nyl.units.remedies import remedy


def deletion_warnings(
    environment: str, deletions: DeletionResults, rerun: CommandLine | None = None
) -> tuple[Diagnostic, ...]:
    """Return a run's warnings about waiting deletions, in teardown order, and about remaining resources."""
    return (*leaving_unit_warnings(environment, deletions, rerun), *_finished_deletion_warnings(environment, deletions))


def leaving_unit_warnings(
    environment: str, deletions: DeletionResults, rerun: CommandLine | None = None
) -> tuple[Diagnostic, ...]:
    """Return the warnings and errors about waiting or failed deletions, and about the risks of each teardown."""
    return (*_warnings_by_unit(environment, deletions, rerun), *preview_warnings(environment, deletions))


def preview_warnings(environment: str, deletions: DeletionResults) -> Iterator[Diagnostic]:
    """Warn about each unit whose teardown may start although previews still use it."""
    for unit, previews in deletions.record.previews.items():
        yield Diagnostic(
            Code.PREVIEW_DEPENDENT,
            f"previews do not prevent the teardown of unit {unit} of {environment}, and these still use it: "
            f"{', '.join(previews)}",
            f"update their branches so that they no longer use {environment}/{unit}, or remove the previews",
            Severity.WARNING,
            environment,
            unit,
        )


def _warnings_by_unit(environment: str, deletions: DeletionResults, rerun: CommandLine | None) -> Iterator[Diagnostic]:
    record = deletions.record
    for name, decision in record.decisions.items():
        document = record.documents[name]
        if name in record.errors:
            yield from record.errors[name].about(environment=environment, unit=name).diagnostics
        if is_kind_change(document) and not _is_deletion_finished(deletions, name):
            yield _pending_kind_change(environment, name, document, decision)
        if _waits_after_interruption(document, decision):
            yield interruption_warning(deletions, document, rerun)
            continue  # The warnings below describe a teardown that a reconcile continues.

        is_waiting = decision.status in WAIT_CODES and name not in deletions.outcome.ended
        if is_waiting and decision.stop is not None:
            yield wait_warning(deletions, document, decision.stop, rerun)
        if name in deletions.failed_before_start:
            yield _failed_before_start(environment, name, deletions, rerun)
        # A script keeps no record of its resources, so its teardown relies on the spec of its last success.
        if traits_of(document.unit).tears_down_last_success and record.effects[name] is LeavingEffect.TEARDOWN:
            is_preview = deletions.ledger.snapshot.record.preview is not None
            yield from _may_delete_too_much(document, deletions.observed_of(name), is_preview=is_preview)
            yield from _may_delete_too_little(document, deletions.observed_of(name))
        if deletions.is_torn_down_although_declared(name):
            yield _still_declared(environment, document, decision)


def _waits_after_interruption(document: DesiredUnit, decision: TeardownDecision) -> bool:
    """Return whether a teardown was cancelled or killed, and now waits for a person."""
    # If an interrupted teardown is unsafe to repeat, the decision is FAILED or UNCERTAIN and omits the interruption.
    if decision.needs_retry:
        return is_interrupted(document)
    return decision.cause is Cause.INTERRUPTED


def _pending_kind_change(environment: str, unit: str, document: DesiredUnit, decision: TeardownDecision) -> Diagnostic:
    situation = "must be deleted before the new kind can start"
    if document.lifecycle is LifecycleState.HELD:
        situation = "is held"
        fix = Sentence("lift its hold with ", command("resume", environment, unit=unit))
    elif is_in_progress(document):
        fix = Sentence("finish its teardown; run ", command("status", environment), " for details")
    else:
        fix = Sentence(
            "run ",
            command("state forget", environment, unit=unit),
            " and reconcile again to keep the resources, or deploy `deletionPolicy: Retain` with the old kind first "
            f"(see {SWITCH_TO_OPENTOFU}); to undo the change, restore the old kind in source",
        )
        if decision.status is TeardownStatus.UNPERMITTED:
            fix = Sentence(
                fix, "; to destroy the resources, ", Phrase("pass --allow-teardown", in_workflow="approve the teardown")
            )
    message = f"unit {unit} of {environment} changed its kind; the previous {document.unit.kind} {situation}"
    return Diagnostic(Code.UNIT_KIND_CHANGE, message, fix, Severity.WARNING, environment, unit)


def _may_delete_too_much(
    document: DesiredUnit, observed: ObservedUnit | None, *, is_preview: bool
) -> Iterator[Diagnostic]:
    """Warn about the teardown of a script that has no recorded success.

    If the script failed because its database already existed, its teardown would delete someone else's database.
    """
    environment = document.unit.environment
    unit = document.unit.name
    # If a preview's script has claims, do not warn, because the claims show which resources are its own.
    has_preview_claims = is_preview and "claims" in document.spec
    has_no_recorded_success = is_unproven(document, observed)
    if has_no_recorded_success and is_requested_or_started(document) and not has_preview_claims:
        yield Diagnostic(
            Code.TEARDOWN_UNPROVEN,
            f"the teardown of unit {unit} of {environment} may delete resources that the unit did not create, because "
            f"{why_unproven(observed)}",
            "check that the resources which its `teardown` step names were its own",
            Severity.WARNING,
            environment,
            unit,
        )


def _may_delete_too_little(document: DesiredUnit, observed: ObservedUnit | None) -> Iterator[Diagnostic]:
    """Warn if a script succeeded with `bucket: a` and then failed with `bucket: b`, as only `a` will be deleted."""
    environment = document.unit.environment
    unit = document.unit.name
    attempts = attempts_of(document, observed)  # An *attempt* is an execution since the script's last success.
    changed_teardown = attempts.other_teardown
    tears_down_each_attempt = bool(attempts.versions)  # `versions` has each attempt's spec, but only in a preview.
    if changed_teardown and not tears_down_each_attempt:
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


def _still_declared(environment: str, document: DesiredUnit, decision: TeardownDecision) -> Diagnostic:
    unit = document.unit.name
    cause = "has started" if is_in_progress(document) else "was requested"
    outlook = "continues without --allow-teardown"
    finish: str = "let the teardown finish"
    if decision.needs_retry:
        outlook = "waits for a retry"
        finish = Sentence("run ", retry_command(environment, unit), " once the teardown is safe to repeat")
    message = f"unit {unit} of {environment} is declared, but its teardown {cause} and {outlook}"
    fix = Sentence(how_to_keep(document), "; otherwise ", finish)
    return Diagnostic(Code.TEARDOWN_CONTINUES, message, fix, Severity.WARNING, environment, unit)


def _failed_before_start(
    environment: str, name: str, deletions: DeletionResults, rerun: CommandLine | None
) -> Diagnostic:
    """Warn about a teardown that failed before it destroyed anything, and is therefore still pending."""
    failure = deletions.failed_before_start[name]
    ended = deletions.outcome.ended[name]
    if ended.is_denied:
        return _denied_by_policy(environment, name, deletions, failure.message)
    # Suppose that the user set `TF_CLI_ARGS=-target=...` to destroy one resource. nyl does not pass that variable to
    # the unit, so the teardown would have destroyed everything, and was stopped instead.
    if rerun and ended.is_stopped_by_variable:
        return _withheld_variable(environment, name, failure, rerun)
    record = deletions.record
    return _failure_with_retry_advice(environment, record.documents[name], failure, record.decisions[name], rerun)


def _failure_with_retry_advice(
    environment: str, document: DesiredUnit, failure: Failed, decision: TeardownDecision, rerun: CommandLine | None
) -> Diagnostic:
    unit = document.unit.name
    # Leave --approve out of the suggested command, because the next run reports whether the unit needs an approval.
    options = decision.needed_options  # None if no option can start the teardown
    if options is not None:
        needs_allow_teardown = not is_requested_or_started(document)
        options = replace(options, approval=False, teardown=needs_allow_teardown)
    reconcile_advice = advise_command(document, options, command("reconcile", environment))
    correction = remedy(failure.message, failure.category)
    fix: str = Sentence(correction, ", then ", reconcile_advice)
    if rerun is not None and is_preview_step(rerun):  # For a preview, suggest `nyl preview up` or `down` instead.
        fix = preview_retry(correction, unit, rerun)
    elif failure.category is FailureCategory.EXECUTION:  # the tool failed, perhaps because of the unit's files
        fix = Sentence(
            fix,
            f"; the teardown uses the files of commit {document.source_commit[:12]}, so if the error is in them, "
            "commit the correction and run ",
            command("teardown", environment, unit=unit, source="HEAD"),
        )
        if "prepare" in document.resolved_spec:  # --source replaces the unit's files, but not its spec.
            fix = Sentence(fix, "; to correct `spec.prepare` itself, declare the unit again and deploy it first")
    message = f"the teardown of unit {unit} failed before it destroyed anything, and is still pending: "
    return Diagnostic(Code.UNIT_FAILED, Sentence(message, failure.message), fix, Severity.WARNING, environment, unit)


def _withheld_variable(environment: str, unit: str, failure: Failed, rerun: CommandLine) -> Diagnostic:
    message = Sentence(f"the teardown of unit {unit} did not start: ", failure.message)
    fix = Sentence("to destroy all of its resources, unset the variable and run ", rerun)
    return Diagnostic(Code.UNIT_FAILED, message, fix, Severity.WARNING, environment, unit)


def _denied_by_policy(environment: str, unit: str, deletions: DeletionResults, error: str) -> Diagnostic:
    document = deletions.ledger.desired_of(unit)
    fix = "to tear the unit down, change the policy in a separate commit first"
    if document is not None and document.deletion is not None:
        # `cancel_step` reads `is_declared` only for a requested or started teardown, which is the case checked here.
        cancel = cancel_step(document, is_declared=deletions.is_torn_down_although_declared(unit))
        forget = command("state forget", environment, unit=unit)
        fix = Sentence("to keep the unit, ", cancel, "; to stop managing its resources, run ", forget, f"; {fix}")
    message = Sentence(f"the teardown of unit {unit} destroyed nothing: ", error)
    return Diagnostic(Code.POLICY_DENIED, message, fix, Severity.WARNING, environment, unit)


def _finished_deletion_warnings(environment: str, deletions: DeletionResults) -> Iterator[Diagnostic]:
    declared_kinds = deletions.marks.declared_kinds
    for name, document in deletions.record.documents.items():
        if name in declared_kinds and is_kind_change(document) and _is_deletion_finished(deletions, name):
            is_retained = name in deletions.record.retained
            yield _finished_kind_change(environment, document, declared_kinds[name], is_retained=is_retained)
    for name in deletions.released:
        yield _released_warning(environment, name, declared_kinds.get(name))
    for name, leftovers in deletions.incomplete.items():
        yield _leftovers_warning(environment, name, leftovers)


def _is_deletion_finished(deletions: DeletionResults, name: str) -> bool:
    """Return whether a unit has left the state or is retained, so that another kind can take its name."""
    return name in deletions.ledger.dropped or name in deletions.record.retained


def _finished_kind_change(environment: str, document: DesiredUnit, kind: Kind, *, is_retained: bool) -> Diagnostic:
    unit = document.unit
    _api_version, kind_name = kind
    ending = "is retained with its resources" if is_retained else "was removed from the state"
    return Diagnostic(
        Code.UNIT_KIND_CHANGE,
        f"unit {unit.name} of {environment} changed its kind; the previous {unit.kind} {ending}, "
        f"and the next run creates the {kind_name}",
        Sentence("run ", command("reconcile", environment), " again"),
        Severity.WARNING,
        environment,
        unit.name,
    )


def _released_warning(environment: str, unit: str, new_kind: Kind | None) -> Diagnostic:
    if new_kind is None:
        message = f"unit {unit} of {environment} was removed without a teardown, so its resources were kept"
        fix = "delete the resources manually when they are no longer needed"
    else:
        _api_version, kind_name = new_kind
        message = f"unit {unit} of {environment} changed its kind without a teardown, so its resources were kept"
        fix = f"none is needed if the new {kind_name} unit manages them, as it does with the same Terraform state"
    return Diagnostic(Code.UNIT_RELEASED, message, fix, Severity.WARNING, environment, unit)


def _leftovers_warning(environment: str, unit: str, leftovers: str) -> Diagnostic:
    return Diagnostic(
        Code.TEARDOWN_INCOMPLETE,
        f"the teardown of unit {unit} of {environment} finished, but resources may remain: {leftovers}",
        "check for remaining resources and delete them manually",
        Severity.WARNING,
        environment,
        unit,
    )
