"""Write the file of a unit that `nyl discover` proposes, as one YAML template for all of its environments.

A *proposal* (`ProposedUnit`) is the unit's spec for one or more environments. `unit_yaml` writes the file, and calls
`fields_yaml` to merge the proposals field by field:

* A value that is the same in all environments is written as it is.
* The paths `envs/dev` and `envs/prod` become `envs/{{ environment.metadata.name }}`.
* Any other field gets one Jinja branch per value, as in
  `size: '{% if environment.metadata.name in ["dev"] %}small{% else %}large{% endif %}'`.

An environment that is added later takes the `else` branch, and must not get the path, files or workspace of `prod` that
way. For those fields, the `else` branch is therefore a *fallback*, a safe value that `fallbacks.py` chooses.
"""

import json
import re
import textwrap
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from nyl.adoption.terraform.fallbacks import as_template, fallback
from nyl.adoption.terraform.fallbacks import exceptions as values_not_produced_by
from nyl.adoption.terraform.review import AdoptionProblem
from nyl.adoption.terraform.units import ProposedUnit, TargetEnvironments, address
from nyl.core.yaml.io import dump
from nyl.project.resources import UNITS

_CONDITION = r'environment\.metadata\.name in (\["[a-z0-9-]+"(?:, "[a-z0-9-]+")*\])'
_QUOTED_CONDITION = r"'\{\{ \(" + _CONDITION + r"\) \| native \}\}'"
"""Matches `'{{ (environment.metadata.name in ["dev"]) | native }}'`."""
_BARE_CONDITION = r"\{\{ " + _CONDITION + r" \}\}"
"""Matches `{{ environment.metadata.name in ["dev"] }}`, which earlier releases wrote."""
_ENABLED = re.compile(f"(?m)^  enabled: (?:{_QUOTED_CONDITION}|{_BARE_CONDITION})")
_WORD = re.compile(r"(?:`[^`]*`|\S)+")
"""Text in backticks counts as one word, so that it can be pasted."""
_COMMENT_WIDTH = 118
_ANY_OTHER = "*"
"""The key of a fallback among the environments' names. It is added last, so that it becomes the `else` branch."""


def unit_yaml(unit: ProposedUnit, placement: TargetEnvironments, *others: ProposedUnit) -> str:
    """Return a unit's file. `unit` is its first proposal, and `others` are those for further environments.

    `placement` says where the unit runs. Its labels go into `metadata`. If `placement.restricted_to` names an
    environment, the unit is *restricted*: it also gets a `spec.enabled` that lists environments by name.

    The problems that a person must review become comments before `spec`, where they are not templated.
    """
    proposals = (unit, *others)
    metadata = {"name": unit.name, **({"labels": dict(placement.labels)} if placement.labels else {})}
    text = "".join(f"# {_printable(line)}\n" for line in _comments(proposals))
    text += dump({"apiVersion": UNITS, "kind": unit.kind, "metadata": metadata}) + "spec:\n"
    specs = {_first_environment(each): _spec(each) for each in proposals}
    # A unit that is not restricted has one spec, which is already meant for every environment.
    text += fields_yaml(specs, adds_fallbacks=bool(placement.restricted_to))
    if placement.restricted_to is not None:
        return text + _enabled_line(proposals)
    return text if unit.enabled else f"{text}  enabled: false  # Remove this line after the review.\n"


def _enabled_line(proposals: Sequence[ProposedUnit]) -> str:
    """Enable the environments that `nyl discover` selected, as with `-e`. Omit those that need a review first."""
    selected = [each for each in proposals if each.is_requested]
    is_enabled_in = {environment: each.enabled for each in selected for environment in each.instances}
    enabled = [name for name in is_enabled_in if is_enabled_in[name]]
    disabled = [name for name in is_enabled_in if not is_enabled_in[name]]
    if not enabled:
        never = _typed_template(f"false and {_is_in(disabled)}")
        return f"  enabled: {never}  # Remove `false and` after the review.\n"
    waiting = ", ".join(f'"{name}"' for name in disabled)
    comment = f"  # Add {waiting} after the review." if waiting else ""
    return f"  enabled: {_typed_template(_is_in(enabled))}{comment}\n"


