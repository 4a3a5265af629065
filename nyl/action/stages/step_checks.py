"""Reject a step that violates the order of deployment. `stage_checks.py` decides, from the facts that are read here.

Suppose that `dev` is deployed before `prod`. `check_earlier_stages` rejects a change to `prod` that `dev` has not
deployed.
"""

from nyl.action.github_run import open_workspace
from nyl.action.inputs import ActionInputs
from nyl.action.stages import stage_rules as rules
from nyl.action.stages.release_branches import job_release_branch, workflow_release_branches
from nyl.action.stages.stage_checks import check_changes_passed, check_selection
from nyl.action.stages.stage_facts import earlier_environments, holds_overtaken_later
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.core.system import Surroundings
from nyl.engine.model.requests import Selection, StatusRequest
from nyl.engine.model.results import EnvironmentReport
from nyl.engine.prepare.states.environment_lookup import environment_named
lazy from nyl.engine.commands.status.status import status


def check_skipped_and_required(inputs: ActionInputs, process: Surroundings) -> None:
    """Raise NYL-ACTION-INPUT if the step's input `skip-environments` or `require-environment` is invalid."""
    try:
        environments = open_workspace(process).worktree.environments
    except NylError:
        return  # the step's command reports the invalid project
    branch = job_release_branch(inputs.release_branches, process)
    check_selection(environments, inputs.skip_environments, inputs.require_environment, branch, inputs.release_branches)


def check_earlier_stages(environment: str, unit: str, process: Surroundings) -> None:
    """Raise NYL-ACTION-INPUT if `unit`, or any unit for `*`, has changes that an earlier stage has not deployed."""
    workspace = open_workspace(process)
    # Use the stages of the branch that deploys the environment, whichever branch this job runs on.
    branch = rules.release_branch(
        environment_named(workspace, environment).source, workflow_release_branches(workspace)
    )
    if earlier := earlier_environments(workspace, environment, branch, process):
        report = status(workspace, StatusRequest(Selection(names=(*earlier, environment))))
        sections = tuple(_without_passed_holds(section, environment, process) for section in report.environments)
        check_changes_passed(environment, unit, replace(report, environments=sections), branch)


def _without_passed_holds(section: EnvironmentReport, target: str, process: Surroundings) -> EnvironmentReport:
    """Remove the held units of an earlier stage, except those whose change could overtake the hold in `target`."""
    if section.environment == target:
        return section
    pending = [row.unit for row in section.units if row.hold and row.hold.is_pending]
    overtaken = holds_overtaken_later(section.environment, pending, [target], process)
    return replace(section, units=tuple(row for row in section.units if not row.hold or row.unit in overtaken))
