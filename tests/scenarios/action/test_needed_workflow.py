"""Deployments that wait for the team's workflow, on a simulated GitHub."""

import subprocess
from collections.abc import Iterator

import pytest

from nyl.project.scaffold.existing_workflows import secret_variables
from nyl.project.scaffold.workflow_check import github_files
from nyl.project.scaffold.workflow_templates import RECONCILE_WORKFLOW
from tests.support.actions.hosting import Hosting
from tests.support.actions.workflows import StartupFailure
from tests.support.servers.git_host import serve_git_host
from tests.support.tools import tool
from tests.support.worlds.world import World

FILE = ".github/workflows/ci.yml"
NEEDS = '[github]\nneeds = "ci.yml"\n'
CI = """\
on: [pull_request, workflow_call]
permissions: {contents: read, checks: write}
jobs:
  test:
    runs-on: ubuntu-latest
    env: {REGION: "${{ secrets.REGION }}"}
    steps: [{run: test ! -e broken}]
"""


@pytest.fixture
def github(world: World) -> Iterator[Hosting]:
    with serve_git_host(world) as host:
        yield Hosting(host)


@pytest.mark.long
@pytest.mark.parametrize("separate", ["false", "true"])
def test_only_a_tested_or_promoted_commit_is_deployed(promoting: World, github: Hosting, separate: str) -> None:
    image = f"{promoting.tmp}/image"
    build = CI.replace("broken", f"broken && touch {image}-$GITHUB_SHA")
    world = promoting.write(FILE, build).write("nyl.toml", f"{NEEDS}separate_plans = {separate}\n")
    world.unit("app", script=f"test -e {image}-$NYL_SOURCE_COMMIT", writes={"tag": "$NYL_SOURCE_COMMIT"})
    world.nyl("init", "--github")
    subprocess.run([tool("actionlint")], cwd=world.root, check=True)
    world.initialise("dev", "production")
    built = world.git("rev-parse", "HEAD")
    github.at_gate = lambda _: world.write("README.md", "A later merge, which has no image yet.").commit()
    assert (github.merge(), github.started[0], github.gates) == (True, "test", ["dev"])
    assert world.nyl("get", "output", "app/tag", "-e", "dev").stdout.strip() == built
    github.at_gate = lambda _: None
    world.nyl("attest", "-e", "dev", "--name", "qa", "--result", "pass")
    world.nyl("promote", "release")

    world.write("broken", "").unit("app", script="echo untested").commit()
    assert (github.merge(), github.gates) == (False, [])
    assert (github.dispatch("nyl-approve", environment="dev"), github.gates) == (False, [])
    assert (github.dispatch("nyl-approve", environment="production"), github.gates) == (True, ["production"])

    world.write(FILE, f"{CI}    if: false\n").commit()
    assert (github.merge(), github.gates, "skipped all its jobs" in github.log) == (False, [], True)


def test_new_permissions_fail_the_check_because_github_would_start_no_run(world: World, github: Hosting) -> None:
    world.environment().write(FILE, CI).write("nyl.toml", NEEDS).nyl("init", "--github")
    world.commit()
    world.write(FILE, f"{CI}    permissions: {{packages: write}}\n")
    assert not github.propose()
    assert "nyl update github" in github.api.comments[-1].body
    with pytest.raises(StartupFailure, match="packages: write"):
        github.merge()


def test_validation_fails_until_the_workflows_follow_the_setting(promoting: World) -> None:
    world = promoting.write(FILE, CI.replace("workflow_call", "push"))
    assert 'needs = "ci.yml"' in world.nyl("init", "--github", "--action", "acme/nyl@v1").stdout
    assert "ci.yml:1" in world.write("nyl.toml", NEEDS).nyl("update", "github", exits=1).stderr

    def problem() -> str:
        [error] = world.report("validate", exits=1).diagnostics
        assert error["code"] == "NYL-WORKFLOW-NEEDS"
        return error["message"]

    world.write(FILE, CI)
    assert "does not call ci.yml yet" in problem()
    world.nyl("update", "github")
    assert secret_variables(github_files(world.root), RECONCILE_WORKFLOW) == set()
    world.remove("release.yaml").environment("production")
    assert "promoted environments" in problem()
    world.remove(FILE)
    assert "not one of your workflows" in problem()
    world.write("nyl.toml", "")
    assert "still calls ci.yml" in problem()
