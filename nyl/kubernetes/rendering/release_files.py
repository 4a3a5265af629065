"""Turn the Kubernetes objects of one Release into files, such as `deployment.apps/shop/web.yaml`.

`ReleaseFiles.add` has `Placement` set the object's namespace, serializes the object, and rejects duplicates.

Only a namespaced object gets a default namespace, so `Placement` needs each kind's *scope*: namespaced or cluster-wide.
The scopes of custom kinds come from CustomResourceDefinitions (CRDs), which may belong to another Release.
"""

import json
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.structs import replace
from nyl.kubernetes.catalog.options import SYNC_OPTIONS, split_options, with_options
from nyl.kubernetes.model.layout import duplicate_object_error, file_facts, manifest_path
from nyl.kubernetes.model.manifests import (
    BUILT_IN_SCOPES,
    KEEP_LIVE_SECRET,
    KindName,
    KindScope,
    Manifest,
    ObjectIdentity,
    declared_scope,
    kind_of,
    manifest_bytes,
)
from nyl.kubernetes.model.sops import SopsEncrypted, has_sops_values
from nyl.kubernetes.model.tree import FileFacts

_MAX_CLIENT_SIDE_BYTES = 250_000
"""Client-side apply copies an object into its annotations. They are limited to 256 KiB, and controllers add others."""


class NamespaceRules(Struct, frozen=True):
    """The default and allowed namespaces of one Release."""

    release: str
    """The Release's name in messages."""
    destination: str | None
    """The default namespace, or None to leave it unset."""
    additional: tuple[str, ...] = ()
    is_checked: bool = True
    """Whether other namespaces are rejected."""

    @property
    def namespaces(self) -> tuple[str, ...]:
        """The distinct allowed namespaces."""
        default = (self.destination,) if self.destination else ()
        return tuple(dict.fromkeys((*default, *self.additional)))


@dataclass
class Placement:
    """Assigns namespaces to one Release's objects."""

    rules: NamespaceRules
    scopes: Mapping[KindName, KindScope]
    """The scopes that the CRDs known so far declare."""
    custom_kind_scopes: dict[KindName, KindScope | None] = field(default_factory=dict)
    """The scope assumed for each custom kind, or None. It is still open: a later CRD that differs causes a rerender."""
    warnings: list[Diagnostic] = field(default_factory=list)

    def placed(self, manifest: Manifest) -> Manifest:
        """Return the object with its namespace set. Raises NYL-OBJECT-NAME, NYL-NAMESPACE-SCOPE."""
        metadata = manifest.value.get("metadata") or {}
        if not metadata.get("name") and not (manifest.is_hook and metadata.get("generateName")):
            raise _unnamed_error(manifest, "generateName" in metadata)
        namespace = metadata.get("namespace")
        scope = self._scope(kind_of(manifest.value))
        if scope is KindScope.CLUSTER:
            # The provenance lists the source file, and then each chart or other step that generated the object.
            is_handwritten = len(manifest.provenance) == 1
            if namespace and is_handwritten:
                problem = f"{_describe(manifest)} sets the namespace {namespace}, but its kind is cluster-scoped"
                self.warnings.append(manifest.warning(problem, "remove `metadata.namespace`; Kubernetes ignores it"))
            return manifest
        if namespace:
            self._check_namespace(manifest, namespace)
            return manifest
        # `manifest.namespace` is the default that the object's chart sets, if any.
        default = manifest.namespace or self.rules.destination
        if scope is None or default is None:  # A kind of unknown scope may be cluster-wide.
            return manifest
        self._check_namespace(manifest, default)
        rest = {key: value for key, value in metadata.items() if key not in ("name", "namespace")}
        name_field = "name" if metadata.get("name") else "generateName"
        new_metadata = {name_field: metadata[name_field], "namespace": default, **rest}
        return replace(manifest, value={**manifest.value, "metadata": new_metadata})

    def _scope(self, kind: KindName) -> KindScope | None:
        scope = BUILT_IN_SCOPES.get(kind)
        if scope is None:
            scope = self.scopes.get(kind)
            self.custom_kind_scopes[kind] = scope
        return scope

    def _check_namespace(self, manifest: Manifest, namespace: str) -> None:
        rules = self.rules
        if not rules.is_checked or namespace in rules.namespaces:
            return
        location = manifest.location
        raise NylError(
            Code.NAMESPACE_SCOPE,
            f"{location}: {_describe(manifest)} is in the namespace {namespace}, but Release {rules.release} allows "
            f"only {', '.join(rules.namespaces)}.",
            f"change its namespace, or add {namespace} to the Release's `spec.additionalNamespaces`",
            location=location,
        )


