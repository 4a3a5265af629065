"""`nyl get environments`, `units`, `outputs`, `artifacts`, `runs`, `promotions` and `graph`."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.context.states import States, environment_named
from nyl.engine.context.workspace import Workspace
from nyl.engine.model.graph import dependency_order
from nyl.engine.model.references import UnitGraph, find_references, unit_edges
from nyl.engine.model.requests import Selection
from nyl.engine.model.selection import select_environments
from nyl.project.resources import EnvironmentSource
from nyl.project.units import RenderedUnit
from nyl.state.encoding import codec
from nyl.state.model.documents import DesiredUnit, UnitIdentity
from nyl.state.model.snapshot import StateSnapshot


@dataclass(frozen=True)
class ListedEnvironment:
    """A declared environment. `source` is its revision, pin or PromotionPath, or the working tree's commit."""

    environment: str
    labels: Mapping[str, str]
    source: str
    desired_ref: str
    observed_ref: str
    file: str


@dataclass(frozen=True)
class ListedUnit:
    """A unit that is declared, recorded or both. `state` is its recorded lifecycle, if any."""

    environment: str
    unit: str
    kind: str
    state: str | None
    run: str | None
    """The run of its receipt."""
    file: str | None
    """Where it is declared; None when it is only recorded."""


@dataclass(frozen=True)
class ListedOutput:
    """An output of a receipt."""

    environment: str
    unit: str
    output: str
    value: Any


@dataclass(frozen=True)
class ListedArtifact:
    """An artifact of a receipt."""

    environment: str
    unit: str
    artifact: str
    digest: str


@dataclass(frozen=True)
class ListedRun:
    """A run that is in progress or has unimported results."""

    environment: str
    run: str
    operation: str
    state: str
    runner: str
    started: Instant
    deadline: Instant
    executing: tuple[str, ...]
    holds_lease: bool


def list_environments(workspace: Workspace, names: Sequence[str]) -> list[ListedEnvironment]:
    """List the named environments, or all in the working tree."""
    environments = workspace.worktree.environments
    return [
        ListedEnvironment(
            name,
            environments[name].labels,
            _describe_source(environments[name].source),
            environments[name].state.desired_ref,
            environments[name].state.observed_ref,
            str(environments[name].location),
        )
        for name in _select(workspace, names)
    ]


def _describe_source(source: EnvironmentSource) -> str:
    if source.promotion_path is not None:
        return f"promotion {source.promotion_path}"
    return source.commit or source.revision or "working tree's commit"


def list_units(workspace: Workspace, names: Sequence[str], revision: str | None) -> list[ListedUnit]:
    """List declared and recorded units, or only recorded ones with `revision`. An uninitialized state has none."""
    states, selected = _batch(workspace, names)
    return [unit for name in selected for unit in _units(states, name, revision)]


def list_outputs(workspace: Workspace, names: Sequence[str], revision: str | None) -> list[ListedOutput]:
    """List the outputs of all receipts."""
    return [
        ListedOutput(name, unit, output, value)
        for name, snapshot in _snapshots(workspace, names, revision)
        for unit, observed in sorted(snapshot.observed.items())
        if observed.receipt
        for output, value in sorted(observed.receipt.outputs.items())
    ]


def list_artifacts(workspace: Workspace, names: Sequence[str], revision: str | None) -> list[ListedArtifact]:
    """List the artifacts of all receipts."""
    return [
        ListedArtifact(name, unit, artifact, digest)
        for name, snapshot in _snapshots(workspace, names, revision)
        for unit, observed in sorted(snapshot.observed.items())
        if observed.receipt
        for artifact, digest in sorted(observed.receipt.artifacts.items())
    ]


def list_runs(workspace: Workspace, names: Sequence[str]) -> list[ListedRun]:
    """List the runs that are in progress or have unimported results, oldest first."""
    return [
        ListedRun(
            environment=name,
            run=run,
            operation=ref.record.operation,
            state=ref.record.state.value,
            runner=ref.record.runner,
            started=ref.record.started_at,
            deadline=ref.record.deadline,
            executing=tuple(sorted(ref.record.executing)),
            holds_lease=snapshot.lease is not None and snapshot.lease.run == run,
        )
        for name, snapshot in _snapshots(workspace, names, None)
        for run, ref in sorted(snapshot.runs.items())
    ]


