"""Mask the secrets in a driver's outcome, before nyl prints or stores it.

With the secret `alice`:

| Function | Applies to | Example of a result |
| --- | --- | --- |
| `masked` | The messages of every outcome | `user *** does not exist` |
| `public_plan` | A plan's addresses, paths, attributes and outputs | `db["***"]` |
| `public_drift` | The description of a Terraform unit's drift | `db["***"] has changed` |

The job that applies a plan compares it with the approved one, and both are masked. If `bob` is a secret too, deleting
`db["alice"]` and deleting `db["bob"]` look the same. To tell them apart, a masked change has the whole plan's digest in
`ResourceChange.plan`, and a masked attribute gets that digest as its value.

The functions convert a driver's values, as in `bool(change.routine)`, because a driver may return any type.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import fields
from typing import Any, cast

from nyl.core.masking import MASK, Masker, RunnerValues, is_ambiguous, mask_address
from nyl.core.structs import replace
from nyl.project.units import TERRAFORM_KINDS
from nyl.units.context import UnitContext
from nyl.units.driver import ResolvedUnit
from nyl.units.outcomes import (
    AwaitingApproval,
    ChangedFile,
    Failed,
    NativeCommand,
    NotApplied,
    OutputLoss,
    Planned,
    PlanOutcome,
    PlanSection,
    Removed,
    ResourceAction,
    ResourceChange,
    SectionKind,
    Succeeded,
    Uncertain,
    Unknown,
    Verified,
    Volume,
    Waiting,
)
from nyl.units.output_files import to_plain_data

_INSTANCE_KEY = re.compile(r'\["(?:[^"\\]|\\.)*"\]')
"""The `for_each` key in a Terraform address, such as `["alice"]`."""
_OUTCOMES = (
    *(Succeeded, Failed, Uncertain, AwaitingApproval, Planned, Removed, Waiting),
    *(Verified, NotApplied, Unknown, NativeCommand),
)
_EXACT_FIELDS = frozenset(
    {"outputs", "artifacts", "attestations", "progress"}  # Stored, and rejected if they contain a secret.
    | {"argv", "variables", "cwd", "keeps", "document", "state_version"}  # Never shown.
)
"""The fields of `_OUTCOMES` that `masked` skips because nyl uses their exact values."""
_SAFE_FIELDS = frozenset({"digest", "category", "resources", "values", "sections", "output_losses"})
"""`masked` also skips these: `digest` and `category` have a fixed format, and `public_plan` has masked the others."""


def masked[OutcomeT](outcome: OutcomeT, masker: Masker) -> OutcomeT:
    """Return a copy of an outcome with its secrets masked.

    Every field is masked unless it is in `_EXACT_FIELDS` or `_SAFE_FIELDS`, so that a new field is safe by default.
    If a driver has subclassed an outcome, the copy has nyl's own class, because the subclass could expose secrets.
    """
    outcome_type: Any = next((base for base in _OUTCOMES if isinstance(outcome, base)), None)
    if outcome_type is None:
        return outcome
    values = {field.name: getattr(outcome, field.name) for field in fields(outcome_type)}
    for field in fields(outcome_type):
        value = values[field.name]
        if value is None and field.name in ("message", "reason"):
            values[field.name] = "the driver reported no reason"
        elif field.type is bool:
            values[field.name] = bool(value)
        elif field.name not in _EXACT_FIELDS | _SAFE_FIELDS:
            is_text = field.type in (str, str | None) and value is not None
            values[field.name] = _mask_texts(writable(value) if is_text else value, masker)
    return cast(OutcomeT, outcome_type(**values))


def public_plan(
    unit: ResolvedUnit, plan: PlanOutcome, masker: Masker, runner_values: RunnerValues | None
) -> PlanOutcome:
    """Mask a plan's addresses and paths, and drop undeclared and secret outputs. Raises if any is malformed.

    `plan.resources` has the action on each resource, and `plan.values` has the attributes that each action sets.
    `runner_values` are values from the runner's environment, such as those of `TF_VAR_*`, that are masked in addresses.
    """
    if isinstance(plan, Failed):
        return plan

    def public_address(address: object) -> str:
        # In a Terraform address, only a quoted key, as in `db["alice"]`, can come from a variable. An address without
        # one is written in the module's source, so the runner's values are not masked in it.
        is_literal = unit.kind in TERRAFORM_KINDS and '"' not in str(address)
        return mask_address(writable(address), masker, None if is_literal else runner_values)

    sections = (_public_section(each, masker) for each in plan.sections)
    losses = (OutputLoss(masker.mask(writable(each.name)), bool(each.is_whole)) for each in plan.output_losses)
    plan = replace(plan, sections=tuple(sections), output_losses=tuple(losses))
    if plan.resources is not None:
        resources = (_public_change(each, public_address, masker, plan.digest) for each in plan.resources)
        plan = replace(plan, resources=tuple(resources))
    if plan.values is not None:
        # The CI job that applies a plan compares these values with those of the job that planned, so both must mask
        # them alike. Leave out the masks that tools requested with `::add-mask::`, which depend on the units that ran.
        stable_masker = masker.without_requests()
        values = {
            public_address(address): _public_attributes(attributes, stable_masker, plan.digest)
            for address, attributes in plan.values.items()
        }
        plan = replace(plan, values=values)
    if plan.outputs is None:
        return plan
    return replace(plan, outputs=_public_outputs(unit, plan.outputs, masker))


def public_drift(drift: str, context: UnitContext) -> str:
    """Mask the runner's values in the keys of Terraform addresses, as `public_plan` does, because drift is stored."""
    runner_values = context.runner_values
    if runner_values is None:
        return drift
    # Mask the unit's secrets first. One that contains a runner's value would not be recognized afterwards.
    return _INSTANCE_KEY.sub(lambda key: runner_values.mask(key[0]), context.masker.mask(writable(drift)))


