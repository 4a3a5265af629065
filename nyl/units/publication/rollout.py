"""Report whether Argo CD has rolled out a unit's manifests, as the attestation `healthy` and as warnings.

A publication unit pushes a *tree*, a directory of manifests and Argo CD Applications, to a Git branch. `nyl reconcile`
calls `await_rollout` after the push, and `nyl verify` calls `verify_rollout` later. Both watch the cluster and get a
`Rollout`, which has a *finding* for each unhealthy Application, such as "Application argocd/web is Degraded". The
rollout has the state of its worst finding. From best to worst:

    State         Argo CD ...                          In `nyl reconcile`       In `nyl verify`
    HEALTHY       has finished                         pass                     pass
    BLOCKED       waits for a person                   no result, immediately   revokes a pass
    WAITING       has not started, or has paused       no result at timeout     revokes a pass
    UNKNOWN       has no recent status                 no result at timeout     revokes a pass
    PROGRESSING   is still rolling out                 fail at timeout          keeps the recorded result
    UNSYNCED      cannot apply the tree at present     fail at timeout          revokes a pass
    DEGRADED      runs degraded or crashing objects    fail at timeout          fail
    FAILED        does not repeat its failed sync      fail immediately         fail

Any one finding can revoke a pass, even if it is not the worst. The exception is a *possibly idle* Application: its
status is old, but Argo CD may not have needed to refresh it.
"""

import math
from collections.abc import Mapping, Sequence

from nyl.core.clock import format_duration
from nyl.core.diagnostics import NylError
from nyl.core.sentences import REASON, Sentence, command
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.units.driver import ExecutionContext, ReceiptFacts, ResolvedUnit
from nyl.units.outcomes import Verified
from nyl.units.publication.expansion import HEALTHY
from nyl.units.publication.health import State, UnhealthyApplication
from nyl.units.publication.kubectl import QueryFailed
from nyl.units.publication.live import Obstacle
from nyl.units.publication.published_tree import read_tree
from nyl.units.publication.rollout_watch import open_watch
from nyl.units.source_project import SourceProject

_RESERVED_SECONDS = 5
"""The part of the unit's timeout that is left for the last queries."""
_MAX_WARNINGS = 10


def await_rollout(
    unit: ResolvedUnit, context: ExecutionContext, source: SourceProject, receipt: ReceiptFacts
) -> Mapping[str, str]:
    """Wait for the rollout of the tree in `receipt`, and return a result such as `{"healthy": "pass"}`, or `{}`.

    Never raises: the tree is published, so the unit must get its receipt.
    """
    try:
        if context.cancellation.cancelled:
            raise QueryFailed("the run was cancelled")
        published, drift = read_tree(unit, source, receipt)
        if drift is not None:
            raise QueryFailed(f"the tree changed after it was published ({drift})", "revert that change")
        with open_watch(unit, context, source, published) as watch:
            rollout = watch.wait(_last_query_time(context))
    except Exception as error:
        _warn(unit, context, _obstacle(error))
        return {}
    if rollout.state is State.FAILED:
        failures = [finding for finding in rollout.findings if finding.state is State.FAILED]
        _warn_of_findings(unit, context, failures, failure_threshold=State.FAILED)
        return {HEALTHY: "fail"}
    if rollout.state is State.HEALTHY:
        # A CI job may reach Argo CD but not the cluster with the Pods. It must still deploy, so this is only a warning.
        if obstacle := watch.inspector.failed_query():
            _warn(unit, context, obstacle)
        return {HEALTHY: "pass"}
    if context.cancellation.cancelled:
        _warn_of_findings(
            unit, context, rollout.findings, failure_threshold=State.FAILED, ending="the run was cancelled"
        )
        return {}
    ending = ""
    if rollout.state.is_awaited:  # Argo CD could still have finished, so the wait timed out.
        ending = f"the unit's `timeout` of {format_duration(unit.timeout)} is over"
    _warn_of_findings(unit, context, rollout.findings, failure_threshold=State.PROGRESSING, ending=ending)
    return {HEALTHY: "fail"} if rollout.state.fails_at_timeout else {}


def verify_rollout(
    unit: ResolvedUnit, context: ExecutionContext, source: SourceProject, published: PublishedFolder
) -> Verified:
    """Report the present health of a tree. The caller has already checked that the branch has no drift."""
    try:
        with open_watch(unit, context, source, published) as watch:
            rollout = watch.check(_last_query_time(context))
    except (QueryFailed, NylError) as error:
        _warn(unit, context, _obstacle(error))
        return Verified(drifted=False, health="unknown")
    _warn_of_findings(unit, context, rollout.findings, failure_threshold=State.DEGRADED)
    if rollout.state is State.HEALTHY:
        if obstacle := watch.inspector.failed_query() or watch.inspector.missing_access():
            _warn(unit, context, obstacle)
        return Verified(drifted=False, health="healthy", attestations={HEALTHY: "pass"})
    if rollout.state >= State.DEGRADED:
        return Verified(drifted=False, health="degraded", attestations={HEALTHY: "fail"})
    # Revoking a pass restarts the soak time. PROGRESSING keeps it, because Pods restart and scale in normal operation.
    not_progressing = {finding.application for finding in rollout.findings if finding.state is not State.PROGRESSING}
    revoking_applications = not_progressing - watch.stale_statuses.unverifiable
    health = "unknown" if rollout.state is State.UNKNOWN else "pending"
    return Verified(drifted=False, health=health, revoked=(HEALTHY,) if revoking_applications else ())


def _last_query_time(context: ExecutionContext) -> float:
    return (context.deadline or math.inf) - _RESERVED_SECONDS


def _warn_of_findings(
    unit: ResolvedUnit,
    context: ExecutionContext,
    findings: Sequence[UnhealthyApplication],
    *,
    failure_threshold: State,
    ending: str = "",
) -> None:
    """Warn about each finding. `ending` says why the wait ended.

    The warning is "Argo CD could not complete ..." at `failure_threshold` or worse, and otherwise "Cannot confirm ...".
    """
    for finding in findings[:_MAX_WARNINGS]:
        obstacle = finding.obstacle
        problem = f"{ending}, and {obstacle.problem}" if ending else obstacle.problem
        _warn(unit, context, Obstacle(problem, obstacle.fix), has_failed=finding.state >= failure_threshold)


def _obstacle(error: Exception) -> Obstacle:
    if isinstance(error, QueryFailed):
        return Obstacle(str(error).rstrip("."), error.fix)
    if isinstance(error, NylError):
        return Obstacle(error.diagnostic.message.rstrip("."), error.diagnostic.fix)
    return Obstacle(f"the check raised {type(error).__name__}: {error}")


def _warn(unit: ResolvedUnit, context: ExecutionContext, obstacle: Obstacle, *, has_failed: bool = False) -> None:
    subject = f"the rollout of DeploymentTarget {unit.spec['target']}"
    verify = command("verify", unit.environment, unit=unit.name)
    if context.cancellation.cancelled:
        fix = Sentence("run ", command("recover", unit.environment), ", then record the result with ", verify)
    elif obstacle.fix:
        fix = Sentence(obstacle.fix, ", then record the result with ", verify)
    else:
        reapply = command("reconcile", unit.environment, unit=unit.name, reapply=True, reason=REASON)
        fix = Sentence("run ", verify, " when Argo CD has finished, or wait for it with ", reapply)
    headline = f"Argo CD could not complete {subject}" if has_failed else f"Cannot confirm {subject}"
    context.warn(f"{headline}: {obstacle.problem}.", fix)
