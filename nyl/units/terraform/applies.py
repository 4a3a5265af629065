"""Apply a saved Terraform or OpenTofu plan, and decide whether a failed apply can be retried.

`run_apply` runs the tool, and collects what it reports in `ApplyMessages`. A teardown calls it directly.
An execution calls it through `apply_and_claim`, which also records the new state's `lineage` (its ID) and `serial`
(its version) in the unit's claim. If nyl can predict both, it does not read the new state.

Two failures need a person, so nyl does not retry them:

* The backend rejected the new state, and nyl has not managed to push it either. nyl backs up the copy that the tool
  left in the temporary checkout. Without that state, a retry would create the new resources again.
* An `action` block did not finish after its resource changed. No later plan would invoke it.
"""

import json
import re
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from msgspec import Struct

from nyl.core.text import abridged, enumerated
from nyl.core.tool_result import ToolResult
from nyl.units.context import UnitContext
from nyl.units.outcomes import FailureCategory, ResourceChange
from nyl.units.terraform import rejected_state
from nyl.units.terraform.actions import skipped_by_retry
from nyl.units.terraform.apply_output import ApplyMessages
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.failures import command_error
from nyl.units.terraform.foreign_outputs import mask_foreign_outputs
from nyl.units.terraform.held_output import HeldOutput
from nyl.units.terraform.lost_outputs import output_losses, stops_readers
from nyl.units.terraform.options import lock_options
from nyl.units.terraform.ownership import claim_new_state
from nyl.units.terraform.plans import SavedPlan, with_document
from nyl.units.terraform.remote_states import in_state
from nyl.units.terraform.replacements import keeps_resources, routine_types, with_routine
from nyl.units.terraform.saved_plans import PriorState, outputs_of
from nyl.units.terraform.sensitive import may_generate_sensitive_values
from nyl.units.terraform.tool_version import release
from nyl.units.terraform.variable_support import may_hold_ephemeral_variables
from nyl.units.terraform.workdir import Workdir

_ACTION_COUNT = re.compile(rb"^Plan: .* Actions: \d+ to invoke", re.MULTILINE)
"""Matches the summary of a plan that invokes `action` blocks."""
_MAX_SUMMARY_CHARACTERS = 300
_INTERMEDIATE_STATE_SECONDS = 20
"""An apply that takes longer also saves intermediate states, and each raises the serial."""


class Applied(Struct, frozen=True):
    """The result of a successful apply."""

    messages: ApplyMessages
    keeps_outputs: bool
    """Whether all outputs are known to be unchanged, including sensitive ones."""
    keeps_resources: bool
    """Whether it is known that no resource was deleted, replaced or created again."""
    removes_output: bool
    """Whether an output or one of its keys was removed, so that units that read this state wait for an approval."""


def run_apply(workdir: Workdir, plan: SavedPlan, version: str, held: HeldOutput | None = None) -> ApplyMessages:
    """Apply a saved plan, and return what the tool reported. `version` is the tool's. Raises TerraformError.

    With `held`, the list of Terraform outputs that `apply` prints stays out of the log until `held.release_stdout()`.
    """
    messages = ApplyMessages(held)
    # Skip an empty destroy plan, and an empty plan on HCP Terraform, which would reject it. Apply any other empty plan,
    # because the apply re-encrypts the state, and records `depends_on` and `create_before_destroy`.
    if plan.is_empty and (plan.destroy or plan.is_remote):
        return messages
    if _ACTION_COUNT.search(plan.printed or b""):
        # The JSON plan lists the actions. Read it now, because `show` cannot run after a timeout or a cancellation.
        plan = _with_document_if_readable(workdir, plan)
    locking = lock_options(workdir, "apply")
    variables = workdir.var_options if _needs_variables(workdir, version) else ()
    forgetting = ("-suppress-forget-errors",) if _fails_after_forgetting(workdir, plan, version) else ()
    arguments = ("-json", *forgetting, "-input=false", "-no-color", *locking, *variables, str(plan.file))
    try:
        result = workdir.run("apply", *arguments, translate=messages.text)  # passes each JSON line to `messages`
    except TerraformError as interruption:
        _check_safe_to_retry(workdir, plan, messages, interruption)
        raise
    finally:
        if isinstance(workdir.context, UnitContext):  # Report what was destroyed, even after a failure.
            workdir.context.destroyed += _destroyed(workdir, plan, messages)
    if result.exit_code != 0:
        raise _apply_failure(workdir, plan, messages, result)
    # Terraform also exits with 0 if a signal stops its last action.
    changed = messages.created_or_updated() if result.cancelled else ()
    if unfinished := messages.actions.unfinished(plan.document or {}, changed):
        cause = TerraformError(f"{workdir.binary.program} apply was interrupted")
        raise _unfinished_actions_error(unfinished, cause, interrupted=True)
    return messages


