"""Warn about manifests that render without an error, but may not reach the cluster as the user expects.

| Function | Example |
| --- | --- |
| `unknown_kinds` | A manifest has `kind: Deploymnet`, or is a custom resource without a CRD and without a namespace. |
| `argocd_warnings` | A Release has a ClusterRole, which its Argo CD AppProject forbids. |
| `unused_manifests` | `web/service.yaml` is in a group's source directory, but no Release includes it. |

A kind has an *unknown scope* if it is neither built in nor defined by a CRD, so that it may or may not be namespaced.
"""

import posixpath
from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, Severity
from nyl.core.text import nearest
from nyl.kubernetes.catalog.project_rules import permission_warnings
from nyl.kubernetes.declared.group_releases import source_files
from nyl.kubernetes.model.layout import RenderedRelease
from nyl.kubernetes.model.manifests import BUILT_IN_SCOPES, KindName, Manifest, ObjectIdentity
from nyl.kubernetes.model.resources import ReleaseAddress
from nyl.kubernetes.model.tree import FileFacts
from nyl.kubernetes.rendering.selection import TargetReleases, excluded_source_directories
from nyl.project.files.recorded_reads import RecordingTree
from nyl.project.parsing.envelopes import split_documents

_MAX_APPLICATION_BYTES = 10_000_000
"""Argo CD's default limit for the manifests of one directory Application."""
_PACKAGE_FILES = ("Chart.yaml", "kustomization.yaml", "kustomization.yml", "Kustomization")
"""The files that mark a directory as a Helm chart or a kustomization."""


def unknown_kinds(releases: Collection[RenderedRelease]) -> Iterator[Diagnostic]:
    """Yield one NYL-KIND-SCOPE-UNKNOWN warning per kind of unknown scope that lacks a namespace or may be a typo."""
    unknown = kinds_of_unknown_scope(releases)
    if not unknown:
        return
    for release in releases:
        for facts in release.files.values():
            identity = facts.identity
            if identity is None or (identity.group, identity.kind) not in unknown:
                continue
            if identity.namespace and not _similar_kind(identity.group, identity.kind):
                continue
            unknown.discard((identity.group, identity.kind))  # Warn only once per kind.
            yield Diagnostic(
                Code.KIND_SCOPE_UNKNOWN,
                f"{facts.origin}: cannot determine whether kind {identity.kind} ({identity.group or 'v1'}) is "
                "namespaced, so no default namespace is set.",
                _unknown_kind_fix(identity),
                Severity.WARNING,
                location=Location.parse(facts.origin),
            )


def kinds_of_unknown_scope(releases: Iterable[RenderedRelease]) -> set[KindName]:
    """Return the API group and name of each kind of unknown scope that the Releases use."""
    # A kind's scope is None if no CRD declares it.
    return {kind for release in releases for kind, scope in release.custom_kind_scopes.items() if scope is None}


def _unknown_kind_fix(identity: ObjectIdentity) -> str:
    fix = "add the kind's CustomResourceDefinition to the target"
    if not identity.namespace:
        fix += ", or set `metadata.namespace` explicitly"
    close = _similar_kind(identity.group, identity.kind)
    return f"did you mean {close}? Otherwise {fix}" if close else fix


def _similar_kind(group: str, kind: str) -> str | None:
    return nearest(kind, [known for api_group, known in BUILT_IN_SCOPES if api_group == group])


def argocd_warnings(
    selection: TargetReleases,
    releases: Mapping[ReleaseAddress, RenderedRelease],
    generated: Collection[Manifest],
    files: Mapping[str, FileFacts],
) -> Iterator[Diagnostic]:
    """Warn about Applications that their AppProjects forbid or that are too large.

    `generated` has the Applications, AppProjects and Namespaces that nyl adds. `files` has every file, by path.
    """
    paths = sorted(files)
    unknown = kinds_of_unknown_scope(releases.values())

    def objects_in(source_path: str) -> Iterator[ObjectIdentity]:
        directory = source_path.removeprefix(f"{selection.target.target.publication.prefix}/")
        # "0" is the character after "/", so this slice of the sorted paths is everything under the directory.
        for path in paths[bisect_left(paths, f"{directory}/") : bisect_left(paths, f"{directory}0")]:
            identity = files[path].identity
            if identity is None:
                continue
            # `permission_warnings` would treat an object of unknown scope without a namespace as cluster-scoped.
            has_known_scope = bool(identity.namespace) or (identity.group, identity.kind) not in unknown
            if has_known_scope:
                yield identity

    catalog = [manifest for manifest in generated if manifest.value["kind"] != "Namespace"]
    yield from permission_warnings(catalog, selection.target.argocd.namespace, objects_in)
    for address, release in releases.items():
        if (size := sum(release.sizes)) > _MAX_APPLICATION_BYTES:
            location = selection.releases[address].document.location
            message = f"{location}: Release {address} renders {size / 1e6:.1f} MB; Argo CD's default limit is 10 MB."
            fix = "split the Release, or raise `reposerver.max.combined.directory.manifests.size` in Argo CD"
            yield Diagnostic(Code.ARGOCD_REJECTS, message, fix, Severity.WARNING, location=location)


def unused_manifests(selection: TargetReleases, used: Collection[str]) -> Iterator[Diagnostic]:
    """Warn about the project's manifests whose paths are not in `used`, except in chart and Kustomize directories."""
    tree = selection.session.tree
    if isinstance(tree, RecordingTree):
        # A RecordingTree records each file that is read as an input of a cached result. If it read the unused files,
        # editing one of them would invalidate that result.
        return
    for group in selection.groups.values():
        if group.source.is_remote:
            continue
        paths = [path for path, entry in tree.under(group.source.path) if entry.is_regular]
        unused = source_files(group.source, (path for path in paths if path not in used))
        if not unused:
            continue
        packages = (posixpath.dirname(path) for path in paths if posixpath.basename(path) in _PACKAGE_FILES)
        skipped = tuple(f"{directory}/" for directory in (*packages, *excluded_source_directories(selection.session)))
        candidates = [path for path in unused if not path.startswith(skipped)]
        for path, content in sorted(tree.read_many(candidates).items()):
            if has_objects(content):
                yield Diagnostic(
                    Code.MANIFEST_UNUSED,
                    f"{path} belongs to no Release and is not deployed to DeploymentTarget {selection.target.name}.",
                    f"add it to a Release's `spec.include`, or to `spec.source.exclude` of group {group.name}",
                    Severity.WARNING,
                    location=Location(path),
                )


def has_objects(content: bytes) -> bool:
    """Return whether a file has documents that a Release could deploy, without rendering its templates."""
    documents = split_documents(content.decode("utf-8-sig", "replace").replace("\r\n", "\n"))
    versions = (document.api_version() for document in documents if document.kind())
    return any(version and "gitops.nyl/" not in version for version in versions)  # Skip nyl's own resources.
