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
def test_a_pinned_tag_is_restored_by_the_commit_that_its_own_environment_shows(world: World):
    def pin(staging, prod):
        world.environment("staging", values={"tag": staging}).environment("prod", values={"tag": prod})
        commit = world.commit(f"Pin {staging} and {prod}")
        world.reconcile("-e", "staging", "-e", "prod")
        return commit

    mailer(world, "v0", env={"values": {"IMAGE": "mailer:{{ values.tag }}"}})
    world.environment("staging", values={"tag": "1.0"}).environment("prod", values={"tag": "1.0"})
    world.initialise("staging", "prod")
    staged, own = pin("1.2", "1.1"), pin("1.2", "1.2")
    assert (shown(world, "staging"), shown(world)) == (staged, own)
    pin("1.3", "1.3")
    assert own.startswith(restores(world, own))


@pytest.mark.long
def test_the_history_of_a_rolled_back_unit_names_the_commit_that_it_runs(world: World):
    def sources(*options):
        transitions = world.report("history", *MAILER, *options).json["details"]["transitions"]
        return [each["source"] for each in transitions if each["source"]]

    mailer(world.environment("prod"), "v0").initialise("prod")
    good = mailer(world, "v1").commit()
    world.reconcile("-e", "prod")
    bad = mailer(world, "v2").commit()
    world.reconcile("-e", "prod")
    world.nyl("rollback", *MAILER, "--yes")
    fixed = mailer(world, "v3").unit("portal").commit()
    world.reconcile("-e", "prod", exits=(0, 2))
    assert sources("--limit", "1") == [good]
    world.nyl("resume", *MAILER)
    world.reconcile("-e", "prod")
    assert sources() == [fixed, good, good, bad, good]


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

    stable = world.git("rev-parse", "origin/stable")
    refused = world.nyl("rollback", *MAILER, "--revision", stable, "--yes", exits=2).stderr
    assert [each in refused for each in (f"--revision {stable}..", f"--revision {origins['v1']}")] == [True, True]
    assert origins["v1"].startswith(restores(world, origins["v1"]))
    world.nyl("rollback", *MAILER, "--revision", origins["v1"], "--yes")
    assert "v1" in (world.tmp / "running").read_text()
