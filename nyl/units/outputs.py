"""Read a unit's outputs and attestations files, and check the outputs against their declarations."""

import json
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.strict_json import finite, is_deeper, no_constant, unique_keys
from nyl.project.units import OutputDeclaration

_MAX_BYTES = 1024 * 1024

DEEPEST = 100
"""The maximum nesting depth of a recorded value. State documents that exceed their own limit cannot be read back."""


class OutputsInvalid(Exception):
    """The outputs are invalid. The message is a clause for use inside another message."""


def read_outputs(path: Path, label: str = "its outputs file") -> dict[str, Any] | None:
    """Read an outputs file, or return None if it does not exist. Raises OutputsInvalid.

    It must be a regular file (not a symlink) with at most 1 MiB of UTF-8: one JSON object without duplicate keys or
    non-finite numbers, nested at most DEEPEST levels. `label` names the file in errors.
    """
    data = _read(path, label)
    if data is None:
        return None
    try:
        value = json.loads(
            data.decode("utf-8-sig"), object_pairs_hook=unique_keys, parse_constant=no_constant, parse_float=finite
        )
        json.dumps(value, ensure_ascii=False).encode()
    except UnicodeError:
        raise OutputsInvalid(f"{label} is not valid UTF-8") from None
    except RecursionError:
        raise OutputsInvalid(f"{label} is nested too deeply") from None
    except ValueError as error:
        raise OutputsInvalid(f"{label} is not valid JSON: {_position(error)}") from None
    if is_deeper(value, DEEPEST):
        raise OutputsInvalid(f"{label} is nested too deeply")
    if not isinstance(value, dict):
        raise OutputsInvalid(f"{label} must contain a JSON object, not {_type_name(value)}")
    return value


class MalformedAttestations(dict[str, Any]):
    """The empty results of an unreadable attestations file, with the reason to warn about."""

    def __init__(self, reason: str) -> None:
        self.reason = reason


def read_attestations(path: Path | None) -> Mapping[str, Any]:
    """Read an attestations file, if there is one. Unlike invalid outputs, a malformed file is not an error."""
    try:
        return (path and read_outputs(path, "the file at NYL_ATTESTATIONS")) or {}
    except OutputsInvalid as problem:
        return MalformedAttestations(str(problem))


def _read(path: Path, label: str) -> bytes | None:
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    except OSError as error:
        kind = "is a symlink" if path.is_symlink() else f"cannot be read: {error.strerror}"
        raise OutputsInvalid(f"{label} {kind}") from None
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


def _position(error: ValueError) -> str:
    # The decoder's message may quote the surrounding text, which may be a secret.
    if isinstance(error, json.JSONDecodeError):
        return f"{error.msg} (line {error.lineno}, column {error.colno})"
    return str(error)


def _type_name(value: Any) -> str:
    names = {bool: "a boolean", int: "an integer", float: "a number", str: "a string", list: "an array"}
    return "null" if value is None else names.get(type(value), "an object")


class CheckedOutputs(Struct, frozen=True):
    """Validated outputs. `stored` contains the declared outputs that are not sensitive."""

    stored: Mapping[str, Any]
    sensitive: Mapping[str, Any]
    undeclared: tuple[str, ...]


def check_outputs(declared: Mapping[str, OutputDeclaration], given: Mapping[str, Any]) -> CheckedOutputs:
    """Check outputs against their declarations. Raises OutputsInvalid listing every missing or mistyped output."""
    problems = [problem for name, output in declared.items() if (problem := _problem(name, output, given))]
    if problems:
        raise OutputsInvalid("; ".join(problems))
    values = {name: _normalize(output.type, given[name]) for name, output in declared.items()}
    return CheckedOutputs(
        stored={name: value for name, value in values.items() if not declared[name].sensitive},
        sensitive={name: value for name, value in values.items() if declared[name].sensitive},
        undeclared=tuple(sorted(set(given) - set(declared))),
    )


def _problem(name: str, output: OutputDeclaration, values: Mapping[str, Any]) -> str | None:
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
