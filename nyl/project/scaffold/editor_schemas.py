"""Derive the JSON Schemas for editors from those that nyl validates with.

nyl validates a resource after templating, and an editor before. Where nyl requires a number, an editor may see:

    "{{ values.port }}"                           a template
    {fromUnit: {unit: database, output: port}}    a *reference*, in a field that allows one

`resources_schema` therefore passes each schema through `_Converter`, which adds these alternatives.
`configuration_schema` describes nyl.toml. Both use draft 7, the newest draft that both Taplo (for TOML) and older YAML
language servers implement.
"""

from collections.abc import Collection, Mapping, Sequence
from json import dumps
from typing import Any

from msgspec import Struct

from nyl.core.pointers import join, lies_in
from nyl.core.structs import replace
from nyl.project.parsing import kind_schemas
from nyl.project.parsing.values import OPTIONAL_MAPPINGS
from nyl.project.templating.specs import text_fields
from nyl.project.units import COMMON_REFERENCE_FIELDS, REFERENCE_KEYS, UnitKind

Schema = dict[str, Any]

_DRAFT = "http://json-schema.org/draft-07/schema#"
_MIN_SHARED_LENGTH = 400
"""A schema with at least this many characters of JSON becomes a definition, which the kinds share."""
_COPIED_KEYWORDS = frozenset(
    {"description", "default", "examples", "type", "enum", "const", "required", "pattern", "minimum", "maximum"}
    | {"minLength", "maxLength", "minItems", "maxItems", "minProperties"}
)
_LITERAL_ONLY_KEYWORDS = frozenset({"not", "if", "then", "else", "maxProperties", "uniqueItems"})
"""Not checked in templates, where an editor sees all branches of an `{% if %}` and not the inserted values."""
_TEMPLATE_TAG = r"\{[{%]"
_DURATION = {
    "pattern": "^(?=.*[1-9])([0-9]+d)?([0-9]+h)?([0-9]+m)?([0-9]+s)?$",
    "x-reason": "must be a duration such as 90s, 10m, 1h30m or 7d",
}
_REFERENCE_FIELDS = {
    "fromUnit": ("unit", "environment", "output", "artifact", "pointer", "evidence", "attestations"),
    "fromPromotion": ("path", "value"),
}
_ENVIRONMENT_VALUES = ("/spec/values", "/spec/defaults/values")
_CHECK_REFERENCE_KEYS = {"$ref": "#/definitions/data"}
_MISSPELT_KEY = "^(?!fromUnit$)f(rom|orm)[_-]?[Uu][nit]{2,4}s?$"
"""Matches a near miss of `fromUnit`, such as `formUnit` or `from_unit`."""
_UNIT_REFERENCE = {
    "type": "object",
    "required": ["unit"],
    "anyOf": [{"required": ["output"]}, {"required": ["artifact"]}],
    "maxProperties": 2,
}
"""Matches the content of a reference, such as `{unit: database, output: port}`."""
_BASE_DEFINITIONS: Mapping[str, Schema] = {
    # Accepts any value, but rejects an unknown key in a reference at any depth, such as `{fromUnit: {unti: db}}`.
    "data": {
        "properties": {
            key: {
                "properties": {name: {} for name in names},
                "patternProperties": {_TEMPLATE_TAG: {}},
                "additionalProperties": False,
            }
            for key, names in _REFERENCE_FIELDS.items()
        },
        # A near miss such as `formUnit` is an error only if its value looks like a reference.
        "patternProperties": {_MISSPELT_KEY: {"not": _UNIT_REFERENCE, "allOf": [_CHECK_REFERENCE_KEYS]}},
        "additionalProperties": _CHECK_REFERENCE_KEYS,
        "items": _CHECK_REFERENCE_KEYS,
    },
    "template": {"type": "string", "pattern": _TEMPLATE_TAG, "patternErrorMessage": "Invalid value."},
    # The YAML language server reads an unquoted `{{ x }}` as a mapping with one entry, which has no name.
    "expression": {"type": "object", "minProperties": 1, "additionalProperties": False},
    # A mapping such as `{fromUnit: ...}`. Its content is checked by `data`.
    "reference": {
        "type": "object",
        "minProperties": 1,
        "additionalProperties": False,
        "properties": {key: {} for key in sorted(REFERENCE_KEYS)},
    },
}


class _Position(Struct, frozen=True):
    """The field that is being converted, and the rules of its resource. Fields are given as JSON pointers."""

    definitions: Mapping[str, Any]
    """The `$defs` of the original schema."""
    templates: tuple[str, ...] = ()
    """The fields that may contain templates. "" is the whole document."""
    references: tuple[str, ...] = ()
    """The fields that may contain references."""
    texts: tuple[str, ...] = ()
    """The fields in which nyl reads any scalar as a string."""
    pointer: str = ""
    """The current field."""
    followed_refs: tuple[str, ...] = ()
    """The `$ref` values that led here."""

    def child(self, name: str) -> _Position:
        return replace(self, pointer=join(self.pointer, name))

    def is_in(self, fields: tuple[str, ...]) -> bool:
        return any(lies_in(self.pointer, field) for field in fields)