def writable(value: object) -> str:
    """Convert a value to text that encodes as UTF-8. File names may contain surrogate escapes."""
    return str(value).encode(errors="backslashreplace").decode()


def _public_section(section: PlanSection, masker: Masker) -> PlanSection:
    return PlanSection(SectionKind(section.kind), int(section.lines), _public_file(section.file, masker))


def _public_file(file: ChangedFile | None, masker: Masker) -> ChangedFile | None:
    return ChangedFile(masker.mask(writable(file.path)), ResourceAction(file.action)) if file else None


def _public_change(
    change: ResourceChange, public_address: Callable[[object], str], masker: Masker, plan_digest: str
) -> ResourceChange:
    return ResourceChange(
        address=public_address(change.address),
        action=ResourceAction(change.action),
        routine=bool(change.routine),
        leftover=bool(change.leftover),
        volume=None if change.volume is None else _public_volume(change.volume, public_address),
        plan=plan_digest if is_ambiguous(writable(change.address), masker) else "",
        is_kept=bool(change.is_kept),
    )


def _public_volume(volume: Volume, public_address: Callable[[object], str]) -> Volume:
    return Volume(
        resource=writable(volume.resource),
        name=public_address(volume.name),
        namespace=public_address(volume.namespace),
        is_protected=bool(volume.is_protected),
        is_unknown_kind=bool(volume.is_unknown_kind),
    )


def _public_outputs(unit: ResolvedUnit, outputs: Mapping[str, Any], masker: Masker) -> dict[str, Any]:
    public_names = {name for name, declared in unit.outputs.items() if not declared.sensitive}
    plain = to_plain_data({name: value for name, value in outputs.items() if name in public_names})
    return {name: value for name, value in plain.items() if not masker.reveals({name: value})}


def _public_attributes(attributes: Mapping[str, str], masker: Masker, plan_digest: str) -> dict[str, str]:
    public = {}
    for pointer, value in attributes.items():
        name = masker.mask(writable(pointer))
        text = masker.mask(writable(value))
        public[name] = plan_digest if MASK in name or MASK in text else text
    return public


def _mask_texts(value: object, masker: Masker) -> object:
    if isinstance(value, Mapping):
        return {_mask_texts(key, masker): _mask_texts(item, masker) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return tuple(_mask_texts(item, masker) for item in value)
    return None if value is None else masker.mask(writable(value))
