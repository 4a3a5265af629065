"""Resolve and fetch source commits from the project's repository or another one."""

import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import cached_property

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.content import Content
from nyl.engine.prepare.workspace import Workspace
from nyl.git.history import (
    Reachability,
    deepening,
    fetch_commit,
    fetch_nearby,
    is_ancestor,
    last_shared_commits,
    search_history,
)
from nyl.git.objects import ObjectReader
from nyl.git.refs import check_ref_name
from nyl.git.remote.local import EmbeddedRemote, Offline
from nyl.git.remote.mirrors import mirror
from nyl.git.remote.ref_search import WatchingRemote, search_refs
from nyl.git.remote.remotes import Remote
from nyl.git.repository import checked_remote_name, remote_name
from nyl.git.shallow import FULL_DEPTH
from nyl.git.worktree.clones import Clones

_BRANCHES = "refs/heads/"
_TAGS = "refs/tags/"

_DEFAULT_BRANCH = "HEAD"
_USUAL_DEFAULTS = ("main", "master", "trunk", "develop")
_BRANCH_VARIABLES = ("CI_COMMIT_BRANCH", "BUILDKITE_BRANCH", "BUILD_SOURCEBRANCH", "BRANCH_NAME")
"""The branch of a detached checkout in GitLab, Buildkite, Azure Pipelines and Jenkins."""
_ABBREVIATED_ID = re.compile("[0-9a-f]{7,}")
_ANCESTRY = re.compile(r"([^~^]+)([~^].*)")
_LOCAL_EXPRESSION = re.compile(r"@\Z|.*@\{|:/")


def own_remote(workspace: Workspace) -> Remote | EmbeddedRemote:
    """Return the project's remote, or its own repository when it has none. Raises NYL-REMOTE-AMBIGUOUS."""
    name = checked_remote_name(workspace.repository)
    if name is None:
        return EmbeddedRemote(workspace.repository)
    return WatchingRemote(workspace.repository, name, workspace.watched_refs)


