"""Find declarations that discovery skipped, so that nyl does not treat their resources as removed.

Discovery reads a project's resources from its files. Suppose that a commit adds a typo to a deployed unit:

    apiVersion: units.gitop.nyl/v1
    kind: Terraform
    metadata: {name: database}

Discovery ignores unknown API groups, so the unit would seem deleted. `has_mistyped` flags the file while it is parsed,
and `skipped_documents` later describes the document for a message. Both look at the *envelope*: `apiVersion`, `kind`
and `metadata`. They search the text, because the document may be invalid YAML or a Jinja template.

A whole file can become unreadable too, for example by encryption. `encoding_problem`, `syntax_problem` and
`content_size` help the caller to decide whether such a file may still contain a declaration.
"""

import re
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

lazy import yaml

from nyl.core.diagnostics import Location, NylError
from nyl.core.text import text_problem
from nyl.git.lfs import is_lfs_pointer
from nyl.project.parsing.envelopes import RawDocument, decode, split_documents, split_unit
from nyl.project.parsing.kind_schemas import kubernetes_kinds, resource_kinds, unknown_group_fix
from nyl.project.parsing.values import parse_text
from nyl.project.resources import BUILT_IN_API_VERSIONS, BUNDLES, COMPONENTS, is_reserved
lazy from nyl.project.unreadable import Unreadable, UnreadableCause, has_group, is_similar

UNIT_KINDS = ("Command", "KubernetesPublication", "OciImage", "OpenTofu", "Terraform")
"""The built-in unit kinds, listed here so that discovery imports no driver."""

_COMMENT = re.compile(r"(?<!\S)#.*")
_BLOCK_SCALAR = re.compile(r"^([ -]*+).*: +[|>][-+\d]* *$")
"""Matches a line such as `  - script: |`, and captures the text before its key."""
_ROOT_VERSION = re.compile(r"^apiVersion:", re.MULTILINE)
_FIELD = r"""(?<![\w./-])(?:%s)["']?[ \t]*[:=]\s*["']?([\w./-]++(?!["']?:)|\{\{)"""
"""With `kind` for `%s`, captures `Command` in `kind: Command` or `"kind" = "Command"`, and `{{` in a template.

It skips a longer key such as `app.kind`, and a word that is itself a key, as after an empty `kind:`.
"""
_MOVED_FROM_LIST = re.compile(r"""movedFrom["']?[ \t]*:\s*+(\[[^\]]*+|(?>(?:-[ \t].*+\s*+)+))""", re.IGNORECASE)
"""Captures a renamed unit's previous names, in `movedFrom: [a, b]` or as `- a` lines."""
_LAYOUT_FIX = "start each resource with `---`, then write `apiVersion`, `kind` and `metadata` as top-level keys"

_SOPS = re.compile(rb"""(?:\bapiVersion|\bkind|\A\{\s*"data)["']?:\s*["']?ENC\[""")
"""Matches an encrypted `apiVersion` or `kind`, or an encrypted `data` at the start of a JSON file."""
_YAML_STRUCTURE = re.compile(r"""[\w"'}\]] *:(?:\s|["'{\[\d])|^\s*(?:- |[\[{]|null\b|~)""", re.MULTILINE)
"""Matches any sign of YAML or JSON: a key with its colon, a list item, an opening bracket or a null."""
_POINTER_SIZE = re.compile(rb"^size (\d+)$", re.MULTILINE)


def skipped_documents(data: bytes, file: str, groups: frozenset[str]) -> Iterator[Unreadable]:
    """Yield the documents that look like resources, but that discovery skips when it reads the API `groups`."""
    for document in _unrecognized_documents(data, groups):
        versions, kinds = _versions_and_kinds(document)
        if _is_mistyped(document):
            cause = UnreadableCause.ENVELOPE
            kinds = tuple(kind for kind in kinds if kind.lower() in _built_in_kinds())
        elif kinds:
            # Any object of an unknown API group may be the unit of a driver that is not installed.
            cause = UnreadableCause.DRIVER
        else:
            continue
        if cause is UnreadableCause.DRIVER and _is_well_formed(document):
            problem = f"no driver is installed for kind {kinds[0]} of {versions[0]}"
            fix = "install the driver's package, or correct `apiVersion`"
        else:
            problem, fix = _problem_and_fix(document)
        location = Location(file, document.first_line())
        names, labels = _names_and_labels(document)
        yield Unreadable(cause, location, problem, fix, versions, kinds, names, labels)


