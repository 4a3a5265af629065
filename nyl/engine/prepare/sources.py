"""Select the commits that an environment and its units run from.

Suppose that `prod` has `source: {revision: stable}`. `decide_source` fetches the tip of `stable`, and checks that one
of the environment's "protected refs" contains it, which keeps unreviewed code out. Those are `spec.protectedRefs`, or
else the default branch. See docs/concepts/how-nyl-works.md. A run calls:

1. `watch_sources`. To *watch* a ref is to add it to the next fetch, so that one fetch serves all environments.
2. `decide_source` or `promoted_source`, which may accept a commit by the refs that the clone already has.
3. `UnitSources`, for the spec fields that name a path or another revision, such as a Terraform unit's `source`.
4. `confirm_reachable`, after it has read the state. This repeats the check of step 2 with the fetched refs.

A ref's *tip* is the commit that it points to. `SourceRemote` reads tips in several ways:

    presumed_tips   from the clone, without a fetch, so they may be outdated
    fetched_tips    only those that this command has already fetched
    current_tips    fetched again if necessary
    matching_tips   listed for a glob such as `release/*`, which cannot be watched

Other functions are separate from these steps:

* `newer_tips` finds the tips to which the source commit's branch has moved on.
* `allowed_tips` and `check_allowed_source` tell which other commits an environment may run from.
* `as_squashed` returns the commit that a squash merge of a pull request would create.
* `uncommitted_notice` warns a run from HEAD about uncommitted changes that would affect it. With --worktree, a run
  deploys those changes as a temporary commit, the *snapshot*. See `check_snapshot_source` and `snapshot_notice`.
"""

import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import cached_property

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.core.manual import IF_REWRITTEN
from nyl.core.pointers import field_path
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.requests import Proposal
from nyl.engine.prepare.content import MAIN, Content
from nyl.engine.prepare.inputs import UnitContents, UnitInputs
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.state_commits import reject_state_commit
from nyl.engine.prepare.units import CheckedUnit, declared_inputs, inputs_of
from nyl.engine.prepare.workspace import Workspace
from nyl.git.history import fetch_nearby, is_ancestor, precedes
from nyl.git.merges import squash_commit
from nyl.git.remote.local import Offline
from nyl.git.trees import TreeListing
from nyl.git.worktree.snapshots import WorktreeSnapshot
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, EnvironmentSource, GitRepository, named_repository
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import SourceRecord
from nyl.state.model.promotions import PromotionRecord
from nyl.units.inputs import SourceField


class Source(Struct, frozen=True):
    """A run's source commit. `override` is the --source argument; `snapshot` is set for --worktree."""

    commit: str
    override: str | None = None
    snapshot: WorktreeSnapshot | None = None
    is_proposal: bool = False
    """Whether the commit is only planned and not deployed, even if `proposal` is None, as for a base branch's tip."""
    promotion: PromotionRecord | None = None
    """The record of the promotion that supplied the commit, if any."""
    proposal: Proposal | None = None
    """The pull request or push that the command was asked to plan, if this is its commit."""

    @property
    def revision(self) -> str:
        """The revision recorded in desired documents."""
        return self.snapshot.ref if self.snapshot else self.commit

    @property
    def tip(self) -> str:
        """The commit to use for questions of ancestry: `commit`, or the one that a snapshot was taken on top of."""
        return (self.snapshot.base if self.snapshot else None) or self.commit

    @property
    def is_promoted_rollback(self) -> bool:
        """Whether a rollback of a promotion selected the commit."""
        return self.promotion is not None and self.promotion.rollback

    @property
    def worktree(self) -> dict[str, object] | None:
        """The snapshot's fields in reports."""
        snapshot = self.snapshot
        if snapshot is None:
            return None
        return {"snapshot": snapshot.commit, "base": snapshot.base, "ref": snapshot.ref, "files": snapshot.files}

    @property
    def details(self) -> dict[str, object]:
        """The transition summary's fields for an overridden source."""
        override = {"revision": self.override, "commit": self.commit} if self.override is not None else None
        fields = {"sourceOverride": override, "worktreeSource": self.worktree}
        return {name: value for name, value in fields.items() if value is not None}


