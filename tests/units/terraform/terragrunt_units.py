"""Terragrunt units to analyse in memory, or to run."""

import json
from pathlib import Path
from typing import Any

from nyl.units.inputs import DeclaredSource, DiscoveredInputs
from nyl.units.outcomes import Failed
from nyl.units.terraform.analysis.terragrunt.config import TerragruntConfig
from nyl.units.terraform.analysis.terragrunt.inputs import discover_terragrunt_inputs
from tests.support import tools
from tests.support.source_trees import tree_of
from tests.units.terraform.modules import LOCAL, SIZED, Module

UNIT = "live/app/terragrunt.hcl"
FILES = {
    "README.md": "",
    "data/a.json": "{}",
    "eu west/a@b.tfvars": "",
    "common/app.hcl": 'locals { base = "${get_repo_root()}/modules" }\n',
    "live/env.hcl": 'locals { name = "a" }\n',
    "live/net/terragrunt.hcl": 'locals { stage = get_env("STAGE", "dev") }\ninputs = { p = get_env("PASSWORD") }\n',
    "modules/a/main.tf": 'module "b" { source = "../b" }\n',
    "modules/b/main.tf": "",
    "modules/other/main.tf": "",
}
COMMON = 'include "common" { path = "${get_repo_root()}/common/app.hcl" }\n'


def discover(text: str, others: Any = (), **spec: Any) -> DiscoveredInputs:
    source = DeclaredSource(tree_of({**FILES, UNIT: text, **dict(others)}), "", {UNIT: (UNIT,)})
    return discover_terragrunt_inputs({"source": {"path": "live/app"}, **spec}, "tofu", source, source)


def config(text: str, common: str = "") -> TerragruntConfig:
    tree = tree_of({**FILES, UNIT: COMMON + text, "common/app.hcl": common})
    return TerragruntConfig(tree, "live/app", lambda _, default: default).evaluate()


class Terragrunt(Module):
    """The unit infra/db, with the directory infra/net as a possible dependency."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, "tofu")
        (self.bin / "terragrunt").symlink_to(tools.tool("terragrunt"))
        self.spec = {"source": {"path": "infra/db"}, "terragrunt": True}
        self.network = folder / "net.tfstate"
        self.write(SIZED + LOCAL)
        self.write(LOCAL, "infra/net/main.tf")
        self.configure("", "net", f'path = "{self.network}"')

    def configure(self, text: str, directory: str = "db", state: str = "") -> Path:
        settings = state or f'path = "{self.state}", workspace_dir = "{self.state.parent}"'
        backend = f'remote_state {{\n backend = "local"\n config = {{ {settings} }}\n}}\n'
        return self.write(backend + text, f"infra/{directory}/terragrunt.hcl")

    def apply_network(self) -> None:
        outputs = {"id": {"value": "real", "type": "string"}}
        self.network.write_text(json.dumps({"version": 4, "serial": 1, "lineage": "net", "outputs": outputs}))

    def failure(self) -> str:
        outcome = self.apply()
        assert isinstance(outcome, Failed)
        assert not outcome.started
        assert not self.state.exists()
        return outcome.message
