"""A project for the tests of completion."""

import subprocess
from pathlib import Path

from tests.cli.calls import warm


def shop(tmp_path: Path) -> Path:
    """A project in a subdirectory, with uncommitted, templated, ignored and foreign documents."""
    project = tmp_path / "shop"
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    warm("init", "shop", cwd=tmp_path)
    resource = "---\napiVersion: gitops.nyl/v1\nkind: {}\nmetadata: {{name: {}}}\n".format
    (project / "more.yaml").write_text(resource("Environment", "prod") + resource("PromotionPath", "release"))
    (project / "unit.yml").write_text(
        "apiVersion: units.gitops.nyl/v1\nkind: Command\nmetadata: {name: gate}\nspec:\n  {% if x %}a{% endif %}\n"
    )
    (project / "pod.yaml").write_text("apiVersion: v1\nkind: Pod\nmetadata: {name: gone}\n")
    (project / ".gitignore").write_text("ignored.yaml\n")
    for file in (project / "ignored.yaml", tmp_path / "outside.yaml"):
        file.write_text(resource("Environment", "other"))
    return project
