"""Handle the options with which `nyl render`, `nyl diff` and `nyl apply` set the inputs of one Release.

For `--input replicas=5`, `read_overrides` returns `{"replicas": 5}`, which `check_overrides` validates. Other inputs
come from the *bindings* in a DeploymentTarget's `spec.releaseInputs`, and `binding_group` chooses which of them apply.
Without a target, or with `--defaults-only`, `unbound_inputs` uses the defaults instead.
"""

import json
import shlex
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.text import did_you_mean
from nyl.kubernetes.inputs.declarations import describe_input_value, mismatch
from nyl.kubernetes.inputs.parsing import JsonError, read_document, read_json
from nyl.kubernetes.inputs.reading import InputSource
from nyl.kubernetes.inputs.resolution import EffectiveInput
from nyl.kubernetes.model.resources import DeploymentTarget, ReleaseDocument


def read_overrides(flags: Sequence[str], data: bytes | None = None, file: str = "") -> dict[str, Any]:
    """Merge `--input name=json` flags over the `--inputs` file. Raises NYL-INPUT-BINDING and NYL-YAML-INVALID."""
    overrides: dict[str, Any] = {}
    if data is not None:
        value = read_document(data, file)
        if not isinstance(value, Mapping):
            message = (
                f"--inputs {file} must contain a mapping of input names to values, not {describe_input_value(value)}."
            )
            raise NylError(Code.INPUT_BINDING, message, "write `name: value` for each input")
        overrides.update(value)
    problems = Problems()
    for flag in flags:
        try:
            name, value = _parse_flag(flag)
            overrides[name] = value
        except NylError as error:
            problems.add(error)
    problems.raise_any()
    return overrides


def check_overrides(release: ReleaseDocument, overrides: Mapping[str, Any]) -> None:
    """Raise NYL-INPUT-BINDING for unknown inputs and NYL-INPUT-INVALID for invalid values."""
    problems = Problems()
    for name, value in overrides.items():
        declaration = release.inputs.get(name)
        if declaration is None:
            message = (
                f"Cannot override input {name}, which Release {release.name} does not declare at {release.location}."
            )
            fix = did_you_mean(name, release.inputs, f"use a declared input: {', '.join(release.inputs) or 'none'}")
            problems.add(NylError(Code.INPUT_BINDING, message, fix, location=release.location))
            continue
        reason = mismatch(declaration, value)
        if reason is not None:
            message = f"The override of the input {name} {reason}."
            fix = f"correct it, or its declaration at {release.location}; --input takes JSON, so strings are quoted"
            problems.add(NylError(Code.INPUT_INVALID, message, fix, location=release.location))
    problems.raise_any()


def unbound_inputs(release: ReleaseDocument, overrides: Mapping[str, Any]) -> dict[str, EffectiveInput]:
    """Resolve inputs without a target's bindings, from validated overrides and defaults. Raises NYL-INPUT-MISSING."""
    problems = Problems()
    inputs = {}
    for name, declaration in release.inputs.items():
        if name in overrides:
            inputs[name] = EffectiveInput(overrides[name], InputSource.OVERRIDE)
        elif declaration.has_default:
            inputs[name] = EffectiveInput(declaration.default, InputSource.DEFAULT)
        else:
            description = f" ({declaration.description})" if declaration.description else ""
            message = (
                f"{release.location}: the input {name}{description} of {release.name} has no default and no value."
            )
            alternative = "use a target's bindings by passing `--target` without `--defaults-only`"
            fix = f"pass `--input {name}=<json>`, or {alternative}"
            problems.add(NylError(Code.INPUT_MISSING, message, fix, location=release.location))
    problems.raise_any()
    return inputs


def binding_group(
    target: DeploymentTarget, groups: Collection[str], containing: Collection[str], file: str, chosen: str | None = None
) -> str:
    """Return the ApplicationGroup whose bindings apply to the Release in `file`. Bindings are keyed by group.

    `groups` are all groups of the target, and `containing` are those that include the file. `chosen` is the value of
    --application-group. Without it, exactly one group must include the file.

    Raises NYL-INPUT-BINDING if the group is unknown or ambiguous, instead of silently using the inputs' defaults.
    """
    names = ", ".join(sorted(groups)) or "none"
    if chosen is not None:
        if chosen in groups:
            return chosen
        message = f"DeploymentTarget {target.name} does not select ApplicationGroup {chosen}."
        fix = did_you_mean(chosen, groups, f"use one of its groups: {names}")
        raise NylError(Code.INPUT_BINDING, message, fix, location=target.location)
    if len(containing) == 1:
        return next(iter(containing))
    reason = (
        f"belongs to several groups: {', '.join(sorted(containing))}" if containing else "does not belong to any group"
    )
    raise NylError(
        Code.INPUT_BINDING,
        f"Cannot select the bindings of DeploymentTarget {target.name}, because {file} {reason}. Available groups: "
        f"{names}.",
        "pass --application-group <name>, or use only defaults and overrides with --defaults-only",
        location=target.location,
    )


def _parse_flag(flag: str) -> tuple[str, Any]:
    name, equals, text = flag.partition("=")
    if not equals or not name:
        raise NylError(
            Code.INPUT_BINDING, f"--input {flag} is not of the form <name>=<json>.", "write `--input name=1`"
        )
    try:
        return name, read_json(text.encode(errors="surrogateescape"), f"--input {name}")
    except JsonError as error:
        quoted = shlex.quote(f"{name}={json.dumps(text)}")
        message = f"The value of --input {name} is not valid JSON: {error.reason}."
        raise NylError(Code.INPUT_BINDING, message, f"quote string values: --input {quoted}") from None
