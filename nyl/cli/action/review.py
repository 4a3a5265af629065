"""Limit a reconcile to the destructive changes that a person has seen (the `require-review` input).

The changes come from the plan comments of merged pull requests. A comment counts for a unit that its pull request
changes, until that unit runs or a later commit overwrites the change. A pull request that overwrites another one was
planned on top of it, so its own comment either shows the change that remains, or lists the unit as already pending. In
that case it did not affect the unit, and the earlier comment still counts.

If only bots handled a pull request, no person has read its comment, which then permits no loss of data.

A failed lookup only produces a warning. It covers no change, so the affected units wait.
"""

import dataclasses
import re
from collections.abc import Iterator, Mapping, Sequence, Set
from functools import cache, partial
from itertools import islice, product, takewhile
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from nyl.cli.action.inputs import ActionInputs, allows_teardown, is_manual, planned_units
from nyl.cli.action.session import api_client, open_workspace
from nyl.cli.shared.output import diagnose
from nyl.cli.shared.surroundings import Surroundings
from nyl.cli.streams import write_out
from nyl.core.canonical import is_digest
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.results import Action, Result
from nyl.engine.prepare.project_identity import project_digest
from nyl.engine.prepare.remotes import own_remote
from nyl.engine.prepare.states import States, environment_named
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.lost_resources import lost_resources
from nyl.engine.rules.permissions import guarded
from nyl.engine.rules.reviewed_plan import ShownUnit
from nyl.git.history import deepening
from nyl.git.repository import Repository
from nyl.github.actions import workflow_command
from nyl.github.client import GitHub
from nyl.github.comment_targets import CommentTarget, checked_repository
from nyl.github.comments import commit_pull_requests, own_comments
from nyl.github.context import ActionsContext, PullRequest
from nyl.github.merges import is_unattended
from nyl.github.reviews import is_reviewed, review_history
from nyl.project.units import TERRAFORM_KINDS
from nyl.report.markdown.plan_record import Replacements, ShownEnvironment, read_shown, replacement_targets
from nyl.report.markdown.workflow_approvals import approval_digest
from nyl.report.terminal import one_line
from nyl.state.model.commit_message import SOURCE_COMMIT
from nyl.state.storage.history import walk
from nyl.state.store import StateStore
from nyl.units.outcomes import ResourceAction, ResourceChange

_MAX_COMMITS = 50
"""Each commit costs an API request. An older change that is still pending waits for its digest."""
_MAX_TRANSITIONS = 500
_RAN = (Result.EXECUTED, Result.IMPORTED, Result.RECOVERED, Result.REMOVED, Result.RELEASED)
_FILE = re.compile(rb"^diff --git ", re.MULTILINE)
_Planned = Mapping[str, Mapping[str, Any]]


class Commit(Struct, frozen=True):
    """A commit on the branch, with its time in seconds since the epoch."""

    id: str
    time: int


class LastRun(Struct, frozen=True):
    """The time at which a unit's last result was recorded, and that run's source commit if known."""

    time: float
    source: str | None = None


class Hunk(Struct, frozen=True):
    """The lines that one change removes from a file and adds to it."""

    file: bytes
    removed: frozenset[bytes]
    added: frozenset[bytes]

    def overwrites(self, earlier: "Hunk") -> bool:
        """Return whether this removes the lines that `earlier` added, or restores the lines that it only removed."""
        undone = earlier.added <= self.removed if earlier.added else earlier.removed <= self.added
        return self.file == earlier.file and undone


class Destruction(Struct, frozen=True):
    """A unit's planned destructive changes. `names` are its current and previous names."""

    changes: ShownUnit
    names: frozenset[str]
    inputs: frozenset[str] = frozenset()
    """The digests that identify the unit's inputs in the plan."""
    targets: Mapping[str, str] = {}
    kind: str = ""

    def matching(self, shown: ShownUnit, replacements: Replacements) -> ShownUnit:
        """Drop the displayed replacements that would have created something else."""
        if replacements.inputs in self.inputs:
            return shown
        same = {address for address, _ in replacements.targets.items() & self.targets.items()}
        kept = (each for each in shown.resources if each.action is not ResourceAction.REPLACE or each.address in same)
        return replace(shown, resources=tuple(kept))

    def without_data_loss(self, shown: ShownUnit) -> ShownUnit:
        """Drop a displayed teardown, and the changes that `--no-destroy` would stop."""
        if shown.action == Action.TEARDOWN:
            return ShownUnit()
        lost = lost_resources(shown.resources) if self.kind in TERRAFORM_KINDS else ()
        return replace(shown, resources=tuple(change for change in shown.resources if change not in lost))

    def stateless(self) -> ShownUnit:
        """Return the replacements that `--no-destroy` allows. Stopping at them would keep a failed release live."""
        if self.kind not in TERRAFORM_KINDS or self.changes.action == Action.TEARDOWN:
            return ShownUnit()
        allowed = self.without_data_loss(self.changes).resources
        return ShownUnit(resources=tuple(change for change in allowed if change.action is ResourceAction.REPLACE))


