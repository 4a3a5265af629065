"""The generated workflows under act, with Gitea as the Git host, real OpenTofu and its S3 backend."""

import json
import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest
import yaml

from nyl.project.scaffold.installed_tools import SETUP_ACTION
from tests.support.actions.act import Act
from tests.support.actions.events import pull_request, push, schedule, workflow_dispatch
from tests.support.servers.gitea import Gitea, serve_gitea
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import serve_github
from tests.support.servers.s3 import S3Server, serve_s3
from tests.support.tools import tool
from tests.support.worlds.declarations import resource
from tests.support.worlds.policies import NO_DELETIONS, conftest_policy
from tests.support.worlds.previews import template
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow

MODULE = """\
terraform {
  backend "s3" {}
}
variable "image" {}
variable "zone" {}
resource "terraform_data" "task" {
  input = var.image
}
resource "terraform_data" "disk" {
  triggers_replace = var.zone
}
"""
SITE = """\
terraform {
  backend "local" {}
}
resource "terraform_data" "site" {}
output "url" {
  value = "https://example.com"
}
"""
CI = """\
on: workflow_call
permissions: {}
jobs:
  test:
    runs-on: ubuntu-latest
    steps: [{run: echo "Tested $GITHUB_SHA"}]
"""
ENVIRONMENTS = ("staging", "production")


@pytest.fixture(scope="module")
def gitea() -> Iterator[Gitea]:
    with serve_gitea() as server:
        yield server


@pytest.fixture
def act(world: World, gitea: Gitea) -> Iterator[Act]:
    with serve_github() as api:
        yield Act(world, gitea, api)