class ReleaseFiles:
    """Collects the files. With `marks_large_objects`, objects too large for client-side apply get `ServerSideApply`."""

    def __init__(self, placement: Placement, *, marks_large_objects: bool = False) -> None:
        self.files: dict[str, FileFacts] = {}
        self.bodies: list[bytes] = []
        """The contents of `files`, in the same order."""
        self.scopes: dict[KindName, KindScope] = {}
        """The scopes that this Release's CRDs declare."""
        self.warnings: list[Diagnostic] = []
        self._placement = placement
        self._marks_large_objects = marks_large_objects
        self._by_identity: dict[ObjectIdentity, Manifest] = {}
        self._hooks_per_prefix: Counter[ObjectIdentity] = Counter()

    def add(self, manifest: Manifest) -> None:
        """Add an object. Raises NYL-OBJECT-NAME, NYL-NAMESPACE-SCOPE, NYL-OBJECT-TAKEN, NYL-MANIFEST-INVALID."""
        if kind_of(manifest.value)[0] == "kustomize.config.k8s.io":
            raise _kustomization_error(manifest)
        placed, content = self._serialized(self._placement.placed(manifest))
        if has_sops_values(placed.value, content):
            raise SopsEncrypted(f"a value in {_describe(placed)}", placed.location)
        facts = file_facts(placed, content)
        assert facts.identity is not None
        # `facts.identity` omits the namespace of a cluster-wide kind, because Kubernetes ignores it.
        first = self._by_identity.get(facts.identity)
        if first is not None and not placed.identity.is_generated:
            if first.value == placed.value:
                return  # An exact duplicate is written once.
            origin = f"{first.location}{_origin_of(first)}"
            raise duplicate_object_error(facts.identity, origin, facts.origin, _origin_of(placed))
        self._by_identity[facts.identity] = placed
        path = self._new_path(placed.identity)
        if path in self.files:
            raise _path_collision_error(path, self.files[path], placed)
        self.files[path] = facts
        self.bodies.append(content)
        if crd := declared_scope(placed):
            kind, scope = crd
            self.scopes[kind] = scope
        if _is_plain_secret(placed):
            self.warnings.append(_secret_warning(placed))

    def add_all(self, manifests: tuple[Manifest, ...]) -> None:
        """Add objects. Raises all errors together."""
        problems = Problems()
        for manifest in manifests:
            try:
                self.add(manifest)
            except NylError as error:
                problems.add(error)
        problems.raise_any()

    def _new_path(self, identity: ObjectIdentity) -> str:
        """Return an object's path. Several hooks can have the same `generateName`, so their files are numbered."""
        if not identity.is_generated:
            return manifest_path(identity)
        self._hooks_per_prefix[identity] += 1
        name = f"{identity.name}.hook-{self._hooks_per_prefix[identity]}"
        return manifest_path(ObjectIdentity(identity.group, identity.kind, identity.namespace, name))

    def _serialized(self, manifest: Manifest) -> tuple[Manifest, bytes]:
        try:
            if self._marks_large_objects and _needs_server_side_apply(manifest):
                manifest = _with_server_side_apply(manifest)
            return manifest, manifest_bytes(manifest)
        except (ValueError, TypeError) as error:
            raise _unwritable_error(manifest, str(error)) from None


