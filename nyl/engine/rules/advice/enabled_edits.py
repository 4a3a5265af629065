"""Describe the edit of `spec.enabled` that adds a unit to some environments, or leaves it out of them.

The edits keep the other environments as they are. They are exact for the lines that `nyl discover` writes.
"""

import json
import re
from collections.abc import Collection, Sequence

from nyl.core.text import enumerated
from nyl.core.yaml.io import YamlError, load_document

_LINE = re.compile(r"^( *)enabled: *(.*)$", re.MULTILINE)
_FALSE = re.compile(r"false\s*(#.*)?")
_LIST = re.compile(r"'?\{\{ \(?(?P<never>false and )?environment\.metadata\.name in \[(?P<names>[^]]*)\]\)? [|}]")


def enabled_value(spec_text: str) -> str:
    """Return the unrendered value of `spec.enabled` with its comment, or '' unless exactly one line sets it."""
    _, *body = spec_text.split("\n")  # the first line is `spec:`
    fields = (line for line in body if line.strip() and not line.lstrip().startswith(("#", "{%")))
    margin = min((len(line) - len(line.lstrip()) for line in fields), default=0)
    values = [value for indentation, value in _LINE.findall(spec_text) if len(indentation) == margin]
    return values[0] if len(values) == 1 else ""


def is_always_disabled(spec_text: str) -> bool:
    """Return whether an unrendered spec disables its unit in every environment."""
    if value := enabled_value(spec_text):
        listing = _LIST.match(value)
        return bool(_FALSE.fullmatch(value) or (listing and listing["never"]))
    try:  # JSON and `spec: {...}` have no such line
        document = load_document(spec_text.encode(), "")
    except YamlError:
        return False
    match document:
        case {"spec": {"enabled": False}}:
            return True
    return False


def intended_environments(value: str, directory: str, environments: Sequence[str]) -> Sequence[str]:
    """Choose among the environments in which a disabled unit has the same directory.

    A constant path renders in every environment, but production's root must not be enabled in `dev`.
    """
    in_value = [name for name in environments if f'"{name}"' in value]
    in_path = [name for name in environments if name in directory.split("/")]
    return in_value or in_path or environments


def enabling_edit(value: str, environments: Sequence[str]) -> str:
    """Return the edit that enables a unit whose `enabled_value` is `value`."""
    if _FALSE.fullmatch(value):
        return "remove `enabled: false`"
    listing = _LIST.match(value)
    if listing is None:
        return f"make `spec.enabled` true for {enumerated(environments)}"
    edits = []
    if listing["never"]:
        edits.append("remove `false and` from `spec.enabled`")
    if absent := [name for name in environments if f'"{name}"' not in listing["names"]]:
        edits.append(f"add `{_quoted(absent)}` to the list in `spec.enabled`")
    return " and ".join(edits) or f"make `spec.enabled` true for {enumerated(environments)}"


def disabling_edit(value: str, environments: Sequence[str], remaining: Collection[str]) -> str:
    """Return the edit that leaves a unit out of `environments`, and keeps it in the `remaining` ones."""
    if listing := _LIST.match(value):
        # An empty list would no longer show where to enable the unit again.
        if all(name.strip(' "') in environments for name in listing["names"].split(",")):
            return "insert `false and` before `environment` in `spec.enabled`"
        return f"remove `{_quoted(environments)}` from the list in `spec.enabled`"
    if not remaining:
        return "set `enabled: false` in `spec`"
    if value:
        return f"make `spec.enabled` false for {enumerated(environments)}"
    condition = f"environment.metadata.name in [{_quoted(sorted(remaining))}]"
    return f"set `enabled: '{{{{ ({condition}) | native }}}}'` in `spec`"


def _quoted(names: Sequence[str]) -> str:
    return ", ".join(map(json.dumps, names))
