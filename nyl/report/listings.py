"""Format lists of records, such as units or runs.

Fields become table columns or camelCase JSON keys. A field with `json` metadata is shown as JSON in tables too.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache
from typing import Any

from nyl.core.clock import Instant
from nyl.core.structs import field_values
from nyl.report.tables import table


def listing_text(items: Sequence[Any], nothing: str) -> str:
    """Return a table of records of one type, or the line `nothing` if there are none."""
    if not items:
        return f"{nothing}\n"
    names = field_values(items[0]) or {}
    as_json = {field.name for field in fields(items[0]) if field.metadata.get("json")} if is_dataclass(items[0]) else ()
    rows = [[(_json if name in as_json else _cell)(getattr(item, name)) for name in names] for item in items]
    return table([name.replace("_", " ").upper() for name in names], rows)


def plain_data(value: Any) -> Any:
    """Convert a value to JSON data: records to camelCase objects, enums and instants to strings."""
    if value is None or type(value) in (str, int, bool):  # Most values are, and the checks below are slow.
        return value
    if isinstance(value, Instant):
        return value.iso()
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, (dict, Mapping)):  # The check for `dict` is much faster.
        return {str(key): plain_data(item) for key, item in value.items()}
    if (record := field_values(value)) is not None:
        return {_camel(name): plain_data(item) for name, item in record.items()}
    if isinstance(value, Sequence | frozenset | set) and not isinstance(value, str):
        return [plain_data(item) for item in (value if isinstance(value, Sequence) else sorted(value))]
    return value


def _json(value: Any) -> str:
    return json.dumps(plain_data(value), ensure_ascii=False)


def _cell(value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, Instant):
        return value.iso_seconds()
    plain = plain_data(value)
    if isinstance(plain, str):
        return plain
    if isinstance(plain, bool):
        return "yes" if plain else "no"
    if isinstance(plain, list) and all(isinstance(item, str) for item in plain):
        return ", ".join(plain)
    if isinstance(plain, dict) and all(isinstance(item, str) for item in plain.values()):
        return ", ".join(f"{name}={item}" for name, item in plain.items())
    return json.dumps(plain, ensure_ascii=False)


@cache
def _camel(name: str) -> str:
    first, *rest = name.split("_")
    return first + "".join(word.capitalize() for word in rest)
