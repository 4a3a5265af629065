"""A few short histories. `scripts/soak team` plays the others."""

import pytest

from tests.scenarios.team.histories import NAMED, parse, play

SETTLING = {
    "readme-in-module": "follow approve",
    "early-auto-merge": "follow approve",
    "auto-merge-after-plan": "approve",
    "replaced-database": "approve",
    "restored-volume": "follow approve",
    "fix-after-rollback": "follow approve",
    "late-rollback": "reconcile",
    "promotion-after-rollback": "follow follow",
    "rotation-after-rollback": "reconcile follow promote",
    "reapply-after-rollback-of-both": "reconcile follow approve",
    "drift-after-hotfix": "promote follow",
    "reapply-after-hotfix": "promote follow",
    "rotation-after-hotfix": "promote follow",
    "old-gate-after-hotfix": "follow approve",
    "undone-volume": "promote follow follow",
    "stalled-team": "push:docs retry:payments follow approve",
}
"""The steps that the team needs after each history to get `main` deployed."""


@pytest.fixture(scope="session")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("team")


@pytest.mark.long
@pytest.mark.tools
@pytest.mark.parametrize("name", SETTLING)
def test_the_history_holds_without_extra_steps(directory, name):
    result = play(directory, name)

    assert result.holds, result.describe(trace=True)
    assert result.settling == SETTLING[name].split(), result.describe(trace=True)


def test_every_named_history_has_valid_steps():
    assert all(steps for _, steps in map(parse, NAMED))


def test_a_mistyped_step_is_rejected():
    with pytest.raises(ValueError, match="ship:relase is neither a history nor a step"):
        parse("push:docs ship:relase")
