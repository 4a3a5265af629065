"""A project in which `app` decrypts its own SOPS file, and writes its version and password to a file."""

import json

from tests.support.tools import tool
from tests.support.worlds.declarations import resource
from tests.support.worlds.sops import encrypt, set_secret
from tests.support.worlds.stacks import tfstate

FILE = "app/secrets.yaml"
OLD, NEW = "old-hunter2", "new-hunter3"
DISK = 'resource "terraform_data" "disk" {}\n'
_MODULE = """\
terraform {
  backend "local" {}
}
variable "password" { default = null }
resource "terraform_data" "app" {
  triggers_replace = [%(version)s, %(password)s]
  provisioner "local-exec" {
    command     = %(command)s
    environment = { PASSWORD = sensitive(%(given)s) }
  }
}
"""
_TERRAGRUNT = """\
remote_state {
  backend = "local"
  config  = { path = %s }
}
inputs = { password = yamldecode(sops_decrypt_file("secrets.yaml")).password }
"""


def add_secret(world):
    encrypt(world, FILE, f"password: {OLD}\ntoken: first\n")
    return world


def rotate(world, key="password", value=NEW):
    set_secret(world, FILE, key, value)
    return world


def _decrypted(world, path):
    return f"""$(SOPS_AGE_KEY_FILE={world.tmp}/age.key {tool("sops")} -d --extract '["password"]' {path})"""


def script(world, version, **spec):
    body = f'echo "{version} {_decrypted(world, FILE)}" > {world.tmp}/live-$NYL_ENVIRONMENT'
    return world.unit("app", script=body, **{"files": ["scripts/app.sh", FILE], "idempotent": True} | spec)


def module(world, version, extra="", environment="dev", **spec):
    """Declare `app` as an OpenTofu unit, whose provisioner runs sops."""
    command = f'echo "{version} {_decrypted(world, "secrets.yaml")}" > {world.tmp}/live-{environment}'
    _write_module(world, version, command, extra, password='filesha256("secrets.yaml")', given='""')
    spec |= {"source": {"path": "app"}, "backend": {"path": str(tfstate(world, "app"))}}
    return world.write("units/app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec))


def terragrunt(world, version, extra=""):
    """Declare `app` as a Terragrunt unit, which calls `sops_decrypt_file`."""
    tool("terragrunt")
    command = f'echo "{version} $PASSWORD" > {world.tmp}/live-dev'
    _write_module(world, version, command, extra, password="sha256(var.password)", given="var.password")
    spec = {"source": {"path": "app"}, "terragrunt": True, "env": {"passthrough": ["SOPS_AGE_KEY_FILE"]}}
    world.write("app/terragrunt.hcl", _TERRAGRUNT % json.dumps(str(tfstate(world, "app"))))
    return world.write("units/app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec))


def _write_module(world, version, command, extra, **expressions):
    tool("tofu")
    fields = {"version": json.dumps(version), "command": json.dumps(command), **expressions}
    world.write("app/main.tf", _MODULE % fields + extra)


def live(world, environment="dev"):
    """Return the deployed version and password."""
    return tuple((world.tmp / f"live-{environment}").read_text().split())
