"""Decide whether a commit's edits to YAML files and nyl.toml concern one unit in one environment.

Suppose that units.yaml declares `api` and `mailer`, and that only the spec of `api` has `{{ values.api.tag }}`. Editing
the document of `mailer` is no change to `api`, and raising `api.tag` in the Environment is no change to `mailer`.
Neither is renaming a unit, or moving its document to another file.

Nothing is rendered, because that would need every file of every commit. `fields_read` looks at a template's text, and
in doubt returns a wider field: `values.tags[name]` reads all of `values.tags`.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.project.parsing.envelopes import RawDocument, decode, split_documents, split_unit
from nyl.project.parsing.values import parse_text
from nyl.project.resources import BUNDLES, COMPONENTS, KUBERNETES, RESOURCES
from nyl.project.toml_reader import decode_toml, parse_toml

type Field = tuple[str, ...]
"""The keys that lead to a field of an Environment, such as `("spec", "values", "api", "tag")`."""

_SEPARATOR = b"\n---"
_TAG = re.compile(r"\{\{.*?\}\}|\{%.*?%\}", re.DOTALL)
_KEY = re.compile(r"""(?:\.get\(|\[)\s*["']([^"']+)["']\s*[\]),]|\.([^\W\d]\w*+)(?!\()""")
"""Captures `tag` in `.get("tag")`, `["tag"]` and `.tag`, but not the method in `.items()`."""
_LOOKUP = re.compile(rf"(?<![\w.])(values|environment)\b((?:{_KEY.pattern})*)")
_MOVED_FROM = re.compile(r"""["']?movedFrom["']?:[ \t]*(?:\[[^\]]*\]|(?:\n *- .*)+|["'\w.-]+)(?:, *)?""")


class UnitSpec(Struct, frozen=True):
    """A unit's document. `text` is its unrendered spec, without `movedFrom` and the comments around it."""

    name: str
    labels: Mapping[str, str]
    text: str


class FileDeclarations(Struct, frozen=True):
    """What one side of a commit declares in the documents that the commit edits."""

    units: Mapping[str, list[UnitSpec]]
    environments: Mapping[str, Mapping[str, Any]]
    groups: Mapping[str, Mapping[str, Any]]
    """Each EnvironmentGroup's defaults, as the `spec` of an Environment."""
    unit_defaults: Mapping[str, Any]
    """The `[units.<Kind>]` sections of nyl.toml."""


class Declared(Struct, frozen=True):
    """The names under which a unit and its environment are declared, including former ones."""

    kind: str
    names: Collection[str]
    environments: Collection[str]
    groups: Collection[str]
    match_labels: Mapping[str, str]
    """Chooses among several documents of the same name."""

    def specs_in(self, units: Mapping[str, list[UnitSpec]]) -> set[str]:
        """Return the texts of the unit's documents."""
        named = (each for name in self.names for each in units.get(name, ()))
        return {each.text for each in named if self.match_labels.items() <= each.labels.items()}


class DeclarationEdit(Struct, frozen=True):
    """The edited documents, before and after a commit."""

    old: FileDeclarations
    new: FileDeclarations

    def changes_unit(self, unit: Declared) -> bool:
        """Return whether the unit's spec, or the defaults of its kind, changed."""
        if self.old.unit_defaults.get(unit.kind) != self.new.unit_defaults.get(unit.kind):
            return True
        return unit.specs_in(self.old.units) != unit.specs_in(self.new.units)

    def edits_environment(self, unit: Declared) -> bool:
        """Return whether the unit's Environment or one of its groups changed at all."""
        return self.changes_fields(unit, [()])

    def changes_fields(self, unit: Declared, fields: Collection[Field]) -> bool:
        """Return whether one of these fields changed, in the unit's Environment or in one of its groups."""
        old, new = _settings(self.old, unit), _settings(self.new, unit)
        return old != new and any(_values_at(old, field) != _values_at(new, field) for field in fields)


