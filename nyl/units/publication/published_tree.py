"""Find the tree that a teardown must remove, and check with kubectl whether its Applications have been deleted."""

import json
import math
import time
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.text import enumerated
from nyl.core.tool_result import ToolResult
from nyl.kubernetes.model.index import Index, IndexOwner
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.model.tree import ManualEdit
from nyl.kubernetes.publication.applications import TreeApplication, application_source
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.kubernetes.publication.publish import ChildApplication, changed_files, child_applications
from nyl.units.driver import ExecutionContext, ReceiptFacts, ResolvedUnit, TeardownOrder
from nyl.units.outcomes import Failed, FailureCategory, Removed
from nyl.units.publication.results import TREE, described_owner, refused_project
from nyl.units.publication.waiting import ClusterObservation
from nyl.units.source_project import SourceProject

_RESOURCE = "applications.argoproj.io"
_BATCH_SIZE = 50
"""kubectl sends one request per Application, and all names must fit on its command line."""
_REQUEST_TIMEOUT = "--request-timeout=30s"


class CurrentTree(Struct, frozen=True, dict=True):
    """A published tree that the unit owns, with the unit's latest receipt."""

    target: DeploymentTarget
    published: PublishedFolder
    index: Index
    receipt: ReceiptFacts

    @property
    def place(self) -> str:
        """The tree's location, for messages."""
        return _place_of(self.published)

    @cached_property
    def digests(self) -> Mapping[str, str]:
        """The digests of the indexed files that exist."""
        return self.published.digests(self.index.paths, {})

    @cached_property
    def edits(self) -> tuple[ManualEdit, ...]:
        """The files that were modified outside nyl."""
        return changed_files(self.index, self.digests)

    @cached_property
    def children(self) -> tuple[ChildApplication, ...]:
        """The Applications currently in the catalog."""
        return child_applications(self.published)

    @cached_property
    def former_children(self) -> tuple[ChildApplication, ...] | None:
        """The Applications at the receipt's commit, or None if that commit is unavailable."""
        former = former_folder(self.published, self.receipt)
        return None if former is None else child_applications(former)


class _QueryFailed(Exception):
    """kubectl did not return the Applications."""


def current_tree(
    unit: ResolvedUnit,
    target: DeploymentTarget,
    published: PublishedFolder,
    receipt: ReceiptFacts,
    order: TeardownOrder,
    *,
    started: bool,
    source: SourceProject | None = None,
) -> CurrentTree | Failed | Removed:
    """Return the unit's tree, or the teardown's outcome if the unit owns none.

    `started` means that the removal of the Applications was already published or is unnecessary. Raises NYL-TREE-INDEX
    for an invalid index unless `order` allows an incomplete teardown.
    """
    has_receipt = TREE in receipt.artifacts
    try:
        index = published.index
    except NylError as error:
        if error.diagnostic.code is not Code.TREE_INDEX or not order.allow_incomplete:
            raise
        return Removed(f"the tree in {_place_of(published)} was not removed because its index is invalid")
    if index is None:
        return _without_tree(published, receipt, order, started=started) if has_receipt else Removed()
    own = IndexOwner(unit.environment, receipt.uid or "")
    if index.owner == own and index.target == target.name:
        return CurrentTree(target, published, index, receipt)
    if not has_receipt:
        return Removed()  # this incarnation published nothing
    if index.owner is None and index.target == target.name:
        if source is not None and refused_project(target, published, own, source):
            return _cannot_remove(f"another project has since published the tree in {_place_of(published)}", order)
        return CurrentTree(target, published, index, receipt)
    other = described_owner(index.owner) if index.owner else f"DeploymentTarget {index.target}"
    return _cannot_remove(f"the tree in {_place_of(published)} now belongs to {other}", order)


def former_folder(published: PublishedFolder, receipt: ReceiptFacts) -> PublishedFolder | None:
    """Return the directory at the receipt's commit, or None if that commit is unavailable."""
    tree = receipt.artifacts.get(TREE)
    commit = tree.get("commit") if isinstance(tree, Mapping) else None
    return published.at(commit) if isinstance(commit, str) else None


def look(context: ExecutionContext, cluster: str | None, applications: Sequence[str]) -> ClusterObservation:
    """Find which Applications (`<namespace>/<name>`) still exist. `cluster` is a kubeconfig context."""
    try:
        return ClusterObservation(tuple(name for name, _ in _get(context, cluster, applications)))
    except _QueryFailed as error:
        return ClusterObservation(problem=str(error))


def check_cluster(context: ExecutionContext, cluster: str | None, applications: Sequence[TreeApplication]) -> str:
    """Return '' if the cluster has one of a tree's Applications with its published source, or else the problem."""
    catalog = [application for application in applications if application.is_catalog]
    children = [application for application in applications if not application.is_catalog]
    problems = []
    for group in filter(None, (catalog, children)):
        sources = {str(application): application.source for application in group}
        try:
            if any(application_source(live) == sources[name] for name, live in _get(context, cluster, list(sources))):
                return ""
            problems.append(f"context {cluster} has no Application {group[0]} that syncs {group[0].source}")
        except _QueryFailed as error:
            problems.append(str(error))
    return problems[0] if problems else "the branch no longer contains the tree's Applications"


