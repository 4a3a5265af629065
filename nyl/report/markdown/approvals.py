"""Explain in a Markdown report how to approve the units that wait for an approval.

Suppose that the plan of `db` in `prod` needs one. Outside GitHub Actions, `approval_block` shows the command:

    nyl reconcile -e prod --approve db=DIGEST

In a workflow run, `approval_hint` shows a sentence instead:

    Some changes in `prod` need approval with the `nyl-approve` workflow.

An `Outcome` has one environment's report (`section`), with its `changed` and `leaving` (removed) units. A unit that
cannot proceed has a `stop`, whose `lifted_by` lists the options that let it proceed.

Both functions return a `Block`, which the caller omits if the report is too long. With `if_omitted=(3, Part.DIGESTS)`,
the report then says that it lacks "the digests of 3 units". With a count of 0, it says nothing.
"""

import shlex
from collections.abc import Sequence

from nyl.core.sentences import command
from nyl.engine.model.results import Action, UnitReport
from nyl.engine.model.stops import Cause
from nyl.engine.rules.advice.next_steps import approval_argument
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.escape import code, fence, linked, prose
from nyl.report.markdown.grouping import code_list, environments_of
from nyl.report.markdown.outcomes import Outcome
from nyl.report.markdown.workflow_approvals import workflow_name


def approval_block(outcome: Outcome, *, qualified: bool) -> Block | None:
    """Return the `nyl reconcile` command that approves the displayed changes, if any need an approval.

    With `qualified`, units are named as in `prod/db`.
    """
    approvals = [value for value in map(_approve_argument, outcome.leaving_then_changed) if value]
    if not approvals:
        return None
    report = outcome.section
    prefix = f"{report.environment}/" if qualified else ""
    # A `continuation` repeats options such as --source, so that the approval does not undo a rollback.
    reconcile = report.continuation or command("reconcile", shlex.quote(report.environment))
    lines = [reconcile.line]
    for unit in outcome.leaving:
        if _approve_argument(unit) and _needs_allow_teardown(unit):
            lines.append(f"--allow-teardown-of {shlex.quote(prefix + unit.unit)}")
    lines += [f"--approve {shlex.quote(prefix + value)}" for value in approvals]
    text = "To approve these changes, run:\n\n" + fence(" \\\n  ".join(lines), "sh")
    if report.caution:
        text = f"**Caution:** {prose(report.caution)}. {text}"
    return Block.of_text(Rank.APPROVALS, text, if_omitted=(len(approvals), Part.DIGESTS))


def approval_hint(outcomes: Sequence[Outcome], workflow: str, *, is_pull_request: bool) -> Block | None:
    """Explain how to approve the waiting units in GitHub Actions, if there are any.

    `workflow` is the URL of the workflow that approves them. If it is '', name the Action's inputs instead.
    """
    waiting = [each for each in outcomes if any(map(needs_approval, each.leaving_then_changed))]
    if not waiting:
        return None
    needed = f"Some changes in {code_list(environments_of(waiting))} need approval"
    if not workflow:
        hint = f"{needed} with the `approve` or `allow-teardown` input of the workflow that deploys them."
    elif any(each.section.assumes or each.section.awaits_promotion for each in waiting):
        # The plan is for a promotion that is not recorded yet. The approval workflow would deploy the previous
        # promotion, which may have been rolled back, so do not link to it.
        hint = f"{needed}. If the run that deploys them stops, its summary shows how to approve them."
    else:
        when = " after the merge" if is_pull_request else ""
        hint = f"{needed} with the {linked(code(workflow_name(workflow)), workflow)} workflow{when}."
    if workflow and any(map(_has_manual_unit, waiting)):
        hint += " If the environment has required reviewers, their review approves its manual units."
    return Block.of_text(Rank.APPROVALS, hint, if_omitted=(0, Part.DIGESTS))


def needs_approval(unit: UnitReport) -> bool:
    """Return whether the unit has stopped for a reason that an approval lifts."""
    return unit.stop is not None and unit.stop.needs_consent


def _needs_allow_teardown(unit: UnitReport) -> bool:
    if unit.stop is None or unit.stop.lifted_by is None:
        return False
    return unit.stop.lifted_by.teardown


def _has_manual_unit(outcome: Outcome) -> bool:
    return any(unit.verdict is Action.AWAIT_APPROVAL and unit.cause is Cause.APPROVAL for unit in outcome.changed)


def _approve_argument(unit: UnitReport) -> str | None:
    """Return the value of --approve, such as `db=DIGEST`, or None if the suggested command omits the unit."""
    # --allow-teardown would be enough here, but the digest limits the teardown to the plan that the report shows.
    if unit.cause is Cause.TEARDOWN_NOT_ALLOWED and unit.shown_digest:
        return f"{unit.unit}={unit.shown_digest}"
    needed_options = unit.stop.lifted_by if unit.stop else None
    if needed_options and needed_options.reapply:
        # The unit also needs --reapply, and its warning already has that command.
        return None
    return approval_argument(unit)