def declaration_edit(files: Iterable[tuple[bytes, bytes]], config: tuple[bytes, bytes]) -> DeclarationEdit:
    """Compare the old and new contents of a commit's YAML and JSON files, and of its nyl.toml."""
    old, new = set[bytes](), set[bytes]()
    for old_data, new_data in files:
        old.update(old_data.split(_SEPARATOR))
        new.update(new_data.split(_SEPARATOR))
    # Only the parts that differ are parsed, because one file may declare a thousand units.
    return DeclarationEdit(_declarations(old - new, config[0]), _declarations(new - old, config[1]))


def unit_specs(data: bytes, names: Collection[str]) -> Mapping[str, list[UnitSpec]]:
    """Return a file's units by name, but skip the documents that mention none of `names`."""
    parts = data.split(_SEPARATOR)
    return _declarations({part for name in map(str.encode, names) for part in parts if name in part}, b"").units


def _declarations(files: Iterable[bytes], config: bytes) -> FileDeclarations:
    """Parse the units, Environments and EnvironmentGroups in some files, and skip what is invalid."""
    units: dict[str, list[UnitSpec]] = {}
    environments, groups, unit_defaults = {}, {}, {}
    for document in (each for data in files for each in _documents(data)):
        # The history has invalid commits too, in which any field may be missing or have another type.
        with suppress(NylError, KeyError, TypeError, AttributeError):
            api_version = document.api_version()
            if api_version == RESOURCES:
                value = parse_text(document.text, "", document.line)
                if value["kind"] == "Environment":
                    environments[value["metadata"]["name"]] = value
                elif value["kind"] == "EnvironmentGroup":
                    groups[value["metadata"]["name"]] = {"spec": value["spec"]["defaults"]}
            elif api_version not in (None, KUBERNETES, BUNDLES, COMPONENTS):
                unit = _unit_spec(document)
                units.setdefault(unit.name, []).append(unit)
    with suppress(NylError, TypeError, ValueError):
        unit_defaults = dict(parse_toml(decode_toml(config, ""), "").get("units", {}))
    return FileDeclarations(units, environments, groups, unit_defaults)


def fields_read(template: str) -> set[Field]:
    """Return the fields of the Environment that a spec's template tags mention."""
    fields = set[Field]()
    for lookup in (each for tag in _TAG.findall(template) for each in _LOOKUP.finditer(tag)):
        keys = tuple(quoted or plain for quoted, plain in _KEY.findall(lookup[2]))
        fields.add(("spec", "values", *keys) if lookup[1] == "values" else keys)
    return fields


def _documents(data: bytes) -> list[RawDocument]:
    try:
        return split_documents(decode(data, "")) if b"apiVersion" in data else []
    except NylError:
        return []


def _unit_spec(document: RawDocument) -> UnitSpec:
    parts = split_unit(document, "")
    metadata = parse_text(parts.envelope, "", document.line)["metadata"]
    lines = _MOVED_FROM.sub("", parts.spec or "").splitlines()
    text = "\n".join(line for line in lines if line.strip() and not line.startswith("#"))
    return UnitSpec(metadata["name"], dict(metadata.get("labels", {})), text)


def _settings(side: FileDeclarations, unit: Declared) -> list[Mapping[str, Any]]:
    environments = [side.environments[name] for name in unit.environments if name in side.environments]
    return [*environments, *(side.groups[name] for name in unit.groups if name in side.groups)]


def _values_at(documents: Iterable[Mapping[str, Any]], field: Field) -> list[object]:
    return [value for document in documents for value in _value_at(document, field)]


def _value_at(value: object, field: Field) -> Iterator[object]:
    """Yield the field's value if it exists."""
    if not field or not isinstance(value, Mapping):
        yield value
    elif field[0] in value:
        yield from _value_at(value[field[0]], field[1:])
