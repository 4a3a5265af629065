"""Relate the units that `nyl discover` proposes through their Terraform states.

A unit is the *owner* of the state that it writes. If `app` reads the state that `network` owns, `network` becomes a
producer of `app`. If both would own the same state, they are disabled, and so are their consumers. A dependency that
would close a cycle is omitted. Each such problem is added to the unit's *reviews*, which a person must check.

A proposed unit is `enabled` unless a review disables it. Independently, it `is_requested` unless the -e or DIR argument
of `nyl discover` leaves it out. An unrequested unit does not run, even if its file is written.

`state_owners` locates the states of the project's existing units, and `link_units` then completes the proposed ones.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.adoption.terraform.existing_units import ExistingUnit
from nyl.adoption.terraform.review import AdoptionProblem
from nyl.adoption.terraform.terragrunt import TERRAGRUNT_STATE, TerragruntRoot
from nyl.adoption.terraform.units import ProposedUnit, with_reviews
from nyl.core.structs import replace
from nyl.engine.model.unit_graph import cycle_of, dependency_order
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.discovery import PROGRAMS
from nyl.units.terraform.root_module import RootModule


class TerraformStateOwner(Struct, frozen=True):
    """A unit in one environment, with the Terraform state that it writes."""

    environment: str
    unit: str
    state: str | None
    """The state's location, or None if unknown. A Terragrunt unit's state is identified by the unit's directory."""
    enabled: bool = True
    is_placeholder: bool = False
    """Whether the location includes a workspace name that nyl has guessed, and that a person must still confirm."""
    producers: tuple[str, ...] = ()
    """The dependencies of an existing unit, as `environment/unit`."""
    backend_state: str | None = None
    """The location that `terraform_remote_state` reads. It equals `state`, except for a Terragrunt unit."""

    def __str__(self) -> str:
        return f"{self.environment}/{self.unit}"


_Owners = Mapping[str | None, Sequence[TerraformStateOwner]]
"""The owners of each state, by both its `state` and its `backend_state`."""


def state_owners(tree: SourceTree, project_folder: str, units: Sequence[ExistingUnit]) -> list[TerraformStateOwner]:
    """Locate the states of existing units, including disabled ones."""
    owners = []
    for unit in units:
        module_class = TerragruntRoot if unit.spec.get("terragrunt") else RootModule
        module = module_class(tree, unit.directory, PROGRAMS[unit.kind], unit.spec, project_folder)
        entries = (entry if isinstance(entry, Mapping) else {"unit": entry} for entry in unit.spec.get("dependsOn", ()))
        producers = tuple(f"{entry.get('environment', unit.environment)}/{entry['unit']}" for entry in entries)
        owners.append(
            TerraformStateOwner(
                unit.environment,
                unit.name,
                module.state,
                unit.enabled,
                producers=producers if unit.enabled else (),
                backend_state=module.backend_state,
            )
        )
    # If a unit names the same state in `dev` and `prod`, but is enabled only in `dev`, only `dev` owns that state.
    active = {(owner.unit, owner.state) for owner in owners if owner.enabled}
    return [owner for owner in owners if owner.enabled or (owner.unit, owner.state) not in active]


def link_units(proposals: Sequence[ProposedUnit], existing: Sequence[TerraformStateOwner]) -> list[ProposedUnit]:
    """Find the dependencies, and disable the units that share a state or depend on a disabled unit."""
    owners = _owners_by_state(proposals, existing)
    graph = _Graph({str(owner): set(owner.producers) for owner in existing}, proposals)
    # The order that the repository declares comes first, so that it decides which dependency of a cycle is omitted.
    units: list[ProposedUnit] = []
    for proposal in proposals:
        reviewed = with_reviews(proposal, _shared_state_reviews(proposal, owners, proposals))
        units.append(graph.with_declared_order(reviewed))
    units = [graph.with_state_dependencies(unit, owners) for unit in units]
    return _with_consumers_disabled(units, graph, existing)


def _owners_by_state(proposals: Sequence[ProposedUnit], existing: Sequence[TerraformStateOwner]) -> _Owners:
    proposed = [owner for unit in proposals for owner in _owners_of(unit)]
    owners: dict[str | None, list[TerraformStateOwner]] = defaultdict(list)
    for owner in (*existing, *proposed):
        for state in {owner.state, owner.backend_state} - {None}:
            owners[state].append(owner)
    return owners


