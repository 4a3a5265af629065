"""A Terraform unit ends in the same state as the tool in a fresh clone."""

import json
import subprocess

import pytest

from tests.support import tools
from tests.support.process.git_processes import GitRecorder
from tests.support.worlds.declarations import resource
from tests.support.worlds.stacks import environments, module, resource_ids, stack, tfstate
from tests.support.worlds.world import World

CRLF = "*.ps1 text eol=crlf\n"
LINE_ENDINGS = """\
terraform {
  backend "local" {}
}
resource "terraform_data" "script" { triggers_replace = filesha256("setup.ps1") }
"""
MISSED_READS = {
    "terraform": """\
terraform {
  required_providers { local = { source = "hashicorp/local" } }
}
resource "terraform_data" "optional" { count = provider::local::direxists("../../data") ? 1 : 0 }
""",
    "tofu": """\
locals { template = "$${file(\\"../../data/note\\")}" }
resource "terraform_data" "optional" { count = can(templatestring(local.template, {})) ? 1 : 0 }
""",
}
RUNS_GIT = """\
resource "terraform_data" "tag" {
  provisioner "local-exec" { command = "echo $(git describe --always --dirty) >> $TAGS" }
}
"""
SHARED = 'resource "terraform_data" "shared" { input = file("${path.module}/../../size") }\n'
IN_SUBMODULE = 'module "shared" { source = "../../vendor/modules/shared" }\n'


def library(world):
    """Add the submodule `vendor`, and return its own repository."""
    other = World(world.tmp / "library").write("modules/shared/main.tf", SHARED).write("size", "1")
    other.commit()
    world.git("submodule", "add", other.origin, "vendor")
    return other


