"""The commands, flags, codes, JSON keys, resource fields, Action, hook and Python API since 0.13.0 still work."""

import importlib
import json
import shlex
import sys
from functools import cache
from pathlib import Path
from typing import Any

import click
import pytest
import yaml

from nyl.cli.root import root
from nyl.core.codes import Code
from tests.compatibility.fields import document_fields, schema_fields
from tests.compatibility.snapshot import FIXTURE, since
from tests.support.worlds.world import World

ROOT = Path(__file__).parents[2]
since_0_13 = pytest.mark.parametrize("release", since("0.13.0"))

REMOVED_HIDDEN_FLAGS = {"--obey-pause"}
"""Only the Action passed these, and it always runs its own version of nyl."""


@pytest.fixture(params=since("0.13.0"))
def surface(request: pytest.FixtureRequest) -> dict[str, Any]:
    return json.loads((FIXTURE / request.param / "surface.json").read_bytes())


def test_commands_and_flags_still_exist(surface: dict[str, Any]) -> None:
    for path, flags in surface["commands"].items():
        command = root
        for name in path.split()[1:]:
            command = command.get_command(click.Context(command), name)
            assert command is not None, path
        existing = {flag for each in command.params for flag in each.opts + each.secondary_opts}
        assert set(flags.split()) - REMOVED_HIDDEN_FLAGS <= existing, path


def test_error_codes_still_exist(surface: dict[str, Any]) -> None:
    assert set(surface["codes"].split()) <= {each.value for each in Code}


def test_action_inputs_and_outputs_still_exist(surface: dict[str, Any]) -> None:
    action = yaml.safe_load((ROOT / "action.yml").read_bytes())

    for section, names in surface["action"].items():
        assert set(names.split()) <= action[section].keys()


def test_public_functions_and_classes_still_import(surface: dict[str, Any]) -> None:
    names = ((path, name) for path, names in surface["python"].items() for name in names.split())

    assert [f"{path}.{name}" for path, name in names if not hasattr(importlib.import_module(path), name)] == []


@pytest.mark.slow
def test_resource_and_report_schemas_keep_their_fields(tmp_path: Path) -> None:
    world = World(tmp_path)
    current = cache(lambda kind: schema_fields(world.nyl("schema", kind).json))

    for release in since("0.13.0"):
        for kind, fields in json.loads((FIXTURE / release / "schemas.json").read_bytes()).items():
            assert set(fields) <= current(kind), (release, kind)


@since_0_13
def test_reports_keep_their_exit_codes_and_keys(world: World, release: str) -> None:
    for command, recorded in json.loads((FIXTURE / release / "reports.json").read_bytes()).items():
        report = world.report(*command.split(), exits=recorded["exitCode"])
        assert set(recorded["keys"]) <= set(document_fields(report.json)), command


@pytest.mark.slow
@since_0_13
@pytest.mark.parametrize("python", [sys.executable, "/uninstalled"], ids=["upgraded-in-place", "found-on-path"])
def test_an_installed_hook_checks_a_push(tmp_path: Path, release: str, python: str) -> None:
    hook = (FIXTURE / release / "pre-push").read_text()
    hook = hook.replace("@python@", shlex.quote(python)).replace("@package@", shlex.quote(str(ROOT / "nyl")))
    world = World(tmp_path).write(".git/hooks/pre-push", hook, 0o755)
    accepted = world.pair().commit()

    world.unit("migrate", dependsOn=["unknown"]).commit(push=False)
    world.git("push", "origin", "HEAD:main", check=False)

    assert world.refs()["refs/heads/main"] == accepted
