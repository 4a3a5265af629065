"""Translate the secrets and variables of a repository's own jobs into lists for [github] in nyl.toml.

For a job that sets `TF_VAR_analyst: ${{ secrets.ANALYST }}`, `nyl discover` prints a heading and a list:

    # .github/workflows/deploy.yml:12, job production
    secrets = [
      "TF_VAR_analyst=ANALYST",
    ]

That line comes from a `JobVariable` with the `exported_name` `TF_VAR_analyst` and the `source` `secrets.ANALYST`.
A source can also be `vars.NAME`. Variables *conflict* if they set one name from different sources.

A list can set a name only once. A job with a conflict gets a list per step or, failing that, per conflicting variable.

nyl only prints the lists. The user chooses each list's environment, because the plans of every branch then receive its
secrets.
"""

import textwrap
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import attrgetter

import yaml

from nyl.adoption.terraform.job_variables import JobVariable
from nyl.adoption.terraform.review import AdoptionProblem
from nyl.units.source_tree import SourceTree

_KEY_BY_CONTEXT = {"secrets": "secrets", "vars": "variables"}
"""The key in [github] for each of GitHub's contexts."""
_FIX = (
    "for each job that nyl replaces, paste its list under [github.environments.NAME] in nyl.toml, or under [github] if "
    "it is for all environments; the plans of every branch then receive these repository secrets; if nyl's workflows "
    "exist, run `nyl update github`"
)
_ENVIRONMENT_NOTE = (
    "A job with `environment:` may read that GitHub environment's values. Plans cannot read those, and deployments "
    "can only if nyl's environment has the same name."
)
_REPRINT_NOTE = "To print the lists again after --write, move the units' files out of the project first."


def secret_list_warnings(tree: SourceTree, variables: Iterable[JobVariable]) -> Iterator[AdoptionProblem]:
    """Yield one warning that contains each distinct list, if a job reads any of the variables from GitHub."""
    ordered = sorted(dict.fromkeys(variables), key=attrgetter("location"))
    headings_by_toml: dict[str, list[str]] = {}
    uses_github_environment = False
    for file, in_file in groupby(ordered, attrgetter("location.file")):
        workflow = _parse(tree.read(file) or b"")
        name_by_job = {job: name for name, job in _fields(workflow, "jobs").items()}
        # A reusable workflow declares the secrets that its caller passes, and their real names are not in this file.
        caller_secrets = {name.lower() for name in _fields(workflow, "on", "workflow_call", "secrets")}
        for job, group in _split_by_job(list(in_file), jobs=list(name_by_job)):
            if toml := "".join(_toml_lists(group, caller_secrets)):
                description = _describe_job(name_by_job[job], job) if job else ""
                headings_by_toml.setdefault(toml, []).append(f"{group[0].location}{description}")
                uses_github_environment |= "environment" in _fields(job)
    if text := _with_headings(headings_by_toml):
        notes = [_ENVIRONMENT_NOTE] if uses_github_environment else []
        problem = f"nyl's jobs lack these values from GitHub:{textwrap.indent(text, '  ')}"
        yield AdoptionProblem("\n".join([problem, *notes, _REPRINT_NOTE]), _FIX)


def _with_headings(headings_by_toml: Mapping[str, Sequence[str]]) -> str:
    """Put a comment above each list for every job that has it. The result starts with a newline."""
    text = ""
    for toml, headings in headings_by_toml.items():
        for heading in dict.fromkeys(headings):
            on_one_line = " ".join(heading.split())
            text += f"\n# {on_one_line}"
        text += toml
    return text


def _describe_job(name: str, job: yaml.Node) -> str:
    environment = _fields(job, "environment").get("name") or _fields(job).get("environment")
    if isinstance(environment, yaml.ScalarNode):
        return f", job {name}, environment: {environment.value}"
    return f", job {name}"


def _split_by_job(
    variables: list[JobVariable], jobs: Sequence[yaml.Node]
) -> Iterator[tuple[yaml.Node | None, list[JobVariable]]]:
    """Yield the variables of each list with their job. The job is None in a file without jobs, such as an action."""
    if not jobs:
        yield from ((None, group) for group in _split_by_variable(variables))
        return
    for job, in_job in _variables_by_block(variables, jobs).items():
        for group in _split_by_step(in_job, job):
            yield job, group


