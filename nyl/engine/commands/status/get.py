"""`nyl get`: list what the project declares and nyl's state records, such as `list_outputs` for `nyl get outputs`.

`names` are the environments given with -e, or empty for all. With `state_commit`, nyl's state is read at that commit.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any
lazy from graphlib import CycleError

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.model.references import find_references, unit_edges
from nyl.engine.model.requests import Selection
from nyl.engine.model.results import AttestationStatus
from nyl.engine.model.unit_graph import UnitGraph, dependency_order
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.repository.worktree_sources import worktree_source_tree
from nyl.engine.prepare.states.environment_lookup import environment_named, selected_environments, state_of
from nyl.engine.prepare.states.states import States, artifact_reader
from nyl.engine.prepare.states.undeclared_states import undeclared_states
from nyl.engine.prepare.units.units import analyzes_sources
from nyl.engine.promotion.states import SettledVersion, SettledVersions
from nyl.project.resources import PREVIEW_REFS, Environment, EnvironmentSource
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import DesiredUnit, Receipt, UnitIdentity
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage import codec
from nyl.units.images.artifacts import image_reference
lazy from nyl.engine.prepare.derived.directories import DirectoryEdges
lazy from nyl.engine.prepare.derived.resources import ResourceEdges
lazy from nyl.engine.prepare.derived.sources import AnalyzedSources
lazy from nyl.engine.promotion.status import summarize_record


@dataclass(frozen=True)
class ListedEnvironment:
    """An environment. `source` is its PromotionPath, pinned commit or revision, or the working tree's commit."""

    environment: str
    labels: Mapping[str, str]
    source: str
    desired_ref: str
    observed_ref: str
    file: str | None
    """None for a preview, and for a state whose Environment is no longer declared."""


@dataclass(frozen=True)
class ListedWithPreviews(ListedEnvironment):
    """An environment of a project that uses previews."""

    template: str | None = None
    expires_at: Instant | None = None


@dataclass(frozen=True)
class ListedUnit:
    """A unit that is declared, recorded or both."""

    environment: str
    unit: str
    kind: str
    state: str | None
    """Its recorded lifecycle, if any: `active`, `deleting`, `held` or `retained`."""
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
    """The digest of the artifact's document, which is not that of an image."""
    reference: str | None = None
    """An image's repository and digest. None for other artifacts."""


@dataclass(frozen=True)
class ListedRun:
    """A run that is in progress or has unimported results. Its `state` is `running` or `finished`."""

    environment: str
    run: str
    operation: str
    state: str
    runner: str
    started: Instant
    deadline: Instant
    executing: tuple[str, ...]
    holds_lease: bool


class ListedAttestation(Struct, frozen=True):
    """An attestation's last result for a version. `scope` is a unit name or `environment`."""

    scope: str
    name: str
    result: AttestationStatus
    at: Instant | None


class ListedState(Struct, frozen=True):
    """A version, as `nyl get states` lists it. `age_seconds` counts from `since`, when the environment settled."""

    environment: str
    desired_commit: str
    observed_commit: str
    run: str
    source_commit: str
    since: Instant
    age_seconds: int
    ended_at: Instant | None
    current: bool
    attestations: tuple[ListedAttestation, ...]


def list_environments(workspace: Workspace, names: Sequence[str]) -> list[ListedEnvironment]:
    """List the named environments. Without names, list all: the declared ones, undeclared states and previews."""
    selected = _select(workspace, names)
    declared = workspace.worktree.declared
    listed = [_listed_environment(declared[name]) for name in selected if name in declared]
    states = States(workspace)
    uses_previews = workspace.worktree.has_templates  # Previews are created from templates.
    selects_preview = any(name not in declared for name in selected)  # `_select` has rejected unknown names.
    needs_previews = selects_preview or (uses_previews and not names)
    previews = _fetch_previews(states) if needs_previews else []
    if names:
        previews = [each for each in previews if each.environment in names]
    else:
        for name, refs in undeclared_states(states).items():
            listed.append(ListedEnvironment(name, {}, "not declared", refs.desired_ref, refs.observed_ref, file=None))
    # In a project with previews, every row has the fields of a preview.
    if previews or uses_previews:
        return [*(ListedWithPreviews(**vars(each)) for each in listed), *map(_listed_preview, previews)]
    return listed


