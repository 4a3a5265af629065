"""Current code reads the summaries in the promotion records that record_summaries.py left."""

from pathlib import Path

import pytest

from nyl.engine.rules.promotions.versions import summarize_rollbacks
from nyl.state.storage import codec
from tests.compatibility.snapshot import restore, since
from tests.support.worlds.world import World

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("release", since("0.5.0"))]


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/summaries")


def promotion(commit: str) -> tuple[str, ...]:
    return ("promote", "launch", "--revision", commit, "--reason", "Needed")


def test_a_summarized_failure_blocks_a_later_commit_until_it_passes(world: World) -> None:
    failed = world.git("rev-parse", "failed", cwd=world.origin)
    untested = world.unit("candidate", labels={"in": "testing"}, arguments=["untested"]).commit()
    world.reconcile("-e", "testing")

    assert failed[:12] in world.nyl(*promotion(untested), exits=2).stderr

    world.nyl("attest", "-e", "testing", "--name", "qa", "--result", "pass")
    world.nyl(*promotion(untested))


def test_a_summarized_rollback_blocks_its_version(world: World) -> None:
    rolled_back = world.git("rev-parse", "rolled-back", cwd=world.origin)

    stopped = world.nyl(*promotion(rolled_back), exits=2)

    assert f"rolled back from commit {rolled_back[:12]} by promotion 3" in stopped.stderr


def test_the_current_record_is_enough_to_find_the_rollback(world: World) -> None:
    """A command that ignored the summary would still find the rollback, by reading the earlier records."""
    path = "desired/promotions/launch.yaml"
    record = codec.decode(codec.PROMOTION_RECORD, world.stored(path, "desired", "live"), codec.Origin("release", path))

    (rejected,) = summarize_rollbacks([record], "testing", ("launch",)).rejected

    assert (rejected.commit, rejected.reason) == (world.git("rev-parse", "rolled-back", cwd=world.origin), "Slow")


@pytest.mark.every_release
def test_an_upgrade_runs_no_unit(world: World) -> None:
    world.commit("Upgrade nyl")

    assert world.reconcile("-e", "live").verdicts("live") == {"site": "current"}
    assert world.ran() == []
