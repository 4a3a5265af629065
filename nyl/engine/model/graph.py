"""Topological order and cycle detection for units and environments."""

from collections.abc import Iterator, Mapping, Set
from graphlib import CycleError, TopologicalSorter


def dependency_order(dependencies: Mapping[str, Set[str]]) -> tuple[str, ...]:
    """Sort names by dependency level, then alphabetically. Dependencies that are not keys are ignored.

    Raises graphlib.CycleError for a cycle; see `cycle_of`.
    """
    return tuple(name for level in dependency_levels(dependencies) for name in level)


def dependency_levels(dependencies: Mapping[str, Set[str]]) -> Iterator[list[str]]:
    """Yield sorted groups of names that depend only on earlier groups."""
    sorter = _build_sorter(dependencies)
    while sorter.is_active():
        level = sorted(sorter.get_ready())
        sorter.done(*level)
        yield level


def cycle_of(dependencies: Mapping[str, Set[str]]) -> tuple[str, ...]:
    """Return one cycle as a path from a consumer through its producers, or () if there is none."""
    try:
        _build_sorter(dependencies)
    except CycleError as error:
        path: list[str] = error.args[1]
        return tuple(reversed(path))
    return ()


def cycles_of(dependencies: Mapping[str, Set[str]]) -> Iterator[tuple[str, ...]]:
    """Yield disjoint cycles. Breaking them may reveal more."""
    remaining = dict(dependencies)
    while cycle := cycle_of(remaining):
        yield cycle
        remaining = {name: needs for name, needs in remaining.items() if name not in cycle}


def dependents_of(dependencies: Mapping[str, Set[str]]) -> dict[str, set[str]]:
    """Map each name to its direct dependents."""
    inverse: dict[str, set[str]] = {name: set() for name in dependencies}
    for name, needs in dependencies.items():
        for need in needs:
            inverse.setdefault(need, set()).add(name)
    return inverse


def _build_sorter(dependencies: Mapping[str, Set[str]]) -> "TopologicalSorter[str]":
    sorter = TopologicalSorter({name: needs & dependencies.keys() for name, needs in dependencies.items()})
    sorter.prepare()
    return sorter
