"""Make a step obey the pause that follows a rollback (the `on-pause` input).

The step only reports which pause a person has approved. The reconcile compares it with the state, under the lease.
"""

from dataclasses import replace

from nyl.cli.action.inputs import ActionInputs, OnPause, planned_section
from nyl.cli.action.review import has_reviewer
from nyl.cli.action.session import open_workspace
from nyl.cli.shared.github_run import is_repeated
from nyl.cli.shared.surroundings import Surroundings
from nyl.engine.prepare.states import state_of
from nyl.engine.rules.pauses import repair_commit
from nyl.project.units import is_forward_only


def with_pause_limit(inputs: ActionInputs, process: Surroundings) -> ActionInputs:
    """Return the inputs of a reconcile that stops at a pause, unless a person approved a plan that showed it."""
    arguments = ["--obey-pause"]
    shown = planned_section(inputs).pause if inputs.plan_file else None
    if shown is not None and _is_approved(inputs, process):
        arguments.append(f"--resume-pause={shown.run}")
    return replace(inputs, arguments=(*arguments, *inputs.arguments))


def at_paused_commit(inputs: ActionInputs, process: Surroundings) -> ActionInputs:
    """Make the operation `reapply` use a paused environment's commit, because the branch's would undo the rollback."""
    snapshot = state_of(open_workspace(process), inputs.environments[0]).read()
    if snapshot.pause is None:
        return inputs
    document = snapshot.desired.get(inputs.unit)
    # The rollback skipped such a unit, and its older version must not run.
    if document is not None and is_forward_only(document.spec):
        return inputs
    commit = repair_commit(snapshot.pause, document)
    return replace(inputs, arguments=(f"--source={commit}", *inputs.arguments))


def _is_approved(inputs: ActionInputs, process: Surroundings) -> bool:
    # A rerun repeats a form that may have been submitted before the rollback.
    if inputs.on_pause is OnPause.RESUME and not is_repeated(process):
        return True
    return inputs.is_reviewed or has_reviewer(inputs, process)
