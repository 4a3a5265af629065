"""Look up the release branches in the project's workflows, and the environments that a job's branch deploys.

A *release branch* is a branch other than the default one whose pushes deploy. The generated workflows list these
branches, and pass them to some steps as an input. A `branch` is a release branch's name, or None for the default one.
"""

from collections.abc import Collection, Sequence

from nyl.action.github_run import open_workspace
from nyl.action.stages import stage_rules as rules
from nyl.action.stages.stage_checks import check_selection
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.github.context import ActionsContext
from nyl.project.scaffold.existing_workflows import generation_options
from nyl.project.scaffold.workflow_check import github_files


def deployed_on_merge(
    names: Sequence[str], process: Surroundings, release_branches: Collection[str]
) -> list[str] | None:
    """Return the environments among `names` that a merge into the job's branch deploys.

    For example, `["dev", "prod"]` gives `["dev"]` if `prod` receives promotions. With `nyl validate --at COMMIT`,
    `names` come from another commit. A name that the working tree lacks is kept, and an invalid tree gives None.
    """
    try:
        environments = open_workspace(process).worktree.environments
    except NylError:
        return None
    deployed = rules.deployed_by(job_release_branch(release_branches, process), environments, release_branches)
    return [name for name in names if name in deployed or name not in environments]


def require_deploying_branch(workspace: Workspace, environment: str, process: Surroundings) -> str | None:
    """Return the job's release branch, if any. Raises NYL-ACTION-INPUT if another branch deploys the environment."""
    branches = workflow_release_branches(workspace)
    branch = job_release_branch(branches, process)
    environments = workspace.worktree.environments
    check_selection(environments, skipped=(), required=environment, branch=branch, release_branches=branches)
    return branch


def workflow_release_branches(workspace: Workspace) -> Collection[str]:
    """Return the release branches that the generated workflows list."""
    return generation_options(github_files(workspace.root)).release_branches


def job_release_branch(release_branches: Collection[str], process: Surroundings) -> str | None:
    """Return the release branch that this job deploys or plans for, or None for any other branch."""
    context = ActionsContext.from_environ(process.environ) if release_branches else None
    return context.branch if context and context.branch in release_branches else None
