"""The source works on every supported Python version."""

import re
from pathlib import Path


def test_patterns_use_atomic_groups_instead_of_possessive_groups():
    """Before 3.11.5, as in Debian 12, `(?:a|b(?=c))++` consumes the input of a failed alternative."""
    sources = (Path(__file__).parents[2] / "nyl").rglob("*.py")
    assert [file.name for file in sources if re.search(r"[^\\(]\)[*+?]\+", file.read_text("utf-8"))] == []
