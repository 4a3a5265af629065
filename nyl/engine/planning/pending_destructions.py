"""Find the destructions in a pull request's changed units that its base branch plans too.

Merging a pull request approves the destructions that it causes, and any other destruction waits for approval. Suppose
that an earlier merge left the replacement of a disk waiting, and a pull request adds a tag in the same unit. The unit's
work is then the pull request's own, but the merge must not approve the replacement, which stays `pending`.

`with_pending_destructions` therefore plans each unit that would lose data again, at the base. This runs no tool for a
unit that is current there. `shared_destructions` then compares the two plans. If the base's plan fails, all the unit's
destructions count as the pull request's own, because it may be the fix.
"""

from collections.abc import Mapping, Sequence, Set
from contextlib import closing, suppress

from nyl.core.diagnostics import NylError
from nyl.core.masking import MASK
from nyl.core.structs import replace
from nyl.engine.model.requests import PlanRequest, Selection
from nyl.engine.model.results import Action, EnvironmentReport, PendingDestructions, Report, UnitReport
from nyl.engine.planning.affected_units import required_producers, units_to_plan
from nyl.engine.planning.base_branch import prepare_at_commit, units_with_changed_secrets
from nyl.engine.planning.planner import Planner
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.lost_resources import data_losses, lost_resources
from nyl.project.units import UnitAddress
from nyl.units.outcomes import ResourceAction, ResourceChange
from nyl.units.terraform.replacements import resource_type, routine_types, with_routine

_Plans = Mapping[UnitAddress, UnitReport]


def with_pending_destructions(workspace: Workspace, report: Report, base: str, concurrency: int | None) -> Report:
    """Set `pending` for the units of a report in which `base_work.py` has marked the work of commit `base`.

    That module also sets each environment's `base_source`: the commit that the base branch deploys there. It is `base`,
    unless the environment is pinned, for example.
    """
    # Without a state, nothing waits.
    compared = [section for section in report.environments if section.base_source and not section.is_new]
    if not any(_has_own_data_loss(row) for section in compared for row in section.units):
        return report
    invocation = Invocation.unrendered(workspace, concurrency=concurrency)
    with closing(invocation.sources), suppress(NylError):
        plans = _plans_at_base(invocation, compared, base)
        return replace(report, environments=tuple(_marked(invocation, each, plans) for each in report.environments))
    return report  # After an error, such as an invalid base, nothing is pending in any environment.


def shared_destructions(
    proposed: Sequence[ResourceChange], at_base: Sequence[ResourceChange]
) -> tuple[ResourceChange, ...]:
    """Return the proposed changes that can lose data, and that the base's plan has too.

    Changes match by address and action. If the address may differ between the plans, type and action are enough:

    * A plan does not list a moved resource's old address. After a move from `disk.a` to `disk.b`, a proposed
      `replace disk.b` matches the base's `replace disk.a`.
    * An address with a secret is masked, as in `db["***"]`, and perhaps in only one of the two plans. That also applies
      if the mask has a suffix that tells secrets apart.
    """
    # The objects that a failed apply left behind must not make its fix wait.
    waiting = {change for change in lost_resources(at_base) if not change.leftover}
    moved = {change.address for change in proposed if change.action is ResourceAction.MOVE}
    # Only a waiting change without an exact match can match by type.
    unmatched = {_type_and_action(change) for change in waiting.difference(proposed)}
    masked_at_base = {_type_and_action(change) for change in waiting if MASK in change.address}

    def matches_by_type(change: ResourceChange) -> bool:
        if _type_and_action(change) not in unmatched:
            return False
        is_masked = MASK in change.address or _type_and_action(change) in masked_at_base
        return is_masked or change.address in moved

    return tuple(change for change in lost_resources(proposed) if change in waiting or matches_by_type(change))


def _type_and_action(change: ResourceChange) -> tuple[str, ResourceAction]:
    return resource_type(change.address), change.action


def _has_own_data_loss(row: UnitReport) -> bool:
    """Return whether the pull request changes a unit, and the unit's execution would lose data.

    Teardowns are not considered. Neither is a unit whose work is all the base's, or that could not be compared.
    """
    if row.on_base or row.is_uncompared or row.verdict is Action.TEARDOWN:
        return False
    return bool(data_losses(row.kind, row.resources or ()))


