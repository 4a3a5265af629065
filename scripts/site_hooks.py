"""Hooks for `mkdocs`, which serves only the files in docs/."""

import re

from pygments.lexers.shell import BashSessionLexer  # type: ignore[import-untyped]

_EXAMPLE_LINK = re.compile(r"\[([^]]+)\]\((?:\.\./)+examples/[^)]*\)")


def on_pre_build(**_context: object) -> None:
    """Treat only `$ ` as a prompt. Pygments also accepts `#`, so the copy button would copy Terraform's output."""
    BashSessionLexer._ps1rgx = re.compile(r"^(\$ )(.*\n?)")


def on_page_markdown(markdown: str, **_context: object) -> str:
    """Replace the links to examples/, which work only on a Git host."""
    return _EXAMPLE_LINK.sub(r"\1 in nyl's repository", markdown)