@dataclass
class Shop:
    """A script builds an image for an OpenTofu unit in two environments, which have no required reviewers."""

    act: Act
    s3: S3Server

    def build(self, image: str) -> None:
        self.act.world.unit("image", writes={"ref": image}, idempotent=True)

    def place(self, zone: str) -> None:
        spec = {
            "source": {"path": "service"},
            "backend": self.s3.backend("{{ values.name }}.tfstate"),
            "env": {"passthrough": list(self.s3.credentials)},
            "variables": {"image": {"fromUnit": {"unit": "image", "output": "ref"}}, "zone": zone},
        }
        self.act.world.write("units/service.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "service", spec))

    def deployed(self, name: str, attribute: str) -> list[Any]:
        states = (self.s3.state(f"{environment}.tfstate") for environment in ENVIRONMENTS)
        found = (entry for state in states for entry in state["resources"] if entry["name"] == name)
        return [entry["instances"][0]["attributes"][attribute] for entry in found]

    def verify_with(self, state: Any, exits: int) -> list[tuple[str, str]]:
        """Replace staging's Terraform state and run the verify workflow. Return each issue's title and state."""
        self.s3.client.put_object(Bucket=self.s3.bucket, Key="staging.tfstate", Body=json.dumps(state))
        self.act.run("verify", schedule(self.act.world.git("rev-parse", "HEAD")), exits=exits, only="staging")
        return [(issue.title, issue.state) for issue in self.act.api.issues]

    def merge_request(self) -> str:
        """Propose the working tree, run the plan workflow and merge. Return the comment."""
        world, api = self.act.world, self.act.api
        base, head = world.git("rev-parse", "HEAD"), world.commit(push=False)
        trial, merge = (
            world.git("commit-tree", "HEAD^{tree}", "-p", base, "-p", head, "-m", text) for text in ("Try", "Merge")
        )
        request = Pull(len(api.pulls) + 1, head, merge_sha=trial)
        api.pulls.append(request)
        world.git("push", "origin", f"{trial}:refs/trial/{request.number}")
        self.act.run("plan", pull_request(trial, head=head, base=base, number=request.number))
        world.git("merge", "--ff-only", merge)
        world.git("push", "origin", "HEAD:main")
        request.state, request.merge_sha = "closed", merge
        return api.comments[-1].body

    def deploy(self, **options: Any) -> str:
        return self.act.run("reconcile", push(self.act.world.git("rev-parse", "HEAD")), **options)


@pytest.fixture
def shop(world: World, act: Act) -> Iterator[Shop]:
    with serve_s3() as s3:
        shop = Shop(act, s3)
        act.api.pulls, act.secrets = [], s3.credentials
        world.environ.update(s3.credentials)
        admission = {"passthrough": list(s3.credentials)}
        world.environment("staging", values={"name": "staging"}, admission=admission)
        world.write("service/main.tf", MODULE)
        shop.build("app:1")
        shop.place("a")
        world.nyl("init", "--github")
        with (world.root / SETUP_ACTION).open("a") as setup:
            setup.write(f"    - {{shell: bash, run: 'echo {tool('conftest').parent} >> $GITHUB_PATH'}}\n")
        # The second stage and the backend's credentials reach the workflows only by regeneration.
        world.environment("production", values={"name": "production"}, admission=admission)
        world.write("nyl.toml", f"[github]\nsecrets = {list(s3.credentials)}\n").nyl("update", "github")
        world.initialise(*ENVIRONMENTS).reconcile("-e", "staging", "-e", "production")
        act.move_origin()
        yield shop


def as_developer(world: World, script: str) -> str:
    variables = (f"{name}={value}" for name, value in world.environ.items())
    return shlex.join(["env", "-i", *variables, "sh", "-ec", f"cd '{world.root}'; {script}"])


@pytest.mark.long
def test_a_merge_deploys_in_one_run_and_destroys_only_what_was_seen(shop: Shop, world: World, act: Act) -> None:
    disks = shop.deployed("disk", "id")

    # A new output reaches its consumer in both environments.
    shop.build("app:2")
    comment = shop.merge_request()
    assert ("may change with `spec.variables.image" in comment, "no changes" in comment) == (True, False)
    log = shop.deploy()
    assert log.rindex("Reconcile staging") < log.index("Reconcile production")
    assert "Plan production" not in log
    assert [task["value"] for task in shop.deployed("task", "input")] == ["app:2", "app:2"]
    assert "2 executed" in act.api.comments[-1].body
    world.nyl("status")

    # Drift opens an issue, and its repair closes it.
    state = shop.s3.state("staging.tfstate")
    assert shop.verify_with(state | {"resources": state["resources"][:1]}, 1) == [("Drift in staging", "open")]
    assert "terraform_data.task" in act.api.issues[0].body
    assert shop.verify_with(state, 0) == [("Drift in staging", "closed")]

    # A replacement is reverted while its job waits.
    shop.place("b")
    assert "terraform_data.disk` must be replaced" in shop.merge_request()
    log = shop.deploy(at_gate=as_developer(world, "git revert --no-edit -m 1 HEAD; git push origin HEAD:main"))
    assert ("A newer commit supersedes this run" in log, "Reconcile production" in log) == (True, False)
    assert shop.deployed("disk", "id") == disks

    # The reverted pull request's comment does not cover a replacement that is pushed directly.
    # The same digest approves it and waives a policy. These runs also wait for the team's workflow.
    shop.place("c")
    conftest_policy(world, NO_DELETIONS, enforcement="approval")
    world.write("nyl.toml", (world.root / "nyl.toml").read_text().replace("[github]", '[github]\nneeds = "ci.yml"'))
    world.write(".github/workflows/ci.yml", CI).nyl("update", "github")
    pushed = world.commit()
    log = shop.deploy(exits=1)
    assert log.index(f"Tested {pushed}") < log.index("Validate and plan")
    assert shop.deployed("disk", "id") == disks
    assert ("terraform_data.disk must not be deleted" in log, "Reconcile production" in log) == (True, False)
    [digests] = set(re.findall(r"run nyl-approve for staging with the digests (\S+)", log))
    act.run("approve", workflow_dispatch(pushed, environment="staging", digests=digests, skip="production"))
    assert [new != old for new, old in zip(shop.deployed("disk", "id"), disks, strict=True)] == [True, False]
    world.git("fetch", "origin", "nyl/staging/observed")
    approval = yaml.safe_load(world.git("show", "FETCH_HEAD:observed/units/service.yaml"))["receipt"]["approval"]
    assert (approval["by"], f"service={approval['digest']}") == (["octocat"], digests)
    assert '"result":"waived"' in world.git("log", "-1", "--format=%B", "FETCH_HEAD")


@pytest.mark.long
def test_the_gate_promotes_only_the_reviewed_state_and_checks_its_evidence_again(promoting: World, act: Act) -> None:
    world, attest = promoting, "attest -e dev --name qa --result"

    def production(path: str) -> Any:
        world.git("fetch", "origin", "nyl/production/desired")
        return yaml.safe_load(world.git("show", f"FETCH_HEAD:desired/{path}.yaml"))

    world.nyl("init", "--github")
    reviewed = world.initialise("dev", "production").git("rev-parse", "HEAD")
    world.reconcile()
    world.nyl(*attest.split(), "pass")
    newer = world.unit("app", script="echo version two").commit()
    act.move_origin()
    act.api.review("mona", "production")
    event = workflow_dispatch(newer, path="release", reason='Ship "$(it)"\n--dry-run')

    act.run("promote", event, at_gate=as_developer(world, f"nyl reconcile -e dev; nyl {attest} pass"))
    record = production("promotions/release")
    assert (record["sourceCommit"], record["requested"]["by"]) == (reviewed, ["mona"])
    assert record["requested"]["reason"] == event.payload["inputs"]["reason"]
    assert production("environment")["appliedPromotionSequence"] == 1

    log = act.run("promote", event, at_gate=as_developer(world, f"nyl {attest} fail"), exits=1)
    assert log.index("Promote to production") < log.index("NYL-PROMOTE-NO-EVIDENCE")
    assert production("promotions/release") == record


@pytest.mark.long
def test_a_job_that_is_rerun_after_its_pull_request_closed_creates_no_preview(world: World, act: Act) -> None:
    state = world.tmp / "pr-7.tfstate"
    spec = {"source": {"path": "web"}, "backend": {"path": f"{world.tmp}/{{{{ environment.metadata.name }}}}.tfstate"}}
    spec["outputs"] = {"url": {"type": "string"}}
    world.write("web.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "web", spec, {"preview": "true"}))
    template(world).write("web/main.tf", SITE).nyl("init", "--github")
    request = Pull(head_sha=world.commit())
    act.api.pulls = [request]
    act.move_origin()
    pushed = pull_request(request.head_sha, head=request.head_sha)

    act.run("preview", pushed)
    [comment] = act.api.comments
    assert (len(json.loads(state.read_text())["resources"]), "(https://example.com)" in comment.body) == (1, True)

    request.state = "closed"
    world.nyl("preview", "down", "pr-7")  # cheaper than the job of the `closed` event
    act.run("preview", pushed)
    assert (json.loads(state.read_text())["resources"], world.git("ls-remote", "origin", "refs/nyl*")) == ([], "")
    assert (act.api.comments, "does not exist" in comment.body) == ([comment], True)