def apply_and_claim(workdir: Workdir, plan: SavedPlan, version: str) -> Applied:
    """Like `run_apply`, and record the new state's lineage and serial in the unit's claim, even after a failure."""
    # Print the outputs later: one may be a copy of a value that only the new state marks as sensitive.
    held_outputs = HeldOutput(workdir.context)
    started = time.monotonic()
    try:
        messages = run_apply(workdir, plan, version, held_outputs)
        predicted = _predicted_lineage_and_serial(plan, messages, time.monotonic() - started)
    except BaseException:
        claim_new_state(workdir)
        raise
    # Without a prediction, `claim_new_state` reads the state, and masks the sensitive values in it.
    new_state = claim_new_state(workdir, predicted)
    with suppress(TerraformError):  # After a timeout, the result must still be recorded, but the outputs are not shown.
        mask_foreign_outputs(workdir, [each for each in in_state(new_state) if each.address in plan.deferred_reads])
        held_outputs.release_stdout()
    if plan.is_empty:
        return Applied(messages, keeps_outputs=True, keeps_resources=True, removes_output=False)
    # Compare the actual outputs, because an output that is "known after apply" often keeps its value, and an old
    # provider may deviate from its plan. Take them from the state if it was read, and otherwise from the messages.
    outputs = outputs_of(new_state) if "outputs" in new_state else messages.all_outputs
    return Applied(
        messages,
        keeps_outputs=_is_known_to_keep_outputs(plan.prior_state, outputs),
        keeps_resources=_is_known_to_keep_resources(workdir, plan, messages),
        removes_output=_removes_output(plan, messages, outputs),
    )


def _predicted_lineage_and_serial(plan: SavedPlan, messages: ApplyMessages, seconds: float) -> Mapping[str, Any] | None:
    """Return the lineage and serial after a successful apply, or None if the new state has to be read."""
    prior = plan.prior_state
    # Predict only from the plan file's copy of the old state, because the backend's copy may have changed since.
    if prior is None or not plan.is_state_from_file or not prior.lineage:
        return None
    if plan.is_empty:
        if prior.is_refreshed or not prior.serial:  # If the plan's refresh found changes, the apply saves them.
            return None
        return {"lineage": prior.lineage, "serial": prior.serial}
    if messages.all_outputs is None:  # The tool omitted a sensitive output, so the caller must read it from the state.
        return None
    # If the apply may have generated sensitive values, the state must be read, so that they are masked.
    may_need_masks = plan.printed is None or may_generate_sensitive_values(plan.printed)
    if may_need_masks or seconds >= _INTERMEDIATE_STATE_SECONDS:
        return None
    # The serial rises by one only if the state has changed. That needs proof, as a repair of drift may write nothing.
    return {"lineage": prior.lineage, "serial": prior.serial + 1} if messages.proves_change_of(prior) else None


def _destroyed(workdir: Workdir, plan: SavedPlan, messages: ApplyMessages) -> tuple[ResourceChange, ...]:
    # Replacements of the unit's *routine* types, such as `aws_ecs_task_definition`, are marked to count as updates.
    return with_routine(messages.destroyed(plan.printed or b""), routine_types(workdir.unit.spec))


def _is_known_to_keep_resources(workdir: Workdir, plan: SavedPlan, messages: ApplyMessages) -> bool:
    if plan.prior_state is None or not messages.is_complete:
        return False
    destroyed = _destroyed(workdir, plan, messages)
    return keeps_resources([*destroyed, *messages.created(), *messages.moved], plan.prior_state.addresses)


def _is_known_to_keep_outputs(before: PriorState | None, outputs: Mapping[str, Any] | None) -> bool:
    if before is None or outputs is None:
        return False
    return json.dumps(before.outputs, sort_keys=True) == json.dumps(outputs, sort_keys=True)


def _removes_output(plan: SavedPlan, messages: ApplyMessages, outputs: Mapping[str, Any] | None) -> bool:
    if plan.prior_state is None or outputs is None:
        return False
    return stops_readers(output_losses(plan.prior_state.outputs, outputs), messages.destroyed(plan.printed or b""))


def _needs_variables(workdir: Workdir, version: str) -> bool:
    """Return whether `apply` needs the variables again: to decrypt the saved plan, or because they are ephemeral."""
    program = workdir.binary.program
    if program == "tofu" and release(version) >= (1, 11):  # earlier versions reject -var-file with a saved plan
        return True
    return may_hold_ephemeral_variables(program, version, workdir.module_texts.values())


