"""Spell the outputs that list a deployment's stages so that GitHub passes them to the next job.

GitHub drops a job output that contains a line of a secret, however short. A formatted JSON secret has lines such as `{`
and `]`, and another secret may equal an environment's name. JSON's escapes avoid most of them.
"""

import json
import re
from collections.abc import Iterable, Sequence
from itertools import chain

_LETTERS = r"[a-z]"
_ROUTE_ESCAPES = (r"[][{}]", r"[{}]", r"[][{}a-z]")
"""The characters to escape, in order of preference. Escapes contain digits, which can be secrets too."""


def stage_outputs(merged: Sequence[str] | None, stages: Sequence[Sequence[str]] | None) -> dict[str, str]:
    """Return the outputs that list the environments to plan and to deploy. None gives empty outputs."""
    return {
        "merge-environments": "" if merged is None else json.dumps(merged),
        "stages": "" if stages is None else json.dumps(stages),
        "route": "" if stages is None else route_output(stages, planned=(), secrets=()),
        "staged-environments": "" if stages is None else json.dumps(list(chain(*stages))),
    }


def route_output(stages: Sequence[Sequence[str]], planned: Sequence[str], secrets: Sequence[str]) -> str:
    """Return the `route` output. It is JSON in a JSON string, because only a string can escape its brackets."""
    plain = json.dumps(json.dumps({"stages": stages, "planned": planned}))
    escaped = [_escape(characters, plain) for characters in _ROUTE_ESCAPES]
    return _least_masked([*escaped, plain], secrets)


def list_output(names: Sequence[str | Sequence[str]], secrets: Sequence[str]) -> str:
    """Return a JSON list. Its letters are escaped if that avoids a secret, such as `prod`."""
    plain = json.dumps(names)
    return _least_masked([plain, _escape(_LETTERS, plain)], secrets)


def masked_parts(secret: str, text: str) -> set[str]:
    """Return the parts of a text that GitHub masks: the secret's lines, also in JSON's spelling or without quotes."""
    masks = set[str]()
    for line in map(str.strip, secret.splitlines()):
        masks |= {line, json.dumps(line)[1:-1]}
        if quoted := re.fullmatch(r'"(.{7,})"', line):  # the runner keeps the quotes of a shorter line
            masks.add(quoted[1])
    return {mask for mask in masks if mask and mask in text}


def _escape(characters: str, text: str) -> str:
    return re.sub(characters, lambda match: f"\\u{ord(match[0]):04x}", text)


def _least_masked(spellings: Iterable[str], secrets: Sequence[str]) -> str:
    return min(spellings, key=lambda text: sum(len(masked_parts(secret, text)) for secret in secrets))
