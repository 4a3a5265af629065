"""Write the spec of a new environment without the settings that identify another environment's resources.

A setting is copied only if several environments have it and all agree. A single environment is no evidence that a
value can be shared: its `database` may be the one in production.
"""

from collections.abc import Mapping, Sequence
from textwrap import indent
from typing import Any

from msgspec import Struct

from nyl.core.canonical import canonical_json
from nyl.core.yaml.io import dump
from nyl.project.loading.discovery import Project

_SELECTOR = "spec.unitSelector"
_INDENT = "  "
_Values = Mapping[str, Any]


class SpecText(Struct, frozen=True):
    """YAML text, with the names of the fields that it copies and of those that the user has to set."""

    text: str
    copied: tuple[str, ...] = ()
    unset: tuple[str, ...] = ()


def new_environment_spec(project: Project, name: str) -> SpecText:
    """Return the `spec` field for a new environment."""
    environments = [project.declared[each] for each in sorted(project.declared)]
    selector = _selector([each.match_labels for each in environments], name)
    # Values that only come from an EnvironmentGroup stay there.
    own = [project.resource_value(each.location).get("spec", {}).get("values", {}) for each in environments]
    values = shared_values(own, [each.values for each in environments])
    return _nested("spec", [selector, values])


def shared_values(own: Sequence[_Values], effective: Sequence[_Values]) -> SpecText:
    """Return the `values` field. For each environment, `own` has the values in its file, and `effective` all values."""
    if not any(own):
        return SpecText("values: {}\n")
    values = _mapping("values", "spec.values", own, effective)
    hint = "# Uncomment and set the values that are specific to this environment.\n" if values.unset else ""
    return SpecText(hint + values.text, values.copied, values.unset)


def _selector(selectors: Sequence[Mapping[str, str]], name: str) -> SpecText:
    """An empty selector matches the units of every environment, so a label that is not copied gets the new name."""
    keys = dict.fromkeys(key for selector in selectors for key in selector)
    if not keys:
        return SpecText("unitSelector: {}\n")
    shared = {key: selectors[0][key] for key in keys if _all_agree(selectors, key)}
    text = dump({"unitSelector": {"matchLabels": {key: shared.get(key, name) for key in keys}}})
    if shared.keys() == keys.keys():
        return SpecText(text, copied=(_SELECTOR,))
    return SpecText(f"# Add these labels to this environment's units, or change them.\n{text}", unset=(_SELECTOR,))


def _mapping(key: str, field: str, own: Sequence[_Values], effective: Sequence[_Values]) -> SpecText:
    names = dict.fromkeys(name for values in own for name in values)
    return _nested(key, [_value(name, f"{field}.{name}", own, effective) for name in names])


def _value(key: str, field: str, own: Sequence[_Values], effective: Sequence[_Values]) -> SpecText:
    if _all_agree(effective, key):
        return SpecText(dump({key: effective[0][key]}), copied=(field,))
    declared = [values[key] for values in own if key in values]
    if any(declared) and all(isinstance(value, Mapping) for value in declared):
        return _mapping(key, field, declared, [_as_mapping(values.get(key)) for values in effective])
    return SpecText(_commented(_key_line(key)), unset=(field,))


def _nested(key: str, children: Sequence[SpecText]) -> SpecText:
    """Put fields under a key. If they are all comments, the key is one too, because its value would be null."""
    body = "".join(child.text for child in children)
    has_value = any(not line.lstrip().startswith("#") for line in body.splitlines())
    heading = _key_line(key) if has_value else _commented(_key_line(key))
    copied = tuple(field for child in children for field in child.copied)
    unset = tuple(field for child in children for field in child.unset)
    return SpecText(heading + indent(body, _INDENT), copied, unset)


def _all_agree(mappings: Sequence[_Values], key: str) -> bool:
    if len(mappings) < 2 or any(key not in mapping for mapping in mappings):
        return False
    return len({canonical_json(mapping[key]) for mapping in mappings}) == 1


def _as_mapping(value: Any) -> _Values:
    return value if isinstance(value, Mapping) else {}


def _key_line(key: str) -> str:
    return dump({key: None}).removesuffix(" null\n") + "\n"


def _commented(text: str) -> str:
    return indent(text, "# ")