def decide_source(workspace: Workspace, environment: Environment, override: str | None) -> Source:
    """Select and check the source commit: --source (`override`), or else `spec.source`, or else HEAD.

    Raises NYL-SOURCE-MISSING and NYL-SOURCE-UNREACHABLE.
    """
    remote = SourceRemote(workspace)
    declared = environment.source
    needs_protected_ref = not environment.allow_unprotected_source
    if override is not None:
        source = Source(remote.revision(override), override)
    elif declared.commit is not None and declared.revision is not None:
        # A pinned commit must be on its revision or on a protected ref, even with `allowUnprotectedSource`.
        source = Source(remote.pinned(declared.commit, declared.revision))
        _require_reachable(remote, environment, source.commit, revisions=[declared.revision])
        return source
    elif (revision := declared.revision or declared.commit) is not None:
        source = Source(remote.revision(revision))
    else:
        source = Source(head_commit(workspace))
        if needs_protected_ref:
            # Fetch the last few commits too. A reconcile compares HEAD with the deployed commit, usually one of them.
            workspace.watched_refs.include_recent_history()
    if needs_protected_ref:
        _require_reachable(remote, environment, source.commit, revisions=[])
        if any("*" in pattern for pattern in environment.protected_refs or ()):
            # A glob such as `release/*` cannot be watched, so watch the matching refs that probably have the commit.
            remote.watch(_likeliest_refs(remote, environment, source.commit))
    return source


def as_squashed(workspace: Workspace, source: Source) -> str:
    """Return a proposal as a single commit on top of its base. Any other source commit is returned unchanged.

    Suppose that one commit of a branch gives a unit `deletionPolicy: Retain`, and the next removes the unit. A squash
    merge loses that setting, so the plan must not rely on it.
    """
    proposal = source.proposal
    if proposal is None:
        return source.commit
    base = proposal.base
    if base is None and proposal.branch:
        ref = f"refs/heads/{proposal.branch}"
        base = SourceRemote(workspace).tips(ref).get(ref)
    return squash_commit(workspace.repository, source.commit, base) if base else source.commit


def watch_sources(workspace: Workspace, environments: Iterable[Environment]) -> None:
    """Add the refs that select and protect the environments' source commits to the first fetch."""
    remote = SourceRemote(workspace)
    reads_only_local_refs = remote.is_embedded
    if reads_only_local_refs:
        return
    if workspace.config.secrets.uses_sops:
        remote.watch([remote.default_pattern, *remote.branch_names])  # `SecretsFile` looks there for newer secrets
    for environment in environments:
        revision = environment.source.revision
        remote.watch(() if environment.allow_unprotected_source else _protected_patterns(remote, environment))
        if revision is not None:
            # `check_source` reads the default branch, to stop an old job if `spec.source` has changed there since.
            remote.watch([remote.default_pattern], revision)


def newer_tips(remote: SourceRemote, environment: Environment, commit: str, as_of: str | None) -> dict[str, str]:
    """Fetch the tips to which a protected source commit's branch has moved on, and map each tip to its ref.

    For example, if `commit` is on the default branch, which has since moved to commit B, the result is `{B: "HEAD"}`.

    A commit can be on several branches. `_candidate_tip_groups` yields them, the likeliest first, and the first group
    that contains the commit is used. Each tip was read no earlier than the state commit `as_of`.
    """
    for group in _candidate_tip_groups(remote, environment, commit, as_of):
        refs_at_commit = {ref for ref, tip in group if tip == commit}
        other_tips = [(ref, tip) for ref, tip in group if tip != commit]
        if refs_at_commit:
            # A ref that points to the commit is its branch, so ignore the other refs. That branch can still be ahead:
            # offline, it is listed with both its local tip and its fetched one.
            other_tips = [(ref, tip) for ref, tip in other_tips if ref in refs_at_commit]
        ahead = {tip: ref for ref, tip in other_tips if precedes(remote.repository, remote.refs, commit, tip, ())}
        group_contains_commit = bool(refs_at_commit or ahead)
        if group_contains_commit:
            # `has_commit` fetches the tip's files, which are still missing if its branch only matches a glob.
            return {tip: ref for tip, ref in ahead.items() if remote.has_commit(tip)}
    return {}


