"""Validation of Kubernetes resources, which costs nothing in projects that have none."""

import subprocess
import sys
from pathlib import Path

import pytest

from nyl.core.codes import Code
from nyl.engine.commands.project.validate import validate
from nyl.engine.model.requests import Selection, ValidateRequest
from tests.engine.projects import workspace
from tests.support.worlds.publications import PublicationWorld


@pytest.mark.slow
@pytest.mark.parametrize(
    "module",
    [
        "nyl.engine.planning.planner",
        "nyl.engine.commands.deploy.reconcile",
        "nyl.engine.commands.project.validate",
        "nyl.cli.main",
    ],
)
def test_projects_without_targets_import_nothing_of_trees(module: str) -> None:
    script = f"import sys, {module}; print(*(each for each in sys.modules if each.startswith('nyl.kubernetes')))"
    ended = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert ended.stdout.strip() == ""


def test_validate_recognises_the_projects_own_repository_by_its_path(tmp_path: Path) -> None:
    world = PublicationWorld(tmp_path)
    target = (world.project / "target.yaml").read_text().replace("{name: prod}", "{name: eu}")
    location = f"{{repository: {{repoURL: {world.origin}}}, pathPrefix: prod, revision: deploy}}"
    world.write("z.yaml", target.replace("{revision: deploy}", location)).commit()
    world.git("remote", "set-url", "origin", "../origin.git")
    found = validate(workspace(world), ValidateRequest(Selection())).all_diagnostics
    assert Code.TARGET_OVERLAP in {each.code for each in found}
