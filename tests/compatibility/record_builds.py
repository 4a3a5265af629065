"""Record OpenTofu units with `prepare` and `routineReplacements`, and the plan of a release. See test_builds.py."""

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.proxied_states import backend, proxied_states, save_states
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.worlds.world import World

MODULES = {
    "function": 'resource "terraform_data" "code" { input = file("../built") }\n',
    "service": 'resource "terraform_data" "task" { triggers_replace = file("version") }\n',
}
FIELDS = {
    # Like most builds, this one never produces the same bytes twice.
    "function": {"prepare": "{ cat function/version; echo $$; } > built"},
    "service": {"routineReplacements": ["terraform_data"], "approval": {"mode": "manual", "when": "destructive"}},
}


def record(world: World, release: str) -> None:
    """Deploy `v1` and `v2`, which replaces the task. Then commit `v3`, and save its plan."""
    declare_environment(world, "dev")
    for name, module in MODULES.items():
        world.write(f"{name}/main.tf", backend(name) + module)
        spec = {"source": {"path": name}, "files": [f"{name}/**"], "env": {"passthrough": ["HTTP_PROXY"]}}
        declare_unit(world, "OpenTofu", name, spec | FIELDS[name])
    fixture = FIXTURE / release / "builds"
    with proxied_states(world) as server:
        commit_version(world, "v1").initialise().reconcile()
        commit_version(world, "v2").reconcile()
        commit_version(world, "v3")
        use_fixed_url(world)
        (fixture / "plan.json").write_text(world.plan().stdout)
    save_states(server, fixture)


def commit_version(world: World, version: str) -> World:
    for name in MODULES:
        world.write(f"{name}/version", version)
    world.commit(f"Release {version}")
    return world
