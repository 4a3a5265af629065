"""Turn the outcome of a driver's teardown into a checkpoint.

Suppose that a run tears down `db`. `driver_options` instructs the driver, which returns one of these outcomes:

    Removed     `db` is gone. The checkpoint lists any resources that may remain.
    Waiting     The teardown continues in a later run, as when Argo CD still has to remove workloads.
    Failed      The checkpoint records a condition.
    Uncertain   The checkpoint records a condition.

`teardown_checkpoint` builds these checkpoints. A failure has two special cases. If no attempt has begun to destroy
`db`, use `unstarted_checkpoint`, which records no condition. Otherwise, pass the failure through
`reclassify_failed_plan` first.
"""

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.manual import IF_REWRITTEN
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.agenda import Ended
from nyl.engine.execution.scheduling.records import RunFacts, condition_checkpoint
from nyl.engine.rules.removal.lifecycle import is_partly_removed, without_teardown_condition
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import DesiredUnit, ObservedUnit, TeardownWait, UnitIdentity, Work
from nyl.units.driver import TeardownOrder
from nyl.units.outcomes import Failed, FailureCategory, Removed, Uncertain, Waiting


def driver_options(document: DesiredUnit, observed: ObservedUnit | None, *, allow_incomplete: bool) -> TeardownOrder:
    """Return the options and the recorded progress that a driver's teardown receives."""
    wait = observed.teardown if observed else None
    progress = wait.progress if wait else None
    return TeardownOrder(progress, confirm_removed=bool(_confirmed_by(document)), allow_incomplete=allow_incomplete)


def teardown_checkpoint(facts: RunFacts, ended: Ended, recorded: ObservedUnit | None) -> Checkpoint:
    """Build a teardown's checkpoint. It keeps the receipt from `recorded`, the unit's previous observed document."""
    document = ended.started.document
    outcome = ended.outcome
    receipt = recorded.receipt if recorded else None
    match outcome:
        case Removed():
            observed = ObservedUnit(document.unit, receipt)
            predicted_leftovers = document.readiness  # what the driver said in advance that it could not remove
            reasons = (*predicted_leftovers, outcome.incomplete)
            incomplete = "; ".join(reason for reason in reasons if reason)
            confirmed = outcome.confirmed or _confirmed_by(document)
            return Checkpoint(observed, work=Work.TEARDOWN, removed=True, incomplete=incomplete, confirmed=confirmed)
        case Waiting():
            earlier_wait = recorded.teardown if recorded else None
            wait = _wait_record(facts, outcome, earlier_wait, ended.ended_at)
            return Checkpoint(ObservedUnit(document.unit, receipt, teardown=wait), work=Work.TEARDOWN)
        case Failed() | Uncertain():
            return condition_checkpoint(facts, document, outcome, recorded, ended.ended_at, Work.TEARDOWN)
        case _:
            raise AssertionError(f"unexpected teardown outcome: {outcome!r}")


def unstarted_checkpoint(document: DesiredUnit, recorded: ObservedUnit | None) -> Checkpoint:
    """Build the checkpoint of a teardown that failed before its destructive step, and so stays pending.

    It records no failure. If a later commit restored `db`, such a condition would make `db` run again for no reason. It
    would also overwrite the condition of the unit's last execution.
    """
    observed = without_teardown_condition(recorded or ObservedUnit(document.unit))
    return Checkpoint(observed, effects=False, work=Work.TEARDOWN)


def reclassify_failed_plan(ended: Ended, document: DesiredUnit, observed: ObservedUnit | None) -> Ended:
    """Change the category of a teardown's failure from EXECUTION to START if only its plan failed.

    Suppose that a run dies during the teardown of `db`, and the next attempt fails while it plans. As EXECUTION, that
    failure would mean that `db` is partly destroyed, and a third attempt would skip the policies that check its plan.
    This applies to each kind that supports policies. The project need not have one yet, as it may be added later.
    """
    outcome = ended.outcome
    if not isinstance(outcome, Failed):
        return ended
    may_have_had_effects = outcome.started
    if outcome.category is not FailureCategory.EXECUTION or may_have_had_effects:
        return ended
    unit = ended.started.unit
    # If an earlier attempt did destroy some resources, the condition must keep showing that.
    if not unit.supports_policies or is_partly_removed(document, observed):
        return ended
    return replace(ended, outcome=replace(outcome, category=FailureCategory.START))


def with_source_fix(unit: UnitIdentity, error: NylError) -> NylError:
    """Return `error`, with the advice to pass --source if the commit that a teardown needs is missing."""
    diagnostic = error.diagnostic
    if diagnostic.code is not Code.SOURCE_MISSING:
        return error
    fix = Sentence(
        "run ",
        command("teardown", unit.environment, unit=unit.name, source="<revision>"),
        " to tear the unit down with another revision's files, or make the commit available again",
        IF_REWRITTEN,
    )
    return NylError(diagnostic.code, diagnostic.message, fix, environment=unit.environment, unit=unit.name)


def _confirmed_by(document: DesiredUnit) -> str:
    """Name the operator who confirmed that the resources are gone. The text is empty without a confirmation."""
    request = document.deletion.requested if document.deletion else None
    if request is None or not request.confirm_removed:
        return ""
    return f"confirmed by {request.by}"


def _wait_record(facts: RunFacts, outcome: Waiting, previous: TeardownWait | None, now: Instant) -> TeardownWait:
    """Return the record of a teardown that continues in a later run. `previous` is from an earlier run."""
    if previous is None:
        return TeardownWait(facts.run, now, outcome.reason, outcome.progress)
    # Keep the old record if nothing has changed. A new one would name this run, and so cause a state commit.
    if (previous.reason, previous.progress) == (outcome.reason, outcome.progress):
        return previous
    return TeardownWait(facts.run, previous.since, outcome.reason, outcome.progress)
