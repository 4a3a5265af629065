"""The generated workflows install nyl, post a plan, deploy it and survive a cancellation."""

import json

import pytest

from tests.support.runner.archives import HOSTED_ACTION
from tests.support.worlds.declarations import resource

MODULE = """\
terraform {
  backend "local" {}
}
resource "terraform_data" "disk" {}
"""


@pytest.mark.long
def test_the_hosted_action_installs_nyl_and_posts_a_plan_without_a_state(world, github):
    github.installs = True
    world.environment().commit()
    world.unit("database").nyl("init", "--github", "--plan-only", "--action", f"{HOSTED_ACTION}@{'a' * 40}")

    assert github.propose(), github.log

    [job] = github.jobs
    [comment] = github.api.comments
    assert f"Download action repository '{HOSTED_ACTION}@" in job.log
    assert "`database`" in comment.body
    assert "`database`" in job.summary
    assert job.annotations == []
    assert (world.ran(), world.state_refs()) == ([], {})


def test_the_local_action_installs_nyl_and_the_merge_applies_its_plan(world, github):
    state = world.tmp / "dev.tfstate"
    spec = {"source": {"path": "storage"}, "backend": {"path": str(state)}}
    world.environment().write(".gitignore", ".nyl/\n*.whl\n").initialise()
    world.write("units/storage.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "storage", spec))
    world.write("storage/main.tf", MODULE).nyl("init", "--github")

    github.installs = True
    assert github.propose(), github.log
    assert "terraform_data.disk" in github.api.comments[0].body
    assert not state.exists()

    github.installs = False
    assert github.merge(), github.log
    assert github.started == ["Validate and plan", "Reconcile dev"]
    assert [each["name"] for each in json.loads(state.read_text())["resources"]] == ["disk"]
    assert "1 executed" in github.api.comments[-1].body
    assert [job.annotations for job in github.jobs] == [[], [], []]
    world.nyl("status", "-e", "dev")


@pytest.mark.long
def test_a_cancelled_job_leaves_its_results_for_the_next_run(world, github):
    started = world.tmp / "started"
    github.cancel_when = started.exists
    world.environment().unit("first").unit("slow", script=f"touch '{started}'; exec sleep 600", dependsOn=["first"])
    world.nyl("init", "--github")
    world.initialise().commit(push=False)

    assert not github.merge()

    job = github.jobs[-1]
    assert (job.name, job.conclusion) == ("Reconcile dev", "canceled"), job.log
    assert "NYL-RUN-CANCELLED (dev)" in [each.get("title") for each in job.annotations], job.log
    assert "uncertain" in job.summary
    world.reconcile(exits=4)
    assert world.stored("observed/units/first.yaml")["receipt"]
    assert world.ran() == ["first", "slow"]
