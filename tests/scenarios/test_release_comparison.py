"""`scripts/soak histories --against` reports what the working tree does worse than a release."""

import sys
from dataclasses import replace
from pathlib import Path

import pytest

from scripts.soaking import against
from scripts.soaking.comparison import Skip, reason_to_skip, regressions
from scripts.soaking.releases import ReleaseError, resolve
from tests.scenarios.histories.enumeration import all_histories
from tests.scenarios.histories.model import Resource
from tests.scenarios.histories.runner import Result, Runner
from tests.support.versions import COMMITS
from tests.support.worlds.world import World

DB = Resource("db", "Command", "v2", ("key",))
RELEASE = Result(commands=("plan", "reconcile"), runs=("apply dev/db",), resources={"db": DB})
FAULTLESS = [history for history in all_histories() if history.fault == "none"]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, []),
        ({"commands": ("reconcile",), "runs": ()}, []),
        ({"commands": ("reconcile", "status")}, []),
        ({"commands": ("plan", "reconcile", "recover")}, ["needs 3 commands instead of 2: recover (+1)"]),
        ({"runs": ("apply dev/db",) * 2}, ["runs more units: apply dev/db (+1)"]),
        ({"runs": ("teardown dev/db",)}, ["runs more units: teardown dev/db (+1)"]),
        ({"resources": {}}, ["ends with another resource: db is missing instead of [db Command v2 key]"]),
        (
            {"resources": {"db": DB._replace(version="v1"), "copy": DB}},
            [
                "ends with another resource: copy is [db Command v2 key] instead of missing",
                "ends with another resource: db is [db Command v1 key] instead of [db Command v2 key]",
            ],
        ),
        ({"violation": "orphan: cache", "resources": {}}, ["goes wrong: orphan: cache"]),
    ],
)
def test_more_commands_more_runs_and_other_resources_are_regressions(changes, expected):
    assert regressions(RELEASE, replace(RELEASE, **changes)) == expected


@pytest.mark.parametrize(
    ("release", "reason"),
    [
        (RELEASE, None),
        (Result("stuck"), Skip.WRONG),
        (Result("stuck", has_rejected_input=True), Skip.UNSUPPORTED),
        (Result(has_rejected_input=True), Skip.UNSUPPORTED),
    ],
)
def test_only_a_correct_result_of_the_release_is_a_standard(release, reason):
    assert reason_to_skip(release) is reason


@pytest.mark.parametrize(
    ("results", "code", "lines"),
    [
        (
            [(RELEASE, RELEASE), (Result(has_rejected_input=True), None)],
            0,
            ["1 histories compared, 0 worse", "1 skipped because they use a feature that the release lacks"],
        ),
        ([(RELEASE, Result("stuck"))], 1, [f"WORSE {FAULTLESS[0]}", "  goes wrong: stuck"]),
        ([(Result("stuck"), None)], 1, ["error: no history could be compared. To see why, add --trace."]),
    ],
)
def test_the_comparison_fails_if_a_history_is_worse_or_none_was_compared(capsys, results, code, lines):
    assert against.report(zip(FAULTLESS, results, strict=False), trace=False) == code
    assert set(lines) <= set(capsys.readouterr().out.splitlines())


def test_the_default_has_every_change_with_every_follow_up():
    def pairs(histories):
        return {(history.is_pipeline, history.change, history.follow_up) for history in histories}

    assert pairs(against.default_histories(FAULTLESS, seed=1)) == pairs(FAULTLESS)


@pytest.mark.parametrize(
    ("revision", "message"),
    [("v9", "is not a commit"), ("--all", "is not a commit"), ("", "is not a commit"), ("main", "does not contain")],
)
def test_a_revision_that_is_not_a_release_is_an_error(world: World, revision, message):
    world.commit()
    with pytest.raises(ReleaseError, match=message):
        resolve(revision, world.root)


def test_a_version_names_its_commit_in_a_clone_without_tags(world: World, monkeypatch):
    released = world.write("nyl/cli/main.py", "").commit()
    later = world.commit()
    monkeypatch.setitem(COMMITS, "1.0.0", released)

    assert resolve("1.0.0", world.root) == released
    assert resolve("main", world.root) == later


@pytest.mark.slow
def test_a_history_runs_the_release_instead_of_the_working_tree(tmp_path: Path):
    release = tmp_path / "release"
    (release / "nyl/cli").mkdir(parents=True)
    (release / "nyl/__init__.py").touch()
    (release / "nyl/cli/main.py").write_text(
        'def main(argv):\n    print(\'{"diagnostics": [{"code": "NYL-USAGE", "message": ""}]}\')\n    return 1\n'
    )
    (release / ".venv").symlink_to(sys.prefix)
    assert reason_to_skip(Runner(tmp_path, release).run(FAULTLESS[0])) is Skip.UNSUPPORTED
