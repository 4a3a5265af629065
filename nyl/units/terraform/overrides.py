"""Find the options in `TF_CLI_ARGS` that a unit's spec overrides.

The tool inserts these options before nyl's own, and uses the last value of each variable and backend setting.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.units.terraform.sensitive import assignments
from nyl.units.terraform_arguments import option_values

_VARIABLES = ("variables", "varFiles")
_FIELDS = {"var": _VARIABLES, "var-file": _VARIABLES, "backend-config": ("backend", "backendFiles")}
"""The spec fields that override each option: one with values, and one with files."""


class Override(Struct, frozen=True):
    """A value in a unit's spec that takes precedence over an option."""

    option: str
    origin: str
    """The value's location, such as `spec.variables.size`."""


def find_override(
    arguments: str, spec: Mapping[str, Any], module: Path, locate: Callable[[str], Path]
) -> Override | None:
    """Return the first option for which the spec has another value. `locate` finds the files that the spec lists."""
    for option, (values, files) in _FIELDS.items():
        for name, passed in option_assignments(arguments, option, module):
            layers = [(f"`{name}` in {file}", file_assignments(locate(file))) for file in spec.get(files, ())]
            layers.append((f"`spec.{values}.{name}`", spec.get(values, {})))
            declared = [(origin, layer[name]) for origin, layer in layers if name in layer]
            if declared and _as_argument(declared[-1][1]) != _as_argument(passed):
                return Override(option, declared[-1][0])
    return None


def file_assignments(file: Path) -> dict[str, Any]:
    """Return the values in a variable or backend file. An unreadable file has none, because the tool reports it."""
    with suppress(OSError, ValueError):
        if file.is_file():  # reading a pipe would leave nothing for the tool
            return assignments(file.name, file.read_bytes())
    return {}


def option_assignments(arguments: str, option: str, module: Path) -> Iterator[tuple[str, Any]]:
    """Yield the names and values that an option sets, directly or through a file."""
    for value in option_values(arguments, option):
        name, is_assignment, text = value.partition("=")
        if is_assignment and option != "var-file":
            yield name, text
        else:
            yield from file_assignments(module / value).items()


def _as_argument(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value, default=str, sort_keys=True)
