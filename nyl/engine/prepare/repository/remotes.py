"""Resolve and fetch source commits from the project's repository or another one.

For example, `SourceRemote(workspace).revision("main")` fetches the remote's `main` and returns its commit.

Every fetch costs a round trip, so a command first lists the refs that it will need with `watch`. The next fetch from
the project's remote, such as that of a state, then brings them too. `workspace.watched_refs` keeps the list and the
results for all instances. Choose a method by how recent a ref's tip must be:

    known_tips      the tips that the clone has from earlier commands; does not fetch
    presumed_tips   the same, but may guess which branch is the default
    fetched_tips    the tips that this command has fetched so far; does not fetch
    tips            fetches a ref, unless this command already has
    current_tips    fetches a ref again if its tip may be older than nyl's state
    matching_tips   lists the remote's refs that match globs, without fetching their commits

A "pattern" is a full ref, a glob such as `refs/heads/release/*`, or `HEAD` for the remote's default branch.
"""

import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import cached_property

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.repository.content import CommitContent
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.deepening import deepening, fetch_commit
from nyl.git.history import Reachability, fetch_nearby, is_ancestor, search_history
from nyl.git.local_refs import last_shared_commits
from nyl.git.objects import ObjectReader
from nyl.git.project_remote import checked_remote_name, remote_name
from nyl.git.refs import check_ref_name
from nyl.git.remote.local import EmbeddedRemote, Offline
from nyl.git.remote.ref_search import WatchingRemote, search_refs
from nyl.git.remote.remotes import Remote
from nyl.git.shallow import FULL_DEPTH
from nyl.git.worktree.clones import Clones
lazy from nyl.git.remote.mirrors import mirror

_BRANCHES = "refs/heads/"
_TAGS = "refs/tags/"

_DEFAULT_BRANCH = "HEAD"
_USUAL_DEFAULTS = ("main", "master", "trunk", "develop")
_BRANCH_VARIABLES = ("CI_COMMIT_BRANCH", "BUILDKITE_BRANCH", "BUILD_SOURCEBRANCH", "BRANCH_NAME")
"""The branch of a detached checkout in GitLab, Buildkite, Azure Pipelines and Jenkins."""
_ABBREVIATED_ID = re.compile("[0-9a-f]{7,}")
_ANCESTRY = re.compile(r"([^~^]+)([~^].*)")  # splits `main~2` into `main` and `~2`
_LOCAL_EXPRESSION = re.compile(r"@\Z|.*@\{|:/")  # `@`, `main@{1}` or `:/text`


def own_remote(workspace: Workspace) -> Remote | EmbeddedRemote:
    """Return the project's remote, or its own repository when it has none. Raises NYL-REMOTE-AMBIGUOUS."""
    name = checked_remote_name(workspace.repository)
    if name is None:
        return EmbeddedRemote(workspace.repository)
    return WatchingRemote(workspace.repository, name, workspace.watched_refs)


