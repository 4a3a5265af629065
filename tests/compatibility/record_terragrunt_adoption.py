"""Record a Terragrunt repository that a release adopted, and whose dependencies were edited afterwards."""

import re

from tests.support.servers.state_server import state_server
from tests.support.worlds.terragrunt import MODULE, dependency, root, stack
from tests.support.worlds.world import World

ALL = ("-e", "staging", "-e", "dev", "-e", "prod")
NEVER = 'enabled = run_cmd("echo", "no") == "yes"'
ADOPTED = {
    "staging/dns": stack("dns"),
    "dev/net": stack("net", blocks=dependency("../looped", NEVER)),
    "dev/other": stack("other"),
    "dev/app": stack("app", "../net", "../../staging/dns", blocks='dependencies { paths = ["../other"] }'),
    "dev/looped": stack("looped", "../net"),
    "dev/ordered": stack("ordered", "../net"),
    "dev/late": stack("late"),
    "dev/repointed": stack("repointed", "../net"),
    "prod/base": stack("base"),
    "prod/stale": stack("stale"),
}
"""In 0.3.0, discovery leaves out the dependency of `net`, which would close a cycle."""
WITHOUT_CYCLE = ADOPTED | {"dev/net": stack("net", blocks=dependency("../looped", "enabled = false"))}
"""Later releases report that cycle, because they do not evaluate `run_cmd`."""
EDITED = {
    "dev/late": stack("late", "../net", "../../staging/dns"),
    "dev/repointed": stack("repointed", "../other"),
    "prod/stale": stack("stale", "../base"),
}


def without_entries(unit: str) -> str:
    """Remove `dependsOn` from a unit. Only 0.3.0 generated that field."""
    text = re.sub(r"  dependsOn:.*\n(  [- ] .*\n)*", "", unit)
    assert "dependsOn:" not in text
    return text


def record(world: World, release: str) -> None:
    with state_server() as states:
        address = states.backend("${path_relative_to_include()}")["address"]
        world.write("root.hcl", root("http", f'address = "{address}"')).write("module/main.tf", MODULE)
        configure(world, ADOPTED if release == "0.3.0" else WITHOUT_CYCLE).nyl("discover", "--write")
        world.initialise("staging", "dev", "prod").reconcile(*ALL, timeout=600)

        ordered = world.project / "units/ordered.yaml"
        ordered.write_text(without_entries(ordered.read_text()) + "  dependsOn: [net]\n")
        configure(world, EDITED).reconcile(*ALL, timeout=600)
        configure(world, {"prod/base": stack("changed")}).reconcile(*ALL, timeout=600)


def configure(world: World, stacks: dict[str, str]) -> World:
    for directory, text in stacks.items():
        world.write(f"live/{directory}/terragrunt.hcl", text)
    world.commit("Configure the stacks")
    return world
