"""Format and parse the message of a transition commit: a headline, a YAML summary and trailers. For example, abridged:

    nyl: reconcile dev (1 executed)

    units:
      db: {"result":"executed"}
    imported: []

    Nyl-Operation: reconcile
    Nyl-Environment: dev

Unit names and reasons are arbitrary text. Unsafe values are written as one-line JSON strings, so that they can neither
break the summary nor look like a trailer.
"""

import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import NylError
lazy from nyl.core.yaml import io as yamlio

OPERATION = "Nyl-Operation"
RUN_ID = "Nyl-Run-Id"
ENVIRONMENT = "Nyl-Environment"
SOURCE_COMMIT = "Nyl-Source-Commit"
READ_DESIRED = "Nyl-Read-Desired"
READ_OBSERVED = "Nyl-Read-Observed"
RUNNER = "Nyl-Runner"
EVALUATED_AT = "Nyl-Evaluated-At"
VERSION = "Nyl-Version"
INTERRUPTED_AT = "Nyl-Interrupted-At"
"""The start of the oldest dead run that a transition imports."""
LOCAL = "Nyl-Local"
"""Marks a commit written to the local copy of a state, without the remote's lease."""

_UNQUOTED_STRING = re.compile(r"[a-z](?:[a-z0-9._-]*[a-z0-9])?", re.IGNORECASE | re.ASCII)
_YAML_KEYWORDS = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null", "nan", "inf"})
# Characters that JSON does not escape but that YAML, Git or a terminal interprets.
_UNSAFE = re.compile("[\\x7f-\\x9f\\u2028\\u2029\\ufeff\\ufffe\\uffff]")
_SURROGATE = re.compile("[\\ud800-\\udfff]")
_TRAILER = re.compile(r"([A-Za-z][A-Za-z0-9-]*): (.*)")
_SOURCE_OVERRIDE = re.compile(r"^\s*sourceOverride:", re.MULTILINE)
_UNIT_RESULT = re.compile(r"^  (.+?): (\{.*\})$", re.MULTILINE)  # a line under `units:`


class TransitionRecord(Struct, frozen=True):
    """A parsed transition message. `summary` is empty if it cannot be parsed."""

    headline: str
    summary: Mapping[str, Any] = {}
    trailers: Mapping[str, str] = {}

    @property
    def run(self) -> str | None:
        """The run that wrote the commit."""
        return self.trailers.get(RUN_ID)

    @property
    def units(self) -> Mapping[str, Any]:
        """Each unit's result."""
        units = self.summary.get("units")
        return units if isinstance(units, dict) else {}

    @property
    def renames(self) -> Mapping[str, str]:
        """The new name of each renamed unit, by its old name."""
        moved = self.summary.get("moved")
        return moved if isinstance(moved, dict) else {}

    @property
    def waived(self) -> dict[str, list[str]]:
        """The names of the waived policies, by unit."""
        waived: dict[str, list[str]] = {}
        with suppress(AttributeError, KeyError, TypeError):  # commit messages have no schema
            for unit, results in self.summary.get("policies", {}).items():
                if names := [str(each["name"]) for each in results if each["result"] == "waived"]:
                    waived[unit] = list(dict.fromkeys(names))
        return waived


def format_transition(headline: str, summary: Mapping[str, object], trailers: Mapping[str, str]) -> str:
    """Return the commit message, with a final newline."""
    blocks = [_one_line(headline)]
    if summary:
        blocks.append("\n".join(line for name, value in summary.items() for line in _summary_lines(name, value)))
    blocks.append("\n".join(f"{name}: {_one_line(value)}" for name, value in trailers.items()))
    return "\n\n".join(blocks) + "\n"


def with_trailers(trailers: Mapping[str, str], read_desired: str, read_observed: str) -> dict[str, str]:
    """Add the Nyl-Read-* trailers, which name the state commits that a run started from.

    They go before the first of Nyl-Runner, Nyl-Evaluated-At and Nyl-Version, or at the end if there is none.
    """
    read = {READ_DESIRED: read_desired, READ_OBSERVED: read_observed}
    merged: dict[str, str] = {}
    for name, value in trailers.items():
        is_closing_trailer = name in (RUNNER, EVALUATED_AT, VERSION)
        if is_closing_trailer:
            merged.update(read)
        merged[name] = value
    return {**merged, **read}


def parse_transition(message: str, *, with_summary: bool = True) -> TransitionRecord:
    """Parse a commit message. One that nyl did not write has only a headline."""
    headline, _, body = message.strip("\n").partition("\n\n")
    middle, _, last = body.rpartition("\n\n")
    trailers = _parse_trailers(last)
    if ENVIRONMENT not in trailers:
        return TransitionRecord(headline)
    return TransitionRecord(headline, _parse_summary(middle) if with_summary else {}, trailers)


def unit_results(message: str) -> dict[str, Mapping[str, Any]]:
    """Return `parse_transition(message).units` without the YAML library, which is slow to import."""
    results = {}
    for name, entry in _UNIT_RESULT.findall(message):
        with suppress(ValueError):
            results[json.loads(name) if name.startswith('"') else name] = json.loads(entry)
    return results


def has_source_override(message: str) -> bool:
    """Return whether --source selected the commit of the run that wrote a message."""
    return _SOURCE_OVERRIDE.search(message) is not None


def _inline_json(value: object) -> str:
    """Return sorted JSON that is also YAML and contains no line separators."""
    text = json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return _UNSAFE.sub(lambda found: f"\\u{ord(found[0]):04x}", _SURROGATE.sub("\ufffd", text))


def _summary_lines(name: str, value: object) -> list[str]:
    """Format one key of the summary. `units` gets a line per unit, and any other key a single line."""
    if name == "units" and isinstance(value, Mapping) and value:
        return ["units:", *(f"  {_yaml_string(unit)}: {_inline_json(result)}" for unit, result in value.items())]
    if isinstance(value, Sequence) and not isinstance(value, str) and all(isinstance(item, str) for item in value):
        return [f"{name}: [{', '.join(_yaml_string(item) for item in value)}]"]
    return [f"{name}: {_inline_json(value)}"]


def _yaml_string(text: str) -> str:
    """Leave a word such as `db` unquoted. Quote any other text, such as `no`, which YAML may read as a boolean."""
    plain = _UNQUOTED_STRING.fullmatch(text) and text.lower() not in _YAML_KEYWORDS
    return text if plain else _inline_json(text)


def _one_line(text: str) -> str:
    printable = "".join(character if character.isprintable() else " " for character in text)
    return _SURROGATE.sub("\ufffd", " ".join(printable.split()))


def _parse_trailers(block: str) -> dict[str, str]:
    matches = (_TRAILER.fullmatch(line) for line in block.split("\n"))
    return {match[1]: match[2] for match in matches if match}


def _parse_summary(block: str) -> Mapping[str, Any]:
    try:
        value = yamlio.load_stored(block.encode(), "summary")
    except NylError:
        return {}
    return value if isinstance(value, dict) else {}
