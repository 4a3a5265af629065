"""Find the promoted environments that a pull request's plan must include."""

from collections.abc import Collection
from contextlib import suppress

from nyl.action.github_run import checked_out_proposal, open_workspace
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from nyl.engine.prepare.environments.invocation import first_deployed_environment
from nyl.engine.prepare.environments.secrets_files import SecretsFile, recorded_keys
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.github.context import ActionsContext
from nyl.project.resources import Environment


def promotion_targets(merged: Collection[str], process: Surroundings) -> list[str]:
    """Return the environments that a pull request plans as if its merge were promoted from the `merged` ones."""
    with suppress(NylError):  # The command reports an invalid project.
        workspace = open_workspace(process)
        if proposal := checked_out_proposal(workspace):
            project = workspace.worktree
            environments = project.environments.values()
            return [
                each.name
                for each in environments
                if first_deployed_environment(project, each, proposal.branch) in merged
            ]
    return []


def rotated_environments(process: Surroundings) -> list[str]:
    """Return the promoted environments whose deployed SOPS secrets this run's pull request changes.

    A merge does not change their source commit, but their units receive the secrets of the default branch.
    """
    with suppress(NylError):  # The command reports an invalid project, and the job may have no Git credentials.
        context = ActionsContext.from_environ(process.environ)
        if context is None or context.pull_request is None or context.branch != context.default_branch:
            return []
        workspace = open_workspace(process)
        promoted = [each for each in workspace.worktree.environments.values() if each.source.promotion_path]
        if not (promoted and workspace.config.secrets.uses_sops):
            return []
        for base in SourceRemote(workspace).tips(f"refs/heads/{context.branch}").values():
            return [each.name for each in promoted if _is_rotated(workspace, each, base)]
    return []


def _is_rotated(workspace: Workspace, environment: Environment, base: str) -> bool:
    file = SecretsFile(workspace, environment.name)
    changed = file.current.changed_keys(file.at(base))
    if not changed:
        return False
    try:
        _, snapshot = States(workspace).read(environment)
    except NylError:
        return False  # Its plan would fail the pull request, for example before `nyl state init`.
    return not changed.isdisjoint(recorded_keys(snapshot, snapshot.desired))
