"""Read the tool versions that a repository selects for tfenv, tenv, asdf or mise."""

import posixpath
import re
import tomllib
from collections.abc import Iterable, Iterator

from nyl.project.files.version_files import ReadFile

MISE_FILES = (
    "mise.toml",
    ".mise.toml",
    "mise/config.toml",
    ".mise/config.toml",
    ".config/mise.toml",
    ".config/mise/config.toml",
)
_VERSION = re.compile(r"(?:prefix:)?v?(\d+\.\d+\.\d+(?:[-+][\w.+-]+)?|\d+(?:\.\d+)?)", re.ASCII)


def selected_versions(tool: str, directories: Iterable[str], read: ReadFile) -> Iterator[str]:
    """Yield each release such as `1.9.8` or series such as `1.9`, in order of precedence. Skips words like `latest`."""
    for directory in directories:
        for entry in _entries(tool.lower(), directory, read):
            if match := _VERSION.fullmatch(entry):
                yield match[1]


def _entries(tool: str, directory: str, read: ReadFile) -> Iterator[str]:
    def text_of(name: str) -> str:
        return (read(posixpath.join(directory, name)) or b"").decode("utf-8-sig", errors="replace")

    for words in _words_by_line(text_of(f".{tool}-version")):
        yield " ".join(words)
    for name in MISE_FILES:
        yield from _mise_entries(tool, text_of(name))
    for words in _words_by_line(text_of(".tool-versions")):
        if words[:1] == [tool]:
            yield from words[1:]


def _words_by_line(text: str) -> list[list[str]]:
    return [line.partition("#")[0].split() for line in text.splitlines()]


def _mise_entries(tool: str, text: str) -> Iterator[str]:
    try:
        tools = tomllib.loads(text).get("tools")
    except tomllib.TOMLDecodeError:  # mise reports it
        return
    if not isinstance(tools, dict):
        return
    for key, value in tools.items():
        # A key can include its backend, as in `aqua:hashicorp/terraform`.
        if re.split("[:/]", key)[-1] == tool:
            for entry in value if isinstance(value, list) else [value]:
                version = entry.get("version") if isinstance(entry, dict) else entry
                if isinstance(version, str):
                    yield version
