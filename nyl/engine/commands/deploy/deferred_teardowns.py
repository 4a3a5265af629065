"""Finish the teardowns that had to wait for another environment of the same reconcile.

Environments run producers first. Suppose that `shared` runs before `dev`, and that a commit removes both `shared/db`
and its *dependent*, `dev/app`. The teardown of `db` stays *pending*, because the state of `dev` still has `app`.

1. Every environment runs with the request from `first_pass`. `dev` tears down `app`.
2. `finish_teardowns` runs `shared` a second time, only for its pending teardowns, and merges the two reports.

A *section* is one environment's report, and has a *row* for each unit.
"""

from collections.abc import Callable, Mapping

from nyl.core.codes import Code
from nyl.core.structs import replace
from nyl.engine.model.requests import ReconcileRequest
from nyl.engine.model.results import EnvironmentReport, Result
from nyl.engine.model.teardown_blockers import Consumer
from nyl.engine.prepare.states.states import States
from nyl.engine.removal.consumers.other_environments import OtherEnvironments
from nyl.engine.rules.plans.approvals import Approvals
from nyl.engine.rules.removal.teardown_order import teardown_order

_FAIL_FAST_RESULTS = frozenset({Result.FAILED, Result.UNCERTAIN, Result.AWAITING_APPROVAL})


def first_pass(request: ReconcileRequest) -> ReconcileRequest:
    """Leave --allow-dependents to the second pass. It would tear down a producer before its consumers have run."""
    return replace(request, deletions=replace(request.deletions, dependents=False))


def approvals_in_scope(approvals: Approvals, request: ReconcileRequest) -> Approvals:
    """In a second pass, keep only the approved change digests of the units whose teardown is pending."""
    scope = request.deletions.scope  # `_second_pass` sets this to those units.
    if scope is None:
        return approvals
    return replace(approvals, digests={unit: digest for unit, digest in approvals.digests.items() if unit in scope})


def finish_teardowns(
    states: States,
    request: ReconcileRequest,
    sections: Mapping[str, EnvironmentReport],
    run: Callable[[str, ReconcileRequest], EnvironmentReport],
) -> dict[str, EnvironmentReport]:
    """Run the second pass, and return the merged section of each environment that ran again.

    `sections` are the first pass's, by environment. `run` reconciles one environment. An environment runs again if one
    of its units no longer has dependents in other environments, or with --allow-dependents.
    """
    deferred = {
        name: section
        for name, section in sections.items()
        if _units_with_dependents(section) and not _must_stop(states, request, section)
    }
    updated = {}
    for name in _consumers_first(states, deferred):
        first = deferred[name]
        dependents_of = _dependents_finder(states, name)
        allows_dependents = request.deletions.dependents
        if allows_dependents or any(not dependents_of(unit) for unit in _units_with_dependents(first)):
            second = run(name, _second_pass(request, first))
            updated[name] = _merge(first, second)
    return updated


def _units_with_dependents(section: EnvironmentReport) -> list[str]:
    """Return the units that were not torn down because other units use them."""
    return [
        diagnostic.unit
        for diagnostic in section.diagnostics
        if diagnostic.code is Code.TEARDOWN_HAS_DEPENDENTS and diagnostic.unit
    ]


def _must_stop(states: States, request: ReconcileRequest, section: EnvironmentReport) -> bool:
    if states.workspace.cancelled():
        return True
    return request.fail_fast and any(row.verdict in _FAIL_FAST_RESULTS for row in section.units)


def _consumers_first(states: States, deferred: Mapping[str, EnvironmentReport]) -> tuple[str, ...]:
    """Sort the environments so that each comes before those whose pending units it uses.

    This uses the dependencies in nyl's state, because the source no longer declares the removed units.
    """
    consumers_of = {}
    for name, section in deferred.items():
        dependents_of = _dependents_finder(states, name)
        consumers_of[name] = {each.environment for unit in _pending_teardowns(section) for each in dependents_of(unit)}
    producers_of = {name: frozenset(other for other in deferred if name in consumers_of[other]) for name in deferred}
    return teardown_order(producers_of)


def _dependents_finder(states: States, name: str) -> Callable[[str], tuple[Consumer, ...]]:
    """Return a function that lists a unit's dependents in other environments. Its first call reads their states."""
    return OtherEnvironments(states, name, states.workspace.worktree.environments).consumers


def _pending_teardowns(section: EnvironmentReport) -> frozenset[str]:
    return frozenset(row.unit for row in section.units if row.verdict is Result.PENDING_TEARDOWN)


def _merge(first: EnvironmentReport, second: EnvironmentReport) -> EnvironmentReport:
    """Combine an environment's sections from both passes. The second pass replaces the rows of the pending units."""
    finished_in_first = {row.unit for row in first.units} - _pending_teardowns(first)
    second_rows = {row.unit: row for row in second.units if row.unit not in finished_in_first}
    first_rows = [row for row in first.units if row.unit not in second_rows]
    first_diagnostics = [each for each in first.diagnostics if each.unit not in second_rows]
    # Drop the second pass's warning that lists the removed units.
    second_diagnostics = [each for each in second.diagnostics if each.code is not Code.PLAN_UNITS_LEAVING]
    details = dict(first.details)
    for key, value in second.details.items():
        details[key] = {**details.get(key, {}), **value} if isinstance(value, Mapping) else value
    # The other fields, such as the state's commits, come from the second pass only if it wrote to the state.
    base = second if second.written else first
    return replace(
        base,
        units=(*first_rows, *second_rows.values()),
        written=first.written | second.written,
        leaving=first.leaving,
        imported=first.imported + second.imported,
        recovered=first.recovered + second.recovered,
        drift_repaired=first.drift_repaired,
        details=details,
        diagnostics=tuple(dict.fromkeys([*first_diagnostics, *second_diagnostics])),
        exit_hints=first.exit_hints + second.exit_hints,
        incident=first.incident,
    )


def _second_pass(request: ReconcileRequest, first: EnvironmentReport) -> ReconcileRequest:
    """Limit the run to pending teardowns, so that no unit is attempted twice in one invocation."""
    return replace(request, deletions=replace(request.deletions, only=True, scope=_pending_teardowns(first)))
