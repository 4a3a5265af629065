"""When a terminal is asked, and what counts as an answer."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from nyl.cli.shared.questions import asks_before_losses, confirm


@pytest.mark.parametrize(
    ("typed", "is_yes"),
    [(b"y\n", True), (b" Yes\n", True), (b"\n", False), (b"yep\n", False), (b"", False), (KeyboardInterrupt, False)],
)
def test_only_yes_confirms(monkeypatch, typed, is_yes):
    keyboard = Mock()
    keyboard.buffer.readline.side_effect = [typed]
    monkeypatch.setattr("sys.stdin", keyboard)
    monkeypatch.setattr("termios.tcflush", Mock())
    assert confirm("Roll back prod?") is is_yes


@pytest.mark.parametrize(
    ("setting", "has_keyboard", "has_screen", "ci", "is_asked"),
    [
        ("confirm = true", True, True, None, True),
        ("confirm = 1", True, True, None, True),
        ("", True, True, None, False),
        ("confirm = true", False, True, None, False),
        ("confirm = true", True, False, None, False),
        ("confirm = true", True, True, "ci", False),
    ],
)
def test_a_question_needs_the_setting_and_a_terminal_outside_ci(
    world, monkeypatch, setting, has_keyboard, has_screen, ci, is_asked
):
    monkeypatch.chdir(world.write("nyl.toml", f"[orchestration]\n{setting}\n").project)
    monkeypatch.setattr("sys.stdin", SimpleNamespace(isatty=lambda: has_keyboard))
    monkeypatch.setattr("nyl.engine.prepare.states.ci_run", lambda _: ci)
    assert asks_before_losses(SimpleNamespace(is_interactive=has_screen)) is is_asked
