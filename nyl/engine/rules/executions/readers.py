"""Decide whether the execution of a unit gives work to the readers of its Terraform state.

Suppose that `roles` reads the endpoint of `db` and creates a role there. It has to run if the endpoint changes, and
also if the server is replaced under the same name. A replacement concerns the readers of `roles` too, because `roles`
may only pass the endpoint on.

Receipts store neither resources nor sensitive outputs, so the driver compares the state before and after an apply.
That is enough only if the state is still the one that the last receipt left. That is in doubt after a failure, a
repair or drift, with --reapply, or if another tool has written the state. The readers then run as after a replacement.
"""

from collections.abc import Iterable

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.engine.rules.executions.decision import Decision
from nyl.engine.rules.executions.exec_repairs import repair_of
from nyl.engine.rules.keys.dependency_runs import outputs_run
from nyl.engine.rules.keys.execution_key import rerun_dependencies
from nyl.engine.rules.resources.attempts import has_attempt
from nyl.project.units import RenderedUnit, UnitAddress
from nyl.state.model.documents import DesiredUnit, ObservedUnit, Receipt
from nyl.units.outcomes import Succeeded


def read_producers(unit: RenderedUnit, environment: str) -> list[UnitAddress]:
    """Return the producers whose states a unit may read.

    Terragrunt's dependencies have `rerun: true`, as do the remote states that nyl cannot match with a unit.
    """
    written = (address.seen_from(environment) for address in rerun_dependencies(unit.spec))
    return [*unit.followed, *written]


def is_recorded_state(
    version: str, decision: Decision, recorded: DesiredUnit | None, observed: ObservedUnit | None
) -> bool:
    """Return whether a version of a unit's Terraform state is the one that its last receipt left.

    `version` comes from the driver's outcome. The documents are those from before the execution.
    """
    if observed is None or observed.receipt is None:
        return False
    # A failed apply or a manual change may have replaced a resource or changed an output, even if it was reverted.
    if observed.condition or has_attempt(recorded, observed) or repair_of(observed):
        return False
    if decision.drifted or decision.restores:
        return False
    return bool(version) and version in observed.claims.values()


def new_replacement(reader: Receipt, producers: Iterable[Receipt]) -> Instant | None:
    """Return the time of the producers' last replacement, unless the reader's receipt has already passed it on."""
    latest = max((each.replaced_at for each in producers if each.replaced_at), default=None)
    if latest and reader.replaced_at and latest <= reader.replaced_at:
        return None
    return latest


def reads_new_removal(reader: Receipt, producers: Iterable[Receipt]) -> bool:
    """Return whether a producer removed an output since the reader ran, which may now output a `try()` fallback."""
    removals = (each.outputs_changed_at or each.finished_at for each in producers if each.removed_output)
    return any(removed_at > reader.started_at for removed_at in removals)


def with_state_changes(
    receipt: Receipt,
    outcome: Succeeded,
    decision: Decision,
    recorded: DesiredUnit | None,
    observed: ObservedUnit | None,
    producers: Iterable[Receipt],
) -> Receipt:
    """Record in a Terraform unit's new receipt when its outputs last changed, and when a resource was last replaced.

    `recorded` and `observed` are the documents from before the execution. `producers` are the `read_producers`.
    """
    producers = tuple(producers)
    before = observed.receipt if observed else None
    reads_removal = before is not None and reads_new_removal(before, producers)
    receipt = replace(receipt, removed_output=outcome.removes_output or reads_removal)
    if before is None or not is_recorded_state(outcome.same_resources_as, decision, recorded, observed):
        return replace(receipt, replaced_at=receipt.finished_at)
    if replaced_at := new_replacement(before, producers):
        return replace(receipt, replaced_at=replaced_at)
    if not outcome.same_outputs_as:
        return replace(receipt, replaced_at=before.replaced_at)
    return replace(
        receipt,
        outputs_run=outputs_run(before),
        outputs_changed_at=before.outputs_changed_at or before.finished_at,
        replaced_at=before.replaced_at,
        removed_output=before.removed_output,
    )
