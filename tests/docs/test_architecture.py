"""The architecture page refers to files that exist."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_every_named_module_exists():
    paths = re.findall(r"`(\w+/[\w/]+\.(?:py|json))`", (ROOT / "ARCHITECTURE.md").read_text("utf-8"))
    assert paths
    assert [path for path in paths if not (ROOT / "nyl" / path).is_file()] == []
