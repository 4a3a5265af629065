"""Present the plan of a pull request in a project that nyl does not deploy.

Without receipts, nyl would execute every unit as "not deployed yet". Another tool has deployed them, however, so the
comment compares them with the base branch instead. For example, if a pull request edits only `api`, then `api` is
"changed by this pull request", and `db`, whose plan is empty, is unchanged.

`compared_with_base` rewrites the report in that way. `first_plan_note` then writes a note for the pull request that
adds nyl to the project (`introduces_plans`).

The comparison uses these fields of a unit's report:

* `on_base`: the pull request does not affect the unit.
* `may_run`: the unit is `BLOCKED`, but only by producers that the same reconcile would run. `wait` lists them.
* `forecast`: set if the unit's plan is provisional. It lists the inputs that were assumed or are unknown.
"""

from collections.abc import Collection

from nyl.core.structs import replace
from nyl.engine.model.results import Action, Report, UnitReport
from nyl.project.units import UnitAddress
from nyl.report.markdown.budget import Block, Part, Rank

_ONLY_PLANS = "nyl only plans in this repository, so it deploys nothing when you merge."
_NEXT_STEP = "To deploy with nyl, run `nyl init --github` in a later pull request."


def compared_with_base(report: Report) -> Report:
    """Show a unit as unchanged if its plan is empty, or if it has none and the pull request does not affect it."""
    if not report.is_plan_only:
        return report
    unchanged = _unchanged_units(report)
    sections = []
    for section in report.environments:
        unchanged_names = _names_in(section.environment, unchanged)
        units = tuple(
            _compared(unit, unchanged_names, introduces_plans=report.introduces_plans) for unit in section.units
        )
        sections.append(replace(section, units=units))
    return replace(report, environments=tuple(sections))


def first_plan_note(report: Report) -> Block | None:
    """Return the note for the pull request that introduces nyl's plans, if this is the one.

    `report` is the result of `compared_with_base`.
    """
    if not report.introduces_plans:
        return None
    units = [unit for section in report.environments for unit in section.units]
    all_have_source_commit = all(section.source for section in report.environments)
    sentences = [_ONLY_PLANS]
    if any(unit.verdict is not Action.NONE for unit in units):
        sentences.append("Check that the plan does not create resources that already exist.")
    elif units and all_have_source_commit:
        sentences.append("No plan shows a change. The first deployment still runs every unit, including scripts.")
    # If the comment is too long, the note gets space as early as errors do. If omitted, it counts as a warning.
    return Block.brief(Rank.ERRORS, f"> [!NOTE]\n> {' '.join(sentences)} {_NEXT_STEP}", Part.WARNINGS)


def _unchanged_units(report: Report) -> set[UnitAddress]:
    """Return the units to show as unchanged. One pass is enough, because producers precede their consumers."""
    unchanged: set[UnitAddress] = set()
    for section in report.environments:
        unchanged_names = _names_in(section.environment, unchanged)
        for unit in section.units:
            if _is_unchanged(unit, unchanged_names, introduces_plans=report.introduces_plans):
                unchanged.add(UnitAddress(unit.unit, section.environment))
                unchanged_names.add(unit.unit)
    return unchanged


def _names_in(environment: str, addresses: Collection[UnitAddress]) -> set[str]:
    """Name units as `wait.producers` does: `db` within `environment`, and `shared/db` in another one."""
    return {str(address.seen_from(environment)) for address in addresses}


def _is_unchanged(unit: UnitReport, unchanged: Collection[str], *, introduces_plans: bool) -> bool:
    stays_blocked = unit.verdict is Action.BLOCKED and not unit.may_run
    has_policy_problem = any(each.result != "pass" for each in unit.policies)
    if _has_changes(unit) or unit.plan_error is not None or stays_blocked or has_policy_problem:
        return False
    if unit.on_base:
        return True
    # Showing the unit as unchanged would hide the tool's warnings. The pull request may have caused them, unless it
    # only adds nyl.
    if unit.tool_warnings and not introduces_plans:
        return False
    if unit.resources is None:  # without a list of resource actions, the plan is not known to be empty
        return False
    return unit.forecast is None or _is_provisional_plan_exact(unit, unchanged)


def _has_changes(unit: UnitReport) -> bool:
    return bool(unit.resources or str(unit.changes or "").strip())


def _is_provisional_plan_exact(unit: UnitReport, unchanged: Collection[str]) -> bool:
    """Return whether a provisional plan is the unit's real plan: all inputs are known, and no producer changes."""
    if unit.wait is None or unit.forecast is None:
        return False
    has_uncertain_inputs = unit.forecast.assumed or unit.forecast.unknown
    if has_uncertain_inputs:
        return False
    return all(producer in unchanged for producer in unit.wait.producers)


def _compared(unit: UnitReport, unchanged: Collection[str], *, introduces_plans: bool) -> UnitReport:
    """Return the unit as the comment shows it: unchanged, to execute with a new reason, or still waiting."""
    if unit.unit in unchanged:
        return UnitReport(unit.unit, unit.kind, Action.NONE)
    reason = _reason(unit, introduces_plans=introduces_plans)
    if unit.verdict is Action.EXECUTE:
        return replace(unit, reason=reason)
    if unit.wait is None or unit.forecast is None:
        return unit
    # Another tool has deployed the unit, so it must not be described as new.
    unit = replace(unit, wait=replace(unit.wait, has_receipt=True), explanation=None)
    if not _is_provisional_plan_exact(unit, unchanged):
        return unit
    # No producer changes, so clear all signs of waiting, including `stop`, the reason why the unit does not proceed.
    unblocked = replace(unit, may_run=False, wait=None, forecast=None, stop=None)
    return replace(unblocked, verdict=Action.EXECUTE, reason=reason)


def _reason(unit: UnitReport, *, introduces_plans: bool) -> str:
    """Return why a unit is listed as changed, without blaming the pull request for a change that it did not cause.

    The pull request that adds nyl (`introduces_plans`) adds every unit, but usually changes none of their files.
    """
    is_unaffected = unit.on_base or introduces_plans
    if is_unaffected and unit.plan_error is not None:
        return "its changes are unknown"
    has_changes_from_before = unit.on_base or (introduces_plans and _has_changes(unit))
    if has_changes_from_before:
        return "its plan is not empty"
    return "changed by this pull request"
