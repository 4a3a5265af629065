"""`nyl plan`: preview a reconcile or a teardown, without taking the lease or writing state."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from contextlib import closing, suppress
from typing import Self

from msgspec import Struct, field

from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.exits import Exit
from nyl.core.process.cancellation import Job
from nyl.core.sentences import Clauses, Sentence
from nyl.core.structs import replace
from nyl.engine.execution.unit_reports import condition_warnings, plan_verdict
from nyl.engine.model.events import Step
from nyl.engine.model.requests import (
    PlanRequest,
    check_unit_names,
    units_by_environment,
)
from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, Shipment, UnitReport
from nyl.engine.model.stops import Awaited, Cause
from nyl.engine.planning.driver_plans import (
    collect_driver_plans,
    credential_warnings,
    plannable_executions,
    plannable_teardowns,
    withheld_warnings,
)
from nyl.engine.planning.forecasts import OUTSIDE, Forecast, Forecaster, explain
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation, open_invocation
from nyl.engine.prepare.project_identity import project_digest
from nyl.engine.prepare.promotions import AssumedPromotion, unapplied_records, unpromoted_values_notice
from nyl.engine.prepare.recorded_units import RecordedUnits
from nyl.engine.prepare.states import States, undeclared_warnings
from nyl.engine.prepare.units import analyzes_sources
from nyl.engine.prepare.validation import unused_path_warnings
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.removal.leaving import leaving_warning
from nyl.engine.removal.teardown_reports import planned_deletions, planned_rest
from nyl.engine.removal.teardown_warnings import (
    preview_warnings,
    rename_warnings,
    with_rename_fixes,
)
from nyl.engine.resolution.producers import UpstreamOutcome
from nyl.engine.resolution.source_checks import undone_hotfix
from nyl.engine.rules.ancestry import tip_warning, with_invalid_tip_fix
from nyl.engine.rules.conditions import former_incarnation_warnings
from nyl.engine.rules.decision import DecisionStatus
from nyl.engine.rules.kept_versions import kept_hotfix
from nyl.engine.rules.next_steps import RunOptions, redeploy_command, with_rename_step, with_run_options
from nyl.engine.rules.pauses import deferred
from nyl.engine.rules.permissions import Permission
from nyl.engine.rules.reviewed_plan import incarnation_digest
from nyl.engine.run.own_inputs import OwnInputs, own_inputs
from nyl.engine.run.standing_warnings import standing_warnings
from nyl.engine.run.survey import Survey, finish_survey, start_survey
from nyl.project.resources import Environment
from nyl.project.units import UnitAddress
from nyl.state.model.coordination import stored_location
from nyl.state.model.documents import StateRecord
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage.errors import NotInitialized

_WAITS = frozenset({Action.BLOCKED, Action.HELD, Action.AWAIT_APPROVAL, Action.TEARDOWN})
_RUNS = frozenset({Action.EXECUTE, Action.AWAIT_APPROVAL})
_Names = Mapping[str, frozenset[str]]


def plan(workspace: Workspace, request: PlanRequest) -> Report:
    """Plan the selected environments in parallel, each after its producers.

    Planning reads current receipts, so a consumer waits if an earlier plan would change its producer.
    """
    return Planner.open(workspace, request).report()


class Planner(Struct, dict=True):
    """Plans the environments of one invocation. `pull_request_plans` has the further steps for a pull request."""

    invocation: Invocation
    request: PlanRequest
    named: _Names | None = None
    explained: _Names | None = None
    assumed: AssumedPromotion | None = None
    """The promotion to the only selected environment."""
    part_without_state: Callable[[PreparedEnvironment], PreparedEnvironment] | None = None
    """Selects the units to plan in an environment that has no state. The default is all."""
    part_before_promotion: Callable[[str], Set[str] | None] | None = None
    """Selects the units to plan in a promoted environment, given its name. None stands for all."""
    preceding: dict[str, UpstreamOutcome] = {}
    forecasts: dict[UnitAddress, Forecast] = {}
    deployed: set[str] = field(default_factory=set)
    """The source commits of the environments' last runs."""
    uninitialized: set[str] = field(default_factory=set)

    @classmethod
    def open(cls, workspace: Workspace, request: PlanRequest) -> Self:
        """Select and render the environments. Raises errors that concern the whole selection."""
        workspace.listener(Step(None, "planning"))
        assumed = None
        if request.promotion is not None:
            from nyl.engine.promotion.promote import assume_promotion

            assumed = assume_promotion(workspace, request.promotion, request.selection)
        invocation = open_invocation(
            workspace,
            request.selection,
            request.source,
            concurrency=request.concurrency,
            promotions=assumed.snapshot.promotions if assumed else None,
        )
        named = units_by_environment(request.units, invocation.order)
        explained = units_by_environment(request.explain, invocation.order)
        return cls(invocation, request, named, explained, assumed)

    def report(self) -> Report:
        """Plan the environments, and add the warnings about the whole project."""
        invocation = self.invocation
        request = self.request
        with closing(invocation.sources):
            sections = self.sections()
        if request.fail_on_leaving:
            sections = tuple(_fail_on_leaving(section) for section in sections)
        removed = tuple(_removed_environment_warnings(invocation.states, self.deployed)) if request.preview else ()
        old_names = [warning.environment for warning in removed if warning.environment]
        sections = tuple(
            replace(section, diagnostics=tuple(with_rename_step(each, old_names) for each in section.diagnostics))
            for section in sections
        )
        return Report(ReportKind.PLAN, sections, (*removed, *_missing_unit_warnings(invocation, request)))

    def sections(self) -> tuple[EnvironmentReport, ...]:
        """Plan the environments, producers first."""
        invocation = self.invocation
        invocation.states.batch(invocation.order)
        return invocation.interleave({name: self._section(name) for name in invocation.order})

    def _section(self, name: str) -> Job[EnvironmentReport]:
        """Plan one environment. An error becomes its report."""
        try:
            prepared = self.invocation.prepare(name)
            survey = yield from self._survey(prepared)
        except NylError as error:
            self.preceding[name] = UpstreamOutcome.failed(name, error)
            return EnvironmentReport.failed(name, error)
        # The merge does not deploy a promoted environment, so the others are planned with its recorded outputs.
        if not _awaits_promotion(prepared):
            self.preceding[name] = UpstreamOutcome(_obstacles(name, survey))
        report = yield from self._report(name, survey)
        if unaffected := tuple(unit for unit in prepared.order if unit not in survey.prepared.units):
            # A reconcile would run these units, so the plan must not count as up to date.
            return replace(report, unaffected=unaffected, graph=prepared.graph, state_changes=True)
        return report

    def _survey(self, whole: PreparedEnvironment) -> Job[Survey]:
        name = whole.name
        only = self.named[name] if self.named is not None else None
        if only is not None:
            check_unit_names(name, only, whole.units)
        snapshot, notices = self._state(whole.environment)
        prepared = whole
        if name in self.uninitialized and self.part_without_state is not None and not _awaits_promotion(whole):
            prepared = self.part_without_state(whole)
        with self.invocation.open_slots() as slots:
            start = start_survey(self.invocation, prepared, snapshot, slots, planning=True)
            if len(self.invocation.order) > 1:
                yield from start.own.inputs.evaluate_in_job(prepared.units.values(), self.invocation.workers)
            reapplied = only if only is not None and self.request.reapply else frozenset[str]()
            survey = finish_survey(self.invocation, start, self.preceding, only, reapplied)
        if self.explained is not None:
            check_unit_names(name, self.explained[name], prepared.units.keys() | survey.snapshot.desired.keys())
        if survey.snapshot.environment_record is not None:
            self.deployed.add(survey.snapshot.environment_record.source_commit)
        warnings = [*notices, *survey.warnings, *survey.secret_warnings(reapplied)]
        warnings += _mistake_warnings(self.invocation.workspace, whole)
        if prepared.source.override is not None:
            store = self.invocation.states.store(prepared.environment)
            warnings += undone_hotfix(self.invocation.workspace, prepared, store, survey.snapshot)
        if records := unapplied_records(prepared, survey.snapshot):
            from nyl.engine.promotion.records import rejected_promotions

            warnings += rejected_promotions(self.invocation.states, records, survey.snapshot, Severity.WARNING)
        return replace(survey, warnings=tuple(warnings))

    def _state(self, environment: Environment) -> tuple[StateSnapshot | None, tuple[Diagnostic, ...]]:
        """Return the state to plan against, or None for the stored one, and the warnings about it."""
        if self.assumed:
            return self.assumed.snapshot, self.assumed.warnings
        if not self.request.preview:
            return None, ()
        return _state_or_empty(self.invocation.states, environment, self.uninitialized.add)

    def _report(self, name: str, survey: Survey) -> Job[EnvironmentReport]:
        prepared = survey.prepared
        commit = survey.prepared.source.commit
        only = self.named[name] if self.named is not None else None
        units = self._declared_units(survey, only)
        if only is None:
            units = _with_deletions(survey, units)
        unaffected = self._unaffected(prepared, units)
        units = tuple(row for row in units if row.unit not in unaffected)
        survey = replace(survey, leaving=tuple(entry for entry in survey.leaving if entry.unit not in unaffected))
        leaving = survey.leaving if only is None else ()
        units, plan_diagnostics = yield from self._with_driver_plans(survey, units)
        units = tuple(replace(row, moved_from=survey.ledger.moved_from(row.unit)) for row in units)
        declared = self.invocation.workspace.worktree.environments[name]
        diagnostics = (
            *prepared.upgrade_warnings((row.unit for row in units), survey.snapshot),
            *(() if self.request.promotion else unpromoted_values_notice(prepared, declared)),
            *survey.warnings,
            *_stop_warnings(survey, units),
            *self._leaving_diagnostics(name, survey, only),
            *_at_source(survey, survey.errors(only)),
            *standing_warnings(prepared, survey.resolutions, survey.ledger, units, _source_options(survey)),
            *plan_diagnostics,
            *credential_warnings(self.invocation, survey, units, plan_diagnostics),
            *(each for each in withheld_warnings(self.invocation, survey, units) if each not in plan_diagnostics),
        )
        pause = survey.pausing.before.pause
        if pause is not None and prepared.source.commit == pause.removed_commit:
            diagnostics = tuple(deferred(each, name) for each in diagnostics)
        return EnvironmentReport(
            name,
            tuple(self._explain(survey, row) for row in units),
            source=prepared.source.commit,
            desired=survey.snapshot.desired_commit or None,
            observed=survey.snapshot.observed_commit or None,
            leaving=leaving,
            diagnostics=with_rename_fixes(survey.ledger, leaving, with_invalid_tip_fix(name, diagnostics)),
            exit_hints=self._exits(units),
            tree=self.invocation.workspace.objects.resolve(commit, "^{tree}"),
            graph=prepared.graph,
            unmet_attestations=self._has_unmet_attestations(survey, units),
            state_changes=survey.writes_state(only, self.invocation.workspace),
            project=project_digest(self.invocation.workspace),
            is_new=name in self.uninitialized,
            promoted_instead_of_head=bool(prepared.source.promotion) and commit != self.invocation.workspace.head,
            bypasses_promotion=bool(prepared.source.override and prepared.environment.source.promotion_path),
            is_rollback=prepared.source.is_promoted_rollback or survey.pausing.is_rollback,
            assumes=self.assumed.command if self.assumed else None,
            redeploy=redeploy_command(prepared.environment, survey.snapshot),
            shipments=self._shipments(survey, units),
            pause=pause,
            hotfix=kept_hotfix(prepared.environment, survey.pausing.before.override),
            replaces=survey.pausing.before.commit if prepared.source.override else None,
            unaffected=unaffected,
            awaits_promotion=_awaits_promotion(prepared),
            has_source_override=prepared.source.override is not None,
        )

    def _unaffected(self, prepared: PreparedEnvironment, units: Iterable[UnitReport]) -> tuple[str, ...]:
        """Return the units of a promoted environment whose work, if any, comes from earlier merges."""
        if self.part_before_promotion is None or not _awaits_promotion(prepared):
            return ()
        selected = self.part_before_promotion(prepared.name)
        if selected is None:
            return ()
        return tuple(row.unit for row in units if row.unit not in selected)

    def _declared_units(self, survey: Survey, only: frozenset[str] | None) -> tuple[UnitReport, ...]:
        prepared = survey.prepared
        own = own_inputs(self.invocation, prepared, None, survey.promotions)
        units = (
            plan_verdict(prepared.units[unit], survey.resolutions[unit], survey.ledger, prepared.source.commit)
            for unit in prepared.order
            if only is None or unit in only
        )
        return tuple(_with_inputs(own, survey, row) if row.verdict in _RUNS else row for row in units)

    def _shipments(self, survey: Survey, units: tuple[UnitReport, ...]) -> tuple[Shipment, ...]:
        """List the commits for a chosen version, and in a Markdown report of a deployment."""
        request = self.request
        source = survey.prepared.source
        is_wanted = request.promotion or source.override or request.explains_all
        has_changes = any(row.verdict not in (Action.NONE, Action.HELD) or row.moved_from for row in units)
        if not (is_wanted and has_changes) or request.source.proposal or source.snapshot:
            return ()
        from nyl.engine.resolution.shipments import source_shipments

        store = self.invocation.states.store(survey.prepared.environment)
        own = tuple(source_shipments(self.invocation.workspace, store, survey.snapshot, source.commit))
        of_values = self.assumed.value_shipments if self.assumed else ()
        listed = {(each.old_commit, each.new_commit) for each in own}
        return (*own, *(each for each in of_values if (each.old_commit, each.new_commit) not in listed))

    def _with_driver_plans(
        self, survey: Survey, units: tuple[UnitReport, ...]
    ) -> Job[tuple[tuple[UnitReport, ...], tuple[Diagnostic, ...]]]:
        name = survey.prepared.name
        workspace = self.invocation.workspace
        repository = self.invocation.states.store(survey.prepared.environment).access.repository
        recorded = RecordedUnits(workspace, name, repository)
        leaving = plannable_teardowns(recorded, survey.deletions, units, preview=self.request.preview)
        wanted = {**plannable_executions(survey, units), **leaving}
        plans = yield from collect_driver_plans(self.invocation, recorded, wanted)
        rows = {row.unit: plans.shown(row, _permission(survey, row)) for row in units}
        # A copy hides the work that awaits a promotion from the other environments.
        forecasts = dict(self.forecasts) if _awaits_promotion(survey.prepared) else self.forecasts
        previews = Forecaster(self.invocation, survey, forecasts, rows)
        previews.mark(plans)
        if self.request.preview:
            yield from previews.collect(recorded)
        elif self.request.plans_waiting:
            yield from previews.try_collect(recorded)
        return tuple(previews.rows.values()), (*plans.diagnostics, *previews.warnings)

    def _leaving_diagnostics(self, name: str, survey: Survey, only: frozenset[str] | None) -> tuple[Diagnostic, ...]:
        if not survey.leaving or only is not None:
            return ()
        return (
            *rename_warnings(survey.ledger, survey.leaving),
            *preview_warnings(name, survey.deletions),
            leaving_warning(name, survey.leaving, survey.snapshot.desired),
        )

    def _has_unmet_attestations(self, survey: Survey, units: tuple[UnitReport, ...]) -> bool:
        """A workflow skips an environment that is up to date, and would deploy the next stage despite a failed test."""
        if any(survey.resolutions[row.unit].awaits_recheck for row in units if row.unit in survey.resolutions):
            return True
        fails = self.invocation.workspace.config.orchestration.fail_on_failed_attestation
        return fails and bool(survey.attestations.failures(units))

    def _exits(self, units: tuple[UnitReport, ...]) -> tuple[Exit, ...]:
        counted = _WAITS | {Action.EXECUTE} if self.request.detailed_exitcode else _WAITS
        moves = self.request.detailed_exitcode and any(row.moved_from for row in units)
        return (Exit.WAITING,) if moves or any(row.verdict in counted for row in units) else ()

    def _explain(self, survey: Survey, unit: UnitReport) -> UnitReport:
        name = survey.prepared.name
        checked = survey.prepared.units.get(unit.unit)
        named = self.explained is not None and unit.unit in self.explained[name]
        if unit.may_run or not (named or (self.request.explains_all and _has_changed(survey, unit))):
            return unit
        if checked is None:
            return replace(unit, explanation=OUTSIDE)
        return replace(unit, explanation=explain(checked, survey.resolutions[unit.unit], survey.ledger))