def _first_environment(proposal: ProposedUnit) -> str:
    """Return the name that stands for a proposal's environments (the keys of `instances`), which share one spec."""
    return next(iter(proposal.instances))


def enabled_environments(text: str) -> list[str] | None:
    """Return the environments in a file's `enabled` line, or None unless exactly one line has the generated form."""
    lists = [quoted or bare for quoted, bare in _ENABLED.findall(text)]
    return list(json.loads(lists[0])) if len(lists) == 1 else None


def with_enabled_environment(text: str, environment: str) -> str:
    """Add an environment to a file's `enabled` line."""
    names = sorted({*(enabled_environments(text) or ()), environment})
    return _ENABLED.sub(f"  enabled: {_typed_template(_is_in(names))}", text)


def _comments(proposals: Sequence[ProposedUnit]) -> Iterator[str]:
    affected: dict[AdoptionProblem, list[str]] = defaultdict(list)
    for proposal in proposals:
        for review in proposal.reviews:
            affected[review].append(_first_environment(proposal))
    for review, environments in affected.items():
        where = f" ({', '.join(environments)})" if len(environments) < len(proposals) else ""
        summary, *details = review.problem.splitlines()
        yield from _wrapped(f"Review{where}: {summary}", "")
        for line in (*details, f"fix: {review.fix}"):
            yield from _wrapped(line, "  ")


def _wrapped(text: str, indent: str) -> list[str]:
    first, *words = _WORD.findall(text) or [""]
    lines = [indent + first]
    for word in words:
        if len(lines[-1]) + len(word) < _COMMENT_WIDTH:
            lines[-1] += f" {word}"
        else:
            lines.append(f"    {word}")
    return lines


def _printable(text: str) -> str:
    """Escape the characters of a file name or message that would end a YAML comment or make it invalid."""
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in " ".join(text.splitlines()))


def _spec(proposal: ProposedUnit) -> dict[str, Any]:
    # `dependsOn` gets only `proposal.after`, the producers that merely run first. Those whose state the unit reads
    # are omitted, because every run finds them in the remote states and Terragrunt's dependencies.
    entries = list(map(_dependency, proposal.after))
    spec = {field: value for field, value in proposal.spec.items() if value is not None}
    return {**spec, **({"dependsOn": entries} if entries else {})}


def _dependency(producer: str) -> dict[str, Any]:
    target = address(producer)
    return {"unit": target.unit, **({"environment": target.environment} if target.environment else {})}


def fields_yaml(mappings: Mapping[str, Mapping[str, Any]], prefix: str = "", *, adds_fallbacks: bool = True) -> str:
    """Return one indented template that renders to each environment's mapping.

    `prefix` is the mappings' path in the spec, such as `source.`. A field's path decides whether it needs a fallback.
    """
    text = ""
    for field in dict.fromkeys(field for mapping in mappings.values() for field in mapping):
        values = {name: mapping[field] for name, mapping in mappings.items() if field in mapping}
        if adds_fallbacks and (fallback_value := fallback(prefix + field, values)):
            lines = _field_with_fallback(field, values, fallback_value)
        else:
            lines = _unbranched_field(field, values) or _branched_field(field, values, prefix, adds_fallbacks)
        is_in_all_environments = len(values) == len(mappings)
        text += lines if is_in_all_environments else f"# {{% if {_is_in(list(values))} %}}\n{lines}# {{% endif %}}\n"
    return textwrap.indent(text, "  ")


def _field_with_fallback(field: str, values: Mapping[str, Any], fallback_value: Any) -> str:
    """Return a field whose last branch is the fallback, a value such as `envs/{{ environment.metadata.name }}`."""
    if isinstance(fallback_value, str) and not all(map(_is_inline, values.values())):
        # A value such as " a" cannot stand between Jinja tags, so the field gets the expression `" a" if ... else "b"`.
        # Jinja does not render the fallback's `{{ ... }}` inside those quotes, so every environment needs a branch.
        own_branches = values
    else:
        # `envs/dev` needs no branch for `dev`, because the fallback renders to it.
        own_branches = values_not_produced_by(fallback_value, values)
    if not own_branches:
        return _plain_field(field, fallback_value)
    return _branched_field(field, {**own_branches, _ANY_OTHER: fallback_value}, prefix="", adds_fallbacks=False)


