"""`nyl plan --teardown`: a dry run of `nyl teardown`.

For `nyl plan --teardown -e dev --unit db`, `_plan_environment` takes these steps:

1. It loads the state of `dev` into a ledger, which is never written back.
2. It adds the same request for `db` that `nyl teardown` would record.
3. `DeletionCoordinator` decides, as in a run, whether the teardown could start.
4. The driver plans the teardown from the recorded spec and files of `db`, and the result becomes a *row* in the report.

Each environment is a `Job`: a generator that yields while it waits for a driver, so that others can continue.
"""

import shlex
from collections.abc import Sequence
from contextlib import closing

from nyl.core.clock import Instant
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.exits import Exit
from nyl.core.process.workers import Job
from nyl.core.sentences import command
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.agenda import RunOutcome
from nyl.engine.execution.scheduling.records import RunFacts
from nyl.engine.model.events import Step
from nyl.engine.model.requests import Selection
from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, UnitReport
from nyl.engine.model.selectors import units_by_environment
from nyl.engine.planning.driver_plans import collect_driver_plans
from nyl.engine.planning.plannables import plannable_teardowns
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.history.recorded_units import RecordedUnits
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import selected_environments
from nyl.engine.removal.reports import forced_teardowns
from nyl.engine.removal.reports.planned_deletions import planned_deletions
from nyl.engine.removal.reports.teardown_warnings import leaving_unit_warnings
from nyl.engine.removal.teardowns import requests as teardown_requests
from nyl.engine.removal.teardowns.coordinator import DeletionCoordinator
from nyl.engine.removal.teardowns.deletions import DeletionResults
from nyl.engine.resolution.ledger_loading import load_ledger
from nyl.engine.rules.advice.repeat_commands import redeploy_command
from nyl.engine.rules.removal.requested_teardowns import TeardownOptions, rejected_teardowns, skipped_teardowns
from nyl.engine.rules.removal.teardown import TeardownPermissions, queued_deletions
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.resources import Enforcement, Environment
from nyl.state.model.documents import TeardownRequested

_NO_PERMISSIONS = TeardownPermissions()


def plan_teardown(
    workspace: Workspace,
    selection: Selection,
    concurrency: int | None = None,
    units: Sequence[str] = (),
    source: str | None = None,
    permissions: TeardownPermissions = _NO_PERMISSIONS,
) -> Report:
    """Plan the teardown of `units`, or else of all, consumers first.

    `concurrency` overrides the setting in nyl.toml. `source` is a revision whose files the teardowns use instead of the
    recorded ones. `permissions` are the --allow-* options of the `nyl teardown` that is about to run.
    """
    workspace.listener(Step(None, "planning"))
    invocation = Invocation.unrendered(workspace, concurrency=concurrency)
    selected = selected_environments(workspace, selection)
    named_by_environment = units_by_environment(units, [environment.name for environment in selected]) or {}
    jobs = {
        each.name: _plan_or_report_error(invocation, each, named_by_environment.get(each.name), source, permissions)
        for each in selected
    }
    with closing(invocation.sources):
        return Report(ReportKind.PLAN, invocation.interleave(jobs))


def _plan_or_report_error(
    invocation: Invocation,
    environment: Environment,
    named: frozenset[str] | None,
    revision: str | None,
    permissions: TeardownPermissions,
) -> Job[EnvironmentReport]:
    """Plan one environment. An error becomes its report, so that the others are still planned."""
    try:
        return (yield from _plan_environment(invocation, environment, named, revision, permissions))
    except NylError as error:
        return EnvironmentReport.failed(environment.name, error)


