"""A freeze stops deployments and promotions, and each printed command does what was first asked for."""

import re

import pytest

from tests.support.printed_commands import printed
from tests.support.worlds.freezes import FROZEN, URGENT, deployed, freeze, live, promoted, release
from tests.support.worlds.world import World

__all__ = ["deployed", "promoted"]


@pytest.fixture
def frozen(deployed: World) -> World:
    assert freeze(deployed).codes == set()
    release(deployed, "v2").commit()
    return deployed


def test_a_reconcile_stops_until_the_freeze_ends(frozen: World) -> None:
    state = frozen.state_refs()
    stopped = frozen.nyl("reconcile", "-e", "dev", exits=2)
    assert "dev is frozen: Year-end close (by " in stopped.stderr
    assert (frozen.ran(), frozen.state_refs()) == ([], state)

    frozen.nyl(*printed(stopped.stderr, "unfreeze"))
    assert frozen.ran() == []
    assert (frozen.reconcile().codes, live(frozen)) == (set(), "v2")


def test_an_urgent_change_keeps_the_freeze(frozen: World) -> None:
    frozen.unit("other", script=": changed").commit()
    stopped = frozen.nyl("reconcile", "-e", "dev", "--unit", "app", exits=2)
    frozen.nyl(*printed(stopped.stderr, "reconcile"))
    assert "Urgent" in frozen.message()
    assert (frozen.reconcile(exits=2).codes, frozen.ran()) == ({FROZEN}, ["app"])


def test_the_approval_of_an_urgent_change_passes_too(frozen: World) -> None:
    release(frozen, "v2", approval="manual").commit()
    waiting = frozen.nyl("reconcile", "-e", "dev", *URGENT, exits=2)
    frozen.nyl(*printed(waiting.stderr, "reconcile"))
    assert live(frozen) == "v2"


def test_only_changes_stop(deployed: World) -> None:
    freeze(deployed)
    deployed.write("README.md", "An edit\n").commit()
    assert deployed.reconcile().codes == {FROZEN}
    deployed.reconcile("--unit", "app", "--reapply", "--reason", "Again", exits=2)
    deployed.unit("new").commit()
    deployed.reconcile(exits=2)
    assert deployed.ran() == []


def test_a_teardown_works_and_keeps_the_freeze(deployed: World) -> None:
    deployed.unit("cache", teardown={"command": ["true"]}).commit()
    deployed.reconcile()
    freeze(deployed)
    deployed.nyl("teardown", "-e", "dev", "--unit", "cache", "--yes")
    assert deployed.reconcile(exits=2).codes == {FROZEN}


def test_a_second_freeze_replaces_the_end_and_then_expires(frozen: World) -> None:
    freeze(frozen, "--until", "2999-01-08T09:00+01:00")
    assert "dev is frozen until 2999-01-08T08:00:00Z" in frozen.reconcile(exits=2).stdout
    frozen.edit_state("desired/environment.yaml", "2999-", "1999-")
    assert (frozen.reconcile().codes, live(frozen)) == (set(), "v2")


def test_status_the_page_and_the_plan_comment_show_the_freeze(frozen: World) -> None:
    page, comment = frozen.tmp / "status.html", frozen.tmp / "comment.md"
    status = frozen.nyl("status", f"--report=html:{page}", exits=2)
    frozen.plan(f"--report=markdown:{comment}")
    for text in (status.stderr, page.read_text(), comment.read_text().partition("[!IMPORTANT]")[2]):
        assert "dev is frozen: Year-end close" in text.replace("`", "")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("freeze -e dev", "requires --reason"),
        ("freeze -e dev --reason Audit --until 2999-01-08T09:00", "with its zone"),
        ("freeze -e dev --reason Audit --until soon", "such as 3d"),
        ("freeze -e dev --reason Audit --until 1999-01-08T09:00Z", "in the past"),
        ("reconcile -e dev --ignore-freeze", "requires --reason"),
        ("promote release --ignore-freeze", "requires --reason"),
        ("resume -e dev", "nyl unfreeze"),
    ],
)
def test_bad_input_changes_nothing(deployed: World, line: str, message: str) -> None:
    state = deployed.state_refs()
    assert message in " ".join(deployed.nyl(*line.split(), exits=1).stderr.split())
    assert deployed.state_refs() == state


def test_an_environment_that_was_never_deployed_cannot_be_frozen(world: World) -> None:
    world.environment().unit("app").initialise()
    assert "never been deployed" in world.nyl("freeze", "-e", "dev", "--reason", "Audit", exits=1).stderr


