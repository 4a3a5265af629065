"""The files of a commit."""

import sys
from pathlib import Path

from tests.scenarios.convergence.history import NOT_IDEMPOTENT, Declarations, Policy, Unit
from tests.support.worlds.declarations import command, environment, from_unit, resource

FILTERS = {"binary": "gzip -n", "text": "base64"}
"""The clean commands of Git filters. As with a locked git-crypt clone, jobs do not have them."""

_SCRIPT = """\
world=${HOME%/*}
resource=$world/cloud/$NYL_ENVIRONMENT/$2
value=$VERSION${REFERENCE:+/$REFERENCE}
read -r fault < "$world/fault"
echo "$2 $1 $value" >> "$world/effects"
if [ "$fault" = "fail $2" ]; then exit 1; fi
if [ "$1" = teardown ]; then rm -f "$resource"; else echo "$value" > "$resource"; fi
if [ "$2" = image ]; then echo "{\\"reference\\": \\"$value\\"}" > "$NYL_OUTPUTS"; fi
if [ "$fault" = "outage-after $2" ]; then mv "$world/origin.git" "$world/offline.git"; fi
"""

_MODULE = """\
terraform {{
  backend "local" {{}}
}}
variable "reference" {{ type = string }}
resource "terraform_data" "task" {{ input = "{version}/${{var.reference}}" }}
resource "terraform_data" "server" {{ triggers_replace = split(".", var.reference)[0] }}
"""

_PROGRAM = """\
import json, os, sys
with open(os.environ["NYL_PLAN"]) as file:
    changes = [each["change"] for each in json.load(file).get("resource_changes", [])]
written = [each["after"] for each in changes if {{"create", "update"}} & set(each["actions"])]
values = [each.get("input") or each.get("triggers_replace") for each in written]
sys.exit({violation})
"""
_VIOLATIONS = {
    "values": 'any(value.split("/")[0] == "{forbidden}" for value in values if value)',
    "deletions": 'any("delete" in each["actions"] for each in changes)',
}
_LABELS = {"tier": "data"}

_PATH = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
_FIXED = {
    "nyl.toml": "",
    ".gitignore": ".nyl/\n",
    "unit.sh": _SCRIPT,
    "environments/dev.yaml": environment("dev", attestations=["qa"]),
    "environments/prod.yaml": environment("prod", source={"fromPromotion": {"path": "release"}}),
    "environments/release.yaml": resource("gitops.nyl/v1", "PromotionPath", "release", _PATH),
}


def files(declarations: Declarations, cloud: Path) -> dict[str, str]:
    """The text of each file. Resources are kept in `cloud`, with one directory for each environment."""
    texts = dict(_FIXED)
    for name, each in declarations.items():
        texts |= _policy_files(name, each) if isinstance(each, Policy) else _unit_files(name, each, cloud)
    return texts


def _unit_files(name: str, unit: Unit, cloud: Path) -> dict[str, str]:
    texts = {f"units/{name}/{unit.names[-1]}.yaml": _tofu(unit, cloud) if name == "db" else _command(name, unit)}
    if unit.filter:
        texts[f"units/{name}/.gitattributes"] = f"*.yaml filter={unit.filter}\n"
    if name == "db":
        texts["modules/db/main.tf"] = _module(unit)
    return texts


def _policy_files(name: str, policy: Policy) -> dict[str, str]:
    """The forbidden number is in the program, so that it matters which commit provides a policy's files."""
    program, violation = f"policies/{name}.py", _VIOLATIONS[name].format(forbidden=policy.forbidden)
    spec: dict[str, object] = {"command": [sys.executable, "-IS", program], "files": [program]}
    if policy.selective:
        spec["unitSelector"] = {"matchLabels": _LABELS}
    return {
        program: _PROGRAM.format(violation=violation),
        f"policies/{name}.yaml": resource("gitops.nyl/v1", "Policy", name, spec),
    }


def _lifecycle(unit: Unit) -> dict[str, object]:
    *former, _ = unit.names
    spec: dict[str, object] = {}
    if former:
        spec["movedFrom"] = former if len(former) > 1 else former[0]
    if unit.retain:
        spec["deletionPolicy"] = "Retain"
    if not unit.enabled:
        spec["enabled"] = False
    return spec


def _command(name: str, unit: Unit) -> str:
    idempotent = name != NOT_IDEMPOTENT
    values: dict[str, object] = {"VERSION": str(unit.version)}
    spec = {"files": ["unit.sh"], "idempotent": idempotent, "forwardOnly": False, "env": {"values": values}}
    spec |= _lifecycle(unit)
    if name == "image":
        values["VERSION"] = f"{unit.generation}.{unit.version}"
        spec["outputs"] = {"reference": {"type": "string"}}
    else:
        spec["teardown"] = {"command": ["sh", "unit.sh", "teardown", name], "idempotent": idempotent}
    if name == "bucket":
        values["REFERENCE"] = from_unit("image", "reference")
    return command(unit.names[-1], ["sh", "unit.sh", "apply", name], **spec)


def _tofu(unit: Unit, cloud: Path) -> str:
    spec = {
        "source": {"path": "modules/db"},
        "backend": {"path": f"{cloud}/{{{{ environment.metadata.name }}}}/db.tfstate"},
        "lockTimeout": "0s",
        "variables": {"reference": from_unit("image", "reference")},
    }
    labels = _LABELS if unit.labeled else None
    return resource("units.gitops.nyl/v1", "OpenTofu", unit.names[-1], spec | _lifecycle(unit), labels)


def _module(unit: Unit) -> str:
    disks = ("disk", "replica") if unit.replica else ("disk",)
    return _MODULE.format(version=unit.version) + "".join(
        f'resource "terraform_data" "{name}" {{ triggers_replace = "{unit.generation}" }}\n' for name in disks
    )
