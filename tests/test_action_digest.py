"""Which edits of the Action's directory need a new installation."""

import pytest

from scripts.action_digest import digest_of


@pytest.mark.parametrize(
    ("path", "is_installed"),
    [
        ("requirements.lock", True),
        ("nyl/cli/main.py", True),
        ("nyl/project/examples/unit.yaml", True),
        ("nyl/__pycache__/main.pyc", False),
        ("nyl.egg-info/PKG-INFO", False),
        (".venv/pyvenv.cfg", False),
        ("tests/test_main.py", False),
    ],
)
def test_the_digest_follows_the_installed_files(tmp_path, path, is_installed):
    file = tmp_path / path
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("old")
    before = digest_of(tmp_path)
    file.write_text("new")
    assert (digest_of(tmp_path) != before) == is_installed
