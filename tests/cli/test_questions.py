"""When a terminal is asked, and what counts as an answer."""

import io
from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest

from nyl.cli.shared.output import Form
from nyl.cli.shared.questions import asks_before_losses, confirm
from nyl.core.diagnostics import NylError
from nyl.core.streams import output_on_terminal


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
    ("setting", "has_keyboard", "ci", "is_asked"),
    [
        ("confirm = true", True, None, True),
        ("confirm = 1", True, None, True),
        ("", True, None, False),
        ("confirm = true", False, None, False),
        ("confirm = true", True, "ci", False),
    ],
)
def test_a_question_needs_the_setting_and_a_terminal_outside_ci(
    world, monkeypatch, setting, has_keyboard, ci, is_asked
):
    monkeypatch.chdir(world.write("nyl.toml", f"[orchestration]\n{setting}\n").project)
    monkeypatch.setattr("sys.stdin", SimpleNamespace(isatty=lambda: has_keyboard))
    monkeypatch.setattr("nyl.engine.prepare.runners.ci_run", lambda _: ci)
    assert asks_before_losses(SimpleNamespace(form=Form.TEXT, is_interactive=True)) is is_asked


@pytest.mark.parametrize(
    ("form", "foreground_group", "is_asked"),
    [(Form.TEXT, 7, True), (Form.JSON, 7, False), (Form.TEXT, 8, False), (Form.TEXT, OSError, False)],
)
def test_redirected_output_needs_text_and_a_foreground_job(world, monkeypatch, form, foreground_group, is_asked):
    monkeypatch.chdir(world.write("nyl.toml", "[orchestration]\nconfirm = true\n").project)
    monkeypatch.setattr("sys.stdin", SimpleNamespace(isatty=lambda: True, fileno=lambda: 0))
    monkeypatch.setattr("nyl.engine.prepare.runners.ci_run", lambda _: None)
    monkeypatch.setattr("os.getpgrp", lambda: 7)
    monkeypatch.setattr("os.tcgetpgrp", Mock(side_effect=[foreground_group]))
    assert asks_before_losses(SimpleNamespace(form=form, is_interactive=False)) is is_asked


def test_a_terminal_that_cannot_be_opened_is_an_error_instead_of_a_hidden_question(monkeypatch):
    monkeypatch.setattr("sys.stdout", io.StringIO())
    with patch("os.open", side_effect=FileNotFoundError), pytest.raises(NylError, match="/dev/tty"):
        output_on_terminal().__enter__()
