"""Place the units of the status page's graph on a grid, with `network` to the left of its consumer `app`."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from itertools import groupby
from statistics import fmean

from msgspec import Struct

from nyl.engine.model.results import EnvironmentReport


class Node(Struct, frozen=True):
    """A unit's grid position in the graph."""

    name: str
    index: int
    column: int
    row: int


class GraphEdge(Struct, frozen=True):
    """A dependency, with the indexes of the environments that have it."""

    producer: Node
    consumer: Node
    environments: tuple[int, ...]


class Graph(Struct, frozen=True):
    """The dependencies of all environments. Units with no producer and no consumer are omitted."""

    nodes: Mapping[str, Node]
    links: tuple[GraphEdge, ...]


def environment_graph(sections: Sequence[EnvironmentReport]) -> Graph:
    """Place each unit in a column to the right of its producers, and near their rows to reduce crossing edges."""
    edges = defaultdict[tuple[str, str], list[int]](list)
    producers = defaultdict[str, set[str]](set)
    for index, section in enumerate(sections):
        for edge in section.graph.edges if section.graph else ():
            edges[edge.producer, edge.consumer].append(index)
            producers[edge.consumer].add(edge.producer)
    depths = _depths(producers)
    nodes = dict[str, Node]()
    feeds_next_column = {start for start, end in edges if depths[end] == depths[start] + 1}

    def row_order(name: str) -> tuple[float, bool, str]:
        """Sort a column by the producers' average row. In a tie, a unit with a consumer in the next column wins."""
        producer_rows = [nodes[producer].row for producer in producers[name] if producer in nodes]
        return fmean(producer_rows or [0]), name not in feeds_next_column, name

    for column, names in groupby(sorted(depths, key=depths.__getitem__), depths.__getitem__):
        for row, name in enumerate(sorted(names, key=row_order)):
            nodes[name] = Node(name, len(nodes), column, row)
    return Graph(nodes, tuple(GraphEdge(nodes[start], nodes[end], tuple(edges[start, end])) for start, end in edges))


def _depths(predecessors: Mapping[str, set[str]]) -> dict[str, int]:
    """Return the length of the longest path to each node.

    Cycles are cut at one edge. They occur because two environments may order the same units differently.
    """
    remaining = {name: sorted(before) for name, before in predecessors.items()}
    depths: dict[str, int] = {}
    while True:
        try:
            for name in TopologicalSorter(remaining).static_order():
                depths[name] = max((depths[before] + 1 for before in remaining.get(name, ())), default=0)
        except CycleError as error:
            _message, cycle = error.args
            before, name, *_ = cycle
            remaining[name].remove(before)
        else:
            return depths
