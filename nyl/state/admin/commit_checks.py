"""Check the commits of a state ref, for `nyl state check`.

Suppose that a person edits a receipt with Git. `check_history` reports that commit, because it lacks nyl's trailers. It
also reports a commit that was based on outdated state, and a `nyl lease break` that two commits record.
"""

from collections.abc import Iterator

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.state.model.commit_message import OPERATION, TransitionRecord, parse_transition
from nyl.state.storage.access import StateAccess
from nyl.state.storage.history import transitions


class CheckedHistory(Struct, frozen=True):
    """The number of commits that changed the environment's files, and their problems."""

    commits: int
    problems: tuple[NylError, ...]


def check_history(access: StateAccess, ref: str, tip: str, read_trailer: str) -> CheckedHistory:
    """Check every commit on a state ref that changed this environment's files, oldest first.

    Each must have been written by nyl, based on a commit that includes the previous change. That need not be its
    parent, because other environments may share the ref. `read_trailer` is the commit trailer that specifies the
    base, such as `Nyl-Read-Desired`.
    """
    access.fetch_history(tip)
    history = access.repository.checked("rev-list", "--first-parent", "--reverse", tip).decode().split()
    index_of = {commit: index for index, commit in enumerate(history)}
    problems = []
    count = 0
    previous_index = 0
    for commit, record in _state_commits(access, tip):
        count += 1
        index = index_of[commit]
        why = _commit_problem(record, read_trailer, index_of, index=index, previous_index=previous_index)
        if why is not None:
            problems.append(_commit_error(access, ref, commit, why))
        previous_index = index
    return CheckedHistory(count, (*problems, *_repeated_lease_breaks(access, ref, tip)))


def _state_commits(access: StateAccess, tip: str) -> Iterator[tuple[str, TransitionRecord]]:
    paths = [f":(top,literal){path}" for path in access.paths.owned]
    log = access.repository.checked("log", "-z", "--first-parent", "--reverse", "--format=%H%x00%B", tip, "--", *paths)
    parts = log.decode(errors="replace").split("\0")
    for commit, message in zip(parts[::2], parts[1::2], strict=False):
        yield commit, parse_transition(message)


def _commit_problem(
    record: TransitionRecord, read_trailer: str, index_of: dict[str, int], *, index: int, previous_index: int
) -> str | None:
    """Return the end of the sentence "Commit X ...", or None if the commit is valid.

    `index_of` numbers the ref's commits from its root. `index` is this commit's number, and `previous_index` that of
    the environment's previous change.
    """
    if OPERATION not in record.trailers:
        # A squashed history starts with a commit that nyl did not write.
        is_root = index == 0
        return None if is_root else "changes state documents but was not written by nyl"
    read_commit = record.trailers.get(read_trailer)
    if read_commit is None:  # For example, the commit of `nyl state init` had no earlier state to read.
        return None
    # The run must have read the previous change, or a later commit that precedes this one.
    if read_commit in index_of and previous_index <= index_of[read_commit] < index:
        return None
    return f"is based on {read_commit}, which is not the preceding state"


def _commit_error(access: StateAccess, ref: str, commit: str, why: str) -> NylError:
    return NylError(
        Code.STATE_CORRUPT,
        f"Commit {commit} of {ref} {why}.",
        f"review it with `git show {commit}` and revert any unintended changes; nyl uses its content as it is",
        environment=access.refs.environment,
        location=Location(ref),
    )


def _repeated_lease_breaks(access: StateAccess, ref: str, tip: str) -> Iterator[NylError]:
    """Check that no `nyl lease break` is recorded twice, including in commits that change no file."""
    recorded_in: dict[str, str] = {}
    for entry in reversed(list(transitions(access, tip))):
        for broken in _lease_breaks(entry.record):
            first = recorded_in.setdefault(broken, entry.commit)
            if first != entry.commit:
                why = f"repeats the lease break at {broken} from commit {first}"
                yield _commit_error(access, ref, entry.commit, why)


def _lease_breaks(record: TransitionRecord) -> Iterator[str]:
    """Yield "TIME by PERSON" for each `nyl lease break` in a commit's summary.

    The summary has the form `leaseBroken: {at: ..., by: ..., earlier: [{at: ..., by: ...}]}`, where `earlier` is
    optional.
    """
    last = record.summary.get("leaseBroken")
    if not isinstance(last, dict):
        return
    earlier = last.get("earlier")
    entries = [last, *earlier] if isinstance(earlier, list) else [last]
    for entry in entries:
        if isinstance(entry, dict) and entry.get("at"):
            yield f"{entry['at']} by {entry.get('by')}"