def resources_schema(units: Sequence[UnitKind], defaults: Mapping[str, Collection[str]]) -> Schema:
    """Return the schema for any YAML file. It accepts every document whose `apiVersion` does not belong to nyl.

    `defaults` lists the fields that nyl.toml supplies, by unit kind.
    """
    converter = _Converter()
    groups: dict[str, dict[str, Schema]] = {}
    for kind in (*kind_schemas.resource_kinds(), *kind_schemas.kubernetes_kinds(), *kind_schemas.bundle_kinds()):
        schema = kind_schemas.resource_schema(kind)
        references = _ENVIRONMENT_VALUES if kind.startswith("Environment") else ()
        position = _Position(schema.get("$defs", {}), _templated_fields(kind), references)
        converted = converter.share(kind, converter.convert(schema, position))
        versions = schema["properties"]["apiVersion"]
        for version in versions.get("enum") or [versions["const"]]:
            groups.setdefault(version, {})[kind] = converted
    for unit in units:
        converted = _unit_schema(unit, defaults.get(unit.kind, ()), converter)
        groups.setdefault(unit.api_version, {})[unit.kind] = converter.share(unit.kind, converted)
    built_in = {"type": "string", "pattern": r"(^|\.)(gitops|k8s)\.nyl(/|$)"}
    return {
        "$schema": _DRAFT,
        "title": "nyl resource",
        "properties": {"apiVersion": {"examples": list(groups)}},
        "allOf": [
            _when("apiVersion", built_in, {"properties": {"apiVersion": {"enum": list(groups)}}}),
            *(_when("apiVersion", {"const": version}, _api_group_schema(kinds)) for version, kinds in groups.items()),
        ],
        "definitions": converter.definitions,
    }


def configuration_schema(units: Sequence[UnitKind]) -> Schema:
    """Return the schema for nyl.toml. Like nyl, it checks only the field names in `[units.KIND]`."""
    sections: Schema = {}
    for unit in units:
        section = sections.setdefault(unit.kind, {"type": "object", "additionalProperties": False, "properties": {}})
        for name, field in kind_schemas.spec_schema(unit)["properties"].items():
            section["properties"][name] = _description(field)
    schema = kind_schemas.settings_schema()
    defaults = {**schema["properties"]["units"], "properties": sections}
    return {**schema, "properties": {**schema["properties"], "units": defaults}}


def _templated_fields(kind: str) -> tuple[str, ...]:
    # Jinja renders the whole file of a Release, HelmChart and the like.
    if kind in (*kind_schemas.bundle_kinds(), "Release"):
        return ("",)
    if kind == "ApplicationGroup":
        return ("/spec",)
    return ()


def _unit_schema(unit: UnitKind, defaults: Collection[str], converter: _Converter) -> Schema:
    schema = kind_schemas.unit_schema(unit)
    spec = dict(schema["properties"]["spec"])
    spec["required"] = [name for name in spec["required"] if name not in defaults]
    # nyl's schema has no pattern for the timeout, because nyl parses it after validating the spec.
    spec["properties"] = {**spec["properties"], "timeout": {**spec["properties"]["timeout"], **_DURATION}}
    references = tuple(f"/spec{field}" for field in (*COMMON_REFERENCE_FIELDS, *unit.reference_fields))
    texts = tuple(join("", *path) for path in text_fields(unit.kind))
    position = _Position(schema["$defs"], ("/spec",), references, texts)
    return dict(converter.convert({**schema, "properties": {**schema["properties"], "spec": spec}}, position))


def _api_group_schema(kinds: Mapping[str, Schema]) -> Schema:
    if list(kinds) == ["Component"]:  # its `kind` is the name of a chart
        return kinds["Component"]
    names: Schema = {"enum": list(kinds)}
    if "HelmChart" in kinds:  # This is `k8s.nyl/v1`, in which even `kind` may be a template.
        names = {"anyOf": [names, _definition("template")]}
    branches = [_when("kind", {"const": kind}, schema) for kind, schema in kinds.items()]
    return {"required": ["kind"], "properties": {"kind": names}, "allOf": branches}


def _when(field: str, condition: Schema, schema: Schema) -> Schema:
    return {"if": {"type": "object", "required": [field], "properties": {field: condition}}, "then": schema}


def _definition(name: str) -> Schema:
    return {"$ref": f"#/definitions/{name}"}


def _description(schema: Any) -> Schema:
    return {"description": schema["description"]} if isinstance(schema, Mapping) and "description" in schema else {}