def _with_consumers_disabled(
    proposals: Sequence[ProposedUnit], graph: _Graph, existing: Sequence[TerraformStateOwner]
) -> list[ProposedUnit]:
    """Disable the units that depend on a disabled unit, directly or indirectly."""
    units = list(proposals)
    positions = {node: position for position, unit in enumerate(units) for node in _nodes(unit)}
    disabled = {str(owner) for owner in existing if not owner.enabled}
    for node in dependency_order({node: graph.producers_by_node[node] for node in positions}):
        unit = units[positions[node]]
        blockers = sorted(_relative(blocker, node) for blocker in graph.producers_by_node[node] & disabled)
        if blockers and unit.is_requested:
            problem = f"Dependencies are disabled: {', '.join(blockers)}."
            unit = with_reviews(unit, [AdoptionProblem(problem, "review and enable them first", disables=True)])
            units[positions[node]] = unit
        if not unit.enabled:
            disabled.update(_nodes(unit))
    return units


class _Graph:
    """The dependencies between units, whose *nodes* are names such as `dev/app`.

    A dependency is added only if neither the units nor their environments would then form a cycle.
    """

    def __init__(self, existing: Mapping[str, set[str]], proposals: Sequence[ProposedUnit]) -> None:
        self.producers_by_node = {**existing, **{node: set[str]() for unit in proposals for node in _nodes(unit)}}
        self._unselected = {node for unit in proposals if not unit.is_requested for node in _nodes(unit)}

    def with_declared_order(self, unit: ProposedUnit) -> ProposedUnit:
        """Add the order from `atlantis.yaml`, which is `unit.after`. Return the unit with the accepted entries."""
        accepted, reviews = self._add(unit, unit.after, reports_missing=True)
        return replace(with_reviews(unit, reviews), after=accepted)

    def with_state_dependencies(self, unit: ProposedUnit, owners: _Owners) -> ProposedUnit:
        """Add the owners of the states that the unit reads. Return the unit with them as its `depends_on`."""
        reviews = []
        environments_by_producer: dict[str, set[str]] = defaultdict(set)
        for environment, states in unit.remote_states.items():
            for block, location, state in states:
                candidates = owners.get(state, ())
                producer = _producer_among(candidates, environment)
                if producer is not None:
                    environments_by_producer[producer].add(environment)
                else:
                    fix = "if a unit manages that state, add it to spec.dependsOn with rerun: true"
                    problem = f"{block} {_why_unmatched(state, candidates)}."
                    reviews.append(AdoptionProblem(problem, fix, location=location))
        # `depends_on` is one list for all of the unit's environments, so omit a producer that only some of them read.
        producers = sorted(environments_by_producer.keys() - {unit.name})
        common = [name for name in producers if environments_by_producer[name] == set(unit.instances)]
        # A producer that is missing or unselected needs no review, because nyl derives the dependency once it exists.
        accepted, omission_reviews = self._add(unit, common, reports_missing=False)
        return replace(with_reviews(unit, (*reviews, *omission_reviews)), depends_on=accepted)

    def _add(
        self, unit: ProposedUnit, producers: Iterable[str], *, reports_missing: bool
    ) -> tuple[tuple[str, ...], list[AdoptionProblem]]:
        """Add a unit's dependencies to the graph. Return the added producers, and reviews about the others."""
        accepted = []
        reviews = []
        for producer in producers:
            # For `app` and the producer `db`, this is {"dev/app": "dev/db", "prod/app": "prod/db"}.
            new_edges = {f"{name}/{unit.name}": _absolute(producer, name) for name in unit.instances}
            extended = dict(self.producers_by_node)
            extended |= {node: extended[node] | {target} for node, target in new_edges.items()}
            if cycle := _cycle_in(extended, consumer=next(iter(new_edges), "")):
                problem = f"The dependency on {producer} was omitted to avoid the cycle {' → '.join(cycle)}."
                reviews.append(AdoptionProblem(problem, "check the order of these units in spec.dependsOn"))
            elif all(self._may_depend_on(unit, target) for target in new_edges.values()):
                self.producers_by_node = extended
                accepted.append(producer)
            elif reports_missing:
                problem = f"The dependency on {producer} was omitted, because that unit is not being generated."
                reviews.append(AdoptionProblem(problem, "add it to spec.dependsOn once it exists"))
        return tuple(accepted), reviews

    def _may_depend_on(self, consumer: ProposedUnit, producer_node: str) -> bool:
        # Such a unit does not run, so only another unselected unit may depend on it.
        if consumer.is_requested and producer_node in self._unselected:
            return False
        return producer_node in self.producers_by_node