def keep_looking(
    context: ExecutionContext, cluster: str | None, applications: Sequence[str], seconds: float
) -> ClusterObservation:
    """Wait until the Applications are deleted, `seconds` have passed, or a query fails."""
    deadline = time.monotonic() + seconds
    status = look(context, cluster, applications)
    while (
        cluster is not None
        and status.left
        and not status.problem
        and (rest := math.ceil(deadline - time.monotonic())) > 0
    ):
        namespace, _, name = status.left[0].partition("/")
        waited = context.run(
            _kubectl(cluster, namespace, "wait", "--for=delete", f"--timeout={rest}s", names=[name]),
            capture_stdout=True,
        )
        if context.cancellation.cancelled:
            return status
        status = look(context, cluster, applications)
        if waited.exit_code != 0:  # timed out or not permitted to watch, so another wait would also fail
            return status
    return status


def _place_of(published: PublishedFolder) -> str:
    """Describe a tree's location for messages."""
    return f"{published.place.prefix or 'the root'} on {published.place}"


def _without_tree(
    published: PublishedFolder, receipt: ReceiptFacts, order: TeardownOrder, *, started: bool
) -> Failed | Removed:
    former = former_folder(published, receipt)
    indexed = former.index.files if former is not None and former.index is not None else {}
    remaining = sorted(path for path in indexed if published.entries.find(path) is not None)
    if remaining:
        problem = (
            f"the index in {_place_of(published)} was deleted, but files that it listed remain: {enumerated(remaining)}"
        )
        return _cannot_remove(problem, order)
    if started:
        return Removed()
    return Removed(
        f"the tree in {_place_of(published)} was already deleted, so Argo CD may not have removed its workloads"
    )


def _cannot_remove(problem: str, order: TeardownOrder) -> Failed | Removed:
    """Fail unless the operator allows an incomplete teardown."""
    if order.allow_incomplete:
        return Removed(f"{problem}; the files were not removed")
    fix = "restore the unit's tree, or pass --allow-incomplete to leave the files on the branch"
    return Failed(FailureCategory.OWNERSHIP, True, f"{problem}; {fix}")


def _get(
    context: ExecutionContext, cluster: str | None, applications: Sequence[str]
) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield the name and live object of each Application that exists. Raises _QueryFailed."""
    if cluster is None:
        raise _QueryFailed("the Cluster of its Argo CD has no live.context to look with")
    for namespace, names in _batches(applications):
        command = _kubectl(cluster, namespace, "get", "-o", "json", "--ignore-not-found", _REQUEST_TIMEOUT, names=names)
        result = context.run(command, capture_stdout=True)
        if problem := _problem(result):
            raise _QueryFailed(problem)
        try:
            existing = dict(_parse_objects(result.stdout))
        except ValueError:
            raise _QueryFailed("kubectl did not return a list of Applications") from None
        yield from ((f"{namespace}/{name}", existing[name]) for name in names if name in existing)


def _batches(applications: Sequence[str]) -> Iterator[tuple[str, list[str]]]:
    by_namespace: dict[str, list[str]] = {}
    for application in applications:
        namespace, _, name = application.partition("/")
        by_namespace.setdefault(namespace, []).append(name)
    for namespace, names in sorted(by_namespace.items()):
        for start in range(0, len(names), _BATCH_SIZE):
            yield namespace, names[start : start + _BATCH_SIZE]


def _kubectl(cluster: str, namespace: str, verb: str, *options: str, names: Sequence[str]) -> list[str]:
    resources = [f"{_RESOURCE}/{name}" for name in names]
    return ["kubectl", f"--context={cluster}", f"--namespace={namespace}", verb, *options, "--", *resources]


def _problem(result: ToolResult) -> str:
    if result.missing:
        return "there is no kubectl on the PATH of the unit"
    if result.start_error is not None:
        return f"kubectl cannot be started: {result.start_error}"
    if result.timed_out or result.cancelled:
        return "the time of the unit was over before kubectl answered" if result.timed_out else "the run was cancelled"
    if result.exit_code != 0:
        detail = f": {result.last_line}" if result.last_line else ""
        return f"kubectl ended with {f'exit code {result.exit_code}' if result.signal is None else 'a signal'}{detail}"
    return "kubectl printed more than nyl reads" if result.truncated else ""


def _parse_objects(output: bytes) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Parse kubectl's output, which is empty, one object or a list. Raises ValueError."""
    if not output.strip():
        return
    document = json.loads(output)
    if not isinstance(document, Mapping):
        raise ValueError("the output is not an object")
    items: Any = document.get("items") if str(document.get("kind", "")).endswith("List") else [document]
    if not isinstance(items, list):
        raise ValueError("`items` is not a list")
    for item in items:
        metadata = item.get("metadata") if isinstance(item, Mapping) else None
        if not isinstance(metadata, Mapping) or not isinstance(metadata.get("name"), str):
            raise ValueError("an object has no name")
        yield metadata["name"], item