def with_review(inputs: ActionInputs, file: Path, process: Surroundings) -> ActionInputs:
    """Return the inputs with `--shown=FILE`, unless a reviewer approved the run. Raises NYL-ACTION-INPUT."""
    [environment] = inputs.environments
    planned = planned_units(inputs).get(environment, {}) if inputs.plan_file else {}
    inputs, shown = _with_digests(inputs, planned)
    wanted = {unit: change for unit, change in _destructions(planned) if unit not in shown}
    # With a plan file, a destruction that it does not list waits in any case.
    if wanted or not inputs.plan_file or any(map(is_manual, planned.values())):
        if _has_reviewer(inputs, process):
            write_out(f"A reviewer approved this run for {environment}.\n")
            return dataclasses.replace(inputs, is_reviewed=True)
        if inputs.is_deploy:
            # The merged comments describe the branch, not the chosen commit.
            shown |= {unit: destruction.stateless() for unit, destruction in wanted.items()}
        elif wanted:
            shown |= _from_comments(inputs, wanted, process)
    file.write_bytes(msgspec.json.encode({"environments": {environment: {"units": shown}}}))
    return dataclasses.replace(inputs, arguments=(f"--shown={file}", *inputs.arguments))


def is_overwritten(repository: Repository, before: str, merged: str, later: Sequence[str]) -> bool:
    """Return whether one of the `later` commits reverted or rewrote part of the change from `before` to `merged`."""
    change = list(_hunks(repository, before, merged)) if later else []
    return any(
        hunk.overwrites(earlier)
        for commit in later
        for hunk in _hunks(repository, f"{commit}^", commit)
        for earlier in change
    )


def merged_requests(
    workspace: Workspace, github: GitHub, repository: str, among: Set[str] | None = None
) -> Iterator[PullRequest]:
    """Yield the pull requests that the latest commits merged, newest first. Raises client and remote errors.

    `among` restricts the search to these commits.
    """
    for commit in _branch_commits(workspace)[:_MAX_COMMITS]:
        if among is None or commit.id in among:
            requests = commit_pull_requests(github, checked_repository(repository), commit.id)
            yield from _merging(requests, commit.id, repository)


class MergedPlans:
    """Reads one environment's plans from the token's own comments. Raises client, remote and state errors."""

    def __init__(self, workspace: Workspace, environment: str, github: GitHub, repository: str) -> None:
        self._workspace = workspace
        self._environment = environment_named(workspace, environment)
        self._github = github
        self._repository = checked_repository(repository)
        self._requests = cache(partial(commit_pull_requests, github, self._repository))
        self._sections = cache(self._read_sections)
        self._is_unattended = cache(partial(is_unattended, github))
        self._is_overwritten = cache(partial(is_overwritten, workspace.repository))

    def shown(self, wanted: Mapping[str, Destruction]) -> Iterator[tuple[int, str, ShownUnit]]:
        """Yield a pull request's number, a unit and its displayed changes, newest first, until all are covered.

        Logs why a comment does not count for a unit that it lists.
        """
        source = self._environment.source
        if source.promotion_path:
            return  # a pull request's plan does not describe the version that a later promotion deploys
        store = States(self._workspace).store(self._environment)
        runs = _last_runs(store, {unit: destruction.names for unit, destruction in wanted.items()})
        if source.commit:
            runs = {unit: LastRun(run.time) for unit, run in runs.items()}  # a pin is older than the commit that set it
        commits = _branch_commits(self._workspace)
        since = {unit: _commits_since(commits, run) for unit, run in runs.items()}
        ids = [commit.id for commit in commits]
        seen = dict.fromkeys(wanted, ShownUnit())
        for index, commit in enumerate(ids[:_MAX_COMMITS]):
            units = [unit for unit in wanted if commit in since[unit] and not seen[unit].covers(wanted[unit].changes)]
            if not units:
                return
            for request in _merging(self._requests(commit), commit, self._repository):
                for unit, section in product(units, self._sections(request)):
                    shown = self._reviewed(request, section, unit, wanted[unit])
                    if shown == ShownUnit():
                        continue
                    if self._is_outdated(request, unit, ids, index):
                        _log_rejection(request, unit, "a later commit changed the same lines")
                        continue
                    seen[unit] |= shown
                    yield request.number, unit, shown

    def _read_sections(self, request: PullRequest) -> list[ShownEnvironment]:
        """Return the environment's part of each comment about the pull request's final head."""
        sections = []
        for comment in own_comments(self._github, CommentTarget(self._repository, request.number)):
            record = read_shown(comment.body or "")
            if record is not None and record.head == request.head_sha:
                section = record.environments.get(self._environment.name)
                if section is not None and section.project == project_digest(self._workspace):
                    sections.append(section)
        return sections

    def _reviewed(self, request: PullRequest, section: ShownEnvironment, unit: str, wanted: Destruction) -> ShownUnit:
        """Return a unit's displayed changes that the merge approved."""
        if unit in section.pending:
            _log_rejection(request, unit, "its changes were already pending on the base branch")
        if unit in section.uncompared:
            _log_rejection(request, unit, "the unit could not be compared with the base branch")
        displayed = section.units.get(unit, ShownUnit())
        shown = wanted.matching(displayed, section.replacements.get(unit, Replacements()))
        if shown != displayed:
            _log_rejection(request, unit, "it showed a replacement with other values")
        harmless = wanted.without_data_loss(shown)
        if harmless != shown and self._is_unattended(request):
            _log_rejection(request, unit, "a bot opened and merged the pull request, and no person approved it")
            return harmless
        return shown

    def _is_outdated(self, request: PullRequest, unit: str, commits: Sequence[str], index: int) -> bool:
        """Return whether a later commit that may affect the unit overwrote part of the pull request's change."""
        later = tuple(commit for commit in commits[:index] if not self._lists_as_pending(commit, unit))
        earlier = commits[index + 1 :]
        if not later or not earlier:
            return False
        rebased = list(takewhile(lambda commit: request in self._requests(commit), earlier[:-1]))
        return self._is_overwritten(earlier[len(rebased)], commits[index], later)

    def _lists_as_pending(self, commit: str, unit: str) -> bool:
        """Return whether a commit's pull request lists the unit as already pending, and so does not change it."""
        merged = _merged(self._requests(commit), self._repository)
        return any(unit in section.pending for request in merged for section in self._sections(request))