class _Converter:
    """Converts schemas from draft 2020-12 to draft 7, and collects the `definitions` that the results refer to.

    Start with `convert`, which calls `_convert_field` for each property and item. That converts the field's schema
    in turn, and adds the alternatives. Unknown keywords are dropped, so they cannot cause false errors.
    """

    def __init__(self) -> None:
        self.definitions: dict[str, Schema] = dict(_BASE_DEFINITIONS)

    def share(self, name: str, schema: Any) -> Any:
        """Return a small schema unchanged. Add a large one to `definitions`, and return a `$ref` to it."""
        if len(dumps(schema)) < _MIN_SHARED_LENGTH:
            return schema
        stem = "".join(filter(str.isalnum, name.encode("ascii", "ignore").decode())) or "field"
        key = stem
        number = 1
        while self.definitions.setdefault(key, schema) != schema:  # another schema has this name
            number += 1
            key = f"{stem}{number}"
        return _definition(key)

    def convert(self, schema: Any, position: _Position) -> Any:
        """Convert a schema, and inline the target of its `$ref`."""
        if isinstance(schema, bool):
            return schema
        result = {key: value for key, value in schema.items() if key in _COPIED_KEYWORDS}
        if "pattern" in schema and "x-reason" in schema:
            result["patternErrorMessage"] = f"The value {schema['x-reason']}."
        if "dependentRequired" in schema:
            result["dependencies"] = schema["dependentRequired"]
        result |= self._children(schema, position) | self._combinations(schema, position)
        target = self._converted_target(schema.get("$ref", ""), position)
        # Merge the two schemas, unless one would overwrite a keyword of the other.
        if isinstance(target, dict) and (target.keys() & result.keys()) <= {"description"}:
            return target | result
        return {**result, "allOf": [target, *result.get("allOf", ())]}

    def _convert_field(self, schema: Any, position: _Position) -> Any:
        """Convert the schema of a field or item. If it may contain references, add the check of their keys."""
        converted = self._with_alternatives(schema, position)
        if position.pointer not in position.references or isinstance(converted, bool):
            return converted
        return {**converted, "allOf": [*converted.get("allOf", ()), _CHECK_REFERENCE_KEYS]}

    def _with_alternatives(self, schema: Any, position: _Position) -> Any:
        """Convert a schema, and also accept a template, a reference or null where nyl does."""
        converted = self.convert(schema, position)
        if isinstance(converted, bool) or converted.keys() <= {"description"}:
            return converted
        is_templated = position.is_in(position.templates)
        dotted_path = position.pointer[1:].replace("/", ".")
        allows_null = is_templated or dotted_path in OPTIONAL_MAPPINGS
        if allows_null and converted.get("type") in ("object", "array"):
            converted["type"] = [converted["type"], "null"]
        if position.is_in(position.texts) and converted.get("type") == "string":
            converted["type"] = ["string", "number", "boolean"]

        alternatives: list[Schema] = []
        if is_templated:
            alternatives += map(_definition, ("template", "expression"))
        if position.is_in(position.references):
            alternatives.append(_definition("reference"))
        if not alternatives:
            return converted
        literal = {key: value for key, value in converted.items() if key != "description"}
        return {**_description(converted), "anyOf": [literal, *alternatives]}

    def _converted_target(self, ref: str, position: _Position) -> Any:
        if ref in position.followed_refs:  # a recursive schema is checked one level deep
            return {}
        definition = position.definitions.get(ref.removeprefix("#/$defs/"))
        if definition is None:
            return {}
        return self.convert(definition, replace(position, followed_refs=(*position.followed_refs, ref)))

    def _children(self, schema: Mapping[str, Any], position: _Position) -> Schema:
        result: Schema = {}
        for keyword in ("properties", "patternProperties"):
            if keyword in schema:
                fields = schema[keyword].items()
                result[keyword] = {
                    name: self.share(name, self._convert_field(field, position.child(name))) for name, field in fields
                }
        entry = position.child("*")
        for keyword in ("additionalProperties", "items"):
            if keyword in schema:
                result[keyword] = self._convert_field(schema[keyword], entry)
        if "propertyNames" in schema:
            # A mapping's key may be a template, but not a reference.
            key_position = replace(entry, references=(), texts=())
            result["propertyNames"] = self._convert_field(schema["propertyNames"], key_position)
        if "prefixItems" in schema:  # Draft 7 calls this `items`, and the remaining items `additionalItems`.
            result["additionalItems"] = result.get("items", True)
            result["items"] = [self._convert_field(item, entry) for item in schema["prefixItems"]]
        return result

    def _combinations(self, schema: Mapping[str, Any], position: _Position) -> Schema:
        """Convert `allOf`, `if` and the like. In a field that allows templates, `oneOf` is relaxed to `anyOf`."""
        is_templated = position.is_in(position.templates)
        result: Schema = {}
        for keyword in ("allOf", "anyOf", "oneOf"):
            if keyword in schema:
                converted = "anyOf" if is_templated and keyword == "oneOf" else keyword
                result[converted] = [self.convert(branch, position) for branch in schema[keyword]]
        for keyword, value in schema.items():
            if keyword in _LITERAL_ONLY_KEYWORDS and not is_templated:
                result[keyword] = self.convert(value, position) if isinstance(value, Mapping) else value
        return result
