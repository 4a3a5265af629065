"""Parse one file's resources and run the checks that need no other file. The entry point is `parse_file`.

A document's `apiVersion` decides how much of it can be parsed before Jinja templates are rendered:

    gitops.nyl/v1 (RESOURCES)           Environment, Policy, ...: the whole document
    k8s.gitops.nyl/v1 (KUBERNETES)      Cluster, DeploymentTarget, ...: the whole document
                                        ApplicationGroup: like a unit
    k8s.nyl/v1 (BUNDLES)                HelmChart, Kustomize, RemoteManifest: only the `kind`
    components.k8s.nyl/v1 (COMPONENTS)  nothing
    a unit's API group                  the *envelope*, which is everything except `spec`. The spec is kept as text

A Release may use `k8s.gitops.nyl/v1` or `k8s.nyl/v1`. Its envelope and `spec.inputs` are parsed. The file's
record lists any unknown `apiVersion` as `foreign`, so that the caller can look for a driver.
"""

import hashlib
import re
from collections.abc import Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.pointers import get
from nyl.core.text import without_nuls
from nyl.git.lfs import is_lfs_pointer
from nyl.project.file_records import FileRecord, GroupRecord, ReleaseRecord, ResourceRecord, UnitRecord
from nyl.project.parsing.envelope_scan import has_mistyped
from nyl.project.parsing.envelopes import RawDocument, UnitText, decode, split_documents, split_unit
from nyl.project.parsing.kind_schemas import (
    envelope_schema,
    resource_envelope_schema,
    resource_kinds,
    resource_schema,
    static_kinds,
    unknown_kind,
)
from nyl.project.parsing.template_tags import has_template_tags
from nyl.project.parsing.values import (
    DocumentLines,
    ValidatedResource,
    parse_text,
    resource_display_name,
    resource_error,
    value_problems,
)
from nyl.project.resources import (
    BUILT_IN_API_VERSIONS,
    BUNDLES,
    COMPONENTS,
    KUBERNETES,
    LFS_POINTER,
    RESOURCES,
    SAVED_RUN,
)
lazy from nyl.project.parsing.release_texts import read_release

_RESERVED_OPTIONS = ("paths", "record", "changeGate", "coverage", "verifyArtifacts", "maxAttestationAge")
_RESERVED_FIELDS = {
    "PromotionPath": ("/spec", (*_RESERVED_OPTIONS, "attestations", "from/target", "to/target")),
    "Environment": ("/spec/source/fromPromotion", _RESERVED_OPTIONS),
    "EnvironmentGroup": ("/spec/defaults/source/fromPromotion", _RESERVED_OPTIONS),
}
"""The promotion fields that are reserved for later versions. Each kind has a JSON pointer and the fields under it."""
_RESERVED_FIXES = {
    "attestations": "declare attestations on the source Environment or its units, and set `evidence: attested`",
    "from/target": "write `from: {environment: NAME}`",
    "to/target": "write `to: {environment: NAME}`",
}

_API_VERSION = re.compile(rb"""\n[ {"']*+apiVersion["']?\s*:\s*["']?([\w.-]+/[\w.-]+|[\w.-]*nyl\b)""")
"""Matches `apiVersion: example.com/v1` in YAML or JSON, and `apiVersion: gitops.nyl` without its version."""
_BUILT_IN_SUFFIXES = (b"gitops.nyl/v1", b"k8s.nyl/v1")
"""Every built-in API group ends in one of these."""


class ParsedFile(Struct, frozen=True):
    """A file's record, its units' spec texts by document index, and its errors."""

    record: FileRecord
    specs: Mapping[int, str]
    problems: tuple[NylError, ...]
    template_problems: tuple[NylError, ...] = ()
    """The errors in EnvironmentTemplates. They are kept separate, so that other environments still deploy."""


