"""Look ahead to the reconcile that follows a rollback with `nyl promote`, before the promotion is stored.

Suppose that prod goes back to v1. `check_rollback` surveys prod: it works out the status that each unit of v1 would
have. It refuses the rollback if a unit reads a value that another environment no longer provides. Otherwise, it warns
about the scripts that would run again, such as a migration.
"""

from collections.abc import Collection, Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.sentences import REASON, Clauses, Phrase, Sentence, command, listed
from nyl.core.text import enumerated
from nyl.engine.model.references import Reference
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.units.units import CheckedUnit, recovery_policy
from nyl.engine.promotion.target_check import commit_to_deploy, open_target, with_record
from nyl.engine.resolution.foreign_producers import ForeignProducers
from nyl.engine.resolution.producers import Unavailable
from nyl.engine.rules.advice.next_steps import REVIEW_SCRIPTS
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.recovery.steps import retry_command
from nyl.engine.run.survey import Survey, survey_environment
from nyl.project.resources import Environment
from nyl.project.units import UnitAddress
from nyl.state.model.documents import ConditionState, Work
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.driver import RecoveryPolicy


def check_rollback(
    workspace: Workspace, environment: Environment, record: PromotionRecord, snapshot: StateSnapshot
) -> tuple[Diagnostic, ...]:
    """Warn about the scripts that the next reconcile runs again, once the promotion `record` is stored.

    Raises NYL-PROMOTION-INVALID if that reconcile could not deploy the rollback's commit.
    """
    name = environment.name
    after = with_record(snapshot, record)
    source = commit_to_deploy(workspace, environment, after.promotions) or Source(record.source_commit)
    try:
        with open_target(workspace, environment, source) as invocation:
            survey = survey_environment(invocation, invocation.prepare(name), after, evaluates_fingerprints=False)
    except NylError as error:  # The list is only advice, and must not prevent a rollback.
        message = f"Cannot list the scripts that the rollback runs again: {error.diagnostic.message}"
        plan = Sentence("run ", command("plan", name))
        return (Diagnostic(Code.PROMOTE_RERUN, message, plan, Severity.WARNING, name),)
    # Only the PromotionPath in the environment's `source` supplies its commit. Any other path passes only values, and
    # so cannot change which producers the units read.
    promotes_source_commit = environment.source.promotion_path == record.path
    if promotes_source_commit:
        problems = Problems()
        for problem in _producer_errors(invocation.states, survey):
            problems.add(problem)
        problems.raise_any()
    return _rerun_warnings(name, survey)


def _producer_errors(states: States, survey: Survey) -> Iterator[NylError]:
    """Yield an error for each use of a unit or value that another environment no longer provides."""
    prepared = survey.prepared
    environments = states.workspace.worktree.declared
    # Assume that the reconcile deploys no other environment first.
    producers = ForeignProducers(states, environments, preceding={}, source=prepared.source)
    for unit in prepared.units.values():
        resolution = survey.resolutions[unit.name]
        if resolution.status is DecisionStatus.HELD or resolution.is_skipped:
            continue
        required_producers_in_other_environments = unit.foreign & unit.required
        for address in sorted(required_producers_in_other_environments, key=str):
            references = (reference for reference in unit.references if reference.producer == address)
            if obstacle := _lasting_obstacle(producers, address, references):
                yield _undeployable(survey, unit, obstacle)


def _lasting_obstacle(
    producers: ForeignProducers, address: UnitAddress, references: Iterable[Reference]
) -> Unavailable | None:
    """Return why a producer, or a value that `references` read, will not become available without a change."""
    producer = producers(address)
    if isinstance(producer, Unavailable):
        return producer if producer.is_lasting else None
    for reference in references:
        try:
            producer.value(reference)
        except NylError:
            return producers.lost_value(reference, producer)
    return None


