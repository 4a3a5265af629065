"""Check that the commands and options in docs and error messages exist."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from nyl.cli.root import root
from tests.support.fixes import literal_fixes

ROOT = Path(__file__).parents[2]
PAGES = sorted([ROOT / "README.md", ROOT / "CHANGELOG.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md")])
_BLOCK = re.compile(r"^ *```(?:sh|shell|console)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
_CALL = re.compile(r"(?:^|[|;&(]|\$ )\s*(nyl [^|;&)\n]+)", re.MULTILINE)
_NAMED = re.compile(r"`(nyl [^`]+)`")


def calls() -> Iterator[tuple[str, str]]:
    """Yield the commands in shell code blocks."""
    for page in PAGES:
        for block in _BLOCK.findall(page.read_text("utf-8")):
            for call in _CALL.findall(block.replace("\\\n", " ")):
                yield page.name, call.strip()


def named() -> Iterator[tuple[str, str]]:
    """Yield the commands in inline code and suggested fixes."""
    texts = [(page.name, page.read_text("utf-8")) for page in PAGES] + [("a fix", fix) for fix in literal_fixes()]
    for place, text in texts:
        yield from ((place, " ".join(call.split())) for call in _NAMED.findall(text))


def resolved(words: list[str]) -> tuple[click.Command, click.Context, list[str]]:
    """Return the subcommand, its context and the remaining arguments."""
    command: click.Command = root
    context = click.Context(root, info_name="nyl")
    while isinstance(command, click.Group) and words and re.fullmatch(r"[a-z-]+", words[0]) and words[0][0] != "-":
        found = command.get_command(context, words[0])
        assert found is not None, words[0]
        command, context, words = found, click.Context(found, parent=context), words[1:]
    return command, context, words


def test_commands_in_code_blocks_parse() -> None:
    found = list(calls())
    assert len(found) > 80
    for place, call in found:
        command, context, words = resolved(shlex.split(re.split(" [<>] ", call)[0], comments=True)[1:])
        try:
            command.make_context(call, words, parent=context.parent)
        except click.exceptions.Exit:
            continue  # --help and --version
        except click.UsageError as error:
            if "does not exist" not in error.message:
                pytest.fail(f"{place}: {call}: {error.message}")


def test_inline_commands_use_existing_options() -> None:
    found = list(named())
    assert len(found) > 150
    for place, call in found:
        command, _, words = resolved(call.split()[1:])
        known = {flag for option in command.params for flag in (*option.opts, *option.secondary_opts)} | {"--help"}
        for word in words[: words.index("--")] if "--" in words else words:
            option = word.strip("[]").partition("=")[0]
            if re.fullmatch(r"--?[a-z-]+", option):
                assert option in known, f"{place}: {call}: {option}"
