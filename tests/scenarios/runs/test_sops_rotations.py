"""`db` sets a password and `web` logs in with it, with the real sops and age."""

from functools import partial

import pytest

from tests.support.worlds.declarations import resource
from tests.support.worlds.passwords import (
    FILE,
    ROTATED,
    USES_PASSWORD,
    db,
    deploy_by_hand,
    live,
    manual,
    paste_fix,
    project,
    reencrypt,
    rotate,
    web,
)
from tests.support.worlds.previews import PREVIEWED, template, up
from tests.support.worlds.sops import set_secret

NO_KEY = {"SOPS_AGE_KEY_FILE": ""}


@pytest.fixture
def world(tmp_path):
    return project(tmp_path)


def test_rotation_is_planned_and_deployed_as_one_change(world):
    world.initialise().reconcile()
    rotate(world)
    assert world.report("status", exits=2, environ=NO_KEY).verdicts()["db"] == "ready"
    assert world.nyl("plan", "-e", "dev", exits=2, environ=NO_KEY).stdout.count("secret password changed") == 2
    (world.tmp / "plan.json").write_text(world.plan("--preview").stdout)
    assert (world.reconcile("--plan", world.tmp / "plan.json").codes, world.ran()) == (set(), ["db", "web"])
    assert world.plan("--detailed-exitcode", exits=0).codes == set()


def test_rotation_waits_for_an_approval_and_continues_after_a_failure(world):
    db(world, approval="manual").initialise().reconcile("--approve", "db")
    rotate(world)
    assert (world.reconcile(exits=2).verdicts()["db"], world.ran()) == ("awaiting-approval", [])
    (world.tmp / "outage").touch()
    world.reconcile("--approve", "db", exits=3)
    assert "restore the previous value of `password`" in world.nyl("status", exits=3, environ=NO_KEY).stderr
    (world.tmp / "outage").unlink()
    world.reconcile()
    assert world.ran() == ["db", "web", "web"]


def test_rotation_is_not_idle_among_several_environments(world):
    world.environment("prod").initialise("dev", "prod").reconcile("-e", "dev", "-e", "prod")
    rotate(world)
    world.reconcile("-e", "dev", "-e", "prod")
    assert sorted(world.ran()) == ["db", "db", "web", "web"]


def test_a_release_deploys_the_whole_rotation(world):
    world.initialise().reconcile()
    rotate(web(world, 2))
    assert (world.reconcile().codes, world.ran(), live(world)) == (set(), ["db", "web"], ("new-password", 2))


def release_web(world):
    web(world, 2)


def release_db(world):
    db(world, values={"size": 2})


@pytest.mark.parametrize(
    ("obstacle", "release", "waiting"),
    [
        (manual, release_web, "web"),
        pytest.param(manual, release_db, "db", marks=pytest.mark.long),
        pytest.param(partial(db, idempotent=False), release_web, "web", marks=pytest.mark.long),
        pytest.param(partial(web, idempotent=False), release_db, "db", marks=pytest.mark.long),
    ],
)
def test_a_release_waits_until_the_printed_commands_deploy_the_rotation(world, obstacle, release, waiting):
    obstacle(world).initialise().reconcile()
    release(world)
    rotate(world)
    stopped = world.reconcile(exits=2)
    assert (stopped.environment("dev")["units"][waiting]["cause"], world.ran()) == ("rotation", [])
    paste_fix(world, stopped)
    assert (world.report("status").codes, world.ran(), live(world)[0]) == (set(), ["db", "web"], "new-password")


@pytest.mark.long
def test_a_release_waits_for_a_held_dependent_until_it_is_resumed(world):
    world.initialise().reconcile()
    world.nyl("hold", "-e", "dev", "--unit", "web", "--reason", "Incident")
    release_db(world)
    rotate(world)
    assert ("resume web first" in world.reconcile(exits=2).stdout, world.ran()) == (True, [])
    world.nyl("resume", "-e", "dev", "--unit", "web")
    assert (world.reconcile().codes, world.ran()) == (set(), ["db", "web"])


@pytest.mark.long
def test_a_release_of_a_one_off_script_takes_its_dependents_along(world):
    db(world, idempotent=False).unit("worker", dependsOn=["web"], **USES_PASSWORD).initialise().reconcile()
    rotate(web(db(world, idempotent=False, values={"size": 2}), 2))
    world.reconcile()
    assert live(world) == ("new-password", 2)
    assert (world.reconcile().codes, world.ran()) == (set(), ["db", "web", "worker"])


def test_only_reapply_restores_a_password_that_was_replaced_by_hand(world):
    world.initialise().reconcile()
    deploy_by_hand(world)
    assert world.reconcile().codes == {ROTATED}
    release_db(world)
    world.commit()
    stopped = world.reconcile(exits=2)
    assert (world.ran(), live(world)) == ([], ("by-hand", 1))
    paste_fix(world, stopped)
    assert (world.report("status").codes, live(world)) == (set(), ("old-password", 1))


@pytest.mark.long
def test_reencryption_does_not_restore_a_password_that_was_replaced_by_hand(world):
    world.initialise().reconcile()
    deploy_by_hand(world)
    reencrypt(world)
    assert (world.reconcile().codes, world.ran(), live(world)) == ({ROTATED}, [], ("by-hand", 1))


@pytest.mark.long
def test_the_printed_commands_end_the_wait_after_the_password_is_set_again(world):
    world.initialise().reconcile()
    deploy_by_hand(world)
    set_secret(world, FILE, "password", "by-hand")
    web(world, 2).commit()
    paste_fix(world, world.reconcile(exits=2))
    assert (world.report("status").codes, live(world)) == (set(), ("by-hand", 2))


