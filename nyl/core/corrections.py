"""Derive the fix for a schema violation from the schema, keeping as much of the user's value as possible.

`dependsOn: db` becomes `dependsOn: [db]`, and `source: infra` becomes `source: {path: infra}`. A part that cannot be
derived is a placeholder such as `<string>`, followed by the field's description. A fix is a phrase for an error
message. No file is changed.

For each violation, `schemas.py` calls `wrong_value`, `wrong_key`, `missing_field` or `unknown_field` of a `Corrector`.
The value that they suggest comes from `_corrected`, which takes three steps:

1. `_alternatives` splits the schema into alternatives with one type each, such as "a string" and "a list of strings".
2. `_convert` converts the user's value to each alternative. It calls `_corrected` for the items of a list or mapping.
3. The first result that the schema accepts is suggested.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any

import yaml

from nyl.core import pointers
from nyl.core.text import nearest

_MAX_DEPTH = 8
"""Bounds the descent into recursive schemas."""
_MAX_VALUE_LENGTH = 160
"""A fix shows an example instead of a corrected value that has more characters."""
_BOOLEANS = {**dict.fromkeys(("true", "yes", "on", "1"), True), **dict.fromkeys(("false", "no", "off", "0"), False)}
_NO_VALUE = sentinel("_NO_VALUE")
"""Means that the user wrote no usable value. None cannot mean that, because it is YAML's `null`."""
_SYNONYMS = {
    "dependsOn": ("after", "dependencies", "needs", "requires"),
    "env": ("environment",),
    "repository": ("image",),
    "revision": ("branch", "ref", "tag", "targetRevision"),
    "workingDir": ("cwd", "dir", "directory"),
}
"""The names that other tools use for a field."""
_TIME_FIELD = re.compile(r"(?P<field>.+?)[-_]?(?:in[-_]?)?(?P<unit>seconds|minutes|hours|days)", re.IGNORECASE)
"""A name that includes its unit of time, such as `timeout-minutes` or `timeoutSeconds`."""


class _Placeholder(str):
    """A value that the user must supply."""


