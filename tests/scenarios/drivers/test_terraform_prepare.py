"""Modules whose files `spec.prepare` builds or downloads, through whole commands."""

import json

import pytest

from tests.support import tools
from tests.support.worlds import terragrunt
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.world import World

BACKEND = 'terraform {\n backend "local" {}\n}\n'
FUNCTION = """
variable "stage" { default = "" }
resource "terraform_data" "function" { triggers_replace = [filesha256("../dist/app.zip"), var.stage] }
output "hash" { value = filesha256("../dist/app.zip") }
"""
UNREPEATABLE = "mkdir dist\n{ cat src/app; echo $$; } > dist/app.zip\n"
SITE = """
module "pages" { source = "../vendor/pages" }
output "pages" { value = module.pages.names }
"""
PAGES = """
resource "terraform_data" "page" { for_each = fileset("../dist", "**") }
output "names" { value = keys(terraform_data.page) }
"""


@pytest.fixture(autouse=True)
def _tofu():
    tools.tofu()


def declare(world, name="app", **spec):
    backend = {"path": str(world.tmp / f"{name}.tfstate")}
    spec = {"source": {"path": name}, "backend": backend, "files": [f"{name}/**", "src/**"], **spec}
    return world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec))


def function(world, **spec):
    world.environment().write(".gitignore", "dist/\n").write("app/main.tf", BACKEND + FUNCTION).write("src/app", "1")
    return declare(world.write("build.sh", f"#!/bin/sh\n{UNREPEATABLE}"), **{"prepare": "./build.sh", **spec})


def saved_plan(world):
    file = world.tmp / "plan.json"
    file.write_text(json.dumps(world.plan("--preview").json))
    return file


@pytest.mark.long
def test_downloaded_modules_and_built_files_reach_every_operation(world):
    log = world.tmp / "builds"
    script = f"#!/bin/sh\necho >> {log}\ncp -R src dist\nmkdir -p vendor/pages\necho '{PAGES}' > vendor/pages/main.tf\n"
    world.environment().write(".gitignore", "dist/\nvendor/\n").write("build.sh", script).write("src/index.html", "")
    world.write("app/main.tf", BACKEND + SITE)
    declare(world, prepare=["./build.sh"], checkout="files", outputs={"pages": {"type": "array"}}).initialise()
    assert not world.report("validate").diagnostics
    assert world.reconcile().unit("app")["outputs"] == {"pages": ["index.html"]}
    world.nyl("verify", "-e", "dev")
    world.nyl("hold", "-e", "dev", "--unit", "app", "--reason", "Inspect")
    assert "index.html" in world.nyl("exec", "-e", "dev", "--unit", "app", "--", "state", "list").stdout
    world.nyl("resume", "-e", "dev", "--unit", "app")
    world.remove("units/app.yaml").remove("build.sh").commit()
    world.reconcile("--allow-teardown")
    assert not json.loads((world.tmp / "app.tfstate").read_text())["resources"]
    assert log.read_text() == "\n" * 4


@pytest.mark.long
def test_an_unrepeatable_build_matches_its_review(world):
    function(world, outputs={"hash": {"type": "string"}})
    world.write("alias/main.tf", BACKEND + 'variable "hash" {}\nresource "terraform_data" "a" { input = var.hash }\n')
    declare(world, "alias", prepare="true", variables={"hash": from_unit("app", "hash")}).initialise()
    assert world.reconcile("--plan", saved_plan(world)).verdicts() == {"app": "executed", "alias": "executed"}

    world.write("build.sh", f"#!/bin/sh\n{UNREPEATABLE}# edited\n").commit()
    plan = saved_plan(world)
    planned = json.loads(plan.read_text())["environments"]["dev"]["units"]["app"]
    comment = world.tmp / "shown.json"
    comment.write_text(json.dumps({"environments": {"dev": {"units": {"app": {"resources": planned["resources"]}}}}}))
    run = world.reconcile("--plan", plan, "--shown", comment, "--approve", f"app={planned['changeDigest']}")
    assert run.verdicts() == {"app": "executed", "alias": "executed"}
    assert "`prepare` may have built" in world.report("verify", "-e", "dev", "--unit", "app", exits=None).stdout


