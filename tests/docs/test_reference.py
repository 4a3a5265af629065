"""Check the generated reference, error codes and links."""

import os
import re
import subprocess
import tomllib
from pathlib import Path

import pytest

from nyl.core.codes import Code
from scripts.reference import outdated

ROOT = Path(__file__).parents[2]
PAGES = [
    *sorted(ROOT.glob("*.md")),
    *sorted((ROOT / "docs").rglob("*.md")),
    *sorted((ROOT / "examples").rglob("*.md")),
    *sorted((ROOT / "scripts").rglob("README.md")),
    *sorted((ROOT / "tests").rglob("README.md")),
]
_SHIPPED = ("nyl", "action.yml", "workflows", "scripts", "Dockerfile")


@pytest.mark.only_if("NYL_TEST_RESOLUTION" not in os.environ, reason="each version of click formats usage differently")
def test_generated_reference_is_current() -> None:
    assert outdated() == []


def test_documented_codes_exist() -> None:
    known = {code.value for code in Code}
    named = {match for page in PAGES for match in re.findall(r"\bNYL-[A-Z]+(?:-[A-Z]+)*\b", page.read_text("utf-8"))}
    assert named <= known


def test_every_code_is_used_and_tested() -> None:
    given, _ = _codes_in("nyl")
    names, values = _codes_in("tests")
    assert {code.name for code in Code} - given == set()
    assert {code.value for code in Code if code.name not in names} - values == set()


def _codes_in(directory: str) -> tuple[set[str], set[str]]:
    """Return the error code names and values used in a directory's Python files."""
    text = "".join(path.read_text("utf-8") for path in (ROOT / directory).rglob("*.py"))
    return set(re.findall(r"\bCode\.([A-Z_]+)", text)), set(re.findall(r"\bNYL-[A-Z]+(?:-[A-Z]+)*", text))


def test_link_targets_exist() -> None:
    for page in PAGES:
        for target in re.findall(r"\]\((?!https?:)([^)\s]+)\)", page.read_text("utf-8")):
            path, _, anchor = target.partition("#")
            assert _exists(page.parent / path if path else page, anchor), f"{page.name}: {target}"


def test_messages_and_generated_files_refer_to_existing_pages() -> None:
    listed = subprocess.run(["git", "ls-files", *_SHIPPED], cwd=ROOT, capture_output=True, text=True, check=True)
    texts = [(ROOT / file).read_text("utf-8") for file in listed.stdout.splitlines()]
    found = {match for text in texts for match in re.findall(r"(?<![\w.])(docs/[\w/-]+\.md)#?([\w-]*)", text)}
    assert found
    assert [(path, anchor) for path, anchor in found if not _exists(ROOT / path, anchor)] == []


def _exists(path: Path, anchor: str) -> bool:
    if not (anchor and path.is_file()):
        return path.exists()
    headings = re.findall(r"^#+ (.+)", path.read_text("utf-8"), re.MULTILINE)
    return anchor in {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_the_package_names_its_licence_and_its_readme() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    assert project["license"] == "Apache-2.0"
    assert (ROOT / project["readme"]).exists()
