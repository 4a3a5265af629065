"""Find the last complete deployment of an environment whose latest one failed, for `status` and `reconcile`.

Receipts cannot identify it, because a failed run writes some too. The summaries in the state's commit messages can, and
every release has written them. They are read newest first, and only back to that deployment.
"""

from collections.abc import Iterable, Iterator, Mapping, Set
from itertools import islice
from typing import Any

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.results import AttestationStatus, Deployment, EnvironmentReport, Incident
from nyl.engine.prepare.derived.edges import reachable
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.units import CheckedUnit, recovery_policy
from nyl.engine.promotion.states import SettledStates
from nyl.engine.promotion.timeline import Revision
from nyl.engine.rules.attempts import has_attempt
from nyl.engine.rules.deployment import failed_executions, has_failed, is_deployed, was_held
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.rollbacks import RollbackTarget, with_rollback, with_rollback_commit
from nyl.project.units import is_forward_only
from nyl.state.model.commit_message import (
    ENVIRONMENT,
    OPERATION,
    READ_DESIRED,
    READ_OBSERVED,
    SOURCE_COMMIT,
    parse_transition,
    unit_results,
)
from nyl.state.model.documents import Condition, ConditionState, DesiredUnit, EnvironmentRecord
from nyl.state.model.snapshot import environment_names
from nyl.state.storage import codec
from nyl.units.driver import RecoveryPolicy

_SEARCHED_COMMITS = 500
"""Without a limit, an environment that was never complete would read its whole history for every status."""


def with_incident(
    invocation: Invocation,
    prepared: PreparedEnvironment,
    ledger: Ledger,
    section: EnvironmentReport,
    attempted: str | None,
    *,
    needs_import: bool = False,
) -> EnvironmentReport:
    """Add the last complete deployment and the rollback to a failed environment's section.

    `attempted` is the commit of a run that the ledger's snapshot does not record, if there is one. History that cannot
    be read is reported as unknown, because an error must not hide the failure itself.
    """
    environment = prepared.environment
    # A preview has no rollback, because only `nyl preview up` deploys it.
    if environment.is_preview:
        return section
    snapshot = ledger.snapshot
    suspects = _suspected_units(prepared, ledger, section)
    history = _History(SettledStates(invocation.states.store(environment), snapshot), suspects)
    try:
        attempted = attempted or history.attempted_commit()
        target = history.last_complete()
        is_first = target is None and history.was_read_whole()
    except NylError:
        target = None
        is_first = False
    incident = Incident(attempted or str(section.source), is_first=is_first, needs_import=needs_import)
    if target is None:
        return replace(section, incident=incident)
    paths = invocation.workspace.worktree.paths_to(environment.name)
    promoted = {path.name: snapshot.promotions[path.name] for path in paths if path.name in snapshot.promotions}
    # A unit that the target lacks is removed instead of run, so it needs no retry.
    conditions = failed_executions(ledger, target.units)
    retried = [name for name, condition in conditions.items() if _needs_retry(prepared.units.get(name), condition)]
    forward_only = sorted(name for name, unit in prepared.units.items() if is_forward_only(unit.rendered.spec))
    incident = replace(incident, forward_only=tuple(forward_only))
    incident = with_rollback(incident, target, environment, promoted, retried)
    diagnostics = tuple(with_rollback_commit(diagnostic, incident) for diagnostic in section.diagnostics)
    return replace(section, incident=incident, diagnostics=diagnostics)


def _suspected_units(prepared: PreparedEnvironment, ledger: Ledger, section: EnvironmentReport) -> set[str]:
    """Return the failing units and their dependencies, except held ones, which a rollback does not run."""

    def needs(name: str) -> Iterable[str]:
        return prepared.units[name].needs if name in prepared.units else ()

    suspects = set[str]()
    for name in _failing_units(ledger, section):
        suspects |= reachable(name, needs)
    return {name for name in suspects if not ledger.is_held(name)}


def _failing_units(ledger: Ledger, section: EnvironmentReport) -> set[str]:
    """Return the units whose last execution or test failed, unless they are held."""
    failing = set(failed_executions(ledger, (unit.unit for unit in section.units)))
    for unit in section.units:
        has_failed_test = any(report.status is AttestationStatus.FAIL for report in unit.attestations)
        if has_failed_test and not ledger.is_held(unit.unit):
            failing.add(unit.unit)
    return failing


def _needs_retry(unit: CheckedUnit | None, condition: Condition) -> bool:
    """Return whether a reconcile skips a failed or uncertain unit until `nyl recover --retry`."""
    if condition.state is ConditionState.FAILED:
        return not condition.retryable
    if condition.needs_operator or unit is None:
        return True
    return recovery_policy(unit, unit.rendered.spec) is RecoveryPolicy.MANUAL


