"""The plans of the pre-push hook. A branch is planned as its merge with the base branch, like a pull request.

Suppose that `main` has added the unit `queue` since the pushed branch was created. A plan of the branch would remove
`queue`, and the setting `hooks.block_on_leaving` would reject the push. The plan of the merge keeps the unit.

An environment's *base* is the branch that it deploys. `plan_push` groups the environments by base (`_base_of`), and
plans each group with `_plan_against`. A plan's report has one *section* per environment, which lists the *leaving*
units: those that are deployed, and that the planned commit no longer selects.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.engine.commands.hook.pre_push import CheckedProject
from nyl.engine.model.requests import PlanRequest, Proposal, Selection, SourceChoice
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.model.selectors import select_environments
from nyl.engine.planning.planner import plan
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.removal.reports.leaving_reports import leaving_warning
from nyl.git.config import comparable_url
from nyl.git.local_refs import known_default_branch
from nyl.git.merges import fetch_merge_base, merge_commits
from nyl.git.project_remote import project_url
from nyl.git.repository import Repository
from nyl.project.resources import Environment

_BRANCHES = "refs/heads/"
_TAGS = "refs/tags/"
_OpenWorkspace = Callable[[], Workspace]


class PushPlan(Struct, frozen=True):
    """The plan of the environments that share a base branch."""

    report: Report
    removed: tuple[str, ...] = ()
    """The units that leave because of the push, as `environment/unit`."""
    merge: str | None = None
    """The temporary merge commit, if the plan used one."""
    base: str = ""
    """The branch that was merged."""


class _Base(Struct, frozen=True):
    """The branch that an environment deploys. `is_pushed` means that the push updates it directly."""

    name: str
    tip: str
    is_pushed: bool


def plan_push(open_workspace: _OpenWorkspace, checked: CheckedProject, destination: str) -> Iterator[PushPlan]:
    """Plan the environments that the setting `hooks.plan` lists, at the pushed commit of `checked`.

    `destination` is the name or URL of the remote that receives the push. An error is yielded as a plan that has only
    diagnostics, so that the other environments are still planned.
    """
    groups: dict[_Base | None, list[str]] = {}
    try:
        workspace = open_workspace()
        environments, name_errors = _find_environments(workspace, checked.config.hooks.plan)
        if name_errors:
            yield _failed(name_errors)
        if not environments:
            return
        remote = SourceRemote(workspace)
        default = remote.refs.default_branch() or known_default_branch(workspace.repository)
        # A push to a fork or a backup updates no ref that an environment deploys.
        pushed = () if _is_other_remote(workspace.repository, destination) else checked.refs
        for environment in environments:
            base = _base_of(remote, environment, default, pushed)
            groups.setdefault(base, []).append(environment.name)
    except NylError as error:
        yield _failed(error.diagnostics)
        return
    for base, names in groups.items():
        try:
            yield _plan_against(open_workspace, checked.commit, base, Selection(tuple(names)))
        except NylError as error:
            yield _failed(error.diagnostics)


def _find_environments(workspace: Workspace, names: Iterable[str]) -> tuple[list[Environment], list[Diagnostic]]:
    """Return the named environments, and diagnostics for the invalid names."""
    project = workspace.worktree
    known = list[Environment]()
    problems = list[Diagnostic]()
    for name in dict.fromkeys(names):
        try:
            known += select_environments(project.environments, project.groups, Selection((name,)))
        except NylError as error:
            problems += error.diagnostics
    return known, problems


def _is_other_remote(repository: Repository, name: str) -> bool:
    """Return whether a remote's URL differs from the project's, as for a fork. Return False if either is unknown."""
    url = repository.remote_url(name) if name else None
    own = project_url(repository)
    return url is not None and own is not None and comparable_url(url) != comparable_url(own)


def _base_of(remote: SourceRemote, environment: Environment, default: str, pushed: Collection[str]) -> _Base | None:
    """Return an environment's base, or None if the pushed commit is to be planned without a merge.

    `default` is the default branch, and `pushed` has the refs that the push updates. The environment may deploy several
    branches. A pushed one is preferred, then the default branch, then the others. If none of them is pushed or exists
    on the remote, the base is the default branch.

    There is no base if the push creates the selected branch, or includes a tag that the environment deploys.
    """
    default = _full_ref(default)
    patterns = _deployed_ref_patterns(environment)
    pushed_and_deployed = [ref for ref in pushed if any(fnmatchcase(ref, pattern) for pattern in patterns)]
    pushes_deployed_tag = any(not ref.startswith(_BRANCHES) for ref in pushed_and_deployed)
    if pushes_deployed_tag:
        return None
    candidates = [ref for ref in (*patterns, *pushed_and_deployed) if _is_plain_branch(ref)]
    candidates.sort(key=lambda ref: (ref in pushed, ref == default), reverse=True)
    for ref in (*candidates, default):
        if tip := remote.tips(ref).get(ref):
            return _Base(ref.removeprefix(_BRANCHES), tip, is_pushed=ref in pushed)
        if ref in pushed:
            return None  # The push creates the branch, so there is nothing to merge.
    return None


def _deployed_ref_patterns(environment: Environment) -> list[str]:
    """Return `source.revision` as a branch and as a tag, or else the refs and globs in `protectedRefs`."""
    if revision := environment.source.revision:
        return [_full_ref(revision), _TAGS + revision]
    return [_full_ref(name) for name in environment.protected_refs or ()]


def _is_plain_branch(ref: str) -> bool:
    """Return whether a ref is a single branch, unlike the glob `release/*` or the revision `main~1`."""
    return ref.startswith(_BRANCHES) and set(ref).isdisjoint("*?[~^@:")


def _full_ref(name: str) -> str:
    return name if name.startswith("refs/") else _BRANCHES + name


def _plan_against(open_workspace: _OpenWorkspace, commit: str, base: _Base | None, selection: Selection) -> PushPlan:
    """Plan the commit's merge with the base. Plan the commit itself if no merge is needed, possible or valid.

    A push to the base itself reports every leaving unit. A push to a feature branch reports only the units that this
    branch removed (`removed_since`), provided that it shares history with the base.
    """
    workspace = open_workspace()
    if base is None:
        return _plan_commit(workspace, commit, selection)
    merge_base = fetch_merge_base(SourceRemote(workspace).refs, commit, base.tip)
    contains_base = merge_base == base.tip
    if contains_base:
        return _plan_commit(workspace, commit, selection, removed_since=None if base.is_pushed else merge_base)
    if base.is_pushed:
        # Git accepts this push only with --force, which discards the base's commits instead of merging them.
        behind = _behind_warning(f"The remote's {base.name} has commits that this push would discard.", base)
        return _plan_commit(workspace, commit, selection, warnings=[behind])
    merge = merge_commits(workspace.repository, merge_base, base.tip, commit) if merge_base else None
    if merge is None:
        reason = "they conflict, or Git is older than 2.38" if merge_base else "they have no common history"
        behind = _behind_warning(f"Planned commit {commit[:12]} without merging {base.name}: {reason}.", base)
        return _plan_commit(workspace, commit, selection, removed_since=merge_base, warnings=[behind])
    # Open a second workspace, because `_plan_merge` switches it to the merge. The fallback below needs the first.
    merged = _plan_merge(open_workspace(), merge, base, selection)
    if _planned_environments(merged) == set(selection.names):
        return merged
    # Some environment is invalid in the merge. Perhaps the branch removes a unit that the base has started to use. That
    # removal must still be reported, so try the commit without the merge.
    behind = _behind_warning(f"Planned commit {commit[:12]} without merging {base.name}: the merge has errors.", base)
    merge_errors = [each for each in merged.report.all_diagnostics if each.severity is Severity.ERROR]
    unmerged = _plan_commit(workspace, commit, selection, removed_since=merge_base, warnings=[*merge_errors, behind])
    # If that plans no additional environment, the merge is not the cause of the errors, so keep the plan of the merge.
    planned_only_without_merge = _planned_environments(unmerged) - _planned_environments(merged)
    return unmerged if planned_only_without_merge else merged


def _plan_merge(workspace: Workspace, merge: str, base: _Base, selection: Selection) -> PushPlan:
    try:
        workspace.use_merge(merge)
        return replace(_plan_commit(workspace, merge, selection, removed_since=base.tip), merge=merge, base=base.name)
    except NylError as error:
        return _failed(error.diagnostics)


def _plan_commit(
    workspace: Workspace,
    commit: str,
    selection: Selection,
    *,
    removed_since: str | None = None,
    warnings: Sequence[Diagnostic] = (),
) -> PushPlan:
    """Plan a commit as if it were already on the deployed branch.

    With `removed_since`, report only the units that were removed after that commit. The planner then treats all later
    commits as one, like a squash merge. If one sets `deletionPolicy: Retain` and the next removes the unit, the merge
    never contains the `Retain`.
    """
    proposal = Proposal(commit, base=removed_since)
    report = plan(workspace, PlanRequest(selection, source=SourceChoice(proposal=proposal)))
    sections: list[EnvironmentReport] = []
    for section in report.environments:
        # `source` is the commit that was planned. It differs from `commit` if, for example, a promotion supplies it.
        if removed_since and section.source == commit:
            sections.append(_without_earlier_removals(workspace, section, removed_since))
        else:
            sections.append(section)
    removed: list[str] = []
    for section in sections:
        # If a promotion supplies the source commit, the push is not the reason why a unit leaves.
        is_promoted = workspace.worktree.environments[section.environment].source.promotion_path
        if not is_promoted:
            removed += (f"{section.environment}/{entry.unit}" for entry in section.leaving)
    report = replace(report, environments=tuple(sections), diagnostics=(*report.diagnostics, *warnings))
    return PushPlan(report, tuple(removed))


def _without_earlier_removals(workspace: Workspace, section: EnvironmentReport, commit: str) -> EnvironmentReport:
    """Omit the units that had already left at `commit`. Omit none if the environment cannot be rendered there."""
    if not section.leaving:
        return section
    try:
        project = workspace.project_at(commit)
        environment = project.environments.get(section.environment)
        if environment is None:
            return section
        already_left = {entry.unit for entry in section.leaving} - project.render(environment).units.keys()
    except NylError:
        return section
    leaving = tuple(entry for entry in section.leaving if entry.unit not in already_left)
    diagnostics = [
        each
        for each in section.diagnostics
        if each.unit not in already_left and each.code is not Code.PLAN_UNITS_LEAVING
    ]
    # The warning that lists the leaving units was dropped above. Add it again for those that remain.
    if leaving:
        diagnostics.append(leaving_warning(section.environment, leaving))
    units = tuple(row for row in section.units if row.unit not in already_left)
    return replace(section, units=units, leaving=leaving, diagnostics=tuple(diagnostics))


def _planned_environments(planned: PushPlan) -> set[str]:
    """Return the environments that have a plan. An environment that could not be planned has no `source`."""
    return {section.environment for section in planned.report.environments if section.source}


def _behind_warning(message: str, base: _Base) -> Diagnostic:
    fix = f"fetch {base.name}, then merge it or rebase onto it"
    return Diagnostic(Code.CHECKOUT_BEHIND, message, fix, Severity.WARNING)


def _failed(diagnostics: Iterable[Diagnostic]) -> PushPlan:
    return PushPlan(Report(ReportKind.PLAN, diagnostics=tuple(diagnostics)))
