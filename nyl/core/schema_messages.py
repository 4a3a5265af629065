"""Describe a schema violation."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from nyl.core.corrections import Corrector


_CUSTOM_REASON = "x-reason"
"""A schema keyword that replaces the generated reason, as in `"x-reason": "must be a duration such as 90s"`."""


def _fix(error: Any, corrector: "Corrector") -> str:
    wanted = error.validator_value
    value = error.instance
    match error.validator:
        case "not" if "required" in wanted and len(wanted["required"]) > 1:
            return f"keep only one of {_listed(wanted['required'])}"
        case "not" if "required" in wanted:
            return f"remove `{wanted['required'][0]}`"
        case "oneOf" if not error.context and isinstance(value, dict):
            # There are no inner errors if the value matches several alternatives.
            required = (name for alternative in wanted for name in alternative.get("required", ()))
            exclusive = [name for name in required if name in value]
            return f"keep only one of {_listed(dict.fromkeys(exclusive) or value)}"
        case "maxProperties":
            return f"keep only {'one' if wanted == 1 else wanted} of {_listed(value)}"
        case "maxLength" | "maxItems":
            return f"shorten it to {wanted} {'characters' if isinstance(value, str) else 'items'}"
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


_TYPE_NAMES = {
    "string": "a string",
    "integer": "an integer",
    "number": "a number",
    "boolean": "true or false",
    "array": "a list",
    "object": "a mapping",
    "null": "null",
}


def _reason(error: Any) -> str:
    expected = error.validator_value
    if error.validator in ("pattern", "oneOf", "anyOf", "not") and _CUSTOM_REASON in error.schema:
        return str(error.schema[_CUSTOM_REASON])
    builder = _REASONS.get(error.validator)
    return builder(expected, error) if builder else f"is invalid: {error.message}"


def _type_reason(expected: Any, error: Any) -> str:
    names = [expected] if isinstance(expected, str) else expected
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
    "const": lambda wanted, error: f"must be {_short_repr(wanted)}, not {_short_repr(error.instance)}",
    "enum": lambda wanted, error: f"must be one of {', '.join(map(str, wanted))}, not {_short_repr(error.instance)}",
    "pattern": lambda wanted, error: f"must match the pattern {wanted}, but is {_short_repr(error.instance)}",
    "minLength": lambda wanted, error: (
        "must not be empty" if wanted == 1 else f"must have at least {wanted} characters"
    ),
    "maxLength": lambda wanted, error: f"must have at most {wanted} characters",
    "minItems": lambda wanted, error: "must not be empty" if wanted == 1 else f"must have at least {wanted} items",
    "maxItems": lambda wanted, error: f"must have at most {wanted} items",
    "minProperties": lambda wanted, error: (
        f"must not be empty{_valid_fields_hint(error.schema)}" if wanted == 1 else f"must have at least {wanted} fields"
    ),
    "maxProperties": lambda wanted, error: (
        f"must have only one field, but has {_listed(error.instance)}"
        if wanted == 1
        else f"must have at most {wanted} fields"
    ),
    "minimum": lambda wanted, error: f"must be at least {wanted}, not {_short_repr(error.instance)}",
    "maximum": lambda wanted, error: f"must be at most {wanted}, not {_short_repr(error.instance)}",
    "uniqueItems": lambda wanted, error: "must not contain duplicates",
    "oneOf": lambda wanted, error: (
        f"must match one of the allowed forms, but is {_short_repr(error.instance)}"
        if error.context
        else "matches several mutually exclusive forms"
    ),
    "anyOf": lambda wanted, error: f"must match one of the allowed forms, but is {_short_repr(error.instance)}",
    "not": lambda wanted, error: (
        f"must have only one of {_listed(wanted['required'])}" if "required" in wanted else "is not allowed here"
    ),
}
"""For each keyword, a function that builds the reason from the keyword's setting and the error."""
