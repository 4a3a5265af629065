"""Decide whether a JSON plan shows a value unmasked. This module does no I/O.

Suppose that a module passes `var.size` to a disk, and `var.login` to a database's `password`, which the provider marks
as sensitive. Neither variable is declared as sensitive, but the plan shows only the first one.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.secret_forms import SHORTEST_MASKED
from nyl.units.terraform.sensitive import assignments, marked_parts

_METADATA = re.compile(r"(^|_)(tags|tags_all|labels|annotations)$")
_INDEX = re.compile(r"\[\d+\]")
_BOOLEANS = ("true", "false")


def is_metadata(attribute: str) -> bool:
    """Return whether an attribute has tags or labels. They often name the commit, and must not run every unit."""
    return bool(_METADATA.search(attribute))


class ShownValues(Struct, frozen=True):
    """The strings and numbers in a plan's resources and outputs, as text."""

    planned: frozenset[str]
    """The new values outside tags and labels, with each resource's `count` and `for_each` keys."""
    sensitive: frozenset[str]
    mask: Callable[[str], str]
    """Hides what nyl masks although the plan does not mark it, such as the password in a remote state."""

    @classmethod
    def of(cls, plan: Mapping[str, Any], mask: Callable[[str], str]) -> ShownValues:
        """Read the output of `show -json`."""
        resources = [each for each in plan.get("resource_changes", ()) if each["change"].get("after") is not None]
        changes = [*(each["change"] for each in resources), *plan.get("output_changes", {}).values()]
        planned = [[change.get("after") for change in changes], list(_instances(resources))]
        sensitive = [list(marked_parts(change.get("after"), change.get("after_sensitive"))) for change in changes]
        declared = plan.get("configuration", {}).get("root_module", {}).get("variables", {})
        variables = plan.get("variables", {})
        sensitive += [[variables[name]] for name in variables if declared.get(name, {}).get("sensitive")]
        return cls(frozenset(_texts(planned, skips_metadata=True)), frozenset(_texts(sensitive)), mask)

    def shows(self, text: str) -> bool:
        """Return whether the plan shows an environment variable's value, or each member of its list or map."""
        is_collection = text.lstrip().startswith(("[", "{"))
        parsed = assignments("value", f"value = {text}".encode(errors="replace")) if is_collection else {}
        return all(map(self._shows_member, _texts(parsed.get("value", text))))

    def _shows_member(self, text: str) -> bool:
        # A short value such as `3` occurs in most secrets by chance.
        is_part_of_secret = len(text) >= SHORTEST_MASKED and any(text in each for each in self.sensitive)
        if text in self.sensitive or is_part_of_secret or self.mask(text) != text:
            return False
        # The plan shows a switch by what it creates.
        if text in _BOOLEANS or text in self.planned:
            return True
        whole_word = re.compile(rf"(?<![^\W_]){re.escape(text)}(?![^\W_])")
        return any(whole_word.search(self.mask(value)) for value in self.planned if text in value)


def _instances(resources: list[Mapping[str, Any]]) -> Iterator[Any]:
    """Yield the values that the addresses show: 2 for `disk[0]` and `disk[1]`, and the key of `disk["logs"]`."""
    yield 0  # the `count` of a resource that the plan does not list
    yield from Counter(_INDEX.sub("", each["address"]) for each in resources).values()
    for each in resources:
        yield from re.findall(r'\["(.*?)"\]', each["address"])


def _texts(value: Any, *, skips_metadata: bool = False) -> Iterator[str]:
    if isinstance(value, dict):
        value = [member for name, member in value.items() if not (skips_metadata and is_metadata(name))]
    if isinstance(value, list):
        for member in value:
            yield from _texts(member, skips_metadata=skips_metadata)
    elif isinstance(value, bool):
        yield str(value).lower()
    elif value is not None:
        yield str(value)