def list_units(workspace: Workspace, names: Sequence[str], state_commit: str | None) -> list[ListedUnit]:
    """List declared and recorded units, or only recorded ones at `state_commit`. An uninitialized state has none."""
    states, selected = _states_and_names(workspace, names)
    return [unit for name in selected for unit in _listed_units(states, name, state_commit)]


def list_outputs(workspace: Workspace, names: Sequence[str], state_commit: str | None) -> list[ListedOutput]:
    """List the outputs of all receipts."""
    return [
        ListedOutput(name, unit, output, value)
        for name, snapshot in _snapshots(workspace, names, state_commit)
        for unit, receipt in _receipts(snapshot)
        for output, value in sorted(receipt.outputs.items())
    ]


def list_artifacts(workspace: Workspace, names: Sequence[str], state_commit: str | None) -> list[ListedArtifact]:
    """List the artifacts of all receipts."""
    states, selected = _states_and_names(workspace, names)
    return [artifact for name in selected for artifact in _listed_artifacts(states, name, state_commit)]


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


def list_promotions(workspace: Workspace, names: Sequence[str], state_commit: str | None) -> list[Mapping[str, Any]]:
    """List the stored PromotionRecords, each with its `environment`, whether it is `applied`, and any `problem`."""

    def entry(name: str, snapshot: StateSnapshot, record: PromotionRecord) -> Mapping[str, Any]:
        summary = summarize_record(record, snapshot, environment_named(workspace, name))
        problem = {"problem": summary.problem.value} if summary.problem else {}
        stored = codec.plain(codec.PROMOTION_RECORD, record)
        return {"environment": name, "applied": summary.applied, **problem, **stored}

    states, selected = _states_and_names(workspace, names)
    # Without `state_commit`, a missing state is an error only for an environment that was named.
    read = _snapshot if names else _snapshot_if_initialized
    return [
        entry(name, snapshot, record)
        for name in selected
        if (snapshot := read(states, name, state_commit))
        for record in sorted(snapshot.promotions.values(), key=lambda record: record.sequence)
    ]


def unit_graph(workspace: Workspace, name: str) -> UnitGraph:
    """Return an environment's declared dependency graph, including any cycles, without reading state.

    Raises rendering errors and NYL-REFERENCE-INVALID.
    """
    environment = environment_named(workspace, name)
    rendering = workspace.worktree.render(environment)
    # Add the dependencies that drivers find in the units' source files: the directories of Terragrunt's `dependency`
    # blocks, and resources that a module reads, as with `terraform_remote_state`.
    if analyzes_sources(rendering.units.values(), workspace.driver_of):
        sources = AnalyzedSources(workspace.worktree, worktree_source_tree(workspace), workspace.driver_of, workspace)
        rendering = DirectoryEdges(sources).add(environment, rendering)
        rendering = ResourceEdges(sources).add(environment, rendering)
    units = rendering.units
    edges = tuple(
        edge
        for unit in units.values()
        for edge in unit_edges(
            name, unit.name, find_references(unit, workspace.driver_of(unit).reference_fields), unit.depends_on
        )
    )
    nodes = dict.fromkeys([*units, *(edge.producer for edge in edges)])
    producers = {node: {edge.producer for edge in edges if edge.consumer == node} for node in nodes}
    return UnitGraph(name, _in_dependency_order(producers), edges)


def list_states(workspace: Workspace, environment: str, limit: int) -> list[ListedState]:
    """List the latest versions, newest first."""
    store = state_of(workspace, environment)
    versions = SettledVersions(store, store.read())
    now = workspace.clock.now()
    return [
        ListedState(
            environment=environment,
            desired_commit=version.desired_commit,
            observed_commit=version.observed_commit,
            run=version.run,
            source_commit=version.settled.source_commit,
            since=version.settled.since,
            age_seconds=max(0, int((now - version.settled.since).total_seconds())),
            ended_at=version.ended_at,
            current=version is versions.current,
            attestations=_listed_attestations(version),
        )
        for version in islice(versions, limit)
    ]


def _listed_attestations(version: SettledVersion) -> tuple[ListedAttestation, ...]:
    return tuple(
        ListedAttestation(scope or "environment", report.name, report.status, report.at)
        for scope, reports in version.attestations.items()
        for report in reports
    )


def _describe_source(source: EnvironmentSource) -> str:
    if source.promotion_path is not None:
        return f"promotion {source.promotion_path}"
    return source.commit or source.revision or "working tree's commit"


