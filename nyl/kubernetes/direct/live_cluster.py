"""Read and write a cluster's objects with kubectl, for `nyl diff` and `nyl apply`.

Both commands first call `LiveCluster.resolve`, which pairs each rendered object with its live version in a
`ClusterObject`. They then pass those objects to `submit`, which runs a server-side `kubectl diff` or `kubectl apply`.
"""

import dataclasses
import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import Location
from nyl.core.structs import replace
from nyl.core.tracing import TracedError
from nyl.kubernetes.direct.kubectl import Kubectl, KubectlResult, KubectlVerb, Schedule, schedule_of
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

FIELD_MANAGER = "nyl"
_RENDERED_LOCATION = Location("the rendered Release")


class ClusterError(TracedError):
    """A cluster operation failed. Earlier operations are not undone."""


class ClusterObject(Struct, frozen=True):
    """A rendered object with its final namespace."""

    identity: ObjectIdentity
    manifest: Manifest
    content: bytes
    schedule: Schedule
    """When the object is applied, and whether it is a *task*: a hook that runs to completion, such as a Job."""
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
        if FIELD_MANAGER not in managers and managers & {"kubectl", "kubectl-client-side-apply"}:
            return "kubectl"
        return FIELD_MANAGER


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
        scopes = self._scopes | declared_scopes(manifests)
        placed = []
        for obj, manifest in zip(objects, manifests, strict=True):
            is_namespaced = scopes.get(kind_of(manifest.value)) is not KindScope.CLUSTER
            placed.append(_with_namespace(obj, manifest, namespace, needs_namespace=is_namespaced and bool(namespace)))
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
            return {Manifest(value, (), _RENDERED_LOCATION).identity: value for value in values}
        except ValueError, KeyError, TypeError:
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


def _parse(content: bytes) -> Manifest:
    (parsed,) = read_manifests(content.decode(), _RENDERED_LOCATION.file)
    return Manifest(parsed.value, (), _RENDERED_LOCATION)


def declared_scopes(manifests: Iterable[Manifest]) -> dict[KindName, KindScope]:
    """Return the kinds that the CustomResourceDefinitions among the manifests declare."""
    return dict(filter(None, map(declared_scope, manifests)))


def _with_namespace(obj: DirectObject, manifest: Manifest, default: str, *, needs_namespace: bool) -> ClusterObject:
    """Put an object that lacks a namespace in `default`. If it needs none, omit the namespace from its identity."""
    namespace = (obj.identity.namespace or default) if needs_namespace else ""
    identity = dataclasses.replace(obj.identity, namespace=namespace)
    content = obj.content
    if needs_namespace and not obj.identity.namespace:
        metadata = {**manifest.value["metadata"], "namespace": default}
        manifest = replace(manifest, value={**manifest.value, "metadata": metadata})
        content = manifest_bytes(manifest)
    return ClusterObject(identity, manifest, content, schedule_of(manifest.value))
