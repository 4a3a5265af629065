"""Read and refresh Argo CD's Applications with kubectl, and read the objects that they deploy.

Applications are named `<namespace>/<name>`, such as `argocd/web`. To watch a rollout, create a `ClusterClient` for the
context from `argocd_context`, and call its `read` in a loop over `polls`.

"The role" is the RBAC role of that kubeconfig context. It may have few permissions, so the client falls back to
narrower queries when one is forbidden, and continues without refreshes if it cannot request them.
"""

import json
import select
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from enum import IntEnum
from typing import Any

import msgspec

from nyl.core.clock import parse_duration
from nyl.core.tool_result import ToolResult
from nyl.core.tracing import TracedError
from nyl.kubernetes.declared.declarations import declared_target
from nyl.kubernetes.declared.targets import effective_target
from nyl.units.context import show_progress
from nyl.units.driver import ExecutionContext
from nyl.units.publication.live import REFRESH, LiveApplication, Resource
from nyl.units.source_project import SourceProject

_APPLICATIONS = "applications.v1alpha1.argoproj.io"
"""Includes the API version, because kubectl otherwise discards its discovery cache in every call."""
_APPLICATION_SETS = "applicationsets.v1alpha1.argoproj.io"
_SET_REFRESH = "argocd.argoproj.io/application-set-refresh"
_BATCH_SIZE = 50
"""The most names to pass in one call, so that they fit on the command line."""
_FIRST_PAUSE_SECONDS = 0.5
_LONGEST_PAUSE_SECONDS = 5.0
_PAUSE_FACTOR = 1.3
_ACCESS_FIX = "check `live.context` of Argo CD's Cluster, and the runner's kubeconfig"


class QueryFailed(TracedError):
    """A kubectl call failed. The message is a clause that callers put in their own sentence."""

    def __init__(self, problem: str, fix: str = _ACCESS_FIX) -> None:
        super().__init__(problem)
        self.fix = fix


class QueryTooWide(QueryFailed):
    """The query was denied or its response was too large, so one for fewer Applications may succeed."""


class _Scope(IntEnum):
    CLUSTER = 0
    NAMESPACE = 1
    APPLICATION = 2


