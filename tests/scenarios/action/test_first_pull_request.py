"""A team with deployed OpenTofu modules follows the README from its first plan comment to its first deployment."""

import shlex
import subprocess

import pytest

from nyl.project.scaffold.workflow_check import github_files
from tests.support.actions.events import pull_request
from tests.support.actions.hosting import Hosting
from tests.support.actions.runner import ACTION
from tests.support.manual import code_block
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN
from tests.support.tools import tofu
from tests.support.worlds.declarations import resource

MODULE = """\
terraform {
  backend "local" { path = "%s" }
}
resource "terraform_data" "main" { input = "v1" }
output "id" { value = terraform_data.main.id }
"""
READS_NETWORK = """\
data "terraform_remote_state" "network" {
  backend = "local"
  config  = { path = "%s" }
}
resource "terraform_data" "link" { input = data.terraform_remote_state.network.outputs.id }
"""
ROOTS = ("dev/network", "prod/app", "dev/app")


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host, actions={"OWNER/nyl": ACTION})


def deploy_roots(world):
    states = {root: world.tmp / "states" / root for root in ROOTS}
    world.remove("nyl.toml").write(".gitignore", ".terraform/\n")
    for root, state in states.items():
        reads = READS_NETWORK % states["dev/network"] if root.endswith("app") else ""
        world.write(f"live/{root}/main.tf", MODULE % state + reads)
        for arguments in (["init"], ["apply", "-auto-approve"]):
            subprocess.run([tofu(), *arguments], cwd=world.root / "live" / root, env=world.environ, check=True)
    world.commit()
    return states


def documented_commands(page, start):
    lines = (shlex.split(line, comments=True) for line in code_block(page, start).splitlines())
    return [words[1:] for words in lines if words[0] == "nyl"]


def new_comments(github):
    before = len(github.api.comments)
    assert github.propose(), github.log
    return [comment.body for comment in github.api.comments[before:]]


def test_the_readme_leads_from_plans_to_deployments(world, github):
    states = deploy_roots(world)
    deployed = {root: state.read_text() for root, state in states.items()}
    [grants] = github.host.grants.values()
    grants[TOKEN] = "read"

    discover, init = documented_commands("README.md", "uv tool install git+")
    world.nyl(*discover)
    world.nyl(*init, "--action", f"OWNER/nyl@{'a' * 40}")  # the default of an installation from that URL
    assert len(github_files(world.root)) == 2
    [first] = new_comments(github)
    assert ": no changes\n\n3 units, 3 of them unchanged." in first
    assert "run `nyl init --github`" in first
    assert "state init" not in first + github.log
    world.git("push", "origin", "main")

    world.write("README.md", "# Infrastructure\n")
    assert new_comments(github) == []
    assert github.log.count("no units that the pull request affects") == 2

    app = world.root / "live/dev/app/main.tf"
    app.write_text(app.read_text().replace("v1", "v2"))
    [change] = new_comments(github)
    assert ": 1 to execute\n\n1 unit. Skipped 2 units that this pull request does not change. Resources:" in change
    assert not any(text in change for text in ("[!", "not deployed", "pending"))
    assert {root: state.read_text() for root, state in states.items()} == deployed
    assert not world.state_refs()

    world.git("reset", "--hard", "origin/main")
    [state_init] = documented_commands("docs/integrations/github.md", "nyl state init")
    world.nyl("init", "--github")
    [second] = new_comments(github)
    assert second.count(f"`nyl {shlex.join(state_init)}`") == 1
    world.nyl(*state_init)
    grants[TOKEN] = "write"
    assert github.merge(), github.log
    assert github.gates == ["dev", "prod"]
    world.plan("-e", "dev", "-e", "prod", "--detailed-exitcode", exits=0)


def test_an_earlier_comment_is_updated_when_the_change_is_reverted(world, github):
    world.environment().unit("app").nyl("init", "--github", "--plan-only", "--action", "OWNER/nyl@v1")
    world.commit()
    world.unit("new")
    assert len(new_comments(github)) == 1
    world.git("reset", "--hard", "origin/main")
    world.git("push", "origin", ":refs/pull/1/merge")
    github.api.pulls.clear()  # the next push belongs to the same pull request
    assert new_comments(github) == []
    assert "Plan of `dev`: no changes" in github.api.comments[0].body


def test_without_a_state_only_a_changed_fingerprint_gets_a_comment(world, github):
    world.environment().unit("app", fingerprint=["cat", "VERSION"]).write("VERSION", "1")
    world.nyl("init", "--github", "--plan-only", "--action", "OWNER/nyl@v1")
    world.commit()
    world.write("README.md", "# Shop\n")
    assert new_comments(github) == []
    world.write("VERSION", "2")
    assert len(new_comments(github)) == 1


def test_a_project_that_only_plans_is_not_told_that_a_merge_applies_pending_changes(world, github):
    states = deploy_roots(world)
    world.nyl("discover", "--write", "--kind", "OpenTofu")
    world.nyl("init", "--github", "--plan-only", "--action", "OWNER/nyl@v1")
    world.write("live/dev/app/main.tf", MODULE % states["dev/app"]).commit()
    world.write("live/prod/app/new.tf", 'resource "terraform_data" "new" {}\n')
    world.write("policy.yaml", resource("gitops.nyl/v1", "Policy", "plans-everything", {"command": ["true"]}))
    [comment] = new_comments(github)
    assert "Destructions in `dev/app`" in comment
    assert "the run after" not in comment


