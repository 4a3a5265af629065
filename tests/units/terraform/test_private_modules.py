"""`init` downloads a private Git module with the credentials that the unit receives."""

import pytest

from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.initialization import prepare_and_keep
from tests.support.environment import clean_environment
from tests.support.process.processes import run_git
from tests.support.servers import http_git
from tests.units.terraform.modules import LOCAL

pytestmark = pytest.mark.tools


def test_a_private_module_needs_the_units_credentials(module, tmp_path):
    environ, repository = clean_environment(tmp_path / "home"), tmp_path / "host/net"
    repository.mkdir(parents=True)
    (repository / "main.tf").write_text("# private")
    for command in ("init", "add main.tf", "commit -m Add"):
        run_git(*command.split(), cwd=repository, environ=environ)
    module.write(LOCAL + 'module "m" {\n  source = "git::ssh://git@127.0.0.1/net"\n}\n')
    module.admit(GIT_TERMINAL_PROMPT="0", GIT_CONFIG_COUNT="1", GIT_CONFIG_VALUE_0="ssh://git@127.0.0.1/")

    with http_git.serve(repository.parent, environ, http_git.basic("user", "password")) as server:
        module.admit(GIT_CONFIG_KEY_0=f"url.{server.address}/.insteadOf")
        with pytest.raises(TerraformError, match="Failed to download module"):
            prepare_and_keep("terraform", module.unit, module.context)

        module.admit(GIT_CONFIG_KEY_0=f"url.{server.address.replace('://', '://user:password@')}/.insteadOf")
        workdir = prepare_and_keep("terraform", module.unit, module.context)

    assert [file.read_text() for file in workdir.data.rglob("main.tf")] == ["# private"]
