"""Which plans match their review when the plan and the apply run in two fresh clones."""

import json
import re
import time
from uuid import uuid4

import pytest

from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import remote_states, stacks, terragrunt
from tests.support.worlds.declarations import from_unit

PAGE = "approvals.md#a-plan-that-differs-each-time"
WAY_OUT = {"prepare": "true", "files": ["stacks/a/**"]}
MATCHING = {
    "apply_time": "timestamp()",
    "year": 'formatdate("YYYY", plantimestamp())',
    "token": "sensitive(sha1(var.session))",
    "subdirectory": '[for name in fileset(path.module, "src/**") : filesha256(name)]',
    "plan_time": "plantimestamp()",
    "embedded_time": "jsonencode({ at = plantimestamp() })",
}
VARYING = {
    "seconds": 'formatdate("hhmmss", plantimestamp())',
    "expiry": 'timeadd(plantimestamp(), "1h")',
    "session": "var.session",
    "path": "abspath(path.module)",
}
TIME_OUTPUT = 'output "at" { value = plantimestamp() }\n'


@pytest.fixture(autouse=True)
def _tofu():
    tools.tofu()


def resources(inputs):
    return "".join(f'resource "terraform_data" "{name}" {{ input = {value} }}\n' for name, value in inputs.items())


def declare(world, inputs, **spec):
    header = 'terraform {\n backend "local" {}\n}\nvariable "session" { default = "" }\n'
    world.environment().write("stacks/a/main.tf", header + resources(inputs)).write("stacks/a/src/app.py", "")
    return stacks.stack(world, "app", **spec)


def new_job(world):
    """Return the options for a command with another clone, session and time than all earlier ones."""
    time.sleep(1)
    name = uuid4().hex
    world.environ["TF_VAR_session"] = name
    return {"cwd": world.clone(name)}


def review_and_apply(world, exits=0):
    file = world.tmp / "plan.json"
    file.write_text(world.plan("--preview", **new_job(world)).stdout)
    return world.reconcile("--plan", file, exits=exits, **new_job(world))


@pytest.mark.long
@pytest.mark.parametrize(("kind", "program"), [("OpenTofu", "tofu"), ("Terraform", "terraform")])
def test_only_values_that_differ_in_each_job_stop_and_prepare_deploys_them(world, kind, program):
    tools.tool(program)
    spec = {"kind": kind, "env": {"passthrough": ["TF_VAR_session"]}}
    declare(world, MATCHING | VARYING, **spec).initialise()
    first, second = (world.plan(**new_job(world)).unit("app")["resourceValues"] for _ in range(2))
    assert {address.partition(".")[2] for address in first if first[address] != second[address]} == set(VARYING)
    assert PAGE in review_and_apply(world, exits=2).stdout

    declare(world, MATCHING | VARYING, **spec, **WAY_OUT).commit()
    assert review_and_apply(world).verdicts() == {"app": "executed"}


def test_a_root_with_the_plans_time_matches_its_plan_file_and_then_its_digest(world):
    declare(world, MATCHING).initialise()
    assert review_and_apply(world).verdicts() == {"app": "executed"}

    declare(world, MATCHING | {"added": 1}, approval={"mode": "manual", "bind": "plan"}).commit()
    digest = world.plan(**new_job(world)).unit("app")["changeDigest"]
    assert world.reconcile("--approve", f"app={digest}", **new_job(world)).verdicts() == {"app": "executed"}


@pytest.mark.long
def test_consumers_and_readers_get_the_time_of_the_applied_plan(world):
    read = 'locals { at = data.terraform_remote_state.r0.outputs.at }\noutput "at" { value = local.at }\n'
    passed = 'variable "at" {}\noutput "at" { value = var.at }\n' + resources({"at": "var.at"})
    remote_states.declare_root(world, "dev/reader", "dev/app", extra=read + resources({"at": "local.at"}))
    remote_states.declare_root(world, "dev/consumer", extra=passed, variables={"at": from_unit("app", "at")})
    remote_states.declare_root(world, "dev/app", extra=TIME_OUTPUT, outputs={"at": {"type": "string"}})
    world.environment().initialise()
    for release in range(2):
        remote_states.write_root(world, "dev/app", extra=f"{TIME_OUTPUT}# {release}\n").commit()
        applied = review_and_apply(world).unit("app")["outputs"]["at"]
        for address in ("dev/reader", "dev/consumer"):
            assert recorded_time(remote_states.state_path(world, address)) == applied


def recorded_time(state):
    return json.loads(state.read_text())["outputs"]["at"]["value"]


@pytest.mark.long
def test_terragrunt_deploys_the_plans_time_and_with_prepare_an_input_that_differs(world):
    tools.tool("terragrunt")
    module = 'variable "value" {}\noutput "value" { value = plantimestamp() }\n'
    world.write("module/main.tf", module + resources({"at": "[var.value, plantimestamp()]"}))
    world.environment().write("root.hcl", terragrunt.local_root(world.tmp))
    terragrunt.declare(world, "dev/net", terragrunt.stack("v1"))
    terragrunt.declare(world, "dev/app", terragrunt.stack("app", "../net")).initialise()
    review_and_apply(world)
    terragrunt.declare(world, "dev/net", terragrunt.stack("v2")).commit()
    assert review_and_apply(world).verdicts() == {"net": "executed", "app": "executed"}

    terragrunt.declare(world, "dev/app", terragrunt.stack("${timestamp()}")).commit()
    assert PAGE in review_and_apply(world, exits=2).stdout
    terragrunt.declare(world, "dev/app", prepare="true", files=["dev/app/**", "module/**", "root.hcl"]).commit()
    assert review_and_apply(world).verdicts()["app"] == "executed"


def test_a_scripts_own_paths_match_but_the_times_of_its_files_do_not(world):
    world.environment().unit("paths", plan="echo upload $PWD/index.html $TMPDIR/site $NYL_INPUTS")
    world.unit("times", plan="date -r nyl.toml").initialise()
    run = review_and_apply(world, exits=2)
    assert run.verdicts() == {"paths": "executed", "times": "awaiting-approval"}
    assert PAGE in run.stdout


@pytest.mark.long
def test_the_comment_shows_the_way_out_after_which_an_unseen_deletion_still_waits(world):
    declare(world, {"old": 1}).nyl("init", "--github")
    world.initialise().reconcile()
    with serve_git_host(world) as host:
        github = Hosting(host)
        declare(world, VARYING | {"old": 1})
        assert (github.propose(), github.merge()) == (True, False), github.log
        steps = github.api.comments[-1].body.partition("### Approve the changes")[2]
        assert (PAGE in steps, "`prepare: 'true'`" in steps, "</details>" in steps) == (True, True, False)

        declare(world, VARYING | {"old": 1}, **WAY_OUT)
        assert (github.propose(), github.merge()) == (True, True), github.log

        declare(world, VARYING, **WAY_OUT).commit(push=False)
        assert (github.merge(), len(stacks.resource_ids(world))) == (False, len(VARYING) + 1)
        assert PAGE not in github.log
        [digests] = set(re.findall(r"app=sha256:\w+", github.log))
        assert github.dispatch("nyl-approve", environment="dev", digests=digests), github.log
        assert len(stacks.resource_ids(world)) == len(VARYING)
