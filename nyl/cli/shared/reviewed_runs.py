"""Keep a reconcile in the GitHub Action from losing data that no one has seen.

Suppose that a merge replaces a disk of the unit `database`. Like a reconcile that asks in a terminal,
`reconcile_reviewed` works in *passes*:

1. The first pass stops `database` at its plan, and runs the units that do not wait for it.
2. The Action looks up whether a person has seen that replacement, for example in the pull request's plan comment.
3. If so, a second pass allows it. That pass may stop at another unit.

A release that loses no data ends after step 1, so it needs no further plan, request or permission.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from nyl.action.github_run import on_trusted_checkout, reporting_approvers, reviewer_lookup
from nyl.cli.shared.invocation import Finished, perform, present
from nyl.cli.shared.view import View
from nyl.cli.signals import cancelling_signals
from nyl.core.exits import Exit
from nyl.core.process.cancellation import CancellationToken
from nyl.core.structs import replace
from nyl.engine.commands.deploy.reconcile import reconcile
from nyl.engine.model.requests import ReconcileRequest
from nyl.engine.model.results import Report, ReportKind, UnitReport
from nyl.engine.model.stops import Cause
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.plans.lost_resources import has_seen_losses
from nyl.engine.rules.plans.passes import combined_report, failed_units, remaining_request
from nyl.engine.rules.plans.permissions import SeenPlan, SeenPlans

SeenLookup = Callable[[str, Sequence[UnitReport]], Mapping[str, Sequence[SeenPlan]]]
"""Takes an environment and its units that stopped at a loss. Returns the plans that a person has seen, by unit."""


def reconcile_reviewed(request: ReconcileRequest, view: View, lookup: SeenLookup) -> Exit:
    """Reconcile in passes, until `lookup` allows no further unit to continue."""
    seen: dict[str, dict[str, Sequence[SeenPlan]]] = {}
    cancellation = CancellationToken()
    with cancelling_signals(cancellation.cancel):
        finished = _perform_pass(request, seen, view, cancellation)
        while not cancellation.cancelled and (stopped := _newly_stopped(finished.report, seen)):
            if request.fail_fast and failed_units(finished.report):
                break
            for environment, rows in stopped.items():
                plans = lookup(environment, rows)
                seen.setdefault(environment, {}).update({row.unit: plans.get(row.unit, ()) for row in rows})
            if cancellation.cancelled or not _may_any_continue(stopped, seen):
                break
            request = remaining_request(request, finished.report)
            finished = _combined(finished, _perform_pass(request, seen, view, cancellation))
        return present(finished, ReportKind.RECONCILE, view)


def _perform_pass(request: ReconcileRequest, seen: SeenPlans, view: View, cancellation: CancellationToken) -> Finished:
    act = on_trusted_checkout(reporting_approvers(partial(_reconcile, request, seen)))
    return perform(act, ReportKind.RECONCILE, view, cancellation=cancellation)


def _reconcile(request: ReconcileRequest, seen: SeenPlans, workspace: Workspace) -> Report:
    return reconcile(workspace, request, reviewer_lookup(workspace), seen_losses=seen)


def _newly_stopped(report: Report, seen: SeenPlans) -> dict[str, list[UnitReport]]:
    """Return each environment's units that stopped at a loss. Each unit is looked up only once, so the passes end."""
    stopped: dict[str, list[UnitReport]] = {}
    for section in report.environments:
        looked_up = seen.get(section.environment, {})
        if rows := [row for row in section.units if row.cause is Cause.UNSEEN and row.unit not in looked_up]:
            stopped[section.environment] = rows
    return stopped


def _may_any_continue(stopped: Mapping[str, Sequence[UnitReport]], seen: SeenPlans) -> bool:
    return any(has_seen_losses(row, seen[name][row.unit]) for name, rows in stopped.items() for row in rows)


def _combined(earlier: Finished, later: Finished) -> Finished:
    report = combined_report(earlier.report, later.report)
    return replace(later, report=report, received=tuple(dict.fromkeys((*earlier.received, *later.received))))
