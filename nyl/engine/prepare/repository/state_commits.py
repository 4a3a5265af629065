"""Recognize a commit of nyl's state that was passed in place of a source commit."""

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.git.commit_details import parse_commit
from nyl.git.objects import ObjectReader
from nyl.state.model.commit_message import ENVIRONMENT, SOURCE_COMMIT, parse_transition


def reject_state_commit(objects: ObjectReader, commit: str, code: Code) -> None:
    """Raise `code` if an unusable source commit belongs to nyl's state, which must not be merged or edited."""
    if objects.resolve(commit) is None:
        return
    message = parse_commit(commit, objects.read(commit)).message
    trailers = parse_transition(message, with_summary=False).trailers
    if ENVIRONMENT not in trailers:
        return
    fix = Sentence("choose a commit from the SOURCE column of ", command("history", trailers[ENVIRONMENT]))
    if SOURCE_COMMIT in trailers:
        fix = Sentence(f"use its source commit {trailers[SOURCE_COMMIT]}, or ", fix)
    raise NylError(code, f"Commit {commit[:12]} belongs to nyl's state, and is not a source commit.", fix)
