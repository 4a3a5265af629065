"""Keep the manual's examples valid and tested."""

from pathlib import Path

import pytest
import yaml

from tests.docs.handwritten import HANDWRITTEN
from tests.support.manual import blocks

TUTORIALS = ("docs/getting-started/", "docs/guide/")


@pytest.mark.parametrize("page", [*HANDWRITTEN, "README.md"])
def test_yaml_examples_are_valid_before_templating(page: str) -> None:
    for block in blocks(page):
        if block.language == "yaml":
            assert list(yaml.safe_load_all(block.text))


def test_every_page_with_commands_has_a_test() -> None:
    directories = (Path(__file__).with_name("pages"), Path(__file__).parents[1] / "argocd")
    tests = "".join(file.read_text("utf-8") for directory in directories for file in directory.glob("test_*.py"))
    with_commands = [page for page in HANDWRITTEN if {"sh", "console"} & {block.language for block in blocks(page)}]
    assert [page for page in with_commands if page not in tests] == []


def test_tutorials_and_guides_have_only_commands_that_run() -> None:
    pages = [page for page in HANDWRITTEN if page.startswith(TUTORIALS)]
    skipping = [page for page in pages if "shell" in {block.language for block in blocks(page)}]
    assert skipping == ["docs/getting-started/installation.md"]
