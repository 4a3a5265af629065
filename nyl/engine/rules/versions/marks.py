"""Choose a deployment's one mark. `cells.py` finds those in the state, and the others compare commits."""

import re
from collections.abc import Collection, Iterator, Sequence

from nyl.core import pointers
from nyl.core.clock import Instant
from nyl.engine.model.references import is_reference
from nyl.engine.model.versions import Mark
from nyl.engine.rules.rollbacks.history import rollback_promotions
from nyl.engine.rules.versions.equality import DeployedCell, Group, SourceHistory
from nyl.engine.rules.versions.release_values import short_value
from nyl.state.model.promotions import PromotionRecord

_NUMBERED = re.compile(r"v?(\d{1,18}(?:\.\d{1,18})+)")
"""A tag such as `1.2` or `v1.10.3`. Without a dot, the digits could be an abbreviated commit."""


def first_mark(marks: Collection[Mark]) -> Mark | None:
    """Return the mark that a person must see first."""
    return next(mark for mark in Mark if mark in marks) if marks else None


def mark_of(
    deployed: DeployedCell, groups: Sequence[Group], history: SourceHistory, removing_stages: Collection[int]
) -> Mark | None:
    """Return the mark of a deployment, which is in one of the `groups`. The `removing_stages` have removed the unit."""
    marks = {*deployed.cell.marks, *_commit_marks(deployed, groups, history)}
    if any(stage <= deployed.stage for stage in removing_stages):
        marks.add(Mark.BEHIND)
    return first_mark(marks)


def _commit_marks(deployed: DeployedCell, groups: Sequence[Group], history: SourceHistory) -> Iterator[Mark]:
    if _awaits_rollback(deployed, history):
        yield Mark.ROLLBACK_UNFINISHED
    if _is_restored(deployed):
        yield Mark.ROLLED_BACK
    if _is_hotfix(deployed, groups):
        yield Mark.HOTFIX
    if _is_behind(deployed, groups):
        yield Mark.BEHIND


def _awaits_rollback(deployed: DeployedCell, history: SourceHistory) -> bool:
    """Return whether the rollback that has paused the environment has yet to restore a unit."""
    pause, marks = deployed.cell.snapshot.pause, deployed.cell.marks
    # After a hotfix, not all units are meant to run the restored commit.
    if pause is None or pause.current_commit != pause.restored_commit or Mark.HELD in marks:
        return False
    # A unit that the bad release has not changed may wait too, behind a failed producer.
    is_unchanged = history.contains(pause.restored_commit, deployed.document.source_commit)
    return Mark.WAITING in marks and not is_unchanged


def _is_restored(deployed: DeployedCell) -> bool:
    """Return whether a rollback of the whole environment has run the unit."""
    snapshot, receipt = deployed.cell.snapshot, deployed.cell.receipt
    assert receipt is not None
    pause = snapshot.pause
    if pause is not None and deployed.document.source_commit == pause.restored_commit:
        return receipt.run == pause.run or receipt.finished_at >= pause.at
    return any(
        receipt.finished_at >= Instant.parse(promotion.requested["at"]) and _uses(deployed, promotion)
        for promotion in rollback_promotions(snapshot.promotions.values())
    )


def _uses(deployed: DeployedCell, promotion: PromotionRecord) -> bool:
    """Return whether a unit runs a promotion's commit, or one of its values."""
    document = deployed.document
    if document.source_commit == promotion.source_commit:
        return True
    for field in deployed.values:
        try:
            written = pointers.get(document.spec, field)
        except KeyError:
            continue
        reference = written.get("fromPromotion") if is_reference(written) else None
        if reference and reference.get("path", promotion.path) == promotion.path:
            promoted = promotion.values.get(reference["value"])
            if promoted is not None and promoted.value == pointers.get(document.resolved_spec, field):
                return True
    return False


def _is_hotfix(deployed: DeployedCell, groups: Sequence[Group]) -> bool:
    """Return whether --source has deployed the unit. That stops mattering once other environments agree with it."""
    snapshot = deployed.cell.snapshot
    if snapshot.override is None or snapshot.override.source_commit != deployed.document.source_commit:
        return False
    if snapshot.pause is not None and snapshot.pause.restored_commit == deployed.document.source_commit:
        return False
    return len(groups) > 1 or len(groups[0]) == 1


def _is_behind(deployed: DeployedCell, groups: Sequence[Group]) -> bool:
    """Return whether the same or an earlier stage runs a newer version."""
    if len(groups) == 1:
        return False
    own = next(group for group in groups if deployed in group)
    others = (each for group in groups if group is not own for each in group if each.stage <= deployed.stage)
    return any(_is_newer(each, deployed, own) for each in others)


def _is_newer(other: DeployedCell, deployed: DeployedCell, own: Group) -> bool:
    # If each stage pins its tag, prod can receive 1.2 in a later commit than the one that gave dev 1.3.
    if len(directions := set(_are_higher(other, deployed))) == 1:
        return directions.pop()
    if other.order is None or deployed.order is None:
        return False
    orders = [each.order for each in own if each.order]
    # One commit can give dev a new tag, and prod the tag that staging already has.
    return other.order >= max(orders) and other.order > min(orders)


def _are_higher(one: DeployedCell, other: DeployedCell) -> Iterator[bool]:
    """For each release value in which two deployments have different numbers, yield whether the first is higher."""
    for field in one.values.keys() & other.values.keys():
        first, second = _number(one.values[field]), _number(other.values[field])
        if first and second and first != second:
            yield first > second


def _number(value: str) -> tuple[int, ...]:
    numbered = _NUMBERED.fullmatch(short_value(value))
    return tuple(map(int, numbered[1].split("."))) if numbered else ()
