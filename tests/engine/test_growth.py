"""The work of a command grows linearly with the number of units. It is counted in executed lines."""

import sys
from collections import Counter
from collections.abc import Callable

import pytest

from tests.engine.projects import initialised, planned, reconciled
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
