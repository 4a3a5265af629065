"""Render dependency graphs for Mermaid and Graphviz."""

from collections.abc import Mapping

from msgspec import Struct

from nyl.engine.model.unit_graph import UnitGraph
from nyl.report.terminal import one_line


class Highlight(Struct, frozen=True):
    """A Mermaid class that highlights a unit."""

    name: str
    style: str


_NO_MARKS: Mapping[str, Highlight] = frozendict()


def mermaid_text(graph: UnitGraph, marks: Mapping[str, Highlight] = _NO_MARKS) -> str:
    """Return a flowchart with arrows from producers to consumers. Order-only dependencies are dotted."""
    ids = {name: f"n{number}" for number, name in enumerate(graph.nodes)}
    shapes = [f'    {ids[name]}["{_escaped_for_mermaid(name)}"]{_class(marks.get(name))}' for name in graph.nodes]
    arrows = [f"    {ids[edge.producer]} {_arrow(edge.label)} {ids[edge.consumer]}" for edge in graph.edges]
    used = dict.fromkeys(marks[name] for name in graph.nodes if name in marks)
    classes = [f"    classDef {mark.name} {mark.style}" for mark in used]
    return "\n".join(["flowchart LR", *shapes, *arrows, *classes, ""])


def dot_text(graph: UnitGraph) -> str:
    """Return a Graphviz digraph."""
    shapes = [f"  {_dot(name)};" for name in graph.nodes]
    arrows = [f"  {_dot(edge.producer)} -> {_dot(edge.consumer)}{_attributes(edge.label)};" for edge in graph.edges]
    return "\n".join(["digraph nyl {", "  rankdir=LR;", "  node [shape=box];", *shapes, *arrows, "}", ""])


def _class(mark: Highlight | None) -> str:
    return f":::{mark.name}" if mark else ""


def _arrow(label: str) -> str:
    return f'-->|"{_escaped_for_mermaid(label)}"|' if label else "-.->"


def _attributes(label: str) -> str:
    return f" [label={_dot(label)}]" if label else " [style=dashed]"


def _escaped_for_mermaid(text: str) -> str:
    return "".join(char if char.isalnum() or char in " -_./" else f"#{ord(char)};" for char in one_line(text))


def _dot(text: str) -> str:
    return '"' + one_line(text).replace("\\", "\\\\").replace('"', '\\"') + '"'