def _awaits_promotion(prepared: PreparedEnvironment) -> bool:
    return prepared.source.proposal is not None and prepared.environment.source.promotion_path is not None


def _mistake_warnings(workspace: Workspace, prepared: PreparedEnvironment) -> Iterator[Diagnostic]:
    yield from unused_path_warnings(workspace.worktree, prepared.name)
    if workspace.config.secrets.uses_sops:
        from nyl.engine.prepare.secrets_checks import prepared_sops_warnings

        # A commit under review brings its own file.
        commit = prepared.source.commit if prepared.source.is_proposal else workspace.updated_merge
        yield from prepared_sops_warnings(workspace, prepared, commit)


def _obstacles(name: str, survey: Survey) -> dict[str, str]:
    obstacles: dict[str, str] = {}
    for unit, resolution in survey.resolutions.items():
        reason = resolution.decision.reason
        if resolution.status is DecisionStatus.READY:
            obstacles[unit] = Clauses(Awaited(f"{name}/{unit}", f"would change: {reason}"))
        elif not resolution.decision.readable:
            obstacles[unit] = Sentence(f"{name}/{unit} is {resolution.status.value}", reason and ": ", reason)
    return obstacles


def _state_or_empty(
    states: States, environment: Environment, on_uninitialized: Callable[[str], None] | None = None
) -> tuple[StateSnapshot, tuple[Diagnostic, ...]]:
    """Read an environment's state, or return an empty one and a warning if it is missing."""
    store = states.store(environment)
    name = environment.name
    try:
        snapshot = store.read(cached=True)
    except NylError as error:
        if error.diagnostic.code is not Code.STATE_MISSING:
            raise
        if on_uninitialized and isinstance(error, NotInitialized):
            on_uninitialized(name)
        message = f"{error.diagnostic.message} This preview assumes no unit has run. Terraform's state is not affected."
        record = StateRecord(name, states.workspace.clock.now(), "", stored_location(environment.state))
        warning = replace(error.diagnostic, message=message, severity=Severity.WARNING)
        return StateSnapshot(name, "", "", record), (warning,)
    store.check_project(snapshot)
    return snapshot, ()


