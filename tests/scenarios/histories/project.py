"""The files of a commit. Commands and OpenTofu manage their resources with the same script."""

from pathlib import Path

from tests.scenarios.histories.changes import COMMAND, Source, Style, Unit
from tests.support.worlds.declarations import environment, from_unit, resource

ENVIRONMENTS = ("dev", "core")

_SCRIPT = """\
world=${HOME%/*} unit=${NYL_UNIT:-$UNIT} action=$1 kind=$2 resource=$3 owner=$4
shift 4
file=$world/cloud/$resource
log() { echo "$1 $action $unit $kind $resource $owner $2" >> "$world/events"; }
read -r fault < "$world/fault"

log start
if [ "$fault" = "before $unit" ]; then exit 1; fi
if [ "$action" = teardown ]; then
  rm -f "$file"
else
  if [ -f "$file" ] && read -r existing _ < "$file" && [ "$existing" != "$owner" ]; then exit 1; fi
  echo "$owner $kind $*" > "$file"
  echo "{\\"id\\": \\"$resource\\"}" > "${NYL_OUTPUTS:-/dev/null}"
fi
log effect "$*"
if [ "$fault" = "after $unit" ]; then exit 1; fi
log finish
"""

# OpenTofu skips the destroy provisioner of a resource whose creation failed, so each provisioner has its own resource.
# If either of them fails, the apply or destroy stops halfway.
_MODULE = """\
terraform {
  backend "local" {}
}
variable "resource" { type = string }
variable "owner" { type = string }
variable "settings" { type = list(string) }
variable "token" {
  sensitive = true
  validation {
    condition     = var.token != "expired-token"
    error_message = "The token has expired."
  }
}
resource "terraform_data" "resource" {
  input = "OpenTofu ${var.resource} ${var.owner}"
  provisioner "local-exec" {
    when    = destroy
    command = "sh cloud.sh teardown ${self.input}"
  }
}
resource "terraform_data" "settings" {
  triggers_replace = join(" ", concat([terraform_data.resource.input], var.settings))
  provisioner "local-exec" {
    command = "sh cloud.sh apply ${self.triggers_replace}"
  }
}
output "id" { value = var.resource }
"""

_OUTPUTS = {"id": {"type": "string"}}

MODULE_FILES = {"cloud.sh": _SCRIPT, "main.tf": _MODULE}

_FIXED_FILES = {"cloud.sh": _SCRIPT} | {
    f"environments/{name}.yaml": environment(name, unitSelector={"matchLabels": {"in": name}}) for name in ENVIRONMENTS
}


def secrets(name: str, *, valid: bool = True) -> dict[str, str]:
    """A resource's credentials. Without valid ones, a Command lacks its secret and OpenTofu's plan fails."""
    prefix = f"NYL_SECRET_{name.upper()}"
    if valid:
        return {f"{prefix}_KEY": "valid-key", f"{prefix}_TOKEN": "valid-token"}
    return {f"{prefix}_KEY": "", f"{prefix}_TOKEN": "expired-token"}


def files(source: Source, style: Style, states: Path) -> dict[str, str]:
    """The declarations and their module. Each resource has its own OpenTofu state in `states`."""
    module = {f"module/{name}": text for name, text in MODULE_FILES.items()}
    return _FIXED_FILES | module | {"units.yaml": _declarations(source, style, states)}


def _declarations(source: Source, style: Style, states: Path) -> str:
    documents = []
    for name, unit in source.items():
        kind = style.kind_of(unit)
        uses = [source[each].resource if style.depends_on else from_unit(each, "id") for each in unit.uses]
        settings = [f"v{unit.version}", *uses]
        spec = _command(unit, settings, style) if kind == COMMAND else _opentofu(name, unit, settings, states)
        spec |= _lifecycle(unit, style)
        documents.append(resource("units.gitops.nyl/v1", kind, name, spec, {"in": unit.environment}))
    return "---\n".join(documents)


def _command(unit: Unit, settings: list, style: Style) -> dict[str, object]:
    if not unit.resource:
        return {"command": ["true", *settings]}
    identity = [COMMAND, unit.resource, unit.owner]
    return {
        "command": ["missing-tool" if unit.broken else "sh", "cloud.sh", "apply", *identity, *settings],
        "teardown": {"command": ["sh", "cloud.sh", "teardown", *identity], "idempotent": style.idempotent},
        "files": ["cloud.sh"],
        "idempotent": style.idempotent,
        "outputs": _OUTPUTS,
        "env": {"secrets": {"KEY": f"{unit.resource}-key"}},
    }


def _opentofu(name: str, unit: Unit, settings: list, states: Path) -> dict[str, object]:
    return {
        "source": {"path": "module"},
        "backend": {"path": str(states / f"{unit.resource}.tfstate")},
        "variables": {"resource": unit.resource, "owner": unit.owner, "settings": settings},
        "outputs": {"missing": {"type": "string"}} if unit.broken else _OUTPUTS,
        "env": {"values": {"UNIT": name}, "secrets": {"TF_VAR_token": f"{unit.resource}-token"}},
    }


def _lifecycle(unit: Unit, style: Style) -> dict[str, object]:
    fields = {
        "dependsOn": style.depends_on and list(unit.uses),
        "movedFrom": unit.moved_from,
        "deletionPolicy": unit.retain and "Retain",
        "approval": unit.manual and "manual",
        "forwardOnly": unit.forward_only,
    }
    return {name: value for name, value in fields.items() if value}
