"""Load the ApplicationGroups that a DeploymentTarget selects.

An ApplicationGroup sets the Argo CD options for the Releases in its source directory:

    spec:
      destinationNamespace: 'shop-{{ target.metadata.name }}'
      source: {repositoryRef: {name: shop}, revision: main, commit: 4f2a...}

`render_group` renders the spec's templates for one target. It then fills in the defaults, checks what the schema
cannot, such as references and paths, and returns an `ApplicationGroup`.

A source with a `commit`, as above, is in a remote repository. `nyl update source-locks` edits that commit in the file.
"""

import posixpath
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.pointers import field_path
from nyl.core.text import suggest
from nyl.kubernetes.catalog.field_globs import parse_path_glob
from nyl.kubernetes.declared.declarations import Declarations
from nyl.kubernetes.declared.spec_rendering import GroupSpec, render_spec
from nyl.kubernetes.declared.targets import EffectiveTarget, selected_groups
from nyl.kubernetes.model.resources import (
    ApplicationDeletionPolicy,
    ApplicationGroup,
    GroupDocument,
    GroupSource,
    NamespaceOwner,
    NamespaceOwnerKind,
    NamespacePolicy,
    ProjectTemplate,
    ReleaseCustomization,
    ResourcePolicy,
    SyncDefaults,
)
from nyl.project.files.paths import local_path
from nyl.project.parsing.values import resource_error
from nyl.project.repositories import GitRepository, resolve_repository
lazy from nyl.git.refs import check_ref_name

GROUP_FILE_STEM = "_application-group"
"""A group declared in `shop/_application-group.yaml` has the default source directory `shop`."""
DEFAULT_INCLUDE = ("*.yaml", "*.yml", "*.json")
_LITERAL_SOURCE_FIELDS = (
    ("repositoryRef", "name"),
    ("repository", "repoURL"),
    ("repository", "publishURL"),
    ("revision",),
    ("commit",),
)
"""The fields of a remote `spec.source` that must be written without templates."""


SpecRenderer = Callable[[GroupDocument], GroupSpec | None]
"""A function that returns a group's rendered spec, or None if it is empty. See `GroupSpecCache.spec`."""


def render_groups(
    declarations: Declarations, target: EffectiveTarget, problems: Problems, specs: SpecRenderer | None = None
) -> dict[str, ApplicationGroup]:
    """Return the selected groups by name, including disabled ones. Skip empty specs and add errors to `problems`."""
    groups = {}
    for document in selected_groups(declarations, target.target):
        try:
            group = render_group(document, target, declarations, specs)
        except NylError as error:
            problems.add(error)
            continue
        if group is not None:
            groups[document.name] = group
    return groups


def render_group(
    document: GroupDocument, target: EffectiveTarget, declarations: Declarations, specs: SpecRenderer | None = None
) -> ApplicationGroup | None:
    """Render a group, or return None if its spec is empty. `specs` can supply a cached spec.

    Raises NYL-TEMPLATE-INVALID, NYL-RESOURCE-INVALID, NYL-ARGOCD-PROJECT-UNKNOWN and the errors of `group_source`.
    """
    spec = specs(document) if specs else render_spec(document, target.templates)
    if spec is None:
        return None
    value = spec.value
    is_preview = bool(target.target.copy_of)  # a preview deploys a copy of a declared target
    if is_preview:
        value = {**value, **_preview_fields(value)}
    return ApplicationGroup(
        name=document.name,
        labels=document.labels,
        enabled=value.get("enabled", True),
        project_ref=_project_ref(spec, declarations),
        project_template=_project_template(document.name, value.get("projectTemplate")),
        application_namespace=value.get("applicationNamespace"),
        destination_namespace=value.get("destinationNamespace"),
        output_path=_output_path(spec, document.name),
        application_name_template=value.get("applicationNameTemplate"),
        application_labels=value.get("labels", {}),
        application_annotations=value.get("annotations", {}),
        source=group_source(document, spec, declarations.repositories, declarations.folder),
        sync_policy=value.get("syncPolicy", {}),
        deletion_policy=ApplicationDeletionPolicy(value.get("applicationDeletionPolicy", "Foreground")),
        namespace=_namespace_policy(value.get("namespace", {})),
        shared_namespaces={
            name: _namespace_owner(entry["owner"]) for name, entry in value.get("sharedNamespaces", {}).items()
        },
        customization=_customization(spec, value.get("releaseCustomization", {})),
        location=document.location,
        sync_defaults=SyncDefaults(value.get("syncDefaults", SyncDefaults.SERVER_SIDE)),
    )


