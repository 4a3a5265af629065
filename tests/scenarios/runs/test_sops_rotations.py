"""`db` sets a password and `web` logs in with it, with the real sops and age."""

import shlex

import pytest

from tests.support.worlds.declarations import resource
from tests.support.worlds.sops import encrypt, set_secret
from tests.support.worlds.world import World

FILE = "secrets.yaml"
ROTATED = "NYL-SECRET-ROTATED"
NO_KEY = {"SOPS_AGE_KEY_FILE": ""}
USES_PASSWORD = {"env": {"secrets": {"PASSWORD": "password"}}, "idempotent": True}
STORED = '"${HOME%/*}/password"'


@pytest.fixture
def world(tmp_path):
    world = World(tmp_path).environment()
    encrypt(world, FILE, "password: old-password\n")
    return web(db(configure(world, redeploy=False)))


def configure(world, *, redeploy):
    return world.write(
        "nyl.toml", f'[secrets]\nprovider = "sops"\nfile = "{FILE}"\nredeploy = {str(redeploy).lower()}\n'
    )


def db(world, **spec):
    return world.unit("db", script=f'echo "$PASSWORD" > {STORED}', **USES_PASSWORD | spec)


def web(world, version=1):
    script = f'test ! -e "${{HOME%/*}}/outage" && grep -qx "$PASSWORD" {STORED} # {version}'
    return world.unit("web", script=script, dependsOn=["db"], **USES_PASSWORD)


def rotate(world):
    set_secret(world, FILE, "password", "new-password")
    world.forget().commit()


def paste_fix(world, result):
    """Run the commands of a report's first diagnostic, which must be about the rotation."""
    first = result.diagnostics[0]
    assert first["code"] == ROTATED
    for text in first["fix"].split("`"):
        if text.startswith("nyl "):
            world.nyl(*shlex.split(text)[1:])


def test_rotation_is_planned_and_deployed_as_one_change(world):
    world.initialise().reconcile()
    configure(world.forget(), redeploy=True).commit()
    assert (world.reconcile().codes, world.ran()) == (set(), [])
    rotate(world)
    assert world.report("status", exits=2, environ=NO_KEY).verdicts()["db"] == "ready"
    assert world.nyl("plan", "-e", "dev", exits=2, environ=NO_KEY).stdout.count("secret password changed") == 2
    (world.tmp / "plan.json").write_text(world.plan("--preview").stdout)
    assert (world.reconcile("--plan", world.tmp / "plan.json").codes, world.ran()) == (set(), ["db", "web"])
    assert world.plan("--detailed-exitcode", exits=0).codes == set()


def test_rotation_waits_for_an_approval_and_continues_after_a_failure(world):
    db(configure(world, redeploy=True), approval="manual").initialise().reconcile("--approve", "db")
    rotate(world)
    assert (world.reconcile(exits=2).verdicts()["db"], world.ran()) == ("awaiting-approval", [])
    (world.tmp / "outage").touch()
    world.reconcile("--approve", "db", exits=3)
    assert "restore the previous value of `password`" in world.nyl("status", exits=3, environ=NO_KEY).stderr
    (world.tmp / "outage").unlink()
    world.reconcile()
    assert world.ran() == ["db", "web", "web"]


def test_rotation_is_not_idle_among_several_environments(world):
    configure(world, redeploy=True).environment("prod").initialise("dev", "prod").reconcile("-e", "dev", "-e", "prod")
    rotate(world)
    world.reconcile("-e", "dev", "-e", "prod")
    assert sorted(world.ran()) == ["db", "db", "web", "web"]


@pytest.mark.long
def test_failed_release_is_repaired_by_deploying_the_rotation(world):
    world.initialise().reconcile()
    rotate(world)
    assert world.report("status", exits=0, environ=NO_KEY).codes == {ROTATED}
    web(world, 2).commit()
    paste_fix(world, world.reconcile(exits=3))
    assert (world.report("status").codes, world.ran()) == (set(), ["web", "db", "web"])


def test_status_page_shows_a_pending_rotation(world):
    world.initialise().reconcile()
    rotate(world)
    world.nyl("status", "--report", f"html:{world.tmp}/status.html", environ=NO_KEY)
    assert ROTATED in (world.tmp / "status.html").read_text()


@pytest.mark.long
def test_promotion_warns_and_its_failed_release_is_repaired_by_deploying_the_rotation(world):
    path = resource(
        "gitops.nyl/v1", "PromotionPath", "release", {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
    )
    world.environment("prod", source={"fromPromotion": {"path": "release"}}).write("paths.yaml", path)
    world.initialise("dev", "prod").reconcile()
    assert world.report("promote", "release").codes == set()
    world.reconcile("-e", "prod")
    web(world, 2).commit()
    world.reconcile()
    rotate(world)
    (warning,) = world.report("promote", "release", "--dry-run", environ=NO_KEY).diagnostics
    assert "--unit db --unit web --reapply" in warning["fix"]
    assert world.report("promote", "release").codes == {ROTATED}
    world.reconcile("-e", "prod", exits=3)
    paste_fix(world, world.report("status", "-e", "prod", exits=3))
    assert (world.report("status", "-e", "prod").codes, world.ran()) == (set(), ["web", "db", "web"])


def test_redeploy_is_rejected_for_a_provider_whose_rotations_are_invisible(world):
    (error,) = world.write("nyl.toml", "[secrets]\nredeploy = true\n").report("validate", exits=1).diagnostics
    assert "requires the provider `sops`" in error["message"]
