"""`nyl plan --teardown`: a dry run of `nyl teardown`."""

import shlex
from collections.abc import Sequence
from contextlib import closing

from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit
from nyl.core.process.cancellation import Job
from nyl.core.sentences import command
from nyl.core.structs import replace
from nyl.engine.execution.agenda import RunOutcome
from nyl.engine.execution.records import RunFacts
from nyl.engine.model.events import Step
from nyl.engine.model.requests import (
    Selection,
    units_by_environment,
)
from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, UnitReport
from nyl.engine.planning.driver_plans import (
    collect_driver_plans,
    plannable_teardowns,
)
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.recorded_units import RecordedUnits
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.states import selected_environments
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.removal.teardown_reports import planned_deletions
from nyl.engine.removal.teardown_requests import apply_protections, request_teardown, requested_units
from nyl.engine.removal.teardown_warnings import (
    request_warnings,
    waiting_warnings,
    without_refused,
)
from nyl.engine.removal.teardowns import lifecycle_work
from nyl.engine.resolution.dead_runs import load_ledger
from nyl.engine.rules.next_steps import redeploy_command
from nyl.engine.rules.teardown import (
    Permissions,
    TeardownIntent,
    owned_kinds,
    queued_deletions,
    rejected_teardowns,
)
from nyl.project.resources import Enforcement, Environment
from nyl.state.model.documents import TeardownRequested


def plan_teardown(
    workspace: Workspace,
    selection: Selection,
    concurrency: int | None = None,
    units: Sequence[str] = (),
    source: str | None = None,
) -> Report:
    """Preview `nyl teardown` of `units`, or else of all, consumers first.

    `concurrency` overrides nyl.toml, and `source` the revision whose files the teardowns use.
    """
    workspace.listener(Step(None, "planning"))
    invocation = Invocation.unrendered(workspace, concurrency=concurrency)
    selected = selected_environments(workspace, selection)
    named = units_by_environment(units, [environment.name for environment in selected]) or {}
    jobs = {each.name: _section(invocation, each, named.get(each.name), source) for each in selected}
    with closing(invocation.sources):
        return Report(ReportKind.PLAN, invocation.interleave(jobs))


def _stops_teardown(row: UnitReport) -> bool:
    return row.verdict is Action.HELD or any(result.fails(Enforcement.APPROVAL) for result in row.policies)


def _section(
    invocation: Invocation, environment: Environment, named: frozenset[str] | None, revision: str | None
) -> Job[EnvironmentReport]:
    try:
        return (yield from _plan_environment(invocation, environment, named, revision))
    except NylError as error:
        return EnvironmentReport.failed(environment.name, error)


def _plan_environment(
    invocation: Invocation, environment: Environment, named: frozenset[str] | None, revision: str | None
) -> Job[EnvironmentReport]:
    workspace = invocation.workspace
    store = invocation.states.store(environment)
    name = environment.name
    snapshot = store.read()
    now = workspace.clock.now()
    store.check_project(snapshot)
    ledger = load_ledger(store, snapshot, {}, now)
    record = snapshot.environment_record
    source = record.source_commit if record else None
    facts = RunFacts.dry_run(name, Source(source or ""), snapshot.desired_commit)
    lifecycle = lifecycle_work(invocation.states, facts, Permissions(), owned_kinds(ledger.recorded))
    recorded = RecordedUnits(workspace, name, store.access.repository, revision)
    if named is None:
        intent = TeardownIntent(TeardownRequested("`nyl teardown --all`", now, "decommission"), everything=True)
    else:
        intent = TeardownIntent(TeardownRequested("`nyl teardown`", now, "teardown"))
    requested = requested_units(ledger, named)
    apply_protections(lifecycle, ledger, environment, recorded, intent)
    request_teardown(lifecycle, ledger, requested, intent)
    forced = tuple(request_warnings(ledger, named or frozenset()))
    lifecycle.agenda(ledger, named).preview()
    deletions = lifecycle.deletions(ledger, RunOutcome())
    units = tuple(row for unit, row in planned_deletions(deletions, {}).items() if named is None or unit in named)
    in_turn = queued_deletions(deletions.record.decisions)
    request = command(
        "teardown", name, all=named is None, unit=sorted(named or ()), source=revision and shlex.quote(revision)
    )
    waits = tuple(warning for warning in waiting_warnings(name, deletions, request) if warning.unit not in in_turn)
    plans = yield from collect_driver_plans(invocation, recorded, plannable_teardowns(recorded, deletions, units))
    units = tuple(plans.shown(row) for row in units)
    denied = [row.unit for row in units if any(result.fails(Enforcement.DENY) for result in row.policies)]
    refused = rejected_teardowns(deletions.record.decisions, denied)
    if override := recorded.source_commit:
        units = tuple(replace(row, teardown_commit=override) for row in units)
    return EnvironmentReport(
        name,
        units,
        source=source,
        desired=snapshot.desired_commit,
        observed=snapshot.observed_commit,
        diagnostics=(*without_refused(forced, refused), *waits, *plans.diagnostics),
        exit_hints=(Exit.WAITING,) if any(map(_stops_teardown, units)) else (),
        redeploy=redeploy_command(environment, snapshot),
    )
