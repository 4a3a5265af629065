"""Keep a preview from importing resources, because its removal would destroy them."""

import re
import shlex
from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import Any

from nyl.core.sentences import CommandLine, Sentence, command
from nyl.core.text import enumerated
from nyl.units.terraform.analysis.configuration import NOT_LITERAL, constant, parse_module
from nyl.units.terraform.analysis.syntax import Expression, HclBlock
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.workdir import Workdir

_MAX_LISTED = 3
_SKIP_IMPORT = (
    "delete the `import` block, or limit it to the environment that owns the resource, such as dev: add "
    '`for_each = toset(var.environment == "dev" ? ["dev"] : [])` to it, declare `variable "environment" {}`, and set '
    "`spec.variables.environment` to `'{{ environment.metadata.name }}'`; the preview then creates a separate "
    "resource, so use `var.environment` in its name"
)


def refuse_imports(workdir: Workdir, plan: Mapping[str, Any]) -> None:
    """Raise TerraformError if a preview's JSON plan imports a resource, or destroys one that it has imported."""
    resources = plan.get("resource_changes", [])
    if importing := [each["address"] for each in resources if "importing" in each["change"]]:
        raise TerraformError(
            f"a preview cannot import {enumerated(importing, _MAX_LISTED)}, because its removal would destroy the "
            f"resource; {_SKIP_IMPORT}"
        )
    deleted = [each for each in resources if "delete" in each["change"]["actions"]]
    blocks = parse_module(workdir.module_texts, workdir.binary.program).of_type("import") if deleted else []
    if imported := [each["address"] for each in deleted if any(was_imported(each, block) for block in blocks)]:
        raise _imported_error(workdir, imported)


def was_imported(resource: Mapping[str, Any], block: HclBlock) -> bool:
    """Return whether an `import` block brought a plan's resource into the state, as nyl 0.3.0 allowed in previews.

    A state does not record imports, so this compares the resource with the block's `to` and `id`.
    """
    target = block.attributes.get("to")
    if target is None or (resource["type"], resource["name"]) not in pairwise(_names(target)):
        return False
    identifier = constant(block.attributes["id"]) if "id" in block.attributes else NOT_LITERAL
    if identifier is NOT_LITERAL:
        return "for_each" not in block.attributes
    return bool(identifier == (resource["change"].get("before") or {}).get("id"))


def _names(address: Expression) -> Iterator[str]:
    """Yield the parts of a resource address, which is a string in the JSON syntax."""
    kind, detail, *operands = address
    if kind in ("name", "literal"):
        yield from re.findall(r"[\w-]+", str(detail))
    for operand in operands:
        yield from _names(operand)


def _imported_error(workdir: Workdir, addresses: list[str]) -> TerraformError:
    unit = workdir.unit
    hold = command("hold", unit.environment, unit=unit.name, reason="import")
    state_rm = CommandLine("exec", (unit.environment,), argument=f"-- state rm {shlex.join(addresses)}")
    return TerraformError(
        Sentence(
            f"the preview would destroy {enumerated(addresses, _MAX_LISTED)}, which an `import` block adopts; ",
            "to keep the resource, run ",
            hold,
            " and ",
            state_rm.with_options(unit=unit.name),
            "; to destroy it, use a commit without the block",
        )
    )
