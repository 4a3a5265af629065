"""`nyl discover` and `nyl init --github` choose the tool and the version that the team already runs."""

import pytest

from nyl.action.setup.local_tools import local_versions
from nyl.action.setup.workflows import missing_tool_warnings
from nyl.project.scaffold.installed_tools import SETUP_ACTION
from nyl.project.scaffold.setup_steps import setup_action
from nyl.project.scaffold.tool_versions import FALLBACK_VERSIONS
from tests.cli.setup_versions import FALLBACK, constrain, declare, install, installed
from tests.engine.projects import workspace
from tests.support.tools import terraform, tofu, tool
from tests.support.worlds.s3_roots import root
from tests.support.worlds.world import World
from tests.units.terraform.modules import terraform_version

INIT = ("init", "--github", "--action", "acme/nyl@v1")
MALFORMED = [
    b"",
    b"jobs: [",
    b"\xff\xfe\x00",
    b"\x00\x01",
    b"on: push\n---\njobs: {}",
    b'on: push\nname: "\\U00110000"',
    b'on: push\nname: "\\UFFFFFFFF"',
    b"on: push\njobs: &jobs {a: *jobs}",
    b"on: push\njobs: {[a]: b}",
    b"on: {push: {inputs: [a]}}\nenv: a\njobs: {a: b, c: {steps: [d, {uses: [e], with: f, env: [g], run: {h: i}}]}}",
    b"on: push\njobs: " + b"[" * 2000,
]


def pin(world: World, *versions: str, program: str = "terraform") -> World:
    action = "hashicorp/setup-terraform" if program == "terraform" else "opentofu/setup-opentofu"
    steps = ", ".join(f"{{uses: {action}@v1, with: {{{program}_version: {version}}}}}" for version in versions)
    return world.write(f".github/workflows/{program}.yml", f"jobs: {{deploy: {{steps: [{steps}]}}}}")


def put_on_path(world: World, program: str, version_line: str) -> None:
    (world.tmp / program).write_text(f"#!/bin/sh\necho {version_line}\n")
    (world.tmp / program).chmod(0o755)
    world.environ["PATH"] = f"{world.tmp}:{world.environ['PATH']}"


@pytest.mark.parametrize(
    ("constraint", "in_file", "expected"),
    [
        (">= 1.5", "", "1.10.2"),
        ("< 1.10", "", ">=1.9.0 <1.10.0"),
        (">= 1.11", "", FALLBACK),
        (">= 1.5", "1.6.6", "1.6.6"),
    ],
)
def test_without_a_version_file_the_newest_accepted_pin_is_installed(
    world: World, constraint: str, in_file: str, expected: str
) -> None:
    pin(constrain(world, "app", constraint), "1.9", "1.10.2", "1.5.7").write(".terraform-version", in_file)
    assert install(world) == [expected]


@pytest.mark.parametrize(("pinned", "expected"), [("1.0.3", "1.0.3"), ("0.67.0", FALLBACK_VERSIONS["Terragrunt"])])
def test_a_pinned_terragrunt_is_installed_if_nyl_supports_it(world: World, pinned: str, expected: str) -> None:
    workflow = f"jobs: {{a: {{steps: [{{uses: gruntwork-io/terragrunt-action@v3, with: {{tg_version: {pinned}}}}}]}}}}"
    install(declare(world, "app", terragrunt=True).write(".github/workflows/ci.yml", workflow))
    assert f"VERSION: {expected}\n" in (world.root / SETUP_ACTION).read_text()


def test_a_pinned_opentofu_1_12_needs_no_step_for_terraforms_required_version(world: World) -> None:
    pin(constrain(world, "app", "1.5.7", kind="OpenTofu"), "1.12.3", program="tofu")
    assert install(world) == ["1.12.3"]
    assert not list(missing_tool_warnings(workspace(world.remove(".github/workflows/tofu.yml"))))