@pytest.mark.long
def test_only_a_warning_that_the_base_branch_lacks_gets_a_comment(world, github):
    deploy_roots(world)
    world.remove("live/dev/network/main.tf").commit()  # another repository owns its state now
    world.nyl("discover", "--write", "--kind", "OpenTofu")
    world.nyl("init", "--github", "--action", "OWNER/nyl@v1")
    world.write("live/dev/cache/main.tf", MODULE % "cache.tfstate").initialise("dev", "prod")
    world.reconcile("-e", "dev", "-e", "prod")
    world.write("README.md", "# Infrastructure\n")
    assert new_comments(github) == []
    assert "NYL-INPUT-UNTRACKED" in github.log
    assert "NYL-UNIT-MISSING" in github.log
    world.write("live/dev/queue/main.tf", MODULE % "queue.tfstate")
    [comment] = new_comments(github)
    assert "live/dev/queue" in comment


@pytest.mark.parametrize("deploys", [False, pytest.param(True, marks=pytest.mark.long)])
def test_the_manuals_custom_workflow_posts_a_plan_without_a_state(world, deploys):
    workflow = ".github/workflows/plan.yml"
    text = code_block("docs/integrations/action.md", "on:\n")
    world.write(workflow, text if deploys else text.partition("  deploy:")[0])
    base = world.environment().commit()
    head = world.unit("app").commit(branch="topic")
    with serve_git_host(world) as host:
        host.github.pulls = [Pull(1, head, merge_sha=head)]
        event = pull_request(head, head=head, base=base, number=1)
        runner = host.runner(event, actions={"OWNER/nyl": ACTION}, is_forked=True)
        world.git("checkout", "--detach", head, cwd=runner.workspace)
        run = runner.run_job(world.root / workflow, "plan", token=TOKEN)
    assert not run.failed, run.text
    [comment] = host.github.comments
    assert "1 to execute" in comment.body
    assert ("state init" in comment.body) == deploys


@pytest.mark.long
def test_the_guides_gate_without_reviewers_keeps_merges_green_and_stops_replacements(world, github):
    production = "environments/production.yaml"
    world.write(production, code_block("docs/integrations/github-setups.md", f"# {production}")).environment()
    module = 'terraform {\n  backend "local" {}\n}\nresource "terraform_data" "disk" { triggers_replace = %d }\n'
    spec = {"source": {"path": "disk"}, "backend": {"path": f"{world.tmp}/{{{{ environment.metadata.name }}}}.tfstate"}}
    world.write("disk.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "disk", spec))
    world.write("disk/main.tf", module % 1).nyl("init", "--github", "--action", "OWNER/nyl@v1")
    world.initialise("dev", "production")
    assert github.merge(), github.log
    assert github.gates == ["dev"]
    assert github.dispatch("nyl-promote", path="release"), github.log
    deployed = (world.tmp / "production.tfstate").read_text()

    world.write("disk/main.tf", module % 2).commit()
    world.reconcile("-e", "dev")
    assert "must be replaced" in world.nyl("plan", "-e", "production", "--promote", "release").stdout
    assert not github.dispatch("nyl-promote", path="release")
    assert "nyl-approve" in github.log
    assert (world.tmp / "production.tfstate").read_text() == deployed


@pytest.mark.long
def test_a_root_that_cannot_be_planned_is_disabled_and_enabled_as_the_comments_say(world, github):
    world.remove("nyl.toml")
    for name in ("dev", "prod"):
        world.write(f"live/{name}/app/main.tf", MODULE % (world.tmp / name))
    world.write("live/prod/app/size.tf", 'variable "size" {}\n').commit()
    world.nyl("discover", "--write", "--kind", "OpenTofu")
    world.nyl("init", "--github", "--plan-only", "--action", "OWNER/nyl@v1")
    assert not github.propose()
    assert "set the variable in `spec.variables`" in github.api.comments[-1].body
    assert 'edit `units/app.yaml` and remove `"prod"` from the list' in github.api.comments[-1].body

    world.git("push", "origin", "main")
    world.write("live/dev/app/new.tf", 'resource "terraform_data" "new" {}\n')
    assert github.propose(), github.log

    unit = world.root / "units/app.yaml"
    unit.write_text(unit.read_text().replace('"dev", "prod"', '"dev"'))
    world.commit()
    world.remove("live/prod/app/size.tf")
    [comment] = new_comments(github)
    assert "changes `live/prod/app`, but nyl does not plan it" in comment
    assert 'add `"prod"` to the list' in comment
    assert "No enabled units in `prod`" in comment


def test_a_root_that_is_deleted_with_its_unit_is_named_without_a_state(world, github):
    world.remove("nyl.toml")
    for name in ("app", "db"):
        world.write(f"{name}/main.tf", MODULE % (world.tmp / name))
    world.nyl("discover", "--write", "--kind", "OpenTofu")
    world.nyl("init", "--github", "--plan-only", "--action", "OWNER/nyl@v1")
    world.commit()
    world.remove("db/main.tf").remove("units/db.yaml")
    [comment] = new_comments(github)
    assert "deletes `db`, but nyl plans no teardown for it" in comment


@pytest.mark.long
def test_an_empty_state_gets_an_alert_and_still_deploys(world, github):
    alert = "state is empty** for `app` (workspace `default`)"
    state = world.tmp / "app.tfstate"
    world.remove("nyl.toml").write("live/dev/app/main.tf", MODULE % state).commit()
    world.nyl("discover", "--write", "--kind", "OpenTofu")
    world.nyl("init", "--github", "--plan-only", "--action", "OWNER/nyl@v1")
    assert alert in new_comments(github)[0]
    world.git("push", "origin", "main")

    world.write("README.md", "# Shop\n")
    assert alert not in "".join(new_comments(github))
    world.git("push", "origin", "main")

    world.nyl("init", "--github", "--action", "OWNER/nyl@v1")
    assert alert in new_comments(github)[0]
    world.nyl("state", "init", "-e", "dev")
    assert github.merge(), github.log
    assert "terraform_data" in state.read_text()
