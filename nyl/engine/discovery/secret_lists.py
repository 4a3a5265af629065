"""Translate the secrets and variables of a repository's own jobs into lists for [github] in nyl.toml.

The lists are only printed. The user chooses each one's environment, because every branch's plans then receive it.
"""

import json
import textwrap
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from operator import attrgetter

import yaml

from nyl.core.diagnostics import Location
from nyl.engine.discovery.job_variables import JobVariable
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.discovery import AdoptionProblem

_SETTINGS = {"secrets": "secrets", "vars": "variables"}
"""The key in [github] for each of GitHub's contexts."""
_FIX = (
    "paste each list under [github.environments.NAME] in nyl.toml, or under [github] if it is for all environments; "
    "the plans of every branch then receive these repository secrets; if nyl's workflows exist, run "
    "`nyl update github`"
)


def secret_lists(tree: SourceTree, variables: Iterable[JobVariable]) -> Iterator[AdoptionProblem]:
    """Yield one warning that contains each distinct list, if a job reads any of the variables from GitHub."""
    ordered = sorted(dict.fromkeys(variables), key=attrgetter("location"))
    lists: dict[str, list[Location]] = {}
    for file, in_file in groupby(ordered, attrgetter("location.file")):
        for group in _split(list(in_file), _jobs(tree.read(file) or b"")):
            if settings := "".join(_settings(group)):
                lists.setdefault(settings, []).append(group[0].location)
    text = ""
    for settings, locations in lists.items():
        text += "".join(f"\n# {location}" for location in dict.fromkeys(locations)) + settings
    if text:
        yield AdoptionProblem(f"nyl's jobs lack these values from GitHub:{textwrap.indent(text, '  ')}", _FIX)


def _split(variables: Sequence[JobVariable], parts: Sequence[yaml.Node]) -> Iterator[list[JobVariable]]:
    """Yield the variables of each job or step in `parts`, followed by those that it inherits."""
    by_part = {part: [each for each in variables if each.location.line in _lines(part)] for part in parts}
    shared = [each for each in variables if not any(each in own for own in by_part.values())]
    if not parts:
        yield from _unambiguous(shared)
    for part, own in by_part.items():
        overridden = {each.name for each in own}
        group = [*own, *(each for each in shared if each.name not in overridden)]
        if _conflicting(group):  # one job may deploy several environments
            yield from _split(group, _children(part, "steps"))
        else:
            yield group


def _unambiguous(variables: Sequence[JobVariable]) -> Iterator[list[JobVariable]]:
    """List conflicting assignments separately, so that no list mixes the secrets of two environments."""
    conflicting = _conflicting(variables)
    yield [each for each in variables if each.name not in conflicting]
    yield from ([each] for each in variables if each.name in conflicting)


def _conflicting(variables: Sequence[JobVariable]) -> set[str]:
    """Return the names that are set from several secrets or variables. GitHub ignores the case of those."""
    sources = {(each.name, each.source.lower()) for each in variables if each.source}
    counts = Counter(name for name, _ in sources)
    return {name for name, count in counts.items() if count > 1}


def _jobs(workflow: bytes) -> list[yaml.Node]:
    try:
        return _children(yaml.compose(workflow + b"\n", Loader=yaml.BaseLoader), "jobs")
    except (yaml.YAMLError, RecursionError):
        return []


def _children(node: yaml.Node | None, field: str) -> list[yaml.Node]:
    """Return the values of the mapping or list in a node's field."""
    entries = node.value if isinstance(node, yaml.MappingNode) else ()
    collection = next((value for key, value in entries if key.value == field), None)
    if isinstance(collection, yaml.MappingNode):
        return [value for _, value in collection.value]
    return collection.value if isinstance(collection, yaml.SequenceNode) else []


def _lines(node: yaml.Node) -> range:
    """Return a node's one-based lines. A block ends on the line of the next node, but `{...}` ends on its own."""
    is_flow = isinstance(node, yaml.CollectionNode) and node.flow_style
    last = node.end_mark.line + 1 if is_flow else node.end_mark.line
    return range(node.start_mark.line + 1, last + 1)


def _settings(variables: Sequence[JobVariable]) -> Iterator[str]:
    """Yield the settings of [github] that export the variables from their sources, each on a new line."""
    sources = {f"TF_VAR_{each.name}": each.source for each in variables if each.source and each.is_listable}
    for context, key in _SETTINGS.items():
        entries = []
        for name, source in sorted(sources.items()):
            own_context, _, name_on_github = source.partition(".")
            if own_context == context:
                entries.append(name if name.upper() == name_on_github.upper() else f"{name}={name_on_github}")
        if entries:
            yield f"\n{key} = {json.dumps(entries, indent=2)}"
