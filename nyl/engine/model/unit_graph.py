"""Sort, search and invert a dependency graph of units or environments.

`dependencies` maps each name to its producers. For `{"app": {"db"}, "db": set()}`, `dependency_order` returns
`("db", "app")`, and `dependents_of` returns `{"app": set(), "db": {"app"}}`.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from graphlib import CycleError, TopologicalSorter

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems


class Edge(Struct, frozen=True):
    """A dependency. `label` lists the referenced outputs and artifacts, and is empty for `dependsOn`."""

    producer: str
    consumer: str
    label: str = ""


class UnitGraph(Struct, frozen=True):
    """A dependency graph with producers first. Units of other environments are named `environment/unit`."""

    environment: str
    nodes: tuple[str, ...]
    edges: tuple[Edge, ...]


def dependency_order(dependencies: Mapping[str, Set[str]]) -> tuple[str, ...]:
    """Sort names by dependency level, then alphabetically. Dependencies that are not keys are ignored.

    Raises graphlib.CycleError for a cycle; see `cycle_of`.
    """
    return tuple(name for level in _dependency_levels(dependencies) for name in level)


def reachable(start: str, needs: Callable[[str], Iterable[str]]) -> set[str]:
    """Return `start` with its direct and indirect dependencies. `needs` returns a name's direct ones."""
    found = {start}
    queue = [start]
    while queue:
        new = set(needs(queue.pop())) - found
        found |= new
        queue += new
    return found


def dependents_of(dependencies: Mapping[str, Set[str]]) -> dict[str, set[str]]:
    """Map each name to its direct dependents."""
    inverse: dict[str, set[str]] = {name: set() for name in dependencies}
    for name, producers in dependencies.items():
        for producer in producers:
            inverse.setdefault(producer, set()).add(name)
    return inverse


def collect_cycles(
    dependencies: Mapping[str, Set[str]],
    what: str,
    problems: Problems,
    with_terragrunt_dependencies: Set[str] = frozenset(),
) -> None:
    """Add one NYL-DEPENDENCY-CYCLE error per cycle.

    `what` is "Units" or "Environments". If a cycle includes one of the units in `with_terragrunt_dependencies`, the fix
    also mentions Terragrunt's `dependency` blocks.
    """
    for cycle in cycles_of(dependencies):
        causes = "references or dependsOn entries"
        if not with_terragrunt_dependencies.isdisjoint(cycle):
            causes = f"Terragrunt `dependency` blocks, `dependencies` paths, {causes}"
        problems.add(
            NylError(
                Code.DEPENDENCY_CYCLE,
                f"{what} form a dependency cycle: {' → '.join(cycle)}.",
                f"remove one of the {causes} between {', '.join(sorted(set(cycle)))}",
            )
        )


def cycles_of(dependencies: Mapping[str, Set[str]]) -> Iterator[tuple[str, ...]]:
    """Yield disjoint cycles. Breaking them may reveal more."""
    remaining = dict(dependencies)
    while cycle := cycle_of(remaining):
        yield cycle
        remaining = {name: producers for name, producers in remaining.items() if name not in cycle}


def cycle_of(dependencies: Mapping[str, Set[str]]) -> tuple[str, ...]:
    """Return one cycle as a path from a consumer through its producers, or () if there is none."""
    try:
        _build_sorter(dependencies)
    except CycleError as error:
        path: list[str] = error.args[1]
        return tuple(reversed(path))
    return ()


def _dependency_levels(dependencies: Mapping[str, Set[str]]) -> Iterator[list[str]]:
    """Yield sorted groups of names that depend only on earlier groups."""
    sorter = _build_sorter(dependencies)
    while sorter.is_active():
        level = sorted(sorter.get_ready())
        sorter.done(*level)
        yield level


def _build_sorter(dependencies: Mapping[str, Set[str]]) -> TopologicalSorter[str]:
    sorter = TopologicalSorter({name: producers & dependencies.keys() for name, producers in dependencies.items()})
    sorter.prepare()
    return sorter