class ClusterClient:
    """Runs kubectl in a unit's execution `context`. `cluster` is the kubeconfig context; if None, every query fails."""

    def __init__(self, context: ExecutionContext, cluster: str | None) -> None:
        self.context = context
        self.cluster = cluster
        self._scope = _Scope.CLUSTER
        self._may_refresh = True

    def read(self, names: Collection[str], catalog: str = "") -> dict[str, LiveApplication]:
        """Return the Applications that exist among `names`, `catalog` and its children. Raises QueryFailed.

        `catalog` is the parent Application of an app of apps, or "" if there is none. This takes one request if the
        role may list Applications in all namespaces. Otherwise it takes one per namespace or per Application.
        """
        wanted = {*names, catalog} - {""}
        objects = self._read_applications(wanted)
        children = set(_to_application(catalog, objects[catalog]).children) if catalog in objects else set()
        unread = children - wanted
        if self._scope is not _Scope.APPLICATION:  # The query has returned whole namespaces, with the children in them.
            listed_namespaces = _by_namespace(wanted).keys()
            unread = {name for name in unread if name.partition("/")[0] not in listed_namespaces}
        # A child that is no longer published can be in a namespace that the role is not required to cover.
        with suppress(QueryTooWide):
            objects |= self._read_applications(unread)
        return {name: _to_application(name, objects[name]) for name in sorted(wanted | children) if name in objects}

    def refresh(self, names: Collection[str]) -> bool:
        """Make Argo CD read the branch now instead of at its next poll. Return whether the role may do that."""
        if not self._may_refresh:
            return False
        for namespace, resources in _batches(names):
            arguments = (f"--namespace={namespace}", "--overwrite", "--", *resources, f"{REFRESH}=normal")
            try:
                self._checked_output("annotate", *arguments)
            except QueryFailed:
                self._may_refresh = False
                show_progress(self.context, "Cannot request a refresh, so Argo CD may take some minutes to start")
                break
        return self._may_refresh

    def read_namespace(self, namespace: str, prefix: str) -> dict[str, LiveApplication]:
        """Return a namespace's Applications whose names start with `prefix`. Raises QueryFailed."""
        query = (_APPLICATIONS, "--chunk-size=0", f"--namespace={namespace}")
        objects = _parse_applications([self._checked_output("get", "--output=json", *query)])
        full_prefix = f"{namespace}/{prefix}"
        return {name: _to_application(name, item) for name, item in objects.items() if name.startswith(full_prefix)}

    def refresh_application_set(self, namespace: str, name: str) -> None:
        """Make an ApplicationSet read the branch now. Raises QueryFailed."""
        arguments = (f"--namespace={namespace}", "--overwrite", f"{_APPLICATION_SETS}/{name}", f"{_SET_REFRESH}=true")
        try:
            self._checked_output("annotate", *arguments)
        except QueryFailed as error:
            fix = f"check that it exists and that the role may `get` and `patch` it, or {_ACCESS_FIX}"
            raise QueryFailed(f"ApplicationSet {namespace}/{name} cannot be refreshed: {error}", fix) from None

    def terminate(self, application: LiveApplication) -> None:
        """Stop a running sync like `argocd app terminate-op`, unless it has ended since it was read."""
        started = msgspec.to_builtins(application.status.operation_state.started_at)
        patch = [
            {"op": "test", "path": "/status/operationState/startedAt", "value": started},
            {"op": "test", "path": "/status/operationState/phase", "value": "Running"},
            {"op": "replace", "path": "/status/operationState/phase", "value": "Terminating"},
        ]
        metadata = application.metadata
        address = (f"--namespace={metadata.namespace}", f"{_APPLICATIONS}/{metadata.name}")
        # Ignore a failure. The next poll tries again, or reports that the sync is still running.
        self._kubectl("patch", *address, "--type=json", f"--patch={json.dumps(patch)}")

    def refresh_interval(self, namespace: str) -> timedelta | None:
        """Return the longest time between Argo CD's own refreshes, or None if the role cannot read its settings."""
        try:
            output = self._checked_output("get", "--output=json", f"--namespace={namespace}", "configmap/argocd-cm")
            return configured_interval(json.loads(output).get("data") or {})
        except QueryFailed, ValueError:
            return None

    def read_resources(self, resources: Sequence[Resource]) -> dict[Resource, Mapping[str, Any]]:
        """Return those of an Application's objects that can be read, up to `_BATCH_SIZE` per namespace."""
        found: dict[Resource, Mapping[str, Any]] = {}
        for namespace in dict.fromkeys(each.namespace for each in resources):
            wanted = {(each.kind, each.name): each for each in resources if each.namespace == namespace}
            addresses = [each.address for each in wanted.values()][:_BATCH_SIZE]
            with suppress(QueryFailed, ValueError):
                # kubectl prints the objects that it could read, even if it fails for others.
                result = self._kubectl("get", "--output=json", f"--namespace={namespace}", "--", *addresses)
                items = {(item.get("kind"), item["metadata"]["name"]): item for _, item in _items(result.stdout)}
                found |= {resource: items[key] for key, resource in wanted.items() if key in items}
        return found

    def list_objects(self, namespace: str, resource: str, *options: str) -> list[Mapping[str, Any]]:
        """Return a namespace's objects of one resource, such as `pods`. Raises QueryFailed."""
        output = self._checked_output("get", "--output=json", f"--namespace={namespace}", resource, *options)
        try:
            return [item for _, item in _items(output)]
        except ValueError:
            raise QueryFailed(f"kubectl did not return a list of {resource}") from None

    def _read_applications(self, names: Collection[str]) -> dict[str, Any]:
        """Read these Applications and any others that the query returns. Use the widest scope that has not failed."""
        namespaces = _by_namespace(names)
        scope = self._scope
        if scope is _Scope.CLUSTER and len(namespaces) <= 1:
            scope = _Scope.NAMESPACE
        if scope is _Scope.CLUSTER:
            queries = [["--all-namespaces"]]
        elif scope is _Scope.NAMESPACE:
            queries = [[f"--namespace={namespace}"] for namespace in namespaces]
        else:
            queries = [[f"--namespace={each}", "--ignore-not-found", "--", *batch] for each, batch in _batches(names)]
        list_arguments = [] if scope is _Scope.APPLICATION else [_APPLICATIONS, "--chunk-size=0"]
        try:
            outputs = [self._checked_output("get", "--output=json", *list_arguments, *query) for query in queries]
        except QueryTooWide:
            if scope is _Scope.APPLICATION:
                raise
            self._scope = _Scope(scope + 1)  # the next narrower scope, also for later reads
            show_progress(self.context, f"Reading each {self._scope.name.capitalize()} separately instead")
            return self._read_applications(names)
        return _parse_applications(outputs)

    def _checked_output(self, verb: str, *arguments: str) -> bytes:
        result = self._kubectl(verb, *arguments)
        _raise_if_failed(result)
        return result.stdout

    def _kubectl(self, verb: str, *arguments: str) -> ToolResult:
        if self.cluster is None:
            fix = "set `spec.live.context` on the Cluster that runs Argo CD"
            raise QueryFailed("the Cluster of its Argo CD has no live.context to look with", fix)
        command = ["kubectl", f"--context={self.cluster}", "--request-timeout=30s", verb, *arguments]
        return self.context.run(command, capture_stdout=True)


