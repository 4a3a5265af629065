"""The pages on CI systems work as printed."""

import json
from pathlib import Path

import pytest

from tests.support.actions.events import push
from tests.support.actions.runner import ACTION
from tests.support.manual import code_block, follow
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_server import TOKEN
from tests.support.worlds.world import World


@pytest.mark.long
def test_workflows_follow_the_settings(tmp_path: Path) -> None:
    follow(tmp_path, "docs/integrations/github.md", "docs/integrations/github-setups.md")
    deploy = tmp_path / "project/shop/.github/workflows/nyl-deploy.yml"
    assert "CLOUDFLARE_API_TOKEN: ${{ secrets.CLOUDFLARE_API_TOKEN }}" in deploy.read_text()


@pytest.mark.long
def test_teams_deploy_without_a_warning(tmp_path: Path) -> None:
    printed = follow(tmp_path, "docs/integrations/teams.md")
    assert "warning" not in printed


@pytest.mark.long
def test_jobs_write_reports_and_the_hook_rejects_a_typo(tmp_path: Path) -> None:
    follow(tmp_path, "docs/integrations/ci.md", "docs/integrations/git-hooks.md")
    assert "greeting" in (tmp_path / "project/plan.md").read_text()
    assert json.loads((tmp_path / "project/report.json").read_text())["kind"] == "ReconcileReport"


@pytest.mark.long
def test_custom_workflow_deploys_a_push_until_a_rollback(tmp_path: Path) -> None:
    workflow = tmp_path / "deploy.yml"
    workflow.write_text(code_block("docs/integrations/action.md", "on:\n"))
    world = World(tmp_path).environment().unit("app")
    good = world.initialise().git("rev-parse", "HEAD")
    with serve_git_host(world) as host:

        def deploy(commit):
            runner = host.runner(push(commit), actions={"OWNER/nyl": ACTION}, is_forked=True)
            return runner.run_job(workflow, "deploy", token=TOKEN)

        run = deploy(world.unit("app", arguments=["broken"]).commit())
        assert not run.failed, run.text
        assert [run.step(name).outputs["result"] for name in ("plan", "reconcile")] == ["changes", "clean"]

        world.reconcile("--source", good)
        run = deploy(world.write("README.md", "").commit())
        assert run.failed
        assert "pull the merged commit" in run.step("reconcile").summary