def _fails_after_forgetting(workdir: Workdir, plan: SavedPlan, version: str) -> bool:
    """Return whether the tool would report an error for keeping a resource with `lifecycle { destroy = false }`."""
    return plan.destroy and workdir.binary.program == "tofu" and release(version) >= (1, 12)


def _check_safe_to_retry(
    workdir: Workdir, plan: SavedPlan, messages: ApplyMessages, interruption: TerraformError
) -> None:
    """Raise TerraformError if an interrupted apply needs a person. Otherwise, the next run retries it."""
    if rejected_state.has_rejected_state(workdir):  # `state push` cannot run after a timeout or a cancellation.
        raise _rescue_rejected_state(workdir, plan, messages, interruption) from interruption
    if unfinished := _unfinished_actions(workdir, plan, messages):
        raise _unfinished_actions_error(unfinished, interruption, interrupted=True) from interruption


def _apply_failure(workdir: Workdir, plan: SavedPlan, messages: ApplyMessages, result: ToolResult) -> TerraformError:
    """Return the error for an apply that exited with an error. First push a state that the backend rejected."""
    if rejected_state.has_rejected_state(workdir) and not rejected_state.push_rejected_state(workdir):
        return _rescue_rejected_state(workdir, plan, messages)
    error = _failed_action_error(workdir, messages)
    if unfinished := _unfinished_actions(workdir, plan, messages):
        error = _unfinished_actions_error(unfinished, error or workdir.failed("apply", result))
    elif error is None:
        try:
            error = command_error(workdir, "apply", result)
        except TerraformError as lock_error:  # The state is locked, or the check for a lock failed.
            error = lock_error
    error.started = messages.may_have_started
    if report := messages.failure_report():
        error.set_detail(workdir.context.readable(report.encode(errors="backslashreplace")))
    return error


def _failed_action_error(workdir: Workdir, messages: ApplyMessages) -> TerraformError | None:
    """Name the first failed action. Terraform's own summary is only "Error when invoking action"."""
    if not messages.actions.errors:
        return None
    address, error = next(iter(messages.actions.errors.items()))
    masked = workdir.context.readable(error.encode(errors="backslashreplace"))
    # Keep only the first line: this message is stored in Git, and later lines can have a command's arguments.
    # `_apply_failure` puts the whole error in the detail, which is not stored.
    summary = masked.partition("\n")[0].removesuffix(".")
    return TerraformError(f"`{address}` failed: {abridged(summary, _MAX_SUMMARY_CHARACTERS)}")


def _with_document_if_readable(workdir: Workdir, plan: SavedPlan) -> SavedPlan:
    with suppress(TerraformError):  # The apply's messages still name the actions that started.
        return with_document(workdir, plan)
    return plan


def _unfinished_actions(workdir: Workdir, plan: SavedPlan, messages: ApplyMessages) -> list[str]:
    changed = messages.created_or_updated()
    if changed and plan.printed is None:  # Without the plan's text, `run_apply` could not look for actions.
        plan = _with_document_if_readable(workdir, plan)
    return messages.actions.unfinished(plan.document or {}, changed)


def _unfinished_actions_error(
    addresses: list[str], cause: TerraformError, *, interrupted: bool = False
) -> TerraformError:
    message = f"{cause}; {skipped_by_retry(addresses)}"
    return TerraformError(message, FailureCategory.ACTION, retryable=False, interrupted=interrupted)


def _rescue_rejected_state(
    workdir: Workdir, plan: SavedPlan, messages: ApplyMessages, interruption: TerraformError | None = None
) -> TerraformError:
    rejected_state.mask_rejected_state(workdir)
    recorded = plan.prior_state.addresses if plan.prior_state else ()
    resources = list(rejected_state.unrecorded_resources(messages.new_ids, recorded))
    message = f"{workdir.binary.program} apply could not write the state to its backend"
    detail = messages.failure_report()
    if messages.backend_error:
        message += f" ({messages.backend_error})"
    if resources:
        message += f"; a retry creates these resources again unless you import them: {enumerated(resources)}"
        detail += "\n  ".join(["\n\nResources to import:", *resources])
    message += f"; {rejected_state.back_up_rejected_state(workdir)}"
    if unfinished := _unfinished_actions(workdir, plan, messages):
        message += f"; once the changes are recorded, {skipped_by_retry(unfinished)}"
    if interruption:
        message += f"; {interruption}"
    message = workdir.context.readable(message.encode(errors="backslashreplace"))
    detail = workdir.context.readable(detail.strip().encode(errors="backslashreplace"))
    # The category BACKEND makes nyl advise importing the new resources. A teardown creates none.
    category = FailureCategory.EXECUTION if plan.destroy else FailureCategory.BACKEND
    return TerraformError(message, category, retryable=False, interrupted=interruption is not None, detail=detail)