def has_mistyped(data: bytes, groups: frozenset[str]) -> bool:
    """Return whether a file has a document that was meant for nyl, but whose envelope nyl does not recognize."""
    if not any(hint.search(data) for hint in _mistyped_hints()):
        return False
    return any(_is_mistyped(document) for document in _unrecognized_documents(data, groups))


def encoding_problem(data: bytes) -> str | None:
    """Return a clause such as "it is stored in Git LFS", or None for plain YAML or JSON, even with syntax errors."""
    if is_lfs_pointer(data):
        return "it is stored in Git LFS"
    if problem := text_problem(data):
        return problem.reason
    if _SOPS.search(data):
        return "it is encrypted with SOPS"
    if any(not _YAML_STRUCTURE.search(document.text) for document in split_documents(decode(data, file=""))):
        return "it is not a YAML or JSON mapping"
    return None


def syntax_problem(data: bytes, before: bytes) -> str | None:
    """Return why a text file no longer parses, or None.

    `before` is an earlier content of the file, which discovery could read. Only documents that differ are checked.
    """
    unchanged = {document.text.strip() for document in split_documents(decode(before, file=""))}
    for document in split_documents(decode(data, file="")):
        if document.text.strip() in unchanged:
            continue
        # Discovery has validated the documents of nyl's own API groups, which may be templates.
        if is_reserved(document.api_version() or ""):
            continue
        if not _parses(document):
            return f"the document on line {document.first_line()} is not valid YAML"
    return None


def content_size(data: bytes) -> int:
    """Return a file's size in bytes, or the size of the content that an LFS pointer refers to."""
    size = _POINTER_SIZE.search(data) if is_lfs_pointer(data) else None
    return int(size[1]) if size else len(data)


def _unrecognized_documents(data: bytes, groups: frozenset[str]) -> Iterator[RawDocument]:
    """Yield the documents that discovery takes no resource from, without their comments and block scalars."""
    # JSON may escape a slash, as in "gitops.nyl\/v1".
    text = data.decode("utf-8-sig", errors="replace").replace("\r\n", "\n").replace("\\/", "/")
    for document in split_documents(text):
        version = document.api_version()
        # Even in `groups`, discovery silently skips `components.k8s.nyl/v1` (COMPONENTS), and `k8s.nyl/v1` (BUNDLES)
        # without a kind.
        is_ignored = version == COMPONENTS or (version == BUNDLES and _lacks_kind(document))
        if version not in groups or is_ignored:
            yield RawDocument("\n".join(_lines_without_free_text(document.text)), document.line, document.index)


def _lacks_kind(document: RawDocument) -> bool:
    """Return whether `kind` is missing altogether. `kind: {{ name }}` is valid in a Release's files."""
    return document.kind() is None and not re.search(r"\bkind\W*\{[{%]", document.text)


def _lines_without_free_text(text: str) -> Iterator[str]:
    """Yield the lines with comments and block scalars blanked, since those may quote declarations."""
    scalar_indent = None
    for line in _COMMENT.sub("", text).split("\n"):
        if scalar_indent is not None and not line[: scalar_indent + 1].strip():
            yield ""
            continue
        start = _BLOCK_SCALAR.match(line)
        scalar_indent = len(start[1]) if start else None
        yield line


