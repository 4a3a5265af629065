"""The teams `a` and `b`, which read an output of `platform`. Each has a pipeline with a staging and a production."""

import os
from contextlib import contextmanager

from tests.support.worlds.declarations import resource

TEAMS = ("platform", "a", "b")
STAGES = ("staging", "prod")
PIPELINES = '[github.pipelines]\nplatform = "platform-*"\na = "team=a"\nb = "b-staging b-prod"\n'
_ENVIRONMENT = "{{ environment.metadata.name }}"


def declare_teams(world):
    for stage in STAGES:
        stage_group(world, stage)
    for team in TEAMS:
        release(world, team, "v1")
        for stage in STAGES:
            team_environment(world, team, stage)
    return world.write("nyl.toml", PIPELINES)


def deployed_teams(world):
    """Declare the teams and their workflows, and deploy them."""
    declare_teams(world).nyl("init", "--github")
    world.initialise(*(f"{team}-{stage}" for team in TEAMS for stage in STAGES))
    for stage in STAGES:
        world.nyl("reconcile", "--group", stage)
    return world.forget()


def stage_group(world, stage, **values):
    spec = {"environmentSelector": {"matchLabels": {"stage": stage}}, "defaults": {"values": {"stage": stage} | values}}
    return world.write(f"groups/{stage}.yaml", resource("gitops.nyl/v1", "EnvironmentGroup", stage, spec))


def team_environment(world, team, stage, **spec):
    selector = {"matchLabels": {"team": team}}
    return world.environment(f"{team}-{stage}", {"team": team, "stage": stage}, unitSelector=selector, **spec)


def promoted_production(world, team, **spec):
    path = {"from": {"environment": f"{team}-staging"}, "to": {"environment": f"{team}-prod"}, "planPullRequests": True}
    world.write(f"paths/{team}.yaml", resource("gitops.nyl/v1", "PromotionPath", team, path))
    return team_environment(world, team, "prod", source={"fromPromotion": {"path": team}}, **spec)


def release(world, team, version, script="", **spec):
    """Declare a team's unit. Its script gets the environment as `$1`."""
    if team != "platform":
        output = {"environment": "platform-{{ values.stage }}", "unit": "platform", "output": "version"}
        spec["env"] = {"values": {"PLATFORM": {"fromUnit": output}}} | spec.get("env", {})
    spec |= {"labels": {"team": team}, "idempotent": True}
    return world.unit(team, writes={"version": version}, script=script, arguments=[_ENVIRONMENT], **spec)


def version_in(world, environment):
    team, _ = environment.split("-")
    return world.nyl("get", "output", f"{team}/version", "-e", environment, exits=None).stdout.strip()


@contextmanager
def slow_deployment(world, team):
    """Push a change, and keep deploying it to the team's staging until the block ends."""
    started, gate = world.tmp / "started", world.tmp / "gate"
    os.mkfifo(started)
    release(world, team, "v2", f"echo > '{started}'; until [ -e '{gate}' ]; do sleep 0.1; done").commit()
    run = world.start("reconcile", "-e", f"{team}-staging", cwd=world.clone("slow"))
    started.read_text()
    try:
        yield
    finally:
        gate.touch()
        run.communicate()
