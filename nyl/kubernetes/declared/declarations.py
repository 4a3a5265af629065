"""Convert the YAML documents of a project's Kubernetes resources to typed objects, from which manifests are rendered.

    Declarations.of(project)             # all resources
    declared_target(project, "prod")     # one DeploymentTarget, even if other resources are invalid

Clusters, DeploymentTargets, ArgoCDInstances and AppProjectDefinitions are never templated, and are loaded in full.
An ApplicationGroup's spec stays unrendered. Of a Release, only the metadata and `spec.inputs` are loaded.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, NylErrors, Problems
from nyl.core.structs import replace
from nyl.core.text import suggest
from nyl.kubernetes.inputs.declarations import InvalidDeclarations, declare
from nyl.kubernetes.model.resources import (
    AppProjectDefinition,
    ArgoCDInstance,
    Cluster,
    DeploymentTarget,
    Destination,
    GroupDocument,
    ProjectManagement,
    Publication,
    ReleaseDocument,
)
from nyl.project.file_records import ReleaseRecord
from nyl.project.loading.discovery import Project
from nyl.project.loading.kubernetes_records import KubernetesRecords
from nyl.project.parsing.values import ValidatedResource
from nyl.project.repositories import GitRepository, resolve_repository
lazy from nyl.git.refs import check_ref_name, full_ref

_Document = Mapping[str, Any]
_RESERVED_DIRECTORIES = (".git", ".github")


class Declarations(Struct, frozen=True):
    """A project's Kubernetes resources, before templates are rendered and references are resolved."""

    clusters: Mapping[str, Cluster]
    targets: Mapping[str, DeploymentTarget]
    argocd_instances: Mapping[str, ArgoCDInstance]
    projects: Mapping[str, AppProjectDefinition]
    groups: Mapping[str, GroupDocument]
    releases: Mapping[str, ReleaseDocument]
    """By the path of the file that declares the Release, relative to the repository root."""
    repositories: Mapping[str, GitRepository]
    folder: str = ""
    """The project directory, relative to the repository root."""

    @classmethod
    def of(cls, project: Project) -> Declarations:
        """Load the resources. Raises duplicate names, invalid repositories and invalid inputs together."""
        problems = Problems()
        declarations = collect_declarations(project, problems)
        problems.raise_any()
        return declarations


def collect_declarations(project: Project, problems: Problems) -> Declarations:
    """Load the resources, and add errors to `problems`. An invalid resource is omitted, unless it is a Release."""
    builder = _Builder(project, problems)
    records = project.kubernetes
    return Declarations(
        clusters=builder.untemplated("Cluster", _parse_cluster),
        targets=builder.untemplated("DeploymentTarget", partial(_load_target, project)),
        argocd_instances=builder.untemplated("ArgoCDInstance", _parse_argocd_instance),
        projects=builder.untemplated("AppProjectDefinition", _parse_app_project),
        groups=builder.groups(records),
        releases={location.file: builder.release(record, location) for record, location in records.releases},
        repositories=project.repositories,
        folder=project.folder,
    )


def target_document(project: Project, name: str) -> tuple[Mapping[str, Any], Location]:
    """Return a target's document and location. Raises NYL-TARGET-UNKNOWN."""
    for kind, document, location in project.kubernetes.resources:
        if kind == "DeploymentTarget" and document["metadata"]["name"] == name:
            return document, location
    known = project.kubernetes.target_names()
    message = f"DeploymentTarget {name} was not found" + (f". Available targets: {', '.join(known)}." if known else ".")
    raise NylError(Code.TARGET_UNKNOWN, message, suggest(name, known, "DeploymentTarget"))


def written_bindings(document: Mapping[str, Any], source: str) -> Iterator[tuple[str, str, Mapping[str, Any]]]:
    """Yield the entries of a target's `spec.releaseInputs` that take their value from `source`, such as `fromUnit`.

    `apps/web: {image: {fromUnit: {unit: build}}}` yields `("apps/web", "image", {"unit": "build"})`.
    """
    for key, inputs in document["spec"].get("releaseInputs", {}).items():
        for name, raw in inputs.items():
            if source in raw:
                yield key, name, raw[source]