def _versions_and_kinds(document: RawDocument) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the `apiVersion` and `kind`. In a malformed document, collect all, including keys like `api_version`."""
    if _is_well_formed(document):
        return (document.api_version() or "",), (document.kind() or "",)
    return _field_values(document, r"api[ _-]?v\w*"), _field_values(document, "kind")


def _is_well_formed(document: RawDocument) -> bool:
    """Return whether the document is one object with a top-level `apiVersion` and `kind`, whatever is nested in it."""
    has_envelope = bool(document.api_version()) and document.kind() not in (None, "List")
    return has_envelope and len(_ROOT_VERSION.findall(document.text)) <= 1


def _field_values(document: RawDocument, key: str) -> tuple[str, ...]:
    return tuple(dict.fromkeys(re.findall(_FIELD % key, document.text, re.IGNORECASE)))


def _is_mistyped(document: RawDocument) -> bool:
    """Return whether a document that discovery skipped was meant for nyl."""
    if document.api_version() == COMPONENTS:
        return False
    versions, kinds = _versions_and_kinds(document)
    has_metadata = "metadata" in document.text.lower()
    if any(map(_resembles_nyl, versions)):
        # A mere mention of the API version, in a document that is not shaped like a resource, does not count.
        return has_metadata or document.api_version() is not None
    # What remains is one of nyl's kinds without an API group, such as `kind: Terraform` with `apiVersion: v1`.
    if not has_metadata or not kinds or any(map(has_group, versions)):
        return False
    return kinds[0].lower() in _built_in_kinds()


@cache
def _resembles_nyl(api_version: str) -> bool:
    """Match rearranged words (`nyl.io/v1`), other versions of nyl's groups (`gitops.nyl/v2`), and typos."""
    words = set(re.split(r"[\W_]", api_version.lower()))
    is_rearranged = "nyl" in words and words <= {"nyl", "units", "gitops", "k8s", "io", "dev", "com", "v1"}
    return is_rearranged or is_reserved(api_version) or is_similar(api_version, BUILT_IN_API_VERSIONS)


@cache
def _built_in_kinds() -> frozenset[str]:
    return frozenset(kind.lower() for kind in (*UNIT_KINDS, *resource_kinds(), *kubernetes_kinds(), "Release"))


def _problem_and_fix(document: RawDocument) -> tuple[str, str]:
    version = document.api_version()
    if version is None:
        return "the document has no valid top-level `apiVersion`", _LAYOUT_FIX
    if document.kind() is None:
        return "the document has no valid top-level `kind`", _LAYOUT_FIX
    if not _is_well_formed(document):
        return "the document contains several resources", _LAYOUT_FIX
    return f"`apiVersion: {version}` is unknown", unknown_group_fix(document.kind() or "", version)


def _names_and_labels(document: RawDocument) -> tuple[tuple[str, ...], Mapping[str, str] | None]:
    """Return the names that the resource may have or have had, and its labels, or None if those are unknown."""
    listed = (name for items in _MOVED_FROM_LIST.findall(document.text) for name in re.findall(r"\w[\w-]*", items))
    metadata = _metadata(document)
    previous = (*_field_values(document, "movedFrom"), *listed)
    if "name" not in metadata:
        possible = [name for name in _field_values(document, "name") if name != "{{"]
        return (*possible, *previous), None
    labels = metadata.get("labels", {})
    return (str(metadata["name"]), *previous), labels if isinstance(labels, Mapping) else None


def _metadata(document: RawDocument) -> Mapping[str, Any]:
    try:
        text = document.text if document.is_flow else split_unit(document, file="").envelope
        metadata = parse_text(text, file="", line=1).get("metadata")
    except NylError:
        return {}
    return metadata if isinstance(metadata, Mapping) else {}


@cache
def _mistyped_hints() -> tuple[re.Pattern[bytes], ...]:
    """Return patterns for the word `nyl` and for a built-in kind. Most files match neither, and need no scan.

    Each starts with a literal, which keeps the search fast in large files. `ind` is the end of `kind` or `Kind`.
    """
    return re.compile(rb"nyl\b"), re.compile(rb"ind\W{1,6}(?i:%b)\b" % "|".join(_built_in_kinds()).encode())


def _parses(document: RawDocument) -> bool:
    """Return whether the document is a YAML mapping, list or null. A resource's `spec` may still be a template."""
    text = document.text
    try:
        if document.api_version() and not document.is_flow:
            text = split_unit(document, file="").envelope
        root = yaml.compose(text, Loader=yaml.SafeLoader)
    except NylError, yaml.YAMLError, RecursionError:
        return False
    return not isinstance(root, yaml.ScalarNode) or root.tag.endswith(":null")
