"""Parse nyl.toml, and read typed values from it with errors that have a line number.

    text = decode_toml(data, "nyl.toml")
    reader = TomlReader(text, "nyl.toml")
    git = reader.section(parse_toml(text, "nyl.toml"), "git")
    sign = reader.take(git, "git", "sign", False, as_boolean, "true or false")

For `sign = 1`, the reader records an error and returns the default, so that all errors are reported together.
"""

import json
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any
lazy import tomllib

from nyl.core.canonical import is_deeper
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.text import suggest, text_problem
lazy from nyl.core.stray_text import stray_text

_MAX_DEPTH = 200
_SYNTAX_FIX = (
    'write each line as `[section]` or `key = value`, with values such as `"text"`, `4`, `true` or `["a", "b"]`; '
    "each section and key can appear once"
)


def decode_toml(data: bytes, file: str) -> str:
    """Decode the file as UTF-8. Raises NYL-CONFIG-INVALID."""
    problem = text_problem(data)
    if problem is not None:
        reason = f"the file cannot be read as text: {problem.reason}"
        raise _toml_error(file, problem.line, reason, f"save {file} as UTF-8")
    return data.decode("utf-8-sig")


def parse_toml(text: str, file: str) -> dict[str, Any]:
    """Parse TOML. Raises NYL-CONFIG-INVALID."""
    if not text.strip():
        return {}
    try:
        table = tomllib.loads(text)
        if is_deeper(table, _MAX_DEPTH):
            raise _nesting_error(text, file)
        # The parser raises ValueError for a huge integer only if it is decimal. `repr` raises it for any base.
        repr(table)
    except tomllib.TOMLDecodeError as error:
        raise _syntax_error(text, file, str(error)) from None
    except ValueError:
        raise _toml_error(file, _longest_line(text), "an integer has too many digits", "write it as a string") from None
    except RecursionError:
        raise _nesting_error(text, file) from None
    return table


class TomlReader:
    """Reads typed values from one TOML file and collects the errors."""

    def __init__(self, text: str, file: str) -> None:
        self._text = text
        self._file = file
        self.problems = Problems()

    def reject(self, section: str, key: str, message: str, fix: str) -> None:
        """Record an error at a key, or at the section if `key` is empty."""
        location = Location(self._file, line_of_key(self._text, section, key))
        self.problems.add(NylError(Code.CONFIG_INVALID, f"{location}: {message}", fix, location=location))

    def only(self, table: Mapping[str, Any], section: str, known: tuple[str, ...]) -> None:
        """Record an error for each key that is not in `known`. `section` is empty for the file's top level."""
        prefix = f"{section}." if section else ""
        noun = "key" if section else "section"
        for key in table:
            if key in known:
                continue
            # A top-level key such as `concurrency` is only missing its section header.
            owning_sections = [name for name, keys in SECTION_KEYS.items() if key in keys]
            if owning_sections and not section:
                fix = f"move it below a `[{owning_sections[0]}]` line"
            else:
                fix = suggest(key, known, noun)
            self.reject(section, key, f"unknown {noun} `{prefix}{key}`.", fix)

    def section(self, table: Mapping[str, Any], name: str) -> Mapping[str, Any]:
        """Return a section, or an empty table if it is missing or invalid."""
        value = table.get(name, {})
        if isinstance(value, dict):
            return value
        self.reject("", name, f"`{name}` must be a section.", f"write it as `[{name}]`, followed by its keys")
        return {}

    def take(
        self, table: Mapping[str, Any], section: str, key: str, default: Any, read: Callable[[Any], Any], shape: str
    ) -> Any:
        """Return `read(table[key])`, or the default if the key is missing or `read` rejects its value.

        A rejected value is recorded as an error, in which `shape` describes the valid values, such as "true or false".
        """
        if key not in table:
            return default
        try:
            return read(table[key])
        except ValueError, TypeError:
            example = _corrected(table[key], read)
            fix = f"write `{key} = {example}`" if example else f"set `{key}` to {shape}"
            self.reject(section, key, f"`{section}.{key}` must be {shape}, not {table[key]!r}.", fix)
            return default


def as_boolean(value: Any) -> bool:
    """Accept only `true` and `false`."""
    if not isinstance(value, bool):
        raise ValueError(value)
    return value


def line_of_key(text: str, section: str, key: str) -> int:
    """Return the key's line number, falling back to its section header and then to 1."""
    lines = text.splitlines()
    header = re.compile(rf"\s*\[\s*{re.escape(section)}\s*\]")
    start = 0
    if section:
        start = next((index for index, line in enumerate(lines) if header.match(line)), 0)
    # Matches `key =`, `"key" =`, `key.child =`, `section.key =` and `[section.key]`.
    pattern = re.compile(rf"""\s*\[?\s*(?:{re.escape(section)}\.)?["']?{re.escape(key)}["']?\s*[=.\]]""")
    if key:
        for index in range(start, len(lines)):
            if pattern.match(lines[index]):
                return index + 1
    return start + 1


def _corrected(value: Any, read: Callable[[Any], Any]) -> str | None:
    """Suggest TOML that `read` accepts in place of a rejected string: `4` for `"4"`, or `["a", "b"]` for `"a b"`."""
    if not isinstance(value, str):
        return None
    for text in (value, json.dumps(value.split(), ensure_ascii=False)):
        with suppress(ValueError, TypeError):
            read(json.loads(text))
            return text
    return None


def _syntax_error(text: str, file: str, parser_message: str) -> NylError:
    match = re.search(r"line (\d+)", parser_message)
    line = int(match.group(1)) if match else text.count("\n") + 1
    if stray := stray_text(text.split("\n")[line - 1]):
        return _toml_error(file, line, f"invalid TOML: {stray.reason}", stray.fix)
    return _toml_error(file, line, f"invalid TOML: {parser_message}", _SYNTAX_FIX)


def _nesting_error(text: str, file: str) -> NylError:
    problem = f"a key or value is nested more than {_MAX_DEPTH} levels deep"
    return _toml_error(file, _longest_line(text), problem, "flatten the data")


def _longest_line(text: str) -> int:
    """Guess the line number for an error that has no position. The parser reports one only for syntax errors."""
    lengths = [len(line) for line in text.split("\n")]
    return lengths.index(max(lengths)) + 1


def _toml_error(file: str, line: int, problem: str, fix: str) -> NylError:
    return NylError(Code.CONFIG_INVALID, f"{file}:{line}: {problem}.", fix, location=Location(file, line))


SECTION_KEYS = {
    "orchestration": ("concurrency", "lease_grace", "resolution_timeout", "fail_on_failed_attestation", "confirm"),
    "secrets": ("provider", "file", "command", "redeploy"),
    "approval": ("lookup",),
    "hooks": ("plan", "block_on_leaving"),
    "cache": ("dir",),
    "project": (
        *("components_search_paths", "helm_chart_search_paths", "aliases"),
        *("previous_paths", "previous_repositories"),
    ),
    "vendor": ("mode", "path"),
    "helm": ("repositories",),
    "git": ("sign",),
    "reports": ("public_variables",),
    "runner": ("variables",),
}
"""The valid keys of each section."""
