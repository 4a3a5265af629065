"""Which environments a run of the generated workflows deploys, and what one review approves."""

import json
import os

import pytest

from nyl.action.report_context import generated_workflows
from nyl.github.context import ActionsContext
from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import WRITE_TOKEN, serve_git_host
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.publications import PublicationWorld

ENVIRONMENTS = ("staging", "production")
PIPELINE = ("dev", *ENVIRONMENTS)
FIRST = "Validate and plan"
STAGED = {"staged": "always"}
DNS_KEYS = {"staging": "stg-4f1c9a77e2", "production": "prd-b03d58c1aa"}
DISK = """\
terraform {
  backend "local" {}
}
variable "zone" {}
resource "terraform_data" "disk" { triggers_replace = var.zone }
"""
RECORD = """\
terraform {
  backend "local" {}
}
variable "address" {}
variable "dns" { sensitive = true }
resource "terraform_data" "record" { input = var.address }
"""


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host, reviewed=("production",))


def is_superseded(github):
    return bool(github.jobs[-1].outputs["superseded"])


def generate(world, *environments):
    world.nyl("init", "--github")
    return world.initialise(*environments)


@pytest.mark.long
def test_a_merge_takes_one_run_and_one_review_and_no_approval_passes_a_failed_stage(world, github):
    tools.tofu()
    modules, state = github.host.add("acme/modules", {"disk/main.tf": DISK}), github.host.add("acme/state")
    github.secrets = {"REPOSITORIES": WRITE_TOKEN}
    github.environment_secrets = {name: {"DNS": key} for name, key in DNS_KEYS.items()}

    def declare(zone, address, check="true"):
        source = {"path": "disk", "repository": {"repoURL": modules}, "revision": "v1"}
        disk = {"source": source, "variables": {"zone": zone}}
        dns = {"source": {"path": "dns"}, "variables": {"address": address}, "env": {"passthrough": ["TF_VAR_dns"]}}
        for name, spec in {"disk": disk, "dns": dns}.items():
            spec["backend"] = {"path": f"{world.tmp}/{name}-{{{{ environment.metadata.name }}}}.tfstate"}
            world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec, STAGED))
        script = f'set -x; echo "{address} $TF_VAR_dns"; {check}'
        env = {"passthrough": ["TF_VAR_dns"]}
        world.unit("check", script=script, env=env, dependsOn=["dns"], idempotent=True, labels=STAGED)
        world.unit("announce", script=f"echo {address}", dependsOn=["dns"], approval="manual")

    def deployed(unit, attribute):
        states = (json.loads((world.tmp / f"{unit}-{name}.tfstate").read_text()) for name in ENVIRONMENTS)
        return [each["resources"][0]["instances"][0]["attributes"][attribute]["value"] for each in states]

    location = {"repository": {"repoURL": state}}
    world.environment("staging", state=location, unitSelector={"matchLabels": STAGED})
    world.environment("production", state=location)
    world.write("nyl.toml", '[github]\ngit_token = "REPOSITORIES"\nsecrets = ["TF_VAR_dns=DNS"]\n')
    declare("a", "10.0.0.1")
    world.environ |= {"GITHUB_SERVER_URL": github.host.server.address, "NYL_GIT_TOKEN": WRITE_TOKEN}
    generate(world.write("dns/main.tf", RECORD), *ENVIRONMENTS)
    world.reconcile("-e", "staging", "-e", "production", "--approve-all", environ={"TF_VAR_dns": "first-key"}, exits=2)
    world.reconcile("-e", "production", "--approve-all", environ={"TF_VAR_dns": "first-key"})
    world.forget()

    declare("b", "10.0.0.2")
    assert github.propose(), github.log
    assert "terraform_data.disk` must be replaced" in github.api.comments[-1].body
    assert github.merge(), github.log
    assert (github.gates, world.ran().count("announce")) == (["staging", "production"], 1)
    assert (deployed("disk", "triggers_replace"), deployed("dns", "input")) == (["b"] * 2, ["10.0.0.2"] * 2)

    declare("b", "10.0.0.3", check='[ "${TF_VAR_dns%%-*}" != stg ]')
    world.commit(push=False)
    assert (github.merge(), github.gates) == (False, ["staging"])
    assert (github.dispatch("nyl-approve", environment="production"), github.gates) == (False, ["staging"])
    assert deployed("dns", "input") == ["10.0.0.3", "10.0.0.2"]

    assert (github.dispatch("nyl-reconcile", skip="staging"), github.gates) == (True, ["production"]), github.log
    history = world.git("log", "--all", "--patch", cwd=github.host.server.root / "acme/state.git")
    assert "octocat skipped the environments staging" in history

    artifacts = [file.read_text() for file in world.tmp.glob("artifacts-*/**/*") if file.is_file()]
    steps = [step.summary + step.text for job in github.jobs for step in job.steps]
    published = "".join([history, *artifacts, *steps, *github.api.bodies])
    assert "10.0.0.3 ***" in published
    assert not any(secret in published for secret in (WRITE_TOKEN, *DNS_KEYS.values()))