def _plans_at_base(invocation: Invocation, sections: Sequence[EnvironmentReport], base: str) -> _Plans:
    """Return the base's plan for each unit that loses data, by its address in the pull request. Raises NylError."""
    workspace = invocation.workspace
    at_base = {}
    address_at_base = {}
    for section in sections:
        name = section.environment
        old = prepare_at_commit(workspace, invocation.sources, name, str(section.base_source))
        at_base[name] = old
        # The base's plan would get the pull request's secrets, and appear to cause their effect.
        comparable = old.units.keys() - units_with_changed_secrets(workspace, old, base)
        for row in filter(_has_own_data_loss, section.units):
            address = UnitAddress(row.unit, name)
            if row.unit in comparable:
                address_at_base[address] = address
            elif row.moved_from is not None and row.moved_from in comparable:
                address_at_base[address] = UnitAddress(row.moved_from, name)
    plans = _plan_with_producers(invocation, at_base, set(address_at_base.values()))
    return {address: plans[former] for address, former in address_at_base.items() if former in plans}


def _plan_with_producers(
    invocation: Invocation, at_base: Mapping[str, PreparedEnvironment], units: Set[UnitAddress]
) -> _Plans:
    """Plan `units` at the base, with their producers, whose pending work can cause a destruction."""
    producers: dict[UnitAddress, Set[UnitAddress]] = {}
    for prepared in at_base.values():
        producers |= required_producers(prepared)
    to_plan = units_to_plan(producers, changed=frozenset(), always=units)
    units_by_environment = {
        name: frozenset(each.unit for each in to_plan if each.environment == name) for name in at_base
    }
    base_invocation = _invocation_for(invocation, [at_base[name] for name in at_base if units_by_environment[name]])
    # `preview` also makes provisional plans for the units that wait for a producer.
    request = PlanRequest(Selection(base_invocation.order), preview=True)
    planner = Planner(base_invocation, request, named=units_by_environment)
    plans = {}
    for section in planner.sections():
        for row in section.units:
            address = UnitAddress(row.unit, section.environment)
            # A forecast is a unit's expected result. A unit without one does not run at the base, so nothing waits.
            if forecast := planner.forecasts.get(address):
                # The row of a unit that waits for a producer lacks the execution key.
                plans[address] = replace(row, execution_key=forecast.key)
    return plans


def _invocation_for(invocation: Invocation, at_base: Sequence[PreparedEnvironment]) -> Invocation:
    """Return an invocation that plans these environments, without policies. They must be listed producers first."""
    producers: dict[str, frozenset[str]] = {}
    for prepared in at_base:
        # `foreign` has a unit's producers in other environments.
        referenced = frozenset(str(each.environment) for unit in prepared.units.values() for each in unit.foreign)
        listed_earlier = set(producers)
        producers[prepared.name] = referenced & listed_earlier
    rendered = {prepared.name: prepared.rendered for prepared in at_base}
    return replace(invocation, order=tuple(rendered), rendered=rendered, producers=producers, checks_policies=False)


def _marked(invocation: Invocation, section: EnvironmentReport, plans: _Plans) -> EnvironmentReport:
    return replace(section, units=tuple(_with_pending(invocation, section, row, plans) for row in section.units))


def _with_pending(invocation: Invocation, section: EnvironmentReport, row: UnitReport, plans: _Plans) -> UnitReport:
    base_row = plans.get(UnitAddress(row.unit, section.environment))
    if base_row is None or not base_row.resources:
        return row
    shared = shared_destructions(_resources_after_merge(invocation, section, row), base_row.resources)
    if not shared:
        return row
    pending = PendingDestructions(shared, str(section.base_source), section.observed, base_row.execution_key)
    return replace(row, pending=pending)


def _resources_after_merge(
    invocation: Invocation, section: EnvironmentReport, row: UnitReport
) -> tuple[ResourceChange, ...]:
    """Return a unit's changes, with the replacements of the types in its `routineReplacements` marked as routine.

    If the pull request adds such a type, its plan still shows the replacement as a destruction, for the reviewer. After
    the merge, it counts as an update and will not keep waiting.
    """
    new = prepare_at_commit(invocation.workspace, invocation.sources, section.environment, str(section.source))
    return with_routine(row.resources or (), routine_types(new.units[row.unit].rendered.spec))