def parse_file(data: bytes, file: str, api_versions: frozenset[str]) -> ParsedFile:
    """Parse a file's resources in the given API versions. A file that mentions none need not be valid YAML."""
    if is_lfs_pointer(data):  # The content is in Git LFS. The marker `LFS_POINTER` records that it could not be read.
        return ParsedFile(FileRecord(foreign=(LFS_POINTER,)), {}, ())
    if not _mentions_api_version(data, api_versions):
        # `has_mistyped` finds a document that was meant for nyl, such as one with `apiVersion: gitop.nyl/v1`.
        record = FileRecord(foreign=_foreign_versions(data), has_mistyped=has_mistyped(data, api_versions))
        return ParsedFile(record, {}, ())
    try:
        text = decode(data, file)
    except NylError as error:
        return ParsedFile(FileRecord(), {}, (error,))
    parser = _FileParser(file, api_versions)
    for document in split_documents(text):
        parser.parse(document)
    return parser.result(has_mistyped(data, api_versions))


def _mentions_api_version(data: bytes, api_versions: frozenset[str]) -> bool:
    plain = without_nuls(data.replace(b"\\/", b"/"))  # JSON may escape slashes
    markers = (*_BUILT_IN_SUFFIXES, *(version.encode() for version in api_versions - BUILT_IN_API_VERSIONS))
    return any(marker in plain for marker in markers)


def _foreign_versions(data: bytes) -> tuple[str, ...]:
    matches = _API_VERSION.findall(b"\n" + data)
    return tuple(sorted({version.decode() for version in matches}))


