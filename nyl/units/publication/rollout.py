"""Report a publication's `healthy` attestation: wait for Argo CD after publishing, or look once to verify."""

import math
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

from nyl.core.clock import format_duration
from nyl.core.diagnostics import NylError
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.text import counted
from nyl.git.history import fetch_commit
from nyl.git.objects import ObjectReader
from nyl.kubernetes.declared.declarations import declared_target
from nyl.kubernetes.declared.targets import EffectiveTarget, effective_target
from nyl.kubernetes.publication.applications import published_applications
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.units.context import show_progress
from nyl.units.driver import ExecutionContext, ReceiptFacts, ResolvedUnit
from nyl.units.outcomes import Verified
from nyl.units.publication.application_set import ApplicationSet
from nyl.units.publication.expansion import HEALTHY
from nyl.units.publication.health import (
    ClusterSnapshot,
    Rollout,
    State,
    UnhealthyApplication,
    judge_preview,
    judge_rollout,
)
from nyl.units.publication.inspection import PodInspector
from nyl.units.publication.kubectl import ClusterClient, QueryFailed, argocd_context, polls
from nyl.units.publication.live import REFRESH, LiveApplication, Obstacle
from nyl.units.publication.pods import STABLE_AFTER
from nyl.units.publication.published_tree import read_tree
from nyl.units.source_project import SourceProject

_RESERVED_SECONDS = 5
"""The part of the unit's timeout that is left for the last queries."""
_MAX_FAILED_QUERIES = 5
_MAX_WARNINGS = 10
_MAX_AGE = timedelta(minutes=10)
"""The age up to which a status is recent. It covers two of Argo CD's default refresh intervals, and clock skew."""
_MAX_AGE_IN_INTERVALS = 3
_REFRESH_SECONDS = 30
"""The time that a verification waits for Argo CD to refresh an old status."""
_REPEAT_REFRESH_SECONDS = 30
"""The time between two refreshes of an Application that is not healthy yet."""
_EXPLAIN_SECONDS = 15
"""The time between two looks at the Pods of a rollout that is not healthy yet."""


def await_rollout(
    unit: ResolvedUnit, context: ExecutionContext, source: SourceProject, receipt: ReceiptFacts
) -> Mapping[str, str]:
    """Wait for the rollout of the tree in `receipt`, and return the attestation's result if there is one.

    Never raises: the tree is published, so the unit must get its receipt.
    """
    try:
        if context.cancellation.cancelled:
            raise QueryFailed("the run was cancelled")
        published, drift = read_tree(unit, source, receipt)
        if drift is not None:
            raise QueryFailed(f"the tree changed after it was published ({drift})", "revert that change")
        with _watch(unit, context, source, published) as watch:
            rollout = watch.wait(_last_query_time(context))
    except Exception as error:
        _warn(unit, context, _obstacle(error))
        return {}
    if rollout.state is State.FAILED:
        failures = [finding for finding in rollout.findings if finding.state is State.FAILED]
        _report(unit, context, failures, State.FAILED)
        return {HEALTHY: "fail"}
    if rollout.state is State.HEALTHY:
        # A job that reaches only Argo CD must still deploy, so Argo CD's verdict is recorded.
        if obstacle := watch.inspector.failed_query():
            _warn(unit, context, obstacle)
        return {HEALTHY: "pass"}
    if context.cancellation.cancelled:
        _report(unit, context, rollout.findings, State.FAILED, "the run was cancelled")
        return {}
    timeout = f"the unit's `timeout` of {format_duration(unit.timeout)} is over" if rollout.state.is_awaited else ""
    _report(unit, context, rollout.findings, State.PROGRESSING, timeout)
    return {HEALTHY: "fail"} if rollout.state.fails_at_timeout else {}