def test_a_reviewed_plan_does_not_cover_another_input(world):
    world.unit("stage", writes={"name": "blue"})
    function(world, variables={"stage": from_unit("stage", "name")}).initialise()
    world.reconcile("--unit", "stage")
    plan = saved_plan(world)
    world.unit("stage", writes={"name": "green"}).commit()
    world.reconcile("--unit", "stage")
    assert "the planned values changed" in world.reconcile("--plan", plan, exits=2).unit("app")["detail"]


def test_a_failed_build_reports_its_masked_output_and_is_retried(world):
    world.environ["NYL_SECRET_TOKEN"] = "hunter2-hunter2"
    broken = world.tmp / "broken"
    broken.touch()
    script = f'if [ -e {broken} ]; then echo "denied: $TOKEN"; exit 3; fi; ./build.sh'
    function(world, prepare=script, env={"secrets": {"TOKEN": "token"}}).initialise()
    comment = world.tmp / "comment.md"
    for command in ("plan", "reconcile"):
        run = world.report(command, "-e", "dev", "--report", f"markdown:{comment}", exits=None)
        assert "`prepare` exited with code 3" in run.stdout
        for text in (run.stdout, run.stderr, comment.read_text()):
            assert "denied: ***" in text
            assert "hunter2" not in text
    broken.unlink()
    assert world.reconcile().verdicts() == {"app": "executed"}


@pytest.mark.long
def test_a_teardown_whose_build_fails_succeeds_once_the_correction_is_deployed(world):
    download = world.tmp / "old-url"
    download.touch()
    function(world, prepare=f"cat {download} && ./build.sh").initialise().reconcile()
    download.unlink()
    world.remove("units/app.yaml").commit()
    assert "declare the unit again and deploy it first" in world.reconcile("--allow-teardown", exits=3).stdout
    function(world).commit()
    world.reconcile()
    world.remove("units/app.yaml").commit()
    assert world.reconcile("--allow-teardown").verdicts() == {"app": "removed"}


def test_prepare_requires_files(world):
    spec = {"source": {"path": "app"}, "prepare": "make"}
    world.environment().write("app/main.tf", BACKEND)
    world.write("app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec))
    assert "missing the field files, which prepare requires" in world.nyl("validate", exits=1).stderr


def test_a_module_from_another_repository_is_built_there(world):
    library = World(world.tmp / "library")
    function(library).commit()
    source = {"repository": {"repoURL": f"file://{library.origin}"}, "revision": "main", "path": "app"}
    declare(world.environment(), source=source, prepare="./build.sh").initialise()
    assert world.reconcile().verdicts() == {"app": "executed"}


@pytest.mark.long
def test_terragrunt_builds_once_for_a_plan_with_mocks(world):
    tools.tool("terragrunt")
    terragrunt.environments(world, "dev").write("root.hcl", terragrunt.local_root(world.tmp / "states"))
    world.write(".gitignore", "module/\n").write("src/main.tf", terragrunt.MODULE)
    spec = {"prepare": "mkdir module && cp src/* module", "files": ["src/**"]}
    terragrunt.declare(world, "dev/net", terragrunt.stack("net"), **spec)
    mocked = terragrunt.stack("app", "../net").replace('"../net"', '"../net"\nmock_outputs = { value = "mock" }')
    terragrunt.declare(world, "dev/app", mocked, **spec).initialise()
    plan = world.plan("--preview")
    assert "needs `mock_outputs`" in plan.stdout
    assert "NYL-INPUT-UNTRACKED" not in plan.codes


def test_a_command_that_outputs_the_commit_deploys_and_rolls_back_a_tag(world):
    command = 'printf \'{"tag": "%s"}\' "$NYL_SOURCE_COMMIT" > "$NYL_OUTPUTS"'
    outputs = {"tag": {"type": "string"}}
    spec = {"command": command, "fingerprint": 'echo "$NYL_SOURCE_COMMIT"', "idempotent": True, "outputs": outputs}
    world.environment().write("release.yaml", resource("units.gitops.nyl/v1", "Command", "release", spec))
    world.write("app/main.tf", BACKEND + 'variable "tag" {}\noutput "tag" { value = var.tag }\n')
    declare(world, files=["app/**"], variables={"tag": from_unit("release", "tag")}, outputs=outputs).initialise()
    first = world.git("rev-parse", "HEAD")
    assert world.reconcile().unit("app")["outputs"] == {"tag": first}
    second = world.write("src/app", "2").commit()
    assert world.reconcile().unit("app")["outputs"] == {"tag": second}
    assert world.reconcile("--source", first).unit("app")["outputs"] == {"tag": first}
