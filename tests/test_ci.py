"""The stages of `.ci/run`, tried on a copy whose test command only reports its suite."""

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.support.suites import SUITES

ROOT = Path(__file__).parents[1]
TEST_COMMAND = 'echo "ran $*"; [ "$2" != github ] || { echo "FAILED tests/test_a.py::test_b"; exit 1; }'


@pytest.fixture
def run(tmp_path):
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / "scripts").mkdir()
    for name, text in {"tools": "true", "test": TEST_COMMAND}.items():
        script = tmp_path / "scripts" / name
        script.write_text(f"#!/bin/sh\n{text}\n")
        script.chmod(0o755)
    return lambda *stages: subprocess.run(["bash", tmp_path / ".ci/run", *stages], capture_output=True, text=True)


def test_only_the_named_stages_run(run):
    result = run("quick", "faults")
    assert result.returncode == 0
    assert result.stdout.count("\nran ") == 2


def test_a_run_continues_after_a_failure_and_lists_it_last(run):
    result = run("github", "faults")
    assert result.returncode == 1
    assert "ran --suite faults" in result.stdout
    assert result.stdout.endswith("Failures:\n  github: tests\n    tests/test_a.py::test_b\n")


def test_an_unknown_stage_runs_nothing(run):
    result = run("quick", "typo")
    assert (result.returncode, result.stdout) == (2, "")


def test_every_suite_has_a_stage_and_every_stage_has_a_job(run):
    stages = run("--help").stderr.partition("stages:")[2].split()
    workflow = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())
    assert set(SUITES) <= set(stages)
    assert workflow["jobs"]["linux"]["strategy"]["matrix"]["stage"] == stages