class Corrector:
    """Builds fixes for the schema `root`. `accepts(value, schema)` validates a value against one of its subschemas."""

    def __init__(self, root: Mapping[str, Any], accepts: Callable[[Any, Any], bool]) -> None:
        self._root = root
        self._accepts = accepts

    def wrong_value(self, key: str | int | None, value: Any, schema: Any) -> str:
        """Return the fix for the value of a field, a list item (`key` is its index) or the document (None)."""
        corrected = self._corrected(value, schema)
        is_quoted_boolean = isinstance(value, str) and value.lower() in ("true", "false")
        if is_quoted_boolean and isinstance(corrected, bool):
            # A template such as `enabled: '{{ CONDITION }}'` renders a string, unless it uses the `native` filter.
            # Suggesting `enabled: false` would drop the condition, and could disable a deployed unit.
            return "write a constant without quotes, and a condition as `'{{ (CONDITION) | native }}'`"
        is_unchanged = corrected == value
        if is_unchanged or len(_yaml_line(corrected)) > _MAX_VALUE_LENGTH:
            corrected = self._example(schema)
        if isinstance(key, str):
            fix = f"write {self._field_text(key, corrected, schema)}"
            # With `approval: false`, the user can omit the field instead of choosing a value such as `manual`.
            return f"remove the field, or {fix}" if value is False else fix
        return f"write the {'document' if key is None else 'item'} as `{_yaml_line(corrected)}`"

    def wrong_key(self, key: str, schema: Any) -> str:
        """Return the fix for a mapping key that violates `propertyNames`."""
        return f"rename it to `{self._corrected(key, self._key_schema(schema))}`"

    def missing_field(self, name: str, mapping: Mapping[str, Any], schema: Any) -> str:
        """Return the fix for a required field, which may be present under another name."""
        fields = self._fields(schema)
        for key in mapping:
            if key not in fields and self.intended_field(key, mapping, schema) == name:
                return self.unknown_field(key, mapping, schema)
        field_schema = fields.get(name, {})
        return f"add {self._field_text(name, self._example(field_schema), field_schema)}"

    def unknown_field(self, name: str, mapping: Mapping[str, Any], schema: Any) -> str:
        """Return the fix for a field that is misspelt, at the wrong level, or not supported."""
        fields = self._fields(schema)
        intended = self.intended_field(name, mapping, schema)
        if intended is None:
            return "remove the field, or rename it to one of the valid fields" if fields else "remove the field"
        value = mapping[name]
        intended_schema = fields[intended]
        if self._belongs_under(name, value, intended_schema, is_only_field=len(fields) == 1):
            nested = self._corrected({name: value}, intended_schema)
            return f"move it under `{intended}`: {self._field_text(intended, nested, intended_schema)}"
        duration = _duration(name, value, intended)
        if duration and self._accepts(duration, intended_schema):
            return f"replace `{name}` with {self._field_text(intended, duration, intended_schema)}"
        if self._accepts(value, intended_schema):
            return f"rename `{name}` to `{intended}`"
        corrected = self._corrected(value, intended_schema)
        return f"replace `{name}` with {self._field_text(intended, corrected, intended_schema)}"

    def intended_field(self, name: str, mapping: Mapping[str, Any], schema: Any) -> str | None:
        """Return the field that the user probably meant by the unknown field `name`, or under which `name` belongs."""
        fields = self._fields(schema)
        value = mapping[name]
        for field, field_schema in fields.items():
            if self._belongs_under(name, value, field_schema, is_only_field=len(fields) == 1):
                return field
        absent = [field for field in fields if field not in mapping]
        accepting = [field for field in absent if self._accepts(value, fields[field])]
        required_and_accepting: list[str] = [
            field for field in self._resolved(schema).get("required", ()) if field in accepting
        ]
        similar = self.similar_field(name, value, schema)
        if similar in absent:
            return similar
        # Pair the only unknown field with the only missing field that accepts its value, as `run` with `command`.
        unknown = mapping.keys() - fields.keys()
        if len(unknown) == 1 and len(required_and_accepting) == 1:
            return required_and_accepting[0]
        return None

    def similar_field(self, name: str, value: Any, schema: Any) -> str | None:
        """Return the field whose name is closest to `name` in meaning or spelling, if any is close."""
        fields = self._fields(schema)
        for field, synonyms in _SYNONYMS.items():
            if name in synonyms and field in fields:
                return field
        for field in fields:
            if _duration(name, value, field):
                return field
        closest = nearest(name, fields)
        if closest is None:
            return None
        # The names may differ only in case, separators or a plural, as `depends_on` and `dependsOn` do.
        if closest.lower().rstrip("s") == _without_separators(name).lower().rstrip("s"):
            return closest
        # Otherwise, prefer a similar field that also accepts the value.
        accepting = [field for field, field_schema in fields.items() if self._accepts(value, field_schema)]
        return nearest(name, accepting) or closest

    def _belongs_under(self, name: str, value: Any, parent_schema: Any, *, is_only_field: bool) -> bool:
        """Return whether `name: value` is one level too high, such as `path` next to `source` instead of inside it."""
        if name in self._fields(parent_schema):
            return True
        # A parent with free-form keys counts only if it has no sibling, as `matchLabels` for `unitSelector: {app: x}`.
        if not is_only_field:
            return False
        return not self._accepts(value, parent_schema) and self._accepts({name: value}, parent_schema)

    def _field_text(self, name: str, value: Any, schema: Any) -> str:
        """Format `name: value` for a message, with the field's description if the user must fill in a placeholder."""
        text = f"`{_yaml_line({name: value})[1:-1]}`"  # without the braces
        first_sentence = self._resolved(schema).get("description", "").partition(". ")[0].rstrip(".")
        if not first_sentence or not any(isinstance(leaf, _Placeholder) for leaf in _leaves(value)):
            return text
        # "The size" becomes "the size", but "URL" keeps its capital.
        description = re.sub(r"^[A-Z](?![A-Z])", lambda letter: letter[0].lower(), first_sentence)
        return f"{text} ({description})"

    def _resolved(self, schema: Any) -> dict[str, Any]:
        """Inline a subschema's chain of local `$ref`s, such as `#/$defs/size`. Drop a remote or broken reference."""
        resolved = dict(schema) if isinstance(schema, Mapping) else {}  # a schema can also be `true` or `false`
        for _ in range(_MAX_DEPTH):
            reference = resolved.pop("$ref", "")
            with suppress(KeyError, ValueError, TypeError):
                if reference[:1] == "#":
                    resolved = {**pointers.get(self._root, reference[1:]), **resolved}
        return resolved

    def _fields(self, schema: Any) -> Mapping[str, Any]:
        return dict(self._resolved(schema).get("properties", {}))

    def _key_schema(self, property_names: Any) -> dict[str, Any]:
        return {"type": "string", **self._resolved(property_names)}

    def _example(self, schema: Any, depth: int = 0) -> Any:
        return self._corrected(_NO_VALUE, schema, depth)

    def _corrected(self, value: Any, schema: Any, depth: int = 0) -> Any:
        """Return a value for the schema that resembles `value`. Examples or placeholders replace each _NO_VALUE."""
        if _NO_VALUE not in _leaves(value) and self._accepts(value, schema):
            return value
        if depth > _MAX_DEPTH:
            return _Placeholder("<value>")
        alternatives = self._alternatives(self._resolved(schema))
        candidates = [self._convert(value, alternative, depth + 1) for alternative in alternatives]
        if value is not _NO_VALUE:
            for candidate in candidates:
                if self._accepts(candidate, schema) and not isinstance(candidate, _Placeholder):
                    return candidate
        return candidates[0]

    def _alternatives(self, schema: dict[str, Any]) -> list[dict[str, Any]]:
        """Split a schema by `anyOf`, `oneOf` and `type`. Each part has `required`, `properties` and a single `type`."""
        shared = {keyword: setting for keyword, setting in schema.items() if keyword not in ("anyOf", "oneOf")}
        branches = schema.get("anyOf") or schema.get("oneOf") or [{}]
        alternatives = []
        for branch in map(self._resolved, branches):
            merged = {**shared, **branch, "required": [*shared.get("required", ()), *branch.get("required", ())]}
            merged["properties"] = {**branch.get("properties", {}), **shared.get("properties", {})}
            types = merged.get("type", "object" if merged["properties"] else None)
            alternatives += [{**merged, "type": type_name} for type_name in _as_list(types)]
        return alternatives

    def _convert(self, value: Any, alternative: dict[str, Any], depth: int) -> Any:
        """Convert a value to an alternative's type. The result is a guess, which the schema may still reject."""
        if "const" in alternative:
            return alternative["const"]
        if "enum" in alternative:
            choices = {str(choice): choice for choice in alternative["enum"]}
            closest = nearest(str(value), choices) if isinstance(value, str) else None
            return choices[closest] if closest else _Placeholder(f"<{'|'.join(choices)}>")
        if value is _NO_VALUE and alternative.get("examples"):
            return alternative["examples"][0]
        if alternative["type"] not in ("array", "object"):
            return self._corrected_scalar(value, alternative)
        # A boolean or an empty value has no content for a list or mapping.
        if isinstance(value, bool) or value in (None, "", [], {}):
            value = _NO_VALUE
        if alternative["type"] == "array":
            return self._corrected_list(value, alternative, depth)
        return self._corrected_mapping(self._as_entries(value, alternative), alternative, depth)

    def _corrected_scalar(self, value: Any, alternative: dict[str, Any]) -> Any:
        type_name = "true|false" if alternative["type"] == "boolean" else alternative["type"]
        examples = alternative.get("examples")
        fallback = examples[0] if examples else _Placeholder(f"<{type_name or 'value'}>")
        valid = (spelling for spelling in _spellings(value, alternative) if self._accepts(spelling, alternative))
        return next(valid, fallback)

    def _corrected_list(self, value: Any, alternative: dict[str, Any], depth: int) -> list[Any]:
        item_schema = alternative.get("items", {})
        items = _as_list(value)
        if isinstance(value, str) and not self._accepts(value, item_schema):
            items = re.split(r"[,\s]+", value.strip())  # as in `dependsOn: db, cache`
        schemas = [*alternative.get("prefixItems", ()), *[item_schema] * len(items)]
        return [self._corrected(item, schema, depth) for item, schema in zip(items, schemas, strict=False)]

    def _as_entries(self, value: Any, alternative: dict[str, Any]) -> dict[str, Any]:
        """Interpret a value of any type as the entries of a mapping, which `_corrected_mapping` then completes."""
        fields = alternative["properties"]
        if isinstance(value, dict):
            return value
        if value is _NO_VALUE and (fields or alternative["required"]):
            return {}
        # `variables: [size=small]` and `variables: size=small` both mean `{size: small}`.
        if isinstance(value, list) or (not fields and "=" in str(value)):
            return dict(entry for item in _as_list(value) for entry in _pairs(item))
        if not fields:
            return {_Placeholder("<name>"): _NO_VALUE}
        # Assign a scalar to the first field that accepts it, as `source: infra` to `path`.
        candidates = list(alternative["required"] or fields)
        accepting = (field for field in candidates if self._accepts(value, fields.get(field, {})))
        return {next(accepting, candidates[0]): value}

    def _corrected_mapping(self, entries: dict[str, Any], alternative: dict[str, Any], depth: int) -> dict[str, Any]:
        """Correct each key and value, and add the required fields. Drop a forbidden key that resembles no field."""
        fields = alternative["properties"]
        allows_other_keys = alternative.get("additionalProperties") is not False
        if not allows_other_keys and entries and not entries.keys() & fields.keys():
            # No key is known, so the entries may belong one level down: `env: {A: b}` is `env: {values: {A: b}}`.
            parents = [field for field, field_schema in fields.items() if self._accepts(entries, field_schema)]
            if parents:
                entries = {parents[0]: entries}
        corrected: dict[Any, Any] = {}
        for key, value in entries.items():
            is_allowed = key in fields or allows_other_keys
            name = key if is_allowed else self.intended_field(key, entries, alternative)
            if name in fields:
                corrected[name] = self._corrected(value, fields[name], depth)
            elif name is not None:
                corrected |= self._corrected_free_form_entry(key, value, alternative, depth)
        fields_to_show = alternative["required"]
        if not fields_to_show and not corrected:
            fields_to_show = list(fields)[:1]  # an example instead of `{}`
        missing = [field for field in fields_to_show if field not in corrected]
        return corrected | {field: self._example(fields.get(field, {}), depth) for field in missing}

    def _corrected_free_form_entry(self, key: str, value: Any, schema: dict[str, Any], depth: int) -> dict[Any, Any]:
        """Correct an entry whose key the user chooses, such as a variable's name. `schema` is the mapping's."""
        key_schema = self._key_schema(schema.get("propertyNames"))
        corrected_key = key if isinstance(key, _Placeholder) else self._corrected(key, key_schema, depth)
        # A list item that is not a valid key becomes the value: `secrets: [api-key]` is `secrets: {API_KEY: api-key}`.
        if value is _NO_VALUE and corrected_key != key:
            value = key
        return {corrected_key: self._corrected(value, schema.get("additionalProperties", {}), depth)}