def _log_rejection(request: PullRequest, unit: str, reason: str) -> None:
    write_out(f"The plan comment of #{request.number} does not count for {one_line(unit)}: {reason}.\n")


def _merged(requests: Sequence[PullRequest], repository: str) -> list[PullRequest]:
    """A commit's pull requests can include open ones, and those of other repositories in its fork network."""
    return [request for request in requests if not request.is_open and request.repository.lower() == repository.lower()]


def _merging(requests: Sequence[PullRequest], commit: str, repository: str) -> list[PullRequest]:
    """GitHub reports the merge commit, the squashed commit or the last rebased commit as `merge_sha`."""
    return [request for request in _merged(requests, repository) if request.merge_sha == commit]


def _with_digests(inputs: ActionInputs, planned: _Planned) -> tuple[ActionInputs, dict[str, ShownUnit]]:
    """Treat each digest in `approve` as a plan that was seen. The digest of a teardown also allows that teardown."""
    [environment] = inputs.environments
    approvals = list[str]()
    teardowns = list[str]()
    shown = dict[str, ShownUnit]()
    for approval in (named for text in inputs.approve for named in _with_unit(text, planned)):
        name, _, digest = approval.partition("=")
        unit = name.removeprefix(f"{environment}/")
        entry = planned.get(unit, {})
        is_planned = digest == approval_digest(entry)
        leaves = entry.get("action") == Action.TEARDOWN
        identifies_inputs = is_planned and "changeDigest" not in entry
        approvals.append(name if identifies_inputs else approval)
        if is_digest(digest):
            action = Action.TEARDOWN if leaves and is_planned else Action.EXECUTE
            shown[unit] = ShownUnit(action.value, change_digest=digest)
            teardowns += [unit] if leaves and not allows_teardown(inputs, environment, unit) else []
    return dataclasses.replace(
        inputs, approve=tuple(approvals), allow_teardown_of=(*inputs.allow_teardown_of, *teardowns)
    ), shown


def _with_unit(approval: str, planned: _Planned) -> list[str]:
    """Complete a bare digest with the unit that has it. Equal plans of several units are ambiguous."""
    if not is_digest(approval):
        return [approval]
    units = [unit for unit, entry in planned.items() if approval_digest(entry) == approval]
    if len(units) != 1:
        raise NylError(
            Code.ACTION_INPUT,
            f"The digest {approval} does not identify one unit in this run's plan.",
            f"copy the unit's name with its digest from the job that stopped it, as in UNIT={approval}",
        )
    return [f"{units[0]}={approval}"]


