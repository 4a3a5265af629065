"""Compare a Release's rendered objects with a cluster, or apply them, for `nyl diff` and `nyl apply`.

Both commands call `LiveCluster.resolve` to read the objects' live state, and create an `Inventory` to find objects that
were removed from the Release. They then call `diff_objects` or `Applier.apply`.

Objects are applied in four *phases*: Namespaces and CRDs, pre-hooks, ordinary objects, and post-hooks. Each phase is
divided into *waves* by Argo CD's `sync-wave` or Helm's `hook-weight` annotation.

A *task* is a hook that runs to completion: a Job, Pod or Workflow. An existing task is deleted and created again, so
that it reruns. The exception is an install hook, such as `helm.sh/hook: pre-install`, which runs only once.
"""

import dataclasses
import json
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import groupby
from typing import Any

import msgspec
from msgspec import Struct

from nyl.core.clock import Backoff, attempts
from nyl.core.diagnostics import Location
from nyl.core.structs import replace
from nyl.core.tracing import TracedError
from nyl.kubernetes.direct.kubectl import (
    Kubectl,
    KubectlResult,
    KubectlVerb,
    Phase,
    Schedule,
    schedule_of,
    task_succeeded,
)
from nyl.kubernetes.direct.release import DirectObject
from nyl.kubernetes.model.manifests import (
    KindName,
    KindScope,
    Manifest,
    ObjectIdentity,
    declared_scope,
    kind_of,
    manifest_bytes,
)
from nyl.kubernetes.model.yaml_reading import read_manifests

_FIELD_MANAGER = "nyl"
_RENDERED = Location("the rendered Release")
_CRD_TIMEOUT_SECONDS = 60
_IMMUTABLE_ERRORS = ("field is immutable", "pod updates may not change")
_OUTDATED_CRD_ERRORS = ("no matches for kind", "failed to create typed patch object", "is invalid")


class ClusterError(TracedError):
    """A cluster operation failed. Earlier operations are not undone."""


class ClusterObject(Struct, frozen=True):
    """A rendered object with its final namespace."""

    identity: ObjectIdentity
    manifest: Manifest
    content: bytes
    schedule: Schedule
    live: Mapping[str, Any] | None = None
    """The object in the cluster, or None if it does not exist."""

    @property
    def kind(self) -> KindName:
        """The API group and kind."""
        return self.identity.group, self.identity.kind

    @property
    def is_generated(self) -> bool:
        """Whether the object uses `generateName`, so that every apply creates a new one."""
        return self.identity.is_generated

    @property
    def is_kept(self) -> bool:
        """Whether this is an install hook that already exists, and is therefore not run again."""
        return self.live is not None and self.schedule.is_task and not self.schedule.reruns

    @property
    def field_manager(self) -> str:
        """The field manager for server-side apply: `nyl`, or `kubectl` for an object from `kubectl apply`.

        If nyl applied such an object under its own name, changed fields would conflict and removed fields would stay.
        """
        entries = self.live["metadata"].get("managedFields", ()) if self.live else ()
        managers = {entry.get("manager") for entry in entries}
        if _FIELD_MANAGER not in managers and managers & {"kubectl", "kubectl-client-side-apply"}:
            return "kubectl"
        return _FIELD_MANAGER


