"""The exit codes and read-only behaviour of `nyl plan`."""

import pytest

from nyl.core.codes import Code
from nyl.engine.model.requests import Proposal
from nyl.engine.planning.explanations import OUTSIDE
from tests.engine.projects import initialised, planned, reconciled, verdicts
from tests.support.worlds.world import World


def test_a_plan_exits_2_for_what_waits_and_with_detailed_exit_codes_for_what_would_run(world: World) -> None:
    initialised(world.environment().unit("a"))
    before = world.refs()
    assert (planned(world).exit, planned(world, detailed_exitcode=True).exit) == (0, 2)
    assert world.refs() == before
    reconciled(world)
    assert planned(world, detailed_exitcode=True).exit == 0
    world.unit("b", dependsOn=["c"]).unit("c").commit()
    assert (verdicts(planned(world)), planned(world).exit) == (
        {"dev/a": "none", "dev/c": "execute", "dev/b": "blocked"},
        2,
    )


@pytest.mark.slow
def test_units_kept_outside_the_ownership_set_are_shown_and_explained(world: World) -> None:
    reconciled(initialised(world.environment().unit("a").unit("kept", deletionPolicy="Retain")))
    world.remove("units/kept.yaml").commit()
    reconciled(world)
    report = planned(world, explain=("kept",))
    assert (verdicts(report), report.exit) == ({"dev/a": "none", "dev/kept": "none"}, 0)
    assert report.environments[0].units[-1].explanation == OUTSIDE
    assert [diagnostic.code for diagnostic in planned(world, explain=("kpt",)).all_diagnostics] == [Code.UNIT_UNKNOWN]


@pytest.mark.slow
def test_units_that_leave_make_a_plan_exit_1_only_when_that_was_requested(world: World) -> None:
    initialised(world.environment().unit("a").unit("b"))
    reconciled(world)
    world.remove("units/b.yaml").commit()
    report = planned(world)
    assert [entry.unit for entry in report.environments[0].leaving] == ["b"]
    assert (report.exit, planned(world, fail_on_leaving=True).exit) == (0, 1)


@pytest.mark.slow
def test_commits_about_to_be_pushed_are_planned_as_if_already_pushed(world: World) -> None:
    pin = world.environment().environment("pinned").unit("a").commit()
    initialised(world.environment("pinned", source={"revision": "main", "commit": pin}), "dev", "pinned")
    tip = world.unit("b").commit(push=False)
    assert [diagnostic.code for diagnostic in planned(world).all_diagnostics] == [Code.SOURCE_UNREACHABLE]
    report = planned(world, "dev", "pinned", proposal=Proposal(tip))
    assert [(section.environment, section.source) for section in report.environments] == [("dev", tip), ("pinned", pin)]
    assert verdicts(report) == {"dev/a": "execute", "dev/b": "execute", "pinned/a": "execute"}
