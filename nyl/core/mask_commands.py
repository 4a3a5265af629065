"""Read the `add-mask` workflow command of GitHub Actions in a tool's output, and keep the values that it masks.

A script that obtains a token can hide it in all later output:

    echo "::add-mask::$token"

nyl finds the token with `requested_values`, and a masker stores it in `requested_masks`. `is_command` identifies the
command's line, which is not shown. `without_value` masks the value in any other line that contains the command.

GitHub's runner accepts `::add-mask::VALUE` at the start of a line, and the legacy form `##[add-mask]VALUE` anywhere. It
ignores case, and properties as in `::add-mask key=a::VALUE`. nyl also accepts the first form after other text, because
it reads stdout and stderr as one stream and tools prefix the output of the scripts that they run.
"""

import re
import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager

from nyl.core.text import without_colours, without_moves

_NAME = "add-mask"
_COMMAND = r"(?i)::add-mask(?: [^:]*(?::[^:]+)*)?::|(?P<legacy>##\[add-mask(?: [^\]]*)?\])"
"""The command up to its value: `::add-mask::` or `##[add-mask]`, with optional properties after the name."""
_OWN_LINE_PREFIX = r"\s*|.*\((?:local|remote)-exec\):\s*"
"""What precedes a command that has its own line: indentation, or the prefix of a Terraform provisioner."""
_LITERAL_WORD = r"""[^\s"'`$\\]+\s*"""
"""One word without shell syntax. It matches `s3cret`, but not the end of `echo "::add-mask::$token"`."""
_ESCAPES = {"%0D": "\r", "%0A": "\n", "%25": "%"}
_LEGACY_ESCAPES = {"%3B": ";", "%5D": "]", **_ESCAPES}
"""`%25` is last in both, so that `%250A` is not a newline."""

MaskListener = Callable[[Sequence[str], Collection[str]], None]
"""Receives new values to mask, and the names of their unit and environment, which must stay readable."""


def mentions_command(text: str) -> bool:
    """Return whether a text may contain the command. This quick check lets most output skip the parsing."""
    return _NAME in text.lower()


def requested_values(text: str) -> list[str]:
    """Return the values that the commands in a text mask."""
    if not mentions_command(text):
        return []
    values = (value for line in re.split("[\r\n]", text) for value in _values_in_line(_without_terminal_codes(line)))
    return [value for value in dict.fromkeys(values) if value.strip()]


def is_command(line: str) -> bool:
    """Return whether a line consists of a command. Like the runner, nyl does not show such a line."""
    command = re.search(_COMMAND, _without_terminal_codes(line)) if mentions_command(line) else None
    return command is not None and _has_own_line(command)


def without_commands(output: bytes) -> bytes:
    """Remove the lines that consist of a command, and leave all other bytes as they are."""
    if _NAME.encode() not in output.lower():
        return output
    lines = output.splitlines(keepends=True)
    return b"".join(line for line in lines if not is_command(line.decode(errors="replace")))


def without_value(line: str, mask: str) -> str:
    """Replace the rest of a line after a command with `mask`.

    For example, `set -x` prints `+ echo '::add-mask::s3cret'`, which becomes `+ echo '::add-mask::***`.
    """
    command = re.search(_COMMAND, line)
    if command is None or _is_quoted(command):
        return line
    return line[: command.end()] + mask


def _without_terminal_codes(line: str) -> str:
    return without_colours(without_moves(line))


def _has_own_line(command: re.Match[str]) -> bool:
    return re.fullmatch(_OWN_LINE_PREFIX, command.string[: command.start()]) is not None


def _is_quoted(command: re.Match[str]) -> bool:
    """Return whether the command is probably inside a JSON or HCL string. The rest of its line must stay readable."""
    return '"' in command.string[: command.start()]


def _values_in_line(line: str) -> Iterator[str]:
    command = re.search(_COMMAND, line)
    if command is None:
        return
    written = line[command.end() :]
    is_unquoted_legacy = command["legacy"] and not _is_quoted(command)
    is_certain = is_unquoted_legacy or _has_own_line(command)
    # After other text, a match may be a script's source code in a plan. `Logging in... ::add-mask::s3cret` counts,
    # but `run = "echo ::add-mask::$token"` does not.
    if not is_certain and not re.fullmatch(_LITERAL_WORD, written):
        return
    escapes = _LEGACY_ESCAPES if command["legacy"] else _ESCAPES
    unescaped = written
    for escape, character in escapes.items():
        unescaped = unescaped.replace(escape, character)
    yield unescaped
    # Few scripts escape their values, so `%25` may be part of the secret itself. Mask that spelling too.
    yield written


class RequestedMasks:
    """The values that units have passed to `add-mask`. Thread-safe."""

    def __init__(self) -> None:
        self.values: tuple[str, ...] = ()
        self._listeners: list[MaskListener] = []
        self._lock = threading.Lock()

    def add(self, values: Sequence[str], names: Collection[str]) -> None:
        """Record values, and pass the new ones to each `MaskListener`, with `names`."""
        with self._lock:
            new = [value for value in values if value not in self.values]
            self.values += tuple(new)
            listeners = tuple(self._listeners) if new else ()
        for listener in listeners:
            listener(new, names)

    @contextmanager
    def reported_to(self, listener: MaskListener) -> Iterator[None]:
        """Call a listener, from any thread, for the values that are added within the block."""
        self._listeners.append(listener)
        try:
            yield
        finally:
            self._listeners.remove(listener)


requested_masks = RequestedMasks()
"""Masks last for the whole process, as GitHub's last for a job. nyl's Action can run several commands in one step."""
