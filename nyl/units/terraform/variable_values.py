"""Compare the values of an input variable as Terraform does, after converting them to the variable's type.

For `type = set(string)`, the text `["b", "a"]` of a `TF_VAR_` variable equals the default `["a", "b"]`.
"""

import json
from contextlib import suppress
from decimal import Decimal, InvalidOperation
from typing import Any

from nyl.units.terraform.analysis.configuration import Module, constant, parse_file
from nyl.units.terraform.analysis.syntax import Expression

_STRING = ("name", "string")
_ANY = ("name", "any")
_BOOLEAN_DIGITS = {"0": "false", "1": "true"}


def variable_type(module: Module, name: str) -> Expression:
    """Return a variable's type constraint. Without one, Terraform reads the environment variable as a string."""
    declared = (block.attributes.get("type") for block in module.of_type("variable") if block.labels == (name,))
    match constraint := next(declared, None):
        case ["literal", str(text)]:  # A `.tf.json` file has the type in a string.
            return _expression(text)
        case _:
            return constraint or _STRING


def parsed(text: str, constraint: Expression) -> Any:
    """Return the value that Terraform reads from an environment variable. Only primitive types take the text as is."""
    match constraint:
        case ["name", "string" | "number" | "bool"]:
            return text
    with suppress(ValueError):
        return json.loads(text)
    return constant(_expression(text))


def comparable(value: Any, constraint: Expression) -> object:
    """Return a form that two values share if they are equal in this type. Numbers and booleans become strings."""
    match constraint, value:
        case ["call", ["optional", _], inner, default], None:
            return comparable(constant(default), inner)
        case ["call", ["optional", _], inner, *_], _:
            return comparable(value, inner)
        case ["call", ["set", _], element], list():
            return frozenset(comparable(each, element) for each in value)
        case ["call", ["list", _], element], list():
            return tuple(comparable(each, element) for each in value)
        case ["call", ["map", _], element], dict():
            return frozenset((key, comparable(each, element)) for key, each in value.items())
        case ["call", ["object", _], ["map", _, *fields]], dict():
            attributes = zip(map(constant, fields[::2]), fields[1::2], strict=True)
            return tuple(comparable(value.get(name), inner) for name, inner in attributes)
        case _, list():
            return tuple(comparable(each, _ANY) for each in value)
        case _, dict():
            return frozenset((key, comparable(each, _ANY)) for key, each in value.items())
        case _:
            return _comparable_primitive(value, constraint)


def _comparable_primitive(value: Any, constraint: Expression) -> object:
    match constraint, value:
        case _, bool():
            return json.dumps(value)
        case ["name", "bool"], str():
            return _BOOLEAN_DIGITS.get(value, value)
        case (_, int() | float()) | (["name", "number"], str()):
            with suppress(InvalidOperation):
                digits = f"{Decimal(str(value)):f}"
                return digits.rstrip("0").rstrip(".") if "." in digits else digits
    return value


def _expression(text: str) -> Expression:
    """Parse an HCL expression. Invalid text becomes a name, which equals no value."""
    file = parse_file("value.tfvars", f"value = {text}\n".encode(errors="replace"))
    return file.attributes.get("value", ("name", ""))
