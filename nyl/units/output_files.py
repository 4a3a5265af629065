"""Read the JSON that a unit reports, and check its outputs against their declarations.

Suppose that a script writes `{"port": "80"}`, although its unit declares the output `port` as an integer.
`read_outputs` parses the file, and `check_outputs` then raises `OutputsInvalid`, because of the type.

Errors give a name, a type or a position instead of the file's text, which may contain a secret.
"""

import json
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.canonical import finite, is_deeper, no_constant, unique_keys
from nyl.project.units import OutputDeclaration

_MAX_BYTES = 1024 * 1024
_MAX_DEPTH = 100
"""The maximum nesting depth of a recorded value. nyl cannot read back a state document that is nested too deeply."""


class OutputsInvalid(Exception):
    """The outputs are invalid. The message is a clause for use inside another message."""


class CheckedOutputs(Struct, frozen=True):
    """A unit's outputs, divided by their declarations. Only those in `stored` are written to nyl's state."""

    stored: Mapping[str, Any]
    sensitive: Mapping[str, Any]
    undeclared: tuple[str, ...]


class MalformedAttestations(dict[str, Any]):
    """An unreadable attestations file. It is an empty mapping so that an outcome can carry `reason` to a warning."""

    def __init__(self, reason: str) -> None:
        self.reason = reason


def read_outputs(path: Path, label: str = "its outputs file") -> dict[str, Any] | None:
    """Read an outputs file, or return None if it does not exist. Raises OutputsInvalid.

    It must be a regular file (not a symlink) with at most 1 MiB of UTF-8: one JSON object without duplicate keys or
    non-finite numbers, nested at most 100 levels. `label` names the file in errors.
    """
    data = _read_regular_file(path, label)
    if data is None:
        return None
    try:
        value = json.loads(
            data.decode("utf-8-sig"), object_pairs_hook=unique_keys, parse_constant=no_constant, parse_float=finite
        )
        json.dumps(value, ensure_ascii=False).encode()  # raises UnicodeError for a lone surrogate, such as "\ud800"
    except UnicodeError:
        raise OutputsInvalid(f"{label} is not valid UTF-8") from None
    except RecursionError:
        raise OutputsInvalid(f"{label} is nested too deeply") from None
    except ValueError as error:
        raise OutputsInvalid(f"{label} is not valid JSON: {_describe_json_error(error)}") from None
    if is_deeper(value, _MAX_DEPTH):
        raise OutputsInvalid(f"{label} is nested too deeply")
    if not isinstance(value, dict):
        raise OutputsInvalid(f"{label} must contain a JSON object, not {_type_name(value)}")
    return value


def read_attestations(path: Path | None) -> Mapping[str, Any]:
    """Read an attestations file, if there is one. Unlike invalid outputs, a malformed file is not an error."""
    if path is None:
        return {}
    try:
        return read_outputs(path, "the file at NYL_ATTESTATIONS") or {}
    except OutputsInvalid as problem:
        return MalformedAttestations(str(problem))


def check_outputs(declared: Mapping[str, OutputDeclaration], given: Mapping[str, Any]) -> CheckedOutputs:
    """Check outputs against their declarations. Raises OutputsInvalid listing every missing or mistyped output."""
    problems = []
    for name, output in declared.items():
        if problem := _output_problem(name, output, given):
            problems.append(problem)
    if problems:
        raise OutputsInvalid("; ".join(problems))
    values = {name: _normalize(output.type, given[name]) for name, output in declared.items()}
    return CheckedOutputs(
        stored={name: value for name, value in values.items() if not declared[name].sensitive},
        sensitive={name: value for name, value in values.items() if declared[name].sensitive},
        undeclared=tuple(sorted(set(given) - set(declared))),
    )


def to_plain_data(value: Mapping[str, Any]) -> dict[str, Any]:
    """Round-trip a value through JSON so that no driver object reaches the engine. Raises ValueError."""
    text = json.dumps(dict(value), allow_nan=False, ensure_ascii=False)
    data: dict[str, Any] = json.loads(text.encode())
    if is_deeper(data, _MAX_DEPTH):
        raise ValueError(f"the returned data is nested more than {_MAX_DEPTH} levels deep")
    return data


def _read_regular_file(path: Path, label: str) -> bytes | None:
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    except OSError as error:
        problem = "is a symlink" if path.is_symlink() else f"cannot be read: {error.strerror}"
        raise OutputsInvalid(f"{label} {problem}") from None
    try:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise OutputsInvalid(f"{label} is not a regular file")
        data = b""
        while len(data) <= _MAX_BYTES and (chunk := os.read(descriptor, _MAX_BYTES + 1 - len(data))):
            data += chunk
    finally:
        os.close(descriptor)
    if len(data) > _MAX_BYTES:
        raise OutputsInvalid(f"{label} is larger than 1 MiB")
    return data


def _describe_json_error(error: ValueError) -> str:
    if isinstance(error, json.JSONDecodeError):
        return f"{error.msg} (line {error.lineno}, column {error.colno})"
    return str(error)


def _type_name(value: Any) -> str:
    names = {bool: "a boolean", int: "an integer", float: "a number", str: "a string", list: "an array"}
    return "null" if value is None else names.get(type(value), "an object")


def _output_problem(name: str, output: OutputDeclaration, values: Mapping[str, Any]) -> str | None:
    if name not in values:
        return f"output {name} is missing"
    if values[name] is None:
        fix = f"set `spec.outputs.{name}.nullable: true` to allow it"
        return None if output.nullable else f"output {name} is null, but is declared as {output.type} ({fix})"
    if not _has_type(output.type, values[name]):
        return f"output {name} is {_type_name(values[name])}, but is declared as {output.type}"
    return None


def _has_type(type_: str, value: Any) -> bool:
    if isinstance(value, bool):
        return type_ == "boolean"
    match type_:
        case "string":
            return isinstance(value, str)
        case "integer":
            return isinstance(value, int) or (isinstance(value, float) and value.is_integer())
        case "number":
            return isinstance(value, int | float)
        case "object":
            return isinstance(value, dict)
        case "array":
            return isinstance(value, list)
    return False


def _normalize(type_: str, value: Any) -> Any:
    """Convert 3.0, which JSON Schema accepts as an integer, to 3."""
    return int(value) if type_ == "integer" and value is not None else value