def _producer_among(owners: Sequence[TerraformStateOwner], environment: str) -> str | None:
    """Choose the only owner in the reader's environment, as `db`, or else the only owner at all, as `prod/db`."""
    in_same_environment = [owner for owner in owners if owner.environment == environment]
    if len(in_same_environment) == 1:
        return in_same_environment[0].unit
    return str(owners[0]) if len(owners) == 1 else None


def _cycle_in(producers_by_node: Mapping[str, set[str]], consumer: str) -> Sequence[str]:
    """Return a cycle of units, named relative to `consumer`, or else of environments. Empty if there is neither."""
    if cycle := cycle_of(producers_by_node):
        return [_relative(node, consumer) for node in cycle]
    return cycle_of(_by_environment(producers_by_node))


def _by_environment(producers_by_node: Mapping[str, set[str]]) -> dict[str, set[str]]:
    environments: dict[str, set[str]] = defaultdict(set)
    for node, producers in producers_by_node.items():
        own = node.partition("/")[0]
        environments[own] |= {producer.partition("/")[0] for producer in producers} - {own}
    return environments


def _nodes(unit: ProposedUnit) -> list[str]:
    return [f"{environment}/{unit.name}" for environment in unit.instances]


def _absolute(producer: str, environment: str) -> str:
    return producer if "/" in producer else f"{environment}/{producer}"


def _relative(node: str, origin: str) -> str:
    """Shorten `dev/db` to `db` if `origin` is in `dev` too."""
    return node.removeprefix(f"{origin.partition('/')[0]}/")


def _owners_of(unit: ProposedUnit) -> list[TerraformStateOwner]:
    """Return a proposed unit as an owner, once for each of its environments."""
    has_placeholder = unit.has_placeholder_workspace
    return [
        TerraformStateOwner(
            environment,
            unit.name,
            root.state,
            enabled=not has_placeholder,
            is_placeholder=has_placeholder,
            backend_state=root.backend_state,
        )
        for environment, root in unit.instances.items()
    ]


def _why_unmatched(state: str | None, candidates: Sequence[TerraformStateOwner]) -> str:
    if state is None:
        return "reads a state whose location cannot be determined statically"
    if candidates:
        return f"reads the state of {' or '.join(map(str, candidates))}"
    if state.startswith(TERRAGRUNT_STATE):
        return f"refers to {state.removeprefix(TERRAGRUNT_STATE)}, which has no unit"
    return "reads a state that matches no unit's backend and workspace"


def _shared_state_reviews(
    unit: ProposedUnit, owners: _Owners, proposals: Sequence[ProposedUnit]
) -> Iterator[AdoptionProblem]:
    for owner_in_environment in _owners_of(unit):
        state = owner_in_environment.state
        if state is None:
            sharing = _owners_with_same_settings(unit, proposals)
        else:
            # Guessed workspace names can be equal although the real ones differ, so they are not compared.
            sharing = [owner for owner in owners.get(state, ()) if not owner.is_placeholder]
        environments = [owner.environment for owner in sharing]
        if len({owner.unit for owner in sharing}) > 1:
            fix = "give each unit its own spec.backend or spec.workspace, or enable only one of them"
            yield AdoptionProblem(f"Units {', '.join(map(str, sharing))} would share one state.", fix, disables=True)
        elif len(sharing) > 1:
            fix = "include the environment name in spec.backend, or enable the unit in only one of them"
            yield AdoptionProblem(f"Environments {', '.join(environments)} would share one state.", fix, disables=True)


def _owners_with_same_settings(unit: ProposedUnit, proposals: Sequence[ProposedUnit]) -> list[TerraformStateOwner]:
    """Return the owners that share a unit's state of unknown location, because they have equal `_state_settings`.

    The result includes the unit itself, or is empty if the unit is disabled or has no such conflict.
    """
    if not unit.enabled:
        return []
    sharing: list[TerraformStateOwner] = []
    for other in proposals:
        if other is unit:
            sharing += _owners_of(unit)
        elif _state_settings(other) == _state_settings(unit):
            # An owner whose location is known is compared by that location instead.
            sharing += [owner for owner in _owners_of(other) if owner.state is None]
    # The unit itself is listed once for each of its environments, which alone does not show a conflict.
    has_other_owners = len(sharing) > len(unit.instances)
    return sharing if has_other_owners else []


def _state_settings(unit: ProposedUnit) -> list[object]:
    return [unit.spec.get(field) for field in ("source", "backend", "backendFiles", "workspace")]