def verify_rollout(
    unit: ResolvedUnit, context: ExecutionContext, source: SourceProject, published: PublishedFolder
) -> Verified:
    """Report the health of a tree without drift, and revoke a pass that the cluster no longer supports."""
    try:
        with _watch(unit, context, source, published) as watch:
            rollout = watch.check(_last_query_time(context))
    except (QueryFailed, NylError) as error:
        _warn(unit, context, _obstacle(error))
        return Verified(False, health="unknown")
    _report(unit, context, rollout.findings, State.DEGRADED)
    if rollout.state is State.HEALTHY:
        if obstacle := watch.inspector.failed_query() or watch.inspector.missing_access():
            _warn(unit, context, obstacle)
        return Verified(False, health="healthy", attestations={HEALTHY: "pass"})
    if rollout.state >= State.DEGRADED:
        return Verified(False, health="degraded", attestations={HEALTHY: "fail"})
    # Pods restart and scale in normal operation, which must not restart a soak time.
    doubts = [finding for finding in rollout.findings if finding.state is not State.PROGRESSING]
    is_revoked = any(finding.application not in watch.possibly_idle for finding in doubts)
    health = "unknown" if rollout.state is State.UNKNOWN else "pending"
    return Verified(False, health=health, revoked=(HEALTHY,) if is_revoked else ())