def _needs_server_side_apply(manifest: Manifest) -> bool:
    """Check whether the annotations would exceed their limit once kubectl adds `last-applied-configuration`."""
    annotations = manifest.value["metadata"].get("annotations") or {}
    if not isinstance(annotations, Mapping) or "Replace=true" in split_options(manifest.annotation(SYNC_OPTIONS)):
        return False
    copy = json.dumps(manifest.value, separators=(",", ":"), ensure_ascii=False)
    # Go's JSON encoder writes each of these characters as a six-byte escape, which adds five bytes.
    escapes = 5 * sum(map(copy.count, "<>&"))
    other_annotations = "".join(f"{key}{value}" for key, value in annotations.items())
    return len(copy.encode()) + escapes + len(other_annotations.encode()) > _MAX_CLIENT_SIDE_BYTES


def _with_server_side_apply(manifest: Manifest) -> Manifest:
    metadata = manifest.value["metadata"]
    annotations = with_options(metadata.get("annotations") or {}, ["ServerSideApply=true"])
    return replace(manifest, value={**manifest.value, "metadata": {**metadata, "annotations": annotations}})


def _kustomization_error(manifest: Manifest) -> NylError:
    message = f"a {manifest.value['kind']}{_origin_of(manifest)} is input for Kustomize, not a Kubernetes object."
    fix = "remove its directory from `spec.include` and add a Kustomize document (k8s.nyl/v1) with `spec.path`"
    return NylError(Code.MANIFEST_INVALID, message, fix).at(manifest.location)


def _origin_of(manifest: Manifest) -> str:
    """Return a message suffix with an expanded object's chart and template."""
    parts = (*manifest.provenance[1:], *((f"template {manifest.helm_source}",) if manifest.helm_source else ()))
    return f" (from {', '.join(parts)})" if parts else ""


def _unwritable_error(manifest: Manifest, reason: str) -> NylError:
    location = manifest.location
    message = f"{location}: {manifest.value['kind']}{_origin_of(manifest)} cannot be written as YAML: {reason}."
    return NylError(Code.MANIFEST_INVALID, message, "correct the value", location=location)


def _describe(manifest: Manifest) -> str:
    return f"{manifest.value['kind']} {manifest.identity.name}{_origin_of(manifest)}"


def _path_collision_error(path: str, first: FileFacts, second: Manifest) -> NylError:
    location = second.location
    objects = f"{second.identity}{_origin_of(second)} and {first.identity} ({first.origin})"
    message = f"{location}: {objects} share the path {path}."
    return NylError(Code.PATH_COLLISION, message, "rename one of the two", location=location)


def _is_plain_secret(manifest: Manifest) -> bool:
    value = manifest.value
    return kind_of(value) == ("", "Secret") and bool(value.get("data") or value.get("stringData"))


def _secret_warning(manifest: Manifest) -> Diagnostic:
    location = manifest.location
    return Diagnostic(
        Code.TREE_SECRET,
        f"{location}: {_describe(manifest)} contains unencrypted data, "
        "visible to anyone who can read the published branch.",
        f"use an encrypted or external secret, such as a SealedSecret or an ExternalSecret; {KEEP_LIVE_SECRET}",
        Severity.WARNING,
        location=location,
    )


def _unnamed_error(manifest: Manifest, is_generated: bool) -> NylError:
    location = manifest.location
    problem = "has no name"
    if is_generated:
        problem = "uses `metadata.generateName`, which is only supported for Helm and Argo CD hooks"
    return NylError(
        Code.OBJECT_NAME,
        f"{location}: {manifest.value['apiVersion']} {manifest.value['kind']}{_origin_of(manifest)} {problem}.",
        "set `metadata.name`",
        location=location,
    )