def declared_target(project: Project, name: str) -> DeploymentTarget:
    """Load one target without validating other resources. Raises NYL-TARGET-UNKNOWN and the target's errors."""
    return _load_target(project, *target_document(project, name))


def check_publishable(project: Project, name: str) -> None:
    """Raise NYL-PREVIEW-INVALID for a target that previews copy, because their ApplicationSet would deploy it."""
    for template, target in project.template_targets.items():
        if target == name:
            message = f"DeploymentTarget {name} cannot be published, because EnvironmentTemplate {template} copies it."
            fix = (
                "publish each preview's copy with `target: '{{ environment.metadata.name }}'` in the "
                "KubernetesPublication, and declare separate targets for the previews and the other environments"
            )
            raise NylError(Code.PREVIEW_INVALID, message, fix)


def release_document(record: ReleaseRecord, location: Location, line_of: Callable[[str], int]) -> ReleaseDocument:
    """Load a Release's untemplated fields. `line_of` maps JSON pointers to lines. Raises NYL-RELEASE-INPUTS."""
    try:
        inputs = declare(record.inputs)
    except InvalidDeclarations as invalid:
        raise NylErrors(invalid.errors(ValidatedResource(f"Release {record.name}", location.file, line_of))) from None
    namespace = record.document["metadata"].get("namespace")
    return ReleaseDocument(record.name, namespace, inputs, location, record.index, record.document)


def remote_release_document(record: ReleaseRecord, file: str) -> ReleaseDocument:
    """Like `release_document`, for another repository. Errors point to the Release's first line."""
    location = Location(file, record.line)
    return release_document(record, location, lambda pointer: location.line)


class _Builder:
    def __init__(self, project: Project, problems: Problems) -> None:
        self._project = project
        self._problems = problems
        self._locations: dict[tuple[str, str], Location] = {}

    def untemplated[Resource](
        self, kind: str, make: Callable[[Mapping[str, Any], Location], Resource]
    ) -> dict[str, Resource]:
        resources: dict[str, Resource] = {}
        for resource_kind, document, location in self._project.kubernetes.resources:
            name = document["metadata"]["name"]
            if resource_kind != kind or not self._is_first(kind, name, location):
                continue
            try:
                resources[name] = make(document, location)
            except NylError as error:
                self._problems.add(error)
        return resources

    def groups(self, records: KubernetesRecords) -> dict[str, GroupDocument]:
        return {
            record.name: GroupDocument(record.name, record.labels, location, record.spec, record.spec_line)
            for record, location in records.groups
            if self._is_first("ApplicationGroup", record.name, location)
        }

    def release(self, record: ReleaseRecord, location: Location) -> ReleaseDocument:
        """Load a Release. If its inputs are invalid, record the error and return the Release without inputs."""
        try:
            return release_document(record, location, partial(self._project.release_line, location))
        except NylError as error:
            self._problems.add(error)
            return release_document(replace(record, inputs=None), location, lambda _: location.line)

    def _is_first(self, kind: str, name: str, location: Location) -> bool:
        """Register a kind and name. Record an error and return False for a duplicate."""
        first = self._locations.setdefault((kind, name), location)
        if first is not location:
            message = f"{location}: {kind} {name} is already defined at {first}."
            fix = "rename or remove one of the two"
            self._problems.add(NylError(Code.NAME_TAKEN, message, fix, location=location))
        return first is location


def _parse_cluster(document: _Document, location: Location) -> Cluster:
    spec = document["spec"]
    kubernetes = spec.get("kubernetes", {})
    return Cluster(
        name=document["metadata"]["name"],
        destination=Destination(spec["destination"].get("server"), spec["destination"].get("name")),
        kube_version=kubernetes.get("kubeVersion"),
        api_versions=tuple(kubernetes.get("apiVersions", ())),
        values=spec.get("values", {}),
        context=spec.get("live", {}).get("context"),
        document=_template_variable(document, hidden="live"),
        location=location,
    )


