"""Find the branch of a source commit, and the newer commits on it.

A commit can be on several protected refs, so they are fetched and searched in groups, the likeliest first. Suppose that
`main` and `release/*` are protected, and a job runs at commit A of `release/1`:

1. The first group is the checkout's branch. If `release/1` has moved on to B, the result is B.
2. If that branch was merged and deleted, the second group has all protected refs. The result is then the tip of `main`.
"""

from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase

from nyl.engine.prepare.protected_refs import protected_patterns
from nyl.engine.prepare.remotes import SourceRemote
from nyl.git.history import precedes
from nyl.project.resources import Environment


def newer_tips(remote: SourceRemote, environment: Environment, commit: str, as_of: str | None) -> dict[str, str]:
    """Fetch the tips that are ahead of a commit on its branch, such as `{B: "refs/heads/release/1"}`.

    `as_of` is the state commit that the run has read. A ref that was fetched earlier than that state is fetched again,
    because the state may record the deployment of a newer commit.
    """
    for group in _candidate_tip_groups(remote, environment, commit, as_of):
        refs_at_commit = {ref for ref, tip in group if tip == commit}
        other_tips = [(ref, tip) for ref, tip in group if tip != commit]
        if refs_at_commit:
            # If `main` points to the commit, that is its branch, so ignore other refs. Still keep other tips of `main`:
            # offline, the group has both the local `main` and the fetched one, which may be ahead.
            other_tips = [(ref, tip) for ref, tip in other_tips if ref in refs_at_commit]
        ahead = {tip: ref for ref, tip in other_tips if precedes(remote.repository, remote.refs, commit, tip, refs=())}
        group_contains_commit = bool(refs_at_commit or ahead)
        if group_contains_commit:
            # `has_commit` fetches the tip's files, which are still missing if its branch only matches a glob.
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
    """Yield groups of (ref, tip) pairs that may be a commit's branch. Each is fetched only when it is needed."""

    def read(refs: Sequence[str]) -> list[tuple[str, str]]:
        if len(refs) > 1:
            remote.current_tips(*refs, as_of=as_of)  # one fetch for all
        return [(ref, tip) for ref in refs for tip in remote.current_tips(ref, as_of=as_of)]

    # An environment with `spec.source.revision` follows only that.
    if (revision := environment.source.revision) is not None:
        yield [(revision, tip) for tip in remote.revision_tips(revision, as_of)[:1]]
        return
    yield read(likeliest_refs(remote, environment, commit))
    # Next, try protected refs such as `main`. If none is at the commit, add those matching a glob like `release/*`.
    patterns = protected_patterns(remote, environment)
    tips = read([pattern for pattern in patterns if "*" not in pattern])
    if all(tip != commit for _, tip in tips):
        tips += remote.matching_tips([pattern for pattern in patterns if "*" in pattern]).items()
    # A tag or pull request protects its own commit, but no run follows it to a newer one.
    yield [(ref, tip) for ref, tip in tips if tip == commit or _is_branch(ref)]


def _is_branch(ref: str) -> bool:
    return ref == "HEAD" or ref.startswith("refs/heads/")  # The remote's HEAD is its default branch.
