"""The pages on CI systems work as printed."""

import json
import re
from pathlib import Path

import pytest

from tests.support import tools
from tests.support.actions.events import push
from tests.support.actions.runner import ACTION
from tests.support.manual import code_block, follow, run_script
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_server import TOKEN
from tests.support.worlds import stacks
from tests.support.worlds.declarations import resource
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


class Pipeline(World):
    """Runs the jobs of the page on other CI systems, each in a new clone, for a module with `count` resources."""

    def __init__(self, tmp: Path) -> None:
        tools.tofu()
        super().__init__(tmp)
        state = {"path": f"{tmp}/{{{{ environment.metadata.name }}}}.tfstate"}
        stacks.stack(stacks.module(self.environment(), "a"), "db", backend=state)

    def run(self, script: str, exits: int = 0, **variables: str) -> str:
        workspace = self.clone(f"job-{len(list(self.tmp.glob('job-*')))}")
        return run_script(f"{script.strip()} # exits {exits}", workspace, self.environ | {"CI": "true"} | variables)

    def merge(self, count: int, exits: int = 0) -> str:
        stacks.module(self, "a", count).commit(branch=f"request-{count}")
        self.run(f"git switch request-{count}\n" + ci_block("nyl validate").strip() + "\ntrue")
        self.git("push", "-q", "origin", "HEAD:main")
        return self.run(ci_block("$ nyl reconcile").splitlines()[0].removeprefix("$ "), exits)

    def resources(self, environment: str = "dev") -> int:
        return len(stacks.resource_ids(self, environment))


def ci_block(start: str) -> str:
    return code_block("docs/integrations/ci.md", start)


def printed_approval(log: str) -> str:
    [approval] = set(re.findall(r"db=sha256:\w{64}", log))
    return approval


@pytest.mark.long
def test_a_pipeline_needs_a_person_only_for_a_deletion(tmp_path: Path) -> None:
    pipeline = Pipeline(tmp_path)
    pipeline.initialise()
    pipeline.merge(3)
    assert pipeline.resources() == 3

    intended = pipeline.merge(2, exits=2)
    assert pipeline.resources() == 3
    pipeline.run(ci_block("nyl reconcile"), APPROVAL=printed_approval(intended))
    assert pipeline.resources() == 2

    pipeline.merge(0, exits=2)
    pipeline.run(ci_block("nyl reconcile"), exits=2, APPROVAL=printed_approval(intended))
    pipeline.merge(2)
    assert pipeline.resources() == 2


@pytest.mark.long
def test_a_manual_promotion_still_stops_at_a_deletion(tmp_path: Path) -> None:
    pipeline = Pipeline(tmp_path)
    ends = {"from": {"environment": "dev"}, "to": {"environment": "production"}}
    pipeline.write("release.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", ends))
    pipeline.environment("production", source={"fromPromotion": {"path": "release"}}).initialise("dev", "production")
    first_job, second_job = re.sub(r" +#.*", "", ci_block("nyl promote")).split("\n", 1)

    def promote(count: int, exits: int) -> int:
        stacks.module(pipeline, "a", count).commit()
        pipeline.reconcile()
        pipeline.run(f"{first_job} && cp promotion.json ..")
        record = json.loads((tmp_path / "promotion.json").read_text())["details"]["record"]
        script = second_job.replace("5a3297de", record["from"]["desiredCommit"])
        pipeline.run(script.replace("sequence 7", f"sequence {record['sequence']}"), exits)
        return pipeline.resources("production")

    assert [promote(2, exits=0), promote(1, exits=2)] == [2, 2]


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
