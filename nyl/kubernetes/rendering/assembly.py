"""Combine a DeploymentTarget's rendered Releases into its tree: the directory of manifests that Argo CD syncs.

    platform/web/     the objects of the Release `web` in the group `platform`, and its generated Namespace
    _nyl/namespaces/  generated Namespaces that belong to no Release
    _nyl/catalog/     the catalog: Argo CD's Applications and AppProjects, and a parent Application that syncs them

A tree can also have state files, which contain values for the inputs of Releases.

`TreeAssembly.tree` is the entry point. It generates the Namespaces and the catalog, raises errors for conflicts between
Releases, and warns about manifests that would not reach the cluster. It needs only each file's `FileFacts`: its hashes,
the object in it, and its source line. `CompiledContents` reads the contents on demand.

A kind has an *unknown scope* if it is neither built in nor defined by a CRD, so that it may or may not be namespaced.
"""

import hashlib
import os
import posixpath
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from typing import Any

from msgspec import Struct

from nyl import __version__
from nyl.core.cache import Cache, CacheTable
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems, Severity
from nyl.core.structs import replace
from nyl.core.text import nearest
from nyl.git.config import shared_url
from nyl.git.repository import checked_remote_name, project_url
from nyl.kubernetes.catalog.applications import (
    ApplicationNames,
    CatalogContext,
    app_project,
    application,
    catalog_application,
    namespace_application,
    unique_objects,
    with_matching_diff,
)
from nyl.kubernetes.catalog.namespaces import ManagedNamespace, NamespaceUser, authored_namespaces, managed_namespaces
from nyl.kubernetes.catalog.overrides import customized, permission_warnings
from nyl.kubernetes.declared.group_releases import GroupRelease, source_files
from nyl.kubernetes.inputs.resolution import ResolvedInputs
from nyl.kubernetes.inputs.sources import check_path
from nyl.kubernetes.model.layout import (
    PLACEHOLDER,
    RenderedRelease,
    catalog_path,
    content_facts,
    dedicated_folder,
    duplicate_object_error,
    file_facts,
    manifest_path,
)
from nyl.kubernetes.model.manifests import BUILT_IN_SCOPES, KindName, Manifest, ObjectIdentity, digest_of
from nyl.kubernetes.model.resources import ReleaseAddress, SyncDefaults
from nyl.kubernetes.model.tree import FileFacts, RenderedTree, path_collisions
from nyl.kubernetes.rendering.plan import TargetPlan, excluded_source_directories
from nyl.kubernetes.rendering.previews import without_protection
from nyl.kubernetes.sources.artifacts import LINK
from nyl.kubernetes.sources.filtered_files import unfiltered_warnings
from nyl.project.files.trees import RecordingTree
from nyl.project.parsing.envelopes import split_documents

_Overrides = Mapping[ReleaseAddress, Mapping[str, Any]]
_MAX_APPLICATION_BYTES = 10_000_000
"""Argo CD's default limit for the manifests of one directory Application."""
_PACKAGE_FILES = ("Chart.yaml", "kustomization.yaml", "kustomization.yml", "Kustomization")
"""The files that mark a directory as a Helm chart or a kustomization."""


class ReleaseBytes(Struct, frozen=True):
    """A Release's directory and a reader for its concatenated file contents."""

    folder: str
    release: RenderedRelease
    read: Callable[[], bytes]


