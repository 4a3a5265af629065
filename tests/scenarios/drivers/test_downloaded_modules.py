"""A root that pins a library in one `module` block, and calls its directories in `.terraform/modules`."""

from pathlib import Path

import pytest

from tests.support import tools
from tests.support.worlds.world import World

BUCKET = 'resource "terraform_data" "bucket" { input = "%s" }\n'
ROOT = """
terraform {{
  backend "local" {{ path = "{state}" }}
}}
module "lib"  {{ source = "git::file://{repository}//library?ref={version}" }}
module "logs" {{ source = "./.terraform/modules/lib/library/bucket" }}
"""


@pytest.mark.tools
@pytest.mark.long
def test_the_unit_is_adopted_and_follows_the_pin_without_a_warning(tmp_path: Path) -> None:
    tools.tofu()
    library = World(tmp_path / "library").write("library/main.tf", "")
    for version in ("v1.0.0", "v2.0.0"):
        library.write("library/bucket/main.tf", BUCKET % version).commit()
        library.git("tag", version)
    world = World(tmp_path / "project").environment()
    state = tmp_path / "app.tfstate"

    def pin(version: str) -> World:
        return world.write("app/main.tofu", ROOT.format(state=state, repository=library.root, version=version))

    pin("v1.0.0").commit()
    assert "was not found" not in world.nyl("discover", "--write").stdout
    unit = (world.root / "units/app.yaml").read_text()
    assert "was not found" not in unit
    assert not world.report("validate").codes
    assert not world.initialise().reconcile().codes
    assert "v1.0.0" in state.read_text()

    pin("v2.0.0").commit()
    assert not world.reconcile().codes
    assert "v2.0.0" in state.read_text()
