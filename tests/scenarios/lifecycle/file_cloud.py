"""Units whose resources are files in the directory `cloud`."""

from tests.support.worlds.declarations import command, from_unit

CLOUD = '"${HOME%/*}"/cloud'


def declare(world, name, resource=None, *, version=1, fails=False, uses=(), environment="dev", **spec):
    """Declare a script that writes a resource, and then fails if asked to."""
    path = f"{CLOUD}/{resource or name}"
    script = (
        f"mkdir -p {CLOUD}; echo {version} > {path}; echo {name} >> {CLOUD}/../ran.log; {'false' if fails else 'true'}"
    )
    script += f"""; echo '{{"id": "{resource or name}"}}' > "$NYL_OUTPUTS\""""
    arguments = [from_unit(producer, "id") for producer in uses]
    spec = {"teardown": f"rm {path}", "outputs": {"id": {"type": "string"}}} | spec
    text = command(name, ["sh", "-ec", script, *arguments], {"in": environment}, **spec)
    return world.write(f"units/{name}.yaml", text)


def remove(world, *names):
    for name in names:
        world.remove(f"units/{name}.yaml")
    return world


def cloud(world):
    return {path.name: int(path.read_text()) for path in (world.tmp / "cloud").iterdir()}


def deploy(world, *arguments, exits=0):
    world.commit()
    return world.reconcile("--allow-teardown", *arguments, exits=exits)
