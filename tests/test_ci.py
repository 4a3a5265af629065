"""The stages of `.ci/run`, tried on a copy whose scripts only report their arguments."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.support.suites import SUITES

ROOT = Path(__file__).parents[1]
FAIL = 'echo "FAILED tests/test_$2.py::test_b"; exit 1'
SAMPLE = """\
import pytest
def test_short(): pass
@pytest.mark.long
def test_long(): pass
@pytest.mark.long
def test_other(): pass
"""
SKIPPING = """\
import pytest
def test_call(): pytest.skip("no tool")
@pytest.mark.skipif(True, reason="not root")
def test_mark(): pass
@pytest.mark.only_if(False, reason="another store")
def test_inapplicable(): pass
@pytest.mark.only_if(True, reason="this store")
def test_applicable(): pass
"""


@pytest.fixture
def command(tmp_path):
    """Return the command that runs some stages. Each keyword is a shell command that replaces a suite's tests."""
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / "scripts").mkdir()
    for name in ("first", "second"):
        os.mkfifo(tmp_path / name)

    def build(*stages, **suites):
        cases = "".join(f"{suite}) {text} ;; " for suite, text in suites.items())
        scripts = {"venv": "true", "tools": "echo installed", "test": f'echo "ran $*"; case $2 in {cases}esac'}
        for name, text in scripts.items():
            script = tmp_path / "scripts" / name
            script.write_text(f"#!/bin/sh\n{text}\n")
            script.chmod(0o755)
        return ["bash", tmp_path / ".ci/run", *stages]

    return build


@pytest.fixture
def run(command):
    return lambda *stages, **suites: subprocess.run(
        command(*stages, **suites), capture_output=True, text=True, timeout=60
    )


@pytest.mark.parametrize("stages", [["quick", "faults"], ["runner", "argocd"], ["argocd", "faults"]])
def test_only_the_named_stages_run(run, stages):
    result = run(*stages)
    assert result.returncode == 0
    assert result.stdout.count("\nran ") == 2


def test_a_plain_run_omits_the_long_tests_and_prints_their_total(run):
    output = run("faults", "runner", faults="echo Long tests omitted: 3", runner="echo Long tests omitted: 4").stdout
    assert output.count("--omit-long") == 2
    assert "Long tests omitted: 7. Pass --full" in output


@pytest.mark.parametrize("arguments", [["--full", "faults"], ["faults", "--full"]])
def test_a_full_run_omits_no_test(run, arguments):
    output = run(*arguments).stdout
    assert "ran --suite faults" in output
    assert "omit" not in output


def pytest_output(directory, *options, **environ):
    command = [sys.executable, "-m", "pytest", *options]
    environ["PYTHONPATH"] = str(ROOT)
    return subprocess.run(command, cwd=directory, env=environ, capture_output=True, text=True).stdout


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["-n0", "-n2"])
def test_each_selected_long_test_is_counted_once(tmp_path, workers):
    (tmp_path / "test_sample.py").write_text(SAMPLE)

    output = pytest_output(tmp_path, "-p", "tests.support.long_tests", "--omit-long", "-k", "not other", workers)

    assert "\nLong tests omitted: 1\n" in output
    assert " 1 passed" in output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ci", "summary"),
    [("", "1 passed, 3 skipped, 1 deselected"), ("true", "1 failed, 1 passed, 1 deselected, 2 errors")],
)
def test_every_kind_of_skip_fails_in_ci(tmp_path, ci, summary):
    (tmp_path / "test_sample.py").write_text(SKIPPING)
    (tmp_path / "test_module.py").write_text("import pytest\npytest.importorskip('absent')\n")
    assert summary in pytest_output(tmp_path, "-p", "tests.support.skips", "--continue-on-collection-errors", CI=ci)


def test_the_tools_are_installed_once_and_only_for_stages_that_need_them(run):
    assert run("quick", "argocd", "faults").stdout.count("installed") == 1
    assert "installed" not in run("quick").stdout


def test_a_run_continues_after_a_failure_and_lists_it_last(run):
    result = run("github", "runner", "faults", "argocd", github=FAIL, runner=FAIL)
    assert result.returncode == 1
    assert result.stdout.count("\nran ") == 4
    assert result.stdout.partition("Failures:\n")[2].splitlines() == [
        "  github: tests",
        "    tests/test_github.py::test_b",
        "  runner: tests",
        "    tests/test_runner.py::test_b",
    ]


def test_a_waiting_stage_runs_in_parallel_and_its_output_stays_together(run):
    argocd = "echo a1; echo >first; cat second >/dev/null; echo a2"
    faults = "cat first >/dev/null; echo f1; echo >second"
    assert "\na1\na2\n" in run("argocd", "faults", argocd=argocd, faults=faults).stdout


def test_an_interrupt_stops_the_background_stages(command, tmp_path):
    argocd = "trap 'touch stopped; exit' INT; echo >first; while :; do sleep 0.1; done"
    faults = "cat first >/dev/null; echo >second; exec sleep 60"
    arguments = command("argocd", "runner", "faults", argocd=argocd, faults=faults, runner="touch late")
    with subprocess.Popen(arguments, start_new_session=True) as process:
        (tmp_path / "second").read_text()
        os.killpg(process.pid, signal.SIGINT)
    assert process.returncode == 130
    assert (tmp_path / "stopped").exists()
    assert not (tmp_path / "late").exists()


def test_an_unknown_stage_runs_nothing(run):
    result = run("quick", "typo")
    assert (result.returncode, result.stdout) == (2, "")


def test_every_suite_has_a_stage_and_every_stage_has_a_job(run):
    stages = run("--help").stderr.partition("stages:")[2].split()
    workflow = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())
    assert set(SUITES) <= set(stages)
    assert workflow["jobs"]["linux"]["strategy"]["matrix"]["stage"] == stages
    assert ".ci/run --full" in workflow["jobs"]["linux"]["steps"][-1]["run"]


def test_the_tested_versions_of_python_are_those_of_the_action_and_the_package():
    default = yaml.safe_load((ROOT / "action.yml").read_text())["inputs"]["python-version"]["default"]
    assert default == (ROOT / ".python-version").read_text().strip()
    assert f"FROM python:{default}-" in (ROOT / "Dockerfile").read_text()
    assert f'requires-python = ">={default}"' in (ROOT / "pyproject.toml").read_text()
