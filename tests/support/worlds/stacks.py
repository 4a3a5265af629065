"""OpenTofu stacks with local state, for tests of ownership and refactoring."""

import json

from tests.support import tools
from tests.support.worlds.declarations import resource


def module(world, name, count=1, backend="local"):
    text = (
        f'terraform {{\n  backend "{backend}" {{}}\n}}\nresource "terraform_data" "{name}" {{\n  count = {count}\n}}\n'
    )
    return world.write(f"stacks/{name}/main.tf", text)


def database(world, url, size):
    """Write a module with one object on a `slow_api`, or with none if `size` is None."""
    tools.providers()
    text = f"""
terraform {{
  backend "local" {{}}
}}
provider "restapi" {{
  uri                  = "{url}"
  write_returns_object = true
}}
resource "restapi_object" "db" {{
  count = {int(size is not None)}
  path  = "/objects"
  data  = jsonencode({{ size = "{size}" }})

  ignore_changes_to = ["id", "restorable"]
}}
"""
    return world.write("stacks/a/main.tf", text)


def tfstate(world, name):
    return world.tmp / f"{name}.tfstate"


def stack(world, name, source="a", state="a", environment="dev", kind="OpenTofu", **spec):
    spec = {"source": {"path": f"stacks/{source}"}, "backend": {"path": str(tfstate(world, state))}} | spec
    return world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", kind, name, spec, {"env": environment}))


def environments(world):
    for name in ("dev", "prod"):
        world.environment(name, unitSelector={"matchLabels": {"env": name}})
    return world


def resource_ids(world, state="a"):
    file = tfstate(world, state)
    resources = json.loads(file.read_text())["resources"] if file.exists() else []
    return {instance["attributes"]["id"] for found in resources for instance in found["instances"]}
