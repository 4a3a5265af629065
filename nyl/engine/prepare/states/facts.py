"""Look up the commit subjects, tags and authors that reports show to people.

Nothing is fetched, and nothing fails: a commit that the clone does not have is left out.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, Facts, Report, UnitRunFacts
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.git.commit_details import CommitSummary, authors_by_trailer, summarize_commits
from nyl.git.graph import CommitGraph
from nyl.git.repository import Repository
from nyl.state.model.commit_message import RUN_ID

_CLOCK_SKEW_SECONDS = 86400


def read_facts(workspace: Workspace, commits: Iterable[str | None], state: Repository | None = None) -> Facts:
    """Describe commits with one Git process, and with a second one if `state` is another repository."""
    wanted = set(filter(None, commits))
    found = dict[str, CommitSummary]()
    with suppress(NylError):
        found |= summarize_commits(workspace.repository, wanted)
        if state is not None and state.git_dir != workspace.repository.git_dir:
            found |= summarize_commits(state, wanted - found.keys())
        found |= _recorded_titles(workspace.repository, wanted - found.keys())
    return Facts(workspace.clock.now(), found)


def state_facts(workspace: Workspace, environment: str, commits: Iterable[str]) -> Facts:
    """Describe source commits, and commits of an environment's state."""
    return read_facts(workspace, commits, state_of(workspace, environment).access.repository)


def with_facts(workspace: Workspace, report: Report) -> Report:
    """Describe the source commits that a report mentions."""
    runs = report.activity.runs if report.activity else ()
    commits = [commit for section in report.environments for commit in _commits(section)]
    return replace(report, facts=read_facts(workspace, [*commits, *(run.source for run in runs)]))


def with_authors(
    sections: Iterable[EnvironmentReport], repositories: Mapping[str, Repository]
) -> tuple[EnvironmentReport, ...]:
    """Add the author of each last run, with one Git process per state repository. `repositories` is by environment."""
    sections = tuple(sections)
    authors = dict[str, str]()
    groups = defaultdict[object, list[EnvironmentReport]](list)
    for section in sections:
        if section.environment in repositories and any(unit.last_run for unit in section.units):
            groups[repositories[section.environment].git_dir].append(section)
    for group in groups.values():
        times = (unit.last_run.at for section in group for unit in section.units if unit.last_run)
        since = min(times).ns // 10**9 - _CLOCK_SKEW_SECONDS
        tips = {section.observed or "" for section in group}
        with suppress(NylError):
            authors |= authors_by_trailer(repositories[group[0].environment], tips, RUN_ID, since)

    def signed(run: UnitRunFacts | None) -> UnitRunFacts | None:
        return run and replace(run, by=authors.get(run.run, ""))

    return tuple(
        replace(
            section,
            deployed=signed(section.deployed),
            units=tuple(replace(unit, last_run=signed(unit.last_run)) for unit in section.units),
        )
        for section in sections
    )


def _recorded_titles(repository: Repository, commits: set[str]) -> dict[str, CommitSummary]:
    """Describe the commits that a shallow clone knows only from comparing them, such as the deployed one."""
    if not (commits and repository.is_shallow):
        return {}
    nodes = CommitGraph(repository).nodes(commits)
    return {commit: CommitSummary(node.title) for commit, node in nodes.items() if node.title}


def _commits(section: EnvironmentReport) -> Iterator[str | None]:
    yield section.source
    if section.pause is not None:
        yield from (section.pause.removed_commit, section.pause.restored_commit)
    if section.incident is not None:
        yield section.incident.attempted
        if section.incident.last_complete is not None:
            yield section.incident.last_complete.source_commit
    for status in section.promotions:
        yield from (entry.source_commit for entry in (status.record, status.ready, status.waiting) if entry)
    for name in ("record", "previous"):  # the records of `nyl promote`
        if isinstance(record := section.details.get(name), Mapping):
            yield record.get("sourceCommit")
