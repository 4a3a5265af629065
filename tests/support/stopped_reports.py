"""Reports of a reconcile that has stopped at a deletion."""

from nyl.engine.model.policies import PolicyOutcome, PolicyResult
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind, Result, UnitReport
from nyl.engine.model.stops import Cause, Stop
from nyl.units.outcomes import ResourceAction, ResourceChange, Volume

DELETION = ResourceChange("aws_db_instance.main", ResourceAction.DELETE)
CLAIM = ResourceChange("PersistentVolumeClaim web/data", ResourceAction.DELETE, volume=Volume("pvc", "data"))


def row(name, result, cause=None, **fields):
    return UnitReport(name, "OpenTofu", result, stop=cause and Stop(cause), **fields)


def stopped(cause=Cause.UNCONFIRMED, **fields):
    fields = {"changes": "plan", "change_digest": "shown", "resources": (DELETION,)} | fields
    return row("db", Result.AWAITING_APPROVAL, cause, **fields)


def report(*rows, **fields):
    return Report(ReportKind.RECONCILE, (EnvironmentReport("dev", rows, **fields),))


def failed_policy(enforcement):
    return (PolicyResult("cost", enforcement, PolicyOutcome.FAIL, "v1", ""),)
