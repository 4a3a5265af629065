"""Policies in the jobs of the generated workflows, with real OpenTofu."""

import json
import re
from typing import Any

import pytest

from tests.scenarios.action.conftest import Jobs, Runners, named
from tests.support.actions.events import merge_group, pull_request, push, workflow_dispatch
from tests.support.actions.steps import StepsRun
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.tools import tofu
from tests.support.worlds.policies import bucket, deployed_acl, policy
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow

_DIGEST = re.compile(r"bucket=sha256:\w+")


def deploy(job: Jobs, sha: str, api: str, **given: str) -> StepsRun:
    """Run both jobs of `nyl-deploy`, and return the second."""
    inputs: dict[str, Any] = {"environment": "dev", **given}
    event = workflow_dispatch(sha) if given else push(sha)
    plan = job("deploy.plan", event, api, inputs=inputs, token=TOKEN)
    assert not plan.failed, plan.text
    return job("deploy.apply", event, api, inputs=inputs, needs={"plan": {"outputs": plan.outputs}}, token=TOKEN)


def test_a_policy_that_the_base_gained_after_the_test_merge_fails_the_check(world: World, job: Jobs) -> None:
    base = world.environment().unit("a").initialise().git("rev-parse", "HEAD")
    head = bucket(world, "public").commit(push=False)
    trial = world.git("commit-tree", "HEAD^{tree}", "-p", base, "-p", head, "-m", "Try")
    world.git("push", "origin", f"{trial}:refs/heads/trial")
    world.git("reset", "--hard", base)
    policy(world, command="echo no public buckets; exit 1").commit()
    clone = world.tmp / "shallow"
    world.git("clone", "--depth=1", "--branch=trial", world.origin.as_uri(), str(clone))

    with serve_github() as server:
        server.pulls = [Pull(head_sha=head, merge_sha=trial)]
        run = job("plan.plan", pull_request(trial, head=head, base=base), server.address, workspace=clone, token=TOKEN)
    assert named(run, "Plan").code == 3, run.text
    assert ["security" in comment.body for comment in server.comments] == [True]

    # The queue's commit no longer has the policy.
    queued = job("plan.plan", merge_group(trial), workspace=clone)
    assert named(queued, "Plan").code == 3, queued.text


def test_a_skipped_policy_fails_the_check_unless_the_job_lacks_secrets(world: World, runner: Runners) -> None:
    policy(bucket(world.environment(), "public"), command="true", env={"secrets": {"KEY": "key"}})
    sha = world.initialise().git("rev-parse", "HEAD")

    def exit_code(fork: str | None) -> str:
        job = runner(pull_request(sha, head=sha, fork=fork), machine={"PATH": f"{tofu().parent}:/usr/bin:/bin"})
        return job.run_action(environment="dev", fail_on_unplanned="true", comment="never").outputs["exit-code"]

    assert [exit_code(None), exit_code("other/shop")] == ["1", "0"]


def test_a_change_of_only_a_policy_gets_a_comment(world: World, runner: Runners) -> None:
    world.environment().unit("a").initialise().reconcile()
    sha = policy(world, command="true").commit(branch="proposal")
    with serve_github() as server:
        server.pulls = [Pull(head_sha=sha, merge_sha=sha)]
        job = runner(pull_request(sha, head=sha), api=server.address)
        run = job.run_action(environment="dev", comment="changes", token=TOKEN)
    assert (run.outputs["up-to-date"], len(server.comments)) == ("true", 1), run.text


def test_a_denied_unit_fails_in_the_reconcile_and_other_units_deploy(world: World, job: Jobs) -> None:
    policy(bucket(world.environment(), "public"), command="false").unit("other")
    sha = world.initialise().git("rev-parse", "HEAD")
    with serve_github() as server:
        run = deploy(job, sha, server.address)
    assert (named(run, "Reconcile").code, world.ran(), deployed_acl(world)) == (3, ["other"], None), run.text
    assert world.stored("observed/units/bucket.yaml")["condition"]["category"] == "policy"

    sha = world.unit("broken", plan=["false"]).commit()
    assert job("deploy.plan", push(sha), inputs={"environment": "dev"}).failed


@pytest.mark.long
def test_only_a_digest_that_a_person_passed_waives_a_policy(world: World, job: Jobs) -> None:
    policy(bucket(world.environment(), "public"), command="false", enforcement="approval").unit("stays")
    sha = world.initialise().git("rev-parse", "HEAD")
    with serve_github() as server:
        server.pulls = [Pull(merge_sha=sha, state="closed")]
        server.review("mona", "dev")

        def waive(sha: str, acl_before: str | None) -> None:
            stopped = named(deploy(job, sha, server.address, approve="true", teardown="true"), "Reconcile")
            assert (stopped.code, deployed_acl(world)) == (2, acl_before), stopped.text
            [digests] = set(_DIGEST.findall(stopped.summary))
            assert any(digests in comment.body for comment in server.comments)
            run = deploy(job, sha, server.address, digests=digests)
            assert (run.failed, '"result":"waived"' in world.message()) == (False, True), run.text

        waive(sha, None)
        server.pulls[0].merge_sha = sha = world.remove("units/bucket.yaml").commit()
        waive(sha, "public")
    assert deployed_acl(world) is None


@pytest.mark.long
def test_the_preview_of_a_teardown_waives_no_policy(world: World, job: Jobs) -> None:
    bucket(world.environment(), "public").initialise().reconcile()
    event = workflow_dispatch(policy(world, command="false", enforcement="approval").commit())
    inputs = {"operation": "teardown", "environment": "dev", "unit": "bucket", "reason": "unused"}
    preview = job("operate.preview", event, inputs=inputs)
    digest = json.loads(preview.step("plan").outputs["digests"])["dev/bucket"]

    stopped = job("operate.operate", event, inputs=inputs).step("operate")
    assert (stopped.code, deployed_acl(world), digest in stopped.summary) == (2, "public", True), stopped.summary
    run = job("operate.operate", event, inputs=inputs | {"id": digest})
    assert (run.failed, deployed_acl(world)) == (False, None), run.text