class TreeAssembly(Struct, frozen=True):
    """The parts of a target's tree."""

    plan: TargetPlan
    inputs: ResolvedInputs
    releases: Mapping[ReleaseAddress, RenderedRelease]

    def tree(self, contents: Collection[ReleaseBytes]) -> RenderedTree:
        """Build the tree. `contents` has a reader for each Release's files. Raises all conflicts together."""
        problems = Problems()
        generated = dict(self._generate_objects(problems))
        extra_files = self._extra_files(generated)
        check_folders(self.plan, problems)
        check_includes(self.plan, self.releases, problems)
        files = [*self._release_files(), *((path, facts) for path, (facts, _) in extra_files.items())]
        check_objects(files, problems, dict(self._default_namespaces()))
        for problem in path_collisions(files):
            problems.add(problem)
        source_digests = self._source_digests(problems)
        problems.raise_any()
        target = self.plan.target
        return RenderedTree(
            target=target.target,
            cluster=target.cluster,
            files=dict(sorted(files)),
            contents=CompiledContents({path: content for path, (_, content) in extra_files.items()}, contents),
            inputs=dict(sorted({**source_digests, **self.inputs.provenance}.items())),
            commit=self.plan.session.commit,
            releases=len(self.releases),
            read_state=self.inputs.read_state,
            suspended_state=self.inputs.suspended_state,
            warnings=(
                *self._warnings(),
                *_argocd_warnings(self.plan, self.releases, generated.values(), dict(files)),
                *_unused_manifests(self.plan, source_digests.keys() | self.inputs.provenance.keys()),
                *unfiltered_warnings(self.plan.session.unfiltered),
            ),
            project=self.plan.session.identity,
            unreadable=self.plan.unreadable,
            missing_sources=self.plan.missing_sources,
        )

    def _extra_files(self, generated: Mapping[str, Manifest]) -> dict[str, tuple[FileFacts, bytes]]:
        """Return the files that no Release renders: the `generated` objects, state files and placeholders."""
        files = _serialize_objects(cache=self.plan.session.known, manifests=generated)
        for state_file in self.inputs.state_files:
            files[state_file.path] = content_facts(state_file.content), state_file.content
        # Argo CD cannot sync an Application whose directory is missing, so an empty one gets a `.gitkeep`.
        for folder in self._empty_folders(generated):
            files[f"{folder}/{PLACEHOLDER}"] = content_facts(b""), b""
        return files

    def _release_files(self) -> Iterator[tuple[str, FileFacts]]:
        for address, release in self.releases.items():
            folder = self.plan.folders[address]
            for path, facts in release.files.items():
                yield f"{folder}/{path}", facts

    def _empty_folders(self, generated: Collection[str]) -> Iterator[str]:
        for address, release in self.releases.items():
            folder = self.plan.folders[address]
            if not release.files and not any(path.startswith(f"{folder}/") for path in generated):
                yield folder

    def _default_namespaces(self) -> Iterator[tuple[str, str]]:
        """Yield the path of each object of unknown scope, and the namespace that Argo CD would default it to."""
        for address, release in self.releases.items():
            unknown = _kinds_of_unknown_scope([release])
            if not unknown:
                continue
            for path, facts in release.files.items():
                if facts.identity and (facts.identity.group, facts.identity.kind) in unknown:
                    yield f"{self.plan.folders[address]}/{path}", self.plan.releases[address].destination or ""

    def _generate_objects(self, problems: Problems) -> Iterator[tuple[str, Manifest]]:
        """Yield the generated Namespaces and catalog objects with their paths."""
        has_previews = any(target.is_template for target in self.plan.session.declarations.targets.values())
        # With the name `dev`, a fix writes `shop-dev` as `shop-{{ target.metadata.name }}`, which previews match too.
        name_for_fixes = self.plan.target.name if has_previews else None
        try:
            managed = managed_namespaces(self.users(), self.plan.groups, name_for_fixes)
        except NylError as error:
            problems.add(error)
            managed = ()
        for namespace in managed:
            manifest = namespace.manifest()
            yield f"{self._folder_of(namespace)}/{manifest_path(manifest.identity)}", manifest
        overrides = {address: release.spec.application_override for address, release in self.releases.items()}
        for manifest in _catalog_objects(self.plan, overrides, managed, problems):
            yield catalog_path(manifest.identity), manifest

    def users(self) -> Iterator[NamespaceUser]:
        """Yield, for each Release, the namespaces that it deploys to and the Namespace objects that it defines."""
        for address, planned in self.plan.releases.items():
            release = self.releases[address]
            namespaces = (*filter(None, (planned.destination,)), *release.spec.additional_namespaces)
            authored = authored_namespaces((facts.identity, facts.origin) for facts in release.files.values())
            yield NamespaceUser(address, planned.group, planned.document.location, namespaces, dict(authored))

    def _folder_of(self, namespace: ManagedNamespace) -> str:
        return self.plan.folders[namespace.owner] if namespace.owner else dedicated_folder(namespace.name)

    def _source_digests(self, problems: Problems) -> dict[str, str]:
        """Return the digest of each source file, for the tree's index.

        The key is a local file's path, `@git/<url>@<commit>/<path>` in another repository, or `@link/<path>` for a
        symlink.
        """
        local_files = self.plan.sources()
        other_files: dict[str, str] = {}
        for address, release in self.releases.items():
            remote = self.plan.remote.source(self.plan.releases[address].group)
            if remote is None:
                local_files.update(release.sources)
            else:
                other_files.update({remote.key(path): digest for path, digest in release.sources.items()})
            for path, target in release.links.items():
                # Another repository's symlinks need no entry: its files' keys already contain the commit.
                if target and remote is None:
                    other_files[f"{LINK}{path}"] = hashlib.sha256(os.fsencode(target)).hexdigest()
        check_sources(local_files, problems)
        return {**local_files, **other_files}

    def _warnings(self) -> tuple[Diagnostic, ...]:
        release_warnings = (warning for release in self.releases.values() for warning in release.warnings)
        return tuple(
            dict.fromkeys(
                (*self.plan.warnings, *self.inputs.warnings, *release_warnings, *unknown_kinds(self.releases.values()))
            )
        )


