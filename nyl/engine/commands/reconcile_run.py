"""The reconcile of one environment."""

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property, partial

from nyl.core.diagnostics import NylError, Severity
from nyl.core.structs import replace
from nyl.engine.execution.agenda import Agenda, RunOutcome
from nyl.engine.execution.approvals import (
    Approvable,
    bind_approvals,
    check_leaving,
)
from nyl.engine.execution.claims import claim_warnings
from nyl.engine.execution.executor import UnitExecutor, open_executor
from nyl.engine.execution.records import RunFacts
from nyl.engine.execution.scheduler import Scheduler
from nyl.engine.execution.unit_agendas import (
    Executions,
    Inspections,
    alternate_agendas,
    discard_inconclusive,
    resolve_again,
)
from nyl.engine.model.requests import ReconcileRequest
from nyl.engine.model.results import EnvironmentReport, Result, UnitReport
from nyl.engine.prepare.environment import PreparedEnvironment, environments_needed
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.promotions import Promotions, confirm_promotion, unapplied_records
from nyl.engine.prepare.recorded_units import RecordedUnits
from nyl.engine.prepare.validation import has_claims
from nyl.engine.prepare.workspace import commit_identity
from nyl.engine.removal.teardowns import LifecycleWork, kinds_of, lifecycle_work
from nyl.engine.resolution.producers import UpstreamOutcome
from nyl.engine.resolution.resolver import Resolver
from nyl.engine.resolution.source_checks import check_source
from nyl.engine.rules.approvals import Approvals, Approver
from nyl.engine.rules.decision import RunRules
from nyl.engine.rules.next_steps import RunOptions
from nyl.engine.rules.permissions import Consent
from nyl.engine.rules.reviewed_plan import ReviewedPlan
from nyl.engine.rules.teardown import Permissions, TeardownStatus
from nyl.engine.run.conclusion import Conclusion
from nyl.engine.run.newer_tip import check_tip
from nyl.engine.run.own_inputs import OwnInputs, own_inputs
from nyl.engine.run.reviews import limit_work
from nyl.engine.run.run import Run
from nyl.engine.run.survey import resolve_environment
from nyl.engine.run.transaction import LeaseHook, Transaction
from nyl.git.partial_clones import hand_over
from nyl.git.remote.remotes import Remote
from nyl.state.leasing.acquire import prepare_lease
from nyl.state.leasing.grants import Handover, LeasePush
from nyl.state.model.snapshot import StateSnapshot


