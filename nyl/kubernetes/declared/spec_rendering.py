"""Render the spec of an ApplicationGroup, which is a Jinja template, for one DeploymentTarget, and check its schema.

    destinationNamespace: 'shop-{{ target.metadata.name }}'     becomes shop-staging
    applicationNameTemplate: 'shop-{{ release.name }}'          stays, to be rendered later for each Release

`render_spec` keeps the second field by wrapping its text in `{% raw %}`. `GroupSpecCache` caches the results.
"""

import json
import re
from collections.abc import Callable, Mapping
from functools import cache, partial
from typing import Any

from msgspec import Struct

from nyl import __version__
from nyl.core.cache import Cache, CacheTable
from nyl.core.diagnostics import Problems
from nyl.core.schemas import Validator
from nyl.kubernetes.declared.targets import EffectiveTarget
from nyl.kubernetes.model.manifests import digest_of
from nyl.kubernetes.model.resources import GroupDocument
from nyl.project.parsing.kind_schemas import resource_spec_schema
from nyl.project.parsing.template_tags import has_template_tags
from nyl.project.parsing.values import ValidatedResource, resource_error, schema_errors
from nyl.project.templating.problems import report_problems
from nyl.project.templating.specs import SpecLines, parse_spec
from nyl.project.templating.templates import Templates, TemplateText

# These expressions find `applicationNameTemplate` in a spec's text, in each style of YAML string.
_NAME_KEY = r"""(["']?applicationNameTemplate["']?[ \t]*:[ \t]*(?:[!&]\S+[ \t]+)*)"""
"""The key and its colon, with any YAML tag or anchor that follows."""
_QUOTED_NAME = re.compile(
    rf"""(?sx) {_NAME_KEY} (
        (?:\r?\n[ ]+)?                              # The value may start on the next line.
        (?: "(?:[^"\\]|\\.)*" | '(?:[^']|'')*' )    # It may contain escaped quotes.
    )"""
)
"""Matches `applicationNameTemplate: '{{ release.name }}'`. Captures the key and the value."""
_BLOCK_NAME = re.compile(
    rf"""(?mx) ^([ ]*) {_NAME_KEY} (
        [|>][-+0-9]* [ \t]* (?:\#[^\n]*)?           # The header, such as `>-`, may have a comment.
        (?:\n (?: \1[ ]+[^\n]* | [ \t]*(?=\n) ))+   # Each line is indented more than the key, or is blank.
    )"""
)
"""Matches `applicationNameTemplate: >-` and the lines under it. Captures the indentation, the key and the value."""
_YAML_COMMENT_START = r"[ \t]\#(?!\})"  # but not Jinja's `#}`
_PLAIN_NAME = re.compile(rf"""^( *){_NAME_KEY}([^\s"'#|>&*!](?:(?!{_YAML_COMMENT_START})[^\n])*)""", re.MULTILINE)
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


class GroupSpec(Struct, frozen=True):
    """A rendered, valid spec with the locations of its fields."""

    value: Mapping[str, Any]
    subject: ValidatedResource
    """The group's name, file and lines, for building errors."""


class _CachedSpec(Struct, frozen=True):
    value: Mapping[str, Any]
    lines: Mapping[str, int]


def render_spec(document: GroupDocument, templates: Templates) -> GroupSpec | None:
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
        self._context_digest = digest_of(target.context)

    def spec(self, document: GroupDocument) -> GroupSpec | None:
        """Return the result of `render_spec`. Errors are not cached."""
        key = digest_of([document.spec, self._context_digest])
        entries = self._table.get_many([key])
        if key not in entries:
            spec = render_spec(document, self._templates)
            self._table.put(key, _CachedSpec(spec.value, self._line_offsets(document, spec)) if spec else None)
            return spec
        if (cached := entries[key]) is None:
            return None
        return GroupSpec(cached.value, _spec_subject(document, partial(self._line, document, cached.lines)))

    @staticmethod
    def _line_offsets(document: GroupDocument, spec: GroupSpec) -> dict[str, int]:
        """Return line numbers relative to the spec's start, because specs with the same text share a cache entry."""
        return {pointer: spec.subject.line_of(pointer) - document.spec_line for pointer in _FIELDS_WITH_CACHED_LINES}

    def _line(self, document: GroupDocument, offsets: Mapping[str, int], pointer: str) -> int:
        if pointer in offsets:
            return document.spec_line + offsets[pointer]
        return spec_line(document, self._templates, pointer)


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
    return Validator(resource_spec_schema("ApplicationGroup"))