def list_promotions(workspace: Workspace, names: Sequence[str], revision: str | None) -> list[Mapping[str, Any]]:
    """List the stored PromotionRecords, each with its `environment` and whether it is `applied`."""
    from nyl.engine.promotion.pending import is_applied

    states, selected = _batch(workspace, names)
    read = _snapshot if names else _recorded
    return [
        {
            "environment": name,
            "applied": is_applied(record, snapshot, environment_named(workspace, name)),
            **codec.plain(codec.PROMOTION_RECORD, record),
        }
        for name in selected
        if (snapshot := read(states, name, revision))
        for record in sorted(snapshot.promotions.values(), key=lambda record: record.sequence)
    ]


def _select(workspace: Workspace, names: Sequence[str]) -> list[str]:
    project = workspace.worktree
    if not names:
        return sorted(project.environments)
    return [
        environment.name
        for environment in select_environments(project.environments, project.groups, Selection(tuple(names)))
    ]


def _batch(workspace: Workspace, names: Sequence[str]) -> tuple[States, list[str]]:
    """Select environments whose states are fetched together."""
    states, selected = States(workspace), _select(workspace, names)
    states.batch(selected)
    return states, selected


def _snapshot(states: States, name: str, revision: str | None) -> StateSnapshot:
    store = states.store(environment_named(states.workspace, name))
    return store.read(cached=True) if revision is None else store.read_at(revision)


def _snapshots(workspace: Workspace, names: Sequence[str], revision: str | None) -> Iterator[tuple[str, StateSnapshot]]:
    states, selected = _batch(workspace, names)
    for name in selected:
        yield name, _snapshot(states, name, revision)


def _units(states: States, name: str, revision: str | None) -> list[ListedUnit]:
    project = states.workspace.worktree
    declared = {} if revision else project.render(project.environments[name]).units
    snapshot = _recorded(states, name, revision)
    desired, observed = (snapshot.desired, snapshot.observed) if snapshot else ({}, {})
    listed = []
    for unit in sorted({*declared, *desired, *observed}):
        known = desired.get(unit) or observed.get(unit)
        receipt = observed[unit].receipt if unit in observed else None
        listed.append(
            ListedUnit(
                name,
                unit,
                _kind(declared.get(unit), known.unit if known else None),
                _state(desired.get(unit)),
                receipt.run if receipt else None,
                str(declared[unit].location) if unit in declared else None,
            )
        )
    return listed


def _kind(declared: RenderedUnit | None, recorded: UnitIdentity | None) -> str:
    """Return the incarnation's kind, falling back to the declared and then the recorded kind."""
    if declared is None or (recorded is not None and recorded.uid is not None):
        return recorded.kind if recorded else ""
    return declared.kind


def _state(document: DesiredUnit | None) -> str | None:
    """Return the recorded lifecycle. A unit without an incarnation has one only while it is held."""
    if document is None or (document.unit.uid is None and document.hold is None):
        return None
    return document.lifecycle.value


def _recorded(states: States, name: str, revision: str | None) -> StateSnapshot | None:
    try:
        return _snapshot(states, name, revision)
    except NylError as error:
        if error.diagnostic.code is Code.STATE_MISSING and revision is None:
            return None
        raise


def unit_graph(workspace: Workspace, name: str) -> UnitGraph:
    """Return an environment's declared dependency graph, including any cycles, without reading state.

    Raises rendering errors and NYL-REFERENCE-INVALID.
    """
    environment = environment_named(workspace, name)
    units = workspace.worktree.render(environment).units
    edges = tuple(
        edge
        for unit in units.values()
        for edge in unit_edges(
            name, unit.name, find_references(unit, workspace.driver_of(unit).reference_fields), unit.depends_on
        )
    )
    needs: Mapping[str, set[str]] = {
        unit: {edge.producer for edge in edges if edge.consumer == unit}
        for unit in dict.fromkeys([*units, *(edge.producer for edge in edges)])
    }
    return UnitGraph(name, _ordered(needs), edges)


def _ordered(needs: Mapping[str, set[str]]) -> tuple[str, ...]:
    from graphlib import CycleError

    try:
        return dependency_order(needs)
    except CycleError:
        return tuple(sorted(needs))