class _Watch:
    """Compares a published tree with the cluster."""

    def __init__(
        self,
        kubectl: ClusterClient,
        inspector: PodInspector,
        target: EffectiveTarget,
        published: PublishedFolder,
        reader: ObjectReader,
        start: datetime,
        application_set: ApplicationSet | None = None,
    ) -> None:
        self._set = application_set
        self._kubectl = kubectl
        self.inspector = inspector
        self._target = target
        self._published = published
        self._reader = reader
        self._start = start
        self._applications = published_applications(published)
        self._catalog = next((str(each) for each in self._applications if each.is_catalog), "")
        self._fetched: dict[str, bool] = {}
        self._matches: dict[tuple[str, str], bool] = {}
        self._next_refresh: dict[tuple[str, bool], float] = {}
        self._first_seen: dict[str, datetime | None] = {}
        self._renewed: set[str] = set()
        self._interval = timedelta()
        self._is_generated = False
        self._shown_causes: set[str] = set()
        self.possibly_idle: set[str] = set()
        """The Applications with an old status that the role can neither refresh nor compare with Argo CD's interval."""

    def wait(self, until: float) -> Rollout:
        """Poll until there is a result, a person must act, or the time is over. Raises QueryFailed and NylError."""
        context = self._kubectl.context
        rollout = None
        shown = ""
        explain_at = time.monotonic() + _EXPLAIN_SECONDS
        errors: list[Exception] = []
        for _ in polls(context, until):
            try:
                rollout, seen = self._look() if self._set is None else self._advance(self._set)
            except (QueryFailed, NylError) as error:
                errors.append(error)
                # An error in the first query is usually in the configuration, and a later one is usually brief.
                if rollout is None or len(errors) == _MAX_FAILED_QUERIES:
                    raise
                continue
            errors.clear()
            # Until Argo CD has read the new commit, a failure may belong to an earlier attempt.
            is_refreshing = self._refresh(rollout, seen.live) or _is_refreshing(rollout, seen.live)
            if rollout.state is State.HEALTHY:
                rollout = self._inspected(rollout, seen)
                if rollout.state is State.HEALTHY:
                    return rollout
                self._show_causes(rollout)
                continue
            if not is_refreshing and not rollout.state.is_awaited:
                break
            if (progress := _progress(rollout, len(self._applications))) != shown:
                show_progress(context, shown := progress)
            if time.monotonic() >= explain_at or any(each.is_retrying for each in rollout.findings):
                self._show_causes(self.inspector.explain_early(rollout))
                explain_at = time.monotonic() + _EXPLAIN_SECONDS
        assert rollout is not None
        # The timeout itself may interrupt one query. After more, the cluster is unreachable and the result unknown.
        if len(errors) > 1:
            raise errors[0]
        return self.inspector.explain(rollout)

    def check(self, until: float) -> Rollout:
        """Look once, or until Argo CD has refreshed every old status. Raises QueryFailed and NylError.

        After a recent crash, watch for up to a minute whether the container recovers or is in a crash loop.
        """
        context = self._kubectl.context
        for _ in polls(context, min(time.monotonic() + _REFRESH_SECONDS, until)):
            rollout, seen = self._look()
            if not self._renewed.intersection(seen.stale):
                break
        for _ in polls(context, min(time.monotonic() + STABLE_AFTER.total_seconds(), until)):
            inspected = self._inspected(rollout, seen)
            if inspected.state >= State.DEGRADED or not any(each.is_undecided for each in inspected.findings):
                break
            self._show_causes(inspected)
        return inspected

    def _advance(self, application_set: ApplicationSet) -> tuple[Rollout, ClusterSnapshot]:
        """Look at a preview, and make Argo CD proceed to the published tree."""
        if not self._is_generated:
            application_set.refresh()
        rollout, seen = self._look()
        remaining = {name for name, each in seen.live.items() if each.metadata.deletion_timestamp is None}
        self._is_generated = remaining == seen.revisions.keys() == set(map(str, self._applications))
        application_set.stop_obsolete_syncs(seen.live, seen.revisions)
        return rollout, seen

    def _look(self) -> tuple[Rollout, ClusterSnapshot]:
        sources = {str(application): application.source for application in self._applications}
        live = self._read(sources)
        own = {name: live[name] for name, source in sources.items() if name in live and live[name].source == source}
        revisions = {
            name: [commit for commit in application.commits if self._is_published(commit, sources[name].path)]
            for name, application in own.items()
        }
        seen = ClusterSnapshot(live, revisions, self._renew(own))
        judge = judge_rollout if self._set is None else judge_preview
        return judge(self._applications, seen), seen

    def _read(self, names: Collection[str]) -> Mapping[str, LiveApplication]:
        if self._set is not None:
            return self._set.applications(names)
        return self._kubectl.read(names, self._catalog)

    def _renew(self, live: Mapping[str, LiveApplication]) -> set[str]:
        """Return the Applications whose status is too old, after requesting a refresh of each once.

        A role that may not request one relies on Argo CD's own interval, which an installation can raise or disable.
        """
        stale = {name for name, application in live.items() if self._is_stale(name, application)}
        names = stale - self._renewed - self.possibly_idle
        if not names or self._kubectl.refresh(names):
            self._renewed |= names
            return stale
        interval = self._kubectl.refresh_interval(self._target.argocd.namespace)
        if interval is None:
            self.possibly_idle |= names
            return stale
        self._interval = interval
        return {name for name in stale if self._is_stale(name, live[name])}

    def _is_stale(self, name: str, application: LiveApplication) -> bool:
        reconciled = application.status.reconciled_at
        # A status that changed during this check is recent, whatever the two clocks show.
        if self._first_seen.setdefault(name, reconciled) != reconciled or reconciled is None:
            return False
        age = self._start - reconciled
        return age > _MAX_AGE and age / _MAX_AGE_IN_INTERVALS > self._interval

    def _inspected(self, rollout: Rollout, seen: ClusterSnapshot) -> Rollout:
        """Explain the findings, and look for a crash loop in the Applications that Argo CD reports as healthy."""
        return self.inspector.explain(rollout, [seen.live[name] for name in rollout.healthy])

    def _show_causes(self, rollout: Rollout) -> None:
        for finding in rollout.findings:
            line = f"{finding.obstacle.problem}. For details, run `{finding.command}`"
            if finding.command and line not in self._shown_causes:
                self._shown_causes.add(line)
                show_progress(self._kubectl.context, line)

    def _refresh(self, rollout: Rollout, live: Mapping[str, LiveApplication]) -> bool:
        """Refresh the Applications that are not healthy yet, and return whether any refresh was requested.

        Each is refreshed before the catalog has synced, and again after it has created their AppProjects. The refresh
        is then repeated, because Argo CD can keep an outdated health for minutes, as it does after creating a CRD.
        """
        unhealthy = {finding.application for finding in rollout.findings}
        is_catalog_synced = self._catalog not in unhealthy
        own = {str(each) for each in self._applications if str(each) in live and live[str(each)].source == each.source}
        now = time.monotonic()
        due_at = {name: self._next_refresh.get((name, is_catalog_synced)) for name in unhealthy & own}
        names = {name for name, due in due_at.items() if due is None}
        # A refresh postpones the result, so repeating it would delay the report of a failed sync.
        if rollout.state.is_awaited:
            names |= {name for name, due in due_at.items() if due is not None and due <= now}
        self._next_refresh |= {(name, is_catalog_synced): now + _REPEAT_REFRESH_SECONDS for name in names}
        return bool(names) and self._kubectl.refresh(names)

    def _is_published(self, revision: str, directory: str) -> bool:
        """Return whether a directory is the same at a revision as in the publication."""
        if revision not in self._fetched:
            refs = self._published.place.refs
            self._fetched[revision] = fetch_commit(refs.repository, refs, revision)
        if self._fetched[revision] and (revision, directory) not in self._matches:
            theirs, ours = (
                self._reader.resolve(f"{each}:{directory}", "") for each in (revision, self._published.commit)
            )
            self._matches[revision, directory] = theirs == ours
        return self._matches.get((revision, directory), False)


