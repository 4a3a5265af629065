"""Record a reviewed plan whose values vary, and the outline's digest that its run offers. See test_outlines.py."""

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.proxied_states import backend, proxied_states, save_states
from tests.compatibility.record_updates import KINDS
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.worlds.world import World

MODULE = """\
variable "release" {}
variable "session" {}
resource "terraform_data" "archive" { triggers_replace = var.session }
resource "terraform_data" "web" { input = { release = var.release, caller = var.session } }
"""
CONSTANT_MODULE = 'variable "release" {}\noutput "name" { value = "constant" }\n'


def record(world: World, release: str) -> None:
    """Deploy v1, and plan v2 in another session than the one that applies it. A second unit's plan is empty."""
    fixture = FIXTURE / release / "outlines"
    use_fixed_url(world)
    with proxied_states(world) as server:
        declare_release(world, "v1").initialise(*KINDS)
        for program in KINDS:
            approvals = ("--approve", program, "--approve", f"{program}-empty")
            world.reconcile("-e", program, *approvals, environ={"TF_VAR_session": "first"})
        declare_release(world, "v2").commit("Release v2")
        for program in KINDS:
            plan = fixture / f"{program}-plan.json"
            plan.write_text(world.plan("-e", program, environ={"TF_VAR_session": "plan"}).stdout)
            options = ("--unit", program, "--plan", plan, "--approve", program)
            stopped = world.reconcile("-e", program, *options, environ={"TF_VAR_session": "apply"}, exits=2)
            (fixture / f"{program}-outline.txt").write_text(stopped.unit(program, program)["outlineDigest"] + "\n")
    save_states(server, fixture)


def declare_release(world: World, version: str) -> World:
    for program, kind in KINDS.items():
        declare_environment(world, program)
        for name, module in {program: MODULE, f"{program}-empty": CONSTANT_MODULE}.items():
            world.write(f"{name}/main.tf", backend(name) + module)
            spec = {
                "source": {"path": name},
                "variables": {"release": version},
                "env": {"passthrough": ["HTTP_PROXY", "TF_VAR_session"]},
                "approval": "manual",
            }
            declare_unit(world, kind, name, spec, program)
    return world
