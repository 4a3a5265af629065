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

_PASS = """echo '{"works": "pass"}' > "$NYL_ATTESTATIONS\""""

MODULE_FILES = {"cloud.sh": _SCRIPT, "main.tf": _MODULE}


def environments(*names: str) -> list[str]:
    """Environments that run the checked-out commit."""
    return [environment(name, unitSelector=_selector(name)) for name in names]


def pipeline(shared: str) -> list[str]:
    """`dev`, a shared environment, and a `prod` that runs the units of `dev` once their tests have passed."""
    promoted = {"source": {"fromPromotion": {"path": "release"}}, "protectedRefs": ["main", "hotfix"]}
    path = {"from": {"environment": "dev"}, "to": {"environment": "prod"}, "evidence": "attested"}
    return [
        *environments(shared, "dev"),
        environment("prod", unitSelector=_selector("dev"), **promoted),
        resource("gitops.nyl/v1", "PromotionPath", "release", path),
    ]


def _selector(name: str) -> dict[str, object]:
    return {"matchLabels": {"in": name}}


def secrets(name: str, *, valid: bool = True) -> dict[str, str]:
    """A resource's credentials. Without valid ones, a Command lacks its secret and OpenTofu's plan fails."""
    prefix = f"NYL_SECRET_{name.upper().replace('-', '_')}"
    if valid:
        return {f"{prefix}_KEY": "valid-key", f"{prefix}_TOKEN": "valid-token"}
    return {f"{prefix}_KEY": "", f"{prefix}_TOKEN": "expired-token"}


def files(source: Source, environments: list[str], style: Style, states: Path) -> dict[str, str]:
    """The declarations and their module. Each resource has its own OpenTofu state in `states`."""
    module = {f"module/{name}": text for name, text in MODULE_FILES.items()}
    declarations = {"environments.yaml": "---\n".join(environments), "units.yaml": _declarations(source, style, states)}
    return {"cloud.sh": _SCRIPT} | module | declarations


def _declarations(source: Source, style: Style, states: Path) -> str:
    documents = []
    for name, unit in source.items():
        kind = style.kind_of(unit)
        settings = [f"v{unit.version}", *(_use(unit, producer, source, style) for producer in unit.uses)]
        spec = _command(unit, settings, style) if kind == COMMAND else _opentofu(name, unit, settings, states)
        spec |= _lifecycle(unit, source, style)
        documents.append(resource("units.gitops.nyl/v1", kind, name, spec, {"in": unit.environment}))
    return "---\n".join(documents)


def _use(consumer: Unit, name: str, source: Source, style: Style) -> object:
    """The name of a producer's resource, as the consumer's spec has it. That of a build is always an output."""
    producer = source[name]
    if style.depends_on and not producer.permanent:
        return producer.resource
    return from_unit(name, "id", _other_environment(consumer, producer))


def _dependency(consumer: Unit, name: str, source: Source) -> object:
    if consumer.attests:
        return {"unit": name, "rerun": True}
    if other := _other_environment(consumer, source[name]):
        return {"unit": name, "environment": other}
    return name


def _other_environment(consumer: Unit, producer: Unit) -> str | None:
    return None if producer.environment == consumer.environment else producer.environment


def _command(unit: Unit, settings: list, style: Style) -> dict[str, object]:
    if unit.attests:
        return {"command": ["sh", "-c", _PASS, *settings], "idempotent": True, "attestations": [{"name": "works"}]}
    if not unit.resource:
        return {"command": ["true", *settings], "forwardOnly": False}
    identity = [COMMAND, unit.resource, unit.owner]
    spec = {
        "command": ["missing-tool" if unit.broken else "sh", "cloud.sh", "apply", *identity, *settings],
        "files": ["cloud.sh"],
        "idempotent": style.idempotent and not unit.one_off,
        "forwardOnly": False,  # so that a rollback runs it; `_lifecycle` overrides this for a migration
        "outputs": _OUTPUTS,
        "env": {"secrets": {"KEY": f"{unit.resource}-key"}},
    }
    if not unit.permanent:
        spec["teardown"] = {"command": ["sh", "cloud.sh", "teardown", *identity], "idempotent": style.idempotent}
    if style.claims and not unit.permanent:
        spec["claims"] = [f"cloud/{unit.resource}"]
    return spec


def _opentofu(name: str, unit: Unit, settings: list, states: Path) -> dict[str, object]:
    return {
        "source": {"path": "module"},
        "backend": {"path": str(states / f"{unit.resource}.tfstate")},
        "variables": {"resource": unit.resource, "owner": unit.owner, "settings": settings},
        "outputs": {"missing": {"type": "string"}} if unit.broken else _OUTPUTS,
        "env": {"values": {"UNIT": name}, "secrets": {"TF_VAR_token": f"{unit.resource}-token"}},
    }


def _lifecycle(unit: Unit, source: Source, style: Style) -> dict[str, object]:
    fields = {
        "dependsOn": (style.depends_on or unit.attests) and [_dependency(unit, name, source) for name in unit.uses],
        "movedFrom": unit.moved_from,
        "deletionPolicy": unit.retain and "Retain",
        "approval": unit.manual and "manual",
        "forwardOnly": unit.forward_only,
    }
    return {name: value for name, value in fields.items() if value}
