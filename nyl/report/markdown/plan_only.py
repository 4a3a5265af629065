"""Present the plan of a pull request in a project that nyl does not deploy.

Without receipts, nyl would execute every unit as "not deployed yet". Another tool has deployed them, however, so the
comment compares them with the base branch instead.
"""

from collections.abc import Collection

from nyl.core.structs import replace
from nyl.engine.model.results import Action, Report, UnitReport
from nyl.report.markdown.budget import Block, Part, Rank

_NEXT_STEP = (
    "> [!NOTE]\n"
    "> nyl only plans in this repository, so it deploys nothing when you merge. Check that the plan does not create "
    "resources that already exist. To deploy with nyl, run `nyl init --github` in a later pull request."
)


def compared_with_base(report: Report) -> Report:
    """Show a unit as unchanged if the pull request does not affect it and its plan is empty."""
    if not report.is_plan_only:
        return report
    idle = [(each.environment, unit.unit) for each in report.environments for unit in each.units if _is_idle(unit)]
    sections = []
    for section in report.environments:
        names = {unit if name == section.environment else f"{name}/{unit}" for name, unit in idle}
        sections.append(replace(section, units=tuple(_compared(unit, names) for unit in section.units)))
    return replace(report, environments=tuple(sections))


def next_step_block(report: Report) -> Block | None:
    """Return the note for the pull request that introduces nyl's plans, if this is the one."""
    return Block.title(Rank.ERRORS, _NEXT_STEP, Part.WARNINGS) if report.introduces_plans else None


def _is_idle(unit: UnitReport) -> bool:
    was_examined = unit.plan_error is None and (unit.verdict is not Action.BLOCKED or unit.may_run)
    passes_policies = all(each.result == "pass" for each in unit.policies)
    has_changes = bool(unit.resources or str(unit.changes or "").strip())
    return unit.on_base and was_examined and passes_policies and not has_changes


def _compared(unit: UnitReport, idle: Collection[str]) -> UnitReport:
    """`idle` lists the unchanged units, as this unit's environment refers to them."""
    if unit.unit in idle:
        return UnitReport(unit.unit, unit.kind, Action.NONE)
    reason = "its plan is not empty" if unit.on_base else "changed by this pull request"
    if unit.plan_error is not None and unit.on_base:
        reason = "its changes are unknown"
    if unit.verdict is Action.EXECUTE:
        return replace(unit, reason=reason)
    if unit.wait is None or unit.preview is None:
        return unit
    is_final = not (unit.preview.assumed or unit.preview.unknown) and all(name in idle for name in unit.wait.producers)
    unit = replace(unit, wait=replace(unit.wait, has_receipt=True), explanation=None)
    if is_final:
        return replace(unit, verdict=Action.EXECUTE, reason=reason, may_run=False, wait=None, preview=None, stop=None)
    return unit
