"""Add a setting to nyl.toml, and preserve the file's formatting and comments."""

import re
import tomllib


def with_setting(config: bytes, section: str, line: str) -> bytes | None:
    """Add a line to a section. Return None if its key is set, or if the section is written as a key of its parent."""
    newline = b"\r\n" if b"\r\n" in config else b"\n"
    if config and not config.endswith(b"\n"):
        config += newline
    heading = f"[{section}]".encode()
    if found := re.search(rb"(?m)^[ \t]*%b.*\n" % re.escape(heading), config):
        edited = config[: found.end()] + line.encode() + newline + config[found.end() :]
    else:
        edited = newline.join([config, heading, line.encode(), b""]).lstrip()
    try:
        settings = tomllib.loads(edited.decode("utf-8-sig"))
    except tomllib.TOMLDecodeError:
        return None
    # The heading may have been a line of a multi-line string.
    return edited if tomllib.loads(line).items() <= settings.get(section, {}).items() else None
