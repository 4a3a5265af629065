"""Render and validate the ApplicationGroups that a DeploymentTarget selects.

An ApplicationGroup sets the Argo CD options for the Releases in its source directory. Its spec is a Jinja template:

    spec:
      destinationNamespace: 'shop-{{ target.metadata.name }}'
      applicationNameTemplate: '{{ target.metadata.name }}-{{ release.name }}'
      source: {repositoryRef: {name: shop}, revision: main, commit: 4f2a...}

`render_groups` renders each spec for one target, checks it against the schema and converts it to an `ApplicationGroup`.
`applicationNameTemplate` is kept verbatim, because it is rendered later for each Release.

A source with a `commit`, as above, is in a remote repository. `nyl update source-locks` edits that commit in the file.
"""

import json
import posixpath
import re
from collections.abc import Callable, Iterator, Mapping
from functools import cache, partial
from typing import Any

from msgspec import Struct

from nyl import __version__
from nyl.core.cache import Cache, CacheTable
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.pointers import field_path
from nyl.core.schemas import Validator
from nyl.core.text import suggest
from nyl.kubernetes.catalog.overrides import parse_path_glob
from nyl.kubernetes.declared.declarations import Declarations
from nyl.kubernetes.declared.targets import EffectiveTarget, selected_groups
from nyl.kubernetes.model.manifests import digest_of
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
from nyl.project.parsing.envelopes import has_template_tags
from nyl.project.parsing.values import ValidatedResource, rendered_schema, resource_error, schema_errors
from nyl.project.resources import GitRepository, resolve_repository
from nyl.project.templating.problems import report_problems
from nyl.project.templating.specs import SpecLines, parse_spec
from nyl.project.templating.templates import Templates, TemplateText

# These expressions find `applicationNameTemplate` in a spec's text, in each style of YAML string.
_NAME_KEY = r"""(["']?applicationNameTemplate["']?[ \t]*:[ \t]*(?:[!&]\S+[ \t]+)*)"""
"""The key and its colon, with any YAML tag or anchor that follows."""
_QUOTED_NAME = re.compile(_NAME_KEY + r"""((?:\r?\n[ ]+)?(?:"(?:[^"\\]|\\.)*"|'(?:[^']|'')*'))""", re.DOTALL)
"""Matches `applicationNameTemplate: '{{ release.name }}'`. Captures the key and the value."""
_BLOCK_NAME = re.compile(
    rf"^( *){_NAME_KEY}([|>][-+0-9]*[ \t]*(?:#[^\n]*)?(?:\n(?:\1 +[^\n]*|[ \t]*(?=\n)))+)", re.MULTILINE
)
"""Matches `applicationNameTemplate: >-` and the lines under it. Captures the indentation, the key and the value."""
_PLAIN_NAME = re.compile(rf"""^( *){_NAME_KEY}([^\s"'#|>&*!](?:(?![ \t]\#(?!\}}))[^\n])*)""", re.MULTILINE)
"""Matches `applicationNameTemplate: {{ release.name }}` up to a comment. Captures the same three parts."""
_RAW_TAG = re.compile(r"\{%[-+]?\s*raw\b")
_FIELDS_WITH_CACHED_LINES = (
    "/source",
    "/source/path",
    "/source/revision",
    "/source/commit",
    "/source/repositoryRef/name",
    "/source/repository/repoURL",
    "/source/repository/publishURL",
)
"""Fields whose line numbers are needed even when there is no error."""
OWN_FOLDER = "_application-group"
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


class GroupSpec(Struct, frozen=True):
    """A rendered, valid spec with the locations of its fields."""

    value: Mapping[str, Any]
    subject: ValidatedResource
    """The group's name, file and lines, for building errors."""


class _CachedSpec(Struct, frozen=True):
    value: Mapping[str, Any]
    lines: Mapping[str, int]


SpecOf = Callable[[GroupDocument], GroupSpec | None]
"""A function that returns a group's rendered spec, or None if it is empty. See `GroupSpecCache.spec`."""


def render_groups(
    declarations: Declarations, target: EffectiveTarget, problems: Problems, specs: SpecOf | None = None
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
    document: GroupDocument, target: EffectiveTarget, declarations: Declarations, specs: SpecOf | None = None
) -> ApplicationGroup | None:
    """Render a group, or return None if its spec is empty. `specs` can supply a cached spec.

    Raises NYL-TEMPLATE-INVALID, NYL-RESOURCE-INVALID, NYL-ARGOCD-PROJECT-UNKNOWN and the errors of `group_source`.
    """
    spec = specs(document) if specs else _render_spec(document, target.templates)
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


def spec_line(document: GroupDocument, templates: Templates, pointer: str) -> int:
    """Return the source line of a JSON pointer in the rendered spec."""
    template = _spec_template(document)
    return SpecLines(template, templates.render(template), templates).line_of(pointer)


