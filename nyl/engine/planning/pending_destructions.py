"""Find the destructions in a pull request's changed units that its base branch plans too.

Only a unit that would lose data is planned at the base, and its tool runs only if the unit has work there. If that
plan fails, all destructions count as the pull request's own, because it may be the fix.
"""

from collections.abc import Mapping, Sequence, Set
from contextlib import closing, suppress

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.requests import PlanRequest, Selection
from nyl.engine.model.results import Action, EnvironmentReport, PendingDestructions, Report, UnitReport
from nyl.engine.planning.affected_units import units_to_plan
from nyl.engine.planning.base_branch import prepare_proposal, units_with_changed_secrets
from nyl.engine.planning.planner import Planner
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.lost_resources import lost_resources
from nyl.project.units import TERRAFORM_KINDS, UnitAddress
from nyl.units.outcomes import ResourceAction, ResourceChange
from nyl.units.terraform.replacements import resource_type, routine_types, with_routine

_Plans = Mapping[UnitAddress, UnitReport]


def with_pending_destructions(workspace: Workspace, report: Report, base: str, concurrency: int | None) -> Report:
    """Set `pending` for the units of a report that `with_base_work` has compared with commit `base`."""
    # Without a state, nothing waits.
    compared = [section for section in report.environments if section.base_source and not section.is_new]
    if not any(_loses_data(row) for section in compared for row in section.units):
        return report
    invocation = Invocation.unrendered(workspace, concurrency=concurrency)
    with closing(invocation.sources), suppress(NylError):
        plans = _plans_at_base(invocation, compared, base)
        return replace(report, environments=tuple(_marked(invocation, each, plans) for each in report.environments))
    return report


def shared_destructions(
    proposed: Sequence[ResourceChange], at_base: Sequence[ResourceChange]
) -> tuple[ResourceChange, ...]:
    """Return the proposed changes that can lose data, and that the base's plan has too."""
    # The objects that a failed apply left behind must not make its fix wait.
    waiting = {change for change in lost_resources(at_base) if not change.leftover}
    # A plan does not list a moved resource's old address, so its type has to identify it.
    moved = {change.address for change in proposed if change.action is ResourceAction.MOVE}
    unmatched = {(resource_type(change.address), change.action) for change in waiting.difference(proposed)}
    shared = []
    for change in lost_resources(proposed):
        is_renamed = change.address in moved and (resource_type(change.address), change.action) in unmatched
        if change in waiting or is_renamed:
            shared.append(change)
    return tuple(shared)


def _loses_data(row: UnitReport) -> bool:
    """Return whether the pull request changes a unit, and `--no-destroy` would stop its plan."""
    if row.on_base or row.is_uncompared or row.verdict is Action.TEARDOWN:
        return False
    return row.kind in TERRAFORM_KINDS and bool(lost_resources(row.resources or ()))


def _plans_at_base(invocation: Invocation, sections: Sequence[EnvironmentReport], base: str) -> _Plans:
    """Return the base's plan for each unit that loses data, by its address in the pull request. Raises NylError."""
    workspace = invocation.workspace
    versions = {}
    old_addresses = {}
    for section in sections:
        name = section.environment
        old = versions[name] = prepare_proposal(workspace, invocation.sources, name, str(section.base_source))
        # The base's plan would get the pull request's secrets, and appear to cause their effect.
        plannable = old.units.keys() - units_with_changed_secrets(workspace, old, base)
        for row in filter(_loses_data, section.units):
            if row.unit in plannable:
                old_addresses[UnitAddress(row.unit, name)] = UnitAddress(row.unit, name)
            elif row.moved_from is not None and row.moved_from in plannable:
                old_addresses[UnitAddress(row.unit, name)] = UnitAddress(row.moved_from, name)
    plans = _plan_with_producers(invocation, versions, set(old_addresses.values()))
    return {new: plans[old] for new, old in old_addresses.items() if old in plans}


def _plan_with_producers(
    invocation: Invocation, versions: Mapping[str, PreparedEnvironment], units: Set[UnitAddress]
) -> _Plans:
    """Plan those units that may run, with their producers, whose pending work can cause a destruction."""
    producers = {}
    for name, prepared in versions.items():
        for unit in prepared.order:
            required = prepared.units[unit].required
            producers[UnitAddress(unit, name)] = {UnitAddress(each.unit, each.environment or name) for each in required}
    planned = units_to_plan(producers, changed=frozenset(), always=units)
    named = {name: frozenset(each.unit for each in planned if each.environment == name) for name in versions}
    order = tuple(name for name in versions if named[name])
    invocation = replace(
        invocation,
        order=order,
        rendered={name: versions[name].rendered for name in order},
        producers={name: _environments_read(versions[name]) & set(order[:index]) for index, name in enumerate(order)},
        checks_policies=False,
    )
    planner = Planner(invocation, PlanRequest(Selection(order), preview=True), named)
    rows = {UnitAddress(row.unit, section.environment): row for section in planner.sections() for row in section.units}
    # A unit that waits for a producer has a key only in its forecast.
    forecasts = planner.forecasts
    return {unit: replace(row, execution_key=forecasts[unit].key) for unit, row in rows.items() if unit in forecasts}


def _environments_read(prepared: PreparedEnvironment) -> frozenset[str]:
    return frozenset(str(each.environment) for unit in prepared.units.values() for each in unit.foreign)


def _marked(invocation: Invocation, section: EnvironmentReport, plans: _Plans) -> EnvironmentReport:
    units = []
    for row in section.units:
        old = plans.get(UnitAddress(row.unit, section.environment))
        if old is not None and old.resources:
            proposed = _as_merged(invocation, section, row)
            if shared := shared_destructions(proposed, old.resources):
                pending = PendingDestructions(shared, str(section.base_source), section.observed, old.execution_key)
                row = replace(row, pending=pending)
        units.append(row)
    return replace(section, units=tuple(units))


def _as_merged(invocation: Invocation, section: EnvironmentReport, row: UnitReport) -> tuple[ResourceChange, ...]:
    """Restore the marks that `with_added_types` removed. A replacement that becomes routine will not keep waiting."""
    new = prepare_proposal(invocation.workspace, invocation.sources, section.environment, str(section.source))
    return with_routine(row.resources or (), routine_types(new.units[row.unit].rendered.spec))