def _plan_environment(
    invocation: Invocation,
    environment: Environment,
    named: frozenset[str] | None,
    revision: str | None,
    permissions: TeardownPermissions,
) -> Job[EnvironmentReport]:
    """Plan the teardown of the `named` units, or of all for None. Raises NylError where `nyl teardown` would."""
    # 1. Load the state.
    workspace = invocation.workspace
    store = invocation.states.store(environment)
    snapshot = store.read()
    store.check_project(snapshot)
    ledger = load_ledger(store, snapshot, units={}, now=workspace.clock.now())
    recorded_units = RecordedUnits(workspace, environment.name, store.access.repository, revision)

    # 2. Add the request.
    options = _request_options(named, workspace.clock.now())
    units = teardown_requests.requested_units(ledger, named)
    facts = _dry_run_facts(environment.name, ledger)
    removals = teardown_requests.findings_for_request(facts, ledger, environment, recorded_units, options)
    ledger.apply(teardown_requests.decide_requests(removals, ledger, units, options))
    # `--unit db` destroys `db` even if it has `deletionPolicy: Retain`. If `db` will be created again, its consumers do
    # not prevent the teardown either. Both cases get a warning.
    forced_teardown_warnings = tuple(forced_teardowns.warnings_for_named_units(ledger, named or frozenset()))

    # 3. Decide whether each teardown could start. The outcome is empty, because nothing has run.
    checks = teardown_requests.checks_for_request(invocation.states, environment, ledger, permissions, runner=None)
    coordinator = DeletionCoordinator(removals, checks, ledger, only=named)
    coordinator.dry_run()
    deletions = coordinator.deletions(RunOutcome())
    wait_warnings = _wait_warnings(environment.name, deletions, named, revision)

    # 4. Make a row from each decision. `leaving` would explain why the source no longer selects a unit, which does not
    # apply to a request. `shown` then adds the driver's plan, or its error, to the row.
    rows = [row for row in planned_deletions(deletions, leaving={}).values() if named is None or row.unit in named]
    skipped = skipped_teardowns(deletions.record.decisions)
    rows = [replace(row, verdict=Action.BLOCKED) if row.unit in skipped else row for row in rows]
    units_to_plan = plannable_teardowns(recorded_units, deletions, rows)
    driver_plans = yield from collect_driver_plans(invocation, recorded_units, units_to_plan)
    rows = [driver_plans.with_plan(row) for row in rows]
    is_waiting = any(row.unit in skipped or _is_held_or_needs_waiver(row) for row in rows)
    if recorded_units.source_commit:  # --source was given
        rows = [replace(row, teardown_commit=recorded_units.source_commit) for row in rows]

    # A teardown that cannot start destroys nothing, so `without_rejected` drops its warning from step 2.
    denied_by_policy = [row.unit for row in rows if driver_plans.is_denied(row.unit)]
    cannot_start = rejected_teardowns(deletions.record.decisions, denied_by_policy)
    return EnvironmentReport(
        environment.name,
        tuple(rows),
        source=facts.source_commit or None,
        desired=snapshot.desired_commit,
        observed=snapshot.observed_commit,
        diagnostics=(
            *forced_teardowns.without_rejected(forced_teardown_warnings, cannot_start),
            *wait_warnings,
            *driver_plans.diagnostics,
        ),
        exit_hints=(Exit.WAITING,) if is_waiting else (),
        redeploy=redeploy_command(environment, snapshot),
    )


def _request_options(named: frozenset[str] | None, now: Instant) -> TeardownOptions:
    if named is None:
        request = TeardownRequested(by="`nyl teardown --all`", at=now, reason="decommission")
        return TeardownOptions(request, everything=True)
    return TeardownOptions(TeardownRequested(by="`nyl teardown`", at=now, reason="teardown"))


def _dry_run_facts(environment: str, ledger: Ledger) -> RunFacts:
    record = ledger.snapshot.environment_record
    deployed_source = Source(record.source_commit if record else "")
    return RunFacts.dry_run(environment, deployed_source, ledger.snapshot.desired_commit)


def _wait_warnings(
    environment: str, deletions: DeletionResults, named: frozenset[str] | None, revision: str | None
) -> list[Diagnostic]:
    """Warn about the teardowns that would wait, unless they only wait for an earlier teardown of the same command."""
    quoted_revision = revision and shlex.quote(revision)
    teardown = command("teardown", environment, all=named is None, unit=sorted(named or ()), source=quoted_revision)
    queued = queued_deletions(deletions.record.decisions)
    return [
        warning for warning in leaving_unit_warnings(environment, deletions, teardown) if warning.unit not in queued
    ]


def _is_held_or_needs_waiver(row: UnitReport) -> bool:
    """Return whether a unit is held, or fails a policy with `enforcement: approval`, which a person must waive."""
    return row.verdict is Action.HELD or any(result.fails(Enforcement.APPROVAL) for result in row.policies)