def versions(world, *values):
    """Declare `dev`, `staging` and `production` with a value for their unit `app`."""
    for name, value in zip(PIPELINE, values, strict=True):
        world.environment(name, values={"version": value}, allowUnprotectedSource=name == "dev")
    return world


def deployed_pipeline(world, script=""):
    versions(world, "1", "1", "1").unit("app", script=script, arguments=["{{ values.version }}"], idempotent=True)
    generate(world, *PIPELINE).reconcile(*(f"--environment={name}" for name in PIPELINE))
    return world.forget()


@pytest.mark.long
def test_a_merge_starts_jobs_only_where_there_is_work(world, github):
    deployed_pipeline(world).write("README.md", "Shop").commit(push=False)
    assert (github.merge(), github.started) == (True, [FIRST]), github.log

    # A change is reverted while its job waits for a runner or a review.
    for name, values in {"dev": "211", "production": "112"}.items():
        versions(world, *values).commit(push=False)
        waiting = github.start_merge()
        next(waiting)
        versions(world, "1", "1", "1").commit(push=False)
        assert (github.merge(), github.started) == (True, [FIRST]), github.log
        assert (github.finish(waiting), github.started) == (True, [f"Reconcile {name}"]), github.log
        assert (world.ran(), is_superseded(github)) == ([], True)

    versions(world, "3", "3", "3").commit(push=False)
    assert (github.merge(), github.started) == (True, [FIRST, *(f"Reconcile {name}" for name in PIPELINE)])
    assert world.ran() == ["app"] * 3

    world.nyl("hold", "-e", "staging", "--unit", "app", "--reason", "Incident")
    versions(world, "3", "4", "4").commit(push=False)
    assert (github.merge(), github.started) == (False, [FIRST, "Reconcile staging"]), github.log


@pytest.mark.long
def test_a_revert_drops_no_environment_while_the_reverted_change_is_being_applied(world, github):
    started, gate = world.tmp / "started", world.tmp / "gate"
    os.mkfifo(started)
    script = f"[ $1 = 1 ] || {{ echo > '{started}'; until [ -e '{gate}' ]; do sleep 0.1; done; }}"
    versions(deployed_pipeline(world, script), "2", "2", "2").commit()
    older = world.start("reconcile", "-e", "dev", cwd=world.clone("older"))
    try:
        started.read_text()
        versions(world, "1", "1", "1").commit(push=False)
        revert = github.start_merge()
        next(revert)
    finally:
        gate.touch()
        older.communicate()

    assert github.finish(revert), github.log
    assert github.started == ["Plan dev", "Reconcile dev", "Plan staging", "Plan production"]


@pytest.mark.long
def test_environments_with_separate_credentials_are_planned_in_parallel(world, github):
    github.secrets = {"DEV_KEY": "dev-secret", "PRODUCTION_KEY": "production-secret"}
    sections = (f'[github.environments.{name}]\nsecrets = ["KEY={name.upper()}_KEY"]\n' for name in PIPELINE[::2])
    deployed_pipeline(world.write("nyl.toml", "".join(sections)))
    first = ["Validate", *(f"Plan {name}" for name in PIPELINE)]

    versions(world, "1", "1", "2").commit(push=False)
    assert (github.merge(), github.started) == (True, [*first, "Reconcile production"]), github.log

    world.nyl("hold", "-e", "dev", "--unit", "app", "--reason", "Incident")
    versions(world, "3", "1", "3").commit(push=False)
    assert (github.merge(), github.started) == (False, [*first, "Reconcile dev"]), github.log


