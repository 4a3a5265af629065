"""The generated workflows deploy values that differ in each job, as those of public modules do."""

import re
from uuid import uuid4

import pytest

from tests.scenarios.action.changing_cloud import MODULE, Team
from tests.scenarios.action.operations import deploy
from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import summary
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_faults import Fault
from tests.support.servers.slow_api import slow_api
from tests.support.worlds import pipeline, stacks
from tests.support.worlds.declarations import from_unit

pytestmark = pytest.mark.tools


@pytest.fixture
def team(world, request):
    tools.tofu()
    tools.terraform()
    with serve_git_host(world) as host:
        yield Team(Hosting(host), getattr(request, "param", "OpenTofu"))


both_tools = pytest.mark.parametrize(
    "team", ["OpenTofu", pytest.param("Terraform", marks=pytest.mark.long)], indirect=True
)


@both_tools
def test_without_a_reviewer_a_merge_and_its_rollback_need_no_other_step(team):
    first = team.start()
    team.release("v2")
    assert (team.merge(), team.live()) == (True, "v2"), team.github.log
    assert re.search("differ from the earlier plan: .*archive.triggers_replace.timestamp", team.github.log)

    team.log_in("read")
    assert (deploy(team.github, first, "dev"), team.live()) == (True, "v1"), team.github.log


@both_tools
def test_with_a_reviewer_the_comment_names_the_values_and_one_approval_deploys_them(team):
    team.github.reviewed = ("dev",)
    team.start()
    team.release("v2")
    assert (team.merge(), team.live()) == (False, "v1")
    assert "`terraform_data.web.input.caller`" in team.github.api.comments[-1].body

    _, outline = team.offered()
    assert (team.approve(outline), team.live()) == (True, "v2"), team.github.log


@pytest.mark.long
def test_a_newer_image_stops_a_reviewed_job_and_its_exact_digest(team):
    def publish(image):
        team.github.at_gate = lambda _: image_file.write_text(image)

    team.github.reviewed = ("dev",)
    image_file = team.world.tmp / "image"
    image_file.write_text("ami-1")
    web = f'resource "terraform_data" "web" {{ input = {{ image = "${{var.release}}-${{file("{image_file}")}}" }} }}\n'
    team.world.write("stacks/a/main.tf", MODULE.partition("locals")[0] + web)
    team.start()
    team.release("v2")
    publish("ami-2")
    assert not team.merge()
    publish("ami-3")
    assert (team.approve(team.offered()[0]), team.live("image")) == (False, "v1-ami-1")

    exact = re.search(r"app=sha256:\w+", summary(team.github))[0]
    assert (team.approve(exact), team.live("image")) == (True, "v2-ami-3"), team.github.log


@pytest.mark.long
@pytest.mark.parametrize("obstacle", ["emergency change", "failed lookup", "custom workflow"])
def test_an_unattended_job_stops(team, obstacle):
    def resize(_):
        state = stacks.tfstate(team.world, "a")
        state.write_text(state.read_text().replace("small", "large"))

    team.start()
    if obstacle == "emergency change":
        team.github.at_gate = resize
    elif obstacle == "failed lookup":
        team.github.api.fail(Fault(403, "Forbidden"), on="GET /repos/acme/shop/actions/runs", times=9)
    else:
        workflow = team.world.root / ".github/workflows/nyl-deploy.yml"
        workflow.write_text(re.sub(" *compare-values: .*\n", "", workflow.read_text()))
    team.release("v2")

    assert (team.merge(), team.live()) == (False, "v1")
    assert "the planned values changed" in team.github.log


@pytest.mark.long
def test_a_consumer_deploys_unattended_unless_its_key_changed_after_its_plan(team):
    def build(version):
        module = f'terraform {{\n backend "local" {{}}\n}}\noutput "tag" {{ value = {version} }}\n'
        team.world.write("stacks/b/main.tf", module)
        stacks.stack(team.world, "build", "b", "b", outputs={"tag": {"type": "string"}})

    def rebuild(_):
        tag.write_text("v3")
        team.world.reconcile("--unit", "build", "--reapply", "--reason", "Rebuild")

    tag = team.world.tmp / "tag"
    tag.write_text("v2")
    build('"v1"')
    team.start()
    build(f'file("{tag}")')
    team.release(from_unit("build", "tag"))
    assert (team.merge(), team.live()) == (True, "v2"), team.github.log

    team.world.write("stacks/a/notes.tf", "locals { edited = true }\n")
    team.github.at_gate = rebuild
    assert (team.merge(), team.live()) == (False, "v2")
    assert "terraform_data.archive" in team.github.log.partition("the planned values changed for")[2]


@pytest.mark.long
def test_an_empty_form_approves_a_manual_unit_whose_values_no_one_saw(team):
    team.start()
    team.release("v2", approval="manual")
    assert (team.merge(), team.approve(""), team.live()) == (False, True, "v2"), team.github.log


@pytest.mark.long
def test_an_unseen_replacement_still_waits_and_its_first_stop_offers_the_outline(team):
    team.start()
    team.release("v2").commit(push=False)
    assert (team.github.merge(), team.live()) == (False, "v1")
    outline = re.findall(r"(?m)^app=sha256:\w+$", summary(team.github))[-1]
    assert (team.approve(outline), team.live()) == (True, "v2"), team.github.log


@pytest.mark.long
@pytest.mark.parametrize("reviewed", [(), ("staging",)])
def test_a_promotion_needs_the_outline_only_with_a_reviewer(team, reviewed):
    github = team.github
    github.reviewed = reviewed
    team.world.environment("staging", source={"fromPromotion": {"path": pipeline.PATH}})
    pipeline.declare_path(team.world, values={})
    team.release("v1", state="{{ environment.metadata.name }}").nyl("init", "--github")
    team.world.initialise("dev", "staging").reconcile()

    assert github.dispatch("nyl-promote", path=pipeline.PATH) == (not reviewed), github.log
    if reviewed:
        outline = re.findall(r"(?m)^app=sha256:\w+$", summary(github))[-1]
        assert github.dispatch("nyl-approve", environment="staging", digests=outline), github.log
    assert team.live(state="staging") == "v1"


@pytest.mark.long
@pytest.mark.parametrize("workflow", ["nyl-operate", "nyl-approve"])
def test_a_form_tears_down_an_object_whose_server_advances_a_time(team, workflow):
    def submit(digest):
        if workflow == "nyl-approve":
            return team.approve(f"app={digest}")
        return github.dispatch(workflow, operation="teardown", environment="dev", unit="app", id=digest, reason="Test")

    github = team.github
    with slow_api() as api:
        stacks.database(team.world, api.url, size=1).unit("other")
        team.start()
        team.world.remove("units/app.yaml").commit()
        github.at_gate = lambda _: api.status.update(restorable=uuid4().hex)
        assert not submit(team.world.plan().unit("app")["changeDigest"])
        assert api.objects

        outline = re.search(r"replace the digest with `(\S+)`", summary(github))[1]
        assert (submit(outline), api.objects) == (True, set()), github.log