def allowed_tips(workspace: Workspace, environment: Environment) -> Iterator[str]:
    """Yield an environment's source commit if it has one, then fetch and yield the other refs that it may run from."""
    remote = SourceRemote(workspace)
    with suppress(NylError):
        commit = decide_source(workspace, environment, override=None).commit
        confirm_reachable(workspace, environment)
        yield commit
    patterns = _protected_patterns(remote, environment)
    if environment.allow_unprotected_source:
        patterns += ("refs/heads/*",)
    named = remote.tips(*(pattern for pattern in patterns if "*" not in pattern))
    yield from filter(None, map(remote.objects.resolve, named.values()))
    matching = remote.matching_tips([pattern for pattern in patterns if "*" in pattern])
    yield from filter(remote.has_commit, matching.values())


def promoted_source(workspace: Workspace, environment: Environment, record: PromotionRecord) -> Source:
    """Fetch and check a promoted commit. Raises NYL-SOURCE-UNREACHABLE."""
    _fetch_allowed(SourceRemote(workspace), environment, record.source_commit)
    return Source(record.source_commit, promotion=record)


def check_allowed_source(workspace: Workspace, environment: Environment, commit: str) -> None:
    """Fetch a commit, and raise NYL-SOURCE-UNREACHABLE unless the environment may run from it."""
    _fetch_allowed(SourceRemote(workspace), environment, commit)
    confirm_reachable(workspace, environment)


def confirm_reachable(workspace: Workspace, environment: Environment) -> None:
    """Repeat the checks that relied on cached refs, which a force push outdates. Raises NYL-SOURCE-UNREACHABLE.

    Fetching the state from the same remote has refreshed those refs, so this usually needs no round trip.
    """
    for commit, revisions in sorted(workspace.unconfirmed.pop(environment.name, ())):
        remote = SourceRemote(workspace)
        fetched_tips = remote.fetched_tips(_allowed_patterns(remote, environment, revisions))
        if not is_ancestor(remote.repository, commit, fetched_tips):
            _require_reachable_on_remote(remote, environment, commit, revisions)


def snapshot_notice(environment: str, source: Source) -> tuple[Diagnostic, ...]:
    """Warn with NYL-SOURCE-WORKTREE that a snapshot's results do not correspond to a commit."""
    if source.snapshot is None:
        return ()
    return (
        Diagnostic(
            Code.SOURCE_WORKTREE,
            f"{environment} uses working tree snapshot {source.commit}, which is based on "
            f"{source.snapshot.base or 'no commit'} and includes uncommitted changes",
            "commit the changes and run without --worktree for reproducible results",
            Severity.WARNING,
            environment,
        ),
    )


def check_snapshot_source(workspace: Workspace, environment: Environment) -> None:
    """Raise NYL-SOURCE-UNREACHABLE unless the environment may deploy unprotected sources, such as a snapshot.

    Rendering errors and NYL-WORKTREE-REFUSED take precedence, because that setting would not fix them.
    """
    if environment.allow_unprotected_source:
        return
    for unit in workspace.worktree.render(environment).units.values():
        if inputs_of(unit, workspace.driver_of(unit)).requires_commit:
            raise _needs_commit(unit).about(environment=environment.name)
    raise NylError(
        Code.SOURCE_UNREACHABLE,
        f"Environment {environment.name} requires a commit on a protected ref and cannot use a working tree snapshot.",
        f"commit and merge the changes, or set `spec.allowUnprotectedSource: true` on Environment {environment.name}",
        environment=environment.name,
    )