class SourceRemote:
    """Resolves a repository's revisions and fetches missing commits.

    The attribute `refs` lists and fetches the repository's refs. The methods tell four cases apart by its class:

        WatchingRemote    the usual case: the project's remote, whose fetches include the watched refs
        Remote            another repository, at `url`, which is fetched into a *mirror*, a bare copy in nyl's cache
        EmbeddedRemote    the project has no remote, so the clone's own refs are read
        Offline           the command has --local, so only the refs that are already fetched are read

    A `WatchingRemote` is also a `Remote`, and an `Offline` is also an `EmbeddedRemote`.
    """

    def __init__(self, workspace: Workspace, url: str | None = None) -> None:
        self.is_project = url is None
        self._workspace = workspace
        self._url = url
        self.refs: Remote | EmbeddedRemote
        if url is None:
            self.refs = own_remote(workspace)
        else:
            self.refs = mirror(workspace.repository, workspace.cache_folder, url)
        if workspace.is_local and isinstance(self.refs, Remote):
            self.refs = Offline(self.refs, is_mirror=url is not None)
        self.repository = self.refs.repository
        self._unwatched_tips: dict[str, str | None] = {}
        self._contents: dict[str, CommitContent] = {}

    @cached_property
    def objects(self) -> ObjectReader:
        """The repository's object reader."""
        return self._workspace.objects if self.is_project else ObjectReader(self.repository)

    def content(self, commit: str) -> CommitContent:
        """Return a fetched commit's files. Raises NYL-PATH-REFUSED like `Workspace.content`."""
        workspace = self._workspace
        if self._url is None:
            return workspace.content(commit)
        if commit not in self._contents:
            other = (self.repository, self._url)
            clones = Clones(workspace.repository, workspace.cache_folder, offline=workspace.is_local, other=other)
            self._contents[commit] = CommitContent(self.repository, commit, "", self.objects.tree(commit), clones)
        return self._contents[commit]

    @property
    def description(self) -> str:
        """The repository's name for messages, without credentials."""
        return self.refs.description

    @property
    def reads_only_local_refs(self) -> bool:
        """Whether only local refs are read, because there is no remote or the command has --local."""
        return isinstance(self.refs, EmbeddedRemote)

    # Resolving a revision

    def revision(self, revision: str) -> str:
        """Return the commit of a Git revision, and fetch it if necessary. Raises NYL-SOURCE-MISSING.

        A name is looked up among the remote's branches and tags. For the project's repository, the clone is tried next.
        """
        if _LOCAL_EXPRESSION.match(revision):
            return self._evaluate(revision, revision)
        if relative := _ANCESTRY.fullmatch(revision):
            start, suffix = relative.groups()
            return self._ancestor(self.revision(start), suffix, revision)
        if _is_commit_id(revision):
            return self._require_commit(revision)
        ref = self.revision_ref(revision)
        if commit := self.objects.resolve(self.tips(ref).get(ref, "")):
            self._keep_for_offline_use(ref, commit)
            return commit
        local = self._local_revision(revision) if self.is_project else None
        if local is None:
            raise self._missing_error(f"Revision {revision} was not found in {self.description}.", revision)
        return local

    def revision_ref(self, revision: str) -> str:
        """Fetch a revision and return its full ref: the branch, unless only a tag has that name."""
        candidates = self._candidate_refs(revision)
        self.watch(candidates)
        existing = (ref for ref in candidates if self.tips(ref))
        return next(existing, candidates[0])

    def pinned(self, commit: str, revision: str) -> str:
        """Fetch and return `commit`, at which the branch or tag `revision` is pinned. Raises NYL-SOURCE-MISSING."""
        # The commit is usually a little behind the checkout, and one fetch then connects it to the branch.
        fetch_nearby(self.refs, commit, self.known_tips(self._candidate_refs(revision)))
        if self.objects.resolve(commit) is None:
            self.tips(self.revision_ref(revision))
        return self._require_commit(commit)

    def has_commit(self, commit: str) -> bool:
        """Fetch a missing commit's files and return whether it exists. Raises NYL-REMOTE-UNAVAILABLE."""
        if self.objects.resolve(commit) is not None:
            return True
        self._fetch_with_watched(())
        return fetch_commit(self.repository, self.refs, commit)

    # Reading the tips of refs

    def watch(self, patterns: Iterable[str], revision: str | None = None) -> None:
        """Add refs and a revision to the next fetch from the project's remote. Globs and expressions are skipped."""
        if not isinstance(self.refs, WatchingRemote):
            return
        wanted = self._workspace.watched_refs.wanted
        if not wanted and self.repository.is_shallow:
            # On the first call, also watch the checkout's branch. If that branch has moved on, a commit between HEAD
            # and its tip could otherwise be fetched before the branch, and would then arrive without its history.
            wanted.update((self.attached_branch or _DEFAULT_BRANCH, *self.branch_names))
        wanted.update(pattern for pattern in patterns if "*" not in pattern)
        if revision is not None:
            with suppress(NylError):
                wanted.update(self._candidate_refs(revision))

    def known_tips(self, patterns: Sequence[str]) -> list[str]:
        """Return the tips that the project's clone has for these refs, without fetching. Globs are skipped."""
        if not self.is_project:
            return []
        named = [ref for ref in patterns if "*" not in ref]
        if isinstance(self.refs, Offline):
            return [*self.refs.tips(named)]
        if isinstance(self.refs, EmbeddedRemote):
            return list(self.refs.list(*named).values())
        tracking_refs = [
            f"refs/remotes/{remote_name(self.repository)}/{ref.removeprefix(_BRANCHES)}"
            for ref in named
            if ref.startswith(_BRANCHES) or ref == _DEFAULT_BRANCH
        ]
        # nyl's own fetches write to private refs, and do not update the remote-tracking ones.
        private_copies = [self.refs.kept_ref(ref) for ref in named]
        return [commit for ref in tracking_refs + private_copies if (commit := self.objects.resolve(ref))]

    def presumed_tips(self, patterns: Sequence[str]) -> list[str]:
        """Return `known_tips`. If there are none, guess that the default branch has a usual name, such as `main`.

        CI checkouts do not record the default branch, and querying it takes a round trip. Only a shallow clone guesses,
        and only in a command that checks its source commits again, as a reconcile does; see `confirm_later`.
        """
        tips = self.known_tips(patterns)
        may_guess = self._workspace.watched_refs.confirms_sources and self.repository.is_shallow
        lacks_default_branch = not tips and _DEFAULT_BRANCH in patterns
        if lacks_default_branch and may_guess:
            return self.known_tips([_BRANCHES + name for name in _USUAL_DEFAULTS])
        return tips

    def confirm_later(self, environment: str, commit: str, revisions: Sequence[str], patterns: Sequence[str]) -> None:
        """Note that a source commit was accepted from `presumed_tips`, and must be checked again after the next fetch.

        For example, the clone's `origin/main` contains the commit, but a force push has since removed it from `main`.
        The later check, `confirm_reachable`, then rejects it, unless it is on another protected ref or on a
        branch or tag in `revisions`. `patterns` lists all these refs, and is added to the next fetch.
        """
        if not self.reads_only_local_refs:
            self._workspace.unconfirmed.setdefault(environment, set()).add((commit, tuple(revisions)))
            self.watch(patterns)

    def fetched_tips(self, patterns: Sequence[str]) -> list[str]:
        """Return the tips of those refs that this command has already fetched from the project's remote."""
        return [commit for ref in patterns if (commit := self._workspace.watched_refs.fetched.get(ref))]

    def tips(self, *refs: str) -> dict[str, str]:
        """Return the tip of each ref that exists, by ref. Those not fetched yet are fetched without their history."""
        if isinstance(self.refs, WatchingRemote):
            self._fetch_with_watched(refs)
            fetched = self._workspace.watched_refs.fetched
        else:
            fetched = self._unwatched_tips
            for ref in set(refs) - fetched.keys():
                fetched[ref] = self.refs.fetch_tips([ref]).get(ref)
        return {ref: tip for ref in refs if (tip := fetched[ref])}

    def current_tips(self, *refs: str, as_of: str | None = None) -> list[str]:
        """Fetch these refs again and return their commits, or their `known_tips` if only local refs are read.

        Suppose that `main` was fetched first, and nyl's state later. The state may then record a deployed commit that
        is newer than the fetched tip. Pass the state's commit as `as_of` to fetch again only if that is possible: the
        fetch is skipped if every ref was fetched together with that commit, or after it.
        """
        fetched_with = self._workspace.watched_refs.fetched_with  # ref -> the commits that its tip is as recent as
        if self.reads_only_local_refs:
            tips = self.known_tips(refs)
        elif all(as_of in fetched_with.get(ref, ()) for ref in refs):
            tips = self.fetched_tips(refs)
        else:
            self.watch(refs)
            tips = list(self.refs.fetch_tips(refs).values())
        return [self.objects.resolve(tip) or tip for tip in tips]  # An annotated tag counts as its commit.

    def revision_tips(self, revision: str, as_of: str | None = None) -> list[str]:
        """Return the `current_tips` of the branch and the tag with this name. An ID or expression has none."""
        if _is_commit_id(revision) or _ANCESTRY.fullmatch(revision) or _LOCAL_EXPRESSION.match(revision):
            return []
        return self.current_tips(*self._candidate_refs(revision), as_of=as_of)

    def matching_tips(self, globs: Sequence[str]) -> dict[str, str]:
        """List the refs that match the globs, with their commits, in the order of the globs."""
        if not globs:
            return {}
        prefixes = [glob.partition("*")[0] + "*" for glob in globs]
        list_refs = self.refs.list_commits if isinstance(self.refs, Remote) else self.refs.list
        listing = list_refs(*prefixes)
        return {ref: listing[ref] for glob in globs for ref in sorted(listing) if fnmatchcase(ref, glob)}

    # Finding a commit on the remote's refs

    def search(self, commit: str, patterns: Sequence[str]) -> Reachability:
        """Check whether a commit is reachable from named refs or globs. Raises NYL-REMOTE-UNAVAILABLE."""
        named = self.tips(*(pattern for pattern in patterns if "*" not in pattern))
        globs = [pattern for pattern in patterns if "*" in pattern]
        list_refs = self.refs.list_once if isinstance(self.refs, WatchingRemote) else self.refs.list
        return search_refs(self.refs, commit, named, globs, list_refs)

    def listed_at(self, commit: str) -> list[str]:
        """Return the refs that pointed to a commit when `search` listed them."""
        listings = self._workspace.watched_refs.listings.values()
        return sorted({ref for listing in listings for ref, tip in listing.items() if tip == commit})

    def is_branch_tip(self, commit: str, as_of: str | None) -> bool:
        """Check whether one of the remote's branches points to the commit. `current_tips` explains `as_of`."""
        if self._workspace.is_local:  # Offline, the known tips may be as outdated as the commit.
            return False
        is_default = commit in self.current_tips(self.default_pattern, as_of=as_of)
        return is_default or commit in self.refs.list(f"{_BRANCHES}*").values()

    def has_dropped_history(self, commit: str, tips: Mapping[str, str]) -> bool:
        """Check whether a force push removed a commit, or one that it is based on, from the refs in `tips`."""
        if not isinstance(self.refs, WatchingRemote):
            return False
        # The reflogs of the remote-tracking branches show which part of the commit's history the remote once had.
        once_on_remote = set[str]()
        for ref in tips:
            branch = self.spelled(ref)
            if tracking_ref := self.refs.tracking_ref(branch):
                once_on_remote.update(last_shared_commits(self.repository, commit, tracking_ref))
        # The search returns None if the history is unavailable, which does not count as dropped.
        return any(search_history(self.refs, ancestor, tips.values()) is False for ancestor in once_on_remote)

    # The default branch and the checkout's branch

    @property
    def default_pattern(self) -> str:
        """The pattern for the default branch: `HEAD`, which the remote resolves.

        If only local refs are read, it is the full ref of the first of these that exists: the default
        branch that `git clone` recorded (only with --local), init.defaultBranch, `main`, and the current branch.
        """
        if not self.reads_only_local_refs:
            return _DEFAULT_BRANCH
        recorded_by_clone = self.refs.remote_default() if isinstance(self.refs, Offline) else None
        if recorded_by_clone is not None:
            return recorded_by_clone
        for name in (self.repository.config("init.defaultBranch"), "main"):
            if name and self.objects.resolve(_BRANCHES + name):
                return _BRANCHES + name
        branch = self.refs.default_branch()
        if branch is None:
            raise self._missing_error(f"{self.description} has no default branch: its HEAD is detached.", revision="")
        return branch

    def spelled(self, pattern: str) -> str:
        """Spell out the pattern `HEAD`: as a ref such as `refs/heads/main`, or as a note for messages if it has none.

        Any other pattern is returned unchanged.
        """
        if pattern != _DEFAULT_BRANCH:
            return pattern
        return self.refs.default_branch() or f"{pattern}, which does not point to a branch"

    @cached_property
    def attached_branch(self) -> str | None:
        """The full name of the checked-out branch; None if HEAD is detached."""
        name = self.repository.git("symbolic-ref", "--quiet", "HEAD").stdout
        return name.decode(errors="surrogateescape").strip() or None

    @cached_property
    def branch_names(self) -> tuple[str, ...]:
        """The full name of the checked-out branch, or the names that CI variables give a detached checkout."""
        if self.attached_branch:
            return (self.attached_branch,)
        refs = []
        for name in filter(None, map(self._workspace.environ.get, _BRANCH_VARIABLES)):
            with suppress(NylError):  # Buildkite names the branch of a fork `owner:branch`.
                branch_ref, *_ = self._candidate_refs(name.removeprefix(_BRANCHES))
                refs.append(branch_ref)
        return tuple(ref for ref in refs if ref.startswith(_BRANCHES))

    @cached_property
    def checkout_branch(self) -> str | None:
        """The full name of the checkout's branch, if known. A CI variable counts if the remote has that branch."""
        on_remote = (ref for ref in self.branch_names if self.fetched_tips([ref]) or self.refs.list(ref))
        return self.attached_branch or next(on_remote, None)

    def update_step(self, ref: str, tip: str) -> str:
        """Return the fix for a checkout that lacks a branch's `tip`: usually "run `git pull ...` and try again"."""
        branch = self.spelled(ref).removeprefix(_BRANCHES)
        remote = remote_name(self.repository)
        if remote is None:
            return f"run `git switch {shlex.quote(branch)}` and try again"
        if self._workspace.is_local:
            return f"run `git rebase --autostash {tip}` and try again"
        is_fast_forward = is_ancestor(self.repository, self._workspace.head or tip, [tip])
        option = "" if is_fast_forward else "--rebase "
        return f"run `git pull {option}{shlex.quote(remote)} {shlex.quote(branch)}` and try again"

    def _fetch_with_watched(self, refs: Sequence[str]) -> None:
        """Fetch these refs and the watched ones together, except those that this command has already fetched."""
        if not isinstance(self.refs, WatchingRemote):
            return
        self.watch(refs)
        watched = self._workspace.watched_refs
        if not_fetched := watched.wanted - watched.fetched.keys():
            self.refs.fetch_tips(sorted(not_fetched))

    def _keep_for_offline_use(self, ref: str, commit: str) -> None:
        """Write the ref's commit to the private ref in which a later --local run looks for it."""
        if isinstance(self.refs, WatchingRemote):
            private_copy = self.refs.kept_ref(ref)
            if commit != self.objects.resolve(private_copy):
                self.repository.git("update-ref", private_copy, commit)

    def _ancestor(self, commit: str, suffix: str, revision: str) -> str:
        """Apply a suffix such as `~2`. In a shallow clone, `deepening` fetches more history after each failure."""
        for _ in deepening(self.refs, commit):
            with suppress(NylError):
                return self._evaluate(commit + suffix, revision)
        return self._evaluate(commit + suffix, revision)

    def _candidate_refs(self, revision: str) -> tuple[str, ...]:
        check_ref_name(revision)
        if revision.startswith("refs/"):
            return (revision,)
        return (_BRANCHES + revision, _TAGS + revision)

    def _local_revision(self, revision: str) -> str | None:
        """Resolve a revision that the remote has no ref for, such as a local branch or an abbreviated commit ID."""
        commit = self.objects.resolve(revision)
        may_be_unfetched = not commit and _ABBREVIATED_ID.fullmatch(revision) and self.repository.is_shallow
        if not may_be_unfetched:
            return commit
        if not isinstance(self.refs, Remote) or self._workspace.is_local or self._workspace.head is None:
            return None
        # Only a full ID can be fetched. Search the history of HEAD first, and then that of all branches and tags.
        for _ in deepening(self.refs, self._workspace.head):
            if commit := self.repository.resolve(revision):
                return commit
        self.refs.fetch_depth(FULL_DEPTH, f"{_BRANCHES}*", f"{_TAGS}*")
        return self.repository.resolve(revision)

    def _evaluate(self, expression: str, revision: str) -> str:
        """Return the commit of a Git expression. `revision` is the user's spelling, for the error."""
        # Not through the object reader: Git exits on expressions such as `@{upstream}` without an upstream.
        result = self.repository.git("rev-parse", "--verify", "--quiet", "--end-of-options", expression)
        commit = self.objects.resolve(result.stdout.decode().strip())
        if commit is None:
            fix = "correct the revision, or run `git fetch --unshallow` in a shallow clone"
            raise NylError(Code.SOURCE_MISSING, f"Revision {revision} does not refer to a commit.", fix)
        return commit

    def _require_commit(self, commit: str) -> str:
        found = self.objects.resolve(commit) if self.has_commit(commit) else None
        if found is None:
            raise self._missing_error(f"Commit {commit} was not found in {self.description}.", commit)
        return found

    def _missing_error(self, message: str, revision: str) -> NylError:
        return NylError(
            Code.SOURCE_MISSING,
            message,
            f"push {revision or 'a branch'} to that repository, or correct the source; `git ls-remote` lists the "
            "available refs",
        )


def _is_commit_id(revision: str) -> bool:
    return len(revision) in (40, 64) and all(char in "0123456789abcdef" for char in revision)