class ReconcileRun(Run):
    """Reconciles one prepared environment. `only` lists the units selected with --unit."""

    def __init__(
        self,
        invocation: Invocation,
        request: ReconcileRequest,
        prepared: PreparedEnvironment,
        *,
        only: frozenset[str] | None,
        preceding: Mapping[str, UpstreamOutcome],
        approvals: Approvals,
        approver: Approver | None,
        plan: ReviewedPlan | None = None,
        handover: Handover | None = None,
        shown: Mapping[str, list[Consent]] | None = None,
        on_lease: LeaseHook | None = None,
    ) -> None:
        workspace = invocation.workspace
        store = invocation.states.store(prepared.environment)
        source = prepared.source
        identity = commit_identity(workspace, invocation.author)
        is_transient = source.snapshot or (source.override and prepared.environment.is_preview)
        archive = (source.commit,) if is_transient else ()
        transaction = Transaction(
            workspace,
            store,
            "reconcile",
            identity,
            request.wait_lease,
            source.commit,
            archive=archive,
            handover=handover,
            on_lease=on_lease,
        )
        super().__init__(
            invocation, request, transaction, RecordedUnits(workspace, prepared.name, store.access.repository)
        )
        self._request = request
        self._prepared = prepared
        self._only = only
        self._preceding = preceding
        self._approvals = approvals
        self._approver = approver
        self._plan = plan
        self._shown = shown
        self._fingerprints: dict[tuple[str, str], str] = {}
        self.verdicts: tuple[UnitReport, ...] = ()
        """The results of all units, including those that --unit hides."""
        self.readable: frozenset[str] = frozenset()
        """The units that have a current receipt, regardless of their results."""

    @cached_property
    def idle_report(self) -> EnvironmentReport | None:
        """The report, if a recent fetch shows that the run would write nothing. Such a run needs no lease.

        In any other case, including an error, `report` takes the lease and decides again from the start.
        """
        unconfirmed = self._workspace.unconfirmed
        sources = unconfirmed.get(self._name, set())
        try:
            report = self._report_without_lease()
        except NylError:
            # The state was read without the lease and may be stale. The real run raises the error if it persists.
            report = None
        # The real run must confirm its source commits again, and must not repeat the warnings of this trial.
        unconfirmed[self._name] = sources
        self._warnings = []
        self._outcome = RunOutcome()
        return report

    def _report_without_lease(self) -> EnvironmentReport | None:
        snapshot = self._transaction.unleased_state()
        if snapshot is None:
            return None
        with open_executor(self._invocation, self._recorded) as executor:
            if self._has_work(snapshot, executor):
                return None
            return self._report_if_unchanged(executor)

    def _has_work(self, snapshot: StateSnapshot, executor: UnitExecutor) -> bool:
        """Resolve, and return whether a unit may start. An agenda cannot be asked, because it prepares the start."""
        own = self._resolve_units(snapshot, executor)
        resolver = self._resolver
        lifecycle = self._lifecycle
        # The limits can cost a round trip, which the lease would repeat.
        if resolver.ready(self._only) or resolver.recheckable():
            return True
        self._limit_work(own, executor)
        self._bind_approvals(resolver, lifecycle)
        if lifecycle.deletes:
            lifecycle.agenda(resolver.ledger, self._request.deletions.scope).decide()
        return any(
            (resolver.ready(self._only), resolver.inspectable(self._only), lifecycle.status(TeardownStatus.READY))
        )

    def early_lease(self) -> LeasePush | None:
        """Return the push that takes the lease on a remote, unless `report` has work to do before it."""
        access = self._transaction.store.access
        if self._request.repeats or self._transaction.archive or not isinstance(access.remote, Remote):
            return None
        return prepare_lease(access, self._transaction.request)

    def report(self, companions: Iterable[str] = ()) -> EnvironmentReport:
        """Do the work that needs no lease, then run the environment. Its fetches also read the `companions`."""
        store = self._transaction.store
        states = self._invocation.states
        if any(has_claims(unit.driver, unit.rendered.spec) for unit in self._prepared.units.values()):
            states.batch_all()
        elif len(self._workspace.worktree.environments) > 1:
            states.batch({*environments_needed(self._workspace, self._prepared.rendered), *companions})
        if self._request.repeats:
            # A repeated CI job is probably outdated, so it should not hold the lease while it fetches history.
            snapshot = store.read()
            store.check_project(snapshot)
            check_source(self._workspace, self._prepared, store, snapshot)
        for commit in self._transaction.archive:
            hand_over(commit, self._workspace.repository, store.access.repository)
        return super().report()

    def _resolve(self, snapshot: StateSnapshot, executor: UnitExecutor) -> RunFacts:
        own = self._resolve_units(snapshot, executor)
        self._limit_work(own, executor)
        self._bind_approvals(self._resolver, self._lifecycle)
        return self._lifecycle.facts

    def _resolve_units(self, snapshot: StateSnapshot, executor: UnitExecutor) -> OwnInputs:
        invocation = self._invocation
        prepared = self._prepared
        request = self._request
        only = self._only
        confirm_promotion(prepared, snapshot)
        if records := unapplied_records(prepared, snapshot):
            from nyl.engine.promotion.records import rejected_promotions

            for notice in rejected_promotions(invocation.states, records, snapshot, Severity.ERROR):
                raise NylError(notice.code, notice.message, notice.fix, environment=self._name)
        # An old job stops here if a newer commit is deployed, and in `_limit_work` if one has undone its work.
        self._warnings += check_source(self._workspace, prepared, self._transaction.store, snapshot)
        facts = RunFacts(
            self._name,
            self._transaction.run,
            prepared.source.commit,
            prepared.source.revision,
            snapshot.desired_commit,
            reason="" if request.reapply else request.reason or "",
            approver=self._approver,
            reapply={"by": str(self._transaction.identity), "reason": request.reason or ""},
            secret_values=self._workspace.secret_values,
            secret_variables=lambda: self._workspace.secret_variables,
        )
        permissions = Permissions(
            request.deletions.teardown,
            request.deletions.dependents,
            request.deletions.incomplete,
            stops_at_waits=request.fail_fast,
            allow_teardown_of=request.deletions.allowed_in(self._prepared.name),
            plan=self._plan,
        )
        rules = RunRules(
            facts.run,
            prepared.environment.drift_repair,
            only,
            reapplied=only if request.reapply and only is not None else frozenset(),
            reason=request.reason or "",
            local=request.local,
            retested=frozenset() if request.deletions.only else only,
        )
        owned = kinds_of(prepared.units)
        self._lifecycle = lifecycle_work(invocation.states, facts, permissions, owned, executor, deletes=only is None)
        promotions = Promotions.of(prepared, snapshot.promotions)
        own = own_inputs(invocation, prepared, executor.slots, promotions, self._fingerprints)
        self._resolver = resolve_environment(
            invocation,
            prepared,
            snapshot,
            self._lifecycle,
            rules=rules,
            slots=executor.slots,
            preceding=self._preceding,
            own=own,
        )
        self._warnings += claim_warnings(invocation.states, prepared, self._resolver, only, planning=False)
        return own

    def _limit_work(self, own: OwnInputs, executor: UnitExecutor) -> None:
        """Limit the run to work that was reviewed and is still wanted. Raises NYL-SOURCE-SUPERSEDED."""
        resolver = self._resolver
        lifecycle = self._lifecycle
        executes = frozenset[str]() if self._request.deletions.only else self._only
        tip = check_tip(self._invocation, own, resolver, lifecycle, executor.slots, executes)
        if tip is not None:
            self._warnings += tip.warnings
        limit_work(own, resolver, lifecycle, tip, self._shown)

    def _bind_approvals(self, resolver: Resolver, lifecycle: LifecycleWork) -> None:
        """Bind approvals to the initial resolution. Raises NYL-APPROVAL-INVALID."""
        name = self._prepared.name
        units = self._prepared.units
        request = self._request
        approvals = self._approvals
        leaving = lifecycle.outside(resolver.ledger)
        if request.deletions.only:
            check_leaving(name, approvals, leaving)
        shown = units if self._only is None else units.keys() & self._only
        resolutions = {} if request.deletions.only else {unit: resolver.resolutions[unit] for unit in shown}

        def reports_digest(unit: str) -> bool:
            kinds = lifecycle.kinds
            document = leaving.get(unit)
            return kinds.reports_digest(document) if document else units[unit].reports_digest

        follow_ons = {unit for unit, entry in self._plan.units.items() if entry.may_run} if self._plan else set()
        bound = bind_approvals(approvals, Approvable(name, resolutions, leaving, reports_digest, follow_ons))
        self._warnings += bound.warnings
        resolver.approve(bound.executions)
        lifecycle.approve(bound.teardowns)

    def _rebase(self, snapshot: StateSnapshot) -> None:
        ledger = self._resolver.ledger.overlay(snapshot)
        self._lifecycle.settle_again(ledger, self._outcome)
        resolve_again(self._resolver, self._outcome, ledger)

    def _executions(self, executor: UnitExecutor) -> Iterator[Agenda]:
        if self._request.deletions.only:
            return
        facts = self._lifecycle.facts
        units = self._prepared.units
        resolver = self._resolver
        inspections = Inspections(units, facts, resolver, self._recorded.read, executor.inspect, self._only)
        execute = partial(executor.execute, self._prepared)
        executions = Executions(facts, units, resolver, execute, self._only, self._fail_fast, executor.claims)
        if self._prepared.environment.is_preview:
            from nyl.engine.execution.new_claims import probe_claims

            executions = replace(executions, probe=partial(probe_claims, executor, self._prepared), is_preview=True)
        for agenda in alternate_agendas(inspections, executions):
            yield from self._if_ready(agenda)

    def _recheck(self, scheduler: Scheduler, executor: UnitExecutor) -> bool:
        names = self._resolver.recheckable()
        if not names:
            return False
        from nyl.engine.execution.rechecks import Rechecks

        rechecks = Rechecks(names, self._prepared, self._resolver, executor)
        if not scheduler.extend_lease(rechecks.timeout, self._resolver.ledger):
            return False
        rechecks.run()
        return True

    def _teardowns(self) -> Iterator[Agenda]:
        if self._lifecycle.deletes:
            teardowns = self._lifecycle.agenda(self._resolver.ledger, self._request.deletions.scope)
            if not (self._fail_fast and self._resolver.awaiting(self._only)):
                yield from self._if_ready(teardowns)
            teardowns.decide()

    def _if_ready(self, agenda: Agenda) -> Iterator[Agenda]:
        if agenda.ready(self._outcome.ended):
            yield agenda
            discard_inconclusive(self._outcome, self._resolver)

    def _conclude(self) -> Conclusion:
        resolver = self._resolver
        lifecycle = self._lifecycle
        self._outcome.cancelled = self._workspace.cancelled()
        self._stop_at_approval(lifecycle, resolver.awaiting(self._only), resolver.ready(self._only))
        resolver.ledger.settle_rest()
        conclusion = Conclusion(
            self._prepared,
            lifecycle.facts,
            resolutions=resolver.resolutions,
            ledger=resolver.ledger,
            outcome=self._outcome,
            only=self._only,
            kinds=lifecycle.kinds,
            deletions=lifecycle.deletions(resolver.ledger, self._outcome),
            leaving_only=self._request.deletions.only,
            plan_digest=self._plan.digest if self._plan else None,
            local=self._request.local,
            failed_rollbacks=frozenset(filter(self._is_failed_rollback, self._outcome.ended)),
            limits=self._limits,
            reapplies=self._request.reapply,
            fails_on_attestations=self._workspace.config.orchestration.fail_on_failed_attestation,
        )
        self.verdicts = conclusion.verdicts
        self.readable = conclusion.readable
        return conclusion

    @property
    def _limits(self) -> RunOptions:
        request = self._request
        return RunOptions(
            has_units=self._only is not None,
            leaving=request.deletions.only,
            plan=str(request.plan) if request.plan else None,
            shown=tuple(map(str, request.shown)),
        )

    def _is_failed_rollback(self, name: str) -> bool:
        unit = self._prepared.units.get(name)
        recorded = self._resolver.ledger.snapshot.desired.get(name)
        failed = self._outcome.ended[name].result in (Result.FAILED, Result.UNCERTAIN)
        if not (failed and unit and unit.is_script and recorded):
            return False
        promotion = self._prepared.source.promotion
        return bool((promotion and promotion.rollback) or self._resolver.is_older(name, recorded.source_commit))