class UnitSources(Struct, dict=True):
    """Finds the files of one environment's units, fetching each repository and revision once.

    A `SourceField` of a unit's spec names a path, and optionally a repository and a revision. By default, the path is
    in the run's source commit, `source`. A URL of None stands for the project's repository.
    """

    workspace: Workspace
    environment: Environment
    source: Source
    repositories: Mapping[str, GitRepository]
    remotes: dict[str | None, SourceRemote] = {}
    _commits: dict[tuple[str | None, str, str | None], str] = {}

    def contents(self, unit: CheckedUnit) -> UnitContents:
        """Return the files of the source commit, under the key `MAIN`, and those of each of a unit's source fields.

        Raises NYL-WORKTREE-REFUSED if the unit needs a commit, but the run uses a snapshot.
        """
        inputs = declared_inputs(unit)
        if self.source.snapshot is not None:
            if inputs.requires_commit:
                raise _needs_commit(unit.rendered)
            # A snapshot does not contain the files of submodules.
            inputs = replace(inputs, files=tuple(replace(files, submodules=False) for files in inputs.files))
        contents = {MAIN: self._source_commit_files}
        records: dict[str, SourceRecord] = {}
        for field in inputs.sources:
            url = repository_url(field, self.repositories, unit.rendered.location)
            content = self.content(url, field)
            contents[field.pointer] = content
            records[field.pointer] = SourceRecord(content.commit, content.rooted(field.path), url)
        return UnitContents(unit, inputs, contents, records)

    @cached_property
    def _source_commit_files(self) -> Content:
        return self.workspace.content(self.source.commit)

    def content(self, url: str | None, source: SourceField) -> Content:
        """Return the files of a source field, whose repository is `url`. Raises NylError if they are unavailable."""
        if url is None and source.revision is None:
            return self._source_commit_files
        commit = self._commit(url, source)
        return self._remote(url).content(commit)

    def _commit(self, url: str | None, field: SourceField) -> str:
        if field.revision is None:
            raise NylError(
                Code.SOURCE_MISSING,
                f"`{field_path(field.pointer, 'spec')}` refers to the repository {url} without a revision.",
                "add `revision`, and optionally `commit` to pin it",
            )
        key = (url, field.revision, field.commit)
        if key not in self._commits:
            remote = self._remote(url)
            if field.commit is None:
                self._commits[key] = remote.revision(field.revision)
            else:
                self._commits[key] = remote.pinned(field.commit, field.revision)
                _check_unit_pin(self.environment, remote, field.commit, field.revision)
        return self._commits[key]

    def _remote(self, url: str | None) -> SourceRemote:
        if url not in self.remotes:
            self.remotes[url] = SourceRemote(self.workspace, url)
        return self.remotes[url]


def repository_url(
    source: SourceField, repositories: Mapping[str, GitRepository], location: Location | None
) -> str | None:
    """Return a source field's repository URL, or None for the project's. Raises NYL-REPOSITORY-UNKNOWN."""
    if source.repository_ref is None:
        return source.repository
    return named_repository(source.repository_ref, repositories, location).url


def uncommitted_notice(
    workspace: Workspace, environment: Environment, source: Source, units: Iterable[tuple[UnitContents, UnitInputs]]
) -> tuple[Diagnostic, ...]:
    """Warn about uncommitted declarations and input files. Reuses the `git status` that loaded the project."""
    if source.commit != workspace.head or source.snapshot or source.is_proposal or source.override:
        return ()
    changed = workspace.worktree_files.changed
    if not changed:
        return ()
    projects = (workspace.worktree, workspace.project_at(source.commit))
    relevant = {file for project in projects for file in _declaration_files(project, environment.name)}
    changed_files = replace(workspace.content(source.commit), entries=_placeholder_listing(changed))
    for unit, inputs in units:
        relevant.update(_input_files(unit, inputs, changed_files))
    if relevant.isdisjoint(changed):
        return ()
    commands = "plan and reconcile" if environment.allow_unprotected_source else "plan"
    return (
        Diagnostic(
            Code.SOURCE_UNCOMMITTED,
            f"{environment.name} uses commit {source.commit[:12]} without the uncommitted changes to "
            f"{enumerated(sorted(relevant & changed))}.",
            f"commit the changes, or {commands} with --worktree",
            Severity.WARNING,
            environment.name,
        ),
    )


def _require_reachable(remote: SourceRemote, environment: Environment, commit: str, revisions: Sequence[str]) -> None:
    """Raise NYL-SOURCE-UNREACHABLE unless a protected ref or one of `revisions` contains the commit.

    `presumed_tips` are the clone's cached refs, which need no fetch. If they contain the commit, it is accepted for
    now, and `confirm_reachable` later checks it against the `fetched_tips`.
    """
    patterns = _allowed_patterns(remote, environment, revisions)
    if is_ancestor(remote.repository, commit, remote.presumed_tips(patterns)):
        remote.confirm_later(environment.name, commit, revisions, patterns)
    else:
        _require_reachable_on_remote(remote, environment, commit, revisions)


