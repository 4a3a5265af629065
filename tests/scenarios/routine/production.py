"""Read production's resources from OpenTofu's states, the scripts' files, the deploy branch and the registry."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import yaml

from tests.scenarios.routine.verdicts import Resource, Resources
from tests.scenarios.team.repository import Repository
from tests.support.servers.image_registry import image_registry
from tests.support.worlds.world import World

_BRANCH = "refs/heads/deploy/prod"
_GENERATED_SUFFIX = re.compile(r"-[0-9bcdfghkmt]{10}$")


def read_production(repository: Repository) -> Resources:
    resources = dict(_published(repository.world))
    for file in (repository.cloud / "prod").iterdir():
        if file.suffix == ".tfstate":
            resources.update(_managed(file))
        elif file.suffix != ".backup":
            resources[file.name] = Resource(file.name, file.read_text())
    return resources


def _managed(state: Path) -> Iterator[tuple[str, Resource]]:
    for block in json.loads(state.read_text())["resources"]:
        if block["mode"] != "managed":
            continue
        for instance in block["instances"]:
            address = ".".join(block[part] for part in ("module", "type", "name") if part in block)
            if "index_key" in instance:
                address += json.dumps([instance["index_key"]])
            attributes = instance["attributes"]
            yield address, Resource(attributes["id"], json.dumps(attributes))


def _published(world: World) -> Iterator[tuple[str, Resource]]:
    if _BRANCH not in world.refs():
        return
    for path in world.git("ls-tree", "-r", "--name-only", _BRANCH, cwd=world.origin).splitlines():
        if not path.endswith(".yaml"):
            continue
        text = world.git("show", f"{_BRANCH}:{path}", cwd=world.origin)
        manifest = yaml.safe_load(text)
        name = _GENERATED_SUFFIX.sub("", manifest["metadata"]["name"])
        if namespace := manifest["metadata"].get("namespace"):
            name = f"{namespace}/{name}"
        address = f"{manifest['kind']} {name}"
        yield address, Resource(address, text)
        for image, digest in re.findall(r"/([\w-]+)@(sha256:\w+)", text):
            content = b"".join(image_registry().files(image, digest).values())
            yield f"image {image}", Resource(image, content.decode())
