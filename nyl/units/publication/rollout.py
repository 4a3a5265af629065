"""Report a publication's `healthy` attestation: wait for Argo CD after publishing, or look once to verify."""

import math
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from nyl.core.clock import format_duration
from nyl.core.diagnostics import NylError
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.structs import replace
from nyl.core.text import counted
from nyl.git.history import fetch_commit
from nyl.git.objects import ObjectReader
from nyl.kubernetes.publication.applications import published_applications
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.units.context import show_progress
from nyl.units.driver import ExecutionContext, ReceiptFacts, ResolvedUnit
from nyl.units.outcomes import Verified
from nyl.units.publication.expansion import HEALTHY
from nyl.units.publication.health import Rollout, State, judge_rollout
from nyl.units.publication.kubectl import Kubectl, QueryFailed, argocd_context, polls
from nyl.units.publication.live import LiveApplication, Obstacle
from nyl.units.publication.published_tree import read_tree
from nyl.units.source_project import SourceProject

_RESERVED_SECONDS = 5
"""The part of the unit's timeout that is left for the last query."""
_MAX_FAILED_QUERIES = 5
_MAX_WARNINGS = 10
_COMMIT = re.compile("[0-9a-f]{40}|[0-9a-f]{64}")
_RESULTS = {State.HEALTHY: {HEALTHY: "pass"}, State.FAILED: {HEALTHY: "fail"}}
_HEALTH = {State.HEALTHY: "healthy", State.FAILED: "degraded"}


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
            rollout = watch.wait((context.deadline or math.inf) - _RESERVED_SECONDS)
    except Exception as error:
        _warn(unit, context, _obstacle(error))
        return {}
    ending = ""
    if rollout.state is State.PROGRESSING:
        timeout = f"the unit's `timeout` of {format_duration(unit.timeout)} is over"
        ending = "the run was cancelled" if context.cancellation.cancelled else timeout
    _report(unit, context, rollout, ending)
    return _RESULTS.get(rollout.state, {})


def verify_rollout(
    unit: ResolvedUnit, context: ExecutionContext, source: SourceProject, published: PublishedFolder
) -> Verified:
    """Report the health of a tree without drift. A rollout in progress keeps the recorded result."""
    try:
        with _watch(unit, context, source, published) as watch:
            rollout, _ = watch.look()
    except (QueryFailed, NylError) as error:
        _warn(unit, context, _obstacle(error))
        return Verified(False, health="unknown")
    _report(unit, context, rollout)
    return Verified(False, health=_HEALTH.get(rollout.state, "pending"), attestations=_RESULTS.get(rollout.state, {}))


class _Watch:
    """Compares a published tree with the cluster."""

    def __init__(self, kubectl: Kubectl, published: PublishedFolder, reader: ObjectReader) -> None:
        self._kubectl = kubectl
        self._published = published
        self._reader = reader
        self._applications = published_applications(published)
        self._catalog = next((str(each) for each in self._applications if each.is_catalog), "")
        self._fetched: dict[str, bool] = {}
        self._matches: dict[tuple[str, str], bool] = {}
        self._refreshed: set[tuple[str, bool]] = set()

    def look(self) -> tuple[Rollout, Mapping[str, LiveApplication]]:
        """Query the cluster once. Raises QueryFailed and NylError."""
        paths = {str(application): application.source for application in self._applications}
        live = self._kubectl.read(paths, self._catalog)
        revisions = {
            name: [
                revision
                for revision in (live[name].status.sync.revision, live[name].failed_revision)
                if revision and self._is_published(revision, source.path)
            ]
            for name, source in paths.items()
            if name in live and live[name].compared_source == source
        }
        return judge_rollout(self._applications, live, revisions), live

    def wait(self, until: float) -> Rollout:
        """Poll until there is a result, a person must act, or the time is over. Raises QueryFailed and NylError."""
        context, rollout, failures, shown = self._kubectl.context, None, 0, ""
        for _ in polls(context, until):
            try:
                rollout, live = self.look()
            except (QueryFailed, NylError):
                failures += 1
                # An error in the first query is usually in the configuration, and a later one is usually brief.
                if rollout is None or failures == _MAX_FAILED_QUERIES:
                    raise
                continue
            failures = 0
            # Until Argo CD has read the new commit, a failure may belong to an earlier attempt.
            if not self._refresh(rollout, live) and rollout.state is not State.PROGRESSING:
                return rollout
            if (progress := _progress(rollout, len(self._applications))) != shown:
                show_progress(context, shown := progress)
        assert rollout is not None
        return Rollout(tuple(replace(finding, state=State.PROGRESSING) for finding in rollout.findings))

    def _refresh(self, rollout: Rollout, live: Mapping[str, LiveApplication]) -> bool:
        """Refresh the Applications that are not healthy yet, and return whether any refresh was requested.

        Each is refreshed at most twice: before the catalog has synced, and after it has created their AppProjects.
        """
        unhealthy = {finding.application for finding in rollout.findings}
        is_catalog_synced = self._catalog not in unhealthy
        own = {str(each) for each in self._applications if str(each) in live and live[str(each)].source == each.source}
        names = {name for name in unhealthy & own if (name, is_catalog_synced) not in self._refreshed}
        self._refreshed.update((name, is_catalog_synced) for name in names)
        return bool(names) and self._kubectl.refresh(names)

    def _is_published(self, revision: str, directory: str) -> bool:
        """Return whether a directory is the same at a revision as in the publication."""
        # After an error, Argo CD reports the branch's name, which says nothing about the commit that it read.
        if not _COMMIT.fullmatch(revision):
            return False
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
    kubectl = Kubectl(context, argocd_context(source, unit.spec["target"]))
    with ObjectReader(published.place.refs.repository) as reader:
        yield _Watch(kubectl, published, reader)


def _progress(rollout: Rollout, total: int) -> str:
    healthy = total - len({finding.application for finding in rollout.findings})
    first = rollout.findings[0].obstacle.problem
    return f"Waiting for Argo CD ({healthy} of {counted(total, 'Application')} healthy): {first}"


def _report(unit: ResolvedUnit, context: ExecutionContext, rollout: Rollout, ending: str = "") -> None:
    """Warn about the findings that determine the result. `ending` is the reason that the wait ended early."""
    obstacles = [finding.obstacle for finding in rollout.findings if finding.state is rollout.state]
    for obstacle in obstacles[:_MAX_WARNINGS]:
        problem = f"{ending}, and {obstacle.problem}" if ending else obstacle.problem
        _warn(unit, context, Obstacle(problem, obstacle.fix), has_failed=rollout.state is State.FAILED)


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
