"""Commit and push changes to a *tree*, the rendered manifests in one directory (the *prefix*) of a Git branch.

`push_tree_changes` pushes only if the branch is still at the commit from which the tree was read. If the push is not
accepted, it fetches the branch to find out whether the commit arrived anyway, or another writer was first.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.core.clock import NETWORK, attempts
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.faults import point
from nyl.core.text import counted
from nyl.git.commits import CommitSpec, CommitWriter
from nyl.git.config import Identity
from nyl.git.history import search_history
from nyl.git.remote.push_output import explain_push_failure
from nyl.git.updates import PushResult, RefStatus, RefStore, RefUpdate, always
from nyl.kubernetes.model.tree import RenderedTree, TreeChanges
from nyl.kubernetes.publication.branch import BranchPlace, PublishedFolder, remember_head

_PUSH_ATTEMPTS = 3


class CommitAuthor(Struct, frozen=True):
    """A commit's author and Unix timestamp."""

    identity: Identity
    seconds: int


def push_tree_changes(
    published: PublishedFolder,
    changes: Mapping[str, bytes | None],
    message: str,
    committer: CommitAuthor,
    should_continue: Callable[[], bool] = always,
) -> str:
    """Commit and push changes under the prefix, and return the commit. A value of None removes the file.

    `should_continue` is called before a failed push is retried, and returns False to give up, as after a cancellation.

    Raises NYL-PUBLISH-OUTPACED if the branch moved, NYL-PUSH-REFUSED or NYL-REMOTE-UNAVAILABLE. In these cases the
    commit was not published. Raises NYL-PUBLISH-UNKNOWN if it may have been.
    """
    place = published.place
    folder = f"{place.prefix}/" if place.prefix else ""
    parents = (published.commit,) if published.commit else ()
    files = {folder + path: content for path, content in changes.items()}
    spec = CommitSpec(message.encode(), committer.identity, committer.seconds, parents, files)
    signing = place.refs.repository.signing
    was_signing_required = signing.is_required
    commit = CommitWriter(place.refs.repository).write([spec])[0]
    point("after publication commit")  # Tests can inject a fault at each `point`.
    result = _push(place.refs, RefUpdate(place.ref, commit, published.commit), should_continue)
    point("after publication push")
    # A push can succeed although its response is lost, and a retry is then rejected because the branch has moved.
    if not result.accepted and not _was_pushed(place, commit, result):
        # If the remote rejected the commit as unsigned, the push has set `is_required`. Write it again, now signed.
        if signing.is_required and not was_signing_required and should_continue():
            return push_tree_changes(published, changes, message, committer, should_continue)
        raise _push_error(place, published.commit, result)
    remember_head(place, commit)
    return commit


def publication_message(tree: RenderedTree, changes: TreeChanges, version: str) -> str:
    """Build the commit message for a publication."""
    target = tree.target.name
    source = tree.commit or "none"
    counts = {
        "added": len(changes.added),
        "changed": len(changes.changed),
        "removed": len(changes.removed),
        "restored": len(changes.edits),
    }
    summary = ", ".join(f"{count} {action}" for action, count in counts.items() if count) or "only the index changed"
    trailers = {"Nyl-Target": target, "Nyl-Source-Commit": source, "Nyl-Version": version}
    headline = f"nyl: publish {target} at {source[:12]}"
    body = f"{counted(len(changes.files), 'file')} of {counted(tree.releases, 'Release')}: {summary}"
    return with_trailers([headline, "", body], trailers)


def with_trailers(lines: Sequence[str], trailers: Mapping[str, str]) -> str:
    """Build a commit message from lines and trailers."""
    return "\n".join([*lines, "", *(f"{name}: {value}" for name, value in trailers.items())]) + "\n"


def _push(refs: RefStore, update: RefUpdate, should_continue: Callable[[], bool]) -> PushResult:
    """Push, and retry a rejection that has no known cause. Git hosts report some internal errors as rejections."""
    for attempt in attempts(refs.repository.clock.sleep, _PUSH_ATTEMPTS, NETWORK):
        if attempt > 1 and not should_continue():  # The run may have been cancelled during the pause.
            break
        result = refs.push([update], should_continue)
        # After an unanswered try, `refs.push` tries again, although the first may have succeeded. The caller checks.
        is_clearly_rejected = result.statuses[update.ref] is RefStatus.REFUSED and result.tries == 1
        is_unexplained_rejection = is_clearly_rejected and not explain_push_failure(result)
        if not is_unexplained_rejection:
            break
    return result


def _was_pushed(place: BranchPlace, commit: str, result: PushResult) -> bool:
    try:
        tip = place.fetch_head()
        # The history is searched because another writer may already have pushed on top of the commit.
        return tip is not None and bool(search_history(place.refs, commit, [tip], [place.ref]))
    except NylError as error:
        # If the remote rejected the only attempt, the commit is known not to be on the branch.
        if result.answered and result.tries == 1:
            raise
        raise _unknown_outcome(place, commit, error) from error


def _unknown_outcome(place: BranchPlace, commit: str, error: NylError) -> NylError:
    return NylError(
        Code.PUBLISH_UNKNOWN,
        f"Cannot determine whether commit {commit} was pushed to {place}, because the remote stopped responding: "
        f"{error.diagnostic.message}",
        f"{error.diagnostic.fix}; then run the command again to continue from the current branch head",
    )


def _push_error(place: BranchPlace, expected: str | None, result: PushResult) -> NylError:
    head = place.fetch_head()
    # Git hosts word their rejections differently, so a race is recognized by the branch having moved.
    if head != expected:
        return NylError(
            Code.PUBLISH_OUTPACED,
            f"A concurrent push moved {place} from {expected or '(none)'} to {head or '(none)'}; nothing was "
            "published.",
            "run the command again to render from the new branch head",
        )
    cause = explain_push_failure(result)
    if not result.answered and cause is None:
        return NylError(
            Code.REMOTE_UNAVAILABLE,
            f"{place.refs.description} did not respond to the push, and branch {place.branch} is unchanged: "
            f"{result.text}",
            "check the network and the credentials, then run the command again",
        )
    response = "; ".join(
        dict.fromkeys(line for line in _response_lines(place.ref, result.reasons, result.text) if line)
    )
    quoted_response = f": {response}" if response else ""
    message = f"{place.refs.description} rejected the push to {place.ref}{quoted_response}. Nothing was published."
    if cause:
        alternative = "repository" if cause.of_repository else "branch or repository"
        return NylError(
            Code.PUSH_REFUSED, f"{message} {cause.why}", f"{cause.fix}, or publish to another {alternative}"
        )
    return NylError(
        Code.PUSH_REFUSED,
        message,
        f"allow this runner to push to {place.ref} (add a branch rule bypass, or `contents: write` in GitHub Actions)",
    )


def _response_lines(ref: str, reasons: Mapping[str, str], text: str) -> Iterator[str]:
    yield reasons.get(ref, "").rstrip(".")
    yield from (line.strip().rstrip(".") for line in text.splitlines())
