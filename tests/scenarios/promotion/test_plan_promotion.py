"""`nyl plan --promote`."""

from pathlib import Path

import pytest

from tests.support.process.processes import Invocation
from tests.support.worlds import pipeline
from tests.support.worlds.copies import copied
from tests.support.worlds.pipeline import PATH, promote
from tests.support.worlds.world import World

STAGING = ("-e", "staging")


@pytest.fixture
def pending(tmp_path: Path) -> World:
    return copied(tmp_path, pipeline.pending)


def plan(world: World, *arguments: str, exits: int = 0) -> Invocation:
    return world.report("plan", *STAGING, "--promote", PATH, *arguments, exits=exits)


def test_the_plan_of_a_first_promotion_writes_nothing_and_covers_its_reconcile(tmp_path: Path) -> None:
    world, file = copied(tmp_path, pipeline.settled), tmp_path / "plan.json"
    refs = world.git("ls-remote", "origin")
    file.write_text(plan(world).stdout)
    assert world.git("ls-remote", "origin") == refs
    promote(world)
    world.reconcile(*STAGING, "--plan", file)
    assert world.ran() == ["deploy"]


@pytest.mark.long
def test_a_rollback_is_planned_without_a_reason_and_with_its_old_values(pending: World) -> None:
    old, file = pending.git("rev-parse", "HEAD^"), pending.tmp / "plan.json"
    promote(pending)
    pending.reconcile(*STAGING)
    file.write_text(plan(pending, "--revision", old).stdout)
    promote(pending.forget(), "--revision", old, "--reason", "Outage")
    pending.reconcile(*STAGING, "--plan", file)
    assert pending.ran() == ["deploy"]


def test_a_promoted_state_has_the_ordinary_plan(pending: World) -> None:
    assumed, ordinary = plan(pending, "--revision", "HEAD^"), pending.plan(*STAGING)
    assert assumed.unit("deploy", "staging") == ordinary.unit("deploy", "staging")


def test_a_rejected_state_is_planned_only_by_name_and_with_a_warning(pending: World) -> None:
    pending.nyl("attest", "-e", "dev", "--name", "qa", "--result", "fail")
    assert plan(pending, exits=2).codes == {"NYL-PROMOTE-NO-EVIDENCE"}
    named = plan(pending, "--revision", "HEAD")
    assert (named.codes, pending.git("rev-parse", "HEAD") in named.stdout) == ({"NYL-PROMOTE-NO-EVIDENCE"}, True)


def test_the_summary_repeats_the_promotion_in_its_commands(pending: World) -> None:
    file, state = pending.tmp / "plan.md", pending.state("desired")[:12]
    plan(pending, f"--report=markdown:{file}")
    assert f"nyl plan -e staging --promote {PATH} --state-revision {state}" in file.read_text()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (f"-e dev --promote {PATH}", "plans only the path's target, staging"),
        ("-e staging --revision HEAD", "require --promote"),
        (f"-e staging --promote {PATH} --local", "cannot be combined"),
    ],
)
def test_conflicting_options_are_rejected(pending: World, arguments: str, message: str) -> None:
    assert message in pending.nyl("plan", *arguments.split(), exits=1).stderr
