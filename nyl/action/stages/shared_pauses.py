"""Find the pauses that one `nyl-approve` form should end together.

Suppose that a release breaks `prod-eu` and `prod-us`, and both are rolled back. Each has its own job, whose report
knows only that environment's pause. With `shared_pauses`, both jobs print `digests: pause:EU_RUN pause:US_RUN`, so that
a single run deploys the fix.

The form omits the rollback of another release or of another team's pipeline, because its bug may have no fix yet.
"""

from collections.abc import Iterable, Mapping
from functools import cache

from nyl.action.github_run import open_workspace
from nyl.core.diagnostics import NylError
from nyl.core.sentences import CommandLine
from nyl.core.structs import replace
from nyl.core.system import surroundings
from nyl.engine.prepare.states.states import States
from nyl.engine.rules.promotions.stages import environment_pipelines
from nyl.engine.rules.rollbacks.pauses import Ancestry, is_rolled_back
from nyl.engine.source_commit.positions import SourceAncestry
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.markdown.workflow_choice import approve_url
from nyl.state.model.documents import Pause


def with_shared_pauses(context: MarkdownContext, lines: Iterable[CommandLine]) -> MarkdownContext:
    """Add the pauses that end together with those that `lines` end. States are read only if a line ends a pause."""
    if not approve_url(context):
        return context
    shared = {
        line.ended_pause: _shared_pauses(line.environment, line.ended_pause) for line in lines if line.ended_pause
    }
    return replace(context, shared_pauses=shared)


@cache  # A step renders its report several times: for the log, the comment and the summary.
def _shared_pauses(name: str, run: str) -> Mapping[str, str]:
    """Return the run IDs, by environment, of the other rollbacks that undid the same release as the rollback `run`."""
    try:
        workspace = open_workspace(surroundings())
        environment = workspace.worktree.declared.get(name)
        peers = _peers(workspace.worktree, environment) if environment else []
        if environment is None or not peers:
            return {}
        pauses = _read_pauses(States(workspace), [environment, *peers])
        own = pauses.pop(name, None)
        if own is None or own.run != run:
            return {}
        ancestry = SourceAncestry(workspace, environment.source)
        return {peer: pause.run for peer, pause in pauses.items() if has_undone(own, pause.removed_commit, ancestry)}
    except NylError:
        return {}  # Each environment's own job still prints its entry.


def _peers(project: Project, environment: Environment) -> list[Environment]:
    """Return the other environments of its pipeline that get the same commits. `nyl-approve` deploys them together."""
    if environment.source.promotion_path:
        return []
    pipelines = environment_pipelines(project)
    others = (each for name, each in project.declared.items() if name != environment.name)
    same_pipeline = (each for each in others if pipelines.get(each.name) == pipelines.get(environment.name))
    return [each for each in same_pipeline if each.source == environment.source]


def _read_pauses(states: States, environments: Iterable[Environment]) -> dict[str, Pause]:
    """Return the pauses of those environments whose state is readable."""
    pauses = dict[str, Pause]()
    for name, result in states.read_all(environments).items():
        if isinstance(result, NylError):
            continue
        _store, snapshot = result
        if snapshot.pause is not None:
            pauses[name] = snapshot.pause
    return pauses


def has_undone(pause: Pause, commit: str, ancestry: Ancestry) -> bool:
    """Return whether a rollback removed a commit. One from v3 to v1 removed v2 and v3, but not v4."""
    is_later = ancestry.is_older(pause.removed_commit, commit)
    return not is_later and is_rolled_back(commit, pause, ancestry)