@pytest.mark.long
def test_a_consumer_is_planned_after_its_producer_is_deployed(world, github):
    for name in ENVIRONMENTS:
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    reference = {"fromUnit": {"environment": "staging", "unit": "build", "output": "ref"}}
    world.unit("app", values={"ref": reference}, labels={"in": "production"})
    generate(world.unit("build", writes={"ref": "1"}, labels={"in": "staging"}), *ENVIRONMENTS)

    assert github.merge(), github.log
    assert github.started == [FIRST, "Reconcile staging", "Plan production", "Reconcile production"]
    assert "production" not in github.jobs[0].step("plan").summary


@pytest.mark.long
def test_an_operation_carries_no_change_past_a_failed_stage(world, github):
    world.environment("staging").environment("production").unit("app").unit("dns", idempotent=True)
    world.unit("after", dependsOn=["app"])
    values = {"ref": {"select": {"unit": "build", "output": "ref"}}}
    path = {"from": {"environment": "staging"}, "to": {"environment": "production"}, "values": values}
    world.unit("build", writes={"ref": "1"}).write("p.yaml", resource("gitops.nyl/v1", "PromotionPath", "p", path))
    generate(world, *ENVIRONMENTS).reconcile("-e", "staging", "-e", "production")
    world.forget().unit("app", script="true").commit()
    form = {"operation": "reapply", "environment": "production", "reason": "Try"}

    for workflow, inputs in (
        ("nyl-operate", form | {"unit": "after"}),
        ("nyl-promote", {"path": "p", "skip-plan": "true"}),
    ):
        assert (github.dispatch(workflow, **inputs), github.gates) == (False, [])
        assert "staging has not deployed this commit" in github.log
    github.dispatch("nyl-operate", unit="dns", **form)
    assert (github.gates, world.ran()) == (["production"], ["dns"]), github.log
    assert 'plan: "sha256:' in world.message(environment="production")


@pytest.mark.long
def test_a_reviewer_approves_manual_units_but_no_teardown_and_no_unseen_plan(world, github):
    world.environment("production").unit("old", teardown=["true"])
    generate(world, "production").reconcile("-e", "production")
    world.forget().remove("units/old.yaml").unit("build", writes={"ref": "app:2"}, approval="manual")
    world.unit("deploy", values={"ref": from_unit("build", "ref")}, approval="manual")
    bound = {"mode": "manual", "bind": "plan", "requireDigest": True}
    world.unit("migrate", dependsOn=["build"], plan=["echo", "one more"], approval=bound)
    destructive = {"mode": "manual", "when": "destructive"}
    world.unit("drop", dependsOn=["build"], plan=["echo", "drop table"], approval=destructive).commit(push=False)

    assert not github.merge()

    assert (world.ran(), github.gates) == (["build", "deploy"], ["production"]), github.log
    summary = github.jobs[-2].step("plan").summary
    assert all(text in summary for text in ("subject to its approval", "their review approves its manual units"))
    approval = world.stored("observed/units/deploy.yaml", environment="production")["receipt"]["approval"]
    assert (approval["by"], approval["identity"]) == (["mona"], "verified")


@pytest.mark.long
def test_an_approval_continues_with_the_later_stages_and_applies_to_one_environment(world, github):
    github.reviewed = ()
    generate(
        world.environment("staging").environment("production").unit("a", approval="manual"), "staging", "production"
    )

    assert not github.dispatch("nyl-approve", environment="staging")
    assert (world.ran(), github.gates) == (["a"], ["staging", "production"])
    assert github.dispatch("nyl-approve", environment="production")
    assert (world.ran(), github.gates) == (["a", "a"], ["production"])


@pytest.mark.parametrize(
    ("form", "error"),
    [({"skip": "stagin"}, "Unknown environment stagin"), ({"skip": "production"}, "Cannot both approve and skip")],
)
def test_a_mistake_in_the_form_deploys_nothing(world, github, form, error):
    generate(world.environment("staging").environment("production").unit("a"), "staging", "production")
    assert not github.dispatch("nyl-approve", environment="production", **form)
    assert (error in github.log, github.gates) == (True, [])


