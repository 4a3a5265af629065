"""Warnings come before the run that they predict, agree with each other, and have fixes that work."""

import re

import pytest

from tests.support import tools
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.policies import NO_DELETIONS, bucket, conftest_policy, deployed_acl
from tests.support.worlds.world import World


def follow(world: World, report) -> None:
    (warning,) = report.diagnostics
    world.nyl(*re.findall("`nyl ([^`]*)`", warning["fix"])[-1].split(), exits=(0, 2))


def test_a_plan_warns_about_the_missing_credentials_of_a_script(world: World) -> None:
    env = {"passthrough": ["REGION"], "secrets": {"KEY": "api-key"}}
    world.environment().unit("build", writes={"image": "v1"})
    world.unit("deploy", env=env, values={"image": from_unit("build", "image")}).initialise()

    (warning,) = world.plan().diagnostics
    assert warning["code"] == "NYL-CREDENTIALS-MISSING"
    assert warning["fix"].startswith("set `REGION` and `NYL_SECRET_API_KEY`")
    assert not world.plan(environ={"REGION": "eu", "NYL_WITHHELD_VARIABLES": "NYL_SECRET_API_KEY"}).codes
    assert not world.plan(environ={"NYL_WITHHELD_VARIABLES": "*"}).codes

    config = (world.project / "nyl.toml").read_text()
    world.write("nyl.toml", f'{config}\n[secrets]\nprovider = "command"\ncommand = ["touch", "read"]\n').commit()
    assert not world.plan(environ={"REGION": "eu"}).codes
    assert not (world.project / "read").exists()


def test_a_rename_without_moved_from_has_one_fix(world: World) -> None:
    tools.tofu()
    bucket(world.environment(), "private").initialise().reconcile()
    declaration = (world.project / "units/bucket.yaml").read_text()
    world.write("units/bucket.yaml", re.sub(r'(name"?: "?)bucket', r"\1assets", declaration)).commit()

    for command in ("plan", "reconcile", "status"):
        fixes = {each["fix"] for each in world.report(command, "-e", "dev", exits=None).diagnostics}
        assert ["add `movedFrom: bucket`" in fix for fix in fixes] == [True], fixes


def test_the_fix_of_a_teardown_preview_tears_the_unit_down(world: World) -> None:
    dropped = world.tmp / "dropped"
    world.environment().unit("db", teardown=["touch", str(dropped)], approval="manual")
    world.initialise().reconcile("--approve", "db")
    follow(world, world.plan("--teardown", "--unit", "db"))
    assert dropped.exists()


@pytest.mark.long
def test_the_fix_of_a_teardown_that_a_policy_stopped_finishes_it(world: World) -> None:
    tools.tofu(), tools.tool("conftest")
    conftest_policy(bucket(world.environment(), "private"), NO_DELETIONS, enforcement="approval")
    world.initialise().reconcile()
    follow(world, world.report("teardown", "-e", "dev", "--unit", "bucket", "--hold", exits=2))
    assert deployed_acl(world) is None