def declare(world, **spec):
    spec["backend"] = {"path": str(tfstate(world, "a"))}
    world.environment().write("app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec))


def attributes(file):
    resources = json.loads(file.read_text())["resources"]
    return {each["name"]: [one["attributes"] | {"id": ""} for one in each["instances"]] for each in resources}


@pytest.mark.long
@pytest.mark.parametrize(("program", "kind"), [("terraform", "Terraform"), ("tofu", "OpenTofu")])
def test_each_commit_ends_in_the_same_state_as_an_apply_in_a_clone(world, program, kind):
    tool, tags = tools.tool(program), world.tmp / "tags"
    tools.providers()
    stack(environments(world), "app", kind=kind, env={"values": {"TAGS": str(tags)}}).write(".gitattributes", CRLF)
    world.write("stacks/a/setup.ps1", "a\nb\n").write("data/note", "found")
    world.write("stacks/a/main.tf", LINE_ENDINGS + MISSED_READS[program]).initialise()

    def apply_in_clone(name):
        world.git("-c", "protocol.file.allow=always", "clone", "--recursive", world.origin, world.tmp / name)
        init = ("init", f"-backend-config=path={tfstate(world, 'manual')}")
        for arguments in (init, ("apply", "-auto-approve")):
            environ = world.environ | {"TAGS": str(tags)}
            subprocess.run([tool, *arguments], cwd=world.tmp / name / "stacks/a", env=environ, check=True)
        return attributes(tfstate(world, "manual"))

    world.reconcile()
    first = resource_ids(world)
    assert attributes(tfstate(world, "a")) == apply_in_clone("first")
    assert len(first) == 2

    library(world)
    world.write("stacks/a/more.tf", RUNS_GIT + IN_SUBMODULE).commit()
    world.reconcile()
    assert attributes(tfstate(world, "a")) == apply_in_clone("second")
    assert first < resource_ids(world)
    assert tags.read_text().split() == [world.git("describe", "--always")] * 2


@pytest.mark.long
@pytest.mark.parametrize(("source", "checkout"), [("stacks/a", "full"), ("vendor/modules/shared", "files")])
def test_a_submodules_commit_is_an_input_and_an_unavailable_one_stops_the_unit(world, source, checkout):
    tools.tofu()
    other = library(world)
    declare(world, source={"path": source}, checkout=checkout, backendType="local")
    world.write("stacks/a/main.tf", IN_SUBMODULE).initialise()
    assert world.report("validate").diagnostics == world.reconcile().diagnostics == []

    other.write("size", "2").commit()
    world.git("pull", "--quiet", cwd=world.root / "vendor")
    world.commit()
    other.origin.rename(world.tmp / "moved")
    assert "Cannot check out submodule vendor" in world.reconcile(cwd=world.clone("ci"), exits=3).stdout
    assert world.reconcile().verdicts() == {"app": "executed"}
    assert attributes(tfstate(world, "a"))["shared"][0]["input"]["value"] == "2"


def test_a_source_in_another_repository_is_a_clone_too(world):
    tools.tofu()
    other, tags = World(world.tmp / "other" / "project").write(".gitattributes", CRLF), world.tmp / "tags"
    library(other)
    other.write("stacks/a/main.tf", LINE_ENDINGS + RUNS_GIT + IN_SUBMODULE).write("stacks/a/setup.ps1", "\n").commit()
    remote = {"path": "stacks/a", "repository": {"repoURL": f"file://{other.origin}"}, "revision": "main"}
    declare(world, source=remote, env={"values": {"TAGS": str(tags)}})

    world.initialise().reconcile()

    assert tags.read_text().strip() == other.git("describe", "--always")
    assert attributes(tfstate(world, "a")).keys() == {"script", "tag", "shared"}


def test_checkout_files_keeps_the_key_and_line_endings_and_warns_about_a_program(world):
    tools.tofu()
    stack(environments(world), "app").write(".gitattributes", CRLF).write("stacks/a/setup.ps1", "a\n")
    world.write("stacks/a/main.tf", LINE_ENDINGS).initialise().reconcile()
    stack(world, "app", checkout="files").commit()
    assert world.reconcile().verdicts() == {"app": "current"}
    assert world.report("verify", "-e", "dev").diagnostics == []

    world.write("stacks/a/more.tf", RUNS_GIT)
    assert "more.tf:1: This may read `.git`" in str(world.report("validate").diagnostics)


@pytest.mark.long
def test_a_file_whose_content_changes_with_the_upgrade_is_a_warning_and_no_drift(world):
    tools.tofu()
    stack(environments(world), "app").write("stacks/a/setup.ps1", "a\n").write("stacks/a/main.tf", LINE_ENDINGS)
    applied = world.initialise().reconcile().json["environments"]["dev"]["source"]
    world.edit_state("observed/units/app.yaml", " nyl: .*", " nyl: 0.2.0")
    assert world.plan().diagnostics == []

    # The earlier release ran at this commit too, but it gave the unit the file without the conversion.
    world.edit_state("desired/units/app.yaml", applied, world.write(".gitattributes", CRLF).commit())
    plan, verify = world.plan(), world.report("verify", "-e", "dev")
    assert "The content of stacks/a/setup.ps1 may differ" in str(plan.diagnostics)
    assert (verify.unit("app")["finding"], "next plan has changes" in str(verify.diagnostics)) == ("clean", True)
    assert world.reconcile().verdicts() == {"app": "current"}
    assert "must be replaced" in world.nyl("plan", "-e", "dev", "--unit", "app", "--reapply").stdout

    tfstate(world, "a").write_text(tfstate(world, "a").read_text().replace('"script"', '"other"'))
    assert world.report("verify", "-e", "dev", exits=3).unit("app")["finding"] == "drifted"
    assert "may differ" in str(world.reconcile().diagnostics)
    assert world.plan().diagnostics == []


def test_a_narrowed_teardown_is_not_requested_and_a_provisioners_daemon_is_a_warning(world):
    tools.tofu()
    daemon = (
        'resource "terraform_data" "d" {\n provisioner "local-exec" { command = "sleep 60 >/dev/null 2>&1 &" }\n}\n'
    )
    module(stack(environments(world), "app"), "a").write("stacks/a/daemon.tf", daemon).initialise()
    assert "killed the background processes" in str(world.reconcile().diagnostics)

    narrowed = {"TF_CLI_ARGS_destroy": "-target=terraform_data.d"}
    stopped = world.nyl("teardown", "-e", "dev", "--unit", "app", environ=narrowed, exits=3)

    assert "unset the variable and run `nyl teardown -e dev --unit app`" in stopped.stderr
    assert (world.reconcile().verdicts(), len(resource_ids(world))) == ({"app": "current"}, 2)


def test_a_slot_checks_out_the_commit_once_and_a_run_without_work_not_at_all(world):
    tools.tofu()
    for name in "abc":
        module(stack(environments(world), name, name, name), name)
    recorder = GitRecorder.install(world.tmp / "recorder")
    world.initialise().environ |= recorder.environ(world.environ["PATH"])

    for checkouts in (1, 0):
        recorder.forget()
        world.reconcile("--concurrency", "1")
        assert [name for name in recorder.subcommands() if name in ("read-tree", "checkout")] == [
            "read-tree"
        ] * checkouts
