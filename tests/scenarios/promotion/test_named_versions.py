"""Every message names one commit for a unit's version, and `--revision` accepts each commit that nyl shows for it."""

import pytest

from tests.support.worlds import pipeline
from tests.support.worlds.world import World

MAILER = ("-e", "prod", "--unit", "mailer")


def mailer(world, version, **spec):
    return world.unit("mailer", script=f"echo {version}", idempotent=True, **spec)


def note(world, text):
    return world.write("README.md", text).commit(text)


def restores(world, revision):
    """Return the commit that the question of a rollback names, abbreviated."""
    plan = world.nyl("rollback", *MAILER, "--revision", revision, "--dry-run")
    return (plan.stdout + plan.stderr).partition("Restore:")[2].split()[0]


def shown(world, environment="prod"):
    (row,) = world.report("get", "versions", "mailer").json["details"]["versions"]
    return row["environments"][environment]["commit"]


def test_the_question_and_the_hold_name_the_units_commit_whichever_commit_selects_it(world: World):
    mailer(world.environment("prod"), "v0").unit("portal").initialise("prod")
    origin = mailer(world, "v1").commit("Release mailer")
    own = note(world, "Fix a typo")
    world.reconcile("-e", "prod")
    later = world.unit("portal", script="true").commit("Release portal")
    world.reconcile("-e", "prod")
    mailer(world, "v2").commit()
    world.reconcile("-e", "prod")

    assert own.startswith(restores(world, later))
    rollback = world.nyl("rollback", *MAILER, "--revision", origin, "--yes")
    assert f"rolled back to commit {own[:12]}" in rollback.stderr
    assert later[:8] not in rollback.stdout + rollback.stderr
    assert world.report("rollback", *MAILER, "--revision", origin, "--yes").verdicts("prod") == {"mailer": "current"}


@pytest.mark.long
def test_a_version_is_accepted_under_the_origin_that_it_has_in_another_environment(world: World):
    values = {"values": {"REPLICAS": "{{ values.replicas }}"}}
    world.environment("dev", values={"replicas": 1}).environment("prod", values={"replicas": 2})
    mailer(world, "v0", env=values).initialise("dev", "prod")
    origin = mailer(world, "v1", env=values).commit("Release mailer")
    own = world.environment("prod", values={"replicas": 3}).commit("Scale")
    world.reconcile("-e", "dev", "-e", "prod")
    assert shown(world) == origin
    mailer(world, "v2", env=values).commit()
    world.reconcile("-e", "prod")
    assert own.startswith(restores(world, origin))


@pytest.mark.long
def test_an_origin_selects_among_the_promoted_values_that_one_commit_deployed(world: World):
    def build(tag):
        return world.unit("build", labels={"in": "dev"}, writes={"tag": tag})

    world.environment("dev", unitSelector={"matchLabels": {"in": "dev"}})
    pipeline.declare_path(
        world, to={"environment": "prod"}, values={"tag": {"select": {"unit": "build", "output": "tag"}}}
    )
    script = f"cp $NYL_INPUTS {world.tmp}/running"
    world.unit("mailer", labels={"in": "prod"}, script=script, values={"tag": {"fromPromotion": {"value": "tag"}}})
    world.environment("prod", unitSelector={"matchLabels": {"in": "prod"}}, source={"revision": "stable"})
    build("v0").initialise("dev", "prod").git("push", "origin", "HEAD:refs/heads/stable")
    origins = {}
    for tag in ("v1", "v2", "v3"):
        origins[tag] = build(tag).commit(f"Build {tag}")
        world.reconcile()
        pipeline.promote(world)
        world.reconcile("-e", "prod")
    assert shown(world) == origins["v3"]

    assert origins["v1"].startswith(restores(world, origins["v1"]))
    world.nyl("rollback", *MAILER, "--revision", origins["v1"], "--yes")
    assert "v1" in (world.tmp / "running").read_text()
