"""Draw an environment's units and their dependencies as a Mermaid diagram, with the changed units in color."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import NamedTuple

from nyl.core.text import counted
from nyl.engine.model.results import Finding, Result, UnitReport
from nyl.engine.model.unit_graph import UnitGraph
from nyl.report.findings import is_denied
from nyl.report.graphs import Highlight, mermaid_text
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.escape import fence, html_code
from nyl.report.markdown.listings import folded
from nyl.report.markdown.outcomes import RUNNING, Outcome

_MAX_DIAGRAM_UNITS = 60  # a larger diagram is hard to read
_RUNS = Highlight("runs", "fill:#dafbe1,stroke:#1a7f37,color:#1f2328")
_WAITS = Highlight("waits", "fill:#fff8c5,stroke:#9a6700,color:#1f2328")
_FAILS = Highlight("fails", "fill:#ffebe9,stroke:#cf222e,color:#1f2328")
_LEAVES = Highlight("leaves", "fill:#ffebe9,stroke:#cf222e,color:#1f2328,stroke-dasharray:4")
_FAILED_VERDICTS = frozenset({Result.FAILED, Result.UNCERTAIN, Finding.ERROR, Result.DRIFTED})
_LEGEND = "green: runs, yellow: waits, red: failed or leaves"


class _Diagram(NamedTuple):
    """A dependency graph. If it omits units, its title has a suffix such as " of the 3 units that change"."""

    title_suffix: str
    mermaid: str


def diagram_blocks(group: Sequence[Outcome]) -> Iterator[Block]:
    """Yield a collapsed diagram for each environment that the comment describes together. Equal ones share one."""
    environments: dict[_Diagram, list[str]] = {}
    for outcome in group:
        if diagram := _diagram(outcome):
            environments.setdefault(diagram, []).append(outcome.section.environment)
    for diagram, names in environments.items():
        title = f"Dependency graph{diagram.title_suffix}"
        if len(names) < len(group):
            title += f" in {', '.join(map(html_code, names))}"
        yield Block(Rank.PICTURE, partial(folded, f"{title} ({_LEGEND})", diagram.mermaid), Part.PICTURE)


def _diagram(outcome: Outcome) -> _Diagram | None:
    """Draw all units, or only the changed ones if there are too many."""
    graph = outcome.section.graph
    if graph is None or not outcome.changed:
        return None
    title_suffix = ""
    if len(graph.nodes) > _MAX_DIAGRAM_UNITS:
        graph = _subgraph(graph, {unit.unit for unit in outcome.changed})
        title_suffix = f" of the {counted(len(graph.nodes), 'unit')} that change"
    if len(graph.nodes) > _MAX_DIAGRAM_UNITS or not graph.edges:
        return None
    marks = {unit.unit: _mark(unit) for unit in outcome.changed}
    marks |= {unit.unit: _LEAVES for unit in outcome.leaving}
    return _Diagram(title_suffix, fence(mermaid_text(graph, marks), "mermaid"))


def _subgraph(graph: UnitGraph, names: set[str]) -> UnitGraph:
    edges = tuple(edge for edge in graph.edges if {edge.producer, edge.consumer} <= names)
    return UnitGraph(graph.environment, tuple(node for node in graph.nodes if node in names), edges)


def _mark(unit: UnitReport) -> Highlight:
    if unit.verdict in _FAILED_VERDICTS or is_denied(unit):
        return _FAILS
    return _RUNS if unit.verdict in RUNNING else _WAITS