def argocd_context(source: SourceProject, target: str) -> str | None:
    """Return the kubeconfig context of the cluster that runs a target's Argo CD. Raises NylError."""
    declarations = source.session.declarations
    effective = effective_target(declarations, declared_target(source.project, target))
    return declarations.clusters[effective.argocd_cluster].context


def configured_interval(settings: Mapping[str, str]) -> timedelta:
    """Return the longest time between refreshes that `argocd-cm` specifies. Raises ValueError."""
    interval = _duration(settings.get("timeout.reconciliation") or "3m")
    if not interval:  # Argo CD then refreshes only on a webhook or a change in the cluster.
        return timedelta.max
    return interval + _duration(settings.get("timeout.reconciliation.jitter") or "0")


def polls(context: ExecutionContext, until: float) -> Iterator[None]:
    """Yield immediately, and then after each pause, until the run is cancelled or `time.monotonic()` is `until`."""
    pause = _FIRST_PAUSE_SECONDS
    cancelled = select.poll()
    cancelled.register(context.cancellation.requested.fileno(), select.POLLIN)
    yield
    while (rest := until - time.monotonic()) > 0 and not cancelled.poll(min(pause, rest) * 1000):
        yield
        pause = min(pause * _PAUSE_FACTOR, _LONGEST_PAUSE_SECONDS)


def _duration(text: str) -> timedelta:
    is_zero = not text.strip("0hms")  # such as `0`, `0s` or `0h0m`
    return timedelta() if is_zero else parse_duration(text)


def _by_namespace(names: Collection[str]) -> dict[str, list[str]]:
    """Group Applications by namespace, as kubectl's `<resource type>/<name>` arguments."""
    resources: dict[str, list[str]] = {}
    for application in sorted(names):
        namespace, _, name = application.partition("/")
        resources.setdefault(namespace, []).append(f"{_APPLICATIONS}/{name}")
    return resources


def _batches(names: Collection[str]) -> Iterator[tuple[str, Sequence[str]]]:
    for namespace, resources in _by_namespace(names).items():
        for start in range(0, len(resources), _BATCH_SIZE):
            yield namespace, resources[start : start + _BATCH_SIZE]


def _raise_if_failed(result: ToolResult) -> None:
    if result.missing:
        raise QueryFailed("there is no kubectl on the PATH of the unit", "install kubectl")
    if result.start_error is not None:
        raise QueryFailed(f"kubectl cannot be started: {result.start_error}", "install kubectl again")
    if result.cancelled:
        raise QueryFailed("the run was cancelled")
    if result.timed_out:
        raise QueryFailed("the time of the unit was over before kubectl answered", "increase the unit's `timeout`")
    if result.exit_code != 0:
        detail = f": {result.last_line}" if result.last_line else ""
        ending = f"exit code {result.exit_code}" if result.signal is None else "a signal"
        if "(Forbidden)" in result.last_line:
            fix = "grant `get` and `list` on `applications.argoproj.io` in the Applications' namespaces"
            raise QueryTooWide(f"kubectl ended with {ending}{detail}", fix)
        raise QueryFailed(f"kubectl ended with {ending}{detail}")
    if result.truncated:
        raise QueryTooWide("kubectl printed more than nyl reads")


def _parse_applications(outputs: Sequence[bytes]) -> dict[str, Any]:
    try:
        return {name: item for output in outputs for name, item in _items(output)}
    except ValueError:
        raise QueryFailed("kubectl did not return a list of Applications") from None


def _items(output: bytes) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield `<namespace>/<name>` and each object from an empty output, one object or a list. Raises ValueError."""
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
        yield f"{metadata.get('namespace')}/{metadata['name']}", item


def _to_application(name: str, item: Mapping[str, Any]) -> LiveApplication:
    try:
        return msgspec.convert(item, LiveApplication)
    except msgspec.ValidationError as error:
        raise QueryFailed(f"Application {name} is invalid: {error}", "correct it in the cluster") from None