def _variables_by_block(
    variables: Sequence[JobVariable], blocks: Sequence[yaml.Node]
) -> dict[yaml.Node, list[JobVariable]]:
    """Return the variables of each job or step: its own, and those that it inherits, as from a workflow's `env`."""
    own_by_block = {block: [each for each in variables if each.location.line in _lines(block)] for block in blocks}
    inherited = [each for each in variables if not any(each in own for own in own_by_block.values())]
    by_block: dict[yaml.Node, list[JobVariable]] = {}
    for block, own in own_by_block.items():
        overridden = {each.exported_name for each in own}
        by_block[block] = [*own, *(each for each in inherited if each.exported_name not in overridden)]
    return by_block


def _split_by_step(variables: list[JobVariable], block: yaml.Node) -> Iterator[list[JobVariable]]:
    """Yield the variables of a job or step as one group, or as smaller groups if they conflict."""
    if not _conflicting_names(variables):
        yield variables
    elif steps := _steps(block):
        # One job may deploy dev and then prod. Each step gets a list, so that their secrets are not mixed.
        for step, in_step in _variables_by_block(variables, steps).items():
            yield from _split_by_step(in_step, step)
    else:
        yield from _split_by_variable(variables)


def _split_by_variable(variables: Sequence[JobVariable]) -> Iterator[list[JobVariable]]:
    """Yield the variables without a conflict as one group, and each other variable as a group of its own."""
    conflicting = _conflicting_names(variables)
    yield [each for each in variables if each.exported_name not in conflicting]
    yield from ([each] for each in variables if each.exported_name in conflicting)


def _conflicting_names(variables: Sequence[JobVariable]) -> set[str]:
    """Return the names that are set from several sources. GitHub ignores the case of a source's name."""
    sources = {(each.exported_name, each.source.lower()) for each in variables if each.source}
    counts = Counter(name for name, _ in sources)
    return {name for name, count in counts.items() if count > 1}


def _parse(workflow: bytes) -> yaml.Node | None:
    """Return a file's YAML nodes, or None if it is not valid YAML. Its variables are then listed without jobs."""
    try:
        # Without a final newline, `_lines` would omit the last line of the last block.
        node: yaml.Node | None = yaml.compose(workflow + b"\n", Loader=yaml.BaseLoader)
    except yaml.YAMLError, RecursionError:
        return None
    return node


def _fields(node: yaml.Node | None, *path: str) -> dict[str, yaml.Node]:
    """Return the fields of the mapping at a path, if it exists."""
    for field in path:
        node = _fields(node).get(field)
    entries = node.value if isinstance(node, yaml.MappingNode) else ()
    return {key.value: value for key, value in entries if isinstance(key, yaml.ScalarNode)}


def _steps(job: yaml.Node) -> list[yaml.Node]:
    steps = _fields(job).get("steps")
    return steps.value if isinstance(steps, yaml.SequenceNode) else []


def _lines(node: yaml.Node) -> range:
    """Return a node's line numbers, which start at 1, whereas those of YAML's marks start at 0."""
    # The end mark of `{...}` or `[...]` is on its last line, but that of an indented node is on the next node's line.
    is_flow = isinstance(node, yaml.CollectionNode) and node.flow_style
    last = node.end_mark.line + 1 if is_flow else node.end_mark.line
    return range(node.start_mark.line + 1, last + 1)


def _toml_lists(variables: Sequence[JobVariable], caller_secrets: Collection[str]) -> Iterator[str]:
    """Yield `secrets = [...]` and `variables = [...]`, each after a newline."""
    # `is_listable` is false for a name that [github] does not accept.
    sources = {each.exported_name: each.source for each in variables if each.source and each.is_listable}
    for context, key in _KEY_BY_CONTEXT.items():
        entries = [
            f"  {_entry(name, source, caller_secrets)}\n"
            for name, source in sorted(sources.items())
            if source.startswith(f"{context}.")
        ]
        if entries:
            yield f"\n{key} = [\n{''.join(entries)}]"


def _entry(name: str, source: str, caller_secrets: Collection[str]) -> str:
    """Return a list's line, such as `"TF_VAR_analyst=ANALYST",`. `caller_secrets` are in lower case."""
    context, _, name_on_github = source.partition(".")
    if context == "secrets" and name_on_github.lower() in caller_secrets:
        # nyl.toml rejects the placeholder, so it cannot be overlooked.
        return f'"{name}=<the secret that the caller passes as {name_on_github}>",'
    return f'"{name}",' if name.upper() == name_on_github.upper() else f'"{name}={name_on_github}",'
