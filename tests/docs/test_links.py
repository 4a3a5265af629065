"""The links that Zensical does not check: the navigation, links without `.md`, and those from outside the manual."""

import re
from pathlib import Path

from tests.support.manual import ROOT

_CODE_BLOCK = re.compile(r"^ *```.*?^ *```$", re.MULTILINE | re.DOTALL)
_RELATIVE_LINK = re.compile(r"\]\(([^):\s]+)\)")
_PRINTED_PATH = re.compile(r"\bdocs/[\w/-]+\.md(?:#[\w-]+)?")
_RELEASED_PATHS = (
    "docs/integrations/github.md#protect-production",
    "docs/operations/move-or-rewrite.md",
    "docs/operations/outage.md",
)


def prose(page: Path) -> str:
    return _CODE_BLOCK.sub("", page.read_text("utf-8"))


def links(*patterns: str) -> list[tuple[Path, str]]:
    pages = [page for pattern in patterns for page in ROOT.glob(pattern)]
    return [(page, link) for page in pages for link in _RELATIVE_LINK.findall(prose(page))]


def target(page: Path, link: str) -> Path:
    return page.parent / (link.partition("#")[0] or page.name)


def resolves(page: Path, link: str) -> bool:
    file = target(page, link)
    anchor = link.partition("#")[2]
    if not anchor or not file.exists():
        return file.exists()
    headings = re.findall(r"(?m)^#+ (.*)", prose(file).lower())
    return anchor in (re.sub(r"[^\w -]", "", heading).replace(" ", "-") for heading in headings)


def test_the_navigation_lists_exactly_the_manuals_pages() -> None:
    listed = re.findall(r"\S+\.md\b", (ROOT / "mkdocs.yml").read_text("utf-8").partition("\nnav:")[2])
    assert sorted(ROOT / "docs" / name for name in listed) == sorted(ROOT.glob("docs/**/*.md"))


def test_the_manual_links_only_to_files() -> None:
    assert [link for link in links("docs/**/*.md") if not target(*link).is_file()] == []


def test_links_outside_the_manual_resolve() -> None:
    assert [link for link in links("*.md", "examples/**/*.md") if not resolves(*link)] == []


def test_the_paths_in_messages_resolve() -> None:
    paths = {path for file in ROOT.glob("nyl/**/*.py") for path in _PRINTED_PATH.findall(file.read_text("utf-8"))}
    assert [path for path in (*paths, *_RELEASED_PATHS) if not resolves(ROOT / "README.md", path)] == []
