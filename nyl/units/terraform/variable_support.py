"""Tell which commands accept variables. For example, `tofu state mv` accepts `-var-file` only since OpenTofu 1.8."""

import re
from collections.abc import Callable, Iterable

from nyl.units.terraform.tool_version import release

_CONST_ATTRIBUTE = re.compile(rb'\bconst"?\s*[=:]')
"""Matches `const = true`, or `"const": true` in JSON, with which Terraform evaluates a variable while loading."""
_ALWAYS_ACCEPT_VAR_FILE = ("init", "plan", "apply", "destroy", "refresh", "import", "console")
_COMMANDS_LOADING_MODULE = (
    *("get", "graph", "show", "taint", "test", "validate", "providers", "providers lock", "providers mirror"),
    *("providers schema", "state mv", "state pull", "state push", "state replace-provider", "state rm"),
)
_COMMANDS_LOADING_BACKEND = (
    *("force-unlock", "output", "untaint", "state list", "state show"),
    *("workspace delete", "workspace list", "workspace new", "workspace select"),
)
_ACCEPT_VAR_FILE_SINCE = {
    "terraform": dict.fromkeys((*_COMMANDS_LOADING_MODULE, "modules", "query"), (1, 15)),
    "tofu": dict.fromkeys((*_COMMANDS_LOADING_MODULE, *_COMMANDS_LOADING_BACKEND), (1, 8)),
}
"""The first version in which each of the other commands accepts `-var-file`. Earlier versions reject it.

OpenTofu 1.8 and Terraform 1.15 evaluate variables while they load a module (in module sources and, for OpenTofu, in the
backend and encryption blocks), so most commands need the option.
"""
_EPHEMERAL_SINCE = {"terraform": (1, 10), "tofu": (1, 11)}


def var_command(
    program: str, arguments: tuple[str, ...], texts: Iterable[bytes], version: Callable[[], str]
) -> tuple[str, ...]:
    """Return the command in `arguments`, such as `("state", "mv")`, if it accepts and needs `-var-file`, or `()`.

    `texts` are the root module's files. `version` may start a process, so it is only called when needed.
    """
    # Terraform needs variables to load a module only if one of them is `const`.
    evaluates_early = program == "tofu" or any(_CONST_ATTRIBUTE.search(text) for text in texts)
    since = _ACCEPT_VAR_FILE_SINCE[program] if evaluates_early else {}
    for words in (arguments[:2], arguments[:1]):
        command = " ".join(words)
        if command in _ALWAYS_ACCEPT_VAR_FILE or (command in since and release(version()) >= since[command]):
            return words
    return ()


def may_hold_ephemeral_variables(program: str, version: str, texts: Iterable[bytes]) -> bool:
    """Return whether the module may declare ephemeral variables, which must be passed to `apply` again.

    The JSON plan does not identify them and reports their defaults as values. Versions that support them accept all
    variables again and compare them with the plan; older versions accept none.
    """
    return release(version) >= _EPHEMERAL_SINCE[program] and any(b"ephemeral" in text for text in texts)
