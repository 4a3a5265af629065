"""A handwritten workflow loses only the data that a person has seen in a plan, with OpenTofu."""

import json
import re
from pathlib import Path

import pytest
import yaml

from tests.scenarios.action.own_workflows import CHECKOUT, OwnWorkflow, step
from tests.support import tools
from tests.support.actions.runner import ACTION
from tests.support.manual import code_block
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_faults import read_only
from tests.support.worlds.declarations import from_unit, resource

pytestmark = pytest.mark.tools
long = pytest.mark.long

BACKEND = 'terraform {\n  backend "local" {}\n}\n'
DISK = BACKEND + 'resource "random_id" "disk" { byte_length = %d }\noutput "id" { value = random_id.disk.hex }\n'
COPY = BACKEND + 'variable "disk" {}\nresource "random_id" "copy" {\n  byte_length = %d\n  prefix = var.disk\n}\n'
TASK = BACKEND + 'resource "terraform_data" "task" { triggers_replace = "app:%d" }\n'
MANUAL = yaml.load(code_block("docs/integrations/action.md", "on:\n"), yaml.BaseLoader)
PLAN, DEPLOY = MANUAL["jobs"].values()
REPORT = "${{ steps.plan.outputs.report }}"
STOP = "it would replace random_id.disk, which can lose data and needs a review"


def with_jobs(**jobs):
    """Return the manual's workflow with these jobs. The simulation starts no job after a skipped one."""
    return yaml.safe_dump(MANUAL | {"jobs": jobs}, sort_keys=False)


def workflow(plan="", **inputs):
    """Return a workflow that deploys. `plan` is "same job", "earlier job" or none."""
    inputs = {"approve": "${{ inputs.approve }}"} | inputs
    jobs, before = {}, []
    if plan == "same job":
        before, inputs["plan_file"] = [step("plan")], REPORT
    if plan == "earlier job":
        upload = {"uses": "actions/upload-artifact@v7", "with": {"name": "plan", "path": REPORT}}
        jobs["earlier"] = {"steps": [CHECKOUT, step("plan"), upload]}
        download = {"uses": "actions/download-artifact@v8", "with": {"name": "plan", "path": "${{ runner.temp }}/plan"}}
        before, inputs["plan_file"] = [download], "${{ runner.temp }}/plan/report.json"
    return with_jobs(**jobs, deploy=DEPLOY | {"steps": [CHECKOUT, *before, step("reconcile", **inputs)]})


def module(world, name, text, **spec):
    state = f"{world.tmp}/{{{{ environment.metadata.name }}}}-{name}.tfstate"
    spec |= {"source": {"path": name}, "backend": {"path": state}}
    world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec))
    return world.write(f"{name}/main.tf", text)


def resource_id(world, unit="disk", environment="dev"):
    state = json.loads((world.tmp / f"{environment}-{unit}.tfstate").read_text())
    return state["resources"][0]["instances"][0]["attributes"]["id"]


@pytest.fixture
def start(world):
    """Deploys `disk` and the other declared units, and returns GitHub with a workflow."""
    tools.tofu()
    tools.providers()
    module(world.environment(labels={"team": "shop"}), "disk", DISK % 4)
    with serve_git_host(world) as host:

        def start(text, *environments, **options):
            world.write(".github/workflows/plan.yml", with_jobs(plan=PLAN))
            world.write(".github/workflows/deploy.yml", text).initialise(*environments)
            world.reconcile("-l", "team=shop", "--approve-all")
            return OwnWorkflow(host, actions={"OWNER/nyl": ACTION}, **options)

        yield start


def push_loss(world, github):
    """Push a replacement of the disk directly. Return whether the run passed, and whether it replaced the disk."""
    before = resource_id(world)
    world.write("disk/main.tf", DISK % 8).commit(push=False)
    return github.merge(), resource_id(world) != before


def merge(github):
    assert github.propose(), github.log
    return github.merge()


def printed_approval(github):
    [approval] = set(re.findall(r"with the action's `approve: ([^`]+)`", github.jobs[-1].step("reconcile").summary))
    return approval


