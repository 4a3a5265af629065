"""Check the commit that the operation `deploy` or `rollback` would apply.

Both jobs do this: the first to fail before the review, and the second because it must not trust a plan file.
"""

from collections.abc import Collection, Iterator

from nyl.action.github_run import open_workspace
from nyl.action.stages.release_branches import require_deploying_branch
from nyl.action.stages.stage_checks import ALL_UNITS, not_reached_error
from nyl.action.stages.stage_facts import earlier_environments
from nyl.action.stages.step_checks import check_earlier_stages
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.core.system import Surroundings
from nyl.core.text import suggest
from nyl.engine.prepare.repository.protected_refs import check_allowed_source
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import environment_named, state_of
from nyl.engine.rules.promotions.stages import environment_pipelines
from nyl.git.history import precedes
from nyl.state.model.commit_message import OPERATION, SOURCE_COMMIT
from nyl.state.model.former_names import environment_names
from nyl.state.storage.history import transitions


def checked_commit(name: str, revision: str, process: Surroundings) -> str:
    """Resolve a revision, and raise NylError if it is unprotected, or would overtake a stage or a promotion."""
    workspace = open_workspace(process)
    environment = environment_named(workspace, name)
    branch = require_deploying_branch(workspace, name, process)
    remote = SourceRemote(workspace)
    commit = remote.revision(revision)
    # The job can write every environment's state, so the setting that is meant for workstations does not count.
    check_allowed_source(workspace, replace(environment, allow_unprotected_source=False), commit)

    is_promoted = bool(environment.source.promotion_path)
    if not (is_promoted or earlier_environments(workspace, name, branch, process)):
        return commit

    def contains_commit(other: str) -> bool:
        return other == commit or bool(precedes(workspace.repository, remote.refs, commit, other, ()))

    # A hotfix is on another branch, and has no stages to pass.
    tips = remote.current_tips(f"refs/heads/{branch}" if branch else remote.default_pattern)
    # Ancestors count as reached, because a commit that changed nothing is not recorded.
    if not any(map(contains_commit, tips)) or any(map(contains_commit, _recorded_commits(workspace, name))):
        return commit
    is_checked_out = workspace.head is not None and contains_commit(workspace.head)
    if not is_promoted and is_checked_out and _waits_only_for_freeze(workspace, name, process):
        return commit
    pipeline = environment_pipelines(workspace.worktree).get(name)
    raise not_reached_error(name, commit, is_promoted=is_promoted, pipeline=pipeline)


def _waits_only_for_freeze(workspace: Workspace, name: str, process: Surroundings) -> bool:
    """Return whether the checked-out commit has passed the earlier stages, and a freeze keeps it from the environment.

    No merge's job can then record the commit, so an urgent change would otherwise have no way in.
    """
    if state_of(workspace, name).read().freeze_at(workspace.clock.now()) is None:
        return False
    try:
        check_earlier_stages(name, ALL_UNITS, process)
    except NylError as error:
        if error.diagnostic.code is not Code.ACTION_INPUT:
            raise
        return False
    return True


def check_units(name: str, commit: str, units: Collection[str], process: Surroundings) -> None:
    """Raise NYL-ACTION-INPUT for a unit that neither the state nor the commit has."""
    if not units:
        return
    workspace = open_workspace(process)
    known = set(state_of(workspace, name).read().desired)
    project = workspace.project_at(commit)
    if name in project.environments:
        known.update(project.render(project.environments[name]).units)
    for unit in units:
        if unit not in known:
            raise NylError(Code.ACTION_INPUT, f"Unknown unit {unit} in the input id.", suggest(unit, known, "unit"))


def _recorded_commits(workspace: Workspace, name: str) -> Iterator[str]:
    """Yield the environment's source commits, newest first. After rollbacks, the furthest one can be very old."""
    store = state_of(workspace, name)
    snapshot = store.read()
    seen = set[str]()
    for entry in transitions(store.access, snapshot.desired_commit, environment_names(snapshot.record)):
        commit = entry.record.trailers.get(SOURCE_COMMIT)
        is_deployment = entry.record.trailers.get(OPERATION) in ("reconcile", "recover")
        if is_deployment and commit and commit not in seen:
            seen.add(commit)
            yield commit
