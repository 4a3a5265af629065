"""A reader who starts a project from a page gets the settings that stop a failed test and ask before a loss."""

import re
from pathlib import Path

import pytest

from nyl.project.config import load_config
from tests.support.manual import ROOT, Step, blocks, follow, steps

PAGES = ["README.md", *sorted(path.relative_to(ROOT).as_posix() for path in (ROOT / "docs").rglob("*.md"))]


def first_lines(page: str) -> str:
    """Return the commands of a page's block up to `nyl init --empty` and the rest of that line, if it has one."""
    found = (re.match(r"(?s).*?nyl init --empty[^\n]*", step.script) for step in steps(page))
    return next((match[0] for match in found if match), "")


def test_no_page_creates_the_settings_file_manually() -> None:
    creation = re.compile(r"(touch|[^>]>) *nyl\.toml")
    assert [page for page in PAGES if any(creation.search(block.text) for block in blocks(page))] == []


@pytest.mark.slow
@pytest.mark.parametrize("page", [page for page in PAGES if first_lines(page)])
def test_the_first_commands_enable_the_safe_settings(tmp_path: Path, page: str) -> None:
    follow(tmp_path, Step(first_lines(page)))
    [file] = (tmp_path / "project").rglob("nyl.toml")
    settings = load_config(file.read_bytes()).orchestration
    assert (settings.confirm, settings.fail_on_failed_attestation) == (True, True)
