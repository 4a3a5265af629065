"""Static checks of action.yml."""

import re
import tomllib
from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from nyl.action.input_parsing import PREFIX
from tests.support.actions.runner import ACTION

DOCUMENT: dict[str, Any] = yaml.safe_load((ACTION / "action.yml").read_text())
STEPS: list[dict[str, Any]] = DOCUMENT["runs"]["steps"]
PAGE = (ACTION / "docs" / "reference" / "action-inputs.md").read_text()


def scripts() -> Iterator[str]:
    return (step["run"] for step in STEPS if "run" in step)


def test_no_script_contains_an_expression() -> None:
    assert all("${{" not in script for script in scripts())


def test_other_actions_are_pinned_by_commit_with_a_version_comment() -> None:
    lines = re.findall(r"^\s*-? ?uses: (.*)$", (ACTION / "action.yml").read_text(), re.MULTILINE)
    assert lines
    assert all(re.fullmatch(r"[\w-]+/[\w/-]+@[0-9a-f]{40} # v\d+\.\d+\.\d+", line) for line in lines)


def test_every_input_reaches_nyl_as_a_variable() -> None:
    handed = {value: name for step in STEPS for name, value in step.get("env", {}).items()}
    for name in set(DOCUMENT["inputs"]) - {"python-version", "git-token", "operation"}:
        assert handed[f"${{{{ inputs.{name} }}}}"] == PREFIX + name.upper().replace("-", "_")
    assert handed["${{ inputs.operation }}"] == f"{PREFIX}OPERATION_NAME"


def test_every_output_comes_from_the_step_that_runs_nyl() -> None:
    assert all(each["value"] == f"${{{{ steps.run.outputs.{name} }}}}" for name, each in DOCUMENT["outputs"].items())


def test_the_lock_file_pins_every_dependency_by_hash() -> None:
    lock = (ACTION / "requirements.lock").read_text()
    pins = re.findall(r"^(\S+)==(\S+) .*\n +--hash=sha256:", lock, re.MULTILINE)
    project = tomllib.loads((ACTION / "pyproject.toml").read_text())
    for requirement in map(Requirement, project["project"]["dependencies"] + project["build-system"]["requires"]):
        matches = {
            version in requirement.specifier for name, version in pins if name == canonicalize_name(requirement.name)
        }
        assert matches == {True}, f"{requirement} is not locked; run scripts/lock"
    assert "://" not in lock


def test_the_provider_cache_key_follows_the_lock_files_and_matches_no_entry_with_every_version() -> None:
    [inputs] = (step["with"] for step in STEPS if step.get("id") == "providers")
    assert inputs["key"].startswith(inputs["restore-keys"])
    assert "hashFiles('**/.terraform.lock.hcl')" in inputs["key"]
    assert not "nyl-providers-${{ runner.os }}-${{ runner.arch }}-".startswith(inputs["restore-keys"])


def test_the_last_shell_becomes_nyl() -> None:
    assert list(scripts())[-1].startswith("exec ")


@pytest.mark.parametrize("section", ["inputs", "outputs"])
def test_the_guide_describes_what_there_is(section: str) -> None:
    for name, reported in DOCUMENT[section].items():
        default = reported.get("default")
        cells = [
            f"`{name}`",
            *([f"`{default}`" if default else ""] if section == "inputs" else []),
            reported["description"],
        ]
        assert f"| {' | '.join(cells)} |" in PAGE