class LiveCluster:
    """One command's connection to a cluster. Collects output and warnings, so that they survive a ClusterError."""

    def __init__(self, kubectl: Kubectl) -> None:
        self.kubectl = kubectl
        self.output: list[str] = []
        self.warnings: list[str] = []
        self._versions: dict[KindName, str] = {}
        self._scopes: dict[KindName, KindScope] = {}

    def discover(self) -> set[KindName]:
        """Refresh and return the kinds that the cluster serves."""
        result = self.kubectl.run(KubectlVerb.API_RESOURCES, b"", "--no-headers")
        if not result.stdout:  # One unavailable API group fails the command, but the others are listed.
            self.check(result)
        for line in result.stdout.splitlines():
            match line.split():  # For example, "deployments deploy apps/v1 true Deployment".
                case [*_, version, "true" | "false" as namespaced, name]:
                    kind = (version.rpartition("/")[0], name)
                    self._versions[kind] = version
                    self._scopes[kind] = KindScope.NAMESPACED if namespaced == "true" else KindScope.CLUSTER
        return set(self._versions)

    def serves(self, kind: KindName) -> bool:
        """Return whether `discover` found a kind."""
        return kind in self._versions

    def default_namespace(self) -> str:
        """Return the namespace that kubectl uses for objects without one."""
        probe = b'{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "nyl"}}'
        options = ("--dry-run=client", "--validate=false", "--output=jsonpath={.metadata.namespace}")
        return self.check(self.kubectl.run(KubectlVerb.CREATE, probe, *options)).stdout

    def resolve(self, objects: Sequence[DirectObject], namespace: str) -> list[ClusterObject]:
        """Read the objects' live state. Namespaced objects that do not set a namespace are put in `namespace`."""
        self.discover()
        manifests = [_parse(obj.content) for obj in objects]
        scopes = self._scopes | _declared_scopes(manifests)
        placed = []
        for obj, manifest in zip(objects, manifests, strict=True):
            is_cluster_scoped = scopes.get(kind_of(manifest.value)) is KindScope.CLUSTER
            placed.append(_with_namespace(obj, manifest, "" if is_cluster_scoped else namespace))
        live = self.get(obj.identity for obj in placed if not obj.is_generated)
        return [replace(obj, live=live.get(obj.identity)) for obj in placed]

    def get(self, identities: Iterable[ObjectIdentity]) -> dict[ObjectIdentity, Mapping[str, Any]]:
        """Return those of the objects that exist."""
        references = [
            {"apiVersion": version, "kind": obj.kind, "metadata": {"name": obj.name, "namespace": obj.namespace}}
            for obj in identities
            if (version := self._versions.get((obj.group, obj.kind)))
        ]
        if not references:
            return {}
        stream = "\n".join(map(json.dumps, references)).encode()
        return self.query(KubectlVerb.GET, stream, "--ignore-not-found", "--show-managed-fields")

    def query(self, verb: KubectlVerb, manifests: bytes, *options: str) -> dict[ObjectIdentity, Mapping[str, Any]]:
        """Run a command and return the objects that it prints."""
        text = self.check(self.kubectl.run(verb, manifests, "--output=json", *options)).stdout
        if not text.strip():
            return {}
        try:
            document = json.loads(text)
            values = document["items"] if document["kind"] == "List" else [document]
            return {Manifest(value, (), _RENDERED).identity: value for value in values}
        except (ValueError, KeyError, TypeError):
            raise ClusterError(f"cannot parse the output of `kubectl {verb}`") from None

    def submit(self, verb: KubectlVerb, objects: Sequence[ClusterObject], *options: str) -> bool:
        """Diff or apply objects under their field managers. Return whether a diff found differences."""
        differs = False
        for manager in sorted({obj.field_manager for obj in objects}):
            stream = b"---\n".join(obj.content for obj in objects if obj.field_manager == manager)
            result = self.kubectl.run(verb, stream, f"--field-manager={manager}", *options)
            self.output.append(result.stdout)
            differs |= self.check(result).differs
        return differs

    def check(self, result: KubectlResult) -> KubectlResult:
        """Collect a result's warnings. Raises ClusterError for a failure."""
        if result.failure:
            raise ClusterError(result.failure)
        self.warnings += result.stderr.splitlines()
        return result


