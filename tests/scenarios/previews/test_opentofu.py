"""Previews of OpenTofu units. Each removal runs in a new shallow clone."""

import json
import re
import shlex

import pytest

from tests.support.faults.gates import Gate, wait_until
from tests.support.process.forks import KILLED, Faults
from tests.support.process.warm import run_warm
from tests.support.tools import tofu
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.previews import (
    NAME,
    PREVIEWED,
    down,
    expire,
    fresh_clone,
    preview_refs,
    prune,
    template,
    up,
)
from tests.support.worlds.stacks import module, resource_ids, tfstate


@pytest.fixture
def project(world):
    tofu()
    return app(module(template(world.environment()), "app"), str(tfstate(world, NAME)))


def app(world, state):
    spec = {"source": {"path": "stacks/app"}, "backend": {"path": state}}
    return world.write("units/app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec, PREVIEWED))


def provision(world, script):
    text = (world.project / "stacks/app/main.tf").read_text().removesuffix("}\n")
    return world.write("stacks/app/main.tf", f'{text}  provisioner "local-exec" {{ command = "{script}" }}\n}}\n')


def die_at(world, point, name):
    """Kill `nyl preview up` at a fault point, and end its lease."""
    arguments, faults = ("preview", "up", name), Faults(die_at=point)
    run_warm(arguments, cwd=world.project, environ=world.environ, exits=[KILLED], timeout=60, faults=faults)
    world.nyl("lease", "break", "-e", name, "--reason", "the runner was deleted")


@pytest.mark.long
def test_a_job_deletes_a_previews_resource_without_consent(project):
    module(project, "app", 3).initialise()
    up(project, "pr-2")
    module(project, "app", 2).commit()
    up(project, "pr-2")
    assert len(resource_ids(project, "pr-2")) == 2
    project.job("-e", "pr-2", "--source", module(project, "app", 1).commit())
    assert len(resource_ids(project, "pr-2")) == 1


@pytest.mark.long
def test_branches_get_separate_resources_that_outlive_the_branch_until_their_removal(project):
    project.initialise().reconcile()
    dev = resource_ids(project, "dev"), project.state()
    for count in (2, 3):
        module(project, "app", count).commit(branch=f"feature-{count}")
        up(project, f"pr-{count}")
        project.git("reset", "-q", "--hard", "HEAD^")
    assert [len(resource_ids(project, name)) for name in ("pr-2", "pr-3")] == [2, 3]
    project.git("push", "-qf", "origin", "HEAD:feature-2")
    project.git("push", "-q", "origin", ":feature-2", ":feature-3")
    project.git("gc", "-q", "--prune=now", cwd=project.origin)

    down(project, "pr-2", cwd=fresh_clone(project))
    assert (resource_ids(project, "pr-2"), preview_refs(project)) == (set(), ["refs/nyl-previews/pr-3"])
    assert prune(project) == {}

    # The hook renews the preview after `prune` has listed it, when the lease is pushed.
    renewed = project.refs()["refs/nyl-previews/pr-3"]
    expire(project, "pr-3")
    hook = project.origin / "hooks/post-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f'#!/bin/sh\nrm "$0"\ngit update-ref refs/nyl-previews/pr-3 {renewed}\n')
    hook.chmod(0o755)
    assert prune(project) == {"pr-3": False}
    assert len(resource_ids(project, "pr-3")) == 3

    expire(project, "pr-3")
    assert prune(project) == {"pr-3": True}
    assert (resource_ids(project, "pr-3"), preview_refs(project)) == (set(), [])
    assert (resource_ids(project, "dev"), project.state()) == dev


@pytest.mark.long
def test_the_state_of_dev_is_refused_and_survives_the_removal(project):
    project.initialise().reconcile()
    up(project, "pr-8")
    dev, state = resource_ids(project, "dev"), str(tfstate(project, "dev"))
    app(project, state).commit(branch="feature")
    assert project.report("validate", exits=1).codes == up(project, exits=1).codes == {"NYL-RESOURCE-CLAIMED"}
    assert preview_refs(project) == ["refs/nyl-previews/pr-8"]

    # The backend is only known at run time, and the branch points dev's declaration to an empty state.
    project.unit("locate", writes={"path": state}, labels=PREVIEWED).environment(state={"desiredRef": "elsewhere"})
    app(project, from_unit("locate", "path")).commit(branch="feature")
    refused = up(project, exits=3)
    assert refused.unit("app", "pr-7")["category"] == "ownership"
    assert "state forget" not in refused.stdout
    assert down(project, cwd=fresh_clone(project)).json["preview"]["removed"]

    # This run records dev's backend, and is killed before it is refused.
    die_at(project, "after push of checkpoints #2", "pr-8")
    down(project, "pr-8", cwd=fresh_clone(project))
    assert (resource_ids(project, "dev"), resource_ids(project, "pr-8"), preview_refs(project)) == (dev, set(), [])


def test_a_removal_keeps_resources_that_dev_adopted_after_a_killed_run(project):
    project.initialise()
    app(project.remove("environments"), from_unit("locate", "path"))
    project.unit("locate", writes={"path": str(tfstate(project, "dev"))}, labels=PREVIEWED).commit(branch="feature")
    die_at(project, "before push of checkpoints #3", "pr-7")
    project.git("reset", "-q", "--hard", "HEAD^")
    project.reconcile()
    dev = resource_ids(project, "dev")
    assert "NYL-PREVIEW-SHARED" in down(project, cwd=fresh_clone(project)).codes
    assert (resource_ids(project, "dev"), preview_refs(project)) == (dev, [])


def test_a_state_that_no_environment_has_recorded_is_neither_adopted_nor_destroyed(project):
    project.commit()
    up(project)
    resources = resource_ids(project, "pr-7")
    project.git("update-ref", "-d", "refs/nyl-previews/pr-7", cwd=project.origin)
    assert "NYL-RESOURCE-CLAIMED" in up(project, exits=3).codes
    die_at(project, "after push of checkpoints #1", "pr-7")
    assert "NYL-PREVIEW-SHARED" in down(project).codes
    assert (resource_ids(project, "pr-7"), preview_refs(project)) == (resources, [])


def test_a_removal_waits_for_a_deployment(project):
    gate, started = Gate(project).close(), project.tmp / "started"
    provision(project, f"touch {started}; {gate.script}").commit()
    deployment = project.start("preview", "up", "pr-7")
    try:
        wait_until(started.exists)
        assert down(project, cwd=fresh_clone(project), exits=2).codes == {"NYL-LEASE-HELD"}
        removal = project.start("preview", "down", "pr-7", "--wait-lease", "1m", cwd=fresh_clone(project))
    finally:
        gate.open()
    assert (deployment.wait(), removal.wait()) == (0, 0)
    assert (resource_ids(project, "pr-7"), preview_refs(project)) == (set(), [])


@pytest.mark.long
def test_prune_removes_the_resources_of_a_killed_first_run(project):
    project.commit()
    die_at(project, "before push of checkpoints #2", "pr-7")
    assert resource_ids(project, "pr-7")
    expire(project)
    assert prune(project) == {"pr-7": True}
    assert (resource_ids(project, "pr-7"), preview_refs(project)) == (set(), [])

    # The emptied state can be used again, also by the retry of a killed run.
    die_at(project, "before push of checkpoints #2", "pr-7")
    assert up(project).verdicts("pr-7") == {"app": "recovered"}


@pytest.mark.long
def test_a_failed_apply_is_retried_and_neither_a_broken_module_nor_a_policy_stops_the_removal(project):
    provision(project, "exit 1").commit()
    up(project, exits=3)
    module(project, "app").commit(branch="feature")
    assert up(project).verdicts("pr-7") == {"app": "executed"}
    provision(project, "${var.missing}").commit(branch="feature")
    up(project, exits=3)
    project.git("reset", "-q", "--hard", "origin/main")
    project.write("deny.yaml", resource("gitops.nyl/v1", "Policy", "deny", {"command": ["false"]})).commit()
    down(project, cwd=fresh_clone(project))
    assert (resource_ids(project, "pr-7"), preview_refs(project)) == (set(), [])


def importing(world, arguments="", **variables):
    """Make the module import `legacy-bucket`."""
    text = (
        'terraform {\n  backend "local" {}\n}\nvariable "environment" { default = "" }\n'
        'resource "terraform_data" "legacy" {}\nresource "terraform_data" "app" {}\n'
        f'import {{\n  to = terraform_data.legacy\n  id = "legacy-bucket"\n  {arguments}\n}}\n'
    )
    spec = {"source": {"path": "stacks/app"}, "backend": {"path": str(tfstate(world, NAME))}, "variables": variables}
    unit = resource("units.gitops.nyl/v1", "OpenTofu", "app", spec, PREVIEWED)
    return world.write("stacks/app/main.tf", text).write("units/app.yaml", unit)


@pytest.mark.long
def test_a_preview_imports_nothing_and_deploys_after_the_printed_fix(project):
    importing(project).initialise()
    refused = up(project, exits=3).unit("app", "pr-7")["detail"]
    assert "cannot import terraform_data.legacy" in refused
    assert resource_ids(project, "pr-7") == set()
    down(project)

    (condition,) = re.findall(r"`(for_each = .*?)`", refused)
    importing(project, condition, environment=NAME).commit()
    up(project)
    project.reconcile()
    assert "legacy-bucket" in resource_ids(project, "dev") - resource_ids(project, "pr-7")
    down(project, cwd=fresh_clone(project))
    assert (resource_ids(project, "pr-7"), preview_refs(project)) == (set(), [])


@pytest.mark.long
def test_a_removal_keeps_a_resource_that_an_earlier_release_imported(project):
    importing(project, "for_each = []").initialise()
    up(project)
    state = json.loads(tfstate(project, "pr-7").read_text())
    legacy = next(each for each in state["resources"] if each["name"] == "legacy")
    legacy["instances"][0]["attributes"]["id"] = "legacy-bucket"
    tfstate(project, "pr-7").write_text(json.dumps(state))

    refused = down(project, exits=3).unit("app", "pr-7")["detail"]
    assert "legacy-bucket" in resource_ids(project, "pr-7")
    for line in re.findall(r"`nyl (.*?)`", refused):
        project.nyl(*shlex.split(line))
    down(project)
    assert (resource_ids(project, "pr-7"), preview_refs(project)) == (set(), [])
