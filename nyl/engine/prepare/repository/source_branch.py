"""Find the newer commits on a source commit's branch, for example to detect that a CI job is outdated.

A commit can be on several *protected refs*, the refs from which an environment may deploy. `newer_tips` searches them
in groups, and stops at the first group that contains the commit. Suppose that a job runs at commit A of `release/1`:

1. The first group is the checkout's branch. If `release/1` has moved on to B, the result is B.
2. If `release/1` was merged and deleted, the second group has the other protected refs. The result is `main`'s tip.
"""

from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase

from nyl.engine.prepare.repository.protected_refs import protected_patterns
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.git.history import precedes
from nyl.project.resources import Environment


def newer_tips(remote: SourceRemote, environment: Environment, commit: str, as_of: str | None) -> dict[str, str]:
    """Fetch the tips that are ahead of a commit on its branch, such as `{B: "refs/heads/release/1"}`.

    `as_of` is the commit of nyl's state that the run has read. If a ref was fetched before the state was read, it is
    fetched again, because another job may have deployed a newer commit of that ref in between.
    """
    for group in _candidate_tip_groups(remote, environment, commit, as_of):
        refs_at_commit = {ref for ref, tip in group if tip == commit}
        other_tips = [(ref, tip) for ref, tip in group if tip != commit]
        if refs_at_commit:
            # If `main` points to the commit, `main` is the commit's branch, so ignore the other refs. `main` can appear
            # in the group a second time with a newer tip, which is kept.
            other_tips = [(ref, tip) for ref, tip in other_tips if ref in refs_at_commit]
        ahead = {tip: ref for ref, tip in other_tips if precedes(remote.repository, remote.refs, commit, tip, refs=())}
        group_contains_commit = bool(refs_at_commit or ahead)
        if group_contains_commit:
            # `has_commit` also fetches the tip's files. A branch that was found through a glob has only been listed.
            return {tip: ref for tip, ref in ahead.items() if remote.has_commit(tip)}
    return {}


def likeliest_refs(remote: SourceRemote, environment: Environment, commit: str) -> list[str]:
    """Return the checkout's branch if it is protected, or else the protected refs known to point to the commit."""
    patterns = protected_patterns(remote, environment)

    def protected(refs: Iterable[str]) -> list[str]:
        return [ref for ref in refs if any(fnmatchcase(ref, pattern) for pattern in patterns)]

    return protected(remote.branch_names) or protected(remote.listed_at(commit))


def _candidate_tip_groups(
    remote: SourceRemote, environment: Environment, commit: str, as_of: str | None
) -> Iterator[list[tuple[str, str]]]:
    """Yield groups of (ref, tip) pairs, each fetched on demand. Offline, a ref can have a local and a fetched tip."""

    def fetch_tips(refs: Sequence[str]) -> list[tuple[str, str]]:
        if len(refs) > 1:
            remote.current_tips(*refs, as_of=as_of)  # Prefetch all refs in one round trip.
        return [(ref, tip) for ref in refs for tip in remote.current_tips(ref, as_of=as_of)]

    # If `spec.source.revision` is set, it is the only candidate. If a branch and a tag share that name, use the branch.
    if (revision := environment.source.revision) is not None:
        yield [(revision, tip) for tip in remote.revision_tips(revision, as_of)[:1]]
        return
    yield fetch_tips(likeliest_refs(remote, environment, commit))
    # The second group has refs such as `main`. If none points to the commit, add the matches of globs like `release/*`.
    patterns = protected_patterns(remote, environment)
    tips = fetch_tips([pattern for pattern in patterns if "*" not in pattern])
    if all(tip != commit for _, tip in tips):
        tips += remote.matching_tips([pattern for pattern in patterns if "*" in pattern]).items()
    # A tag or a pull request's ref counts only if it points to the commit, because runs follow only branches.
    yield [(ref, tip) for ref, tip in tips if tip == commit or _is_branch(ref)]


def _is_branch(ref: str) -> bool:
    return ref == "HEAD" or ref.startswith("refs/heads/")  # The remote's HEAD is its default branch.
