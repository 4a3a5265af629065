"""Render a Release's *bundle*: the objects in its files.

For example, the *entry file* `web.yaml` declares a Release with `include: [config/*.yaml]`. `read_bundle` renders that
file as a template, reads the globs from the rendered Release, and then renders the files that they match.

The Release was already parsed once without rendering, as a `ReleaseDocument`. Its template must not change the
`metadata` or `spec.inputs` that were found then.
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems
from nyl.kubernetes.inputs.declarations import InvalidDeclarations, declare
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.resources import InputDeclaration, ReleaseDocument, ReleaseSpec
from nyl.kubernetes.model.yaml_reading import read_manifests
from nyl.kubernetes.rendering.jobs import BundleSource, BundleText, ReleaseTemplates
from nyl.kubernetes.sources.includes import IncludeGlobs
from nyl.project.parsing.envelopes import RawDocument, decode, split_documents
from nyl.project.parsing.kind_schemas import resource_schema
from nyl.project.parsing.release_texts import is_release
from nyl.project.parsing.values import DocumentLines, ValidatedResource, parse_text, resource_error, value_problems
from nyl.project.resources import KUBERNETES, RELEASES, RESOURCES, UNITS

_NYL_API_VERSIONS = frozenset({RESOURCES, UNITS, KUBERNETES})
"""API versions of nyl resources that can share a file with a Release but are not part of its bundle."""


class Bundle(Struct, frozen=True):
    """The objects in a Release's files. Those that stand for other objects, such as charts, are not expanded yet."""

    spec: ReleaseSpec
    manifests: tuple[Manifest, ...]
    includes: Mapping[str, tuple[str, ...]] = {}
    """Each glob, and the files that it matches."""
    sources: Mapping[str, str] = {}
    """Every file that was read: path in its repository -> hex SHA-256 of its bytes."""
    warnings: tuple[Diagnostic, ...] = ()


def read_bundle(source: BundleSource, templates: ReleaseTemplates, content: bytes) -> Bundle:
    """Render a bundle from the `content` of its entry file.

    Raises NYL-TEMPLATE-INVALID, NYL-YAML-INVALID, NYL-MANIFEST-INVALID, NYL-RELEASE-CHANGED and NYL-INCLUDE-INVALID,
    located in the source files.
    """
    reader = _Reader(source, templates)
    if not source.has_release:  # a plain manifest file
        manifests = reader.included([source.entry_file], set())
        return Bundle(ReleaseSpec(), tuple(manifests), {}, reader.sources, tuple(reader.warnings))
    rendered_release, entry_text = reader.entry(content)
    spec = read_spec(source.document, rendered_release, entry_text)
    globs = IncludeGlobs(source.tree, source.entry_file, source.left_out)
    includes = globs.matched((*spec.include, *spec.include_raw), source.document.location)
    raw = {path for glob in spec.include_raw for path in includes[glob]}
    manifests = [
        *reader.manifests(entry_text, skipped=[rendered_release]),
        *reader.included(_included_files(includes), raw),
    ]
    return Bundle(spec, tuple(manifests), includes, reader.sources, tuple(reader.warnings))


def read_spec(release: ReleaseDocument, rendered: RawDocument, text: BundleText) -> ReleaseSpec:
    """Parse a rendered Release's spec. Raises NYL-RELEASE-CHANGED, NYL-RESOURCE-INVALID and NYL-YAML-INVALID."""
    try:
        value = parse_text(rendered.text, text.file, rendered.line)
    except NylError as error:
        raise text.located(error) from None
    lines = _TemplateLines(rendered, text)
    problems = Problems()
    for problem in value_problems(value, text.file, lines, resource_schema("Release")):
        problems.add(problem)
    problems.raise_any()
    for problem in _change_errors(
        release, value, ValidatedResource(f"Release {release.name}", text.file, lines.line_of)
    ):
        problems.add(problem)
    problems.raise_any()
    spec = value.get("spec") or {}
    override = spec.get("argocd", {}).get("applicationOverride", {})
    return ReleaseSpec(
        tuple(spec.get("include", ())),
        tuple(spec.get("additionalNamespaces", ())),
        override,
        tuple(spec.get("includeRaw", ())),
    )


class _TemplateLines(DocumentLines):
    """Maps JSON pointers in a rendered document to source lines."""

    def __init__(self, rendered: RawDocument, text: BundleText) -> None:
        super().__init__(rendered.text, rendered.line)
        self._text = text

    def line_of(self, pointer: str) -> int:
        return self._text.line_of(super().line_of(pointer))


