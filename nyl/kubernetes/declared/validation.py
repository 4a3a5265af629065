"""Validate a project's Kubernetes resources without rendering its Releases.

Each DeploymentTarget, or *target*, generates a *catalog* for Argo CD: one Application per Release, and the AppProjects
that they use. `kubernetes_problems` works in two steps:

1. `_TargetValidator` checks each target separately, and collects its Applications and AppProjects.
2. `_Catalogs` compares those across targets. For example, staging and production conflict if they share an Argo CD and
   both generate an Application called `web`.

Only ApplicationGroup specs are rendered. Remote repositories and the sources of Release inputs are not read.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import combinations

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems, Severity
from nyl.core.structs import replace
from nyl.git.config import shared_url
from nyl.kubernetes.catalog.app_projects import app_project
from nyl.kubernetes.catalog.applications import ApplicationNames, application, catalog_name
from nyl.kubernetes.catalog.objects import CatalogContext
from nyl.kubernetes.catalog.project_rules import permission_warnings
from nyl.kubernetes.declared.cluster_routes import SharedContext, has_same_name_or_server
from nyl.kubernetes.declared.declarations import Declarations, collect_declarations
from nyl.kubernetes.declared.group_releases import GroupRelease, empty_groups, empty_selector, group_releases
from nyl.kubernetes.declared.groups import render_groups
from nyl.kubernetes.declared.overlaps import overlapping_targets
from nyl.kubernetes.declared.targets import EffectiveTarget, effective_target
from nyl.kubernetes.inputs.bindings import BindingContext
from nyl.kubernetes.inputs.checks import check_statically
from nyl.kubernetes.model.layout import release_folder
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.resources import ApplicationGroup, Cluster, DeploymentTarget, ReleaseAddress
from nyl.project.files.trees import WholeTree
from nyl.project.loading.discovery import Project


class NamedApplication(Struct, frozen=True):
    """A generated Application's identity in the Argo CD cluster."""

    cluster: str
    namespace: str
    name: str
    owner: str
    """For example, `Release platform/web of DeploymentTarget prod`."""
    location: Location


class TargetAppProject(Struct, frozen=True):
    """An Argo CD AppProject in the catalog of a target."""

    target: str
    argocd_cluster: str
    manifest: Manifest


def kubernetes_problems(project: Project, own_url: str | None, tree: WholeTree | None = None) -> tuple[Diagnostic, ...]:
    """Return the errors and warnings for a project whose repository is at `own_url`.

    Releases in other repositories are skipped. With the project's files in `tree`, this also reports a target that
    selects no ApplicationGroup, and a group whose source directory is missing or has no Releases.
    """
    problems = Problems()
    declarations = collect_declarations(project, problems)
    validator = _TargetValidator(project, declarations, own_url, problems, tree)
    for error in overlapping_targets(declarations.targets.values(), own_url):
        problems.add(error)
    for target in declarations.targets.values():
        validator.check(target)
    catalogs = _Catalogs(validator.applications, validator.app_projects, list(declarations.clusters.values()))
    conflicts = catalogs.errors()
    for error in conflicts:
        problems.add(error)
    possible_conflicts = () if conflicts else catalogs.warnings()
    return (*problems.diagnostics, *dict.fromkeys(validator.warnings), *possible_conflicts)


