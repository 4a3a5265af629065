"""Documented Python names and the release's import paths keep working."""

import importlib
import json
import pkgutil
import re
import sys
from pathlib import Path

import msgspec
import pytest

from nyl import api
from nyl.api import testing

ROOT = Path(__file__).parents[2]
MOVED = json.loads((ROOT / "nyl/moved.json").read_bytes())
RELEASED = {
    "nyl.units.driver": (
        "Capability Driver ExecutionContext Inspects Plans ReceiptFacts RecoveryPolicy ResolvedUnit "
        "RunsNatively TeardownOrder TearsDown UsesSecrets Verifies"
    ),
    "nyl.units.outcomes": (
        "AwaitingApproval Failed FailureCategory InspectOutcome NativeCommand NativeOutcome NotApplied "
        "Outcome PlanOutcome Planned Removed Succeeded TeardownOutcome Uncertain Unknown Verified "
        "VerifyOutcome Waiting"
    ),
    "nyl.units.inputs": "DeclaredSource DiscoveredInputs InputFiles Inputs SourceField literal_glob",
    "nyl.units.sources": "SOURCE_SCHEMA source_field",
    "nyl.units.ignoring": "IgnoreFileInvalid IgnoreRules ignore_rules",
    "nyl.units.claims": "ABSENT ClaimSource ClaimsResources",
    "nyl.core.tool_result": "ToolResult",
    "nyl.units.conformance": (
        "aftercare_problems driver_problems execution_problems interruption_problems secret_problems"
    ),
    "nyl.units.context": "UnitContext private_folder",
    "nyl.units.execution": "execute plan tear_down verify",
    "nyl.project.units": "OutputDeclaration",
    "nyl.core.faults": "point",
    "nyl.cli.main": "main",
}


@pytest.mark.parametrize("module", [api, testing])
def test_the_manual_lists_exactly_the_stable_names(module):
    page = (ROOT / "docs/reference/drivers.md").read_text()
    table = page.split(f"## `{module.__name__}`")[1].split("## ")[0]

    assert sorted(re.findall(r"`(\w+)`", table)) == sorted(module.__all__)


def test_released_names_have_not_moved_or_become_structs():
    for path, names in RELEASED.items():
        assert path not in MOVED["modules"]
        for name in names.split():
            value = getattr(importlib.import_module(path), name)
            assert value is getattr(api if name in api.__all__ else testing, name)
            assert not isinstance(value, type(msgspec.Struct)), name


def test_entry_point_of_installed_hooks_is_a_file():
    assert (ROOT / "nyl/cli/main.py").is_file()


def test_old_paths_offer_their_successors_names_with_a_warning():
    for old, new in MOVED["modules"].items():
        sys.modules.pop(old, None)
        with pytest.deprecated_call(match=f"{old} has moved to {new}"):
            module = importlib.import_module(old)
        for name, target in MOVED["names"].get(old, {}).items():
            assert getattr(module, name) == pkgutil.resolve_name(target)


@pytest.mark.filterwarnings("ignore:nyl.* has moved to:DeprecationWarning")
def test_merged_modules_keep_their_own_meaning_of_a_name():
    assert importlib.import_module("nyl.cli.get.runs").command.name == "runs"
    assert importlib.import_module("nyl.cli.get.units").command.name == "units"
    assert importlib.import_module("nyl.cli.get").command.name == "get"


def test_old_path_works_if_its_directory_was_left_behind(tmp_path, monkeypatch):
    (tmp_path / "admin/__pycache__").mkdir(parents=True)
    engine = importlib.import_module("nyl.engine")
    monkeypatch.setattr(engine, "__path__", [*engine.__path__, str(tmp_path)])
    sys.modules.pop("nyl.engine.admin", None)

    with pytest.deprecated_call(match="nyl.engine.admin has moved"):
        importlib.import_module("nyl.engine.admin")


def test_unknown_module_is_not_found():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("nyl.engine.missing")