@contextmanager
def _watch(
    unit: ResolvedUnit, context: ExecutionContext, source: SourceProject, published: PublishedFolder
) -> Iterator[_Watch]:
    kubectl = ClusterClient(context, argocd_context(source, unit.spec["target"]))
    target = effective_target(source.session.declarations, declared_target(source.project, unit.spec["target"]))
    start = datetime.fromtimestamp(source.clock.now().epoch_seconds, UTC)
    inspector = PodInspector(ClusterClient(context, target.cluster.context), source.clock)
    application_set = ApplicationSet.of(kubectl, source, target.name)
    with ObjectReader(published.place.refs.repository) as reader:
        yield _Watch(kubectl, inspector, target, published, reader, start, application_set)


def _last_query_time(context: ExecutionContext) -> float:
    return (context.deadline or math.inf) - _RESERVED_SECONDS


def _is_refreshing(rollout: Rollout, live: Mapping[str, LiveApplication]) -> bool:
    """Return whether Argo CD has yet to refresh an Application whose finding determines the state."""
    names = (finding.application for finding in rollout.findings if finding.state is rollout.state)
    return any(REFRESH in live[name].metadata.annotations for name in names if name in live)


def _progress(rollout: Rollout, total: int) -> str:
    first = rollout.findings[0]
    # Such a rollout rarely recovers without the fix, so a person who is watching need not wait for the timeout.
    fix = f"; {first.obstacle.fix}" if first.state is State.UNSYNCED else ""
    healthy = f"{len(rollout.healthy)} of {counted(total, 'Application')} healthy"
    return f"Waiting for Argo CD ({healthy}): {first.obstacle.problem}{fix}"


def _report(
    unit: ResolvedUnit,
    context: ExecutionContext,
    findings: Sequence[UnhealthyApplication],
    failing: State,
    ending: str = "",
) -> None:
    """Warn about findings. States from `failing` on are failures, and `ending` is the reason that the wait ended."""
    for finding in findings[:_MAX_WARNINGS]:
        obstacle = finding.obstacle
        problem = f"{ending}, and {obstacle.problem}" if ending else obstacle.problem
        _warn(unit, context, Obstacle(problem, obstacle.fix), has_failed=finding.state >= failing)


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