class _Catalogs(Struct, frozen=True):
    """The Applications and AppProjects of all targets, which must be unique within an Argo CD."""

    applications: Sequence[NamedApplication]
    projects: Sequence[TargetAppProject]
    clusters: Sequence[Cluster]

    def errors(self) -> list[NylError]:
        """Return the conflicts within each real cluster, which several Clusters declare if they share an API server."""
        return self._conflicts({cluster.name: self._canonical_name(cluster) for cluster in self.clusters})

    def warnings(self) -> Iterator[Diagnostic]:
        """Yield one conflict for each pair of Clusters that have only their kubeconfig context name in common.

        These are warnings, because different clusters can have the same context name.
        """
        for one, other in combinations(self.clusters, 2):
            shared_context = SharedContext.of(other, one)
            if not shared_context:
                continue
            as_one_cluster = {one.name: one.name, other.name: one.name}
            if conflicts := self._conflicts(as_one_cluster):
                yield shared_context.explain(replace(conflicts[0].diagnostic, severity=Severity.WARNING))

    def _canonical_name(self, cluster: Cluster) -> str:
        """Return the name of the first declared Cluster with the same API server, which may be `cluster` itself."""
        return next(other.name for other in self.clusters if has_same_name_or_server(other, cluster))

    def _conflicts(self, names: Mapping[str, str]) -> list[NylError]:
        """Find conflicts after renaming Clusters. `{"a": "a", "b": "a"}` treats b as a, and skips other Clusters."""
        applications = (replace(app, cluster=names[app.cluster]) for app in self.applications if app.cluster in names)
        included = (project for project in self.projects if project.argocd_cluster in names)
        projects = (replace(project, argocd_cluster=names[project.argocd_cluster]) for project in included)
        return [*application_name_conflicts(applications), *conflicting_projects(projects)]


class _TargetValidator:
    """Adds errors to `problems`, and collects `warnings`, `applications` and `app_projects`."""

    def __init__(
        self,
        project: Project,
        declarations: Declarations,
        own_url: str | None,
        problems: Problems,
        tree: WholeTree | None,
    ) -> None:
        self._tree = tree
        self._nyl_project = project
        self._declarations = declarations
        self._own_url = own_url
        self._problems = problems
        self._declarations_valid = not len(problems)  # So far, it has only the errors of the declarations.
        self.warnings: list[Diagnostic] = []
        self.applications: list[NamedApplication] = []
        self.app_projects: list[TargetAppProject] = []

    def check(self, target: DeploymentTarget) -> None:
        try:
            effective = effective_target(self._declarations, target)
        except NylError as error:
            self._problems.add(error)
            return
        problems_before = len(self._problems)
        groups = render_groups(self._declarations, effective, self._problems)
        releases = self._releases(target, groups)
        # After an earlier error, an input of an existing Release could be misreported as unknown.
        if self._declarations_valid and len(self._problems) == problems_before:
            self._check_release_inputs(effective, groups, releases)
        # A template target is published only as a copy for each preview. The copies have different Applications, and
        # no AppProjects.
        if target.is_template:
            return
        enabled = (group for group in groups.values() if group.enabled)
        self.app_projects += target_projects(self._declarations, effective, enabled, self._own_url, self._problems)
        self.applications += named_applications(effective, releases.values(), self._problems)
        if len(self._problems) == problems_before:
            self._check_permissions(effective, releases.values())

    def _check_permissions(self, target: EffectiveTarget, releases: Iterable[GroupRelease]) -> None:
        """Warn if an AppProject forbids an Application's source or destination.

        Forbidden object kinds are not checked, because a Release's objects are known only after rendering.
        """
        context = _catalog_context(self._declarations, target, self._own_url)
        names = ApplicationNames(target.context)
        catalog = [each.manifest for each in self.app_projects if each.target == target.name]
        for release in releases:
            name = names.of(release.group, release.document)
            catalog.append(application(context, release.group, release.document, name, release.destination or ""))
        self.warnings += permission_warnings(catalog, target.argocd.namespace, objects_in=lambda _: ())

    def _releases(
        self, target: DeploymentTarget, groups: Mapping[str, ApplicationGroup]
    ) -> dict[ReleaseAddress, GroupRelease]:
        local = [group for group in groups.values() if group.enabled and not group.source.is_remote]
        try:
            releases = group_releases(local, lambda group: self._declarations.releases)
        except NylError as error:
            self._problems.add(error)
            return {}
        if (tree := self._tree) is not None:
            self.warnings += empty_selector(self._declarations, target)
            self.warnings += empty_groups(local, releases, lambda _: tree, self._problems.add)
        return releases

    def _check_release_inputs(
        self,
        target: EffectiveTarget,
        groups: Mapping[str, ApplicationGroup],
        releases: Mapping[ReleaseAddress, GroupRelease],
    ) -> None:
        """Check the target's `spec.releaseInputs`, whose entries bind each Release's inputs to their sources."""
        folders = {release_folder(release.group.output_path, release.document.name) for release in releases.values()}
        repositories = self._declarations.repositories
        context = BindingContext.within(self._nyl_project, target.target, repositories, folders, self._own_url)
        skipped_groups = {name for name, group in groups.items() if group.source.is_remote or not group.enabled}
        documents = {address: release.document for address, release in releases.items()}
        check_statically(context, documents, skipped_groups, self._problems)


