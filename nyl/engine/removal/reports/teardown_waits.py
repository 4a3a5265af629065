"""Explain why a leaving unit's deletion waits, and how to continue it.

Suppose that a commit removes `db`, and the run lacks --allow-teardown. `wait_warning` returns:

    unit db of dev left the ownership set; its teardown waits for --allow-teardown

It reads the `TeardownDecision` that the run has recorded for `db` in `deletions.record.decisions`:

    status           UNPERMITTED, which selects the warning's code
    stop             has the cause TEARDOWN_NOT_ALLOWED, which selects the function that words the message and the fix
    needed_options   the options that would start the teardown, here --allow-teardown; `stop.lifted_by` has them too
    others           the names of the units that the deletion waits for, here none
    dependents       the consumers that stay and still use the unit, here none

`rerun` is the command that a fix tells the user to run again, such as `nyl teardown -e dev --all`. It is None if a
plain reconcile continues the teardown. `teardown_step` words the advice to run a command with the needed options.

A `Sentence` joins texts, commands and `Phrase`s, whose wording can differ for a workflow or for several units.
`Clauses` joins sentences with semicolons.
"""

from collections.abc import Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Clauses, CommandLine, Phrase, Sentence, command
from nyl.engine.model.causes import cause_traits
from nyl.engine.model.results import ALLOW_TEARDOWN, LEFT_OWNERSHIP_SET
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.model.teardown_blockers import Consumer, are_local
from nyl.engine.removal.reports.rename_warnings import is_guess, with_claims_hint
from nyl.engine.removal.teardowns.deletions import DeletionResults
from nyl.engine.rules.advice.next_steps import allowing_command, is_preview_step, teardown_step, varying_plan_advice
from nyl.engine.rules.commits.ancestry import tip_warning
from nyl.engine.rules.recovery.steps import retry_command
from nyl.engine.rules.removal.lifecycle import is_decommissioned, is_tombstone
from nyl.engine.rules.removal.teardown import TeardownDecision, TeardownStatus, cancel_step
from nyl.engine.rules.resources.attempts import why_unproven
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import DeletionIntent, DeletionReason, DesiredUnit

_IT = Phrase("it", for_several="them")
WAIT_CODES = {
    TeardownStatus.UNPERMITTED: Code.TEARDOWN_PENDING,  # it needs --allow-teardown
    TeardownStatus.UNREQUESTED: Code.TEARDOWN_PENDING,  # it needs `nyl teardown --unit`
    TeardownStatus.UNAPPROVED: Code.TEARDOWN_PENDING,  # it needs an approval or a new plan, or a newer commit stops it
    TeardownStatus.AFTER_CONSUMERS: Code.TEARDOWN_PENDING,  # a leaving consumer must go first
    TeardownStatus.AFTER_UNFINISHED_TEARDOWN: Code.TEARDOWN_WAITING,
    TeardownStatus.HAS_DEPENDENTS: Code.TEARDOWN_HAS_DEPENDENTS,  # a remaining unit uses it
    TeardownStatus.HAS_OBSTACLES: Code.TEARDOWN_INCOMPLETE,  # it would leave resources behind
}
"""The statuses that `wait_warning` explains."""


def wait_warning(
    deletions: DeletionResults, document: DesiredUnit, stop: Stop, rerun: CommandLine | None
) -> Diagnostic:
    """Explain why a deletion waits. The status selects the code, and the stop's more specific cause the text."""
    environment = deletions.ledger.snapshot.environment
    unit = document.unit.name
    decision = deletions.record.decisions[unit]
    match stop.cause:
        case Cause.NEWER_COMMIT:
            return tip_warning(environment, Sentence(f"unit {unit} stays in {environment}: ", stop.text), unit)
        case Cause.TEARDOWN_NOT_ALLOWED:
            message, fix = _teardown_not_allowed(deletions, document, stop)
        case Cause.SHARED_RESOURCES:
            message, fix = _shared_resources(deletions, document, stop)
        case Cause.NEVER_SUCCEEDED:
            message, fix = _never_succeeded(deletions, document, rerun)
        case Cause.LEAVING_CONSUMER:
            message, fix = _leaving_consumer(environment, unit, document, decision)
        case Cause.TEARDOWN_WAIT:
            message, fix = _consumer_tearing_down(environment, unit, decision, rerun)
        case Cause.IN_USE:
            message = Sentence(f"unit {unit} of {environment} is not torn down, because it is still ", stop.text)
            fix = _in_use_fix(deletions, unit, decision.dependents, rerun)
        case Cause.INCOMPLETE_TEARDOWN:
            message, fix = _incomplete_teardown(document, decision, rerun)
        case _:  # the remaining causes have the status UNAPPROVED
            message = _approval_message(environment, unit, stop)
            fix = _approval_fix(deletions.ledger, unit, stop, rerun)
    return Diagnostic(WAIT_CODES[decision.status], message, fix, Severity.WARNING, environment, unit)


