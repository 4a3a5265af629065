"""Which plans match their review when the plan and the apply run in two fresh clones."""

import json
import time
from uuid import uuid4

import pytest
import yaml

from tests.support import tools
from tests.support.servers.slow_api import slow_api
from tests.support.worlds import policies, remote_states, stacks, terragrunt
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


@pytest.fixture(params=["OpenTofu", pytest.param("Terraform", marks=pytest.mark.long)])
def kind(request):
    tools.terraform()
    return request.param


def resources(inputs):
    return "".join(f'resource "terraform_data" "{name}" {{ input = {value} }}\n' for name, value in inputs.items())


def declare(world, inputs, **spec):
    header = 'terraform {\n backend "local" {}\n}\nvariable "session" { default = "" }\n'
    world.environment().write("stacks/a/main.tf", header + resources(inputs)).write("stacks/a/src/app.py", "")
    return stacks.stack(world, "app", env={"passthrough": ["TF_VAR_session"]}, **spec)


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
def test_only_values_that_differ_in_each_job_stop_and_prepare_deploys_them(world, kind):
    declare(world, MATCHING | VARYING, kind=kind).initialise()
    stop = review_and_apply(world, exits=2).unit("app")
    assert set(stop["differingAttributes"]) == {f"terraform_data.{name}.input" for name in VARYING}

    declare(world, MATCHING | VARYING, kind=kind, **WAY_OUT).commit()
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
    assert approve(world, run.unit("times")["outlineDigest"], "times").verdicts()["times"] == "executed"


def recorded_approval(world):
    return world.stored("observed/units/app.yaml")["receipt"]["approval"]


def approve(world, digest, unit="app", exits=0):
    return world.reconcile("--approve", f"{unit}={digest}", exits=exits, **new_job(world))


def test_the_outline_of_a_stop_deploys_its_commit_and_is_marked_in_the_receipt(world, kind):
    spec = {"kind": kind, "approval": {"mode": "manual", "bind": "plan", "requireDigest": True}}
    declare(world, VARYING, **spec).initialise()
    stop = approve(world, world.plan(**new_job(world)).unit("app")["changeDigest"], exits=2)
    outline = stop.unit("app")["outlineDigest"]
    assert f"replace the digest with `{outline}`" in stop.stdout

    declare(world, VARYING | {"session": '"other"'}, **spec).commit()
    outline = approve(world, outline, exits=2).unit("app")["outlineDigest"]
    assert stacks.resource_ids(world) == set()

    approve(world, outline)
    approval = recorded_approval(world)
    assert (approval["digest"], approval["outline"], len(stacks.resource_ids(world))) == (outline, True, len(VARYING))


@pytest.mark.long
def test_an_outline_waives_only_the_policy_failures_that_its_stop_showed(world, kind):
    for name in ("cost", "security"):
        policies.policy(world, name, command=f"test ! -e {world.tmp}/{name}", enforcement="approval")
    (world.tmp / "cost").touch()
    declare(world, VARYING, kind=kind).initialise()
    digest = world.plan(exits=2, **new_job(world)).unit("app")["changeDigest"]
    outline = approve(world, digest, exits=2).unit("app")["outlineDigest"]

    (world.tmp / "security").touch()
    approve(world, outline, exits=2)
    (world.tmp / "security").unlink()
    assert [each["result"] for each in approve(world, outline).unit("app")["policies"]] == ["waived", "pass"]


@pytest.mark.parametrize("removal", ["deletion", pytest.param("teardown", marks=pytest.mark.long)])
def test_a_servers_clock_stops_no_update_but_a_removal_needs_its_outline(world, kind, removal):
    def later(*arguments, digest, exits=0):
        api.status["restorable"] = uuid4().hex
        return world.reconcile(*arguments, "--approve", f"app={digest}", exits=exits).unit("app")

    with slow_api() as api:
        api.status["restorable"] = "now"
        stacks.stack(world.environment(), "app", kind=kind, approval="manual")
        stacks.database(world, api.url, size=1).initialise().reconcile("--approve", "app")
        stacks.database(world, api.url, size=2).commit()
        assert later(digest=world.plan().unit("app")["changeDigest"])["result"] == "executed"
        assert "outline" not in recorded_approval(world)

        if removal == "deletion":
            stacks.database(world, api.url, size=None).commit()
        else:
            world.remove("units/app.yaml").unit("other").commit()
        stop = later("--allow-teardown", digest=world.plan().unit("app")["changeDigest"], exits=2)
        assert api.objects
        later("--allow-teardown", digest=stop["outlineDigest"])
        summary = yaml.safe_load(world.message().split("\n\n")[1])
        assert (api.objects, summary["approvals"]["app"]["outline"]) == (set(), True)
