"""Units that log when they create and destroy their resource."""

from typing import Any

from tests.support.worlds.declarations import command
from tests.support.worlds.world import World

LOG = '>> "${HOME%/*}/ran.log"'


def declare(world: World, name: str, resource: str = "bucket", **spec: Any) -> World:
    """Declares the unit that manages `resource`. Its spec does not depend on its name."""
    create = f"""echo +{resource} {LOG}; echo '{{"id": "1"}}' > "$NYL_OUTPUTS"; test ! -e "$HOME/fail" """
    spec = {"teardown": ["sh", "-c", f"echo -{resource} {LOG}"], "outputs": {"id": {"type": "string"}}, **spec}
    return world.write(f"units/{resource}.yaml", command(name, ["sh", "-c", create], **spec))


def results(world: World, *options: str, exits: int = 0) -> dict[str, str]:
    units = world.reconcile(*options, exits=exits).environment()["units"]
    world.nyl("state", "check", "-e", "dev")
    return {name: each["result"] for name, each in units.items()}
