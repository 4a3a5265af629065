"""Current code obeys and ends the pause that record_paused.py left, also in the previous release's workflows."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.record_paused import declare_app
from tests.compatibility.snapshot import FIXTURE, PREVIOUS, restore, since
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import printed_digests
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.world import World

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("release", since("0.7.0"))]


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/paused")


@pytest.fixture
def pause(release: str) -> dict[str, str]:
    """The pause as the release reported it."""
    plan = json.loads((FIXTURE / release / "paused/plan.json").read_text())
    return plan["environments"]["dev"]["pause"]


@pytest.fixture
def github(world: World) -> Iterator[Hosting]:
    shutil.copytree(FIXTURE / PREVIOUS / "workflows", world.root / ".github/workflows")
    world.commit("Add the workflows")
    with serve_git_host(world) as host:
        yield Hosting(host)


def reported_pause(world: World) -> dict[str, str] | None:
    return world.plan().environment().get("pause")


@pytest.mark.every_release
def test_an_upgrade_runs_no_unit_and_keeps_the_whole_pause(world: World, pause: dict[str, str]) -> None:
    recorded = world.stored("desired/environment.yaml", "desired")
    world.nyl("state", "check", "-e", "dev")

    assert world.reconcile("--source", pause["restoredCommit"]).verdicts() == {"app": "current", "db": "current"}

    assert world.ran() == []
    assert world.stored("desired/environment.yaml", "desired") == recorded
    assert reported_pause(world) == pause


def test_a_merged_fix_waits_for_nyl_approve(world: World, github: Hosting) -> None:
    declare_app(world, "v3").commit(push=False)

    assert not github.merge()
    assert "NYL-ENVIRONMENT-PAUSED" in github.log
    assert world.ran() == []

    assert github.dispatch("nyl-approve", environment="dev", digests=printed_digests(github)), github.log
    assert world.ran() == ["app", "v3"]
    assert reported_pause(world) is None


def test_a_merged_revert_ends_the_pause_and_runs_no_unit(world: World, github: Hosting, pause: dict[str, str]) -> None:
    world.git("revert", "--no-edit", pause["removedCommit"])

    assert github.merge(), github.log

    assert world.ran() == []
    assert reported_pause(world) is None


def test_a_reapply_uses_the_restored_commit(world: World, github: Hosting, pause: dict[str, str]) -> None:
    assert github.dispatch("nyl-operate", operation="reapply", environment="dev", unit="app", reason="Test"), github.log

    assert world.ran() == ["app", "v1"]
    assert reported_pause(world) == pause


def test_a_reconcile_ends_the_pause_only_with_the_option(world: World) -> None:
    assert "NYL-ENVIRONMENT-PAUSED" in world.reconcile(exits=2).codes

    report = world.reconcile("--end-rollback")

    assert "NYL-ENVIRONMENT-RESUMED" in {each["code"] for each in report.diagnostics}
    assert world.ran() == ["app", "v2"]
    assert reported_pause(world) is None
