"""The work of a command grows linearly with the number of units. It is counted in executed lines or copies."""

import sys
from collections import Counter
from collections.abc import Callable, Iterator, Set

import pytest

from nyl.engine.model.requests import DeletionChoice, TeardownRequest
from nyl.engine.previews.removal import remove_preview
from nyl.engine.rules.runs.ledger import Ledger
from tests.engine.projects import initialised, planned, reconciled, workspace
from tests.support.worlds.previews import service, services, template, up
from tests.support.worlds.world import World

STEP = 12


def executed_lines(command: Callable[[], object]) -> Counter[str]:
    """Return the number of lines that each function of the engine executes on this thread."""
    lines = Counter[str]()

    def trace(frame, event, _argument):
        module = frame.f_globals.get("__name__", "")
        if not module.startswith("nyl.engine."):
            return None
        lines[f"{module}:{frame.f_code.co_qualname}"] += event == "line"
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        command()
    finally:
        sys.settrace(previous)
    return lines


def work(world: World, units: int) -> Counter[str]:
    """Count a plan and a reconcile without changes, and then both after every unit was removed."""

    def plan_and_reconcile() -> None:
        planned(world)
        reconciled(world)

    world.environment("dev")
    for number in range(units):
        world.unit(f"u{number}", teardown=["true"], dependsOn=[f"u{number - 1}"] if number % 2 else [])
    reconciled(initialised(world))
    lines = executed_lines(plan_and_reconcile)
    world.remove("units").commit()
    return lines + executed_lines(plan_and_reconcile)


@pytest.mark.long
def test_no_function_does_work_for_each_pair_of_units(tmp_path):
    small, medium, large = (work(World(tmp_path / str(size)), size * STEP) for size in (1, 2, 3))
    # The second difference of a linear count is 0. One line for each pair of units makes it 2 * STEP**2,
    # or a quarter of that if only the consumers are paired.
    growth = {name: large[name] - 2 * medium[name] + small[name] for name in large}
    assert {name: lines for name, lines in growth.items() if lines >= STEP**2 / 4} == {}


def ledger_copies(command: Callable[[], object]) -> Counter[str]:
    """Count how often a command copies `Ledger.documents` or `Ledger.dropped`. Copying a set executes no lines."""
    copies = Counter[str]()
    documents = vars(Ledger)["documents"].fget
    dropped = vars(Ledger)["dropped"].fget

    class CountedSet(Set[str]):
        _from_iterable = frozenset  # the type that `|` and `-` return

        def __init__(self, ledger: Ledger) -> None:
            self._units = dropped(ledger)

        def __contains__(self, unit: object) -> bool:
            return unit in self._units

        def __len__(self) -> int:
            return len(self._units)

        def __iter__(self) -> Iterator[str]:
            copies["dropped"] += 1
            return iter(self._units)

    def counted_documents(ledger: Ledger) -> object:
        copies["documents"] += 1
        return documents(ledger)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Ledger, "documents", property(counted_documents))
        patch.setattr(Ledger, "dropped", property(CountedSet))
        command()
    return copies


def removal_of_units(world: World, units: int) -> Counter[str]:
    world.environment("dev")
    for number in range(units):
        world.unit(f"u{number}", teardown=["touch", str(world.tmp / f"u{number}.removed")])
    reconciled(initialised(world))
    world.remove("units").commit()
    copies = ledger_copies(lambda: reconciled(world, deletions=DeletionChoice(teardown=True)))
    assert len(list(world.tmp.glob("*.removed"))) == units
    return copies


def removal_of_preview(world: World, units: int) -> Counter[str]:
    template(world.environment(unitSelector={"matchLabels": {"dev": "true"}}))
    for number in range(units):
        service(world, f"u{number}", claims=None)
    up(world.initialise())
    assert services(world, "u0") == ["pr-7"]
    copies = ledger_copies(lambda: remove_preview(workspace(world), TeardownRequest("pr-7", everything=True)))
    assert services(world, "u0") == []
    return copies


@pytest.mark.parametrize("removal", [removal_of_units, removal_of_preview])
def test_a_removal_does_not_copy_the_ledger_for_each_unit(tmp_path, removal):
    assert removal(World(tmp_path / "large"), 4) == removal(World(tmp_path / "small"), 2)