class CompiledContents:
    """Reads the files of a rendered tree."""

    def __init__(self, others: Mapping[str, bytes], releases: Collection[ReleaseBytes]) -> None:
        """`others` has the contents of the files that no Release renders, by path."""
        self._others = others
        self._releases = {release.folder: release for release in releases}

    def read_many(self, paths: Collection[str]) -> Mapping[str, bytes]:
        """Return file contents. Raises KeyError for a path that is not in the tree."""
        contents: dict[str, bytes] = {}
        wanted: dict[str, list[str]] = {}
        for path in paths:
            if path in self._others:
                contents[path] = self._others[path]
            else:
                wanted.setdefault(self._folder_of(path), []).append(path)
        for folder, release_paths in wanted.items():
            contents.update(self._read_release(self._releases[folder], release_paths))
        return contents

    def _folder_of(self, path: str) -> str:
        folder = path
        while folder := folder.rpartition("/")[0]:
            if folder in self._releases:
                return folder
        raise KeyError(path)

    @staticmethod
    def _read_release(source: ReleaseBytes, paths: Collection[str]) -> dict[str, bytes]:
        data = source.read()
        offset = 0
        ranges = {}
        for path, size in zip(source.release.files, source.release.sizes, strict=True):
            ranges[f"{source.folder}/{path}"] = (offset, offset + size)
            offset += size
        return {path: data[slice(*ranges[path])] for path in paths}


def has_objects(content: bytes) -> bool:
    """Return whether a file has documents that a Release could deploy, without rendering its templates."""
    documents = split_documents(content.decode("utf-8-sig", "replace").replace("\r\n", "\n"))
    versions = (document.api_version() for document in documents if document.kind())
    return any(version and "gitops.nyl/" not in version for version in versions)


def check_objects(
    files: Iterable[tuple[str, FileFacts]], problems: Problems, namespaces: Mapping[str, str] | None = None
) -> None:
    """Add NYL-OBJECT-TAKEN for each duplicate object. `namespaces` has the default namespaces of files, by path."""
    first: dict[ObjectIdentity, FileFacts] = {}
    for path, facts in files:
        identity = facts.identity
        if identity is None or identity.is_generated:
            continue
        if namespaces and path in namespaces and not identity.namespace:
            identity = replace(identity, namespace=namespaces[path])
        known = first.setdefault(identity, facts)
        if known is not facts:
            problems.add(duplicate_object_error(identity, known.origin, facts.origin))


def check_includes(plan: TargetPlan, releases: Mapping[ReleaseAddress, RenderedRelease], problems: Problems) -> None:
    """Add NYL-INCLUDE-INVALID for each file that two Releases include.

    A glob that starts at the repository root, such as `/shared/*.yaml`, is exempt, so that Releases can share files.
    """
    owners: dict[tuple[str, str], ReleaseAddress] = {}
    for address, release in releases.items():
        planned = plan.releases[address]
        source = planned.group.source.repository
        relative = (paths for glob, paths in release.includes.items() if not glob.startswith("/"))
        for path in sorted({path for paths in relative for path in paths}):
            owner = owners.setdefault((source.url if source else "", path), address)
            if owner != address:
                location = planned.document.location
                message = f"{location}: Release {address} includes {path}, which Release {owner} "
                message += f"({plan.releases[owner].document.location}) also includes."
                fix = "narrow `spec.include` in one of the Releases"
                problems.add(NylError(Code.INCLUDE_INVALID, message, fix, location=location))


