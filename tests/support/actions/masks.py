"""The values that the runner of GitHub Actions masks, which also decide whether it keeps a job's output.

Conforms to the runner's Worker.cs, ValueEncoders.cs and JobExtension.cs. There is no minimum length.
"""

import base64
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from urllib.parse import quote
from xml.sax.saxutils import escape


def job_secrets(job: object, secrets: Mapping[str, str]) -> dict[str, str]:
    """Return the secrets that GitHub sends to a job: its token, and those that it refers to."""
    names = {"GITHUB_TOKEN", *re.findall(r"secrets\.(\w+)", json.dumps(job))}
    return {name: value.strip() for name, value in secrets.items() if name in names}


def unmasked(outputs: Mapping[str, str], values: Iterable[str]) -> dict[str, str]:
    """Empty each output that contains a value, one of its trimmed lines, or an encoding of either."""
    parts = {part for value in values for part in (value, *map(str.strip, re.split("[\r\n]", value))) if part.strip()}
    masks = {mask for part in parts for mask in _encodings(part) if mask}
    return {name: "" if any(mask in text for mask in masks) else text for name, text in outputs.items()}


def _encodings(value: str) -> Iterator[str]:
    yield from (value, value.replace('"', '\\"'), value.replace("'", "''"), quote(value, safe=""))
    yield from (base64.b64encode(value.encode()[shift:]).decode() for shift in range(3))
    yield json.dumps(value, ensure_ascii=False)[1:-1]
    yield escape(value, {'"': "&quot;", "'": "&apos;"})
    if len(value) > 8 and value[0] == value[-1] == '"':
        yield value[1:-1]
    head, separator, tail = value.partition("&+") if "&+" in value else value.rpartition("&")
    if separator:
        yield from (part for part in (head + separator, tail[len(separator) - 1 :]) if len(part) >= 6)
