"""Extend click's shell completion to options that are written as `--option=value`."""

import re
from itertools import pairwise

from click.shell_completion import (
    BashComplete,
    CompletionItem,
    FishComplete,
    ShellComplete,
    ZshComplete,
    add_completion_class,
)

_OPTION_PREFIX = re.compile(r"--[^=]+=")


class _Bash(BashComplete):
    def get_completion_args(self) -> tuple[list[str], str]:
        """Drop the `=` after an option, which bash passes as a separate word."""
        words, incomplete = super().get_completion_args()
        kept = [word for previous, word in pairwise(["", *words]) if not (word == "=" and previous.startswith("--"))]
        return kept, incomplete


class _WholeWord(ShellComplete):
    """For shells that replace the whole word, so that a value must repeat its option."""

    def get_completions(self, args: list[str], incomplete: str) -> list[CompletionItem]:
        items = super().get_completions(args, incomplete)
        option = _OPTION_PREFIX.match(incomplete)
        if option is None:
            return items
        return [CompletionItem(option[0] + item.value, help=item.help) for item in items if item.type == "plain"]


class _Zsh(_WholeWord, ZshComplete):
    pass


class _Fish(_WholeWord, FishComplete):
    pass


def register_shells() -> None:
    """Replace click's classes for bash, zsh and fish."""
    add_completion_class(_Bash)
    add_completion_class(_Zsh)
    add_completion_class(_Fish)
