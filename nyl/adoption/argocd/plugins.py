"""Read the command of an Argo CD config management plugin, and recognize one that only runs `kustomize build`.

`plugin_command` finds the command in the repository's files, and `is_kustomize_build` checks it.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from nyl.core.diagnostics import NylError
from nyl.kubernetes.model.yaml_reading import read_values, strings_in

_BUILD = re.compile(
    r"((/bin/)?(ba)?sh -c )?kustomize build( \.| --enable-helm| --load-restrictor[ =]LoadRestrictionsNone)*"
)


def is_kustomize_build(command: str) -> bool:
    """Check whether a plugin's command does the same as a Kustomize document."""
    return _BUILD.fullmatch(" ".join(command.split())) is not None


def plugin_command(name: str, files: Mapping[str, bytes]) -> str | None:
    """Return a plugin's `init` and `generate` commands as one string, or None if `files` lack it or disagree."""
    commands: set[str] = set()
    for data in files.values():
        if name.encode() in data and b"generate" in data:
            commands.update(map(_command_text, _plugin_definitions(name, _documents_if_valid(data))))
    return commands.pop() if len(commands) == 1 else None


def _command_text(definition: Mapping[str, Any]) -> str:
    words = []
    for step in (definition.get("init"), definition["generate"]):
        if isinstance(step, dict):
            words += [step.get("command"), step.get("args")]
    return " ".join(strings_in(words))


def _documents_if_valid(data: bytes) -> list[Any]:
    try:
        return read_values(data, "")
    except NylError:
        return []


def _plugin_definitions(name: str, value: Any) -> Iterator[dict[str, Any]]:
    """Search YAML data at any depth for a plugin's definitions, which are mappings with a `generate` key."""
    children: Iterable[Any] = ()
    if isinstance(value, str) and name in value and "generate:" in value and "\n" in value:
        # A string can embed YAML, as in a ConfigMap.
        children = [item for item in _documents_if_valid(value.encode()) if not isinstance(item, str)]
    elif isinstance(value, list):
        children = value
    elif isinstance(value, dict):
        candidates = [value.get(name)]  # The argo-cd chart's values have each plugin under its name.
        metadata = value.get("metadata")
        if isinstance(metadata, dict) and metadata.get("name") == name:
            candidates.append(value.get("spec"))  # This is the plugin's manifest.
        yield from (item for item in candidates if isinstance(item, dict) and "generate" in item)
        children = value.values()
    for child in children:
        yield from _plugin_definitions(name, child)
