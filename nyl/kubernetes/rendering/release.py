"""Render Releases to files, one per Kubernetes object. `render_releases` takes each Release through three steps:

1. `read_bundle` renders the templates in the Release's own *entry file* and its includes, which form its *bundle*.
2. `_expand_bundle` replaces documents such as a HelmChart with the objects that they generate.
3. `_render_files` sets default namespaces with `Placement`, and serializes the objects with `ReleaseFiles`.

Only step 2 runs in parallel. If the Release is unchanged since it was published, that step copies its published files
instead, and step 3 is skipped. Either way, the result is a `FreshRelease`.

A kind's *scope* is whether it is namespaced or cluster-wide. The scopes of custom kinds come from
CustomResourceDefinitions (CRDs), which may belong to another Release.
"""

import json
from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from itertools import islice

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.process.cancellation import CancellationToken
from nyl.core.structs import replace
from nyl.kubernetes.catalog.options import SYNC_OPTIONS, split_options, with_options
from nyl.kubernetes.declared.session import RenderSession
from nyl.kubernetes.expansion.expander import Expander
from nyl.kubernetes.expansion.references import ExpandedRelease, ExpansionContext, is_expandable
from nyl.kubernetes.model.layout import RenderedRelease, duplicate_object_error, file_facts, manifest_path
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
from nyl.kubernetes.rendering.bundles import Bundle, read_bundle
from nyl.kubernetes.rendering.jobs import FreshRelease, ReleaseJob
from nyl.kubernetes.rendering.remote_releases import with_repository_url
from nyl.kubernetes.rendering.reuse import PublishedReleases

_ENTRY_FILES_PER_READ = 100
_QUEUE_DEPTH = 4
"""Number of queued Releases per Helm worker."""
_MAX_CLIENT_SIDE_BYTES = 250_000
"""Client-side apply copies an object into its annotations. They are limited to 256 KiB, and controllers add others."""
_Pending = tuple[ReleaseJob, Bundle, "Future[ExpandedRelease | FreshRelease]"]
"""A Release whose `_expand_bundle` was submitted to a worker."""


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
        return tuple(dict.fromkeys((*((self.destination,) if self.destination else ()), *self.additional)))


@dataclass
class Placement:
    """Assigns namespaces to one Release's objects."""

    rules: NamespaceRules
    scopes: Mapping[KindName, KindScope]
    """The scopes that the CRDs known so far declare."""
    open_kinds: dict[KindName, KindScope | None] = field(default_factory=dict)
    """The scope used for each custom kind, or None if unknown. The Release is rendered again if a later CRD differs."""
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
        if scope is None or default is None:
            return manifest
        self._check_namespace(manifest, default)
        rest = {key: value for key, value in metadata.items() if key not in ("name", "namespace")}
        name_field = "name" if metadata.get("name") else "generateName"
        placed = {name_field: metadata[name_field], "namespace": default, **rest}
        return replace(manifest, value={**manifest.value, "metadata": placed})

    def _scope(self, kind: KindName) -> KindScope | None:
        scope = BUILT_IN_SCOPES.get(kind)
        if scope is None:
            scope = self.open_kinds[kind] = self.scopes.get(kind)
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


def render_releases(
    session: RenderSession,
    jobs: Iterable[ReleaseJob],
    scopes: Mapping[KindName, KindScope],
    published: PublishedReleases | None = None,
) -> Iterator[tuple[ReleaseJob, FreshRelease]]:
    """Yield rendered Releases in any order, then raise all errors together.

    The caller may add each Release's CRDs to `scopes` while it iterates. With `published`, an unchanged Release is
    copied from the published branch instead of being expanded.
    """
    problems = Problems()
    max_pending = session.options.concurrency * _QUEUE_DEPTH
    pending: deque[_Pending] = deque()
    with _open_expander(session) as expander, ThreadPoolExecutor(session.options.concurrency) as pool:
        for job, content in _with_entry_files(jobs):
            _check_cancelled(session.cancellation)
            try:
                bundle = read_bundle(job.source, job.templates, content)
            except NylError as error:
                problems.add(with_repository_url(error, job.source.origin))
                continue
            if any(is_expandable(manifest, job.project.aliases) for manifest in bundle.manifests):
                reusable = published if published and published.has(job) else None
                pending.append((job, bundle, pool.submit(_expand_bundle, job, bundle, expander, reusable)))
            else:
                yield from _collect_result(job, bundle, ExpandedRelease(bundle.manifests), scopes, problems)
            while len(pending) > max_pending:
                yield from _collect_result(*pending.popleft(), scopes, problems)
        while pending:
            yield from _collect_result(*pending.popleft(), scopes, problems)
    problems.raise_any()


class ReleaseFiles:
    """Turns the expanded objects of one Release into files, one at a time.

    With `marks_large_objects`, an object that is too large for client-side apply gets `ServerSideApply=true`.
    """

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
        # `file_identity` names the file. Duplicates are found by `facts.identity`, which differs in that it omits the
        # namespace of a cluster-wide kind.
        file_identity = placed.identity
        if file_identity.is_generated:
            # Several hooks can have the same `generateName`, so their files are numbered.
            self._hooks_per_prefix[file_identity] += 1
            name = f"{file_identity.name}.hook-{self._hooks_per_prefix[file_identity]}"
            file_identity = ObjectIdentity(file_identity.group, file_identity.kind, file_identity.namespace, name)
        elif (first := self._by_identity.get(facts.identity)) is not None:
            if first.value == placed.value:
                return  # An exact duplicate is written once.
            origin = f"{first.location}{_origin_of(first)}"
            raise duplicate_object_error(facts.identity, origin, facts.origin, _origin_of(placed))
        self._by_identity[facts.identity] = placed
        path = manifest_path(file_identity)
        if path in self.files:
            raise _path_collision_error(path, self.files[path], placed)
        self.files[path] = facts
        self.bodies.append(content)
        definition = declared_scope(placed)  # None unless the object is a CRD
        if definition is not None:
            kind, scope = definition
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
    own = "".join(f"{key}{value}" for key, value in annotations.items())
    return len(copy.encode()) + escapes + len(own.encode()) > _MAX_CLIENT_SIDE_BYTES