def _preview_fields(spec: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields that nyl overrides in a preview.

    They match the ApplicationSet that deploys previews, and allow Argo CD to delete a preview without confirmation.
    """
    return {
        "applicationNameTemplate": "{{ target.metadata.name }}-{{ group.name }}-{{ release.name }}",
        "applicationNamespace": None,
        "applicationDeletionPolicy": "Foreground",
        "namespace": {"create": True, "policy": "Automatic"},
        "syncPolicy": {**spec.get("syncPolicy", {}), "automated": {"prune": True, "selfHeal": True}},
    }


def group_source(
    document: GroupDocument, spec: GroupSpec, repositories: Mapping[str, GitRepository], project_folder: str
) -> GroupSource:
    """Resolve `spec.source`.

    Raises NYL-PATH-REFUSED, NYL-REPOSITORY-UNKNOWN and NYL-URL-REFUSED. Raises NYL-SOURCE-INPUT if a remote source's
    repository, revision or commit comes from a template, which `nyl update source-locks` could not edit.
    """
    source: Mapping[str, Any] = spec.value.get("source", {})
    location = _location(spec, "/source")
    is_remote = "commit" in source
    if is_remote:
        _check_literal(document, spec, source)
        _check_revision(source["revision"], _location(spec, "/source/revision"))
    return GroupSource(
        path=_source_path(document, source, "" if is_remote else project_folder, _location(spec, "/source/path")),
        include=tuple(source.get("include", DEFAULT_INCLUDE)),
        exclude=tuple(source.get("exclude", ())),
        recursive=source.get("recursive", True),
        repository=resolve_repository(source, repositories, location),
        revision=source.get("revision"),
        commit=source.get("commit"),
    )


def _project_ref(spec: GroupSpec, declarations: Declarations) -> str | None:
    reference = spec.value.get("projectRef")
    if reference is None:
        return None
    name = str(reference["name"] if isinstance(reference, Mapping) else reference)
    if name not in declarations.projects:
        known = declarations.projects
        fix = suggest(name, known, "AppProjectDefinition") if known else f"declare the AppProjectDefinition {name}"
        sentence = f"refers to unknown AppProjectDefinition {name}."
        raise resource_error(spec.subject, "/projectRef", sentence, fix, Code.ARGOCD_PROJECT_UNKNOWN)
    return name


def _project_template(group: str, value: Mapping[str, Any] | None) -> ProjectTemplate | None:
    if value is None:
        return None
    namespaced = value.get("namespaceResourceWhitelist")
    return ProjectTemplate(
        value.get("name", group),
        tuple(value.get("destinationNamespaces", ())),
        tuple(value.get("clusterResourceWhitelist", ())),
        tuple(namespaced) if namespaced is not None else None,
        tuple(value["sourceNamespaces"]) if "sourceNamespaces" in value else None,
        tuple(value.get("finalizers", ())),
    )


def _output_path(spec: GroupSpec, name: str) -> str:
    path = str(spec.value.get("outputPath", name))
    parts = path.rstrip("/").split("/")
    if "" in parts or not {".", ".."}.isdisjoint(parts) or any(ord(char) < 32 for char in path):
        sentence = f"must be a directory under the target's `pathPrefix`, not {path!r}."
        fix = "use a relative path such as `platform` or `teams/platform`"
        raise resource_error(spec.subject, "/outputPath", sentence, fix, Code.PATH_REFUSED)
    return "/".join(parts)


def _namespace_policy(value: Mapping[str, Any]) -> NamespacePolicy:
    defaults = NamespacePolicy()
    return NamespacePolicy(
        value.get("create", defaults.create),
        ResourcePolicy(value.get("prunePolicy", value.get("policy", defaults.prune))),
        ResourcePolicy(value.get("deletePolicy", value.get("policy", defaults.delete))),
    )


def _namespace_owner(value: Mapping[str, Any]) -> NamespaceOwner:
    return NamespaceOwner(NamespaceOwnerKind(value["kind"]), value.get("applicationGroup"), value.get("release"))


def _customization(spec: GroupSpec, value: Mapping[str, Any]) -> ReleaseCustomization:
    allowed, denied = (_path_globs(spec, value, field) for field in ("allowedPaths", "deniedPaths"))
    return ReleaseCustomization(allowed, denied, tuple(value.get("allowedSyncOptions", ())))


def _path_globs(spec: GroupSpec, value: Mapping[str, Any], field: str) -> tuple[str, ...]:
    for index, pattern in enumerate(value.get(field, ())):
        try:
            parse_path_glob(pattern)
        except ValueError as error:
            fix = "separate segments with dots, and put double quotes around segments that contain dots"
            pointer = f"/releaseCustomization/{field}/{index}"
            raise resource_error(spec.subject, pointer, f"is invalid: {error}.", fix, Code.RESOURCE_INVALID) from None
    return tuple(value.get(field, ()))


def _location(spec: GroupSpec, pointer: str) -> Location:
    return Location(spec.subject.file, spec.subject.line_of(pointer))


def _check_literal(document: GroupDocument, spec: GroupSpec, source: Mapping[str, Any]) -> None:
    """Check that the rendered repository, revision and commit each appear on their line of the unrendered spec."""
    lines = document.spec.split("\n")
    for pointer, text in _literal_fields(source):
        location = _location(spec, pointer)
        number = location.line - document.spec_line
        if not 0 <= number < len(lines) or text not in lines[number]:
            raise NylError(
                Code.SOURCE_INPUT,
                f"{location}: {spec.subject.phrase}: `{field_path(pointer, 'spec')}` must be a literal value, "
                f"but {text} does not appear on this line.",
                "write the repository, revision and commit without templates, so that `nyl update source-locks` can "
                "edit the lock",
                location=location,
            )


def _literal_fields(source: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    for keys in _LITERAL_SOURCE_FIELDS:
        value: Any = source
        for key in keys:
            value = value.get(key) if isinstance(value, Mapping) else None
        if value is not None:
            yield "/source/" + "/".join(keys), str(value)


def _check_revision(revision: str, location: Location) -> None:
    try:
        check_ref_name(revision)
    except NylError as error:
        raise error.at(location, "`spec.source.revision`") from None


def _source_path(document: GroupDocument, source: Mapping[str, Any], folder: str, location: Location) -> str:
    """Return `source.path`, or else the directory of a local `_application-group.yaml`, or `applications/<group>`."""
    if "path" in source:
        return local_path(source["path"], folder, location)
    directory, name = posixpath.split(document.location.file)
    if posixpath.splitext(name)[0] == GROUP_FILE_STEM and "commit" not in source:
        return directory
    return local_path(f"applications/{document.name}", folder, location)
