"""`nyl update github`."""

import shutil
import subprocess
import tomllib

import pytest
import yaml

from tests.compatibility.snapshot import FIXTURE
from tests.support.tools import tool
from tests.support.worlds.world import World

SETTINGS = """\
[github]
runner = "ubuntu-24.04"
secrets = ["TOKEN"]
python = "system"
deploy_key = "STATE_KEY"
[github.environments.production]
runner = {group = "it's: #1", labels = ["linux"]}
secrets = ["TOKEN=PRODUCTION_TOKEN"]
"""


def test_settings_reach_the_workflows_and_edits_need_force(world: World) -> None:
    world.environment().unit("a", verify=["true"]).nyl("init", "--github", "--action", "acme/nyl@v1")
    world.environment("production").write("nyl.toml", SETTINGS)
    assert world.report("update", "github", "--check", exits=2).codes == {"NYL-WORKFLOW-OUTDATED"}
    world.nyl("update", "github")
    world.nyl("update", "github", "--check")
    subprocess.run([tool("actionlint")], cwd=world.root, check=True)
    workflows = world.root / ".github/workflows"
    assert all(text in (workflows / "nyl-deploy.yml").read_text() for text in ("PRODUCTION_TOKEN", "acme/nyl@v1"))

    verify = workflows / "nyl-verify.yml"
    verify.write_text(verify.read_text() + "# mine\n")
    assert "`nyl update github --force`" in world.nyl("update", "github", "--check", exits=2).stderr
    refused = world.unit("a").nyl("update", "github", exits=1)
    assert ("-# mine" in refused.stdout, "NYL-WORKFLOW-EDITED" in refused.stderr, verify.exists()) == (True,) * 3
    world.nyl("update", "github", "--force")
    assert not verify.exists()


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


def test_a_second_project_gets_no_workflows_and_a_warning(world: World) -> None:
    world.nyl("init", "first", "--github", "--action", "acme/nyl@v1", cwd=world.root)
    (world.root / ".github/workflows/nyl-deploy.yml").unlink()
    (warning,) = world.report("init", "second", "--github", cwd=world.root).diagnostics
    assert "the project in first" in warning["message"]
    assert not (world.root / ".github/workflows/nyl-deploy.yml").exists()


def test_a_misspelt_name_in_the_stages_is_reported(world: World) -> None:
    stages = '[github]\nstages = ["dev development dev-*", "prodution", "* tier=1"]\n'
    world.environment().environment("production").write("nyl.toml", stages)
    (error,) = world.report("update", "github", exits=1).diagnostics
    assert (error["message"].startswith("`prodution`"), error["fix"].endswith("mean production?")) == (True, True)


@pytest.mark.parametrize("release", ["4db1baa", "fc6d777"])  # later releases keep their settings in nyl.toml
def test_an_earlier_releases_secrets_are_carried_over_and_other_edits_are_listed(world: World, release: str) -> None:
    workflows = shutil.copytree(FIXTURE / release / "workflows", world.environment().root / ".github/workflows")
    plan = workflows / "nyl-plan.yml"
    text = plan.read_text().replace("\nenv:\n", "\nenv:\n  KEY: ${{ secrets.API_KEY }}\n")
    plan.write_text(text + "      - {name: Notify, run: ./notify}\n")
    refused = world.report("update", "github", exits=1)
    assert refused.json["details"]["notCarriedOver"] == ["nyl-plan.yml: the step `Notify`"]
    world.nyl("update", "github", "--force")
    assert tomllib.loads((world.root / "nyl.toml").read_text())["github"] == {"secrets": ["KEY=API_KEY"]}
    world.nyl("update", "github", "--check")