def _with_server_side_apply(manifest: Manifest) -> Manifest:
    metadata = manifest.value["metadata"]
    annotations = with_options(metadata.get("annotations") or {}, ["ServerSideApply=true"])
    return replace(manifest, value={**manifest.value, "metadata": {**metadata, "annotations": annotations}})


def _open_expander(session: RenderSession) -> Expander:
    """Create an expander. The caller must close it."""
    return Expander(
        session.artifacts,
        session.git_files,
        session.environ,
        session.cache,
        session.cancellation,
        session.options.concurrency,
        session.project.config.helm_repositories,
        session.secrets,
        session.known_versions,
    )


def _with_entry_files(jobs: Iterable[ReleaseJob]) -> Iterator[tuple[ReleaseJob, bytes]]:
    """Yield each job with its entry file's content, reading in batches."""
    remaining = iter(jobs)
    while batch := list(islice(remaining, _ENTRY_FILES_PER_READ)):
        by_tree: dict[int, list[ReleaseJob]] = {}
        for job in batch:
            by_tree.setdefault(id(job.source.tree), []).append(job)
        for tree_jobs in by_tree.values():
            contents = tree_jobs[0].source.tree.read_many([job.source.entry_file for job in tree_jobs])
            yield from ((job, contents[job.source.entry_file]) for job in tree_jobs)


def _check_cancelled(cancellation: CancellationToken) -> None:
    if cancellation.cancelled:
        raise NylError(Code.RUN_CANCELLED, "Rendering was cancelled; nothing was written.", "run the command again")


def _expand_bundle(
    job: ReleaseJob, bundle: Bundle, expander: Expander, published: PublishedReleases | None = None
) -> ExpandedRelease | FreshRelease:
    """Expand a bundle. If the Release is unchanged since it was `published`, return its finished files instead."""
    context = ExpansionContext(
        job.project, job.destination or "default", job.kube_version, job.api_versions, job.cluster
    )
    if published is not None:
        # List the Release's source files and downloads without running a tool. `restore` takes that list as a Release
        # without files, and adds the published files if nothing has changed.
        dependencies = expander.expand(bundle.manifests, replace(context, only_inputs=True))
        release_without_files = _render_files(job, bundle, replace(dependencies, manifests=()), scopes={}).release
        if reused := published.restore(job, release_without_files):
            return reused
    return expander.expand(bundle.manifests, context)


def _collect_result(
    job: ReleaseJob,
    bundle: Bundle,
    expansion: Future[ExpandedRelease | FreshRelease] | ExpandedRelease,
    scopes: Mapping[KindName, KindScope],
    problems: Problems,
) -> Iterator[tuple[ReleaseJob, FreshRelease]]:
    """Wait for a Release's expansion and yield its files. If it fails, add the error to `problems` instead."""
    try:
        expanded = expansion if isinstance(expansion, ExpandedRelease) else expansion.result()
        # `_expand_bundle` returns a FreshRelease if it has copied the published files, which need no rendering.
        fresh = expanded if isinstance(expanded, FreshRelease) else _render_files(job, bundle, expanded, scopes)
    except NylError as error:
        problems.add(with_repository_url(error, job.source.origin))
        return
    yield job, fresh


def _render_files(
    job: ReleaseJob, bundle: Bundle, expansion: ExpandedRelease, scopes: Mapping[KindName, KindScope]
) -> FreshRelease:
    """Serialize a Release. `scopes` comes from other Releases' CRDs. Raises the errors of `ReleaseFiles.add`."""
    placement = Placement(_namespace_rules(job, bundle), {**scopes, **_own_scopes(expansion)})
    files = ReleaseFiles(placement, marks_large_objects=job.marks_large_objects)
    manifests = expansion.manifests
    if job.preview is not None:
        manifests = job.preview.manifests(manifests, placement.rules.namespaces, job.source.document.location)
    files.add_all(manifests)
    rendered = RenderedRelease(
        spec=bundle.spec,
        files=files.files,
        sizes=tuple(map(len, files.bodies)),
        scopes=files.scopes,
        open_kinds=placement.open_kinds,
        includes=bundle.includes,
        sources={**bundle.sources, **expansion.sources},
        folders=expansion.folders,
        artifacts=expansion.artifacts,
        warnings=(*bundle.warnings, *expansion.warnings, *placement.warnings, *files.warnings),
        links=expansion.links,
        tools=expansion.tools,
    )
    return FreshRelease(rendered, b"".join(files.bodies), uses_helm=bool(expansion.tools))


def _namespace_rules(job: ReleaseJob, bundle: Bundle) -> NamespaceRules:
    additional = bundle.spec.additional_namespaces
    return NamespaceRules(str(job.address), job.destination, additional, is_checked=job.is_scoped)


def _own_scopes(expansion: ExpandedRelease) -> dict[KindName, KindScope]:
    return dict(scope for manifest in expansion.manifests if (scope := declared_scope(manifest)) is not None)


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
