"""The workflows' own steps on real repositories, in their order."""

import json
import os
import re
from contextlib import chdir
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from nyl.action.stages.newer_commits import wait_for_runs
from nyl.core.clock import SystemClock
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from nyl.github.comments import marked_body
from tests.scenarios.action.conftest import Jobs, Runners, named
from tests.support.actions.events import Event, merge_group, pull_request, push, schedule, workflow_dispatch
from tests.support.actions.steps import StepRun, StepsRun
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_faults import read_only
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.tools import tofu
from tests.support.worlds import pipeline
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

HOSTILE = 'why not $(touch pwned) `touch pwned` "; touch pwned'


def test_validation_errors_replace_the_plan_comment(world: World, job: Jobs) -> None:
    sha = world.pair().unit("migrate", dependsOn=["unknown"]).commit()
    with serve_github() as server:
        server.pulls = [Pull(head_sha=sha, merge_sha=sha)]
        server.comment(marked_body("plan", "An earlier plan"))
        run = job("plan.plan", pull_request(sha, head=sha), api=server.address, token=TOKEN)
    assert (run.failed, named(run, "Plan").outcome) == (True, "skipped")
    assert ["NYL-DEPENDENCY-UNKNOWN" in comment.body for comment in server.comments] == [True]


def test_a_workflow_fails_if_it_has_too_few_stage_jobs(world: World, job: Jobs) -> None:
    for index, name in enumerate("gfedcba"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
        producer = chr(ord(name) + 1)
        world.unit(name, labels={"in": name}, dependsOn=[{"environment": producer, "unit": producer}] if index else [])
    run = job("reconcile.environments", push(world.commit()))
    assert json.loads(run.step("project").outputs["stages"]) == [[name] for name in "gfedcba"]
    assert named(run, "Check the number of stages").code == 1


@pytest.mark.parametrize(
    "first",
    [
        "reconcile.environments",
        "deploy.plan",
        "deploy.apply",
        "operate.preview",
        "promote.preview",
        "verify.environments",
    ],
)
def test_a_branch_of_work_is_never_reconciled(job: Jobs, first: str) -> None:
    event = workflow_dispatch("0" * 40, ref="refs/heads/work")
    needs = {"plan": {"outputs": {}}}
    assert not job(first, event, inputs={"environment": "dev", "teardown": "false"}, needs=needs).steps


@pytest.fixture
def gated(world: World) -> World:
    """Two units with approvals, one of its key and one of its change, and a unit that leaves."""
    world.environment("dev", values={"size": "small"})
    world.unit("old", teardown=["./scripts/old.sh"]).initialise().reconcile()
    world.remove("units/old.yaml")
    world.write("plan.sh", "#!/bin/sh\necho one more\n").forget()
    world.unit("bound", plan=["./plan.sh"], approval={"mode": "manual", "bind": "plan", "requireDigest": True})
    return world.unit("keyed", arguments=["{{ values.size }}"], approval="manual")


def approved(job: Jobs, sha: str, planned: dict[str, Any], teardown: str = "false", **more: Any) -> StepsRun:
    """Runs the gated job, for what the job before it planned."""
    inputs = {"environment": "dev", "approve": "true", "teardown": teardown}
    return job("deploy.apply", workflow_dispatch(sha), needs=planned, inputs=inputs, **more)


def planned_by(job: Jobs, sha: str) -> dict[str, Any]:
    run = job("deploy.plan", workflow_dispatch(sha), inputs={"environment": "dev"})
    assert not run.failed, run.text
    return {"plan": {"outputs": run.outputs}}


def test_an_approval_is_of_what_the_plan_listed(gated: World, job: Jobs) -> None:
    sha = gated.commit()
    planned = planned_by(job, sha)
    with serve_github() as server:
        server.review("mona", "Dev")
        run = approved(job, sha, planned, "true", api=server.address, token=TOKEN)
    assert named(run, "Reconcile").outputs["result"] == "clean", run.text
    assert sorted(gated.ran()) == ["bound", "keyed", "old"]
    for unit, reviewed in (("bound", True), ("keyed", False)):
        approval = gated.stored(f"observed/units/{unit}.yaml")["receipt"]["approval"]
        assert (approval["by"], approval["identity"], approval["reviewed"]) == (["mona"], "verified", reviewed)
    nothing_left = planned_by(job, sha)
    assert not approved(job, sha, nothing_left).steps


def test_a_unit_that_changed_since_the_plan_keeps_waiting(gated: World, job: Jobs) -> None:
    planned = planned_by(job, gated.commit())
    gated.write("plan.sh", "#!/bin/sh\necho two more\n").environment("dev", values={"size": "large"})
    run = approved(job, gated.commit(), planned)
    assert (run.failed, named(run, "Reconcile").outputs["exit-code"]) == (True, "2"), run.text
    assert gated.ran() == []


def test_a_new_deletion_policy_does_not_skip_the_gate(world: World, job: Jobs) -> None:
    world.environment().unit("db", teardown=["true"]).initialise().reconcile()
    sha = world.unit("db", teardown=["true"], deletionPolicy="Retain").commit()
    assert not planned_by(job, sha)["plan"]["outputs"]["up-to-date"]


def test_only_the_teardowns_that_the_plan_listed_start(world: World, job: Jobs) -> None:
    for name in ("listed", "later"):
        world.unit(name, teardown=[f"./scripts/{name}.sh"])
    world.environment().unit("stays").initialise().reconcile()
    planned = planned_by(job, world.forget().remove("units/listed.yaml").commit())
    with serve_github() as server:
        server.review("mona", "dev")
        run = approved(job, world.remove("units/later.yaml").commit(), planned, "true", api=server.address, token=TOKEN)
    assert named(run, "Reconcile").outputs["exit-code"] == "2", run.text
    assert world.ran() == ["listed"]


def test_a_teardown_that_no_one_saw_waits_for_its_digest(world: World, job: Jobs) -> None:
    world.environment().unit("stays").unit("old", teardown=["./scripts/old.sh"]).initialise().reconcile()
    sha = world.forget().remove("units/old.yaml").commit()
    planned = planned_by(job, sha)
    with serve_github() as server:
        server.pulls = [Pull(merge_sha=sha, state="closed")]
        server.review("github-actions[bot]", "dev")
        server.fail(read_only(), "GET /repos/acme/shop/commits")
        stopped = named(approved(job, sha, planned, "true", api=server.address, token=TOKEN), "Reconcile")
        assert (stopped.code, world.ran(), "Could not look up the plans" in stopped.text) == (2, [], True), stopped.text
        [digests] = set(re.findall(r"old=sha256:\w+", stopped.summary))
        assert all(text in server.comments[0].body for text in (digests, "actions/workflows/nyl-approve.yml"))

        inputs = {"environment": "dev", "digests": digests}
        event = replace(workflow_dispatch(sha), run_id=2)
        run = job("deploy.apply", event, server.address, needs=planned, inputs=inputs, token=TOKEN)
    assert (run.failed, world.ran()) == (False, ["old"]), run.text
    assert any("recorded for octocat" in each.data for each in named(run, "Reconcile").log.annotations("warning"))
    assert ["1 removed" in comment.body for comment in server.comments] == [False, True]


@pytest.mark.long
def test_destructions_that_the_merged_plan_showed_need_no_digest(world: World, job: Jobs) -> None:
    module = 'terraform {\n  backend "local" {}\n}\nresource "terraform_data" "a" { triggers_replace = %d }\n'
    spec = {"source": {"path": "disk"}, "backend": {"path": str(world.tmp / "disk.tfstate")}}
    world.write("units/disk.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "disk", spec))
    world.environment().write("disk/main.tf", module % 1).unit("old", teardown=["./scripts/old.sh"])
    world.initialise().reconcile()
    sha = world.forget().write("disk/main.tf", module % 2).remove("units/old.yaml").commit(branch="change")
    with serve_github() as server:
        server.pulls = [Pull(head_sha=sha, merge_sha=sha)]
        job("plan.plan", pull_request(sha, head=sha), server.address, token=TOKEN)
        world.git("push", "origin", "HEAD:main")
        server.pulls[0].state = "closed"
        run = approved(job, sha, planned_by(job, sha), "true", api=server.address, token=TOKEN)
    assert (run.failed, world.ran()) == (False, ["old"]), run.text
    assert "1 executed, 1 removed" in named(run, "Reconcile").summary


def test_nyl_approve_continues_if_a_unit_cannot_be_planned_before_the_gate(world: World, job: Jobs) -> None:
    sha = world.environment().unit("a", plan=["false"]).initialise().git("rev-parse", "HEAD")
    assert job("deploy.plan", push(sha), inputs={"environment": "dev"}).failed
    run = job("deploy.plan", workflow_dispatch(sha), inputs={"environment": "dev", "approve": "true"})
    assert (run.failed, (world.tmp / "nyl-plan-dev/report.json").exists()) == (False, True)


def test_a_superseded_job_passes_unless_no_newer_run_follows(world: World, job: Jobs) -> None:
    older = world.environment(allowUnprotectedSource=False).unit("a").initialise().git("rev-parse", "HEAD")
    world.unit("b").commit()
    world.reconcile()
    world.git("checkout", "--detach", older)
    run = job("deploy.plan", push(older), inputs={"environment": "dev"})
    assert (run.failed, bool(run.outputs["superseded"])) == (False, True), run.text
    assert [len(run.step("plan").log.annotations(level)) for level in ("notice", "error")] == [1, 0]
    assert not job("deploy.apply", push(older), needs={"plan": {"outputs": run.outputs}}).steps
    world.git("push", "--force", "origin", "HEAD:main")
    assert job("deploy.plan", push(older), inputs={"environment": "dev"}).failed


def test_a_revert_is_planned_after_the_run_that_it_undoes(world: World, job: Jobs) -> None:
    world.environment().unit("a").initialise().reconcile()
    started, gate = world.tmp / "started", world.tmp / "gate"
    os.mkfifo(started)
    world.unit("a", script=f"echo > '{started}'; until [ -e '{gate}' ]; do sleep 0.1; done").commit()
    older = world.start("reconcile", "-e", "dev", cwd=world.clone("older"))
    started.read_text()
    revert = world.unit("a").commit()

    class OpeningClock(SystemClock):
        def sleep(self, seconds: float) -> None:
            gate.touch()
            super().sleep(seconds)

    with chdir(world.root):
        process = Surroundings(world.environ, world.root, OpeningClock())
        with pytest.raises(NylError, match="still in progress"):
            wait_for_runs("dev", timedelta(0), process)
        wait_for_runs("dev", timedelta(minutes=2), process)
    assert not planned_by(job, revert)["plan"]["outputs"]["up-to-date"]
    older.communicate()


@pytest.mark.slow
def test_drift_fails_the_daily_run(world: World, job: Jobs) -> None:
    world.environment().write("verify.sh", "#!/bin/sh\nexit 2\n").unit("db", verify=["./verify.sh"])
    sha = world.initialise().git("rev-parse", "HEAD")
    world.reconcile()
    run = job("verify.verify", schedule(sha), matrix={"environment": "dev"})
    assert (run.failed, named(run, "Verify").code) == (True, 3), run.text
    assert any("db" in each.data for each in named(run, "Verify").log.commands if each.name in ("error", "warning"))
    assert world.stored("observed/units/db/observations/drift.yaml")


def test_other_workflows_pass_before_the_first_promotion(promoting: World, job: Jobs) -> None:
    sha = promoting.initialise("dev", "production").git("rev-parse", "HEAD")
    outputs = job("reconcile.environments", push(sha)).outputs
    assert json.loads(json.loads(outputs["route"])) == {"stages": [["dev"]], "planned": ["dev"]}
    plan = job("plan.plan", merge_group(sha))
    assert (plan.failed, named(plan, "Plan").outputs["environments"]) == (False, '["dev"]')
    verify = job("verify.verify", schedule(sha), matrix={"environment": "production"})
    assert not verify.failed, verify.text


def plan_promotion(job: Jobs, event: Event, inputs: dict[str, str], preview: StepsRun) -> dict[str, Any]:
    """Run the plan job after a preview, and return the `needs` of the gated job."""
    needs = {"preview": {"outputs": preview.outputs}}
    plan = job("promote.plan", event, inputs=inputs, needs=needs)
    assert not plan.failed, plan.text
    return needs | {"plan": {"outputs": plan.outputs}}


@pytest.mark.long
def test_a_rerun_deploys_a_promotion_whose_reconcile_failed(promoting: World, runner: Runners, job: Jobs) -> None:
    world, reason = promoting, f"{HOSTILE}\n--dry-run\n::error::<img src=x>"
    sha = world.initialise("dev", "production").git("rev-parse", "HEAD")
    world.reconcile()
    event, inputs = workflow_dispatch(sha), {"path": "release", "revision": sha[:12], "reason": reason}
    untested = job("promote.preview", event, inputs=inputs)
    assert (untested.failed, "NYL-PROMOTE-NO-EVIDENCE" in untested.step("preview").summary) == (True, True)
    attest = runner(event).run_action(
        command="attest", environment="dev", revision=sha, reason=reason, args="--name=qa\n--result=pass"
    )
    assert (attest.failed, "`qa`" in attest.step("run").summary) == (False, True), attest.text

    preview = job("promote.preview", event, inputs=inputs)
    selected = {"target": "production", "state-revision": world.state("desired"), "sequence": "1"}
    assert preview.outputs == selected | {"result": "changes", "revision": sha}
    assert sha[:7] in preview.step("preview").summary
    assert not attest.step("run").log.annotations("error") + preview.step("preview").log.annotations("error")

    needs = plan_promotion(job, event, inputs, preview)
    (world.tmp / "outage").touch()
    assert named(job("promote.promote", event, inputs=inputs, needs=needs), "Reconcile").code == 3
    (world.tmp / "outage").unlink()
    again = job("promote.preview", event, attempt=2, inputs=inputs)
    assert again.outputs == preview.outputs | {"result": "clean"}
    assert plan_promotion(job, event, inputs, again)["plan"]["outputs"] == {"up-to-date": ""}
    rerun = job("promote.promote", event, attempt=2, inputs=inputs, needs=needs)
    assert not rerun.failed, rerun.text
    record = world.stored("desired/promotions/release.yaml", "desired", "production")
    assert (record["sequence"], record["requested"]["reason"]) == (1, reason)
    assert not list(world.tmp.rglob("pwned"))
    deployed = plan_promotion(job, event, inputs, again)
    assert not job("promote.promote", event, inputs=inputs, needs=deployed).steps


@pytest.fixture
def replacing(world: World) -> World:
    """Staging runs v1 of the pipeline and of a disk. v2 is settled in dev, and replaces the disk."""
    module = 'terraform {\n  backend "local" {}\n}\nresource "terraform_data" "a" { triggers_replace = %d }\n'
    spec = {"source": {"path": "disk"}, "backend": {"path": str(world.tmp / "disk.tfstate")}}
    world.write("units/disk.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "disk", spec, labels={"in": "staging"}))
    pipeline.promote(pipeline.settled(world.write("disk/main.tf", module % 1)))
    world.reconcile("-e", "staging")
    pipeline.release(world.write("disk/main.tf", module % 2), "v2")
    return world.forget()


@pytest.mark.long
def test_the_reviewer_of_a_promotion_allows_only_the_replacements_in_its_plan(replacing: World, job: Jobs) -> None:
    world, inputs = replacing, {"path": pipeline.PATH}
    event = workflow_dispatch(world.git("rev-parse", "HEAD"))
    needs = {"preview": {"outputs": job("promote.preview", event, inputs=inputs).outputs}}
    plan = job("promote.plan", event, inputs=inputs, needs=needs)
    assert "terraform_data.a" in named(plan, "Plan").summary, plan.text
    needs["plan"] = {"outputs": plan.outputs}
    file = world.tmp / "disk.tfstate"
    shown = file.read_text()
    state = json.loads(shown)
    state["resources"].append(state["resources"][0] | {"name": "unseen"})
    file.write_text(json.dumps(state))
    with serve_github() as server:
        server.review("mona", "staging")
        gated = partial(job, "promote.promote", event, server.address, inputs=inputs, needs=needs, token=TOKEN)
        assert (named(gated(), "Reconcile").code, json.loads(file.read_text())) == (2, state)
        file.write_text(shown)
        run = gated()
    assert (run.failed, file.read_text() != shown) == (False, True), run.text


@pytest.mark.long
def test_a_plan_error_does_not_prevent_a_rollback(world: World, job: Jobs) -> None:
    world.unit("locked", labels={"in": "staging"}, plan=["test", "!", "-e", str(world.tmp / "read-only")])
    pipeline.promote(pipeline.pending(world))
    old, event = world.git("rev-parse", "HEAD^"), workflow_dispatch(world.git("rev-parse", "HEAD"))
    inputs = {"path": pipeline.PATH, "revision": old, "reason": "Outage"}
    preview = job("promote.preview", event, inputs=inputs)
    (world.tmp / "read-only").touch()
    partial_plan = job("promote.plan", event, inputs=inputs, needs={"preview": {"outputs": preview.outputs}})
    assert (partial_plan.failed, "NYL-PLAN-FAILED" in named(partial_plan, "Plan").summary) == (False, True)
    (world.tmp / "read-only").unlink()

    unknown = {"preview": {"outputs": preview.outputs | {"state-revision": "0" * 40}}}
    assert named(job("promote.plan", event, inputs=inputs, needs=unknown), "Require a plan").code == 1
    needs: dict[str, Any] = {"preview": {"outputs": preview.outputs}, "plan": {"result": "failure"}}
    assert not job("promote.promote", event, inputs=inputs, needs=needs).steps

    inputs["skip-plan"], needs["plan"] = "true", {"result": "success"}
    unplanned = job("promote.plan", event, inputs=inputs, needs=needs)
    assert (unplanned.failed, named(unplanned, "Plan").outcome) == (False, "skipped"), unplanned.text
    run = job("promote.promote", event, inputs=inputs, needs=needs)
    assert (run.failed, pipeline.promoted(world)) == (False, (3, old, "app:v1")), run.text
    assert sorted(world.ran()) == ["deploy", "locked"]


def test_results_that_could_not_be_pushed_are_uploaded(world: World, job: Jobs) -> None:
    hook = world.origin / "hooks/pre-receive"
    # Without its lease and unable to push, the run gives up without waiting.
    script = f"git --git-dir='{world.origin}' update-ref -d refs/nyl/dev/lease; ln -s /bin/false '{hook}'"
    sha = world.environment().unit("a", script=script).initialise().git("rev-parse", "HEAD")
    run = approved(job, sha, planned_by(job, sha))
    hook.unlink()
    (file,) = world.tmp.glob("nyl-saved-runs-dev-1/**/dev-*.json")
    assert Path(run.step("reconcile").outputs["saved-runs"]).name == file.name
    world.nyl("recover", "-e", "dev", "--from-file", file)
    assert (world.reconcile().verdicts(), world.ran()) == ({"a": "current"}, ["a"])


def operating(operation: str, unit: str = "") -> dict[str, str]:
    return {"operation": operation, "environment": "dev", "unit": unit, "reason": HOSTILE}


def test_an_operator_holds_a_unit_with_the_nyl_that_the_action_installs(world: World, job: Jobs) -> None:
    sha = world.environment().unit("a").initialise().git("rev-parse", "HEAD")
    world.reconcile()
    inputs = operating("hold", "a")
    run = job("operate.operate", workflow_dispatch(sha, **inputs), inputs=inputs)
    assert not run.failed, run.text
    assert world.stored("desired/units/a.yaml", "desired")["lifecycle"]["hold"]["reason"] == HOSTILE
    assert world.git("log", "-1", "--format=%an", world.state("desired"), cwd=world.origin) == "octocat"
    assert not list(world.tmp.rglob("pwned"))


@pytest.mark.long
def test_each_operation_runs_the_matching_command(world: World, job: Jobs) -> None:
    sha = world.environment().unit("a", teardown=["./scripts/a.sh"]).commit()

    def operate(operation: str, unit: str = "", **more: str) -> StepRun:
        inputs = operating(operation, unit) | more
        return job("operate.operate", workflow_dispatch(sha), inputs=inputs).step("operate")

    assert operate("state-init").outputs["result"] == "clean"
    world.reconcile()
    world.nyl("hold", "-e", "dev", "--unit", "a", "--reason", "none")
    assert "NYL-LEASE-UNBREAKABLE" in operate("lease-break").text
    [error] = operate("force-unlock", "b", id="-1").log.annotations("error")
    assert error.properties["title"].startswith("NYL-UNIT-UNKNOWN")
    assert operate("recover").code == 0
    assert operate("resume", "a").code == 0
    assert "NYL-RECOVER" in operate("recover-accept", "a", id="1").text
    assert "no attempt since its last success" in operate("recover-unchanged", "a").text
    assert "NYL-RECOVER" in operate("abandon-teardown", "a").text
    assert "NYL-UNIT-UNKNOWN" in operate("state-forget", "b").text
    assert (operate("hold").code, operate("anything").code) == (1, 1)


@pytest.mark.long
def test_a_reapply_and_a_teardown_run_after_their_preview(world: World, job: Jobs) -> None:
    sha = world.environment().unit("a", teardown=["./scripts/a.sh"]).initialise().git("rev-parse", "HEAD")
    world.reconcile()
    event = workflow_dispatch(sha)
    assert job("operate.preview", event, inputs=operating("reapply", "a\n--source=work")).failed
    for operation in ("reapply", "teardown"):
        inputs = operating(operation, "a")
        preview = job("operate.preview", event, inputs=inputs)
        run = job("operate.operate", event, inputs=inputs)
        assert not run.failed, run.text
    assert (preview.step("plan").outputs["result"], world.ran()) == ("changes", ["a", "a", "a"]), preview.text


@pytest.mark.long
def test_a_teardown_runs_although_its_preview_cannot_plan(world: World, job: Jobs) -> None:
    world.environment().unit("a", teardown=["./scripts/a.sh"]).initialise().reconcile()
    event, inputs = workflow_dispatch(world.git("rev-parse", "HEAD")), operating("teardown", "a")
    moved = world.origin.rename(world.tmp / "unreachable")
    preview = job("operate.preview", event, inputs=inputs)
    moved.rename(world.origin)
    assert (preview.failed, preview.step("plan").outputs["result"]) == (False, "error"), preview.text
    run = job("operate.operate", event, inputs=inputs)
    assert (run.failed, world.ran()) == (False, ["a", "a"]), run.text


def test_withheld_credentials_do_not_fail_the_required_check(world: World, runner: Runners) -> None:
    world.environment().unit("a", plan=["false"], env={"optional": ["CLOUD_*"]}).initialise()
    sha = world.write("nyl.toml", '[github]\nsecrets = ["CLOUD_KEY"]\n').commit()

    def fails(key: str, fork: str | None = None) -> bool:
        job = runner(
            pull_request(sha, head=sha, fork=fork), machine={"NYL_ACTION_PASSED": "CLOUD_KEY", "CLOUD_KEY": key}
        )
        return job.run_action(environment="dev", fail_on_unplanned="true", comment="never").failed

    assert [fails("key"), fails(""), fails("key", "other/shop")] == [True, False, False]


def test_withheld_credentials_do_not_excuse_an_invalid_module(world: World, runner: Runners) -> None:
    modules = {
        "valid": "",
        "private": 'module "a" { source = "git::file:///unreadable" }',
        "missing": 'module "a" { source = "./absent" }',
        "syntax": 'resource "terraform_data" {',
        "reference": 'output "a" { value = local.typo }',
    }
    for name, text in modules.items():
        spec = {"source": {"path": name}, "env": {"optional": ["TF_HTTP_*"]}}
        world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec))
        world.write(f"{name}/main.tf", f'terraform {{\n  backend "http" {{}}\n}}\n{text}\n')
    world.unit("script", plan=["sh", "-c", "echo access $0 >&2; exit 1", "denied"], env={"optional": ["CLOUD_*"]})
    sha = world.environment().initialise().git("rev-parse", "HEAD")
    job = runner(pull_request(sha, head=sha, fork="other/shop"), machine={"PATH": f"{tofu().parent}:{os.defpath}"})
    step = job.run_action(environment="dev", comment="never").step("run")
    failed = {each.data.split()[1] for each in step.log.annotations("error")}
    assert (step.code, failed) == (1, {"missing", "reference", "syntax"}), step.text
    assert all(error in step.summary for error in ("undeclared local value", "address", "access denied")), step.summary
