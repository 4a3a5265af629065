"""Reports offer only steps that work, and leave the words of tools and people unchanged."""

import re
import shlex
from pathlib import Path

import pytest

from tests.scenarios.stops.project import Project, deployed_project
from tests.scenarios.stops.readers import Reader, WorkflowReader
from tests.scenarios.stops.table import with_production
from tests.support import tools
from tests.support.actions.events import pull_request, push, schedule
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.stacks import resource_ids, stack

pytestmark = pytest.mark.slow

ADVICE = "run eksctl upgrade --approve or nyl reconcile -e dev --allow-teardown"


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return deployed_project(tmp_path)


def has_advice(markdown: str) -> bool:
    """Options are formatted as code."""
    return ADVICE in markdown.replace("`", "")


def tofu_disk(project: Project, trigger: str, **spec: object) -> str:
    tools.tofu()
    module = (
        f'terraform {{\n  backend "local" {{}}\n}}\nresource "terraform_data" "a" {{ triggers_replace = {trigger} }}\n'
    )
    return stack(project.write("stacks/a/main.tf", module), "disk", **spec).commit()


def test_no_report_offers_to_approve_a_superseded_replacement(tmp_path: Path) -> None:
    project = Project(tmp_path)
    tofu_disk(project.environment().initialise(), "1")
    project.reconcile()
    older = tofu_disk(project, "2")
    tofu_disk(project, "3")
    project.git("checkout", older)
    files = {form: tmp_path / form for form in ("json", "markdown", "summary")}
    for command in ("plan", "reconcile"):
        call = project.nyl(command, "-e", "dev", *(f"--report={form}:{file}" for form, file in files.items()), exits=2)
        reports = [call.stdout + call.stderr, *(file.read_text() for file in files.values())]
        for text in reports:
            assert ("NYL-SOURCE-SUPERSEDED" in text, "--approve" in text, "awaiting approval" in text) == (
                True,
                False,
                False,
            ), text
        assert '"cause": "newer-commit"' in files["json"].read_text()


def test_a_superseded_job_only_refers_to_the_newer_commit(project: Project) -> None:
    older = project.bystander().disk(zone="b").commit()
    project.disk(zone="c").commit()
    project.git("reset", "--hard", older)
    runner = WorkflowReader(project, "dev").runner(push(older))
    job = runner.run_action(
        command="reconcile", environment="dev", skip_superseded="true", approve_workflow="nyl-approve.yml"
    )
    summary = job.step("run").summary
    assert (job.failed, "A newer commit supersedes this run" in summary) == (False, True), summary
    assert [words for words in ("awaiting approval", "git pull", "nyl-approve") if words in summary] == [], summary


def test_the_fix_of_a_failed_plan_approves_nothing(tmp_path: Path) -> None:
    project, approval = Project(tmp_path), {"mode": "manual", "when": "destructive"}
    tofu_disk(project.environment().initialise(), "1", approval=approval)
    project.reconcile()
    before, reader = resource_ids(project), Reader(project, "dev")
    tofu_disk(project, "var.undeclared", approval=approval)
    reader.deploy()
    tofu_disk(project, "2", approval=approval)
    reader.follow(reader.fix("disk"), "disk")
    assert (reader.unit("disk")["cause"], resource_ids(project)) == ("destructive", before)
    assert "must be replaced" in reader.output
    reader.follow(reader.fix("disk"), "disk")
    assert resource_ids(project).isdisjoint(before)


def test_a_tools_words_are_unchanged_in_the_summary_and_the_drift_issue(project: Project) -> None:
    sha = project.unit("job", verify=["sh", "-c", f"echo {ADVICE}; exit 2"]).deploy().git("rev-parse", "HEAD")
    with serve_github() as server:
        runner = WorkflowReader(project, "dev", api=server.address).runner(schedule(sha))
        job = runner.run_action(token=TOKEN, command="verify", environment="dev", issue="true")
    assert [has_advice(text) for text in (job.step("run").summary, server.issues[0].body)] == [True, True]


