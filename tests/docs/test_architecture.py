"""The architecture page refers to files that exist, and a class name identifies one class."""

import re
from collections import Counter
from pathlib import Path

from nyl.engine import rules

ROOT = Path(__file__).parents[2]


def test_every_named_module_exists():
    paths = re.findall(r"`(\w+/[\w/]+\.(?:py|json))`", (ROOT / "ARCHITECTURE.md").read_text("utf-8"))
    assert paths
    assert [path for path in paths if not ((ROOT / "nyl" / path).is_file() or (ROOT / path).is_file())] == []


def test_the_rules_package_lists_every_module():
    modules = [path.stem for path in (ROOT / "nyl/engine/rules").glob("[!_]*.py")]
    indented_lines = re.findall(r"(?m)^    .*", rules.__doc__)
    listed = re.findall(r"\w+", " ".join(indented_lines))
    assert sorted(listed) == sorted(modules)


def test_public_classes_have_distinct_names():
    modules = (ROOT / "nyl").rglob("*.py")
    names = Counter(name for path in modules for name in re.findall(r"(?m)^class ([A-Z]\w*)", path.read_text("utf-8")))
    assert [name for name, count in names.items() if count > 1] == []