class GroupSpecCache:
    """Caches one target's group specs. Schema validation would otherwise dominate a no-change render."""

    def __init__(self, cache: Cache, target: EffectiveTarget) -> None:
        format_version = f"{__version__}/2"  # increase the number when `_CachedSpec` changes
        self._table = CacheTable[_CachedSpec | None](cache, "group-specs", format_version, _CachedSpec | None)
        self._templates = target.templates
        self._context = digest_of(target.context)

    def spec(self, document: GroupDocument) -> GroupSpec | None:
        """Return the result of `_render_spec`. Errors are not cached."""
        key = digest_of([document.spec, self._context])
        rows = self._table.get_many([key])
        if key not in rows:
            spec = _render_spec(document, self._templates)
            self._table.put(key, _CachedSpec(spec.value, self._line_offsets(document, spec)) if spec else None)
            return spec
        if (cached := rows[key]) is None:
            return None
        return GroupSpec(cached.value, _spec_subject(document, partial(self._line, document, cached.lines)))

    @staticmethod
    def _line_offsets(document: GroupDocument, spec: GroupSpec) -> dict[str, int]:
        """Return line numbers relative to the spec's start, because specs with the same text share a cache entry."""
        return {pointer: spec.subject.line_of(pointer) - document.spec_line for pointer in _FIELDS_WITH_CACHED_LINES}

    def _line(self, document: GroupDocument, lines: Mapping[str, int], pointer: str) -> int:
        if pointer in lines:
            return document.spec_line + lines[pointer]
        return spec_line(document, self._templates, pointer)


def _render_spec(document: GroupDocument, templates: Templates) -> GroupSpec | None:
    """Render a group's spec, or return None if it is empty. Raises NYL-TEMPLATE-INVALID and NYL-RESOURCE-INVALID."""
    template = _spec_template(document)
    rendered = templates.render(template)
    value = parse_spec(template, rendered, templates)
    if value is None:
        return None
    lines = SpecLines(template, rendered, templates)
    subject = _spec_subject(document, lines.line_of)
    if not isinstance(value, dict):
        raise resource_error(subject, "", "is not a mapping.", "write `spec` as a mapping of fields")
    problems = Problems()
    for problem in schema_errors(_validator().problems(value), subject):
        problems.add(problem)
    problems.raise_any()
    if value.get("enabled", True):
        # Reject a value that `{{ ... }}` cannot insert unchanged, such as null in a string. Warnings are dropped.
        inserted_value_problems = templates.problems(template)
        report_problems(inserted_value_problems, template.location(1))
    return GroupSpec(value, subject)


def _spec_template(document: GroupDocument) -> TemplateText:
    """Return the spec's text, with `applicationNameTemplate` in a `{% raw %}` block so that Jinja leaves it as is."""
    text = _QUOTED_NAME.sub(_escape_quoted, document.spec)
    text = _PLAIN_NAME.sub(_escape_plain, text)
    text = _BLOCK_NAME.sub(_escape_block, text)
    return TemplateText(text, document.location.file, document.spec_line, f"ApplicationGroup {document.name}")


def _escape_quoted(match: re.Match[str]) -> str:
    key, value = match.groups()
    if _needs_raw_block(value):
        value = _raw_block(value)
    return key + value


def _escape_plain(match: re.Match[str]) -> str:
    indentation, key, value = match.groups()
    if _needs_raw_block(value):
        # Without quotes, `{{ release.name }}` would be invalid YAML.
        value = _raw_block(json.dumps(value.rstrip()))
    return indentation + key + value


def _escape_block(match: re.Match[str]) -> str:
    indentation, key, value = match.groups()
    if _needs_raw_block(value):
        value = _raw_block(value)
    return indentation + key + value


def _needs_raw_block(value: str) -> bool:
    return has_template_tags(value) and not _RAW_TAG.search(value)


def _raw_block(text: str) -> str:
    return f"{{% raw %}}{text}{{% endraw %}}"


def _spec_subject(document: GroupDocument, line_of: Callable[[str], int]) -> ValidatedResource:
    """Describe the group for error messages. `line_of` maps JSON pointers in the rendered spec to lines."""
    return ValidatedResource(f"ApplicationGroup {document.name}", document.location.file, line_of, root="/spec")


@cache
def _validator() -> Validator:
    return Validator(rendered_schema("ApplicationGroup"))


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
                f"but {text} does not appear "
                "on this line.",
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
    from nyl.git.refs import check_ref_name

    try:
        check_ref_name(revision)
    except NylError as error:
        raise error.at(location, "`spec.source.revision`") from None


def _source_path(document: GroupDocument, source: Mapping[str, Any], folder: str, location: Location) -> str:
    """Return `source.path`, or else `applications/<group>`. For a local source, `OWN_FOLDER` changes that default."""
    if "path" in source:
        return local_path(source["path"], folder, location)
    directory, name = posixpath.split(document.location.file)
    if posixpath.splitext(name)[0] == OWN_FOLDER and "commit" not in source:
        return directory
    return local_path(f"applications/{document.name}", folder, location)
