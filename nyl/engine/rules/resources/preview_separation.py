"""Decide whether a Command without claims has separate resources in a preview.

Suppose that `staging` and the preview `pr-7` both run the Command `db`. Its teardown shows what the preview would
overwrite and delete:

| `teardown` | Separate? |
| --- | --- |
| `dropdb shop-pr-7`, or `dropdb $DB` with that value in `env` | yes, by the preview's name |
| `dropdb shop-$NYL_ENVIRONMENT`, if `command` uses the name too | yes, by the preview's name |
| `dropdb $(jq .id $NYL_RECEIPT)`, or an argument from `fromUnit` | yes, by an output |
| `dropdb shop`, even if `env` has another size in the preview | no |
| `echo removing pr-7; dropdb shop` | no, because a message selects nothing; see `selecting_text.py` |

`nyl preview up` refuses a Command that is not separate, and a removal skips its teardown.
"""

import re
from collections.abc import Mapping
from functools import cached_property
from typing import Any

from msgspec import Struct

from nyl.engine.rules.resources.attempts import teardown_inputs
from nyl.engine.rules.resources.selecting_text import selecting_text, written_files
from nyl.engine.rules.resources.twins import strings, teardown_text
from nyl.state.model.documents import Data

_EFFECT_IN_MESSAGE = re.compile(r">(?!&)|\$\(|`")
"""A redirection to a file or a command substitution, as in `echo > shop.conf` or `echo $(dropdb shop)`."""


class Steps(Struct, frozen=True, dict=True):
    """A Command's spec, whose references may be unresolved, and the relevant lines of its files."""

    spec: Data
    command_lines: tuple[str, ...] = ()
    """The lines that may read a variable, from the files that `command` uses, such as `./up.sh`."""
    teardown_lines: tuple[str, ...] = ()
    """The same for `teardown`."""

    def teardown_reads(self, variable: str) -> bool:
        """Return whether the teardown uses a variable, in its spec or its files, for more than a log message."""
        return re.search(rf"\b{re.escape(variable)}\b", self._teardown_text) is not None

    def both_read(self, variable: str) -> bool:
        """Return whether both `command` and `teardown` use a variable, in the spec or in their files."""
        return variable in self.command_text and self.teardown_reads(variable)

    @property
    def teardown_arguments(self) -> list[Any]:
        """The values from which the teardown can select a resource: its step, its directory and what it reads."""
        spec = self.spec
        variables = (spec.get("env") or {}).get("values") or {}
        # NYL_INPUTS points to the file in which the step receives the unit's `values`.
        content_by_variable = {**variables, "NYL_INPUTS": spec.get("values")}
        read = [content for variable, content in content_by_variable.items() if self.teardown_reads(variable)]
        return [spec.get("teardown"), spec.get("workingDir"), *read]

    @cached_property
    def command_text(self) -> str:
        """The text from which `command` can select a resource, in the spec or in its files."""
        inputs = [self.spec.get(field) for field in ("command", "values", "env")]
        scripts = [*strings(inputs), *self.command_lines]
        # `echo 1 > db/$NYL_ENVIRONMENT` creates a resource, whereas a teardown would only write a log in that way.
        return "\n".join([selecting_text(scripts), *written_files(scripts)])

    @cached_property
    def _teardown_text(self) -> str:
        return selecting_text([*strings(teardown_inputs(self.spec)), *self.teardown_lines])


def is_separate(steps: Steps, preview: str) -> bool:
    """Return whether a teardown deletes only the preview's own resources, or none."""
    if deletes_nothing(steps) or selects_by_variable(steps, preview):
        return True
    return selects_by_name(steps, preview) or selects_by_output(steps, preview) or selects_by_receipt(steps)


def deletes_nothing(steps: Steps) -> bool:
    """Return whether a teardown is only `true`, or only prints a message."""
    teardown = steps.spec.get("teardown")
    if any(_EFFECT_IN_MESSAGE.search(text) for text in strings(teardown)):
        return False
    return set(teardown_text({"teardown": teardown}).split()) <= {"true"}


def selects_by_variable(steps: Steps, preview: str) -> bool:
    """Return whether a teardown reads NYL_ENVIRONMENT, and `command` uses that variable or the preview's name."""
    if steps.both_read("NYL_ENVIRONMENT"):
        return True
    return steps.teardown_reads("NYL_ENVIRONMENT") and has_name(steps.command_text, preview)


def selects_by_name(steps: Steps, preview: str) -> bool:
    """Return whether the preview's name is in the teardown, or in a value that it reads."""
    return has_name(selecting_text(strings(steps.teardown_arguments)), preview)


def selects_by_output(steps: Steps, preview: str) -> bool:
    """Return whether a teardown reads an output of another unit of the preview. `steps` must be unresolved."""
    return _refers_to(steps.teardown_arguments, preview)


def selects_by_receipt(steps: Steps) -> bool:
    """Return whether a teardown reads the outputs of its own `command`."""
    return bool(steps.spec.get("outputs")) and steps.teardown_reads("NYL_RECEIPT")


def has_name(text: str, preview: str) -> bool:
    """Return whether a text contains a preview's whole name: `shop-pr-7` has `pr-7`, but `shop-pr-70` does not."""
    # Databases and storage accounts forbid hyphens, so `pr-7` also appears as `pr_7` or `pr7`.
    name = r"[\W_]?".join(map(re.escape, preview.split("-")))
    return re.search(rf"(?<![a-z0-9]){name}(?![a-z0-9])", text, re.IGNORECASE) is not None


def _refers_to(value: Any, environment: str) -> bool:
    if isinstance(value, list | tuple):
        return any(_refers_to(item, environment) for item in value)
    if not isinstance(value, Mapping):
        return False
    if isinstance(value.get("fromUnit"), Mapping):
        return bool(value["fromUnit"].get("environment", environment) == environment)
    return _refers_to(list(value.values()), environment)