def check_folders(plan: TargetPlan, problems: Problems) -> None:
    """Add NYL-PATH-COLLISION if Release directories overlap, ignoring case: two Applications would sync them."""
    folders = {address: f"{folder.lower()}/" for address, folder in plan.folders.items()}
    # In sorted order, a directory precedes those inside it. `outer` is the stack of Releases around the current one.
    outer: list[ReleaseAddress] = []
    for address in sorted(folders, key=lambda address: (folders[address], address)):
        while outer and not folders[address].startswith(folders[outer[-1]]):
            outer.pop()
        if outer:
            problems.add(_overlap_error(plan, outer[-1], address))
        outer.append(address)


def check_sources(sources: Iterable[str], problems: Problems) -> None:
    """Add NYL-PATH-REFUSED for source paths that start with `@`, which `_nyl/index.json` reserves."""
    for path in sources:
        try:
            check_path(path)
        except NylError as problem:
            problems.add(problem)


def unknown_kinds(releases: Collection[RenderedRelease]) -> Iterator[Diagnostic]:
    """Yield one NYL-KIND-SCOPE-UNKNOWN warning per kind of unknown scope that lacks a namespace or may be a typo."""
    unknown = _kinds_of_unknown_scope(releases)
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


def _kinds_of_unknown_scope(releases: Iterable[RenderedRelease]) -> set[KindName]:
    return {kind for release in releases for kind, scope in release.open_kinds.items() if scope is None}


def _serialize_objects(cache: Cache, manifests: Mapping[str, Manifest]) -> dict[str, tuple[FileFacts, bytes]]:
    """Return the metadata and YAML of generated objects by path. The YAML is cached."""
    keys = {path: digest_of([manifest.value, manifest.provenance]) for path, manifest in manifests.items()}
    table = CacheTable[bytes](cache, "written-objects", f"{__version__}/1", bytes)
    cached = table.get_many(keys.values())
    missing = {path: manifest for path, manifest in manifests.items() if keys[path] not in cached}
    if missing:
        from nyl.kubernetes.model.manifests import manifest_bytes

        fresh = {keys[path]: manifest_bytes(manifest) for path, manifest in missing.items()}
        table.put_many(fresh)
        cached.update(fresh)
    return {path: (file_facts(item, cached[keys[path]]), cached[keys[path]]) for path, item in manifests.items()}


def _argocd_warnings(
    plan: TargetPlan,
    releases: Mapping[ReleaseAddress, RenderedRelease],
    generated: Collection[Manifest],
    files: Mapping[str, FileFacts],
) -> Iterator[Diagnostic]:
    """Warn about Applications that their AppProjects forbid or that are too large."""
    paths = sorted(files)
    unknown = _kinds_of_unknown_scope(releases.values())

    def objects_in(source_path: str) -> Iterator[ObjectIdentity]:
        directory = source_path.removeprefix(f"{plan.target.target.publication.prefix}/")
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
    yield from permission_warnings(catalog, plan.target.argocd.namespace, objects_in)
    for address, release in releases.items():
        if (size := sum(release.sizes)) > _MAX_APPLICATION_BYTES:
            location = plan.releases[address].document.location
            message = f"{location}: Release {address} renders {size / 1e6:.1f} MB; Argo CD's default limit is 10 MB."
            fix = "split the Release, or raise `reposerver.max.combined.directory.manifests.size` in Argo CD"
            yield Diagnostic(Code.ARGOCD_REJECTS, message, fix, Severity.WARNING, location=location)


def _unused_manifests(plan: TargetPlan, used: Collection[str]) -> Iterator[Diagnostic]:
    """Warn about manifests in local groups that are not `used`, except in chart and Kustomize directories."""
    tree = plan.session.tree
    if isinstance(tree, RecordingTree):
        # This rendering only computes a fingerprint for the unit's execution key. That is cached until a file that was
        # read changes, so unused files must not be read.
        return
    for group in plan.groups.values():
        if group.source.is_remote:
            continue
        paths = [path for path, entry in tree.under(group.source.path) if entry.is_regular]
        unused = source_files(group.source, (path for path in paths if path not in used))
        if not unused:
            continue
        packages = (posixpath.dirname(path) for path in paths if posixpath.basename(path) in _PACKAGE_FILES)
        skipped = tuple(f"{directory}/" for directory in (*packages, *excluded_source_directories(plan.session)))
        for path, content in sorted(tree.read_many([path for path in unused if not path.startswith(skipped)]).items()):
            if has_objects(content):
                yield Diagnostic(
                    Code.MANIFEST_UNUSED,
                    f"{path} belongs to no Release and is not deployed to DeploymentTarget {plan.target.name}.",
                    f"add it to a Release's `spec.include`, or to `spec.source.exclude` of group {group.name}",
                    Severity.WARNING,
                    location=Location(path),
                )