class _FileParser:
    def __init__(self, file: str, api_versions: frozenset[str]) -> None:
        self._file = file
        self._api_versions = api_versions
        self._resources: list[ResourceRecord] = []
        self._units: list[UnitRecord] = []
        self._application_groups: list[GroupRecord] = []
        self._releases: list[ReleaseRecord] = []
        self._foreign: set[str] = set()
        self._specs: dict[int, str] = {}
        self._problems: list[NylError] = []
        self._template_problems: list[NylError] = []

    def parse(self, document: RawDocument) -> None:
        api_version = document.api_version()
        if api_version is None:
            return
        if api_version not in self._api_versions:
            self._foreign.add(api_version)
            return
        first_new = len(self._problems)
        try:
            if api_version == RESOURCES:
                self._parse_resource(document, api_version, resource_kinds())
            elif api_version == KUBERNETES:
                self._parse_kubernetes(document)
            elif api_version == BUNDLES:
                self._parse_bundled(document)
            elif api_version != COMPONENTS:
                self._parse_unit(document)
        except NylError as error:
            self._problems.append(error)
        if api_version == RESOURCES:
            self._separate_template_problems(document, first_new)

    def _separate_template_problems(self, document: RawDocument, first_new: int) -> None:
        new_problems = self._problems[first_new:]
        if new_problems and self._kind(document) == "EnvironmentTemplate":
            self._template_problems += new_problems
            del self._problems[first_new:]

    def result(self, mistyped: bool) -> ParsedFile:
        record = FileRecord(
            tuple(self._resources),
            tuple(self._units),
            tuple(sorted(self._foreign)),
            tuple(self._application_groups),
            tuple(self._releases),
            mistyped,
        )
        return ParsedFile(record, self._specs, tuple(self._problems), tuple(self._template_problems))

    def _parse_kubernetes(self, document: RawDocument) -> None:
        kind = self._kind(document)
        if kind == "ApplicationGroup":
            self._parse_application_group(document)
        elif kind == "Release":
            self._parse_release(document)
        else:
            self._parse_resource(document, KUBERNETES, static_kinds(), ("ApplicationGroup",))

    def _parse_bundled(self, document: RawDocument) -> None:
        """Parse a Release. The other kinds of `k8s.nyl/v1` may be templates, so only their `kind` is checked."""
        kind = self._kind(document)
        known = ("Release", "HelmChart", "Kustomize", "RemoteManifest")
        if kind == "Release":
            self._parse_release(document)
        elif kind is not None and kind not in known:
            raise unknown_kind(kind, BUNDLES, known, Location(self._file, document.first_line()))

    def _kind(self, document: RawDocument) -> str | None:
        """Return the document's kind, or None if it is missing or templated."""
        if document.is_flow:  # In a flow mapping, such as JSON, a text search could match a nested `kind`.
            try:
                kind = parse_text(document.text, self._file, document.line).get("kind")
            except NylError:
                return document.kind()
            return kind if isinstance(kind, str) and not has_template_tags(kind) else None
        return document.kind()

    def _parse_resource(
        self, document: RawDocument, api_version: str, kinds: tuple[str, ...], others: tuple[str, ...] = ()
    ) -> None:
        """Parse a resource of one of `kinds`. `others` are the API group's remaining kinds, for suggestions."""
        value = parse_text(document.text, self._file, document.line)
        kind = value.get("kind")
        if (api_version, kind) == (RESOURCES, SAVED_RUN):
            return  # not configuration, but a file for `nyl recover --from-file` that `gh run download` put here
        if kind not in kinds:
            raise unknown_kind(kind, api_version, (*kinds, *others), Location(self._file, document.first_line()))
        subject = ValidatedResource(
            resource_display_name(value), self._file, DocumentLines(document.text, document.line).line_of
        )
        if reserved := list(_reserved_field_errors(value, subject)):
            self._problems.extend(reserved)
        elif self._validate(value, document.text, document, resource_schema(kind)):
            self._resources.append(ResourceRecord(kind, value, document.first_line()))

    def _parse_application_group(self, document: RawDocument) -> None:
        parts, envelope = self._split(document)
        if self._validate(envelope, parts.envelope, document, resource_envelope_schema("ApplicationGroup")):
            metadata = envelope["metadata"]
            group = GroupRecord(
                metadata["name"],
                metadata.get("labels", {}),
                document.first_line(),
                parts.spec or "spec: {}",
                parts.spec_line,
            )
            self._application_groups.append(group)

    def _parse_release(self, document: RawDocument) -> None:
        earlier = self._releases[0] if self._releases else None
        record, problems = read_release(document, self._file, earlier)
        self._problems.extend(problems)
        if record is not None:
            self._releases.append(record)

    def _split(self, document: RawDocument) -> tuple[UnitText, Mapping[str, Any]]:
        """Split a document with a templated spec, and parse its envelope."""
        if document.is_flow:
            parse_text(document.text, self._file, document.line)  # reports invalid YAML before `split_unit` parses it
        parts = split_unit(document, self._file)
        envelope = parse_text(parts.envelope, self._file, document.line)
        if document.is_flow:  # `split_unit` has left `spec: null`
            envelope = {key: value for key, value in envelope.items() if key != "spec"}
        return parts, envelope

    def _parse_unit(self, document: RawDocument) -> None:
        parts, envelope = self._split(document)
        if not self._validate(envelope, parts.envelope, document, envelope_schema()):
            return
        if parts.spec is None:
            location = Location(self._file, document.first_line())
            message = f"{location}: unit {envelope['metadata']['name']} has no spec."
            raise NylError(Code.RESOURCE_INVALID, message, "add `spec:` with the unit's fields", location=location)
        self._add_unit(envelope, parts, document)

    def _add_unit(self, envelope: Mapping[str, Any], parts: UnitText, document: RawDocument) -> None:
        text = parts.spec or ""
        metadata = envelope["metadata"]
        self._specs[document.index] = text
        self._units.append(
            UnitRecord(
                envelope["apiVersion"],
                envelope["kind"],
                metadata["name"],
                metadata.get("labels", {}),
                document.first_line(),
                document.index,
                parts.spec_line,
                hashlib.sha256(text.encode()).hexdigest(),
                has_template_tags(text),
            )
        )

    def _validate(self, value: Any, text: str, document: RawDocument, schema: Mapping[str, Any]) -> bool:
        """Record the schema errors of `value`, which was parsed from `text`. Return whether it is valid."""
        errors = value_problems(value, self._file, DocumentLines(text, document.line), schema)
        self._problems.extend(errors)
        return not errors


def _reserved_field_errors(document: Mapping[str, Any], subject: ValidatedResource) -> Iterator[NylError]:
    """Yield NYL-PROMOTE-UNSUPPORTED for each reserved field. The document may be otherwise invalid."""
    parent, fields = _RESERVED_FIELDS.get(document["kind"], ("", ()))
    for field in fields:
        pointer = f"{parent}/{field}"
        try:
            get(document, pointer)
        except KeyError:
            continue
        fix = _RESERVED_FIXES.get(field, "remove the field")
        yield resource_error(subject, pointer, "is reserved and not supported.", fix, Code.PROMOTE_UNSUPPORTED)
