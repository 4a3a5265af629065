"""A rollback or a hotfix does not restore the revoked password in a unit's own SOPS file, with the real sops."""

import re
import shlex
import time

import pytest

from tests.support.worlds import pipeline
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.own_secrets import DISK, FILE, NEW, OLD, add_secret, live, module, rotate, script, terragrunt
from tests.support.worlds.sops import use_sops

pytestmark = pytest.mark.tools

ROLLBACK = ("rollback", "-e", "dev", "--yes")
STOP = f"it would restore an earlier value of password in {FILE}, which may have been revoked"


def first_release(world):
    world.environment(protectedRefs=["main", "hotfix"]).initialise().reconcile()
    world.git("tag", "v1")
    return world


def release(world, **options):
    world.commit()
    world.reconcile(**options)
    return world.forget()


def cause(call, environment="dev"):
    assert not re.search(f"{OLD}|{NEW}", call.stdout + call.stderr)
    return call.environment(environment)["units"]["app"].get("cause")


def follow(world, call, exits=0):
    """Run the command that approves `app`."""
    (fix,) = (each["fix"] for each in call.diagnostics if each["code"] == "NYL-APPROVAL-MISSING")
    (line,) = re.findall(r"`nyl ([^`]+--approve[^`]+)`", fix)
    return world.report(*shlex.split(line), exits=exits)


def hotfix(world, change):
    world.git("switch", "-qc", "hotfix", "v1")
    change(script(world, "fix"))
    world.commit(branch="hotfix")
    world.git("switch", "-q", "main")


def test_a_rollback_waits_at_an_earlier_password_while_the_consumers_go_back(world):
    def declare(version):
        world.unit("web", script=f"# {version}", values={"url": from_unit("app", "url")})
        return script(world, version, writes={"url": "app.example"})

    first_release(add_secret(declare("v1")))
    release(rotate(declare("v2")))
    stopped = world.report(*ROLLBACK, "--approve-all", exits=2)
    assert (cause(stopped), live(world), world.ran()) == ("older-secret", ("v2", NEW), ["web"])
    assert STOP in stopped.stdout
    assert "a revert or a fix that keeps the current SOPS file" in stopped.stdout
    follow(world, stopped)
    assert live(world) == ("v1", OLD)


@pytest.mark.long
def test_a_revert_that_keeps_the_file_ends_a_waiting_rollback(world):
    release(rotate(script(first_release(add_secret(script(world, "v1"))), "v2")))
    world.report(*ROLLBACK, exits=2)
    assert cause(world.report("status", "-e", "dev", exits=2)) == "older-secret"
    script(world, "v1").commit()
    world.reconcile("--end-rollback")
    assert live(world) == ("v1", NEW)


@pytest.mark.long
def test_the_plan_predicts_the_stop_of_a_unit_behind_a_producer_and_its_command_passes(world):
    def declare(version):
        world.unit("build", writes={"image": version})
        return script(world, version, values={"image": from_unit("build", "image")})

    first_release(add_secret(declare("v1")))
    release(rotate(declare("v2")))
    planned = world.report(*ROLLBACK, "--dry-run")
    assert f"unit app will wait for an approval once its dependencies have run: {STOP}" in planned.stdout
    assert "NYL-APPROVAL-INVALID" not in follow(world, planned).codes
    assert live(world) == ("v1", OLD)


@pytest.mark.long
def test_a_stop_names_both_the_older_secret_and_the_older_script(world):
    def declare(version):
        world.unit("build", writes={"image": version}).unit("job", script=f"# {version}", forwardOnly=None)
        return script(world, version, values={"image": from_unit("build", "image")}, idempotent=False, forwardOnly=None)

    first_release(add_secret(declare("v1")))
    release(rotate(declare("v2")))
    stopped = world.report(*ROLLBACK, "--approve", "job", exits=2)
    assert f"{STOP}; it is also an older version of a script that may be a migration" in stopped.stdout
    assert (cause(stopped), sorted(world.ran())) == ("older-secret", ["build", "job"])


@pytest.mark.long
def test_a_release_that_only_added_a_secret_rolls_back(world):
    release(rotate(script(first_release(add_secret(script(world, "v1"))), "v2"), "added"))
    world.report(*ROLLBACK)
    assert live(world) == ("v1", OLD)


@pytest.mark.long
def test_a_merged_revert_of_a_rotation_does_not_wait(world):
    release(rotate(first_release(add_secret(script(world, "v1")))))
    world.git("revert", "--no-commit", "HEAD")
    assert live(release(world)) == ("v1", OLD)


