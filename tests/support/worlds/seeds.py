"""Terraform roots whose programs read a file that the analysis of their module cannot find."""

from tests.support import tools
from tests.support.worlds import terragrunt
from tests.support.worlds.declarations import resource, shell

BACKEND = 'terraform {\n  backend "local" {}\n}\n'
INCLUDE = 'include "root" { path = find_in_parent_folders("root.hcl") }\n'


def project(world):
    """Write `scripts/seed.sh`, which deploys `data/seed.sql`, and a root.hcl without a `source`."""
    tools.tofu()
    root = terragrunt.local_root(world.tmp / "states").rpartition("terraform {")[0]
    world.write("root.hcl", root).write(".gitignore", ".terra*/\n").write("data/seed.sql", "1")
    script = f'cp "$(dirname "$0")/../data/seed.sql" {world.tmp}/deployed'
    return world.environment().write("scripts/seed.sh", shell(script))


def deployed(world):
    return (world.tmp / "deployed").read_text()


def declare(world, name, path, kind="OpenTofu", **spec):
    if spec.get("terragrunt"):
        tools.tool("terragrunt")
    else:
        spec["backend"] = {"path": str(world.tmp / f"{name}.tfstate")}
    document = resource("units.gitops.nyl/v1", kind, name, {"source": {"path": path}, **spec})
    return world.write(f"units/{name}.yaml", document)


def provisioner(command):
    """A resource that runs a command in every apply."""
    block = f'provisioner "local-exec" {{ command = "{command}" }}'
    return f'resource "terraform_data" "seed" {{\ntriggers_replace = timestamp()\n{block}\n}}\n'


def hook(source, script, command="apply"):
    """The configuration of a Terragrunt unit that runs a script after a command."""
    block = f'after_hook "seed" {{\ncommands = ["{command}"]\nexecute = ["sh", "-c", "{script}"]\n}}'
    return f'{INCLUDE}terraform {{\nsource = "{source}"\n{block}\n}}\n'


def stack(world, source, *names):
    """Declare a unit for each block of a stack file, whose `files` has only the stack's directory."""
    world.write("catalog/unit/terragrunt.hcl", f'{INCLUDE}terraform {{ source = "{source}" }}\n')
    template = 'source = "${get_repo_root()}/catalog/unit"'
    blocks = (
        f'unit "{name}" {{\n{template}\npath = "{name}"\nvalues = {{ module = "{name}" }}\n}}\n' for name in names
    )
    world.write("stack/terragrunt.stack.hcl", "".join(blocks))
    spec = {"terragrunt": True, "prepare": "cd stack && terragrunt stack generate", "files": ["stack/**"]}
    for name in names:
        declare(world, name, f"stack/.terragrunt-stack/{name}", **spec)
    return world
