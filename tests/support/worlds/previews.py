"""A project with `dev` and the EnvironmentTemplate `review`, whose Commands create one file per environment."""

from pathlib import Path
from typing import Any

import yaml

from tests.compatibility.snapshot import released_code
from tests.support.process.processes import Invocation
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

NAME = "{{ environment.metadata.name }}"
PREVIEWED = {"preview": "true"}


def template(world: World, name: str = "review", ttl: str = "3d", **spec: Any) -> World:
    """Declare an EnvironmentTemplate that selects the units with the labels `PREVIEWED`."""
    spec = {"unitSelector": {"matchLabels": PREVIEWED}, "ttl": ttl} | spec
    return world.write(f"templates/{name}.yaml", resource("gitops.nyl/v1", "EnvironmentTemplate", name, spec))


def service(world: World, name: str = "web", script: str = "", teardown: str = "", **spec: Any) -> World:
    """Declare a Command that creates and claims the file `<environment>.<name>`, and whose teardown deletes it.

    `claims=None` omits the field.
    """
    file = f'"${{HOME%/*}}/$1.{name}"'
    remove = ["sh", "-ec", f"{teardown}\nrm -f {file}", "sh", NAME]
    spec = {"writes": {"url": f"https://$1.example.com/{name}"}, "teardown": {"command": remove}} | spec
    if spec.setdefault("claims", [f"{name}/{NAME}"]) is None:
        del spec["claims"]
    return world.unit(name, script=f"touch {file}\n{script}", arguments=[NAME], labels=PREVIEWED, **spec)


def services(world: World, name: str = "web") -> list[str]:
    """Return the environments in which a service exists."""
    return sorted(file.stem for file in world.tmp.glob(f"*.{name}"))


def up(world: World, name: str = "pr-7", *arguments: str, **options: Any) -> Invocation:
    """Run `nyl preview up`."""
    return world.report("preview", "up", name, *arguments, **options)


def up_unchecked(world: World, name: str = "pr-7", **options: Any) -> Invocation:
    """Run `nyl preview up` with 0.13.0, which also starts a Command that may share its resources with `dev`."""
    released = world.tmp / "released"
    released.mkdir(exist_ok=True)
    return up(world, name, environ=released_code("0.13.0", released), **options)


def down(world: World, name: str = "pr-7", *arguments: str, **options: Any) -> Invocation:
    """Run `nyl preview down`."""
    return world.report("preview", "down", name, *arguments, **options)


def preview_refs(world: World) -> list[str]:
    """Return the remote's preview, lease and run refs."""
    return sorted(ref for ref in world.refs() if ref.startswith(("refs/nyl-previews/", "refs/nyl/")))


def record(world: World, name: str = "pr-7") -> Any:
    """Return a preview's stored record."""
    return yaml.safe_load(world.git("show", f"refs/nyl-previews/{name}:state.yaml", cwd=world.origin))["preview"]


def rewrite(world: World, name: str, old: str, new: str) -> None:
    """Replace a text in a preview's state.yaml."""
    ref, origin = f"refs/nyl-previews/{name}", world.origin
    text = world.git("show", f"{ref}:state.yaml", cwd=origin).replace(old, new) + "\n"
    blob = world.git("hash-object", "-w", "--stdin", cwd=origin, stdin=text)
    entries = [line for line in world.git("ls-tree", ref, cwd=origin).splitlines() if not line.endswith("\tstate.yaml")]
    tree = world.git("mktree", cwd=origin, stdin="\n".join([*entries, f"100644 blob {blob}\tstate.yaml\n"]))
    world.git("update-ref", ref, world.git("commit-tree", tree, "-p", ref, "-m", "Edit", cwd=origin), cwd=origin)


def expire(world: World, name: str = "pr-7") -> None:
    """Move a preview's expiry into the past."""
    rewrite(world, name, str(record(world, name)["expiresAt"])[:4] + "-", "2001-")


def fresh_clone(world: World) -> Path:
    """Return a new shallow clone of the default branch."""
    return world.clone(f"clone-{len(list(world.tmp.glob('clone-*')))}", "--depth=1")


def prune(world: World, **options: Any) -> dict[str, bool]:
    """Run `nyl preview prune` in a new shallow clone, and return whether each reported preview was removed."""
    reports = world.report("preview", "prune", cwd=fresh_clone(world), **options).json["previews"]
    return {each["preview"]["name"]: each["preview"]["removed"] for each in reports}