@pytest.mark.long
@pytest.mark.parametrize("is_deployed_first", [False, True])
def test_a_reverted_rotation_is_deployed(world, is_deployed_first):
    world.initialise().reconcile()
    set_secret(world, FILE, "password", "new-password")
    if is_deployed_first:
        world.reconcile("--unit", "db", "--unit", "web", "--reapply", "--reason", "Leak")
    world.commit()
    assert (world.reconcile().codes, live(world)) == (set(), ("new-password", 1))
    world.git("revert", "--no-commit", "HEAD")
    world.commit()
    assert (world.reconcile().codes, live(world)) == (set(), ("old-password", 1))


@pytest.mark.long
def test_a_new_unit_waits_until_the_printed_commands_deploy_the_rotation(world):
    db(world, idempotent=False).initialise().reconcile()
    rotate(world.unit("worker", dependsOn=["db"], **USES_PASSWORD))
    stopped = world.reconcile(exits=2)
    assert world.ran() == []
    paste_fix(world, stopped)
    assert (world.report("status").codes, world.ran()) == (set(), ["db", "web", "worker"])


@pytest.mark.long
def test_the_printed_commands_finish_a_rollback_after_reencryption(world):
    world.unit("seed", dependsOn=["db"], **USES_PASSWORD | {"idempotent": False}).initialise().reconcile()
    web(world, 2).commit()
    world.reconcile()
    reencrypt(world)
    stopped = world.report("rollback", "-e", "dev", "--yes", exits=2)
    paste_fix(world, stopped)
    assert live(world) == ("old-password", 1)


@pytest.mark.long
def test_a_preview_follows_the_secrets_of_its_branch(world):
    web(db(template(world), labels=PREVIEWED), labels=PREVIEWED).initialise()
    set_secret(world, FILE, "password", "trial")
    world.commit(branch="feature")
    up(world)
    world.git("revert", "--no-edit", "HEAD")
    assert (up(world).codes, live(world)) == (set(), ("old-password", 1))


def roll_back(world):
    web(world, 2).commit()
    world.reconcile()
    world.nyl("rollback", "-e", "dev", "--yes")
    return "NYL-ENVIRONMENT-PAUSED", 1


def roll_back_web(world):
    web(world, 2).unit("other", arguments=["2"]).commit()
    world.reconcile()
    world.reconcile("--source", "HEAD^", "--unit", "web")
    return "NYL-ENVIRONMENT-PAUSED", 1


def deploy_hotfix(world):
    world.git("switch", "-qc", "hotfix")
    web(world, 3).commit(branch="hotfix")
    world.git("switch", "-q", "main")
    world.reconcile("--source", "hotfix")
    return "NYL-HOTFIX-UNMERGED", 3


def freeze(world):
    world.nyl("freeze", "-e", "dev", "--reason", "Audit")
    web(world, 2).commit()
    return "NYL-ENVIRONMENT-FROZEN", 1


def pass_freeze_with_another_unit(world):
    stop = freeze(world.unit("other", arguments=["2"]))
    world.reconcile("--unit", "other", "--ignore-freeze", "--reason", "Urgent")
    return stop


def freeze_after_rollback(world):
    _, version = roll_back(world)
    world.nyl("freeze", "-e", "dev", "--reason", "Audit")
    return "NYL-ENVIRONMENT-FROZEN", version


@pytest.mark.long
@pytest.mark.parametrize(
    "incident", [roll_back, roll_back_web, deploy_hotfix, freeze, pass_freeze_with_another_unit, freeze_after_rollback]
)
@pytest.mark.parametrize(
    ("command", "is_manual"), [("reconcile", False), ("reconcile", True), ("plan", False), ("status", False)]
)
def test_the_printed_rotation_keeps_a_rollback_a_hotfix_or_a_freeze(world, incident, command, is_manual):
    (manual(world) if is_manual else world).unit("other").initialise().reconcile()
    stop, version = incident(world)
    rotate(world)
    paste_fix(world, world.report(command, "-e", "dev", exits=2))
    assert (world.ran(), live(world)) == (["db", "web"], ("new-password", version))
    assert world.reconcile(exits=2).codes == {stop}


def test_status_page_shows_a_pending_rotation(world):
    manual(world).initialise().reconcile()
    rotate(world)
    world.nyl("status", "--report", f"html:{world.tmp}/status.html", environ=NO_KEY)
    assert ROTATED in (world.tmp / "status.html").read_text()


@pytest.mark.long
def test_a_promotion_warns_and_its_release_waits_for_a_manual_rotation(world):
    path = resource(
        "gitops.nyl/v1", "PromotionPath", "release", {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
    )
    world.environment("prod", source={"fromPromotion": {"path": "release"}}).write("paths.yaml", path)
    manual(world).initialise("dev", "prod").reconcile()
    assert world.report("promote", "release").codes == set()
    world.reconcile("-e", "prod")
    web(world, 2).commit()
    world.reconcile()
    rotate(world)
    (warning,) = world.report("promote", "release", "--dry-run", environ=NO_KEY).diagnostics
    assert "--unit db --unit web --reapply" in warning["fix"]
    assert world.report("promote", "release").codes == {ROTATED}
    world.reconcile("-e", "prod", exits=2)
    paste_fix(world, world.report("status", "-e", "prod", exits=2))
    assert (world.report("status", "-e", "prod").codes, world.ran()) == (set(), ["db", "web"])


def test_redeploy_is_rejected_for_a_provider_whose_rotations_are_invisible(world):
    (error,) = world.write("nyl.toml", "[secrets]\nredeploy = true\n").report("validate", exits=1).diagnostics
    assert "requires the provider `sops`" in error["message"]