def named_applications(
    target: EffectiveTarget, releases: Iterable[GroupRelease], problems: Problems
) -> Iterator[NamedApplication]:
    """Yield each Release's Application, then the one that syncs the catalog. Add invalid names to `problems`."""
    names = ApplicationNames(target.context)
    cluster = target.argocd_cluster
    namespace = target.argocd.namespace
    for release in releases:
        try:
            name = names.of(release.group, release.document)
        except NylError as error:
            problems.add(error)
            continue
        owner = f"Release {release.address} of DeploymentTarget {target.name}"
        location = release.document.location
        yield NamedApplication(cluster, release.group.application_namespace or namespace, name, owner, location)
    catalog = catalog_name(target.target, target.argocd)
    if catalog is not None:
        owner = f"the catalog of DeploymentTarget {target.name}"
        yield NamedApplication(cluster, namespace, catalog, owner, target.target.location)


def application_name_conflicts(applications: Iterable[NamedApplication]) -> Iterator[NylError]:
    """Yield NYL-APPLICATION-TAKEN for each duplicate name in the same namespace and cluster."""
    first: dict[tuple[str, str, str], NamedApplication] = {}
    for app in applications:
        known = first.setdefault((app.cluster, app.namespace, app.name), app)
        if known is not app:
            yield NylError(
                Code.APPLICATION_TAKEN,
                f"{app.location}: Application {app.namespace}/{app.name} is generated for both {app.owner} and "
                f"{known.owner} ({known.location}) in Cluster {app.cluster}.",
                "set a unique `spec.applicationNameTemplate` in the ApplicationGroup, such as `{{ "
                "target.metadata.name }}-{{ release.name }}`; targets that deploy the same Release to one cluster "
                "also need their own `spec.destinationNamespace`; if the group is already deployed, first publish "
                "`applicationDeletionPolicy: Orphan`, or Argo CD deletes its volumes and Namespaces",
                location=app.location,
            )


def target_projects(
    declarations: Declarations,
    target: EffectiveTarget,
    groups: Iterable[ApplicationGroup],
    own_url: str | None,
    problems: Problems,
) -> Iterator[TargetAppProject]:
    """Yield the groups' AppProjects and add errors to `problems`."""
    context = _catalog_context(declarations, target, own_url)
    for group in groups:
        try:
            manifest = app_project(context, group)
        except NylError as error:
            problems.add(error)
            continue
        if manifest is not None:
            yield TargetAppProject(target.name, target.argocd_cluster, manifest)


def conflicting_projects(projects: Iterable[TargetAppProject]) -> Iterator[NylError]:
    """Yield NYL-CATALOG-CONFLICT for each AppProject that two targets define differently."""
    first: dict[tuple[str, str], TargetAppProject] = {}
    for project in projects:
        known = first.setdefault((project.argocd_cluster, str(project.manifest.identity)), project)
        if known.target == project.target or known.manifest.value == project.manifest.value:
            continue
        location = project.manifest.location
        yield NylError(
            Code.CATALOG_CONFLICT,
            f"{location}: {project.manifest.identity} has different contents in DeploymentTargets {known.target} "
            f"({known.manifest.location}) and {project.target}, which share Argo CD in Cluster "
            f"{project.argocd_cluster}.",
            'use a unique name in the ApplicationGroup, such as `projectTemplate: {name: "{{ target.metadata.name '
            f'}}}}-{project.manifest.value["metadata"]["name"]}"}}`',
            location=location,
        )


def _catalog_context(declarations: Declarations, target: EffectiveTarget, own_url: str | None) -> CatalogContext:
    repository = target.target.publication.repository
    return CatalogContext(
        target=target.target,
        cluster=target.cluster,
        argocd=target.argocd,
        argocd_cluster=declarations.clusters[target.argocd_cluster],
        repository=repository.url if repository else shared_url(own_url or ""),
        values=target.values,
        projects=declarations.projects,
    )
