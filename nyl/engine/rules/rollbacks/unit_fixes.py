"""Decide whether the source may have the fix of a unit that `nyl rollback --unit` holds.

Suppose that `mailer` is rolled back from v2 to v1. If it is resumed while the branch still has v2, the next merge of
any team deploys the bug. nyl cannot recognize a fix, so any edit of the unit counts as one, except a secret's rotation.
"""

from collections.abc import Sequence, Set

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Clauses, Sentence, command
from nyl.core.text import enumerated
from nyl.engine.rules.commits.ancestry import UnitVersion
from nyl.engine.rules.rollbacks.pause_messages import source_step
from nyl.project.resources import Environment

FileKey = tuple[str, str]
"""A key of `UnitVersion.files`, such as `("/source", "mailer/main.tf")`."""


def changed_files(old: UnitVersion, new: UnitVersion) -> set[FileKey]:
    """Return the files that were added, edited or deleted."""
    return {file for file, _content in old.files.items() ^ new.files.items()}


def may_be_fixed(
    declared: UnitVersion, *, undone: UnitVersion, restored: UnitVersion, sops_files: Set[FileKey]
) -> bool:
    """Return whether the version that the source has `declared` may fix the one that a rollback has `undone`."""
    if not _differs_only_in(sops_files, undone, declared):
        return True
    # If the broken release changed nothing but a secret, its fix is another edit of that file.
    has_broken_secret = _differs_only_in(sops_files, restored, undone)
    return has_broken_secret and declared != undone


def _differs_only_in(files: Set[FileKey], old: UnitVersion, new: UnitVersion) -> bool:
    return old.spec == new.spec and changed_files(old, new) <= files


def unfixed_error(environment: Environment, units: Sequence[str], commit: str) -> NylError:
    """Build the refusal to resume the `units` of one rollback. `commit` is the one that the next run would deploy."""
    name = environment.name
    message = (
        f"Cannot resume {enumerated(units)} in {name}: commit {commit[:12]} still has the version that was rolled "
        "back, and the next reconcile would deploy it."
    )
    anyway = command("resume", name, unit=units[0], end_rollback=True)
    fix = Clauses(
        f"{source_step(environment.source)}, and resume again",
        Sentence("if the cause was elsewhere, run ", anyway),
    )
    return NylError(Code.UNIT_HELD, message, fix, environment=name)