def results(github):
    report = json.loads(Path(github.jobs[-1].step("reconcile").outputs["report"]).read_text())
    return {name: unit["result"] for name, unit in report["environments"]["dev"]["units"].items()}


@pytest.mark.parametrize("is_manuals", [False, pytest.param(True, marks=long)])
def test_a_pushed_loss_waits_for_the_printed_approval(world, start, is_manuals):
    github = start(with_jobs(deploy=DEPLOY) if is_manuals else workflow())
    disk = resource_id(world)
    world.unit("app")

    assert push_loss(world, github) == (False, False), github.log
    assert (STOP in github.log, results(github)) == (True, {"app": "executed", "disk": "awaiting-approval"})

    assert github.dispatch("deploy", approve=printed_approval(github)), github.log
    assert resource_id(world) != disk


@pytest.mark.parametrize("shows_copy", [True, pytest.param(False, marks=long)])
def test_a_merge_deploys_the_losses_that_it_showed_in_passes_with_one_report(world, start, shows_copy):
    module(world, "disk", DISK % 4, outputs={"id": {"type": "string"}})
    module(world, "copy", COPY % 4, variables={"disk": from_unit("disk", "id")})
    github = start(workflow())
    # The comment plans `copy` with the old disk's ID, so it shows only a replacement that has another cause.
    world.forget().unit("app").write("disk/main.tf", DISK % 8).write("copy/main.tf", COPY % (8 if shows_copy else 4))

    assert merge(github) is shows_copy, github.log

    assert "approve it or enable auto-merge" in github.api.comments[0].body
    copy = "executed" if shows_copy else "awaiting-approval"
    assert (results(github), world.ran()) == ({"app": "executed", "disk": "executed", "copy": copy}, ["app"])


@long
def test_a_routine_release_gains_no_plan_or_run_and_only_asks_for_its_reviewers(world, start):
    module(world, "task", TASK % 1)
    github = start(workflow())
    planned, state = world.tmp / "planned", world.refs()["refs/heads/nyl/dev/observed"]
    world.unit("app", plan=["touch", str(planned)]).write("task/main.tf", TASK % 2).commit(push=False)

    assert github.merge(), github.log

    assert (github.log.count("Plan: 1 to add, 0 to change, 1 to destroy"), planned.exists()) == (1, False)
    assert [request.rpartition("/")[2] for request in github.api.requests] == ["approvals"]
    assert world.git("rev-parse", "nyl/dev/observed^", cwd=world.origin) == state


@long
@pytest.mark.parametrize("require_review", ["", "true"])
@pytest.mark.parametrize(("plan", "is_seen"), [("", False), ("same job", False), ("earlier job", True)])
def test_a_reviewer_approves_a_loss_only_in_an_earlier_jobs_plan(world, start, plan, is_seen, require_review):
    github = start(workflow(plan, require_review=require_review), reviewed=("dev",))

    assert push_loss(world, github) == (is_seen, is_seen), github.log

    assert is_seen or github.dispatch("deploy", approve=printed_approval(github)), github.log


@long
@pytest.mark.parametrize(
    ("text", "is_applied"),
    [
        pytest.param(workflow("earlier job"), False, id="no reviewer"),
        pytest.param(workflow("same job", approve_plan="true"), False, id="approve-plan"),
        pytest.param(workflow(approve="disk"), False, id="no digest"),
        pytest.param(workflow(require_review="false"), True, id="require-review: false"),
    ],
)
def test_approving_a_manual_unit_allows_no_loss(world, start, text, is_applied):
    module(world, "disk", DISK % 4, **({} if is_applied else {"approval": "manual"}))

    assert push_loss(world, start(text)) == (is_applied, is_applied)