def _with_inputs(own: OwnInputs, survey: Survey, row: UnitReport) -> UnitReport:
    """Add the digests with which `reconcile --plan` recognizes a planned unit.

    A fingerprint also depends on producers, so only the execution key identifies the inputs of a unit that has one.
    """
    unit = own.prepared.units[row.unit]
    files = own.digest(unit, None) if unit.references and not own.has_fingerprint(unit) else None
    values = own.fingerprint_values(unit, survey.resolutions[row.unit].references)
    return replace(row, inputs_digest=digest(own.promotions.spec(unit)), own_inputs_digest=files, input_values=values)


def _with_deletions(survey: Survey, units: tuple[UnitReport, ...]) -> tuple[UnitReport, ...]:
    """List the units to delete first, each with the digest of its incarnation."""
    deleted = planned_deletions(survey.deletions, {entry.unit: entry for entry in survey.leaving})
    documents = survey.deletions.record.documents
    bound = (replace(row, inputs_digest=incarnation_digest(documents[unit])) for unit, row in deleted.items())
    kept = (row for row in units if row.unit not in deleted)
    return (*bound, *kept, *planned_rest(survey.deletions).values())


def _permission(survey: Survey, row: UnitReport) -> Permission | None:
    return survey.resolutions[row.unit].decision.limit if row.verdict in _RUNS else None


