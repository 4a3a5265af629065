"""Current code obeys and lifts the freeze that record_freeze.py left, and reads the approvers in its history."""

from pathlib import Path

import pytest

from tests.compatibility.record_freeze import UNTIL
from tests.compatibility.snapshot import restore, since
from tests.support.worlds.world import World

pytestmark = pytest.mark.parametrize("release", since("0.14.0"))


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/freeze")


@pytest.mark.every_release
def test_an_earlier_promotion_waits_until_the_freeze_is_lifted(world: World) -> None:
    stopped = world.nyl("reconcile", "-e", "staging", exits=2)
    assert f"staging is frozen until {UNTIL}: Year-end close" in " ".join(stopped.stderr.split())
    assert world.ran() == []

    world.nyl("unfreeze", "-e", "staging")

    assert world.reconcile("-e", "staging").codes == set()
    assert world.ran() == ["deploy"]


def test_approvers_and_reasons_stay_in_the_history(world: World) -> None:
    transitions = world.report("history", "-e", "staging").json["details"]["transitions"]
    by_operation = {each["operation"]: each for each in transitions}

    freeze, deployment = by_operation["freeze"], by_operation["reconcile"]
    assert (freeze["reason"], freeze["until"]) == ("Year-end close", UNTIL)
    assert [(each["by"], each["identity"]) for each in deployment["approvers"]] == [(["reviewer"], "asserted")]
