"""Suggest the command that applies a plan. For example, if a rollback deletes a resource of `db`:

    safe   nyl reconcile -e dev ... --no-destroy
    full   nyl reconcile -e dev ... --no-destroy --approve db=DIGEST

The full command applies the whole plan, and is always suggested. The safe one stops before each deletion. It comes
first if the two differ, but only for a rollback or an *outdated clone*, whose Terraform state may be behind.

A `section` is one environment's report, and a unit has a `forecast` if its plan is provisional.
"""

from collections.abc import Callable, Iterator, Sequence

from nyl.core.text import enumerated
from nyl.engine.model.results import Action, EnvironmentReport, UnitReport
from nyl.engine.model.stops import Cause
from nyl.engine.model.traits import loses_only_volumes
from nyl.engine.rules.advice.next_steps import approval_argument
from nyl.engine.rules.plans.lost_resources import lost_resources, unlisted_losses
from nyl.engine.rules.plans.volumes import VolumeGuard
from nyl.project.units import TERRAFORM_KINDS
from nyl.report.reasons import stays_current
from nyl.report.terminal import one_line, wrapped

_NO_DESTROY = "--no-destroy"


def apply_advice(sections: Sequence[EnvironmentReport], subcommand: str, line: str) -> str:
    """Return the advice to run `line`, such as `nyl reconcile -e dev`, whose `subcommand` is "reconcile"."""
    destruction_options = list(_destruction_options(sections, subcommand))
    full_line = " ".join([line, *destruction_options])
    full_approvals = list(_approvals(sections, _needed_approval))
    if _NO_DESTROY not in destruction_options:
        return _single_command_advice(full_line, full_approvals)
    # --no-destroy is there to stop deletions that the plan does not show. It stops the shown ones too, so approve them.
    full_approvals += _approvals(sections, _deletion_approval)
    safe_line = f"{line} {_NO_DESTROY}"
    safe_approvals = list(_approvals(sections, _approval_without_deletions))
    # The commands differ if the full one has --allow-teardown, or approves a deletion.
    full_permits_more = (full_line, full_approvals) != (safe_line, safe_approvals)
    is_rollback = any(section.is_rollback for section in sections)
    if full_permits_more and (is_rollback or _is_clone_outdated(sections)):
        # These deletions result from an older commit or state, and no one asked for them. The first command that the
        # user sees must therefore not approve them.
        action = "roll back" if is_rollback else "deploy"
        advice = _command_block(f"To {action}, but stop before each deletion, run:", safe_line, safe_approvals)
        advice += _command_block("To apply the whole plan, run:", full_line, full_approvals)
    else:
        advice = _single_command_advice(full_line, full_approvals)
    if provisional := enumerated(_provisional_deletions(sections)):
        note = f"The deletions in {provisional} are provisional, so the run shows them again and waits for approval."
        advice += "".join(f"{each}\n" for each in wrapped(note))
    return advice


def _single_command_advice(line: str, approvals: Sequence[str]) -> str:
    if approvals:
        return _command_block("To approve and apply it, run:", line, approvals)
    return "".join(f"{each}\n" for each in wrapped(f"Run `{line}` to apply it."))


def _command_block(opening: str, line: str, approvals: Sequence[str]) -> str:
    # Each --approve gets its own line, because its digest is long. Backslashes keep the command valid when copied.
    continued = " \\\n    ".join(map(one_line, [line, *approvals]))
    return "".join(f"{each}\n" for each in (*wrapped(opening), f"  {continued}"))


def unplanned_modules(sections: Sequence[EnvironmentReport]) -> Iterator[str]:
    """Yield the Terraform and OpenTofu units that may change resources, but have no plan."""
    for section in sections:
        prefix = _unit_prefix(section, sections)
        for unit in section.units:
            lacks_plan = unit.plan_error is not None or (unit.may_run and unit.forecast is None)
            if lacks_plan and unit.kind in TERRAFORM_KINDS:
                yield prefix + unit.unit


def _destruction_options(sections: Sequence[EnvironmentReport], command: str) -> Iterator[str]:
    """Yield the options that decide what a reconcile may destroy. None of them overrides a safety check."""
    if command != "reconcile":
        return
    units = [unit for section in sections for unit in section.units]
    if any(unit.cause is Cause.TEARDOWN_NOT_ALLOWED for unit in units):
        yield "--allow-teardown"
    # Without --no-destroy, the run would also apply destructions that an incomplete plan does not show.
    is_incomplete = any(unplanned_modules(sections)) or any(map(_assumes_inputs, units))
    if is_incomplete or _is_clone_outdated(sections) or any(section.is_rollback for section in sections):
        yield _NO_DESTROY


def _is_clone_outdated(sections: Sequence[EnvironmentReport]) -> bool:
    """Return whether a --local plan changes resources, and this clone may not know Terraform's current state."""
    return any(unit.cause is Cause.OUTDATED_CLONE for section in sections for unit in section.units)


def _assumes_inputs(unit: UnitReport) -> bool:
    """Return whether a producer's new output could make a module destroy more than its provisional plan shows."""
    return unit.kind in TERRAFORM_KINDS and unit.forecast is not None and bool(unit.forecast.assumed)


def _loses_resources(unit: UnitReport) -> bool:
    """Return whether a plan deletes a resource, replaces one with data, or removes an unprotected volume."""
    changes = unit.resources or ()
    if loses_only_volumes(unit.kind):
        return bool(VolumeGuard.UNPROTECTED.stopped(changes))
    return bool(lost_resources(changes) or unlisted_losses(unit))


def _needed_approval(unit: UnitReport) -> str | None:
    """Return the value of --approve that a unit needs now or, in a --local run, once its producers have run."""
    if unit.is_approvable_early and unit.may_run and not stays_current(unit):
        return unit.unit
    return approval_argument(unit)


def _approval_without_deletions(unit: UnitReport) -> str | None:
    """Return the value of --approve that a unit needs, unless the unit is torn down or loses resources."""
    if unit.verdict is Action.TEARDOWN or _loses_resources(unit):
        return None
    return _needed_approval(unit)


def _deletion_approval(unit: UnitReport) -> str | None:
    """Return the value of --approve that lets a unit's deletions pass --no-destroy, unless its plan is provisional."""
    has_final_plan = unit.verdict is Action.EXECUTE and unit.forecast is None
    if has_final_plan and unit.shown_digest and _loses_resources(unit):
        return f"{unit.unit}={unit.shown_digest}"
    return None


def _provisional_deletions(sections: Sequence[EnvironmentReport]) -> Iterator[str]:
    """Yield the units that --no-destroy is expected to stop, and whose plans have no digest to approve yet."""
    for section in sections:
        prefix = _unit_prefix(section, sections)
        # --no-destroy always stops the loss of resources, and in a rollback also that of Kubernetes volumes.
        guarded = (unit for unit in section.units if section.is_rollback or not loses_only_volumes(unit.kind))
        yield from (prefix + unit.unit for unit in guarded if unit.forecast and _loses_resources(unit))


def _approvals(sections: Sequence[EnvironmentReport], argument: Callable[[UnitReport], str | None]) -> Iterator[str]:
    for section in sections:
        prefix = _unit_prefix(section, sections)
        yield from (f"--approve {prefix}{value}" for value in map(argument, section.units) if value)


def _unit_prefix(section: EnvironmentReport, sections: Sequence[EnvironmentReport]) -> str:
    return f"{section.environment}/" if len(sections) > 1 else ""