def _catalog_objects(
    plan: TargetPlan, overrides: _Overrides, managed: Collection[ManagedNamespace], problems: Problems
) -> list[Manifest]:
    """Build the catalog objects, applying each Release's `applicationOverride`. Add errors to `problems`."""
    try:
        context = _catalog_context(plan)
    except NylError as error:
        problems.add(error)
        return []
    manifests = []
    for build in _catalog_builders(plan, context, overrides, managed):
        try:
            manifest = build()
        except NylError as error:
            problems.add(error)
            continue
        if manifest is not None:
            # Argo CD must be able to delete a preview's objects without a confirmation.
            is_preview = bool(context.target.copy_of)
            manifests.append(without_protection(manifest) if is_preview else manifest)
    objects, conflicts = unique_objects(manifests)
    for conflict in conflicts:
        problems.add(conflict)
    return objects


def _catalog_context(plan: TargetPlan) -> CatalogContext:
    """Build the catalog context. Raises NYL-REPOSITORY-UNKNOWN if the publication has no URL."""
    target = plan.target
    declarations = plan.session.declarations
    return CatalogContext(
        target=target.target,
        cluster=target.cluster,
        argocd=target.argocd,
        argocd_cluster=declarations.clusters[target.argocd_cluster],
        repository=_repository_url(plan),
        values=target.values,
        projects=declarations.projects,
    )


def _repository_url(plan: TargetPlan) -> str:
    publication = plan.target.target.publication
    if publication.repository is not None:
        return publication.repository.url
    origin_url = project_url(plan.session.repository)
    if origin_url is not None:
        return shared_url(origin_url)
    checked_remote_name(plan.session.repository)  # raises a more specific error if the remote is only ambiguous
    location = plan.target.target.location
    raise NylError(
        Code.REPOSITORY_UNKNOWN,
        f"{location}: cannot determine the repository URL for Argo CD: DeploymentTarget {plan.target.name} publishes "
        "to the project's repository, which has no remote.",
        "set `spec.publication.repositoryRef` to a GitRepository, or run `git remote add origin <url>`",
        location=location,
    )


def _catalog_builders(
    plan: TargetPlan, context: CatalogContext, overrides: _Overrides, managed: Collection[ManagedNamespace]
) -> Iterator[Callable[[], Manifest | None]]:
    """Yield a function that builds each catalog object, so that the caller can continue after one of them raises."""
    names = ApplicationNames(plan.target.context)
    for group in plan.groups.values():
        yield partial(app_project, context, group)
    for address, release in plan.releases.items():
        yield partial(_application, context, names, release, overrides[address])
    for namespace in managed:
        if namespace.owner is None:
            yield partial(namespace_application, context, namespace.group, namespace.name)
    yield partial(catalog_application, context)


def _application(
    context: CatalogContext, names: ApplicationNames, release: GroupRelease, override: Mapping[str, Any]
) -> Manifest:
    group = release.group
    document = release.document
    manifest = application(context, group, document, names.of(group, document), release.destination or "")
    manifest = customized(manifest, override, group, document.location)
    return with_matching_diff(manifest) if group.sync_defaults is SyncDefaults.SERVER_SIDE else manifest


def _overlap_error(plan: TargetPlan, first: ReleaseAddress, second: ReleaseAddress) -> NylError:
    locations = [plan.releases[address].document.location for address in (first, second)]
    return NylError(
        Code.PATH_COLLISION,
        f"{locations[1]}: Release {second} would be written to {plan.folders[second]}, which overlaps "
        f"{plan.folders[first]} of Release {first} ({locations[0]}), so {first} would also sync it.",
        "change one group's `spec.outputPath`, or rename the Release",
        location=locations[1],
    )


def _similar_kind(group: str, kind: str) -> str | None:
    return nearest(kind, [known for api_group, known in BUILT_IN_SCOPES if api_group == group])


def _unknown_kind_fix(identity: ObjectIdentity) -> str:
    fix = "add the kind's CustomResourceDefinition to the target"
    if not identity.namespace:
        fix += ", or set `metadata.namespace` explicitly"
    close = _similar_kind(identity.group, identity.kind)
    return f"did you mean {close}? Otherwise {fix}" if close else fix