@pytest.mark.parametrize(
    ("local", "pinned", "expected"),
    [
        ("1.18.2", "latest", ">=1.18.0 <1.19.0"),
        ("1.18.2", "1.9.8", "1.9.8"),
        ("1.19.0", "latest", FALLBACK),
        ("1.17.9", "latest", FALLBACK),
        ("1.9.8", "latest", FALLBACK),
    ],
)
def test_without_a_pin_a_newer_local_series_is_installed_if_it_is_accepted(
    world: World, local: str, pinned: str, expected: str
) -> None:
    project = workspace(pin(constrain(world.environment(), "app", "< 1.19"), pinned)).worktree
    world.write(SETUP_ACTION, setup_action(project, [world.root], local_versions={"Terraform": local}))
    assert installed(world) == [expected]


@pytest.mark.slow
@pytest.mark.parametrize(("local", "expected"), [("v1.3.3", "1.3.3"), ("latest", FALLBACK_VERSIONS["Terragrunt"])])
def test_without_a_pin_a_terragrunt_of_a_newer_series_is_installed(world: World, local: str, expected: str) -> None:
    put_on_path(declare(world.environment(), "app", terragrunt=True), "terragrunt", f"terragrunt version {local}")
    assert f"Terragrunt {expected} " in world.nyl(*INIT).stdout


@pytest.mark.slow
def test_the_real_tools_report_their_versions(world: World) -> None:
    declare(declare(world.environment(), "a"), "b", kind="OpenTofu")
    world.environ["PATH"] = ":".join(str(path.parent) for path in (terraform(), tofu(), tool("git")))
    programs = {"Terraform": terraform(), "OpenTofu": tofu()}
    expected = {kind: terraform_version(program) for kind, program in programs.items()}
    assert local_versions(workspace(world)) == {"Helm": "", **expected}


@pytest.mark.slow
@pytest.mark.parametrize("line", ["OpenTofu v1.16.0", "Terraform v1.16.0-beta1", "no version is set; exit 1"])
def test_a_prerelease_or_another_program_has_no_local_version(world: World, line: str) -> None:
    put_on_path(declare(world.environment(), "a"), "terraform", line)
    assert local_versions(workspace(world))["Terraform"] == ""


@pytest.mark.slow
def test_only_init_asks_for_the_local_version(world: World) -> None:
    put_on_path(declare(world.environment(), "app", kind="OpenTofu"), "tofu", "OpenTofu v1.14.6")
    world.nyl(*INIT)
    put_on_path(world, "tofu", "OpenTofu v1.15.0")
    world.nyl("update", "github", "--check")
    assert installed(world) == [">=1.14.0 <1.15.0"]

    world.remove(SETUP_ACTION).nyl("update", "github")
    assert installed(world) == [">=1.13.14 <1.14.0"]


@pytest.mark.slow
def test_adoption_follows_the_workflow_and_skips_malformed_ones(world: World) -> None:
    pin(world.remove("nyl.toml").write("app/main.tf", root("app")), "1.6.2", program="tofu")
    for number, content in enumerate(MALFORMED):
        (world.root / f".github/workflows/broken-{number}.yml").write_bytes(content)
    world.commit()
    put_on_path(world, "terraform", "Terraform v1.15.5")

    assert "identifies the tool" not in str(world.report("discover", "--write").json["diagnostics"])
    assert "installs OpenTofu 1.6.2." in world.nyl(*INIT).stdout
    world.nyl("update", "github", "--check")
    world.nyl("validate")


@pytest.mark.slow
def test_a_lock_file_takes_precedence_over_the_workflows(world: World) -> None:
    pin(world.write("app/main.tf", root("app")), "1.9.8")
    world.write("app/.terraform.lock.hcl", 'provider "registry.opentofu.org/hashicorp/aws" {}\n').commit()
    assert "kind: OpenTofu" in world.nyl("discover").stdout
