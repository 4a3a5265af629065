"""`nyl update github`."""

import re
import subprocess
from collections.abc import Iterable
from pathlib import Path

import pytest
import yaml

from nyl.action.setup.project_usage import project_usage
from nyl.core.clock import SystemClock
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.scaffold import workflow_updates
from nyl.project.scaffold.generated_files import is_unedited, with_header, without_header
from nyl.project.scaffold.workflow_updates import plan_update
from tests.support.tools import tool
from tests.support.worlds.world import World

SETTINGS = """\
[github]
runner = "ubuntu-24.04"
secrets = ["TOKEN"]
python = "system"
deploy_key = "STATE_KEY"
git_token = "REPOSITORIES_TOKEN"
packages = ["a==1", "./b"]
[github.environments.production]
runner = {group = "it's: #1", labels = ["linux"]}
secrets = ["TOKEN=PRODUCTION_TOKEN"]
"""


def test_settings_reach_the_workflows_and_edits_need_force(world: World) -> None:
    actionlint = tool("actionlint")
    world.environment().unit("a", verify=["true"]).nyl("init", "--github", "--action", "acme/nyl@v1")
    world.environment("production").write("nyl.toml", SETTINGS)
    assert world.report("update", "github", "--check", exits=2).codes == {"NYL-WORKFLOW-OUTDATED"}
    world.nyl("update", "github")
    world.nyl("update", "github", "--check")
    subprocess.run([actionlint], cwd=world.root, check=True)
    workflows = world.root / ".github/workflows"
    assert all(text in (workflows / "nyl-deploy.yml").read_text() for text in ("PRODUCTION_TOKEN", "acme/nyl@v1"))

    verify = workflows / "nyl-verify.yml"
    verify.write_text(verify.read_text() + "# mine\n")
    assert "`nyl update github --force`" in world.nyl("update", "github", "--check", exits=2).stderr
    refused = world.unit("a").nyl("update", "github", exits=1)
    assert ("-# mine" in refused.stdout, "NYL-WORKFLOW-EDITED" in refused.stderr, verify.exists()) == (True,) * 3
    world.nyl("update", "github", "--force")
    assert not verify.exists()


def repin(files: Iterable[Path], action: str, pin: str) -> None:
    """Move a pin as Dependabot does."""
    for file in files:
        file.write_text(re.sub(rf"{action}@.*", f"{action}@{pin}", file.read_text()))


def pins_of(files: Iterable[Path], action: str) -> set[str]:
    return {pin for file in files for pin in re.findall(rf"{action}@(.*)", file.read_text())}


def test_dependabots_pins_are_kept_and_reach_new_workflows(world: World) -> None:
    world.environment().unit("a").nyl("init", "--github")
    workflows, pin = world.root / ".github/workflows", f"{'7' * 40} # v7.0.1"
    local_action = [world.root / ".github/actions/nyl/action.yml"]
    repin(workflows.iterdir(), "actions/checkout", pin)
    repin(local_action, "actions/setup-python", pin)
    world.nyl("update", "github", "--check")

    world.unit("a", verify=["true"]).write("nyl.toml", SETTINGS).environment("production").nyl("update", "github")
    assert (workflows / "nyl-verify.yml").exists()
    assert pins_of(workflows.iterdir(), "actions/checkout") == pins_of(local_action, "actions/setup-python") == {pin}
    world.nyl("update", "github", "--check")


def test_a_pin_that_nyl_wrote_moves_unless_someone_else_moved_it(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.environment().nyl("init", "--github", "--action", "acme/nyl@v1")
    plan = world.root / ".github/workflows/nyl-plan.yml"
    current = plan.read_bytes()
    repin([plan], "actions/checkout", "v1")
    plan.write_bytes(with_header(without_header(plan.read_bytes())))
    world.nyl("update", "github")
    assert plan.read_bytes() == current

    def update(installed: str | None) -> set[bool]:
        monkeypatch.setattr(workflow_updates, "installed_action", lambda: installed)
        workspace = Workspace.open(world.root, world.environ, SystemClock(), lambda event: None)
        planned = plan_update(workspace.repository, workspace.worktree, None, project_usage(workspace))
        return {change.needs_review for change in planned.changes}

    assert update("acme/nyl@v2") == {False}
    repin(plan.parent.iterdir(), "acme/nyl", "v3")
    assert (update(None), update("acme/nyl@v3"), update("acme/nyl@v2")) == (set(), set(), {True})


@pytest.mark.parametrize(
    ("old", "new", "count", "is_kept"),
    [
        (b"@v1", b"@v2 # note", -1, True),
        (b"\n", b"\r\n", -1, True),
        (b"@v1", b"@v2", 1, False),
        (b"acme/tool@", b"other/tool@", -1, False),
    ],
)
def test_only_moving_all_of_an_actions_pins_is_not_an_edit(old: bytes, new: bytes, count: int, is_kept: bool) -> None:
    generated = with_header(b"- uses: acme/tool@v1\n- name: Again\n  uses: acme/tool@v1\n")
    assert is_unedited(generated.replace(old, new, count)) == is_kept


def test_expressions_in_runner_labels_are_left_for_github_to_evaluate(world: World) -> None:
    own = 'runner = {group = "g", labels = ["build-${{ github.run_id }}-${{ github.run_attempt }}"]}'
    world.environment().write("nyl.toml", f'[github]\nrunner = "${{{{ vars.R }}}}"\n[github.environments.dev]\n{own}\n')
    world.nyl("init", "--github", "--action", "acme/nyl@v1")
    subprocess.run([tool("actionlint")], cwd=world.root, check=True)
    workflows = {path.stem: yaml.safe_load(path.read_text()) for path in world.root.glob(".github/workflows/*")}
    assert next(iter(workflows["nyl-reconcile"]["jobs"].values()))["runs-on"] == "${{ vars.R }}"
    assert workflows["nyl-deploy"]["jobs"]["apply"]["runs-on"] == (
        """${{ fromJSON(inputs.environment == 'dev' && format('{{"group": "g", "labels": ["build-{0}-{1}"]}}', """
        """github.run_id, github.run_attempt) || format('"{0}"', vars.R)) }}"""
    )


@pytest.mark.parametrize("options", [(), ("--plan-only",)])
def test_a_second_project_gets_no_workflows_and_an_error(world: World, options: tuple[str, ...]) -> None:
    world.nyl("init", "first", "--github", "--action", "acme/nyl@v1", cwd=world.root)
    (world.root / ".github/workflows/nyl-deploy.yml").unlink()
    refused = world.nyl("init", "second", "--github", *options, cwd=world.root, exits=1)
    assert "the project in first" in refused.stderr
    assert "pull requests" not in refused.stdout
    assert not (world.root / ".github/workflows/nyl-deploy.yml").exists()
    world.nyl("init", "first", "--github", cwd=world.root)
    assert (world.root / ".github/workflows/nyl-deploy.yml").exists()


def test_a_misspelt_name_in_the_stages_is_reported(world: World) -> None:
    stages = '[github]\nstages = ["dev development dev-*", "prodution", "* tier=1"]\n'
    world.environment().environment("production").write("nyl.toml", stages)
    (error,) = world.report("update", "github", exits=1).diagnostics
    assert (error["message"].startswith("`prodution`"), error["fix"].endswith("mean production?")) == (True, True)
