"""Interpret the output of `git push --porcelain`, which has one line of tab-separated fields for each ref:

    !    <commit>:refs/heads/main    [remote rejected] (hook declined)

If `has_push_status` finds these lines, `parse_push_status` reads them. For a rejected push, `explain_push_failure` then
looks for the cause in Git's text. The cause is used for messages, never for decisions.
"""

import re
from collections.abc import Sequence

from msgspec import Struct

from nyl.git.process import GitResult
from nyl.git.refs import without_credentials
from nyl.git.signing import demands_signature
from nyl.git.updates import PushResult, RefStatus, RefUpdate

_PORCELAIN_FLAGS = {
    " ": RefStatus.MOVED,
    "+": RefStatus.MOVED,
    "-": RefStatus.MOVED,
    "*": RefStatus.MOVED,
    "=": RefStatus.UNCHANGED,
    "!": RefStatus.REFUSED,
}
"""The meaning of the first character in a line of `git push --porcelain`."""

_UNREPORTED = b"\t[remote failure]"
"""A push's summary for a ref if the connection was lost before the remote reported the result."""
_NOT_SENT = "[rejected]"
"""A push's summary for a ref that Git did not send, because another writer had moved it on the remote (OUTPACED)."""

_NESTED_REF = re.compile(r"'(?P<ref>refs/[^']+)' exists; cannot create|directory file conflict")
_FORBIDDEN = "The requested URL returned error: 403"
_NO_ATOMIC = "does not support --atomic"


class PushFailureCause(Struct, frozen=True):
    """The cause of a permanent push failure, as a sentence, and its fix."""

    why: str
    fix: str
    of_repository: bool = False
    """Whether the failure affects every ref in the repository."""
    is_local: bool = False
    """Whether the cause is in the clone, so that another state location would not help."""


def has_push_status(result: GitResult) -> bool:
    """Check whether every ref has a reported status. A rejection exits with code 1 and prints a line per ref."""
    if result.code != 1:
        return result.code == 0
    lines = [line for line in result.stdout.splitlines() if line[1:2] == b"\t"]
    return bool(lines) and not any(_UNREPORTED in line for line in lines)


def parse_push_status(updates: Sequence[RefUpdate], result: GitResult, tries: int) -> PushResult:
    """Return the status of each updated ref. `tries` is the number of times that the push was attempted."""
    status_if_unlisted = RefStatus.MOVED if result.code == 0 else RefStatus.UNKNOWN
    statuses = {update.ref: status_if_unlisted for update in updates}
    reasons = {}
    for line in result.stdout.decode(errors="replace").splitlines():
        flag, _, rest = line.partition("\t")
        refspec, _, summary = rest.partition("\t")
        ref = refspec.rpartition(":")[2]
        if flag in _PORCELAIN_FLAGS and ref in statuses:
            statuses[ref] = RefStatus.OUTPACED if summary.startswith(_NOT_SENT) else _PORCELAIN_FLAGS[flag]
            if flag == "!":
                reasons[ref] = without_credentials(summary.partition("] ")[2].strip("()") or summary)
    return PushResult(statuses, reasons, result.stderr, answered=True, tries=tries)


def explain_push_failure(result: PushResult) -> PushFailureCause | None:
    """Return the cause of a rejected push, or None if it is not recognised."""
    output = result.output
    conflict = _NESTED_REF.search(output)
    if conflict:
        other = conflict["ref"] or "the conflicting ref"
        return PushFailureCause(
            f"The push is blocked by {other}: Git does not allow one ref to be nested under another.",
            f"rename {other} on the remote if it is unused",
        )
    if result.lacks_history:
        return PushFailureCause(
            "This shallow clone lacks the commit's history, and so does the remote, as after a force push.",
            "check out the branch's current commit, or run the command in a clone with the full history",
            is_local=True,
        )
    if _NO_ATOMIC in output:
        return PushFailureCause(
            "The repository does not support atomic pushes, which nyl requires to keep its refs consistent.",
            "enable atomic pushes on the server with `git config receive.advertiseAtomic true`",
            of_repository=True,
        )
    if _FORBIDDEN in output:
        return PushFailureCause(
            "The credentials have no permission to push (HTTP 403).",
            "give the token write access (in GitHub Actions, `contents: write` for the workflow's repository, or "
            "`Contents: Read and write` for the token in `github.git_token`)",
            of_repository=True,
        )
    if result.answered and demands_signature(output):
        return PushFailureCause(
            "The remote requires signed commits.",
            "set Git's `user.signingKey` to a key that the remote trusts, and `git.sign = true` in nyl.toml",
        )
    return None