def _destructions(planned: _Planned) -> Iterator[tuple[str, Destruction]]:
    for unit, entry in planned.items():
        # A plugin may report destructions without addresses. A Command reports none.
        is_opaque = "resources" not in entry and entry.get("kind") != "Command"
        changes = ShownUnit(
            (Action.TEARDOWN if entry["action"] == Action.TEARDOWN else Action.EXECUTE).value,
            guarded(msgspec.convert(entry.get("resources", ()), tuple[ResourceChange, ...])),
            entry.get("changeDigest") if is_opaque else None,
        )
        if changes != ShownUnit():
            inputs = frozenset(filter(None, map(entry.get, ("executionKey", "inputsDigest", "ownInputsDigest"))))
            targets = replacement_targets(changes.resources, entry.get("resourceValues"))
            names = frozenset({unit, entry.get("movedFrom", unit)})
            yield unit, Destruction(changes, names, inputs, targets, entry.get("kind", ""))


def _has_reviewer(inputs: ActionInputs, process: Surroundings) -> bool:
    try:
        context = ActionsContext.from_environ(process.environ)
        if context is None:
            return False
        return is_reviewed(review_history(api_client(inputs.token, context, process), context), inputs.environments[0])
    except Exception as error:
        _warn("whether a reviewer approved this run", error)
        return False


def _warn(subject: str, error: Exception) -> None:
    problem = diagnose(error)[0]
    message = f"Could not look up {subject}, so some units may wait. {problem.message}\nfix: {problem.fix}"
    write_out(f"{workflow_command('warning', message, title=problem.code.value)}\n")


def _from_comments(
    inputs: ActionInputs, wanted: Mapping[str, Destruction], process: Surroundings
) -> dict[str, ShownUnit]:
    shown: dict[str, ShownUnit] = {}
    try:
        context = ActionsContext.from_environ(process.environ)
        if context is None:
            return {}
        github = api_client(inputs.token, context, process)
        plans = MergedPlans(open_workspace(process), inputs.environments[0], github, context.repository)
        for number, unit, changes in plans.shown(wanted):
            shown[unit] = shown.get(unit, ShownUnit()) | changes
            write_out(f"The plan comment of #{number} showed destructive changes to {one_line(unit)}.\n")
    except Exception as error:
        _warn("the plans of the merged pull requests", error)
    return shown


def _hunks(repository: Repository, old: str, new: str) -> Iterator[Hunk]:
    patch = repository.checked("diff-tree", "-p", "-r", "-U0", "--no-renames", old, new)
    for section in _FILE.split(patch)[1:]:
        header, *hunks = section.split(b"\n@@ ")
        for hunk in hunks:
            lines = hunk.split(b"\n")[1:]
            removed, added = (frozenset(line[1:] for line in lines if line[:1] == sign) for sign in (b"-", b"+"))
            yield Hunk(header.partition(b"\n")[0], removed, added)


def _last_runs(store: StateStore, names: Mapping[str, Set[str]]) -> dict[str, LastRun]:
    """Return each unit's last run. `names` maps a unit to its current and previous names. Raises state errors."""
    found: dict[str, LastRun] = {}
    oldest = LastRun(0)
    for count, entry in enumerate(islice(walk(store.access, store.read().observed_commit), _MAX_TRANSITIONS), 1):
        results = entry.record.units.items()
        ran = {name for name, unit in results if isinstance(unit, dict) and unit.get("result") in _RAN}
        run = LastRun(entry.at.ns / 1e9, entry.record.trailers.get(SOURCE_COMMIT))
        found = {unit: run for unit in names if ran & names[unit]} | found
        if len(found) == len(names):
            break
        if count == _MAX_TRANSITIONS:
            oldest = LastRun(run.time)
    return dict.fromkeys(names, oldest) | found


def _branch_commits(workspace: Workspace) -> list[Commit]:
    """Return HEAD and its first parents, newest first. Raises NYL-REMOTE-UNAVAILABLE."""
    head = str(workspace.head)
    lines = list[str]()
    for _ in deepening(own_remote(workspace), head):
        listing = workspace.repository.checked(
            "rev-list", "--first-parent", "--timestamp", f"-{_MAX_COMMITS + 1}", head
        )
        lines = listing.decode().splitlines()
        if len(lines) > _MAX_COMMITS:
            break
    return [Commit(commit, int(time)) for time, commit in map(str.split, lines)]


def _commits_since(commits: Sequence[Commit], run: LastRun) -> list[str]:
    """Return the commits that a run did not contain. If its source is not among them, the time decides."""
    if any(commit.id == run.source for commit in commits):
        return [commit.id for commit in takewhile(lambda commit: commit.id != run.source, commits)]
    return [commit.id for commit in takewhile(lambda commit: commit.time > run.time, commits)]
