"""Each Command that a reader can copy says what a rollback does with it, so that the rollback does not wait."""

import re

import pytest

from tests.docs.handwritten import HANDWRITTEN
from tests.support.manual import ROOT, blocks

# Some units are templates or part of a shell script, so they cannot be parsed as YAML.
_DOCUMENT_START = re.compile(r"^(?:---|apiVersion:)", re.MULTILINE)
_COMMAND = re.compile(r"""\bkind: ['"]?Command\b""")
_DECLARATION = re.compile(r"^  (?:idempotent: true|forwardOnly: (?:true|false))\b", re.MULTILINE)


def commands(text: str) -> list[str]:
    return [document for document in _DOCUMENT_START.split(text) if _COMMAND.search(document)]


def undeclared(text: str) -> list[str]:
    return [command for command in commands(text) if not _DECLARATION.search(command)]


def test_the_manual_declares_its_scripts() -> None:
    texts = [block.text for page in (*HANDWRITTEN, "README.md") for block in blocks(page)]
    assert any(map(commands, texts))
    assert [command for text in texts for command in undeclared(text)] == []


@pytest.mark.parametrize("directory", ["examples", "nyl/project/scaffold/templates"])
def test_examples_and_new_projects_declare_their_scripts(directory: str) -> None:
    texts = {file: file.read_text("utf-8") for file in (ROOT / directory).rglob("*.y*ml")}
    assert any(map(commands, texts.values()))
    assert [file for file, text in texts.items() if undeclared(text)] == []


@pytest.mark.parametrize(
    "field",
    ["idempotent: false", "# forwardOnly: true", "teardown:\n    command: ./remove.sh\n    idempotent: true"],
)
def test_a_field_that_leaves_the_rollback_open_is_no_declaration(field: str) -> None:
    first = f"kind: Command\nspec:\n  {field}\n"
    assert undeclared(f"{first}---\nkind: Command\nspec:\n  forwardOnly: false\n") == [first]