def _change_errors(
    release: ReleaseDocument, value: Mapping[str, Any], subject: ValidatedResource
) -> Iterator[NylError]:
    fix = "use a literal value, and put target-specific settings in the target's values or bindings"
    if value["metadata"] != release.document["metadata"]:
        sentence = "must not be changed by a template."
        yield resource_error(subject, "/metadata", sentence, fix, Code.RELEASE_CHANGED)
    if _inputs(value) != dict(release.inputs):
        sentence = "must not be changed by a template."
        yield resource_error(subject, "/spec/inputs", sentence, fix, Code.RELEASE_CHANGED)


def _inputs(value: Mapping[str, Any]) -> dict[str, InputDeclaration] | None:
    try:
        return declare((value.get("spec") or {}).get("inputs"))
    except InvalidDeclarations:
        return None


def _included_files(includes: Mapping[str, Iterable[str]]) -> list[str]:
    return sorted({path for paths in includes.values() for path in paths})


class _Reader:
    """Renders the files of one bundle, and collects their hashes in `sources` and their `warnings`."""

    def __init__(self, source: BundleSource, templates: ReleaseTemplates) -> None:
        self.sources: dict[str, str] = {}
        self.warnings: list[Diagnostic] = []
        self._source = source
        self._templates = templates

    def entry(self, content: bytes) -> tuple[RawDocument, BundleText]:
        """Render the entry file, and return its Release document and full text."""
        file = self._source.entry_file
        text = self._render(file, content)
        releases = [document for document in split_documents(text.text) if is_release(document)]
        if len(releases) == 1:
            return releases[0], text
        location = self._source.document.location
        count = f"{len(releases)} Releases" if releases else "no Release"
        raise NylError(
            Code.RELEASE_CHANGED,
            f"{location}: the file of Release {self._source.document.name} renders to {count} instead of one.",
            "keep the Release outside template blocks; to skip it on a target, set its group's `spec.enabled`",
            location=location,
        )

    def manifests(self, text: BundleText, skipped: Iterable[RawDocument] = ()) -> list[Manifest]:
        """Parse the objects in rendered text, except the `skipped` documents."""
        provenance = (self._source.provenance(text.file),)
        try:
            parsed = read_manifests(_blank_out(text.text, skipped), text.file, reject_sops=True)
        except NylError as error:
            raise text.located(error) from None
        return [
            Manifest(item.value, provenance, Location(text.file, text.line_of(item.line)), item.helm_source)
            for item in parsed
        ]

    def included(self, files: Sequence[str], raw: set[str]) -> list[Manifest]:
        """Render the included files in order, without templating those in `raw`. Raises all their errors together."""
        contents = self._source.tree.read_many(files) if files else {}
        problems = Problems()
        manifests = []
        for file in files:
            try:
                text = self._render(file, contents[file], is_raw=file in raw)
                self._reject_release(text)
                manifests.extend(self.manifests(text))
            except NylError as error:
                problems.add(error)
        problems.raise_any()
        return manifests

    def _render(self, file: str, content: bytes, *, is_raw: bool = False) -> BundleText:
        self.sources[file] = hashlib.sha256(content).hexdigest()
        source = _without_nyl_resources(decode(content, file))
        text = BundleText(file, source, text=source, context=None) if is_raw else self._templates.render(source, file)
        self.warnings += text.check_values()
        return text

    def _reject_release(self, text: BundleText) -> None:
        if not any(version in text.text for version in RELEASES):
            return
        for document in split_documents(text.text):
            if is_release(document):
                location = Location(text.file, text.line_of(document.first_line()))
                release = self._source.document
                raise NylError(
                    Code.INCLUDE_INVALID,
                    f"{location}: Release {release.name} ({release.location}) includes this file, which contains "
                    "another Release.",
                    "narrow `spec.include`, or remove the Release from the included file",
                    location=location,
                )


def _without_nyl_resources(text: str) -> str:
    """Blank out other nyl resources, whose templates use different variables."""
    if "gitops.nyl/v1" not in text:  # All of `_NYL_API_VERSIONS` end with this.
        return text
    documents = split_documents(text)
    return _blank_out(
        text, [item for item in documents if item.api_version() in _NYL_API_VERSIONS and not is_release(item)]
    )


def _blank_out(text: str, documents: Iterable[RawDocument]) -> str:
    """Replace documents with empty lines, preserving line numbers."""
    lines: list[str] | None = None
    for document in documents:
        lines = lines or text.split("\n")
        height = document.text.count("\n") + (0 if document.text.endswith("\n") else 1)
        lines[document.line - 1 : document.line - 1 + height] = [""] * height
    return text if lines is None else "\n".join(lines)
