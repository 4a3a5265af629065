"""Name the changes for which a unit ran, without any value.

A decision knows only that the execution key of `api` differs from its receipt's. `with_changes` adds the difference:

    Trigger(RunCause.INPUTS, ("~spec.env.values.IMAGE", "+app/search.py"))

A run that dies stores no decisions, so `interrupted_trigger` derives what it can from the unit's start record.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from nyl.core import pointers
from nyl.core.sentences import Phrase, parts_of
from nyl.engine.model.references import is_reference
from nyl.engine.model.results import Explanation
from nyl.engine.model.run_causes import RunCause, Trigger
from nyl.engine.model.traits import traits_of
from nyl.engine.rules.keys.execution_key import dependency_keys
from nyl.state.model.documents import ConditionState, Data, DesiredUnit, ObservedUnit

_CAUSES_WITH_CHANGES = (RunCause.INPUTS, RunCause.RETRY, RunCause.UNCERTAIN)


def interrupted_trigger(started: DesiredUnit, before: ObservedUnit | None) -> Trigger | None:
    """Return why a dead run started a unit, whose observed document was `before`, or None if that is unknown.

    With the receipt's key, the unit may have run for drift, a secret or --reapply, and nothing shows for which.
    """
    if started.deletion is not None:
        return Trigger(RunCause.TEARDOWN)
    if before is not None and before.condition is not None:
        return Trigger(RunCause.RETRY if before.condition.state is ConditionState.FAILED else RunCause.UNCERTAIN)
    if before is None or before.receipt is None:
        return Trigger(RunCause.FIRST_DEPLOYMENT)
    return Trigger(RunCause.INPUTS) if started.execution_key != before.receipt.execution_key else None


def with_changes(
    trigger: Trigger, changes: Explanation | None, started: DesiredUnit, deployed: DesiredUnit | None
) -> Trigger:
    """Add the `changes` since the last success, whose document is `deployed`."""
    if changes is None or trigger.cause not in _CAUSES_WITH_CHANGES:
        return trigger
    declarations = [started.spec, deployed.spec] if deployed else [started.spec]
    fields = (_field_name(field, declarations) for field in changes.fields)
    names = tuple(dict.fromkeys((*fields, *map(_file_name, changes.files))))
    # The other inputs usually change because of a field or a file, so they count only if there is none.
    if names or deployed is None or trigger.cause is not RunCause.INPUTS:
        return Trigger(trigger.cause, names)
    return _other_input(deployed, started) or trigger


def _field_name(change: str, declarations: Sequence[Data]) -> str:
    """Turn `+/variables/size` into `+spec.variables.size`, but omit the keys inside a reference's value.

    Suppose that `spec.variables.users` refers to an output, which is a map. Its keys are data, and can be secrets that
    only another job knows. A new key is therefore named `~spec.variables.users`.
    """
    sign, pointer = change[0], change[1:]
    for parent in pointers.with_parents(pointer)[:-1]:
        if any(_has_reference(spec, parent) for spec in declarations):
            return "~" + pointers.field_path(parent, "spec")
    return sign + pointers.field_path(pointer, "spec")


def _has_reference(spec: Data, pointer: str) -> bool:
    with suppress(KeyError):
        return is_reference(pointers.get(spec, pointer))
    return False


def _file_name(change: str) -> str:
    """Return `~main.tf` for `~main.tf (of /source)`."""
    part = next(parts_of(change))
    return str(part.for_people if isinstance(part, Phrase) else part)


def _other_input(before: DesiredUnit, after: DesiredUnit) -> Trigger | None:
    old_keys, new_keys = (dependency_keys(each.resolved_spec) for each in (before, after))
    # The execution key has the dependencies' keys without their names, so a renamed dependency is no change.
    if sorted(old_keys.values()) != sorted(new_keys.values()):
        return Trigger(RunCause.DEPENDENCY, tuple(_differences(old_keys, new_keys)))
    old_variables, new_variables = (dict.fromkeys(each.inputs.variables) for each in (before, after))
    if variables := tuple(_differences(old_variables, new_variables)):
        return Trigger(RunCause.VARIABLE, variables)
    if before.inputs.fingerprint == after.inputs.fingerprint:
        return None
    # A Kubernetes tree has no `fingerprint` command. Its driver computes one from the target's source files.
    return Trigger(RunCause.MANIFESTS if traits_of(after.unit).publishes_manifests else RunCause.FINGERPRINT)


def _differences[Name](before: Mapping[Name, object], after: Mapping[Name, object]) -> Iterator[str]:
    for name in sorted({*before, *after}, key=str):
        if name not in before:
            yield f"+{name}"
        elif name not in after:
            yield f"-{name}"
        elif before[name] != after[name]:
            yield f"~{name}"