def _template_variable(document: _Document, *, hidden: str) -> _Document:
    """Return the template variable `cluster` or `target`: the document without the spec field `hidden`."""
    spec = {key: value for key, value in document["spec"].items() if key != hidden}
    return {**document, "metadata": {"labels": {}, **document["metadata"]}, "spec": spec}


def _load_target(project: Project, document: _Document, location: Location) -> DeploymentTarget:
    target = _parse_deployment_target(document, location, project.repositories)
    return replace(target, is_template=target.name in project.template_targets.values())


def _parse_deployment_target(
    document: _Document, location: Location, repositories: Mapping[str, GitRepository]
) -> DeploymentTarget:
    """Build a DeploymentTarget. Raises NYL-REPOSITORY-UNKNOWN, NYL-URL-REFUSED and NYL-PATH-REFUSED."""
    metadata = document["metadata"]
    spec = document["spec"]
    name = metadata["name"]
    return DeploymentTarget(
        name=name,
        labels=metadata.get("labels", {}),
        cluster=spec["clusterRef"]["name"] if "clusterRef" in spec else name,
        match_labels=spec.get("applicationGroupSelector", {}).get("matchLabels", {}),
        values=spec.get("values", {}),
        publication=_publication(name, spec["publication"], location, repositories),
        catalog=spec.get("catalogApplication", {}),
        argocd=spec["argocdRef"]["name"] if "argocdRef" in spec else None,
        release_inputs=spec.get("releaseInputs", {}),
        document=_template_variable(document, hidden="releaseInputs"),
        location=location,
        copy_of=spec.get("copyOf"),
    )


def _publication(
    target: str, spec: _Document, location: Location, repositories: Mapping[str, GitRepository]
) -> Publication:
    return Publication(
        resolve_repository(spec, repositories, location),
        _branch(spec["revision"], location),
        _publication_prefix(spec.get("pathPrefix", target), location),
    )


def _branch(revision: str, location: Location) -> str:
    try:
        ref = full_ref(check_ref_name(revision))
    except NylError as error:
        raise error.at(location, "`spec.publication.revision`") from None
    # Argo CD treats HEAD as the default branch, and Git cannot create a branch with that name.
    if not ref.startswith("refs/heads/") or ref == "refs/heads/HEAD":
        message = f"{location}: `spec.publication.revision` must be a branch, not {revision}."
        raise NylError(Code.URL_REFUSED, message, "use a branch name such as `deploy`", location=location)
    return ref.removeprefix("refs/heads/")


def _publication_prefix(path: str, location: Location) -> str:
    """Validate and normalize a path prefix; '' is the branch root. Raises NYL-PATH-REFUSED."""
    parts = [part for part in path.split("/") if part not in ("", ".")]
    has_control_characters = any(ord(char) < 32 for char in path)
    if path.startswith("/") or ".." in parts or "\\" in path or has_control_characters:
        raise _prefix_error(path, "must be a relative path without `..`, backslashes or control characters", location)
    if any(part.casefold() == ".git" for part in parts) or (parts and parts[0].casefold() in _RESERVED_DIRECTORIES):
        raise _prefix_error(path, "is in a directory reserved by Git or the Git host", location)
    return "/".join(parts)


def _prefix_error(path: str, reason: str, location: Location) -> NylError:
    message = f"{location}: `spec.publication.pathPrefix` {path!r} {reason}."
    fix = "use a directory relative to the branch root, such as `production`"
    return NylError(Code.PATH_REFUSED, message, fix, location=location)


def _parse_argocd_instance(document: _Document, location: Location) -> ArgoCDInstance:
    spec = document.get("spec") or {}
    return ArgoCDInstance(
        name=document["metadata"]["name"],
        namespace=spec.get("namespace", "argocd"),
        cluster=spec["clusterRef"]["name"] if "clusterRef" in spec else None,
        catalog_defaults=spec.get("catalogApplicationDefaults", {}),
        location=location,
    )


def _parse_app_project(document: _Document, location: Location) -> AppProjectDefinition:
    spec = document["spec"]
    management = ProjectManagement(spec.get("management", "Rendered"))
    return AppProjectDefinition(document["metadata"]["name"], management, spec.get("manifest", {}), location)
