"""Docstrings and the contributors' pages refer only to modules that exist."""

import re
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SOURCES = [file.relative_to(ROOT) for top in ("nyl", "scripts", "tests") for file in sorted((ROOT / top).rglob("*.py"))]

# The other packages share their names with settings or variables, as in `github.stages` or `report.details`.
PACKAGES = "tests|scripts|cli|action|adoption|engine|planning|removal|execution|prepare|rules|units|kubernetes|core"
DOTTED_NAME = re.compile(rf"`((?:nyl|{PACKAGES})(?:\.[a-z_0-9]+)+)(?<!\.py)(?<!\.toml)(?<!\.yml)(?<!\.yaml)[`(]")
FILE = re.compile(r"(?<![\w/*.-])\w[\w/]*\.py\b")
DIRECTORY = re.compile(rf"`((?:{PACKAGES})(?:/[a-z_]+)+)/?`")
NOT_MODULES = ("nyl.drivers", "app/")
"""The group of entry points, and the application in examples."""


@cache
def files_by_suffix():
    """`plans/stops.py` is a suffix of `nyl/engine/rules/plans/stops.py`. A directory is a suffix too."""
    files = {}
    for path in {path for source in SOURCES for path in (source, *source.parents)}:
        for start in range(len(path.parts)):
            files.setdefault("/".join(path.parts[start:]), []).append(ROOT / path)
    return files


def is_defined(name):
    """Whether a dotted name is a package, a module, or a function of a module."""
    files = files_by_suffix()
    path = name.replace(".", "/")
    module, _, function = path.rpartition("/")
    has_function = any(f"def {function}(" in file.read_text("utf-8") for file in files.get(f"{module}.py", ()))
    return path in files or f"{path}.py" in files or has_function


def broken_references(text):
    paths = [path for path in (*FILE.findall(text), *DIRECTORY.findall(text)) if not exists(path)]
    names = [name for name in DOTTED_NAME.findall(text) if not is_defined(name)]
    return [each for each in (*paths, *names) if not each.startswith(NOT_MODULES)]


def exists(path):
    return path in files_by_suffix() or (ROOT / path).exists()


def docstrings_in(source):
    """Return the triple-quoted strings that start a line. Parsing every file would take several times as long."""
    parts = (ROOT / source).read_text("utf-8").split('"' * 3)
    pairs = zip(parts[::2], parts[1::2], strict=False)
    return "\n".join(text for code, text in pairs if code.rstrip(" r")[-1:] in ("", "\n"))


def test_a_moved_module_is_found_in_each_spelling():
    assert broken_references("`rules.recovery.takeover`, `rules/recovery`, and rules/recovery/takeover.py") == []
    moved = ["rules/takeover.py", "engine/recovery", "rules.takeover"]
    assert broken_references(" ".join(f"`{name}`" for name in moved)) == moved


def test_docstrings_refer_to_existing_modules():
    broken = [f"{source}: {name}" for source in SOURCES for name in broken_references(docstrings_in(source))]
    assert not broken, "\n".join(broken)


@pytest.mark.parametrize("page", ["ARCHITECTURE.md", "CONTRIBUTING.md", "TESTING.md"])
def test_pages_refer_to_existing_modules(page):
    assert broken_references((ROOT / page).read_text("utf-8")) == []