class _History:
    """An environment's recorded runs. Reading them deepens a shallow clone, and can raise NylError."""

    def __init__(self, states: SettledStates, suspects: Set[str]) -> None:
        self._suspects = suspects
        self._states = states
        self._snapshot = states.snapshot
        self._names = environment_names(states.snapshot.record)
        self._messages: dict[str, str] = {}

    def attempted_commit(self) -> str | None:
        """Return the source commit of the last run."""
        # A unit that fails before it starts changes only the observed ref, so the record lacks its commit.
        for revision in self._own(self._states.observed):
            if revision.trailers.get(READ_DESIRED) != self._snapshot.desired_commit:
                break
            if _is_run(revision):
                return revision.trailers[SOURCE_COMMIT]
        record = self._snapshot.environment_record
        return record.source_commit if record else None

    def was_read_whole(self) -> bool:
        """Return whether the search could reach the state's first commit."""
        if self._snapshot.environment_record is None:
            return True
        return next(islice(self._states.desired, _SEARCHED_COMMITS, None), None) is None

    def last_complete(self) -> RollbackTarget | None:
        """Return the newest run that left every unit deployed."""
        if self._snapshot.environment_record is None:
            return None
        promotions: list[Revision] = []
        observed_commit = self._snapshot.observed_commit
        for revision in self._own(self._states.desired):
            if revision.trailers.get(OPERATION) == "promote":
                promotions.append(revision)
            if not _is_run(revision):
                continue
            record = self._states.reader.read(codec.ENVIRONMENT_RECORD, revision, revision.paths.environment)
            if record is not None and self._is_complete(revision, record, observed_commit):
                return self._target(revision, record, promotions)
            observed_commit = revision.trailers.get(READ_OBSERVED, "")
        return None

    def _is_complete(self, run: Revision, record: EnvironmentRecord, observed_commit: str) -> bool:
        """`observed_commit` has the receipts as the next run found them."""
        # On a shared ref, the commit may belong to another project with the same environment name.
        if record.source_commit != run.trailers[SOURCE_COMMIT]:
            return False
        missing = set(record.ownership)
        failed: list[str] = []
        held: list[str] = []
        # A run with --unit lists only those units, so earlier runs of the same version supply the rest.
        for earlier in self._runs_of_version(run):
            results = self._results(earlier)
            for unit in missing & results.keys():
                if has_failed(results[unit]):
                    failed.append(unit)
                elif not is_deployed(results[unit]):
                    return False
                elif was_held(results[unit]) and unit in self._suspects:
                    # The hold may have hidden the change that fails now, and a rollback would run it again.
                    held.append(unit)
            missing -= results.keys()
            if not missing:
                have_recovered = all(self._has_recovered(unit, run, observed_commit) for unit in failed)
                return have_recovered and all(self._was_current(unit, run, observed_commit) for unit in held)
        return False

    def _runs_of_version(self, run: Revision) -> Iterator[Revision]:
        """Yield a run and those before it, back to a change of the source commit or a promotion."""
        for revision in self._own(self._states.desired):
            if revision.position < run.position:
                continue
            if revision.trailers.get(OPERATION) == "promote":
                return
            if not _is_run(revision):
                continue
            if revision.trailers[SOURCE_COMMIT] != run.trailers[SOURCE_COMMIT]:
                return
            yield revision

    def _has_recovered(self, unit: str, run: Revision, observed_commit: str) -> bool:
        """Return whether a failed unit got its receipt without a new desired commit, as `recover --accept` does."""
        desired = self._desired(unit, run)
        # A unit that failed before it started still has its previous document, which its previous receipt matches.
        if desired is None or desired.source_commit != run.trailers[SOURCE_COMMIT]:
            return False
        return self._has_receipt(desired, observed_commit)

    def _was_current(self, unit: str, run: Revision, observed_commit: str) -> bool:
        """Return whether a held unit had succeeded and had no change waiting."""
        desired = self._desired(unit, run)
        if desired is None or (desired.hold is not None and desired.hold.pending is not None):
            return False
        return self._has_receipt(desired, observed_commit)

    def _desired(self, unit: str, run: Revision) -> DesiredUnit | None:
        return self._states.reader.read(codec.DESIRED_UNIT, run, run.paths.desired(unit))

    def _has_receipt(self, desired: DesiredUnit, observed_commit: str) -> bool:
        revisions = islice(self._states.observed, _SEARCHED_COMMITS)
        revision = next((each for each in revisions if each.commit == observed_commit), None)
        if revision is None:
            return False
        observed = self._states.reader.observed(revision, desired.unit.name)
        if observed is None or observed.receipt is None or observed.condition is not None:
            return False
        return observed.receipt.execution_key == desired.execution_key and not has_attempt(desired, observed)

    def _target(self, run: Revision, record: EnvironmentRecord, promotions: Iterable[Revision]) -> RollbackTarget:
        later = [each for revision in promotions for each in self._states.promotions_at(revision).values()]
        return RollbackTarget(
            Deployment(record.source_commit, run.at),
            frozenset(record.ownership),
            self._states.promotions_at(run),
            tuple(later),
            is_worktree="worktreeSource" in parse_transition(self._message(run)).summary,
        )

    def _results(self, run: Revision) -> Mapping[str, Mapping[str, Any]]:
        return unit_results(self._message(run))

    def _message(self, run: Revision) -> str:
        if run.commit not in self._messages:
            self._messages[run.commit] = self._states.reader.access.message(run.commit)
        return self._messages[run.commit]

    def _own(self, revisions: Iterable[Revision]) -> Iterator[Revision]:
        """Skip the commits of other environments that share the ref."""
        searched = islice(revisions, _SEARCHED_COMMITS)
        return (revision for revision in searched if revision.trailers.get(ENVIRONMENT) in self._names)


def _is_run(revision: Revision) -> bool:
    """Return whether a commit records a reconcile, or imports one that was killed."""
    return revision.trailers.get(OPERATION) in ("reconcile", "recover") and SOURCE_COMMIT in revision.trailers
