"""A person rolls back with the operation `deploy`, by following the printed steps."""

import re

import pytest

from tests.scenarios.action.operations import deploy, live, release, start
from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import follow, summary
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import resource

MODULE = 'terraform {\n  backend "local" {}\n}\nresource "terraform_data" "task" { triggers_replace = "%s" }\n'
DISK = 'resource "terraform_data" "disk" {}\n'


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


@pytest.mark.long
def test_the_comment_restores_a_reviewed_later_stage_until_a_form_names_the_pause(world, github):
    github.reviewed = ("production",)
    start(release(world.environment("staging").environment("production"), "v1"), "staging", "production")
    world.reconcile("-e", "staging", "-e", "production")
    release(world, "bad")
    assert (github.propose(), github.merge()) == (True, False)

    comment = github.api.comments[-1].body
    assert re.findall(r"`operation: (\w+)`", comment.partition("To roll back")[2])[:2] == ["recover", "rollback"]
    assert follow(github, comment, "To roll back"), github.log

    assert (live(world), github.gates) == ("v1", ["production"])
    assert "select `plan-only` in the last step" in comment
    assert "The rollback pauses automatic deployments" in comment
    assert "production was rolled back from" in summary(github)
    release(world, "v2").commit(push=False)
    assert (github.merge(), live(world)) == (False, "v1")
    [digests] = re.findall(r"`digests: (pause:\S+)`", summary(github))
    assert github.dispatch("nyl-approve", environment="production", digests=digests), github.log
    assert live(world) == "v2"


@pytest.mark.long
def test_a_rollback_that_waits_does_not_deny_its_pause(world, github):
    good = start(release(world.environment("production"), "v1", approval="manual"), "production")
    release(world, "v2", approval="manual").commit()
    world.reconcile("-e", "production", "--approve", "app")
    assert not deploy(github, good)
    assert "does not pause" not in summary(github)

    world.reconcile("-e", "production", "--source", good, "--approve", "app")
    world.unit("other")
    assert github.propose(), github.log
    assert "unless their environment is paused" in github.api.comments[-1].body


def test_a_rollback_lasts_until_its_fix_is_approved(world, github):
    world.environment("production").unit("old", teardown=["true"])
    good = start(release(world, "v1", idempotent=True), "production")
    release(world, "v2", idempotent=True).commit()
    world.reconcile("-e", "production")
    world.reconcile("-e", "production", "--source", good)

    release(world, "v3", idempotent=True).remove("units/old.yaml")
    assert (github.propose(), github.merge(), live(world)) == (True, False, "v1")
    plan, *_, result = (comment.body for comment in github.api.comments)
    assert all("production was rolled back from" in text for text in (plan, result))

    assert github.dispatch("nyl-operate", operation="reapply", environment="production", unit="app", reason="Rotate")
    assert live(world) == "v1"

    assert "`operation: reapply`, `environment: production`, `unit: <unit>`" in result
    assert result.count("`environment: production`") == 2
    assert result.index("`old` will be torn down") < result.index("`digests:")
    [digest] = re.findall(r"`environment: production`, `digests: (pause:\S+ old=\S+)`", result)
    assert github.dispatch("nyl-approve", environment="production", digests=digest), github.log
    assert live(world) == "v3"


@pytest.mark.long
def test_a_rollback_that_is_approved_late_keeps_the_fix(world, github):
    good = start(release(world.environment("staging").environment("production"), "v1"), "staging", "production")

    def ship(version):
        release(world, version).commit()
        world.reconcile("-e", "staging")

    ship("v2")
    github.at_gate = lambda _: ship("v3")

    assert (deploy(github, good, "staging"), (world.tmp / "live-staging").read_text()) == (False, "v3\n")
    assert "Re-run all jobs" in summary(github)


@pytest.mark.long
def test_without_a_reviewer_a_manual_unit_and_a_teardown_wait_for_their_digests(world, github):
    start(release(world.environment("production"), "v1", approval="manual"), "production")
    world.reconcile("-e", "production", "--approve", "app")
    good = world.git("rev-parse", "HEAD")
    release(world, "v2").unit("added", teardown=["touch", str(world.tmp / "torn-down")]).commit()
    world.reconcile("-e", "production")

    assert (deploy(github, good), live(world), (world.tmp / "torn-down").exists()) == (False, "v2", False)
    assert follow(github, summary(github), "To apply them"), summary(github)
    assert (live(world), (world.tmp / "torn-down").exists()) == ("v1", True)


