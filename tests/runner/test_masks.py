"""The runner masks secrets in what it reports, and drops a job output that contains one."""

import json

import pytest
import yaml

from nyl.project.scaffold.workflow_check import LOCAL_ACTION
from tests.support.actions.masks import unmasked

# Its parts are joined at run time, so that the repository does not contain it.
TOKEN = "tok-4f9a1c77e2"
SET_TOKEN = "token=$(printf 'tok-%s' 4f9a1c77e2)"
PASSWORD = "correct-horse-battery"


def run_job(world, github, **job):
    world.write(".github/workflows/custom.yml", yaml.safe_dump({"on": {"workflow_dispatch": {}}, "jobs": {"a": job}}))
    world.commit()
    github.dispatch("custom")
    return github.jobs[-1]


def test_the_runner_obeys_a_units_mask_and_none_of_its_other_commands(world, github):
    github.secrets = {"PASSWORD": PASSWORD}
    script = f"""
        {SET_TOKEN}
        echo "::add-mask::$token"
        echo "log in with $token and $PASSWORD"
        echo '::warning::from the unit'
        echo 'text ##[warning]from the unit'
        echo '::stop-commands::forever'
        exit 1
    """
    world.environment().unit("app", script=script, env={"passthrough": ["PASSWORD"]}).nyl("init", "--github")
    world.initialise()
    steps = [
        {"uses": "actions/checkout@v5"},
        {"uses": LOCAL_ACTION, "with": {"command": "reconcile", "environment": "dev"}},
        {"if": "failure()", "run": f'{SET_TOKEN}; echo "a later step prints $token"'},
    ]

    job = run_job(world, github, env={"PASSWORD": "${{ secrets.PASSWORD }}"}, steps=steps)

    assert "log in with *** and ***" in job.log
    assert "a later step prints ***" in job.log
    failure, exit_code = job.annotations
    assert (failure["title"], failure["path"]) == ("NYL-UNIT-FAILED (dev/app)", "units/app.yaml")
    assert exit_code["message"] == "Process completed with exit code 3."
    published = repr(job) + world.git("log", "--all", "-p", cwd=world.origin)
    assert TOKEN not in published
    assert PASSWORD not in published


@pytest.mark.long
def test_a_merge_is_deployed_although_the_runner_drops_the_route(world, github):
    github.secrets = {"CONFIG": "\n".join([*'[]{}",\\', "true", "dev"])}
    world.environment().unit("app").write("nyl.toml", '[github]\nsecrets = ["CONFIG"]\n').nyl("init", "--github")
    world.initialise().commit(push=False)

    assert github.merge(), github.log

    assert "Skip output 'route' since it may contain secret" in github.jobs[0].log
    assert github.started == ["Validate and plan", "List the stages", "Plan dev", "Reconcile dev"]
    assert world.ran() == ["app"]


def test_the_simulated_runner_drops_the_same_outputs(world, github):
    secrets = ["{\r\n  ],\r\n}", "1", "dev", '"production"', '"qa"', "TRUE", "x\n \ny"]
    dropped = [json.dumps([["a"], ["b"]]), "eu-1", "ZGV2", "production"]
    kept = ["qa", "true", "c d", "\N{DOWN TACK}"]
    github.secrets = {f"SECRET_{index}": value for index, value in enumerate(secrets)}
    env = {name: f"${{{{ secrets.{name} }}}}" for name in github.secrets}
    outputs = {f"output-{index}": value for index, value in enumerate(dropped + kept)}

    job = run_job(world, github, env=env, outputs=outputs, steps=[{"run": "true"}])

    assert set(job.outputs.values()) == set(kept), job.log
    assert job.outputs == {name: value for name, value in unmasked(outputs, secrets).items() if value}