class Applier(Struct, frozen=True):
    """Applies a Release. `hook_timeout` is in seconds; without it, tasks are started but not awaited."""

    cluster: LiveCluster
    announce: Callable[[str], None]
    force_conflicts: bool = False
    hook_timeout: float | None = None

    def apply(self, objects: Sequence[ClusterObject]) -> None:
        """Apply the objects wave by wave. Raises ClusterError at the first wave that fails."""
        ordered = sorted(objects, key=lambda obj: obj.schedule)
        for (phase, _), members in groupby(ordered, key=lambda obj: (obj.schedule.phase, obj.schedule.wave)):
            self._apply_wave(list(members))
            if phase is Phase.DEFINITIONS:
                self._wait_for_definitions(objects)

    def _apply_wave(self, objects: Sequence[ClusterObject]) -> None:
        plain = [obj for obj in objects if not (obj.is_generated or obj.schedule.is_task)]
        self.cluster.submit(KubectlVerb.APPLY, plain, *(["--force-conflicts"] if self.force_conflicts else []))
        started = [(obj, self._create(obj)) for obj in objects if obj.is_generated or obj.schedule.is_task]
        tasks = {identity for obj, identity in started if obj.schedule.is_task}
        if self.hook_timeout is not None:
            self._wait(lambda: self._drop_finished(tasks), self.hook_timeout)

    def _create(self, hook: ClusterObject) -> ObjectIdentity:
        """Create a task or an object with `generateName`, and return its identity in the cluster."""
        cluster = self.cluster
        if hook.is_generated:
            (identity,) = cluster.query(KubectlVerb.CREATE, hook.content, f"--field-manager={_FIELD_MANAGER}")
            cluster.output.append(f"{identity} created\n")
            return identity
        if hook.is_kept:
            cluster.output.append(f"{hook.identity} skipped: the install hook exists; delete it to run it again\n")
            return hook.identity
        if hook.live:
            deleted = cluster.kubectl.run(KubectlVerb.DELETE, hook.content, "--ignore-not-found", "--timeout=5m")
            cluster.output.append(cluster.check(deleted).stdout)
        cluster.submit(KubectlVerb.APPLY, [replace(hook, live=None)])  # The task is new, so its field manager is nyl.
        return hook.identity

    def _drop_finished(self, tasks: set[ObjectIdentity]) -> list[str]:
        """Remove the tasks that succeeded from the set, and describe those still running. Raise if one failed."""
        live = self.cluster.get(tasks)
        for task in sorted(tasks):
            if task not in live:
                raise ClusterError(f"hook {task} was deleted before its result could be read")
            succeeded = task_succeeded(live[task])
            if succeeded is False:
                raise ClusterError(
                    f"hook {task} failed; see `kubectl logs -n {task.namespace} {task.kind}/{task.name}`"
                )
            if succeeded:
                tasks.remove(task)
        return [f"hook {task}" for task in tasks]

    def _wait_for_definitions(self, objects: Sequence[ClusterObject]) -> None:
        """Wait until the cluster serves each kind that the Release both defines with a CRD and uses."""
        needed = _declared_scopes(obj.manifest for obj in objects).keys() & {obj.kind for obj in objects}
        if needed:
            self._wait(
                lambda: [f"the CRD of {kind}.{group}" for group, kind in needed - self.cluster.discover()],
                _CRD_TIMEOUT_SECONDS,
            )

    def _wait(self, pending: Callable[[], Collection[str]], seconds: float) -> None:
        """Poll until `pending` returns no more names."""
        deadline = time.monotonic() + seconds
        for attempt in attempts(time.sleep, None, Backoff()):
            names = ", ".join(sorted(pending()))
            if not names:
                return
            if time.monotonic() >= deadline:
                raise ClusterError(f"timed out after {seconds:g}s waiting for {names}")
            if attempt == 1:
                self.announce(f"waiting for {names}")


def diff_objects(cluster: LiveCluster, objects: Sequence[ClusterObject]) -> bool:
    """Add the differences to the cluster's output, and return whether there are any. Raises ClusterError.

    `kubectl diff` needs a server-side dry run. An object for which that is impossible is printed in full instead.
    """
    missing_namespaces = _missing_namespaces(cluster, objects)
    crd_kinds = _declared_scopes(obj.manifest for obj in objects)
    definitions_differ = _diff(cluster, [obj for obj in objects if obj.schedule.phase is Phase.DEFINITIONS])
    differs = definitions_differ
    ordinary = []
    may_need_new_crd = []
    for obj in objects:
        if obj.schedule.phase is Phase.DEFINITIONS or obj.is_kept:
            continue
        lacks_crd = obj.kind in crd_kinds and not cluster.serves(obj.kind)
        if obj.is_generated:
            cluster.output.append(_as_added_file(obj, "created by every apply"))
        elif obj.identity.namespace in missing_namespaces or lacks_crd:
            cluster.output.append(_as_added_file(obj, "new"))
            differs = True
        elif obj.live and obj.schedule.reruns:
            # An apply deletes this task first, so a change to an immutable field is not an error.
            differs |= _diff(cluster, [obj], _IMMUTABLE_ERRORS, "replaced")
        elif obj.kind in crd_kinds and definitions_differ:
            # The dry run uses the installed CRD, which may reject an object that the Release's CRD accepts.
            may_need_new_crd.append(obj)
        else:
            ordinary.append(obj)
    differs |= _diff(cluster, ordinary)
    differs |= _diff(cluster, may_need_new_crd, _OUTDATED_CRD_ERRORS, "does not match the installed CRD")
    return differs


