"""Check a root module's `variable` and `output` blocks against the unit's spec.

For example, `check_declarations` fails a unit whose `spec.outputs` has `url`, if the module has no such output.

The JSON plan has these declarations, but `show -json` is slow, because it starts every provider. An operation that does
not need that plan for a change digest therefore tries `parsed_declarations` first, and then `cached_declarations`. The
cache has the result of an earlier `show -json` for the same files of the root module.
"""

import hashlib
import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.units.commands.steps import replace_private_json
from nyl.units.outcomes import FailureCategory
from nyl.units.terraform.analysis.configuration import parse_module
from nyl.units.terraform.binary import is_script
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.tool_version import check_version, release
from nyl.units.terraform.workdir import Workdir


class ModuleDeclarations(Struct, frozen=True):
    """A root module's declarations."""

    outputs: Mapping[str, bool]
    """Whether each output is sensitive."""
    variables: frozenset[str]
    version: str
    """The tool's version."""


def check_declarations(module: ModuleDeclarations, workdir: Workdir) -> None:
    """Raise TerraformError if the version or outputs do not match the unit, and warn of ignored variables."""
    unit = workdir.unit
    check_version(workdir.binary, module.version, unit)
    undeclared = sorted(set(unit.spec.get("variables", {})) - module.variables)
    if undeclared:
        workdir.context.warn(
            f"spec.variables sets variables that the module does not declare: {', '.join(undeclared)}.",
            "check their spelling, declare them in the module, or remove them from spec.variables",
        )
    warn_withheld(workdir, module.variables)
    missing = sorted(set(unit.outputs) - set(module.outputs))
    if missing:
        raise TerraformError(
            f"the module has no output {', '.join(missing)}; add it to the module, or remove it from `spec.outputs`",
            FailureCategory.OUTPUTS,
        )
    check_sensitive(module.outputs, workdir)


def warn_withheld(workdir: Workdir, variables: Iterable[str]) -> None:
    """Warn about module variables whose TF_VAR_ value is set on the runner but not passed to the unit."""
    not_in_spec = {f"TF_VAR_{name}" for name in variables if name not in workdir.unit.spec.get("variables", {})}
    for name in sorted(not_in_spec & workdir.context.withheld):
        workdir.context.warn(
            f"The environment variable {name} is set, but is not passed to {workdir.binary.program}.",
            f"set the value in spec.variables, or add {name} to spec.env.passthrough",
        )


def check_sensitive(sensitive: Mapping[str, bool], workdir: Workdir) -> None:
    """Raise TerraformError if the unit would record an output that the tool marks as sensitive."""
    unit = workdir.unit
    program = workdir.binary.program
    exposed = sorted(name for name, output in unit.outputs.items() if sensitive.get(name) and not output.sensitive)
    if exposed:
        raise TerraformError(
            f"{program} marks output {', '.join(exposed)} as sensitive; declare it with `sensitive: true` in "
            "`spec.outputs`",
            FailureCategory.OUTPUTS,
        )


def parsed_declarations(workdir: Workdir) -> ModuleDeclarations | None:
    """Return the declarations in the module's files, or None if only the tool can determine them.

    Raises TerraformError if they do not match the unit.
    """
    # A version manager's shim, a wrapper script or a server may run another version of the tool.
    if not workdir.binary.is_direct or workdir.backend.is_hosted:
        return None
    # OpenTofu before 1.8 ignores .tofu files, as Terraform does.
    dialect = workdir.binary.program if release(workdir.version) >= (1, 8) else "terraform"
    module = parse_module(workdir.module_texts, dialect)
    outputs = {name: output.settings.get("sensitive", False) for name, output in module.outputs.items()}
    is_literal = all(isinstance(sensitive, bool) for sensitive in outputs.values())
    missing_outputs = workdir.unit.outputs.keys() - outputs.keys()
    if module.syntax_errors or not is_literal or missing_outputs:  # Only the tool can confirm a missing output.
        return None
    declarations = ModuleDeclarations(outputs, frozenset(module.variables), workdir.version)
    check_declarations(declarations, workdir)
    return declarations


def cached_declarations(workdir: Workdir) -> ModuleDeclarations | None:
    """Return the cached declarations, if any. Raises TerraformError if they do not match the unit.

    The cache is not used with a wrapper script, which may run a different tool each time.
    """
    version = None if is_script(workdir.binary.path) else workdir.init_version
    module = None if version is None else _read_cached(workdir, version)
    if module is not None:
        check_declarations(module, workdir)
    return module


def cache_declarations(workdir: Workdir, module: ModuleDeclarations) -> None:
    """Cache the declarations, unless the tool is a wrapper script. Write errors are ignored."""
    if is_script(workdir.binary.path):
        return
    with suppress(OSError):
        entry = {"outputs": dict(module.outputs), "variables": sorted(module.variables)}
        replace_private_json(_cache_file(workdir, module.version), entry, workdir.context.temporary.name)


def _read_cached(workdir: Workdir, version: str) -> ModuleDeclarations | None:
    with suppress(OSError, ValueError, KeyError, TypeError, AttributeError):
        entry = json.loads(_cache_file(workdir, version).read_bytes())
        outputs = {str(name): bool(sensitive) for name, sensitive in entry["outputs"].items()}
        return ModuleDeclarations(outputs, frozenset(entry["variables"]), version)
    return None


def _cache_file(workdir: Workdir, version: str) -> Path:
    files = {name: hashlib.sha256(text).hexdigest() for name, text in workdir.module_texts.items()}
    key = digest([workdir.binary.program, version, files])
    return workdir.context.cache / "terraform" / "modules" / f"{key.rpartition(':')[2]}.json"