@pytest.mark.long
@pytest.mark.tools
@pytest.mark.parametrize(("choice", "keeps_disk"), [("To keep the resources", True), ("To apply them", False)])
@pytest.mark.parametrize("operation", ["deploy", "rollback"])
def test_a_rollback_that_stops_at_a_deletion_continues_either_way(world, github, operation, choice, keeps_disk):
    tools.tofu()
    for name in ("infra", "task"):
        spec = {"source": {"path": name}, "backend": {"path": str(world.tmp / f"{name}.tfstate")}}
        world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec))
        world.write(f"{name}/main.tf", MODULE % "one")
    good = start(release(world.environment("production"), "v1", dependsOn=["infra"]), "production")
    world.reconcile("-e", "production")
    world.write("infra/main.tf", MODULE % "one" + DISK).write("task/main.tf", MODULE % "two")
    release(world, "v2", dependsOn=["infra"]).commit()
    world.reconcile("-e", "production")

    assert (deploy(github, good, operation=operation), live(world)) == (False, "v2")
    assert '"two"' not in (world.tmp / "task.tfstate").read_text(), "a stateless replacement does not wait"
    follow(github, summary(github), choice)

    assert (live(world), '"disk"' in (world.tmp / "infra.tfstate").read_text()) == ("v1", keeps_disk), github.log


@pytest.mark.long
def test_a_later_stage_accepts_reached_commits_and_hotfixes_only(world, github):
    world.environment("staging").environment("production", protectedRefs=["main", "hotfix"])
    first = start(release(world, "v1"), "staging", "production")
    world.reconcile("-e", "production")
    unrecorded = world.write("README.md", "Hello\n").commit()
    second = release(world, "v2").commit()
    world.reconcile("-e", "production")
    world.reconcile("-e", "production", "--source", first)
    release(world, "v3").commit()

    assert (deploy(github, "main"), github.gates) == (False, [])
    assert "has not reached production yet" in github.log
    assert deploy(github, unrecorded[:8]), github.log
    assert (deploy(github, second), live(world)) == (True, "v2"), github.log

    world.git("checkout", "-b", "hotfix", second)
    release(world, "fixed").commit(branch="hotfix")
    github.at_gate = lambda _: release(world, "moved").commit(branch="hotfix")
    assert (deploy(github, "hotfix"), live(world)) == (True, "fixed"), github.log


def test_a_commit_that_lacks_the_environment_is_reported(world, github):
    early = release(world.environment("staging"), "v1").commit()
    world.remove("environments/staging.yaml")
    start(world.environment("production"), "production")

    assert (deploy(github, early), github.gates) == (False, [])
    assert "NYL-ENVIRONMENT-UNKNOWN" in summary(github)


@pytest.mark.long
def test_both_jobs_require_a_protected_commit(world, github):
    world.environment("production", protectedRefs=["main", "hotfix"], allowUnprotectedSource=True)
    start(release(world, "v1"), "production")
    release(world, "work").commit(branch="work")

    assert (deploy(github, "work"), github.gates) == (False, [])
    assert "NYL-SOURCE-UNREACHABLE" in github.log
    assert (deploy(github, "main", id=f"ap=sha256:{'0' * 64}"), github.gates) == (False, [])
    assert "Unknown unit ap" in github.log

    world.git("push", "origin", "HEAD:hotfix")
    github.at_gate = lambda _: world.git("push", "origin", ":hotfix")
    assert (deploy(github, "hotfix"), github.gates, world.ran()) == (False, ["production"], [])


@pytest.mark.long
def test_a_release_branch_rolls_back_from_that_branch(world, github):
    world.environment("production", source={"revision": "release"}, protectedRefs=["release"])
    release(world, "v1", idempotent=True).commit(branch="release")
    good = start(world, "production")
    world.git("push", "origin", "HEAD:release")
    world.reconcile("-e", "production")
    release(world, "bad", idempotent=True)
    assert (github.propose("release"), github.merge("release")) == (True, False)
    comment = github.api.comments[-1].body

    assert not deploy(github, good)
    assert "Only the branch release deploys production" in github.log
    assert (follow(github, comment, "To roll back"), live(world)) == (True, "v1"), github.log
