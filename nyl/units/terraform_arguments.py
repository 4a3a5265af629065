"""Parse the options that a variable such as `TF_CLI_ARGS_plan="-target=db"` adds to Terraform's command line."""

import re
import shlex
from collections.abc import Iterator

PARTIAL = ("target", "target-file", "exclude", "exclude-file", "refresh-only", "invoke")
"""The Terraform options with which a plan leaves out part of the configuration."""
SCOPE = (*PARTIAL, "replace", "destroy")
"""The Terraform options that select a plan's changes. `apply` accepts them with a saved plan, but ignores them."""
STOPPING = (*SCOPE, "var", "var-file", "state", "backend-config", "from-module")
"""nyl refuses to run a Terraform unit if `TF_CLI_ARGS` has one of these options, but is not passed to the unit.

If it ran without the option, Terraform would make other changes than the user intended, or use another state.
"""
_BOOLEAN_OPTIONS = ("refresh-only", "destroy", "allow-deferral", "refresh", "upgrade", "migrate-state")
_FALSE_VALUES = ("0", "f", "false")


def options_in(arguments: str) -> dict[str, bool]:
    """Return the options in a `TF_CLI_ARGS` variable, and whether each is enabled.

    For example, `-target=db -refresh=false` returns `{"target": True, "refresh": False}`.
    """
    options = {}
    for word in _split(arguments):
        if match := re.fullmatch(r"--?([\w-]+)(?:=(.*))?", word, re.DOTALL):
            name, value = match.groups(default="")
            is_disabled = name in _BOOLEAN_OPTIONS and value.lower() in _FALSE_VALUES
            options[name] = not is_disabled
    return options


def option_values(arguments: str, option: str) -> Iterator[str]:
    """Yield an option's values in a `TF_CLI_ARGS` variable, whether written as `-var=a=b` or `-var a=b`."""
    words = iter(_split(arguments))
    for word in words:
        name, has_value, value = word.partition("=")
        if name in (f"-{option}", f"--{option}"):
            yield value if has_value else next(words, "")


def _split(text: str) -> list[str]:
    try:
        return shlex.split(text)
    except ValueError:  # the tool reports the unbalanced quote
        return text.split()
