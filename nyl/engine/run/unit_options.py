"""Check the unit names in the options of a reconcile before its first environment runs."""

from collections.abc import Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.execution.scheduling.approvals import check_approvable, check_leaving
from nyl.engine.model.requests import ReconcileRequest
from nyl.engine.model.results import EnvironmentReport
from nyl.engine.model.selectors import check_unit_names, units_by_environment
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.rules.plans.approvals import Approvals
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.run.survey import survey_environment
from nyl.state.model.documents import DesiredUnit


def unit_option_errors(
    invocation: Invocation, request: ReconcileRequest, approvals: Mapping[str, Approvals]
) -> tuple[EnvironmentReport, ...]:
    """Return a failed section for each environment with an invalid --unit, --approve or --allow-teardown-of."""
    named = units_by_environment(request.units, invocation.order) or {}
    allowed = units_by_environment(request.deletions.teardown_of, invocation.order) or {}
    sections = []
    for name in invocation.order:
        named_here = named.get(name, frozenset())
        allowed_here = allowed.get(name, frozenset())
        try:
            _check(invocation, request, approvals[name], name, named_here, allowed_here)
        except NylError as error:
            sections.append(EnvironmentReport.failed(name, error))
    return tuple(sections)


def _check(
    invocation: Invocation,
    request: ReconcileRequest,
    approvals: Approvals,
    name: str,
    named: frozenset[str],
    allowed: frozenset[str],
) -> None:
    """Check the units that --unit has `named`, --allow-teardown-of has `allowed`, or --approve lists."""
    if not (named or allowed or approvals.digests):
        return
    leaving: Mapping[str, DesiredUnit] = {}
    try:
        prepared = invocation.prepare(name)
        # A run with --unit deletes nothing, so no option can name a leaving unit.
        if not named:
            leaving = _leaving(invocation, prepared)
    except NylError:
        # A broken environment must not stop the others. Its own run reports the error.
        return
    known = prepared.units.keys() | leaving.keys()
    check_unit_names(name, named | allowed, known)
    if request.deletions.only:
        check_leaving(name, approvals, leaving)
    drivers = RecordedDrivers(invocation.workspace.recorded_driver)

    def reports_digest(unit: str) -> bool:
        if unit in leaving:
            return drivers.reports_digest(leaving[unit])
        return prepared.units[unit].has_plan

    check_approvable(name, approvals, known, reports_digest)


def _leaving(invocation: Invocation, prepared: PreparedEnvironment) -> Mapping[str, DesiredUnit]:
    """Read the recorded units outside the ownership set, without the lease."""
    try:
        return survey_environment(invocation, prepared, evaluates_fingerprints=False).deletions.record.documents
    except NylError as error:
        if error.diagnostic.code is Code.STATE_MISSING:
            return {}
        raise