def _teardown_not_allowed(deletions: DeletionResults, document: DesiredUnit, stop: Stop) -> tuple[str, str]:
    # Suppose that `db` and `cache` both wait, and no one has reviewed the plan of `cache`. --allow-teardown would start
    # both, so in that case the advice allows only `db`.
    reconcile = allowing_command(
        deletions.ledger.snapshot.environment, stop.lifted_by, any_teardown_has_plan=deletions.any_teardown_has_plan
    )
    environment = document.unit.environment
    unit = document.unit.name
    tear_down = Sentence(teardown_step(environment, unit, stop, request=reconcile), " to tear ", _IT, " down")
    if is_kind_change(document):  # the new kind often manages the same resources, so the teardown comes last
        why = Phrase("changed its kind")
        fix = Sentence("restore its former kind to keep it, ", _forget_step(environment, unit), ", or ", tear_down)
    else:
        why = LEFT_OWNERSHIP_SET
        how_to_keep: tuple[object, ...] = ("restore ", _IT, " in source")
        # After a rollback, the checkout still declares the unit, so there is nothing to restore.
        if unit in deletions.removals.rolled_back:
            how_to_keep = ("commit `deletionPolicy: Retain` for ", _IT)
        fix = Sentence(tear_down, ", ", *how_to_keep, " to keep ", _IT, ", or ", _forget_step(environment, unit))
    waits = Sentence(f"unit {unit} of {environment} ", why, "; its teardown waits for ")
    missing_approval = stop.text
    if missing_approval:
        return Sentence(waits, ALLOW_TEARDOWN, ", and ", missing_approval), fix
    return Sentence(waits, ALLOW_TEARDOWN), fix


def _forget_step(environment: str, unit: str) -> str:
    let_go = Phrase("let it go without a teardown with ", for_several="let one go without a teardown, as in ")
    return Sentence(let_go, command("state forget", environment, unit=unit))


def _shared_resources(deletions: DeletionResults, document: DesiredUnit, stop: Stop) -> tuple[str, str]:
    """Explain that another unit appears to manage the same resources, as after a rename without `movedFrom`."""
    environment = document.unit.environment
    unit = document.unit.name
    similar_unit = deletions.removals.similar_units.get(unit)
    # `nyl teardown` overrides a guess from two similar specs. If both units claim a resource, a claim must change.
    if_unrelated = Sentence("run ", command("teardown", environment, unit=unit))
    if similar_unit is not None and not is_guess(document, similar_unit):
        if_unrelated = Sentence(f"correct `spec.claims` of {similar_unit.address}")
    fix = Sentence(_forget_step(environment, unit), "; if the two units are unrelated, ", if_unrelated)
    message = Sentence(_skipped_because(environment, unit), "unit ", stop.text)
    return message, with_claims_hint(fix, document, similar_unit)


def _never_succeeded(deletions: DeletionResults, document: DesiredUnit, rerun: CommandLine | None) -> tuple[str, str]:
    """Explain that a script which never succeeded is torn down only if a person names it."""
    environment = document.unit.environment
    unit = document.unit.name
    why = Sentence(why_unproven(deletions.observed_of(unit)), ", and that spec may name resources that are not its own")
    fix = Sentence(
        "check what it would delete with ",
        command("plan", environment, teardown=True, unit=unit),
        "; if the unit created that, run ",
        command("teardown", environment, unit=unit),
        "; otherwise ",
        _forget_step(environment, unit),
    )
    is_teardown_all = rerun is not None and rerun.has("all")
    if not (is_teardown_all or is_decommissioned(document)):
        return Sentence(_skipped_because(environment, unit), why), fix
    # --all must be repeated to tear down the unit's producers. If the user forgets the unit instead, the repetition
    # also holds it, so that no reconcile runs it again.
    repetition = rerun if is_teardown_all else command("teardown", environment, all=True)
    return (
        Sentence(f"unit {unit} is not torn down with the rest of {environment}, because ", why),
        Sentence(fix, "; in both cases, finish with ", repetition),
    )


def interruption_warning(deletions: DeletionResults, document: DesiredUnit, rerun: CommandLine | None) -> Diagnostic:
    """Explain how to keep the unit of an interrupted teardown, and how to finish that teardown."""
    environment = document.unit.environment
    unit = document.unit.name
    message = (
        f"the teardown of unit {unit} of {environment} was interrupted; no reconcile continues it, because someone "
        "may have stopped it to keep the unit's resources"
    )
    keep = cancel_step(document, is_declared=deletions.is_torn_down_although_declared(unit))
    is_all = is_decommissioned(document)
    teardown = command("teardown", environment, all=is_all, unit=None if is_all else unit)
    finish = Sentence("finish the teardown with ", rerun or teardown)
    if deletions.record.decisions[unit].needs_retry:
        finish = Sentence("check that it is safe to repeat, run ", retry_command(environment, unit), ", and ", finish)
    fix = Sentence("to keep the unit, ", keep, "; otherwise ", finish)
    return Diagnostic(Code.TEARDOWN_PENDING, message, fix, Severity.WARNING, environment, unit)