def _undeployable(survey: Survey, unit: CheckedUnit, obstacle: Unavailable) -> NylError:
    environment = survey.prepared.name
    fix = obstacle.fix
    if unit.name in survey.snapshot.desired:
        hold = command("hold", environment, unit=unit.name, reason=REASON)
        fix = Clauses(fix, Sentence("to roll back only the other units, run ", hold, " first"))
    refusal = f"Cannot roll {environment} back to commit {survey.prepared.source.commit[:12]}, "
    message = Sentence(refusal, f"because unit {unit.name} would be blocked: ", obstacle.reason, ".")
    location = unit.rendered.location
    return NylError(Code.PROMOTION_INVALID, message, fix, environment=environment, unit=unit.name, location=location)


def _rerun_warnings(environment: str, survey: Survey) -> tuple[Diagnostic, ...]:
    to_recover = [unit for unit in survey.prepared.order if _needs_recovery(survey, unit)]
    scripts = list(_rerun_scripts(survey, to_recover))
    if not scripts:
        return ()
    message = f"The rollback runs these scripts again in {environment}: {', '.join(scripts)}."
    reconcile = Sentence("run ", command("reconcile", environment, no_destroy=True), " to roll back")
    # In a terminal, the fix ends with "run `nyl reconcile ...` to roll back". The workflow `nyl-promote` reconciles
    # automatically, so its report has `REVIEW_SCRIPTS`: "to check them before they run, select `plan-only` ...".
    if to_recover:
        check = f"check what the last execution of {enumerated(to_recover)} changed and run "
        retries = listed(retry_command(environment, unit) for unit in to_recover)
        review_first = Phrase("", in_workflow=Sentence(REVIEW_SCRIPTS, "; "))
        fix = Sentence(review_first, check, retries, ", then ", reconcile)
    else:
        fix = Sentence(Phrase(reconcile, in_workflow=Sentence(REVIEW_SCRIPTS)))
    return (Diagnostic(Code.PROMOTE_RERUN, message, fix, Severity.WARNING, environment),)


def _needs_recovery(survey: Survey, name: str) -> bool:
    """Return whether the rollback stops at a failed or uncertain unit until `nyl recover` allows a retry."""
    resolution = survey.resolutions[name]
    observed = survey.ledger.observed_of(name)
    condition = observed.condition if observed else None
    if condition is None or condition.work is not Work.EXECUTION:
        return False
    if _is_left_as_is(survey, name):
        return False
    if condition.state is ConditionState.FAILED:
        return not condition.retryable
    # The unit is uncertain.
    unit = survey.prepared.units[name]
    policy = recovery_policy(unit, resolution.resolved_spec or unit.rendered.spec)
    return condition.needs_operator or policy is RecoveryPolicy.MANUAL


def _rerun_scripts(survey: Survey, to_recover: Collection[str]) -> Iterator[str]:
    """Yield the deployed scripts that the rollback runs, or may run. Those in `to_recover` run after `nyl recover`."""
    for name in survey.prepared.order:
        unit = survey.prepared.units[name]
        resolution = survey.resolutions[name]
        recorded = survey.ledger.desired_of(name)  # None if the unit is new
        status = resolution.status
        if not unit.traits.runs_scripts or recorded is None or _is_left_as_is(survey, name):
            continue
        if resolution.may_go_back:  # It will wait for a person instead.
            continue
        if name in to_recover:
            yield name
        elif status is DecisionStatus.BLOCKED or resolution.key is None:
            # Its execution key is not known yet, so only changed files prove that it runs.
            has_other_files = recorded.inputs.files != survey.prepared.inputs[name].record.files
            yield name if has_other_files else f"{name} (if its inputs change)"
        elif status in (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL):
            yield name


def _is_left_as_is(survey: Survey, name: str) -> bool:
    """Return whether the rollback leaves a unit, as one that is forward-only, current or awaits a person."""
    resolution = survey.resolutions[name]
    # Only a skipped `forwardOnly` unit has a `kept_commit`, and consumers may read only a current receipt.
    return bool(resolution.kept_commit) or resolution.decision.readable
