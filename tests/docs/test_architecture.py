"""The architecture page refers to files that exist, and a class name identifies one class."""

import re
from collections import Counter
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize("page", ["ARCHITECTURE.md", "CONTRIBUTING.md"])
def test_every_named_module_exists(page):
    paths = re.findall(r"`(\w+/[\w/]+\.(?:py|json))`", (ROOT / page).read_text("utf-8"))
    assert paths
    folders = (ROOT, ROOT / "nyl", ROOT / "nyl/engine/removal")
    assert [path for path in paths if not any((folder / path).is_file() for folder in folders)] == []


def test_every_module_that_an_engine_package_names_exists():
    engine = ROOT / "nyl/engine"
    for package in engine.rglob("__init__.py"):
        for path in re.findall(r"`([\w/]+\.py)`", package.read_text("utf-8")):
            assert (package.parent / path).is_file() or (engine / path).is_file(), package


def test_public_classes_have_distinct_names():
    modules = (ROOT / "nyl").rglob("*.py")
    names = Counter(name for path in modules for name in re.findall(r"(?m)^class ([A-Z]\w*)", path.read_text("utf-8")))
    assert [name for name, count in names.items() if count > 1] == []