def _skipped_because(environment: str, unit: str) -> str:
    return Sentence(f"unit {unit} of {environment} is not torn down, even with ", ALLOW_TEARDOWN, ", because ")


def _leaving_consumer(
    environment: str, unit: str, document: DesiredUnit, decision: TeardownDecision
) -> tuple[str, str]:
    torn_down = document.deletion is None or document.deletion.intent is DeletionIntent.TEARDOWN
    what = "its teardown waits" if torn_down else "it stays in the state"
    consumers = ", ".join(decision.others)
    return (
        f"unit {unit} of {environment} is being deleted; {what} until its dependents are removed: {consumers}",
        Sentence(f"finish deleting {consumers} first; run ", command("status", environment), " for details"),
    )


def _consumer_tearing_down(
    environment: str, unit: str, decision: TeardownDecision, rerun: CommandLine | None
) -> tuple[str, str]:
    return (
        f"unit {unit} of {environment} waits for the teardown of {', '.join(decision.others)}, which is still in "
        "progress",
        Sentence(
            "run ",
            rerun if is_preview_step(rerun) else command("reconcile", environment),
            " once the wait is over, or confirm the removal with ",
            command("teardown", environment, unit=decision.others, confirm_removed=True),
        ),
    )


def _incomplete_teardown(
    document: DesiredUnit, decision: TeardownDecision, rerun: CommandLine | None
) -> tuple[str, str]:
    environment = document.unit.environment
    unit = document.unit.name
    base_command = rerun or command("reconcile", environment)
    obstacles = "; ".join(document.readiness)
    return (
        f"the teardown of unit {unit} of {environment} was not started because it would be incomplete: {obstacles}",
        Sentence(
            "keep the unit declared, fix these problems and reconcile it before the teardown; to tear it down anyway, ",
            advise_command(document, decision.needed_options, base_command.with_options(allow_incomplete=True)),
            " and check for remaining resources",
        ),
    )


def _approval_message(environment: str, unit: str, stop: Stop) -> str:
    if cause_traits(stop.cause).is_unreviewed:
        return Sentence(f"the deletion of unit {unit} of {environment} is ", stop.text)
    return Sentence(f"the teardown of unit {unit} of {environment} waits for an approval: ", stop.text)


def _approval_fix(ledger: Ledger, unit: str, stop: Stop, rerun: CommandLine | None) -> str:
    # If this run has planned the teardown, its report shows that plan, and the fix can contain its digest.
    stopped = ledger.stopped.get(unit)  # set if this run was not allowed to apply the teardown
    shown_digest = stopped.digest if stopped and stopped.planned else None
    fix = teardown_step(ledger.snapshot.environment, unit, stop, shown_digest, rerun)
    if stopped:
        return Clauses(fix, varying_plan_advice(stopped.stop))
    return fix


def is_kind_change(document: DesiredUnit) -> bool:
    """Return whether a unit is being deleted because its name is now declared with another kind."""
    return document.deletion is not None and document.deletion.reason is DeletionReason.KIND_CHANGE


# Teardowns that a consumer prevents.


def _in_use_fix(deletions: DeletionResults, unit: str, consumers: Sequence[Consumer], rerun: CommandLine | None) -> str:
    """Advise how to end the consumers' dependency on `unit`.

    Most fixes end with the `override`, "to tear it down anyway, ...", which adds --allow-dependents.
    """
    environment = deletions.ledger.snapshot.environment
    override = _override_step(deletions.record.documents[unit], deletions.record.decisions[unit], rerun)
    consumer_stays_in_other_environment = unit in deletions.record.used_elsewhere
    files_refer_to_unit = any(consumer.is_declared_reader for consumer in consumers)
    if consumer_stays_in_other_environment or files_refer_to_unit:
        return Clauses(dependents_fix(environment, unit, consumers), override)
    all_are_in_this_environment = are_local(consumers)
    if all_are_in_this_environment:
        return _same_environment_fix(deletions, unit, consumers, override, rerun)
    # A consumer that may be leaving another environment should be torn down first, so suggest no override.
    return dependents_fix(environment, unit, consumers)


