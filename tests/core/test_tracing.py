import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from nyl.core import tracing
from nyl.core.clock import SystemClock
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, NylErrors
from nyl.core.masking import Masker
from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.supervision import ToolCall
from nyl.core.process.tools import run_tool
from nyl.core.yaml.io import load_documents
from nyl.git.process import Gateway
from nyl.git.remote.network import NetworkCommand, run_network_command_once
from nyl.git.repository import Repository
from nyl.units.publication.kubectl import QueryFailed
from tests.support.worlds.world import World


@pytest.fixture
def lines(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    monkeypatch.setattr("nyl.core.masking._maskers", set())  # Ignore the secrets of other tests.
    written: list[str] = []
    tracing.enable_trace(written.append)
    yield written
    tracing.disable_trace()


def test_git_and_tools_are_traced_until_disabled(lines: list[str], tmp_path: Path) -> None:
    Gateway.from_environ(os.environ).run(["version"], tmp_path)
    run_tool(ToolCall(["sh", "-c", "exit 0"], tmp_path, os.environ, print, CancellationToken()))
    tracing.disable_trace()
    tracing.trace_command(["ignored"], {})
    assert lines == ["git version", "sh -c 'exit 0'"]


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["x=it's private"], "'x=***'"),
        (["from-environment"], "'***'"),
        (["https://me:p@ss@example.com/a?sig=1"], "'https://***@example.com/a?***'"),
        (["--password", "abc", "next"], "--password '***' next"),
        (["-backend-config=secret_key=abc"], "'-backend-config=secret_key=***'"),
        (["Authorization: Bearer abc"], "'Authorization:***'"),
        (["two\nlines\udce9"], r"'two\nlines\udce9'"),
    ],
)
def test_arguments_are_masked_and_escaped(lines: list[str], arguments: list[str], expected: str) -> None:
    masker = Masker()
    masker.add("it's private")
    tracing.trace_command(arguments, {"GITHUB_TOKEN": "from-environment"})
    assert lines == [expected]


def test_a_discarded_error_is_traced_once(lines):
    with suppress(NylError):
        raise NylErrors([NylError(Code.SECRET_UNAVAILABLE, "No key.", "add it")])
    with suppress(QueryFailed):
        raise QueryFailed("connection refused")
    assert lines == ["error NYL-SECRET-UNAVAILABLE: No key.", "error: connection refused"]


def test_only_a_network_command_is_traced_with_its_output(lines, tmp_path):
    world = World(tmp_path)
    repository = Repository.discover(world.root, world.environ, SystemClock())
    repository.git("cat-file", "-p", "missing")
    run_network_command_once(repository, NetworkCommand(["ls-remote", "missing"], "list the refs"))
    [error] = [line for line in lines if line.startswith("error")]
    assert "'missing' does not appear to be a git repository" in error


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("it's private is wrong", "*** is wrong"),
        ("from-environment and declared-value", "*** and ***"),
        ("https://me:p@ss@example.com/a?sig=1 is down", "https://***@example.com/a?*** is down"),
        ("`tool --password abc next` failed", "`tool --password *** next` failed"),
        ("secret_key=abc is wrong", "secret_key=*** is wrong"),
        ('{"password": "a b"} is wrong', '{"password": ***} is wrong'),
        ("Authorization: Bearer abc is wrong", "Authorization: *** is wrong"),
        ("Cannot read secrets: a.yaml", "Cannot read secrets: a.yaml"),
        ("github-token is empty", "github-token is empty"),
    ],
)
def test_errors_are_masked(lines, message, expected):
    masker = Masker()
    masker.add("it's private")
    tracing.hide_values(["declared-value"])
    tracing.trace_command(["tool"], {"GITHUB_TOKEN": "from-environment"})
    tracing.trace_error(message)
    assert lines == ["tool", f"error: {expected}"]


@pytest.mark.parametrize("text", [b"key: *hunter22", b"key: !hunter22 x"])
def test_invalid_yaml_is_located_but_not_quoted(lines, text):
    with pytest.raises(NylError):
        load_documents(text, "logins.yaml")
    [line] = lines
    assert "logins.yaml:1" in line
    assert "hunter22" not in line
