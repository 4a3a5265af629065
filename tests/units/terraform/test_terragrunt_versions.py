"""The warnings about a Terragrunt module whose version can change without a commit."""

from pathlib import Path
from typing import Any

import pytest

from tests.support import tools
from tests.support.worlds import terragrunt
from tests.support.worlds.world import World
from tests.units.terraform.terragrunt_units import COMMON, UNIT, discover

ADDRESS = 'git::https://ci:${get_env("TOKEN")}@example.com/parts.git//app'
RELEASE = '${get_env("RELEASE")}'
UNPINNED = "The unit does not run again when its unpinned `source` changes."
SELECTS = "RELEASE selects the module's version, but the unit does not run again when it changes."
FILES = {
    "live/app/VERSION": "v1.0.0",
    "live/app/versions.json": '{"dev": "v2.0.0", "prod": "v1.0.0"}',
    "live/app/terragrunt.values.hcl": 'version = "v1.0.0"',
}


@pytest.fixture
def world(tmp_path: Path) -> World:
    return World(tmp_path)


def source(address: str) -> str:
    return f'terraform {{ source = "{address}" }}\n'


def problems(text: str, **env: Any) -> list[str]:
    warnings = discover(text, FILES, env={"optional": ["*"], **env}).warnings
    return [warning.message.removeprefix(f"{UNIT}: ") for warning in warnings]


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        (f"{ADDRESS}?ref=main", [UNPINNED]),
        (ADDRESS, [UNPINNED]),
        (f"{ADDRESS}?ref={RELEASE}", [SELECTS]),
        (f"{ADDRESS}?depth=1&ref=v{RELEASE}", [SELECTS]),
        (ADDRESS + '?ref=${urlencode(get_env("RELEASE"))}', [SELECTS]),
        (f"tfr:///acme/app/aws?version={RELEASE}", [SELECTS]),
        (ADDRESS + '?ref=${get_env("RELEASE", "v1.0.0")}', [SELECTS]),
        (ADDRESS + '?ref=${get_env("RELEASE", "main")}', [SELECTS, UNPINNED]),
        (ADDRESS + '?ref=${get_env("RELEASE", "") == "beta" ? "v2.0.0" : "v1.0.0"}', [SELECTS]),
        (ADDRESS + '?ref=${jsondecode(file("versions.json"))[get_env("RELEASE")]}', [SELECTS]),
    ],
)
def test_a_version_that_can_change_unseen_gets_a_warning(address: str, expected: list[str]) -> None:
    assert problems(source(address)) == expected


@pytest.mark.parametrize(
    "text",
    [
        source(f"{ADDRESS}?ref=v1.0.0"),
        source(f"{ADDRESS}?ref=v1.0.0") + 'inputs = { client_secret = get_env("SECRET") }',
        source(ADDRESS + '?ref=v1.0.0&sshkey=${get_env("KEY")}'),
        source(ADDRESS + '?ref=v1.0.0&sshkey=${urlencode(get_env("KEY"))}'),
        source(ADDRESS + '?ref=${trimspace(file("VERSION"))}'),
        source(ADDRESS + '?ref=${jsondecode(file("versions.json")).prod}'),
        source(ADDRESS + "?ref=${values.version}"),
        source(ADDRESS + "${values.query}"),
    ],
)
def test_credentials_and_committed_versions_get_no_warning(text: str) -> None:
    assert problems(text) == []


@pytest.mark.parametrize("version", [RELEASE, '${get_env("RELEASE", get_env("FALLBACK", "v0.1.0"))}'])
def test_a_version_in_the_spec_gets_no_warning(version: str) -> None:
    assert problems(source(f"{ADDRESS}?ref={version}"), values={"RELEASE": "v1.0.0"}) == []


@pytest.mark.parametrize(("ref", "is_outside"), [("main", True), ("v1.0.0", False), (RELEASE, False)])
def test_a_branch_behind_a_token_is_an_outside_input(ref: str, is_outside: bool) -> None:
    assert discover(source(f"{ADDRESS}?ref={ref}"), env={"optional": ["*"]}).has_outside_inputs == is_outside


@pytest.mark.parametrize("ref", ["main", RELEASE])
@pytest.mark.parametrize("is_overridden", [False, True])
def test_the_warning_is_in_the_file_that_sets_the_source(ref: str, is_overridden: bool) -> None:
    text = source(f"{ADDRESS}?ref={ref}")
    own = text if is_overridden else "terraform {}"
    [warning] = discover(COMMON + own, {"common/app.hcl": text}, env={"optional": ["*"]}).warnings
    assert str(warning.location) == (UNIT if is_overridden else "common/app.hcl")


def share_source(world: World, address: str, **env: Any) -> World:
    """Declare `dev/api` and `dev/web`, which include a root.hcl with this source."""
    root = terragrunt.local_root(world.tmp).replace("${get_repo_root()}/module", address)
    terragrunt.environments(world, "dev").write("root.hcl", root)
    for name in ("api", "web"):
        terragrunt.declare(world, f"dev/{name}", terragrunt.stack(name), env={"optional": ["RELEASE"], **env})
    return world


@pytest.mark.slow
def test_validate_prints_a_shared_warning_once_and_json_has_it_for_each_unit(world: World) -> None:
    run = share_source(world, f"{ADDRESS}?ref=main").nyl("validate")
    assert (run.stdout + run.stderr).count("NYL-INPUT-UNTRACKED") == 1
    assert "api, web" in run.stdout + run.stderr
    assert [each["unit"] for each in world.report("validate").diagnostics] == ["api", "web"]


@pytest.mark.tools
@pytest.mark.long
def test_the_warnings_advice_deploys_a_new_version(world: World) -> None:
    tools.tool("terragrunt"), tools.tool("tofu")
    for version in ("v1.0.0", "v2.0.0"):
        world.write(
            "parts/main.tf", terragrunt.MODULE.replace('"owner" { default = ""', f'"owner" {{ default = "{version}"')
        )
        world.commit()
        world.git("tag", version)
    address = f"git::file://{world.root}//parts?ref={RELEASE}"
    share_source(world, address).initialise()

    first = world.nyl("reconcile", "-e", "dev", environ={"RELEASE": "v1.0.0"})
    assert (first.stdout + first.stderr).count("RELEASE selects") == 1
    assert world.reconcile(environ={"RELEASE": "v2.0.0"}).codes == {"NYL-INPUT-UNTRACKED"}
    state = world.tmp / "dev/api.tfstate"
    assert "v1.0.0:api" in state.read_text()

    share_source(world, address, values={"RELEASE": "v2.0.0"}).commit()
    assert not world.reconcile().codes
    assert "v2.0.0:api" in state.read_text()