def _stop_warnings(survey: Survey, units: tuple[UnitReport, ...]) -> tuple[Diagnostic, ...]:
    """Give the next step for each unit that an approval of this plan would not start."""
    name = survey.prepared.name
    superseded = [
        tip_warning(name, Sentence(f"unit {row.unit} will not run: ", row.stop.text), row.unit)
        for row in units
        if row.stop and row.stop.cause is Cause.NEWER_COMMIT
    ]
    stuck = [row for row in units if row.verdict in (Action.BLOCKED, Action.HELD)]
    restored = [row.unit for row in stuck if survey.deletions.overrides_declaration(row.unit)]
    conditions = condition_warnings(name, stuck, restored, survey.prepared.declared_source)
    warnings = (*conditions, *former_incarnation_warnings(name, stuck))
    return (*superseded, *_at_source(survey, warnings))


def _at_source(survey: Survey, diagnostics: Iterable[Diagnostic]) -> tuple[Diagnostic, ...]:
    return with_run_options(diagnostics, survey.prepared.name, _source_options(survey))


def _source_options(survey: Survey) -> RunOptions:
    source = survey.prepared.source
    return RunOptions(source.override, bool(source.worktree), no_destroy=source.is_promoted_rollback)


def _has_changed(survey: Survey, unit: UnitReport) -> bool:
    """Return whether a unit would run and has a previous receipt to compare with."""
    observed = survey.ledger.observed_of(unit.unit)
    return unit.verdict in _RUNS and observed is not None and observed.receipt is not None


