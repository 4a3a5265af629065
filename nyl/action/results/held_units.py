"""Decide whether a deployment's step passes although units are held, and say so in its comment.

Suppose that `mailer` is held in staging, and a merge changes `portal`. The reconcile exits with code 2, but the step
passes, and prod follows. If the merge also changes `mailer`, the step passes only if prod holds that unit too. A pull
request's plan says beforehand if its merge would stop.
"""

from collections.abc import Iterable, Sequence

from msgspec import Struct

from nyl.action.github_run import checked_out_proposal, open_workspace
from nyl.action.inputs import ActionInputs, Command
from nyl.action.report_context import markdown_context
from nyl.action.results.waiting_repairs import are_tolerated
from nyl.action.stages.stage_facts import holds_overtaken_later, rolled_back_units
from nyl.action.stages.stage_rules import environments_after
from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit
from nyl.core.system import Surroundings
from nyl.core.text import enumerated
from nyl.engine.model.results import Action, Result
from nyl.engine.rules.promotions.overtaking import Overtaken, holds_to_add
from nyl.report.documents import Document
from nyl.report.markdown.budget import joined
from nyl.report.markdown.escape import code, prose
from nyl.report.markdown.problems import linked_prose
from nyl.report.markdown.workflow_choice import workflow_for


class HoldVerdict(Struct, frozen=True):
    """Whether only holds wait and stop nothing, and the alert for the step's comment, if any."""

    passes: bool = False
    alert: str = ""


def judge_holds(inputs: ActionInputs, document: Document, process: Surroundings) -> HoldVerdict:
    """Judge the held units in a step's report. If the step does not pass, its exit code applies as usual."""
    try:
        if inputs.command is Command.PLAN and checked_out_proposal(open_workspace(process)):
            return HoldVerdict(alert=_merge_alerts(document, process))
        return _judge_deployment(inputs, document, process)
    except NylError as error:
        problem = f"Cannot check whether a later stage would deploy a held change: {error.diagnostic.message}"
        return HoldVerdict(alert=f"> [!WARNING]\n> {prose(problem)}")


def _judge_deployment(inputs: ActionInputs, document: Document, process: Surroundings) -> HoldVerdict:
    if len(document["environments"]) != 1:
        return HoldVerdict()
    [(environment, section)] = document["environments"].items()
    if "onlyHoldsWait" not in section:
        return HoldVerdict()
    pending = section.get("heldChanges", ())
    passed = HoldVerdict(passes=True, alert=_passed_alert(environment, section["onlyHoldsWait"], pending))
    if document["exit"] == Exit.OK:  # The reconcile has applied the rule to a rollback's holds.
        return passed
    if document["exit"] != Exit.WAITING or inputs.fail_on_waiting is not None or inputs.operation_name:
        return HoldVerdict()
    if (repairs := _waiting_repairs(section)) and not are_tolerated(inputs, section, repairs):
        return HoldVerdict()
    stages = inputs.run_stages or inputs.plan_stages
    # Without stages, the workflow's next jobs are unknown, unless the step deploys a promotion.
    if not stages and not open_workspace(process).worktree.paths_to(environment):
        return HoldVerdict()
    later = environments_after(environment, stages) if stages else None
    if overtaken := holds_overtaken_later(environment, pending, later, process):
        return HoldVerdict(alert=_stop_alert(environment, overtaken, process))
    return passed


def _waiting_repairs(section: Document) -> list[str]:
    """Return the units whose drift repairs wait. With `onlyHoldsWait`, these results have no other cause."""
    waits = (Result.DRIFTED, Result.AWAITING_APPROVAL)
    return [name for name, unit in section["units"].items() if unit.get("result") in waits]


def _merge_alerts(document: Document, process: Surroundings) -> str:
    alerts = []
    for environment, section in document["environments"].items():
        overtaken = holds_overtaken_later(environment, section.get("heldChanges", ()), None, process)
        # A reconcile passes a rollback's hold if the later environments have already deployed the change.
        deployed = [unit for unit, later in overtaken.items() if _is_up_to_date(unit, later, document)]
        passing = rolled_back_units(environment, deployed, process)
        if stopping := {unit: later for unit, later in overtaken.items() if unit not in passing}:
            alerts.append(_stop_alert(environment, stopping, process))
    return joined(alerts)


def _is_up_to_date(unit: str, environments: Iterable[str], plan: Document) -> bool:
    """Return whether the plan has the unit in each of these environments, and leaves it unchanged."""
    planned_units = (plan["environments"].get(name, {}).get("units", {}) for name in environments)
    return all(units.get(unit, {}).get("action") == Action.NONE for units in planned_units)


def _passed_alert(environment: str, held: Sequence[str], pending: Sequence[str]) -> str:
    if not pending:
        return f"> [!NOTE]\n> Holding {_names(held)} does not stop the run, because no change is pending."
    return (
        f"> [!WARNING]\n> **A hold keeps {_names(pending)} from being deployed to {code(environment)}.** "
        "It does not stop the other changes."
    )


def _stop_alert(environment: str, overtaken: Overtaken, process: Surroundings) -> str:
    later = list(dict.fromkeys(name for uses in overtaken.values() for name in uses))
    alert = (
        f"> [!WARNING]\n> **Deployments stop at {code(environment)},** because {_names(later)} could deploy the "
        f"change to {_names(list(overtaken))} that it holds back."
    )
    context = markdown_context(process.environ)
    if steps := [linked_prose(workflow_for(hold, context)) for hold in holds_to_add(overtaken)]:
        return f"{alert} To let the other changes pass, run {' and '.join(steps)}."
    return f"{alert} They continue after the hold ends."


def _names(names: Sequence[str]) -> str:
    return enumerated(map(code, names))
