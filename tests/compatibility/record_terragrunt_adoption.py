"""Record a Terragrunt repository that a release adopted, and whose dependencies were edited afterwards.

.venv/bin/python -m tests.compatibility.record_terragrunt_adoption 0.4.0 RELEASE_VENV
"""

import os
import re
import sys
import tempfile
from pathlib import Path

from tests.compatibility.record import FIXED_HOST_NAME
from tests.compatibility.snapshot import FIXTURE, REMOTE_URL, save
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


def main(release: str, venv: Path) -> None:
    os.environ["NYL_EXE"] = str(venv / "bin/nyl")
    with tempfile.TemporaryDirectory() as name, state_server() as states:
        world = World(Path(name), url=REMOTE_URL)
        (world.tmp / "sitecustomize.py").write_text(FIXED_HOST_NAME)
        world.environ |= {"PYTHONPATH": name, "USER": "ci"}
        world.git("config", "user.name", "CI")
        world.git("config", "user.email", "ci@example.com")
        address = states.backend("${path_relative_to_include()}")["address"]
        world.write("root.hcl", root("http", f'address = "{address}"')).write("module/main.tf", MODULE)
        configure(world, ADOPTED if release == "0.3.0" else WITHOUT_CYCLE).nyl("discover", "--write")
        world.initialise("staging", "dev", "prod").reconcile(*ALL, timeout=600)

        ordered = world.project / "units/ordered.yaml"
        ordered.write_text(without_entries(ordered.read_text()) + "  dependsOn: [net]\n")
        configure(world, EDITED).reconcile(*ALL, timeout=600)
        configure(world, {"prod/base": stack("changed")}).reconcile(*ALL, timeout=600)
        (FIXTURE / release / "terragrunt").mkdir(parents=True, exist_ok=True)
        save(world, f"{release}/terragrunt")


def configure(world: World, stacks: dict[str, str]) -> World:
    for directory, text in stacks.items():
        world.write(f"live/{directory}/terragrunt.hcl", text)
    world.commit("Configure the stacks")
    return world


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]).resolve())
