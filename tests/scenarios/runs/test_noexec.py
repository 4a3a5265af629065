"""A failure names the mount if the temporary directory does not allow running programs."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import tools
from tests.support.worlds import declarations, terragrunt
from tests.support.worlds.world import World

pytestmark = [pytest.mark.linux, pytest.mark.tools]

CAUSE = "temporary directory is mounted with `noexec`"


def reconcile_with_noexec(world: World) -> str:
    """Return the report of a failed run whose TMPDIR is a `noexec` mount in a private namespace."""
    (world.tmp / "noexec").mkdir()
    environ = world.environ | {"TMPDIR": str(world.tmp / "noexec")}
    mounted = [tools.tool("unshare"), "-rm", "sh", "-c", 'mount -t tmpfs -o noexec none "$TMPDIR" && exec "$@"', "sh"]
    if subprocess.run([*mounted, "true"], env=environ).returncode != 0:
        pytest.skip("this user cannot create a mount namespace")
    world.environment().initialise()
    command = [*mounted, Path(sys.executable).with_name("nyl"), "reconcile", "-e", "dev", "-o", "json"]
    result = subprocess.run(command, cwd=world.project, env=environ, stdout=subprocess.PIPE, text=True)
    assert result.returncode == 3, result.stdout
    return result.stdout


@pytest.mark.parametrize("command", [["./deploy.sh"], "./deploy.sh"], ids=["directly", "from a shell"])
def test_a_script_that_cannot_start_names_the_mount(world: World, command: list[str] | str) -> None:
    spec = {"command": command, "files": ["deploy.sh"]}
    world.write("units/app.yaml", declarations.resource("units.gitops.nyl/v1", "Command", "app", spec))
    report = reconcile_with_noexec(world.write("deploy.sh", "#!/bin/sh\n"))
    assert CAUSE in report
    assert "set TMPDIR" in report


def test_an_inline_script_starts_and_its_own_failure_is_not_blamed_on_the_mount(world: World) -> None:
    spec = {"command": "#!/bin/sh\nexit 7\n"}
    world.write("units/app.yaml", declarations.resource("units.gitops.nyl/v1", "Command", "app", spec))
    report = reconcile_with_noexec(world)
    assert "exited with code 7" in report
    assert CAUSE not in report


def test_terragrunts_relay_names_the_mount(world: World) -> None:
    tools.tool("terragrunt")
    tools.tofu()
    world.write("root.hcl", terragrunt.local_root(world.tmp)).write("module/main.tf", terragrunt.MODULE)
    terragrunt.declare(world, "dev/app", terragrunt.stack("one"))
    assert CAUSE in reconcile_with_noexec(world)


@pytest.mark.long
def test_a_provider_that_cannot_start_names_the_mount(world: World) -> None:
    tools.tofu()
    # OpenTofu only links to an unpacked mirror, but extracts an archive as it does a download.
    provider = "registry.opentofu.org/hashicorp/random"
    (package,) = (tools.providers() / provider).glob("*/*")
    archive = world.tmp / "mirror" / provider / f"terraform-provider-random_{package.parent.name}_{package.name}"
    shutil.make_archive(str(archive), "zip", package)
    settings = world.tmp / "tofurc"
    settings.write_text(f'provider_installation {{\n filesystem_mirror {{ path = "{world.tmp}/mirror" }}\n}}\n')
    variables = {"TF_CLI_CONFIG_FILE": str(settings), "TF_PLUGIN_CACHE_DIR": f"{world.tmp}/noexec"}
    spec = {"source": {"path": "app"}, "backend": {"path": f"{world.tmp}/state"}, "env": {"values": variables}}
    world.write("units/app.yaml", declarations.resource("units.gitops.nyl/v1", "OpenTofu", "app", spec))
    world.write("app/main.tf", 'terraform {\n backend "local" {}\n}\nresource "random_pet" "this" {}\n')
    assert CAUSE in reconcile_with_noexec(world)
