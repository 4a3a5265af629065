"""Determine which Releases a target renders, and with which inputs. The result is unrelated to `nyl plan`.

A *target* is a DeploymentTarget, such as `staging`. It renders Releases for one cluster, and publishes the manifests to
a Git branch. It selects ApplicationGroups, or *groups*. A group, such as `shop`, has the Releases in one directory of
the project, or of another repository if the group is *remote*. Rendering `staging` takes three steps:

1. `plan_target` finds its groups and their Releases, such as `shop/web`.
2. `TargetPlan.inputs` resolves its *bindings*. Each gives one input of a Release a value, such as `{value: 3}`, or
   says where to read one, such as `fromFile`.
3. `release_jobs` returns a *job* for each Release, with all that is needed to render it. `compiler.py` runs the jobs.

All steps read the project's files and declarations through a `RenderSession`.
"""

import hashlib
import posixpath
from collections.abc import Callable, Iterator, Mapping
from functools import cached_property
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic, NylError, Problems
from nyl.core.structs import replace
from nyl.git.repository import own_place
from nyl.kubernetes.declared.group_releases import GroupRelease, empty_groups, empty_selector, group_releases
from nyl.kubernetes.declared.groups import GroupSpecCache, render_groups
from nyl.kubernetes.declared.session import RenderSession
from nyl.kubernetes.declared.targets import EffectiveTarget, effective_target, overlaps_of
from nyl.kubernetes.expansion.references import ExpansionProject
from nyl.kubernetes.inputs.bindings import BindingContext
from nyl.kubernetes.inputs.resolution import ProjectSources, ResolvedInputs, resolve_inputs
from nyl.kubernetes.inputs.sources import InputSources, PublicationState, UnitValues
from nyl.kubernetes.model.layout import release_folder
from nyl.kubernetes.model.manifests import digest_of
from nyl.kubernetes.model.resources import ApplicationGroup, DeploymentTarget, ReleaseAddress, ReleaseDocument
from nyl.kubernetes.rendering.jobs import BundleSource, BundleTemplates, ReleaseJob
from nyl.kubernetes.rendering.previews import PreviewScope
from nyl.kubernetes.rendering.remote_releases import RemoteReleases, expansion_project
from nyl.project.config import FILE_NAME
from nyl.project.files.paths import INDEX, excluded_directories
from nyl.project.files.trees import WholeTree
from nyl.project.resources import RepositoryLocation, resolve_repository
from nyl.project.unreadable import Unreadable


class TargetPlan(Struct, frozen=True, dict=True):
    """The groups and Releases of one target."""

    session: RenderSession
    target: EffectiveTarget
    groups: Mapping[str, ApplicationGroup]
    """The enabled groups, by name."""
    disabled: frozenset[str]
    """The names of the groups that the target selects, but that are disabled."""
    releases: Mapping[ReleaseAddress, GroupRelease]
    remote: RemoteReleases
    """Reads the files of remote groups."""
    warnings: tuple[Diagnostic, ...] = ()
    missing_sources: tuple[NylError, ...] = ()
    """An error for each group whose directory is missing. The manifests can then be compared, but not written."""

    def unreadable(self) -> Iterator[Unreadable]:
        """Yield the declarations that could not be read, so that their manifests are not removed by mistake."""
        # `foreign` includes the documents of unknown API groups.
        yield from self.session.project.unreadable(foreign=True)
        for group in self.groups.values():
            yield from self.remote.unreadable(group)
        # These files were read as Git stores them, because their Git filter is not set up.
        yield from dict.fromkeys(self.session.unfiltered)

    @cached_property
    def folders(self) -> dict[ReleaseAddress, str]:
        """The directory of each Release's manifests, relative to the target's `pathPrefix` on its branch."""
        return {
            address: release_folder(release.group.output_path, release.document.name)
            for address, release in self.releases.items()
        }

    @property
    def binding_context(self) -> BindingContext:
        """The context for resolving the target's bindings."""
        session = self.session
        own_url = own_place(session.repository)  # identifies the project's own repository
        repositories = session.declarations.repositories
        folders = frozenset(self.folders.values())
        return BindingContext.within(session.project, self.target.target, repositories, folders, own_url)

    def inputs(self, open_state: Callable[[], PublicationState], units: UnitValues | None = None) -> ResolvedInputs:
        """Return the values of all Releases' inputs.

        `open_state` opens the files that the target has already published, not nyl's state. `units` has the values for
        `fromUnit` bindings, which are rejected without it.
        """
        context = replace(self.binding_context, units=units)
        documents = {address: release.document for address, release in self.releases.items()}
        return resolve_inputs(context, documents, self.disabled, input_sources(self.session, open_state))

    def sources(self) -> dict[str, str]:
        """Return the SHA-256, by path, of nyl.toml and of the files that declare the target and what it uses."""
        declarations = self.session.declarations
        target = self.target
        locations = [target.target.location, target.cluster.location, target.argocd.location]
        for group in self.groups.values():
            locations.append(group.location)
            definition = declarations.projects.get(group.project_ref or "")
            locations.append(definition.location if definition else None)
        used = set(self._repositories())
        locations += [
            resource.location for resource in declarations.repositories.values() if resource.repository in used
        ]
        files = {location.file for location in locations if location is not None}
        files.add(posixpath.join(self.session.tree.project_folder, FILE_NAME))
        contents = self.session.tree.read_many(sorted(files))
        return {path: hashlib.sha256(content).hexdigest() for path, content in contents.items()}

    def _repositories(self) -> Iterator[RepositoryLocation | None]:
        """Yield the repositories that the target publishes to, and that its groups and `fromGit` bindings read."""
        target = self.target.target
        yield target.publication.repository
        yield from (group.source.repository for group in self.groups.values())
        for address in self.releases:
            for binding in target.release_inputs.get(str(address), {}).values():
                yield resolve_repository(binding.get("fromGit", {}), self.session.declarations.repositories)