def _allowed_patterns(remote: SourceRemote, environment: Environment, revisions: Sequence[str]) -> tuple[str, ...]:
    return (*_protected_patterns(remote, environment), *map(_full_ref, revisions))


def _protected_patterns(remote: SourceRemote, environment: Environment) -> tuple[str, ...]:
    """Return the full patterns of the protected refs, which default to the default branch."""
    if not remote.is_project:
        return ()
    if environment.protected_refs is None:
        return (remote.default_pattern,)
    return tuple(map(_full_ref, environment.protected_refs))


def _full_ref(pattern: str) -> str:
    return pattern if pattern.startswith("refs/") else f"refs/heads/{pattern}"


def _require_reachable_on_remote(
    remote: SourceRemote, environment: Environment, commit: str, revisions: Sequence[str]
) -> None:
    patterns = [*_protected_patterns(remote, environment), *(remote.revision_ref(name) for name in revisions)]
    result = remote.search(commit, patterns)
    if result.is_reachable:
        return
    reject_state_commit(remote.objects, commit, Code.SOURCE_UNREACHABLE)
    # Deduplicate the default branch, which may be searched both by name and as HEAD.
    ref_names = list(dict.fromkeys(map(remote.spelled, sorted(result.searched) or patterns)))
    fix = _unreachable_fix(remote, environment, patterns)
    advice = "" if revisions else _plan_advice(remote, environment, commit, ref_names)
    # If the commit was purged because of a secret, pushing it would publish the secret again.
    if environment.source.promotion_path or remote.has_dropped_history(commit, result.searched):
        advice = Sentence(advice, IF_REWRITTEN)
    raise NylError(
        Code.SOURCE_UNREACHABLE,
        f"Commit {commit} is not reachable from any of: {enumerated(ref_names)} (of {remote.description}).",
        Sentence(fix, advice),
        environment=environment.name,
    )


def _unreachable_fix(remote: SourceRemote, environment: Environment, patterns: Sequence[str]) -> str:
    if environment.protected_refs is None and "HEAD" in patterns and remote.refs.default_branch() is None:
        branch = (remote.attached_branch or "main").removeprefix("refs/heads/")
        return (
            f"push {branch} and make it the remote's default branch, "
            f"or add `protectedRefs: [{branch}]` to the spec of {environment.name}"
        )
    push = "" if remote.is_embedded else " and push"
    return (
        f"merge the commit into one of these refs{push}, choose another source, "
        f"or change `spec.protectedRefs` of {environment.name}"
    )


def _plan_advice(remote: SourceRemote, environment: Environment, commit: str, protected: Sequence[str]) -> str:
    """Return the clause of a fix that names the command that plans an unprotected HEAD, or '' if there is none."""
    if commit != remote.objects.resolve("HEAD"):
        return ""
    follows_head = environment.source == EnvironmentSource()
    if remote.attached_branch in protected:
        plan = command("plan", environment.name, source=None if follows_head else "HEAD", local=True)
        return Sentence("; to preview unpushed commits, run ", plan)
    if not follows_head:
        return ""
    base = next((ref for ref in protected if ref.startswith("refs/heads/") and "*" not in ref), "main")
    branch = shlex.quote(base.removeprefix("refs/heads/"))
    plan = command("plan", environment.name, base=branch, local=isinstance(remote.refs, Offline))
    return Sentence("; to preview this branch, run ", plan)


def head_commit(workspace: Workspace) -> str:
    """Return the checked-out commit. Raises NYL-SOURCE-MISSING."""
    if workspace.head is None:
        raise NylError(
            Code.SOURCE_MISSING,
            "The repository has no commits, but nyl runs from a commit.",
            "commit the project with `git add -A && git commit -m 'Start a project'`, then run nyl again",
        )
    return workspace.head


def _likeliest_refs(remote: SourceRemote, environment: Environment, commit: str) -> list[str]:
    """Return the checkout's branch if it is protected, or else the protected refs that a search found at the commit."""
    patterns = _protected_patterns(remote, environment)

    def protected(refs: Iterable[str]) -> list[str]:
        return [ref for ref in refs if any(fnmatchcase(ref, pattern) for pattern in patterns)]

    return protected(remote.branch_names) or protected(remote.listed_at(commit))


