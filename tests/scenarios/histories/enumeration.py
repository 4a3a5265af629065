"""All histories, and the selection from which the full test suite takes its sample."""

import itertools
import zlib
from collections.abc import Iterable, Iterator
from functools import cache
from typing import NamedTuple

from tests.scenarios.histories import pipeline_changes
from tests.scenarios.histories.changes import CHANGES, STYLES

FAULTS = ("none", "unstarted", "before", "after", "killed", "held", "unapproved")
"""What happens to one unit in the change's first reconcile:

    none            No fault. A routine change is planned, and applied with `--plan`.
    unstarted       A Command's secret is missing, or OpenTofu's plan fails.
    before, after   The script fails before or after it changes the resource. OpenTofu stops halfway through the apply.
    killed          nyl is killed after the unit's work, before it records the result.
    held            The unit is held.
    unapproved      The unit has `approval: manual`, and the run does not approve it.
"""

FOLLOW_UPS = ("nothing", "revert", "rollback", "edit", "remove", "teardown-all")


class History(NamedTuple):
    """The fault hits the unit `target`, and the follow-ups `edit` and `remove` apply to the same unit."""

    style: str
    change: str
    target: str
    fault: str
    follow_up: str
    is_pipeline: bool = False
    """Whether the change, fault and follow-up are those of `pipeline_changes.py`."""

    def __str__(self) -> str:
        name = "/".join((self.style, self.change, self.target, self.fault, self.follow_up))
        return f"pipeline/{name}" if self.is_pipeline else name


Pair = frozenset[tuple[str, str]]


def all_histories() -> list[History]:
    """Every combination. Those that differ only in their follow-up are adjacent."""
    return [*single_histories(), *pipeline_histories()]


def single_histories() -> Iterator[History]:
    """The histories without promotions."""
    for style, (name, change) in itertools.product(STYLES, CHANGES.items()):
        for target, fault, follow_up in itertools.product(change.targets, FAULTS, FOLLOW_UPS):
            edits_target = follow_up in ("edit", "remove")
            if edits_target and target not in change.commits[-1]:
                continue
            if fault == "none" and not edits_target and target != change.targets[0]:
                continue  # The target plays no part.
            yield History(style, name, target, fault, follow_up)


def pipeline_histories() -> Iterator[History]:
    """The histories in which `dev` promotes to `prod`."""
    for style, (name, change) in itertools.product(STYLES, pipeline_changes.CHANGES.items()):
        if style == "tofu" and name in pipeline_changes.COMMANDS_ONLY:
            continue
        faults = itertools.product(change.targets, pipeline_changes.FAULTS)
        for (target, fault), follow_up in itertools.product(faults, pipeline_changes.FOLLOW_UPS):
            if fault == "none" and target != change.targets[0]:
                continue  # The target plays no part.
            if fault == "none" or follow_up.startswith("ship"):
                yield History(style, name, target, fault, follow_up, is_pipeline=True)


@cache
def selection() -> tuple[History, ...]:
    """A few histories without promotions or claims that contain every required pair.

    Each change meets each fault once, with the style, target and follow-up that add the most new pairs. OpenTofu is
    slow, so each change uses it with only one fault, and the faults take turns.
    """
    histories = _shuffled(history for history in single_histories() if history.style != "claimed")
    selected: list[History] = []
    covered: set[Pair] = set()

    def select(candidates: list[History]) -> None:
        selected.append(max(candidates, key=lambda history: _gain(history, covered)))
        covered.update(_required_pairs(selected[-1]), _welcome_pairs(selected[-1]))

    for number, change in enumerate(CHANGES):
        candidates = [history for history in histories if history.change == change]
        for fault in FAULTS:
            uses_tofu = fault == FAULTS[number % len(FAULTS)]
            select([each for each in candidates if each.fault == fault and (each.style == "tofu") == uses_tofu])
    while missing := [history for history in histories if _required_pairs(history) - covered]:
        select(missing)
    return tuple(selected)


def claims_selection() -> list[History]:
    """One history with claims for each mistake, because that is where claims decide."""
    histories = _shuffled(each for each in single_histories() if (each.style, each.fault) == ("claimed", "none"))
    mistakes = [name for name, change in CHANGES.items() if not change.routine]
    return [next(history for history in histories if history.change == name) for name in mistakes]


def _shuffled(histories: Iterable[History]) -> list[History]:
    return sorted(histories, key=lambda history: zlib.crc32(str(history).encode()))


def _gain(history: History, covered: set[Pair]) -> tuple[int, int]:
    required = _required_pairs(history) - covered
    welcome = _welcome_pairs(history) - covered
    return len(required), len(welcome)


def _required_pairs(history: History) -> set[Pair]:
    pairs = _pairs(history, "change fault", "change follow_up", "fault follow_up")
    if history.style == "tofu":
        pairs |= _pairs(history, "style change", "style fault", "style follow_up")
    return pairs


def _welcome_pairs(history: History) -> set[Pair]:
    return _pairs(history, "style change", "style fault", "style follow_up", "change target", "target fault")


def _pairs(history: History, *fields: str) -> set[Pair]:
    return {frozenset((field, getattr(history, field)) for field in pair.split()) for pair in fields}