@pytest.mark.long
def test_a_listed_file_does_not_stop_a_unit_that_gets_the_key_from_nyl(world):
    def declare(version):
        body = f"echo {version} $PASSWORD > {world.tmp}/live-dev"
        env = {"secrets": {"PASSWORD": "password"}}
        return world.unit("app", script=body, env=env, files=["scripts/app.sh", FILE], idempotent=True)

    first_release(use_sops(add_secret(declare("v1")), FILE))
    release(rotate(declare("v2")))
    world.report(*ROLLBACK)
    assert live(world) == ("v1", NEW)


@pytest.mark.long
def test_a_file_that_a_script_reads_without_listing_it_counts(world):
    first_release(add_secret(script(world, "v1", files=["scripts/app.sh"])))
    release(rotate(script(world, "v2", files=["scripts/app.sh"])))
    assert cause(world.report(*ROLLBACK, exits=2)) == "older-secret"


@pytest.mark.long
def test_a_file_that_the_release_has_moved_counts(world):
    def declare(version):
        return world.unit("app", script=f"# {version}", files=["scripts/app.sh", "app"])

    first_release(add_secret(declare("v1")))
    rotate(declare("v2")).git("mv", FILE, "app/secrets.enc.yaml")
    assert STOP in release(world).report(*ROLLBACK, exits=2).stdout


@pytest.mark.long
def test_a_failed_release_may_have_set_the_new_password(world):
    first_release(add_secret(script(world, "v1")).unit("web", dependsOn=["app"]))
    world.unit("app", script="false", files=["scripts/app.sh", FILE], idempotent=True)
    release(rotate(world), exits=3)
    stopped = world.report(*ROLLBACK, exits=(2, 3))
    assert (cause(stopped), stopped.verdicts()["web"]) == ("older-secret", "blocked")
    follow(world, stopped)
    assert live(world) == ("v1", OLD)


@pytest.mark.long
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        pytest.param(lambda world: world, ("v1", NEW), id="keeps the old file"),
        pytest.param(lambda world: rotate(world, "token"), ("v1", NEW), id="rotates another secret"),
        pytest.param(lambda world: rotate(world, value="third"), ("fix", "third"), id="rotates it again"),
        pytest.param(lambda world: world.git("checkout", "main", "--", FILE), ("fix", NEW), id="takes the new file"),
    ],
)
def test_a_hotfix_from_an_older_release_deploys_only_a_current_password(world, change, expected):
    release(rotate(first_release(add_secret(script(world, "v1")))))
    time.sleep(1)  # SOPS records the time of an edit in whole seconds.
    hotfix(world, change)
    waits = expected[0] != "fix"
    assert (cause(world.plan("--source", "hotfix")) == "older-secret") is waits
    world.reconcile("--source", "hotfix", exits=2 if waits else 0)
    assert live(world) == expected


@pytest.mark.long
def test_the_rollback_of_one_unit_waits_too(world):
    release(rotate(script(first_release(add_secret(script(world, "v1"))), "v2")))
    stopped = world.report(*ROLLBACK, "--unit", "app", exits=2)
    assert (cause(stopped), live(world)) == ("older-secret", ("v2", NEW))
    follow(world, stopped)
    assert live(world) == ("v1", OLD)


@pytest.mark.long
def test_the_rollback_of_a_promotion_waits_too(world):
    def promote():
        pipeline.promote(world)
        world.reconcile("-e", "staging")

    pipeline.settled(script(add_secret(world), "v1", labels={"in": "staging"}))
    promote()
    pipeline.release(rotate(script(world, "v2", labels={"in": "staging"})), "v2")
    promote()
    stopped = world.report("rollback", "-e", "staging", "--yes", exits=2)
    assert cause(stopped, "staging") == cause(world.reconcile("-e", "staging", exits=2), "staging") == "older-secret"
    assert live(world, "staging") == ("v2", NEW)
    follow(world, stopped)
    assert live(world, "staging") == ("v1", OLD)


@pytest.mark.long
@pytest.mark.parametrize("declare", [module, terragrunt])
def test_a_module_waits_and_its_deletion_is_not_approved_with_the_secret(world, declare):
    first_release(declare(add_secret(world), "v1"))
    release(rotate(declare(world, "v2", DISK)))
    (reason,) = world.plan("--source", "v1").environment("dev")["units"]["app"]["reasons"]
    assert f"{STOP}; it would also delete terraform_data.disk" in reason

    stopped = world.report(*ROLLBACK, exits=2)
    assert (cause(stopped), live(world)) == ("older-secret", ("v2", NEW))
    stopped = follow(world, stopped, exits=2)
    assert (cause(stopped), live(world)) == ("no-destroy", ("v2", NEW))
    follow(world, stopped)
    assert live(world) == ("v1", OLD)