def _unbranched_field(field: str, values: Mapping[str, Any]) -> str | None:
    """Return a field whose values are equal, or differ only in the environment's name. Otherwise, return None."""
    first = next(iter(values.values()))
    if all(value == first for value in values.values()):
        return _plain_field(field, first)
    for environment, value in values.items():
        with_name_placeholder = as_template(value, environment)
        if not values_not_produced_by(with_name_placeholder, values):
            return _plain_field(field, with_name_placeholder)
    return None


def _branched_field(field: str, values: Mapping[str, Any], prefix: str, adds_fallbacks: bool) -> str:
    """Place the branches inside the field, because a repeated key would be invalid YAML before templating.

    `prefix` and `adds_fallbacks` are only passed on to `fields_yaml`, for values that are mappings.
    """
    key = dump({field: 0}).removesuffix(" 0\n")  # `field:`, in quotes if YAML needs them
    # In mappings, each nested field has its own branches.
    if all(value and isinstance(value, Mapping) for value in values.values()):
        nested = fields_yaml(values, f"{prefix}{field}.", adds_fallbacks=adds_fallbacks)
        return f"{key}\n{nested}"
    # The items of lists are between comment lines, such as `# {% if ... %}` and `# {% else %}`.
    if all(value and isinstance(value, list) for value in values.values()):
        items = {name: dump(value) for name, value in values.items()}
        return f"{key}\n" + _branches(items, tag_start="# {% ", tag_end=" %}\n")
    # Plain strings become `'{% if ... %}small{% else %}large{% endif %}'`.
    if all(map(_is_inline, values.values())):
        inline_branches = _branches(values, tag_start="{% ", tag_end=" %}")
        return f"{key} {_quoted_template(inline_branches)}\n"
    # Anything else becomes `'{{ (1 if ... else 3) | native }}'`, which keeps the value's type.
    literals = {name: _literal(value) for name, value in values.items()}
    *conditional, (else_literal, _) = _grouped(literals)
    choices = "".join(f"{literal} if {_is_in(names)} else " for literal, names in conditional)
    return f"{key} {_typed_template(choices + else_literal)}\n"


def _branches(texts: Mapping[str, str], tag_start: str, tag_end: str) -> str:
    # The last branch has no condition, because a unit must also be valid where it is disabled.
    *conditional, (else_branch, _) = _grouped(texts)
    text = ""
    for index, (branch, environments) in enumerate(conditional):
        keyword = "elif" if index else "if"
        text += f"{tag_start}{keyword} {_is_in(environments)}{tag_end}{branch}"
    return f"{text}{tag_start}else{tag_end}{else_branch}{tag_start}endif{tag_end}"


def _grouped(texts: Mapping[str, str]) -> list[tuple[str, list[str]]]:
    """Return each distinct text with its environments, in the order in which the texts first appear."""
    groups: dict[str, list[str]] = defaultdict(list)
    for name, text in texts.items():
        groups[text].append(name)
    return list(groups.items())


def _is_inline(value: Any) -> bool:
    """Return whether a value is a string that can be written between Jinja tags as it is."""
    return isinstance(value, str) and value.isprintable() and value == value.strip() and not value.endswith("{")


def _literal(value: Any) -> str:
    """Return a Jinja literal without single quotes. A mapping ends in ` }`, so nested ones never end in `}}`."""
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{_literal(key)}: {_literal(item)}" for key, item in value.items()) + " }"
    if isinstance(value, list):
        return f"[{', '.join(map(_literal, value))}]"
    return "none" if value is None else json.dumps(value, ensure_ascii=False).replace("'", "\\u0027")


def _plain_field(field: str, value: Any) -> str:
    # The workspace can be a template from --workspace. `dump` could escape its quotes, which would break its tags.
    if field == "workspace" and _is_inline(value):
        return f"workspace: {_quoted_template(value)}\n"
    return dump({field: value})


def _quoted_template(text: str) -> str:
    # Jinja runs before the YAML parser, so `{{ x['a'] }}` must not become `{{ x[''a''] }}`. A block needs no escapes.
    return f">-\n  {text}" if "'" in text else f"'{text}'"


def _typed_template(expression: str) -> str:
    return f"'{{{{ ({expression}) | native }}}}'"


def _is_in(environments: Sequence[str]) -> str:
    return f"environment.metadata.name in {json.dumps(environments)}"