def _listed_environment(environment: Environment) -> ListedEnvironment:
    state = environment.state
    source = _describe_source(environment.source)
    return ListedEnvironment(
        environment.name, environment.labels, source, state.desired_ref, state.observed_ref, str(environment.location)
    )


def _fetch_previews(states: States) -> list[StateSnapshot]:
    states.batch_all()  # Fetch all states together.
    return list(states.readable_previews())


def _listed_preview(snapshot: StateSnapshot) -> ListedEnvironment:
    name = snapshot.environment
    record = snapshot.record.preview
    assert record is not None
    ref = PREVIEW_REFS + name
    return ListedWithPreviews(
        name, record.labels, record.source_commit, ref, ref, None, record.template, record.expires_at
    )


def _select(workspace: Workspace, names: Sequence[str]) -> list[str]:
    project = workspace.worktree
    if not names:
        return sorted(project.environments)
    return [environment.name for environment in selected_environments(workspace, Selection(tuple(names)))]


def _states_and_names(workspace: Workspace, names: Sequence[str]) -> tuple[States, list[str]]:
    """Return a reader that fetches the selected environments' states together, and those environments' names."""
    states = States(workspace)
    selected = _select(workspace, names)
    states.set_batch(selected)
    return states, selected


def _listed_units(states: States, name: str, state_commit: str | None) -> list[ListedUnit]:
    project = states.workspace.worktree
    declared = {} if state_commit else project.render(project.environments[name]).units
    snapshot = _snapshot_if_initialized(states, name, state_commit)
    desired, observed = (snapshot.desired, snapshot.observed) if snapshot else ({}, {})
    listed = []
    for unit in sorted({*declared, *desired, *observed}):
        document = desired.get(unit) or observed.get(unit)
        receipt = observed[unit].receipt if unit in observed else None
        listed.append(
            ListedUnit(
                environment=name,
                unit=unit,
                kind=_kind(declared.get(unit), document.unit if document else None),
                state=_lifecycle(desired.get(unit)),
                run=receipt.run if receipt else None,
                file=str(declared[unit].location) if unit in declared else None,
            )
        )
    return listed


def _listed_artifacts(states: States, name: str, state_commit: str | None) -> list[ListedArtifact]:
    snapshot = _snapshot(states, name, state_commit)
    read = artifact_reader(states.store(environment_named(states.workspace, name)))
    return [
        ListedArtifact(name, unit, artifact, digest, image_reference(read(snapshot, unit, artifact)))
        for unit, receipt in _receipts(snapshot)
        for artifact, digest in sorted(receipt.artifacts.items())
    ]


def _snapshot_if_initialized(states: States, name: str, state_commit: str | None) -> StateSnapshot | None:
    try:
        return _snapshot(states, name, state_commit)
    except NylError as error:
        if error.diagnostic.code is Code.STATE_MISSING and state_commit is None:
            return None
        raise


def _snapshot(states: States, name: str, state_commit: str | None) -> StateSnapshot:
    store = states.store(environment_named(states.workspace, name))
    return store.read(cached=True) if state_commit is None else store.read_at(state_commit)


def _kind(declared: RenderedUnit | None, recorded: UnitIdentity | None) -> str:
    """Return the recorded kind of a unit that has an incarnation. For any other unit, prefer the declared kind."""
    if recorded is not None and recorded.uid is not None:  # Only an incarnation has a `uid`.
        return recorded.kind
    if declared is not None:
        return declared.kind
    return recorded.kind if recorded else ""


def _lifecycle(document: DesiredUnit | None) -> str | None:
    """Return the recorded lifecycle, such as `active`, if the unit has an incarnation or is held."""
    if document is None:
        return None
    has_incarnation = document.unit.uid is not None
    return document.lifecycle.value if has_incarnation or document.hold is not None else None


def _snapshots(
    workspace: Workspace, names: Sequence[str], state_commit: str | None
) -> Iterator[tuple[str, StateSnapshot]]:
    states, selected = _states_and_names(workspace, names)
    for name in selected:
        yield name, _snapshot(states, name, state_commit)


def _receipts(snapshot: StateSnapshot) -> Iterator[tuple[str, Receipt]]:
    for unit, observed in sorted(snapshot.observed.items()):
        if observed.receipt:
            yield unit, observed.receipt


def _in_dependency_order(producers: Mapping[str, set[str]]) -> tuple[str, ...]:
    """Sort producers before their consumers, or by name if there is a cycle."""
    try:
        return dependency_order(producers)
    except CycleError:
        return tuple(sorted(producers))