def _same_environment_fix(
    deletions: DeletionResults, unit: str, consumers: Sequence[Consumer], override: str, rerun: CommandLine | None
) -> str:
    """Advise on consumers that are all in the unit's environment, and whose files no longer refer to the unit.

    The fix is about the first one that is still deployed. If all are tombstones, it is to forget the first.
    """
    environment = deletions.ledger.snapshot.environment
    for name in map(str, consumers):
        if _is_kept_by_teardown_all(deletions, name):
            return _kept_consumer_fix(environment, unit, name)
        consumer_document = deletions.ledger.desired_of(name)
        if consumer_document is not None and not is_tombstone(consumer_document):
            return _deployed_consumer_fix(environment, unit, name, override)
    forget = dependents_fix(environment, unit, consumers)
    options = _options_to_add(deletions.record.decisions[unit], rerun)
    retry = advise_command(deletions.record.documents[unit], options, rerun or command("reconcile", environment))
    return Clauses(Sentence(forget, ", then ", retry), override)


def _is_kept_by_teardown_all(deletions: DeletionResults, consumer: str) -> bool:
    """Return whether `nyl teardown --all` keeps a consumer's resources, and therefore its producers."""
    decision = deletions.record.decisions.get(consumer)
    return decision is not None and decision.status is TeardownStatus.PROTECTS_PRODUCERS


def _kept_consumer_fix(environment: str, unit: str, consumer: str) -> str:
    return Sentence(
        f"to keep {unit} for {consumer}, set `deletionPolicy: Retain` on it too and commit; to tear it down "
        "anyway, run ",
        command("teardown", environment, all=True, allow_dependents=True),
    )


def _deployed_consumer_fix(environment: str, unit: str, consumer: str, override: str) -> str:
    return Sentence(
        f"deploy {consumer} without {unit} first (",
        command("status", environment),
        " shows what it waits for), and the same ",
        command("reconcile", environment, allow_teardown=True),
        f" tears {unit} down; ",
        override,
    )


def dependents_fix(environment: str, unit: str, consumers: Sequence[Consumer]) -> str:
    """Return the step after which the consumers no longer depend on `unit`.

    If the consumers are all in the unit's own environment, each must be a tombstone or have files that refer to the
    unit. The first case that applies decides: a consumer's files refer to the unit, a consumer is a tombstone, a state
    is unreadable, or the consumers are still deployed in other environments.
    """
    reader = next((consumer for consumer in consumers if consumer.is_declared_reader), None)
    if reader is not None and reader.resource is not None:
        return f"restore the unit {unit}, or change {reader} so that it no longer reads {reader.resource}"
    if reader is not None:
        edit = f"remove the dependency on {reader.directory or '.'} from the Terragrunt files of {reader}"
        return f"restore the unit {unit}, or {edit}"
    # No reconcile removes a tombstone, so the user must forget it.
    if are_local(consumers):
        return _forget_tombstone(environment, unit, consumers[0])
    for consumer in consumers:
        if consumer.is_tombstone_with_retain:
            return _forget_tombstone(environment, unit, consumer)
    if any(consumer.unit is None for consumer in consumers):  # it stands for an environment whose state is unreadable
        return "restore access to the state that could not be read, then run this command again"
    environments = sorted({consumer.environment for consumer in consumers if consumer.environment})
    return Sentence(
        f"deploy its consumers without {environment}/{unit} first: remove any references to it, and let ",
        CommandLine("reconcile", tuple(environments)),
        " succeed (add --allow-teardown for removed units); then run this command again",
    )


def _forget_tombstone(environment: str, unit: str, tombstone: Consumer) -> str:
    return Sentence(
        f"if {tombstone} no longer needs {unit}, forget it first with ",
        command("state forget", tombstone.environment or environment, unit=tombstone.unit),
    )


def _override_step(document: DesiredUnit, decision: TeardownDecision, rerun: CommandLine | None) -> str:
    environment = document.unit.environment
    # A teardown that would be incomplete gets this far only with --allow-incomplete, so suggest that option too.
    would_be_incomplete = bool(document.readiness)
    base_command = rerun or command("reconcile", environment, allow_incomplete=would_be_incomplete)
    step = advise_command(document, _options_to_add(decision, rerun), base_command.with_options(allow_dependents=True))
    return Sentence("to tear it down anyway, ", step)


def _options_to_add(decision: TeardownDecision, rerun: CommandLine | None) -> NeededOptions | None:
    """Return the options that the advised command needs for a unit in use. `rerun` is repeated as it is."""
    # `nyl teardown` gets no --approve, because `nyl plan --teardown` shows no digest for a unit that is in use.
    return decision.needed_options if rerun is None else NeededOptions()


def advise_command(document: DesiredUnit, options: NeededOptions | None, run: CommandLine) -> str:
    """Return the advice to run the command `run` with additional options, such as --allow-teardown."""
    # `teardown_step` takes the options inside a `Stop`. Given a command, it ignores the cause.
    stop = Stop(Cause.TEARDOWN_NOT_ALLOWED, lifted_by=options or NeededOptions())
    return teardown_step(document.unit.environment, document.unit.name, stop, request=run)
