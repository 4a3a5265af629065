"""Declare Terragrunt units."""

from tests.support.manual import code_block
from tests.support.worlds.declarations import resource


def dependency(path, *settings, name=None):
    """A `dependency` block."""
    lines = (f'dependency "{name or path.rpartition("/")[2]}" {{', f'config_path = "{path}"', *settings, "}\n")
    return "\n".join(lines)


def environments(world, *names, **spec):
    """Declare environments that select the units of `declare`."""
    for name in names:
        world.environment(name, unitSelector={"matchLabels": {"environment": name}}, **spec)
    return world


def declare(world, address, text=None, **spec):
    """Declare the unit `environment/name`, by default for the directory of that name. `text` is its configuration."""
    environment, name = address.split("/")
    spec = {"source": {"path": address}, "terragrunt": True, **spec}
    if text is not None:
        world.write(f"{spec['source']['path']}/terragrunt.hcl", text)
    document = resource("units.gitops.nyl/v1", "OpenTofu", name, spec, {"environment": environment})
    return world.write(f"units/{address}.yaml", document)


def declare_from_stack(world, name, path=None):
    """Declare the manual's unit for a block of the stack in `live/prod`. Only `app` keeps the dependency."""
    start = "apiVersion: units.gitops.nyl/v1\nkind: OpenTofu\nmetadata: {name: app}"
    text = code_block("docs/guide/terragrunt.md", start)
    if name != "app":
        text = text.partition("  dependsOn")[0].replace("name: app", f"name: {name}")
    return world.write(f"units/{name}.yaml", text.replace("stack/app", f"stack/{path or name}"))


MODULE = """
variable "value" { default = "" }
variable "owner" { default = "" }
resource "terraform_data" "this" { input = "${var.owner}:${var.value}" }
output "value" { value = terraform_data.this.output }
"""


def root(backend, config):
    """The text of a root.hcl that runs `MODULE` from the directory `module`. `config` has the backend's settings."""
    state = (
        f'backend = "{backend}"\ngenerate = {{ path = "backend.tf", if_exists = "overwrite" }}\nconfig = {{ {config} }}'
    )
    module = 'terraform { source = "${get_repo_root()}/module" }'
    return f'remote_state {{\n{state}\n}}\nterraform_binary = "tofu"\n{module}\n'


def local_root(directory):
    """A `root` that keeps the states in a directory."""
    return root("local", f'path = "{directory}/${{path_relative_to_include()}}.tfstate"')


def stack(value, *paths, blocks=""):
    """The configuration of a unit whose value joins its own with those of the dependencies at `paths`."""
    outputs = "".join(f"+${{dependency.{path.rpartition('/')[2]}.outputs.value}}" for path in paths)
    include = 'include "root" { path = find_in_parent_folders("root.hcl") }\n'
    return f'{include}{"".join(map(dependency, paths))}{blocks}\ninputs = {{ value = "{value}{outputs}" }}\n'