@long
def test_a_review_before_the_plan_approves_all_but_teardowns_and_losses(world, start):
    module(world, "task", TASK % 1).unit("app", approval="manual").unit("db", teardown=["true"])
    github = start(workflow("same job", require_review="true", allow_teardown="true"), reviewed=("dev",))
    module(world, "task", TASK % 2).unit("app", approval="manual", arguments=["2"]).commit(push=False)
    assert github.merge(), github.log
    assert [request.rpartition("/")[2] for request in github.api.requests] == ["approvals"] * 2

    world.remove("units/db.yaml").commit(push=False)
    assert not github.merge()
    assert "no one has seen its teardown" in github.log

    world.write("disk/main.tf", DISK % 8)
    assert not merge(github)
    assert results(github)["disk"] == "executed"


@long
def test_a_comment_does_not_waive_the_units_approval(world, start):
    module(world, "disk", DISK % 4, approval={"mode": "manual", "when": "destructive"})
    github = start(workflow())
    world.write("disk/main.tf", DISK % 8)

    assert not merge(github)
    assert "when: destructive" in github.log


@long
@pytest.mark.parametrize("inputs", [{"approve": "disk"}, {"plan": "same job", "approve_plan": "true"}])
def test_a_manual_unit_keeps_its_approval_in_the_second_pass(world, start, inputs):
    module(world, "disk", DISK % 4, approval="manual").unit("db", teardown=["true"])
    github = start(workflow(allow_teardown="true", **inputs))
    world.write("disk/main.tf", DISK % 8).remove("units/db.yaml")

    assert merge(github), github.log
    assert results(github) == {"disk": "executed", "db": "removed"}


@long
def test_the_result_says_why_an_automatic_merge_allows_no_loss(world, start):
    github = start(workflow(comment="always"))
    world.write("disk/main.tf", DISK % 8)
    assert github.propose(), github.log
    github.api.pulls[-1].enable_auto_merge(seconds_ago=600)

    assert not github.merge()
    assert "#1 does not count for `disk`: the merge was automatic" in github.api.comments[-1].body


@long
def test_a_loss_waits_while_the_comments_cannot_be_read(world, start):
    github = start(workflow())
    world.write("disk/main.tf", DISK % 8)
    assert github.propose(), github.log
    github.api.fail(read_only(), "GET /repos/acme/shop/commits")

    assert not github.merge()
    assert "Could not look up the plans of the merged pull requests" in github.log
    assert github.dispatch("deploy"), github.log


@long
def test_a_failed_unit_runs_once_and_does_not_delay_a_seen_loss(world, start):
    github = start(workflow())
    disk = resource_id(world)
    ready = world.tmp / "ready"
    world.forget().unit("app", script=f"test -e {ready}", idempotent=True).write("disk/main.tf", DISK % 8)

    assert not merge(github)
    assert (world.ran(), resource_id(world) != disk) == (["app"], True)
    assert ("NYL-UNIT-FAILED" in github.log, "failed earlier" in github.log) == (True, False)

    ready.touch()
    assert github.dispatch("deploy"), github.log


@long
def test_with_a_selector_each_environment_needs_its_own_review(world, start):
    world.environment("prod", labels={"team": "shop"})
    github = start(workflow(selector="team=shop"), "dev", "prod")
    prod = resource_id(world, environment="prod")
    world.write("disk/main.tf", DISK % 8)

    assert not merge(github)  # The pull request has planned only `dev`.
    assert (results(github), resource_id(world, environment="prod")) == ({"disk": "executed"}, prod)

    assert github.dispatch("deploy", approve=printed_approval(github)), github.log
    assert resource_id(world, environment="prod") != prod


@long
@pytest.mark.parametrize("plan", ["same job", "earlier job"])
def test_the_printed_entry_ends_a_pause_but_a_reviewer_does_not(world, start, plan):
    world.unit("app", idempotent=True)
    github = start(workflow(plan, on_pause="stop"), reviewed=("dev",))
    good = world.git("rev-parse", "HEAD")
    world.unit("app", idempotent=True, arguments=["broken"]).commit()
    world.reconcile()
    world.reconcile("--source", good)
    world.forget().write("README.md", "").commit(push=False)

    assert (github.merge(), world.ran()) == (False, [])
    assert (github.dispatch("deploy", approve=printed_approval(github)), world.ran()) == (True, ["app"]), github.log