class SourceRemote:
    """Resolves a repository's revisions and fetches missing commits.

    Without a URL, it uses the project's remote, or the local repository if there is none. A --local run uses only
    revisions that are already fetched.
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
        self._contents: dict[str, Content] = {}

    @cached_property
    def objects(self) -> ObjectReader:
        """The repository's object reader."""
        return self._workspace.objects if self.is_project else ObjectReader(self.repository)

    def content(self, commit: str) -> Content:
        """Return a fetched commit's files. Raises NYL-PATH-REFUSED like `Workspace.content`."""
        workspace = self._workspace
        if self._url is None:
            return workspace.content(commit)
        if commit not in self._contents:
            other = (self.repository, self._url)
            clones = Clones(workspace.repository, workspace.cache_folder, offline=workspace.is_local, other=other)
            self._contents[commit] = Content(self.repository, commit, "", self.objects.tree(commit), clones)
        return self._contents[commit]

    @property
    def description(self) -> str:
        """The repository's name for messages, without credentials."""
        return self.refs.description

    @property
    def is_embedded(self) -> bool:
        """Whether local branches are authoritative because there is no remote."""
        return isinstance(self.refs, EmbeddedRemote)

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
                refs.append(self._candidate_refs(name.removeprefix(_BRANCHES))[0])
        return tuple(ref for ref in refs if ref.startswith(_BRANCHES))

    @cached_property
    def checkout_branch(self) -> str | None:
        """The full name of the checkout's branch, if known. A CI variable counts if the remote has that branch."""
        on_remote = (ref for ref in self.branch_names if self.fetched_tips([ref]) or self.refs.list(ref))
        return self.attached_branch or next(on_remote, None)

    def is_branch_tip(self, commit: str, as_of: str | None) -> bool:
        """Check whether a branch points to the commit. Offline, the known tips may be as outdated as the commit."""
        if self._workspace.is_local:
            return False
        is_default = commit in self.current_tips(self.default_pattern, as_of=as_of)
        return is_default or commit in self.refs.list(f"{_BRANCHES}*").values()

    def update_step(self, ref: str, tip: str) -> str:
        """Return the instruction that updates the checkout to a branch's tip."""
        branch = self.spelled(ref).removeprefix(_BRANCHES)
        remote = remote_name(self.repository)
        if remote is None:
            return f"run `git switch {shlex.quote(branch)}` and try again"
        if self._workspace.is_local:
            return f"run `git rebase --autostash {tip}` and try again"
        is_fast_forward = is_ancestor(self.repository, self._workspace.head or tip, [tip])
        option = "" if is_fast_forward else "--rebase "
        return f"run `git pull {option}{shlex.quote(remote)} {shlex.quote(branch)}` and try again"

    def watch(self, patterns: Iterable[str], revision: str | None = None) -> None:
        """Add refs and a revision to the next fetch from the project's remote. Globs and expressions are skipped."""
        if not isinstance(self.refs, WatchingRemote):
            return
        wanted = self._workspace.watched_refs.wanted
        if not wanted and self.repository.is_shallow:
            # Fetched first, so that no commit without history ends up between the checkout and its upstream.
            wanted.update((self.attached_branch or _DEFAULT_BRANCH, *self.branch_names))
        wanted.update(pattern for pattern in patterns if "*" not in pattern)
        if revision is not None:
            with suppress(NylError):
                wanted.update(self._candidate_refs(revision))

    def tips(self, *refs: str) -> dict[str, str]:
        """Fetch refs without history. Those that this invocation has already fetched are not fetched again."""
        if isinstance(self.refs, WatchingRemote):
            self._fetch_with_watched(refs)
            fetched = self._workspace.watched_refs.fetched
        else:
            fetched = self._unwatched_tips
            for ref in set(refs) - fetched.keys():
                fetched[ref] = self.refs.fetch_tips([ref]).get(ref)
        return {ref: tip for ref in refs if (tip := fetched[ref])}

    def revision_ref(self, revision: str) -> str:
        """Return a revision's full ref: the branch, unless only a tag has that name."""
        candidates = self._candidate_refs(revision)
        self.watch(candidates)
        existing = (ref for ref in candidates if self.tips(ref))
        return next(existing, candidates[0])

    def known_tips(self, patterns: Sequence[str]) -> list[str]:
        """Return the locally known tips of the given refs without contacting the remote."""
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
        private_copies = [self.refs.kept_ref(ref) for ref in named]
        return [commit for ref in tracking_refs + private_copies if (commit := self.objects.resolve(ref))]

    def has_dropped_history(self, commit: str, tips: Mapping[str, str]) -> bool:
        """Check whether a force push removed a commit, or one that it is based on, from the refs in `tips`."""
        if not isinstance(self.refs, WatchingRemote):
            return False
        once_on_remote = set[str]()
        for ref in tips:
            branch = self.spelled(ref)
            if tracking_ref := self.refs.tracking_ref(branch):
                once_on_remote.update(last_shared_commits(self.repository, commit, tracking_ref))
        return any(search_history(self.refs, ancestor, tips.values()) is False for ancestor in once_on_remote)

    def presumed_tips(self, patterns: Sequence[str]) -> list[str]:
        """Return `known_tips`, or the likely default branch's if the command will confirm it.

        CI checkouts do not record the default branch, and querying it takes a round trip.
        """
        tips = self.known_tips(patterns)
        may_guess = self._workspace.watched_refs.confirms_sources and self.repository.is_shallow
        lacks_default_branch = not tips and _DEFAULT_BRANCH in patterns
        if lacks_default_branch and may_guess:
            return self.known_tips([_BRANCHES + name for name in _USUAL_DEFAULTS])
        return tips

    def confirm_later(self, environment: str, commit: str, revisions: Sequence[str], patterns: Sequence[str]) -> None:
        """Record a commit that was accepted by `presumed_tips`, and add those refs to the next fetch."""
        if not self.is_embedded:
            self._workspace.unconfirmed.setdefault(environment, set()).add((commit, tuple(revisions)))
            self.watch(patterns)

    def search(self, commit: str, patterns: Sequence[str]) -> Reachability:
        """Check whether a commit is reachable from named refs or globs. Raises NYL-REMOTE-UNAVAILABLE."""
        named = self.tips(*(pattern for pattern in patterns if "*" not in pattern))
        globs = [pattern for pattern in patterns if "*" in pattern]
        list_refs = self.refs.list_once if isinstance(self.refs, WatchingRemote) else self.refs.list
        return search_refs(self.refs, commit, named, globs, list_refs)

    def fetched_tips(self, patterns: Sequence[str]) -> list[str]:
        """Return the commits of those refs of the project's remote that this invocation has fetched."""
        return [commit for ref in patterns if (commit := self._workspace.watched_refs.fetched.get(ref))]

    def current_tips(self, *refs: str, as_of: str | None = None) -> list[str]:
        """Return the commits of these refs, fetched now. Offline, every commit at which one of them is known.

        Refs that were fetched together with the state commit `as_of` are not fetched again.
        """
        fetched_with = self._workspace.watched_refs.fetched_with
        if self.is_embedded:
            tips = self.known_tips(refs)
        elif all(as_of in fetched_with.get(ref, ()) for ref in refs):
            tips = self.fetched_tips(refs)
        else:
            self.watch(refs)
            tips = list(self.refs.fetch_tips(refs).values())
        return [self.objects.resolve(tip) or tip for tip in tips]  # An annotated tag counts as its commit.

    def listed_at(self, commit: str) -> list[str]:
        """Return the refs that pointed to a commit when `search` listed them."""
        listings = self._workspace.watched_refs.listings.values()
        return sorted({ref for listing in listings for ref, tip in listing.items() if tip == commit})

    def revision_tips(self, revision: str, as_of: str | None = None) -> list[str]:
        """Return the current tips of the branch and the tag with this name. An ID or expression has none."""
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

    def has_commit(self, commit: str) -> bool:
        """Fetch a missing commit's files and return whether it exists. Raises NYL-REMOTE-UNAVAILABLE."""
        if self.objects.resolve(commit) is not None:
            return True
        self._fetch_with_watched(())
        return fetch_commit(self.repository, self.refs, commit)

    def revision(self, revision: str) -> str:
        """Resolve a remote branch or tag, or any other Git revision. Raises NYL-SOURCE-MISSING."""
        if _LOCAL_EXPRESSION.match(revision):
            return self._evaluate(revision, revision)
        if relative := _ANCESTRY.fullmatch(revision):
            return self._ancestor(self.revision(relative[1]), relative[2], revision)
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

    def pinned(self, commit: str, revision: str) -> str:
        """Return a pinned commit, fetching it if necessary. Raises NYL-SOURCE-MISSING."""
        fetch_nearby(self.refs, commit, self.known_tips(self._candidate_refs(revision)))
        if self.objects.resolve(commit) is None:
            self.tips(self.revision_ref(revision))
        return self._require_commit(commit)

    @property
    def default_pattern(self) -> str:
        """The ref pattern for the default branch: HEAD, which the remote resolves.

        Without a remote, it is the first of init.defaultBranch, `main` and the current branch that exists.
        """
        if not self.is_embedded:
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
        """Format a pattern for messages, replacing HEAD with the default branch's name."""
        if pattern != _DEFAULT_BRANCH:
            return pattern
        return self.refs.default_branch() or f"{pattern}, which does not point to a branch"

    def _fetch_with_watched(self, refs: Sequence[str]) -> None:
        if not isinstance(self.refs, WatchingRemote):
            return
        self.watch(refs)
        watched = self._workspace.watched_refs
        if not_fetched := watched.wanted - watched.fetched.keys():
            self.refs.fetch_tips(sorted(not_fetched))

    def _keep_for_offline_use(self, ref: str, commit: str) -> None:
        if isinstance(self.refs, WatchingRemote):
            private_copy = self.refs.kept_ref(ref)
            if commit != self.objects.resolve(private_copy):
                self.repository.git("update-ref", private_copy, commit)

    def _ancestor(self, commit: str, suffix: str, revision: str) -> str:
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
        """Only a full ID can be fetched, so a shallow clone searches for an abbreviated one, nearest commits first."""
        commit = self.objects.resolve(revision)
        may_be_unfetched = not commit and _ABBREVIATED_ID.fullmatch(revision) and self.repository.is_shallow
        if not may_be_unfetched:
            return commit
        if not isinstance(self.refs, Remote) or self._workspace.is_local or self._workspace.head is None:
            return None
        for _ in deepening(self.refs, self._workspace.head):
            if commit := self.repository.resolve(revision):
                return commit
        self.refs.fetch_depth(FULL_DEPTH, f"{_BRANCHES}*", f"{_TAGS}*")
        return self.repository.resolve(revision)

    def _evaluate(self, expression: str, revision: str) -> str:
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
