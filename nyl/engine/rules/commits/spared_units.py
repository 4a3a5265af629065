"""Decide whether a deployed unit is torn down if an older commit or a hotfix lacks it.

If a hotfix branched off before `cache` was added, it lacks `cache` but never removed it. `keeps_unit` then *spares* the
unit: it is retained instead of torn down, until `removes_spared_unit` finds a commit that does remove it.
"""

from collections.abc import Callable
from enum import Enum, auto

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, command


class Relation(Enum):
    """How a source commit relates to the recorded commit, from which a unit was deployed."""

    CONTAINS = auto()
    """The source commit is the recorded one, or a descendant of it."""
    OLDER = auto()
    """The source commit is an ancestor of the recorded one, as in a rollback."""
    DIVERGED = auto()
    UNKNOWN = auto()
    """The recorded commit or its history is unavailable."""


def keeps_unit(relation: Relation, has_removed: Callable[[], bool], *, must_not_repeat: bool) -> bool:
    """Return whether a deployed unit that the source commit lacks is spared instead of torn down.

    `has_removed` returns whether the source commit's own branch, such as a hotfix, had the unit and then removed it.
    """
    if relation is Relation.CONTAINS:
        return False
    # Deploying an ancestor is a deliberate rollback, which spares only migrations and other one-off scripts.
    if relation is Relation.OLDER:
        return must_not_repeat
    # A hotfix must not undo the changes that it merely lacks. An unknown history is treated the same way.
    return not has_removed()


def removes_spared_unit(relation: Relation, has_removed: Callable[[], bool]) -> bool:
    """Return whether a later source commit removes a spared unit, and does not merely lack it too.

    `relation` compares that commit with the last deployed commit that declared the unit. `has_removed` returns whether
    the source commit's own branch has removed the unit. After a rollback, or with an unknown history, the unit stays.
    """
    if relation is Relation.DIVERGED:
        return has_removed()
    return relation is Relation.CONTAINS


def kept_warning(environment: str, unit: str, source: str, recorded: str) -> Diagnostic:
    """Build the warning for a spared unit."""
    return Diagnostic(
        Code.TEARDOWN_SKIPPED,
        f"unit {unit} of {environment} is retained instead of torn down: it was deployed from commit {recorded[:12]}, "
        f"and source commit {source[:12]} lacks it but did not remove it",
        Sentence(
            "to use the unit again, deploy a commit that declares it; to delete its resources, run ",
            command("teardown", environment, unit=unit),
        ),
        Severity.WARNING,
        environment,
        unit,
    )