def plan_target(session: RenderSession, target: DeploymentTarget) -> TargetPlan:
    """Render the templates in a target's groups, and find the groups' Releases.

    Raises the errors of invalid groups, NYL-TARGET-OVERLAP and NYL-RELEASE-TAKEN.
    """
    problems = Problems()
    effective = effective_target(session.declarations, target)  # adds its Cluster, Argo CD instance and values
    own_url = own_place(session.repository)
    for overlap in overlaps_of(target, session.declarations.targets.values(), own_url):
        problems.add(overlap)
    specs = GroupSpecCache(session.known, effective)
    rendered = render_groups(session.declarations, effective, problems, specs.spec)
    problems.raise_any()
    enabled = {name: group for name, group in rendered.items() if group.enabled}
    remote = RemoteReleases(session)
    local_releases = session.declarations.releases

    def releases_of(group: ApplicationGroup) -> Mapping[str, ReleaseDocument]:
        return remote.documents(group) if group.source.is_remote else local_releases

    def tree_of(group: ApplicationGroup) -> WholeTree:
        return (remote.source(group) or session).tree

    releases = group_releases(enabled.values(), releases_of)
    missing_directories: list[NylError] = []
    warnings = (
        *empty_selector(session.declarations, target),
        *empty_groups(enabled.values(), releases, tree_of, missing_directories.append),
    )
    return TargetPlan(
        session,
        effective,
        enabled,
        frozenset(rendered) - frozenset(enabled),
        releases,
        remote,
        warnings,
        tuple(missing_directories),
    )


def input_sources(session: RenderSession, open_state: Callable[[], PublicationState]) -> InputSources:
    """Return the readers of the files that bindings name. `open_state` is called only if a binding needs it."""
    tree = session.tree
    vendor = session.vendor_folder
    return ProjectSources(tree, session.git_files, session.carry_files, open_state, session.artifacts, vendor)


def release_jobs(plan: TargetPlan, inputs: ResolvedInputs) -> dict[ReleaseAddress, ReleaseJob]:
    """Create a job for each Release."""
    factory = _JobFactory(plan)
    return {address: factory.job(release, inputs.values(address)) for address, release in plan.releases.items()}


class _JobFactory:
    """Creates jobs that share the target's templates and settings."""

    def __init__(self, plan: TargetPlan) -> None:
        self._plan = plan
        self._templates = BundleTemplates(plan.target.context)
        self._context_digest = digest_of(plan.target.context)
        self._project = expansion_project(plan.session.tree, plan.session.project.config)
        self._excluded_directories = excluded_source_directories(plan.session)

    def job(self, release: GroupRelease, values: Mapping[str, Any] | None) -> ReleaseJob:
        remote = self._plan.remote.source(release.group)
        if remote is None:
            source = BundleSource(self._plan.session.tree, release.document, self._excluded_directories)
        else:
            source = BundleSource(remote.tree, release.document, (), remote.shown)
        project = remote.project if remote else self._project
        cluster = self._plan.target.cluster
        return ReleaseJob(
            address=release.address,
            source=source,
            project=project,
            templates=self._templates.with_inputs(values),
            destination=release.destination,
            kube_version=cluster.kube_version,
            api_versions=cluster.api_versions,
            cluster=cluster.name,
            preview=self._preview_scope(release),
            marks_large_objects=release.group.marks_large_objects,
            key=self._cache_key(release, source, project, values),
        )

    def _preview_scope(self, release: GroupRelease) -> PreviewScope | None:
        target = self._plan.target.target
        belongs_to_preview = bool(target.copy_of)
        return PreviewScope.of(target.name, release) if belongs_to_preview else None

    def _cache_key(
        self,
        release: GroupRelease,
        source: BundleSource,
        project: ExpansionProject,
        values: Mapping[str, Any] | None,
    ) -> str:
        """Hash a job's settings and the file that declares its Release. A cached rendering is found by this key."""
        cluster = self._plan.target.cluster
        entry = source.tree.entry(source.entry_file)
        preview = self._preview_scope(release)
        return digest_of(
            [
                str(release.address),
                [source.entry_file, entry.oid if entry else "", source.origin, source.left_out],
                [self._context_digest, values, release.destination, cluster.kube_version, cluster.api_versions],
                [project.folder, project.components_search_paths, project.helm_chart_search_paths],
                project.aliases,
                preview.external if preview else None,
                release.group.marks_large_objects,
            ]
        )


def excluded_source_directories(session: RenderSession) -> tuple[str, ...]:
    """Return the cache, vendor and rendered output directories, without trailing slashes. Include globs skip them."""
    tree = session.tree
    rendered_indexes = tree.files((INDEX,))  # each directory of rendered output has a `_nyl/index.json`
    excluded = excluded_directories(rendered_indexes, tree.project_folder, session.project.config)
    return tuple(folder.rstrip("/") for folder in excluded)