def _fail_on_leaving(section: EnvironmentReport) -> EnvironmentReport:
    return replace(section, exit_hints=(*section.exit_hints, Exit.ERROR)) if section.leaving else section


def _removed_environment_warnings(states: States, deployed: Iterable[str]) -> Iterator[Diagnostic]:
    """Warn about environments that have recorded units but no declaration.

    A state outside the default refs is found only if HEAD's parent or a `deployed` commit in this clone declares it.
    """
    workspace = states.workspace
    locations = {}
    with suppress(NylError):  # the environments' own plans report an unavailable remote
        locations = states.undeclared_locations()
    for commit in filter(None, map(workspace.objects.resolve, (*sorted(deployed), "HEAD^"))):
        with suppress(NylError):
            locations |= {name: before.state for name, before in workspace.project_at(commit).environments.items()}
    declared = workspace.worktree.environments
    yield from undeclared_warnings(states, {name: each for name, each in locations.items() if name not in declared})


def _missing_unit_warnings(invocation: Invocation, request: PlanRequest) -> Iterator[Diagnostic]:
    """Report the directories without a unit in the commit under review, whatever the environments run."""
    workspace = invocation.workspace
    proposal = request.source.proposal
    units = [unit for each in invocation.rendered.values() for unit in each.rendering.units.values()]
    if not analyzes_sources(units, workspace.driver_of):
        return
    from nyl.engine.discovery.missing_units import missing_unit_warnings

    if commit := invocation.snapshot_commit or (proposal.commit if proposal else workspace.head):
        tree = workspace.content(commit).source_tree(workspace.objects, workspace.cache)
        yield from missing_unit_warnings(workspace, workspace.partial_project_at(commit), tree, units)