def _candidate_tip_groups(
    remote: SourceRemote, environment: Environment, commit: str, as_of: str | None
) -> Iterator[list[tuple[str, str]]]:
    """Yield groups of (ref, tip) pairs that may be a commit's branch. Each is fetched only when it is needed."""

    def read(refs: Sequence[str]) -> list[tuple[str, str]]:
        if len(refs) > 1:
            remote.current_tips(*refs, as_of=as_of)  # one fetch for all
        return [(ref, tip) for ref in refs for tip in remote.current_tips(ref, as_of=as_of)]

    # An environment with `spec.source.revision` follows only that.
    if (revision := environment.source.revision) is not None:
        yield [(revision, tip) for tip in remote.revision_tips(revision, as_of)[:1]]
        return
    # Otherwise, try the checkout's branch first, or the refs that are already known to point to the commit.
    yield read(_likeliest_refs(remote, environment, commit))
    # Then try all protected refs, as for a merged feature branch. List globs only if no named ref is at the commit.
    patterns = _protected_patterns(remote, environment)
    tips = read([pattern for pattern in patterns if "*" not in pattern])
    if all(tip != commit for _, tip in tips):
        tips += remote.matching_tips([pattern for pattern in patterns if "*" in pattern]).items()
    # A tag or pull request protects its own commit, but no run follows it to a newer one.
    yield [(ref, tip) for ref, tip in tips if tip == commit or _is_branch(ref)]


def _is_branch(ref: str) -> bool:
    return ref == "HEAD" or ref.startswith("refs/heads/")


def _fetch_allowed(remote: SourceRemote, environment: Environment, commit: str) -> None:
    if remote.objects.resolve(commit) is None and not environment.allow_unprotected_source:
        fetch_nearby(remote.refs, commit, remote.presumed_tips(_protected_patterns(remote, environment)))
    if not remote.has_commit(commit):
        raise NylError(
            Code.SOURCE_UNREACHABLE,
            f"Commit {commit} was not found in {remote.description}.",
            f"push or fetch the commit, or promote another one to {environment.name}{IF_REWRITTEN}",
            environment=environment.name,
        )
    if not environment.allow_unprotected_source:
        _require_reachable(remote, environment, commit, revisions=[])


def _needs_commit(unit: RenderedUnit) -> NylError:
    """Build NYL-WORKTREE-REFUSED for a unit whose kind requires a committed source."""
    return NylError(
        Code.WORKTREE_REFUSED,
        f"Unit {unit.name} ({unit.kind}) requires a committed source and does not support --worktree.",
        "commit the changes and run without --worktree",
        unit=unit.name,
        location=unit.location,
    )


def _check_unit_pin(environment: Environment, remote: SourceRemote, commit: str, revision: str) -> None:
    """Raise NYL-SOURCE-UNREACHABLE unless a source field's `revision` contains its pinned `commit`.

    In the project's repository, a protected ref also suffices.
    """
    _require_reachable(remote, environment, commit, [revision])


def _declaration_files(project: Project, name: str) -> Iterator[str]:
    environment = project.environments[name]
    units = project.selected(environment)
    yield from (project.config.file, environment.location.file)
    yield from (unit.location.file for unit in units)
    yield from (group.location.file for group in project.groups.values())
    yield from (repository.location.file for repository in project.repositories.values())
    yield from project.kubernetes.files


def _placeholder_listing(paths: Collection[str]) -> TreeListing:
    """List paths as `<mode> <object ID> TAB <path> NUL` with a dummy mode and ID, so that globs can match them."""
    names = sorted(path.encode(errors="surrogateescape") for path in paths)
    return TreeListing(b"".join(b"100644 0\t%b\0" % name for name in names))


def _input_files(unit: UnitContents, inputs: UnitInputs, changed_files: Content) -> Iterator[str]:
    """Yield the committed input files, and the changed files that the globs match, which may be new."""
    for files in unit.inputs.files:
        if unit.contents[files.source].commit == changed_files.commit:
            yield from inputs.paths[files.source]
            # With an ignore file such as `.dockerignore`, `globs` are literal directory names, not patterns to match.
            if not files.ignore:
                yield from changed_files.selected_paths(files.globs)