class Inventory:
    """A ConfigMap that lists a Release's applied objects, so that nyl can report those later removed from the Release.

    The list is only used for that report, so failures to read or write it are warnings.
    """

    def __init__(self, cluster: LiveCluster, release: str, namespace: str, objects: Sequence[ClusterObject]) -> None:
        self._cluster = cluster
        self._identity = ObjectIdentity("", "ConfigMap", namespace, f"nyl-inventory.{release}")
        # Namespaces are not tracked: they are generated only with --target, and deleting one deletes its contents.
        self._current = {obj.identity for obj in objects if not obj.is_generated and obj.kind != ("", "Namespace")}
        self._recorded: set[ObjectIdentity] | None = None
        """The ConfigMap's list, or None if it could not be read."""
        self.others: list[ObjectIdentity] = []
        """The objects from earlier applies that still exist in the cluster, but are not among `objects`."""
        try:
            self._read()
        except (ClusterError, msgspec.DecodeError) as error:
            self._warn(error)

    def save(self) -> None:
        """Add the current objects and drop the deleted ones. An unreadable inventory is left unchanged."""
        objects = {*self._current, *self.others}
        if self._recorded is None or objects == self._recorded:
            return
        document = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": self._identity.name, "namespace": self._identity.namespace},
            "data": {"objects": msgspec.json.encode(sorted(objects)).decode()},
        }
        options = (f"--field-manager={_FIELD_MANAGER}", "--force-conflicts")
        if failure := self._cluster.kubectl.run(KubectlVerb.APPLY, json.dumps(document).encode(), *options).failure:
            self._warn(failure)

    def _read(self) -> None:
        stored = self._cluster.get([self._identity]).get(self._identity, {})
        recorded = msgspec.json.decode(stored.get("data", {}).get("objects", "[]"), type=set[ObjectIdentity])
        self.others = sorted(self._cluster.get(recorded - self._current))
        self._recorded = recorded

    def _warn(self, error: object) -> None:
        self._cluster.warnings.append(f"cannot track removed objects in {self._identity}: {error}")


def _parse(content: bytes) -> Manifest:
    (parsed,) = read_manifests(content.decode(), _RENDERED.file)
    return Manifest(parsed.value, (), _RENDERED)


def _declared_scopes(manifests: Iterable[Manifest]) -> dict[KindName, KindScope]:
    """Return the kinds that the CustomResourceDefinitions among the manifests declare."""
    return dict(filter(None, map(declared_scope, manifests)))


def _with_namespace(obj: DirectObject, manifest: Manifest, default: str) -> ClusterObject:
    """Put an object without a namespace in `default`. For a cluster-scoped kind, pass '' to clear the namespace."""
    is_namespaced = bool(default)
    namespace = (obj.identity.namespace or default) if is_namespaced else ""
    identity = dataclasses.replace(obj.identity, namespace=namespace)
    content = obj.content
    if is_namespaced and not obj.identity.namespace:
        metadata = {**manifest.value["metadata"], "namespace": default}
        manifest = replace(manifest, value={**manifest.value, "metadata": metadata})
        content = manifest_bytes(manifest)
    return ClusterObject(identity, manifest, content, schedule_of(manifest.value))


def _missing_namespaces(cluster: LiveCluster, objects: Sequence[ClusterObject]) -> set[str]:
    """Return the objects' namespaces that do not exist yet. Warn about those that the Release does not create."""
    in_release = {obj.identity.name: obj.live for obj in objects if obj.kind == ("", "Namespace")}
    external = {obj.identity.namespace for obj in objects if obj.live is None} - {"", *in_release}
    try:
        existing = {found.name for found in cluster.get(ObjectIdentity("", "Namespace", "", name) for name in external)}
    except ClusterError:  # Users who are confined to a namespace often cannot read Namespace objects.
        existing = external
    for name in sorted(external - existing):
        cluster.warnings.append(f"namespace {name} does not exist; create it before running `nyl apply`")
    return (external - existing) | {name for name, live in in_release.items() if live is None}


def _diff(cluster: LiveCluster, objects: Sequence[ClusterObject], expected: Sequence[str] = (), note: str = "") -> bool:
    """Run a server-side diff. Objects that fail with an `expected` message are printed in full with a note."""
    start = len(cluster.output)
    try:
        return cluster.submit(KubectlVerb.DIFF, objects, "--force-conflicts")
    except ClusterError as error:
        if not any(message in str(error) for message in expected):
            raise
    # Discard the partial output. If there are several objects, diff them one by one to find those that fail.
    del cluster.output[start:]
    if len(objects) == 1:
        cluster.output.append(_as_added_file(objects[0], note))
    else:
        for obj in objects:
            _diff(cluster, [obj], expected, note)
    return True


def _as_added_file(obj: ClusterObject, note: str) -> str:
    """Format an object as an added file. Like kubectl, mask a Secret's values."""
    value = dict(obj.manifest.value)
    if obj.kind == ("", "Secret"):
        for field in value.keys() & {"data", "stringData"}:
            value[field] = dict.fromkeys(value[field], "***") if isinstance(value[field], Mapping) else "***"
    lines = manifest_bytes(replace(obj.manifest, value=value)).decode().splitlines()
    header = f"--- /dev/null\n+++ {obj.identity} ({note})\n@@ -0,0 +1,{len(lines)} @@\n"
    return header + "".join(f"+{line}\n" for line in lines)
