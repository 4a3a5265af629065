"""Declare OpenTofu root modules that read each other's local states."""

from tests.support.worlds.declarations import resource


def state_path(world, address):
    """The state file of the root `environment/name`."""
    return world.tmp / f"{address.replace('/', '-')}.tfstate"


def remote_state(name, path, *settings):
    """A `terraform_remote_state` block."""
    lines = (f'data "terraform_remote_state" "{name}" {{', 'backend = "local"', f'config = {{ path = "{path}" }}')
    return "\n".join((*lines, *settings, "}\n"))


def write_root(world, address, *reads, value="v1", extra=""):
    """Write a root module whose output joins `value` with the outputs of the roots in `reads`."""
    blocks = "".join(remote_state(f"r{index}", state_path(world, each)) for index, each in enumerate(reads))
    outputs = "".join(f"+${{data.terraform_remote_state.r{index}.outputs.value}}" for index in range(len(reads)))
    backend = f'terraform {{\nbackend "local" {{ path = "{state_path(world, address)}" }}\n}}\n'
    content = f'resource "terraform_data" "this" {{ input = "{value}{outputs}" }}\n'
    output = 'output "value" { value = terraform_data.this.output }\n'
    return world.write(f"{address}/main.tf", backend + blocks + content + output + extra)


def declare_root(world, address, *reads, value="v1", extra="", **spec):
    """Write a root module, and declare it as the unit `environment/name`."""
    environment, name = address.split("/")
    spec = {"source": {"path": address}, **spec}
    document = resource("units.gitops.nyl/v1", "OpenTofu", name, spec, {"environment": environment})
    return write_root(world, address, *reads, value=value, extra=extra).write(f"units/{address}.yaml", document)
