"""Keep an environment that a merge adds from blocking the later stages.

Only `nyl state init` creates a state, and a state that was never created looks like one whose branches were deleted.
The push that adds the Environment is the only evidence that it is new, so only that push's run may skip it.
"""

from contextlib import suppress

from nyl.cli.action.session import open_workspace
from nyl.cli.action.stage_rules import is_added
from nyl.cli.shared.surroundings import Surroundings
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Phrase, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.remotes import SourceRemote, own_remote
from nyl.engine.prepare.states import States
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.next_steps import with_rename_step
from nyl.git.history import recent_commits
from nyl.github.context import ActionsContext
from nyl.project.github_settings import GitHubSettings
from nyl.project.scaffold.existing_workflows import form_lacks_environment
from nyl.project.scaffold.workflow_check import github_files

_SEARCHED_COMMITS = 100
"""A new environment is in no commit, so without a limit its first merge would fetch the whole history."""


def skipped_plan(name: str, process: Surroundings) -> Report | None:
    """Return an empty plan if this run's push adds the environment, which must have no trace of a state."""
    with suppress(NylError):  # the plan reports it
        context = ActionsContext.from_environ(process.environ)
        # Before a re-run, the state may have been created and lost.
        if context is None or context.attempt != 1:
            return None
        workspace = open_workspace(process)
        if _push_adds(workspace, name, context.pushed_onto):
            message = f"Skipped {name}, because this merge adds it and it has no state. Later merges will stop at it."
            fix = Sentence(_update_step(workspace, name), _deployment_steps(name))
            warning = Diagnostic(Code.STATE_MISSING, message, fix, Severity.WARNING, name)
            return Report(ReportKind.PLAN, (EnvironmentReport(name, diagnostics=(warning,)),))
    return None


def with_added_environments(workspace: Workspace, report: Report, base: str) -> Report:
    """Explain how to create the state of each environment that a pull request adds to commit `base`."""
    existing = set[str]()
    if not SourceRemote(workspace).has_commit(base):
        return report
    with suppress(NylError):  # the pull request may add the project
        existing = set(workspace.project_at(base).environments)
    removed = [
        each.environment for each in report.diagnostics if each.code is Code.ENVIRONMENT_UNKNOWN and each.environment
    ]

    def explained(problem: Diagnostic) -> Diagnostic:
        name = problem.environment
        if problem.code is not Code.STATE_MISSING or name is None or name in existing:
            return problem
        fix = Sentence(_update_step(workspace, name), _pull_request_steps(name, workspace.worktree.config.github))
        return with_rename_step(replace(problem, fix=fix), removed)

    sections = (replace(each, diagnostics=tuple(map(explained, each.diagnostics))) for each in report.environments)
    return replace(report, environments=tuple(sections))


def _push_adds(workspace: Workspace, name: str, base: str) -> bool:
    """Read the facts for `is_added`. Raises the errors of the project at commit `base`."""
    if not base or not SourceRemote(workspace).has_commit(base):
        return False
    before = workspace.project_at(base).environments
    states = States(workspace)
    history = recent_commits(own_remote(workspace), base, _SEARCHED_COMMITS)
    declared = (each.name for commit in history for each in workspace.environments_at(commit))
    removed = [environment for each, environment in before.items() if each not in workspace.worktree.environments]
    units = (None if isinstance(read, NylError) else read[1].desired for read in states.read_all(removed).values())
    return is_added(name, declared, units)


def _update_step(workspace: Workspace, name: str) -> str:
    if not form_lacks_environment(github_files(workspace.root), name):
        return ""
    return f"run `nyl update github` and commit the result, so that the workflows' forms offer {name}; then "


def _pull_request_steps(name: str, settings: GitHubSettings) -> Sentence:
    if settings.deploy_key:  # only workflows can push the state
        return Sentence("after the merge, ", _deployment_steps(name))
    # `nyl-operate` runs on the base branch, which does not declare the environment yet.
    initialize = command("state init", name)
    in_clone = Phrase(Sentence(initialize), in_workflow=str(initialize))
    return Sentence("run ", in_clone, " on the pull request's branch", _unless_deployed(name))


def _deployment_steps(name: str) -> Sentence:
    return Sentence("run ", command("state init", name), ", then ", command("reconcile", name), _unless_deployed(name))


def _unless_deployed(name: str) -> str:
    return f"; if {name} was deployed before, restore or move its state instead"