def _duration(name: str, value: Any, field: str) -> str | None:
    """Return a duration if `name` is `field` with a unit of time, such as `5m` for `timeout-minutes: 5`."""
    match = _TIME_FIELD.fullmatch(name)
    if match is None or not str(value).isdecimal():
        return None
    if _without_separators(match["field"]).lower() != field.lower():
        return None
    return f"{value}{match['unit'][0].lower()}"


def _pairs(item: Any) -> Iterator[tuple[str, Any]]:
    """Read a list item as mapping entries: `A=b`, `{name: A, value: b}`, `{A: b}` or a bare key."""
    if not isinstance(item, dict):
        key, equals, value = str(item).partition("=")
        yield key, value if equals else _NO_VALUE
    elif "name" in item:
        # Without `value`, the other entries are the value: `{name: A, type: b}` is `A: {type: b}`.
        other_entries = {key: value for key, value in item.items() if key != "name"}
        yield str(item["name"]), item.get("value", other_entries or _NO_VALUE)
    else:
        yield from item.items()


def _spellings(value: Any, schema: Mapping[str, Any]) -> Iterator[Any]:
    """Yield the scalars of the schema's type that the user may have meant, in order of preference."""
    if isinstance(value, list) and len(value) == 1:
        value = value[0]
    if not isinstance(value, str | int | float) or value == "":
        return
    text = str(value).lower() if isinstance(value, bool) else str(value)
    if schema["type"] == "boolean" and text.lower() in _BOOLEANS:
        yield _BOOLEANS[text.lower()]
    elif schema["type"] in ("integer", "number") and re.fullmatch(r"-?\d{1,18}(\.\d{1,18})?", text):
        number = float(text) if "." in text else int(text)
        yield min(max(number, schema.get("minimum", number)), schema.get("maximum", number))
    elif schema["type"] == "string":
        name, equals, _ = text.partition("=")
        words = re.findall(r"[^\W_]+", name)
        yield text
        if equals:
            yield "_".join(words).upper()  # `token=abc` -> `TOKEN`
        elif text.isalnum():
            yield text.lower()  # `DB` -> `db`
        yield "-".join(words).lower()  # `My Var` -> `my-var`
        yield "_".join(words).upper()  # `my-var` -> `MY_VAR`


def _without_separators(name: str) -> str:
    return re.sub(r"[-_]", "", name)


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _leaves(value: Any) -> Iterator[Any]:
    """Yield the scalars in nested lists and mappings, including the keys."""
    if isinstance(value, dict | list):
        for item in [*value, *value.values()] if isinstance(value, dict) else value:
            yield from _leaves(item)
    else:
        yield value


def _yaml_line(value: Any) -> str:
    plain = json.loads(json.dumps(value, default=str))  # PyYAML cannot represent a placeholder's class
    text = yaml.safe_dump([plain], default_flow_style=True, sort_keys=False, allow_unicode=True, width=2**30)
    return " ".join(text.strip()[1:-1].splitlines())  # without the brackets of `[plain]`