def test_a_reason_is_unchanged_in_the_summary_and_the_comment(project: Project) -> None:
    sha = project.git("rev-parse", "HEAD")
    inputs = {"command": "reconcile", "environment": "dev", "args": "--reapply\n--unit=db", "comment": "always"}
    with serve_github() as server:
        server.pulls = [Pull(merge_sha=sha, state="closed")]
        runner = WorkflowReader(project, "dev", api=server.address).runner(push(sha))
        job = runner.run_action(token=TOKEN, reason=ADVICE, **inputs)
    assert [has_advice(text) for text in (job.step("run").summary, server.comments[0].body)] == [True, True]


def test_a_pull_requests_plan_has_the_next_step_of_a_failed_unit(project: Project) -> None:
    project.unit("job", script="false").deploy(exits=3)
    sha = project.unit("job").commit()
    reader = WorkflowReader(project, "dev")
    reader.read(reader.runner(pull_request(sha, head=sha)).run_action(environment="dev").step("run").summary)
    assert "`operation: recover`, `environment: dev`, `unit: job`, `reason: <text>`" in reader.fix("job")
    reader.follow(reader.fix("job"), "job")
    assert reader.unit("job")["result"] == "executed"


def test_a_plan_shows_the_change_that_a_reapply_would_make(project: Project) -> None:
    project.move("c")
    assert project.plan("--unit", "db").verdicts() == {"db": "none"}
    planned = project.plan("--unit", "db", "--reapply").unit("db")
    assert "must be replaced" in planned["changes"]
    project.reconcile("--unit=db", "--reapply", "--reason=repair", f"--approve=db={planned['changeDigest']}")
    assert project.destroyed() == [planned["changes"]]


def test_a_saved_plan_publishes_a_new_image_in_one_run(tmp_path: Path) -> None:
    world = PublicationWorld(tmp_path).initialise()
    world.reconcile()
    world.image("registry.example.com/web@sha256:5a1d").commit()
    (tmp_path / "plan.json").write_text(world.plan().stdout)
    assert world.reconcile("--plan", tmp_path / "plan.json").verdicts() == {
        "image": "executed",
        "kubernetes": "executed",
    }


@pytest.mark.long
def test_the_hint_after_a_failed_rollback_deploys_the_promoted_commit_again(project: Project) -> None:
    with_production(project, {}, source={"fromPromotion": {"path": "release"}})
    project.initialise("prod")
    commits = {}
    for zone in "ab":
        commits[zone] = project.disk("app", zone, {"in": "prod"}).commit()
        project.reconcile()
        project.nyl("promote", "release")
    project.reconcile("-e", "prod")
    reader = WorkflowReader(project.fault("failed", "app"), "prod")
    project.nyl("promote", "release", "--revision", commits["a"], "--reason=rollback")
    reader.use_action(command="reconcile", environment="prod", require_review="false")  # lets the replacement fail
    assert f"workflow with `path: release`, `revision: {commits['a'][:12]}`" in reader.fix("app")
    project.fault("", "app")
    reader.follow(reader.fix("app"), "app")
    reader.follow(reader.fix("app"), "app")  # the replacement is shown first
    assert (project.disks / "app").read_text() == "a"


@pytest.mark.parametrize(
    "run", ["reconcile --plan plan.json", "reconcile --shown plan.json", "reconcile --unit job", "teardown --unit job"]
)
def test_an_approval_keeps_the_limits_of_the_run_that_asked_for_it(project: Project, run: str) -> None:
    project.unit("job", approval="manual", teardown=["true"]).deploy("--approve", "job")
    project.unit("job", approval="manual", teardown=["true"], script="true").commit()
    (project.root / ".git/info/exclude").write_text("plan.json")
    project.write("plan.json", project.plan().stdout).disk(zone="b").commit()
    name, *options = run.split()
    stopped = project.report(name, "-e", "dev", *options, exits=2)
    (fix,) = (each["fix"] for each in stopped.diagnostics if each.get("unit") == "job")
    approved = project.report(*shlex.split(re.findall("`nyl (.*?)`", fix)[-1]), exits=None)
    assert (approved.verdicts()["job"] in ("executed", "removed"), project.destroyed()) == (True, [])


def test_the_plan_of_a_held_change_says_how_to_resume(project: Project) -> None:
    project.nyl("hold", "-e", "dev", "--unit", "db", "--reason", "incident")
    project.disk(zone="b").commit()
    assert "`nyl resume -e dev --unit db`" in project.plan().stderr
