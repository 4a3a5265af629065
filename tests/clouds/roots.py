"""A root module whose state is in a cloud account."""

import pytest

from tests.support import tools
from tests.units.terraform.modules import SIZED, Module

every_backend = pytest.mark.parametrize("backend", ["s3", "gcs", "azurerm"])


class Root(Module):
    def __init__(self, directory, program, account):
        super().__init__(directory, program)
        self.account = account
        self.spec |= {"backend": account.backend("db"), "variables": {"size": 1}}
        self.block = f'terraform {{\n backend "{account.type}" {{}}\n}}\n'
        self.write(self.block + SIZED)

    def by(self, role):
        self.admit(**self.account.machine, **self.account.variables(role), **self.account.log_in(role))
        return self

    def use_terragrunt(self, text=""):
        (self.bin / "terragrunt").symlink_to(tools.tool("terragrunt"))
        del self.spec["backend"]
        self.spec["terragrunt"] = True
        self.configure("db", text)

    def configure(self, name, text=""):
        self.write(self.account.remote_state(name) + text, f"infra/{name}/terragrunt.hcl")
