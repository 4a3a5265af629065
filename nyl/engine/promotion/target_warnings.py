"""Warn about side effects of deploying a promotion to its *target*, the environment that receives it.

Suppose that prod runs a hotfix, and `nyl promote` passes it v2, which lacks that fix. The next reconcile of prod would
undo the hotfix. Such a warning is only advice, so an error while looking for it does not prevent the promotion.

`snapshot` is the target's state. The caller adds the new promotion to it, if that is to be taken into account.
"""

from contextlib import suppress

from nyl.core.diagnostics import Diagnostic, NylError
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.promotion.target_check import commit_to_deploy, open_target
from nyl.engine.resolution.hotfix_warnings import hotfix_loss_warnings
from nyl.engine.run.survey import survey_environment
from nyl.project.resources import Environment
from nyl.state.model.snapshot import StateSnapshot


def undone_hotfix_warnings(
    workspace: Workspace, environment: Environment, snapshot: StateSnapshot
) -> tuple[Diagnostic, ...]:
    """Warn if deploying the promotion undoes a hotfix, which is a commit that was deployed with --source."""
    source_override = snapshot.environment_record.override if snapshot.environment_record else None
    if source_override is None:
        return ()
    with suppress(NylError):
        if source := commit_to_deploy(workspace, environment, snapshot.promotions):
            with open_target(workspace, environment, source) as invocation:
                store = invocation.states.store(environment)
                return hotfix_loss_warnings(workspace, invocation.prepare(environment.name), store, snapshot)
    return ()


def rotated_secret_warnings(
    workspace: Workspace, environment: Environment, snapshot: StateSnapshot
) -> list[Diagnostic]:
    """Return the warnings about the SOPS file and its rotated secrets that a plan of the target would show."""
    if not workspace.config.secrets.uses_sops:
        return []
    with suppress(NylError):
        source = commit_to_deploy(workspace, environment, snapshot.promotions)
        if source is None:
            return []
        with open_target(workspace, environment, source) as invocation:
            prepared = invocation.prepare(environment.name)
            return survey_environment(invocation, prepared, snapshot, evaluates_fingerprints=False).secret_warnings()
    return []
