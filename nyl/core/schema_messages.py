"""Describe one violation of a JSON Schema, and suggest a fix. For `{"maxLength": 3}` and the value "abcd":

    reason_for(error)           # must have at most 3 characters
    fix_for(error, corrector)   # shorten it to 3 characters

`error` is a `jsonschema.ValidationError`. Its `validator` is the violated keyword, here `maxLength`, `validator_value`
is that keyword's setting, and `instance` is the user's value. For `oneOf` and `anyOf`, `context` has the errors of the
alternatives.
"""

from collections.abc import Iterable
from typing import Any

lazy from nyl.core.corrections import Corrector

CUSTOM_REASON = "x-reason"
"""A schema keyword that replaces the generated reason, as in `"x-reason": "must be a duration such as 90s"`."""
_TYPE_NAMES = {
    "string": "a string",
    "integer": "an integer",
    "number": "a number",
    "boolean": "true or false",
    "array": "a list",
    "object": "a mapping",
    "null": "null",
}


def reason_for(error: Any) -> str:
    """Return the phrase that follows the field's name in a message."""
    setting = error.validator_value
    if error.validator in ("pattern", "oneOf", "anyOf", "not") and CUSTOM_REASON in error.schema:
        return str(error.schema[CUSTOM_REASON])
    builder = _REASONS.get(error.validator)
    return builder(setting, error) if builder else f"is invalid: {error.message}"


def fix_for(error: Any, corrector: Corrector) -> str:
    """Return the edit to suggest. For most keywords, `corrector` derives a valid value from the schema."""
    setting = error.validator_value
    value = error.instance
    match error.validator:
        # `not: {required: [a, b]}` forbids having both fields.
        case "not" if "required" in setting and len(setting["required"]) > 1:
            return f"keep only one of {_listed(setting['required'])}"
        case "not" if "required" in setting:
            return f"remove `{setting['required'][0]}`"
        case "oneOf" if not error.context and isinstance(value, dict):
            # There are no inner errors if the value matches several alternatives.
            required = (name for alternative in setting for name in alternative.get("required", ()))
            exclusive = [name for name in required if name in value]
            return f"keep only one of {_listed(dict.fromkeys(exclusive) or value)}"
        case "maxProperties":
            return f"keep only {'one' if setting == 1 else setting} of {_listed(value)}"
        case "maxLength" | "maxItems":
            return f"shorten it to {setting} {'characters' if isinstance(value, str) else 'items'}"
        case "uniqueItems":
            return "remove the repeated items"
        case "unevaluatedProperties":
            return "remove the unexpected fields"
        case "not" | None:  # None: the schema is `false`, which rejects every value
            return "remove it"
        case "type" if isinstance(value, int | float) and error.schema.get("type") == "string":
            # The fix cannot show the quoted value, because its spelling is lost: YAML reads `1.10` as 1.1.
            return "write the value in quotes"
    return corrector.wrong_value(error.absolute_path[-1] if error.absolute_path else None, value, error.schema)


def _type_reason(setting: Any, error: Any) -> str:
    names = [setting] if isinstance(setting, str) else setting
    return f"must be {' or '.join(_TYPE_NAMES[name] for name in names)}, not {_describe_value(error.instance)}"


def _describe_value(value: Any) -> str:
    if value is None:
        return "null"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, dict):
        return "a mapping"
    if isinstance(value, list):
        return "a list"
    return _short_repr(value)


def _short_repr(value: Any) -> str:
    text = repr(value)
    return text if len(text) <= 60 else text[:57] + "..."


def _valid_fields_hint(schema: Any) -> str:
    names = schema.get("properties", {})
    return f"; valid fields: {_listed(names)}" if names else ""


def _listed(names: Iterable[str]) -> str:
    return ", ".join(map(str, names))


_REASONS: dict[str, Any] = {
    "type": _type_reason,
    "const": lambda setting, error: f"must be {_short_repr(setting)}, not {_short_repr(error.instance)}",
    "enum": lambda setting, error: f"must be one of {', '.join(map(str, setting))}, not {_short_repr(error.instance)}",
    "pattern": lambda setting, error: f"must match the pattern {setting}, but is {_short_repr(error.instance)}",
    "minLength": lambda setting, error: (
        "must not be empty" if setting == 1 else f"must have at least {setting} characters"
    ),
    "maxLength": lambda setting, error: f"must have at most {setting} characters",
    "minItems": lambda setting, error: "must not be empty" if setting == 1 else f"must have at least {setting} items",
    "maxItems": lambda setting, error: f"must have at most {setting} items",
    "minProperties": lambda setting, error: (
        f"must not be empty{_valid_fields_hint(error.schema)}"
        if setting == 1
        else f"must have at least {setting} fields"
    ),
    "maxProperties": lambda setting, error: (
        f"must have only one field, but has {_listed(error.instance)}"
        if setting == 1
        else f"must have at most {setting} fields"
    ),
    "minimum": lambda setting, error: f"must be at least {setting}, not {_short_repr(error.instance)}",
    "maximum": lambda setting, error: f"must be at most {setting}, not {_short_repr(error.instance)}",
    "uniqueItems": lambda setting, error: "must not contain duplicates",
    "oneOf": lambda setting, error: (
        f"must match one of the allowed forms, but is {_short_repr(error.instance)}"
        if error.context
        else "matches several mutually exclusive forms"
    ),
    "anyOf": lambda setting, error: f"must match one of the allowed forms, but is {_short_repr(error.instance)}",
    "not": lambda setting, error: (
        f"must have only one of {_listed(setting['required'])}" if "required" in setting else "is not allowed here"
    ),
}
"""For each keyword, a function that builds the reason from the keyword's setting and the error."""