@pytest.mark.long
def test_the_merge_that_adds_an_environment_deploys_the_later_stages(world, github):
    generate(world.environment("production").unit("a"), "production")
    world.environment("staging").nyl("update", "github")
    world.commit(push=False)

    assert (github.merge(), github.gates, world.ran()) == (True, ["production"], ["a"]), github.log
    assert "Skipped staging" in github.jobs[1].step("plan").summary
    assert "refs/heads/nyl/staging/desired" not in world.refs()


def test_a_promoted_environment_is_approved_on_its_own(promoting, github):
    github.secrets = {"DATABASE": "prod"}
    generate(promoting.write("nyl.toml", '[github]\nsecrets = ["DATABASE"]\n'), "dev", "production")
    github.dispatch("nyl-approve", environment="production")
    assert github.started == [FIRST, "Reconcile production"]


@pytest.mark.long
def test_a_release_branch_plans_and_deploys_only_its_environment(world, github):
    world.environment("staging").environment("production", source={"revision": "release"}, protectedRefs=["release"])
    generate(world.unit("a"), "staging", "production")
    assert "follows release, which this clone lacks" in world.nyl("update", "github").stderr
    world.git("push", "origin", "HEAD:release")
    assert "merge these workflows into release" in world.nyl("update", "github").stderr
    context = ActionsContext("push", "acme/shop", "", "", "", 1, "", "")
    assert generated_workflows(context, {"GITHUB_WORKSPACE": str(world.root)}).release_branches == {
        name: {"release"} for name in ("nyl-approve", "nyl-operate", "nyl-reconcile")
    }

    def planned(into):
        assert github.propose(into), github.log
        return github.jobs[-1].step("project").outputs["merge-environments"]

    assert (planned("main"), github.merge(), github.gates) == ('["staging"]', True, ["staging"])
    world.unit("a", script="true")
    assert (planned("release"), github.merge("release"), github.gates) == ('["production"]', True, ["production"])
    assert "1 executed" in github.api.comments[-1].body

    assert not github.dispatch("nyl-approve", environment="production")
    assert "Only the branch release deploys production" in github.log
    assert github.dispatch("nyl-approve", "release", environment="production")
    world.nyl("update", "github", "--check", cwd=world.clone("shallow", "--single-branch"))

    world.environment("production").commit()
    assert not github.dispatch("nyl-reconcile", "release")
    assert "on main, it has another source" in github.log


@pytest.mark.long
@pytest.mark.parametrize("waiting", ENVIRONMENTS)
def test_a_followed_branch_that_moves_during_a_run_does_not_bypass_its_stages(world, github, waiting):
    generate(
        world.environment("staging").environment("production", source={"revision": "main"}).unit("a"), *ENVIRONMENTS
    )
    github.at_gate = lambda name: name == waiting and world.unit("untested").commit()

    assert github.merge(), github.log

    assert (world.ran(), is_superseded(github)) == (["a"], True)


def test_a_job_is_superseded_if_its_tag_is_reverted_while_it_waits(world, github):
    for tag in ("v1", "v2"):
        world.environment("production", source={"revision": tag}).unit("app", arguments=[tag]).commit()
        world.git("push", "origin", f"HEAD:refs/tags/{tag}")
    generate(world, "production").commit(push=False)
    github.at_gate = lambda _: world.environment("production", source={"revision": "v1"}).commit()

    assert github.merge(), github.log

    assert (world.ran(), is_superseded(github)) == ([], True)


@pytest.mark.long
def test_a_private_publication_repository_gets_only_the_configured_token(world, github):
    url = github.host.add("acme/deploy", {"README": ""})
    PublicationWorld(world.tmp)
    target = (world.project / "target.yaml").read_text()
    world.write("target.yaml", target.replace("deploy}", f"deploy, repository: {{repoURL: '{url}'}}}}"))
    github.secrets = {"REPOSITORIES": WRITE_TOKEN}
    generate(world.write("nyl.toml", '[github]\ngit_token = "REPOSITORIES"\n'), "dev")

    assert github.merge(), github.log

    assert world.git("ls-tree", "deploy", cwd=github.host.server.root / "acme/deploy.git")
    assert github.host.tokens("acme/deploy") == {WRITE_TOKEN}