def test_a_freeze_warns_if_the_last_reconcile_would_ignore_it(deployed: World) -> None:
    release(deployed, "v2").commit()
    deployed.reconcile()
    ref = "refs/heads/nyl/dev/desired"
    deployed.git("fetch", "origin", ref)
    message = re.sub("Nyl-Version: .*", "Nyl-Version: 0.13.0", deployed.message("desired"))
    older = deployed.git("commit-tree", "FETCH_HEAD^{tree}", "-p", "FETCH_HEAD", stdin=message)
    deployed.git("push", "origin", f"{older}:{ref}")
    assert "used nyl 0.13.0, which ignores a freeze" in freeze(deployed).stdout


def roll_back_and_fix(world: World) -> None:
    release(world, "broken").commit()
    world.reconcile()
    freeze(world)
    world.nyl("rollback", "-e", "dev", "--yes")
    assert live(world) == "v1"
    release(world, "fixed").commit()


def test_a_rollback_passes_and_one_command_ends_its_pause(deployed: World) -> None:
    roll_back_and_fix(deployed)
    stopped = deployed.nyl("reconcile", "-e", "dev", exits=2)
    assert "was rolled back" in " ".join(stopped.stderr.split())
    deployed.nyl(*printed(stopped.stderr, "reconcile"))
    assert live(deployed) == "fixed"


def test_the_printed_command_deploys_the_hotfix_and_later_drops_it(frozen: World) -> None:
    frozen.git("checkout", "-b", "hotfix", "HEAD^")
    frozen.unit("other", script=": hotfix").commit(branch="hotfix")
    frozen.git("checkout", "main")
    stopped = frozen.nyl("reconcile", "-e", "dev", "--source", "hotfix", exits=2)
    frozen.nyl(*printed(stopped.stderr, "reconcile"))
    assert (frozen.ran(), live(frozen)) == (["other"], "v1")

    stopped = frozen.nyl("reconcile", "-e", "dev", exits=2)
    assert "runs the hotfix" in " ".join(stopped.stderr.split())
    frozen.nyl(*printed(stopped.stderr, "reconcile"))
    assert live(frozen) == "v2"


def test_the_wrong_command_names_the_right_one(deployed: World) -> None:
    roll_back_and_fix(deployed)
    resumed = deployed.nyl("resume", "-e", "dev", "--unit", "app")
    assert printed(resumed.stderr, "reconcile") == ["reconcile", "-e", "dev", "--end-rollback"]
    stopped = deployed.nyl("reconcile", "-e", "dev", "--end-rollback", exits=2)
    assert printed(stopped.stderr, "unfreeze") == printed(resumed.stderr, "unfreeze")

    deployed.nyl("hold", "-e", "dev", "--unit", "app")
    unfrozen = deployed.nyl(*printed(stopped.stderr, "unfreeze"))
    assert "not frozen" in deployed.nyl("unfreeze", "-e", "dev").stdout
    held = deployed.nyl(*printed(unfrozen.stderr, "reconcile"), exits=2)
    assert printed(held.stderr, "resume") == printed(unfrozen.stderr, "resume")
    deployed.nyl(*printed(held.stderr, "resume"))
    deployed.reconcile()
    assert live(deployed) == "fixed"


def test_a_promotion_passes_with_one_flag_and_can_be_rolled_back(promoted: World) -> None:
    freeze(promoted, environment="prod")
    assert FROZEN in promoted.plan("-e", "prod", "--promote", "release").codes
    stopped = promoted.nyl("promote", "release", "-o", "text", exits=2)
    promoted.nyl(*printed(stopped.stderr, "promote"))
    freeze(promoted, "--until", "3d", environment="prod")
    promoted.reconcile("-e", "prod")
    assert live(promoted, "prod") == "v2"

    promoted.reconcile("-e", "prod", "--unit", "app", "--reapply", "--reason", "Again", exits=2)
    promoted.nyl("rollback", "-e", "prod", "--yes")
    assert live(promoted, "prod") == "v1"


def test_a_promotion_from_before_the_freeze_waits(promoted: World) -> None:
    freeze(promoted)  # A frozen environment's versions can still be promoted.
    promoted.nyl("promote", "release")
    freeze(promoted, environment="prod")
    stopped = promoted.nyl("reconcile", "-e", "prod", exits=2)
    promoted.nyl(*printed(stopped.stderr, "reconcile"))
    assert live(promoted, "prod") == "v2"
