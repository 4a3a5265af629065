"""Help, completion, --verbose and the default environment."""

import re
import shlex
from pathlib import Path

import click
import pytest

from nyl.cli.root import root
from nyl.cli.shared.sectioned_command import SectionedCommand
from tests.cli.calls import nyl, warm
from tests.cli.projects import shop
from tests.support.process.commands import every_command
from tests.support.worlds.world import World


def test_every_command_has_examples_that_parse() -> None:
    for name, command in every_command().items():
        if command.hidden or name.startswith("action"):
            continue
        lines = (command.epilog or "").splitlines()[2:]
        assert lines, name
        for line in lines:
            assert line.startswith(f"  nyl {name}")
            assert len(line) <= 78
            arguments = shlex.split(line.partition(" < ")[0])[1 + len(name.split()) :]
            command.make_context(name, arguments, click.Context(root))


@pytest.mark.parametrize("names", [(), ("plan",), ("get",), ("state", "init")])
def test_help_forms_agree(tmp_path: Path, names: tuple[str, ...]) -> None:
    expected = warm(*names, "--help", cwd=tmp_path).stdout
    assert "Example" in expected
    assert warm(*names, "-h", cwd=tmp_path).stdout == warm("help", *names, cwd=tmp_path).stdout == expected


def test_help_rejects_unknown_commands(tmp_path: Path) -> None:
    assert "run `nyl reconcile`" in warm("help", "recncile", cwd=tmp_path).stderr
    assert "No such command 'x'" in warm("help", "plan", "x", cwd=tmp_path).stderr


@pytest.mark.slow
def test_version_forms_agree(known: World) -> None:
    assert known.nyl("version").stdout == known.nyl("--version").stdout


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("nyl rec", ["reconcile", "recover"]),
        ("nyl get -e dev un", ["units", "unit"]),
        ("nyl history --li", ["--limit"]),
        ("nyl plan -o j", ["json"]),
        ("nyl unknown x", []),
    ],
)
def test_completion(tmp_path: Path, line: str, expected: list[str]) -> None:
    assert completions(line, tmp_path) == expected


def completions(line: str, cwd: Path) -> list[str]:
    result = warm(cwd=cwd, _NYL_COMPLETE="bash_complete", COMP_WORDS=line, COMP_CWORD=str(line.count(" ")))
    assert result.stderr == ""
    return [word.removeprefix("plain,") for word in result.stdout.split()]


@pytest.mark.slow
def test_declared_names_are_completed(tmp_path: Path) -> None:
    directory = shop(tmp_path) / "units"
    for line in (
        "nyl reconcile -e ",
        "nyl state delete -e ",
        "nyl get units --environment ",
        "nyl delete environment ",
    ):
        assert completions(line, directory) == ["dev", "prod"]
    for line in ("nyl hold -e dev --unit g", "nyl reconcile --approve g", "nyl get unit g"):
        assert completions(line, directory) == ["gate", "greeting"]
    for line in ("nyl promote ", "nyl plan --promote r"):
        assert completions(line, directory) == ["release"]


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("nyl.toml", "[unclosed"),
        ("bad.yaml", "apiVersion: gitops.nyl/v1\nkind: Environment\nmetadata: {name: ["),
        ("bad.yaml", "apiVersion: gitops.nyl/v1\nkind: Environment\nmetadata: dev"),
        ("../.git/HEAD", ""),
    ],
)
def test_a_broken_project_completes_nothing(tmp_path: Path, file: str, text: str) -> None:
    project = shop(tmp_path)
    (project / file).write_text(text)
    assert completions("nyl plan -e ", project) == []


@pytest.mark.slow
def test_completion_imports_neither_the_engine_nor_a_validator(tmp_path: Path) -> None:
    variables = {"_NYL_COMPLETE": "bash_complete", "COMP_WORDS": "nyl reconcile -e ", "COMP_CWORD": "3"}
    result = nyl(cwd=shop(tmp_path), PYTHONPROFILEIMPORTTIME="1", **variables)
    assert result.stdout.split() == ["plain,dev", "plain,prod"]
    assert re.findall(r"nyl\.engine\S*|jsonschema|jinja2", result.stderr) == []


def test_help_with_many_options_has_sections() -> None:
    for name, command in every_command().items():
        assert len(command.params) < 12 or isinstance(command, SectionedCommand), name


@pytest.mark.parametrize("line", ["-v get units", "get -v units", "get units --verbose"])
def test_verbose_prints_git_calls_to_stderr(known: World, line: str) -> None:
    verbose, quiet = known.nyl(*line.split()), known.nyl("get", "units")
    assert verbose.stdout == quiet.stdout
    assert "+ git " in verbose.stderr
    assert "+ git " not in quiet.stderr


@pytest.mark.parametrize(("value", "is_traced"), [("1", True), ("", False)])
def test_a_job_with_debug_logging_traces_errors(known, value, is_traced):
    ended = known.nyl("plan", "-e", "unknown", environ={"RUNNER_DEBUG": value}, exits=1)
    assert ("\n+ error NYL-" in ended.stderr) is is_traced


@pytest.mark.slow
@pytest.mark.parametrize("line", ["plan", "reconcile", "history", "get output database/host"])
def test_single_environment_is_the_default(known: World, line: str) -> None:
    assert known.nyl(*line.split()).stdout == known.nyl(*line.split(), "-e", "dev").stdout


@pytest.mark.parametrize(
    "line",
    [
        "teardown --all",
        "state forget --unit database",
        "state delete",
        "state reset --reason x",
        "state move --from-environment old",
        "lease break --reason x",
        "exec --unit database -- x",
        "reconcile --allow-teardown",
        "reconcile --allow-teardown-of database",
    ],
)
def test_destructive_commands_require_an_environment(known: World, line: str) -> None:
    error = known.nyl(*line.split(), exits=1).stderr
    assert "Missing option '-e'" in error or "explicitly with -e" in error


@pytest.mark.parametrize("command", ["reconcile", "history"])
def test_no_default_without_exactly_one_environment(world: World, command: str) -> None:
    assert "has no environments" in world.nyl(command, exits=1).stderr
    world.environment("dev").environment("prod")
    assert "Available environments: dev, prod." in world.nyl(command, exits=1).stderr


@pytest.mark.slow
@pytest.mark.parametrize("line", ["-e dev -o json", "-e dev units -o json", "-o json --environment=dev units"])
def test_get_accepts_the_environment_first(known: World, line: str) -> None:
    assert known.nyl("get", *line.split()).stdout == known.report("get", "units", "-e", "dev").stdout


@pytest.mark.slow
def test_failed_unit_is_an_error_in_text_only(world: World) -> None:
    result = world.environment().unit("bad", script="exit 3").initialise().report("reconcile", exits=3)
    assert "error NYL-UNIT-FAILED (bad)" in result.stderr
    assert '"severity": "error"' not in result.stdout
