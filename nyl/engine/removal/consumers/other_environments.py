"""Find the dependencies between environments that stop a teardown.

Suppose that `db` leaves `dev`. It must not be torn down while `prod/app` uses it. `consumers` looks for three cases:

1. The state of `prod` lists `dev/db` as a producer of `app`.
2. The state of `prod` shows that `app` reads a *location* of `db`: its directory, or a resource such as its state file.
3. In the source, `app` has a Terragrunt `dependency` on the directory of `db`. nyl derives a dependency from that block
   only while `db` is declared, so once `db` is removed, only the directory connects the two units.

`db` may have been renamed, or moved to another environment, since `app` was deployed. Each environment therefore has
a *lookup*, a `RecordedNames`. It has that environment's `state`, and finds a producer's present name there from a
former name or from its *uid*, an ID that survives renames and moves.
"""

from collections.abc import Iterator, Mapping, Sequence, Set
from functools import cached_property

from msgspec import Struct

from nyl.core.diagnostics import NylError, Problems
from nyl.core.structs import replace
from nyl.engine.model.teardown_blockers import Consumer
from nyl.engine.prepare.history.recorded_names import RecordedNames
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.units.units import has_directory_dependencies
from nyl.engine.removal.consumers import readers
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.removal.former_units import former_units
from nyl.engine.rules.removal.lifecycle import is_tombstone
from nyl.engine.rules.removal.retention import Retention, declares_retain
from nyl.engine.rules.resources.attempts import producers_of
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.units import UnitAddress
from nyl.state.model.documents import DesiredUnit, ObservedUnit, Producer
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.engine.prepare.derived.directories import DirectoryEdges
lazy from nyl.engine.prepare.derived.sources import AnalyzedSources
lazy from nyl.engine.removal.consumers.local_producers import WithUid, recorded_producers


class _ProjectStates(Struct, frozen=True):
    non_previews: Mapping[str, StateSnapshot | NylError] = {}
    """The state of each initialized environment, or the error that reading it raised."""
    previews: Sequence[StateSnapshot] = ()


class OtherEnvironments:
    """Finds the consumers and producers that the units of `environment` have in the project's other `environments`.

    All states are read once, when first needed. With `is_dry_run`, the states from an earlier fetch are reused.
    """

    def __init__(
        self, states: States, environment: str, environments: Mapping[str, Environment], is_dry_run: bool = False
    ) -> None:
        self.states = states
        self.environment = environment
        self.environments = environments
        self.is_dry_run = is_dry_run

    def consumers(self, unit: str) -> tuple[Consumer, ...]:
        """Return the unit's consumers in other environments.

        Previews do not count, because anyone's open pull request could otherwise stop a deployment.
        """
        found: list[Consumer] = []
        for name, state in self._all_states.non_previews.items():
            if name == self.environment:
                continue
            if isinstance(state, NylError):
                # An unreadable state may have a consumer, so report the environment itself, with None as the unit.
                reason = state.diagnostic.message.rstrip(".")
                found.append(Consumer(None, name, reason))
            else:
                found += [_recorded_consumer(consumer, name, state) for consumer in self._consumers_in(state, unit)]
        return readers.with_readers(found, self._directory_consumers(unit))

    def persistent_consumers(self, unit: str, drivers: RecordedDrivers) -> Iterator[Consumer]:
        """Yield a unit's *persistent* consumers in other environments: those with Retain, or tombstones with resources.

        Suppose that a retained `data` depends on `wait-for-db`, which depends on `db` and has neither Retain nor a
        teardown. `data` then counts as a consumer of `db` too, because tearing down `db` would destroy the data.
        """
        for environment, lookup in self._lookups.items():
            if environment == self.environment:
                continue
            state = lookup.state
            direct_consumers = state.desired.keys() & self._consumers_in(state, unit)
            if not direct_consumers:
                continue
            retention = Retention(state.desired, drivers)
            producers = recorded_producers(state.desired, state.observed)
            for name in retention.persistent_users(direct_consumers, producers):
                yield _recorded_consumer(name, environment, state)

    def previews(self, unit: str) -> tuple[str, ...]:
        """Return the previews that may use a unit."""
        states = self._all_states.previews
        return tuple(state.environment for state in states if self._consumers_in(state, unit))

    @property
    def is_for_preview(self) -> bool:
        """Whether `environment` is a preview environment. No other environment can use a preview's units."""
        return self.environment in self.environments and self.environments[self.environment].is_preview

    def remains(self, consumer: Consumer) -> bool:
        """Return whether a consumer stays in its own environment: it is still declared there, or Retain keeps it."""
        if consumer.environment is None or consumer.unit is None:
            return False
        state = self._all_states.non_previews.get(consumer.environment)
        if not isinstance(state, StateSnapshot):
            return False
        desired = state.desired.get(consumer.unit)
        if desired is not None and declares_retain(desired):
            return True
        selected = self.states.workspace.worktree.selected(self.environments[consumer.environment])
        return any(each.name == consumer.unit for each in selected)

    def producers(self, desired: DesiredUnit, observed: ObservedUnit | None) -> tuple[str, ...]:
        """Return a unit's producers in other environments that could still be torn down, such as `shared/net`."""
        found = []
        consumer_commits = _deployed_commits(desired, observed)
        for producer in producers_of(desired, observed):
            if producer.environment is None or producer.environment == self.environment:
                continue
            # If its environment's state is unreadable, the producer may still be there, or may have moved to another.
            if isinstance(self._all_states.non_previews.get(producer.environment), NylError):
                found.append(f"{producer.environment}/{producer.unit}")
            found += self._destroyable_addresses(self.with_uid(producer), consumer_commits)
        return tuple(dict.fromkeys(found))

    def with_uid(self, producer: Producer) -> Producer:
        """Return a recorded producer with its uid, if it lacks one and has moved to another environment.

        Suppose that `app` recorded only the name `dev/db`, and that `db` has since moved to `shared`. The state of
        `dev` keeps the uid of `db` among its `former_units`. With that uid, the lookup of `shared` finds the unit.
        """
        if producer.uid is not None:
            return producer
        for lookup in self._lookups.values():
            if producer.environment not in lookup.environment_names:  # the environment's present and former names
                continue
            if producer.unit in lookup.state.desired:
                continue
            for former in reversed(former_units(lookup.state)):
                if former.moved_to is not None and producer.unit in former.names:
                    return replace(producer, uid=former.unit.uid)
        return producer

    def _destroyable_addresses(self, producer: Producer, consumer_commits: Set[str]) -> Iterator[str]:
        """Search all other environments for a producer. Yield its present address if it could still be torn down."""
        for environment, lookup in self._lookups.items():
            if environment == self.environment:
                continue
            for unit in sorted(lookup.present_names_of(producer, consumer_commits)):
                if _may_be_torn_down(lookup.state.desired.get(unit)):
                    yield f"{environment}/{unit}"

    def _consumers_in(self, state: StateSnapshot, unit: str) -> tuple[str, ...]:
        """Return the consumers of cases 1 and 2 in another environment's `state`."""
        lookup = self._lookups.get(self.environment)
        return recorded_consumers(state, self.environment, unit, lookup, self.with_uid)

    def _directory_consumers(self, unit: str) -> Iterator[Consumer]:
        """Yield the consumers of case 3, which refer to the directory of `unit` in the source."""
        workspace = self.states.workspace
        lookup = self._lookups.get(self.environment)
        desired = lookup.state.desired.get(unit) if lookup else None
        # A plan for a pull request may use a newer merge with the base branch instead of HEAD.
        commit = workspace.updated_merge or workspace.head
        if desired is None or commit is None or readers.directory_of(desired) is None:
            return
        project = workspace.partial_project_at(commit)
        environments = self._others_with_directory_dependencies(project)
        if not environments:
            return
        directory_dependencies = DirectoryEdges(AnalyzedSources.at(workspace, project, commit))
        directory = readers.resolved_directory(desired, workspace, commit)
        for environment in environments:
            for consumer in directory_dependencies.readers(environment, directory):
                # Skip `app` if `db` is still declared, as in `nyl teardown --unit db`. nyl has then derived an ordinary
                # dependency, which case 1 finds once `app` is deployed.
                derived_producers = consumer.derived
                if UnitAddress(unit, self.environment) not in derived_producers:
                    yield Consumer(consumer.name, environment.name, directory=directory)

    def _others_with_directory_dependencies(self, project: Project) -> list[Environment]:
        """Return the other environments with a unit whose files can refer to directories, as Terragrunt's do."""
        found = []
        for name, environment in sorted(project.declared.items()):
            if name == self.environment:
                continue
            valid_units = project.render_adding(environment, problems=Problems())
            if has_directory_dependencies(valid_units, self.states.workspace.driver_of):
                found.append(environment)
        return found

    @cached_property
    def _lookups(self) -> Mapping[str, RecordedNames]:
        states = self._all_states.non_previews
        readable = {name: state for name, state in states.items() if not isinstance(state, NylError)}
        return {name: RecordedNames(state, self.states.workspace) for name, state in readable.items()}

    @cached_property
    def _all_states(self) -> _ProjectStates:
        if self.is_for_preview:
            return _ProjectStates()
        return _read_all_states(self.states, self.environments, is_dry_run=self.is_dry_run)


def recorded_consumers(
    state: StateSnapshot, environment: str, unit: str, names: RecordedNames | None, with_uid: WithUid
) -> tuple[str, ...]:
    """Return the units in another environment's `state` that may use `unit` of `environment`.

    For `dev/db` and the state of `prod`, these are the units of `prod` that depend on `db` or read a location of it.
    `names` is the lookup for the state of `dev`. If it is None, only a dependency on the exact name `dev/db` counts.
    """

    def is_the_unit(producer: Producer, consumer_commits: Set[str]) -> bool:
        if names is None:
            return (producer.environment, producer.unit) == (environment, unit)
        return unit in names.present_names_of(with_uid(producer), consumer_commits)

    unit_locations = set()
    if names is not None and unit in names.state.desired:
        unit_locations = readers.locations_provided_by(names.state.desired[unit], names.state.observed.get(unit))
    found = set()
    for desired, observed in _recorded_and_started_units(state):
        commits = _deployed_commits(desired, observed)
        depends_on_unit = any(is_the_unit(producer, commits) for producer in producers_of(desired, observed))
        reads_location = bool(unit_locations & readers.locations_read_by(desired, observed))
        if depends_on_unit or reads_location:
            found.add(desired.unit.name)
    return tuple(sorted(found))


def _recorded_and_started_units(state: StateSnapshot) -> Iterator[tuple[DesiredUnit, ObservedUnit | None]]:
    """Yield the recorded units, and those that a live or killed run has started but not yet recorded."""
    for name, desired in state.desired.items():
        yield desired, state.observed.get(name)
    for run in state.runs.values():
        for name, desired in run.desired.items():
            # If the run deletes the unit, skip it, because a deletion adds no producer.
            if desired.deletion is not None:
                continue
            checkpoint = run.checkpoints.get(name)
            if checkpoint is None:
                # The unit has no result yet, but it may already have created resources.
                yield desired, state.observed.get(name)
            else:
                yield desired, checkpoint.observed


def _deployed_commits(desired: DesiredUnit, observed: ObservedUnit | None) -> set[str]:
    """Return the commits that a consumer was deployed from. If two units were named `db`, they show which it meant."""
    return {version.source_commit for version in readers.deployed_versions(desired, observed)}


def _recorded_consumer(unit: str, environment: str, state: StateSnapshot) -> Consumer:
    desired = state.desired.get(unit)
    if desired is None or not is_tombstone(desired):
        return Consumer(unit, environment)
    return Consumer(unit, environment, is_tombstone_with_retain=declares_retain(desired))


def _may_be_torn_down(desired: DesiredUnit | None) -> bool:
    if desired is None or desired.unit.uid is None:  # A unit without a uid is not deployed.
        return False
    return not declares_retain(desired)


def _read_all_states(states: States, environments: Mapping[str, Environment], *, is_dry_run: bool) -> _ProjectStates:
    """Read the states of the project's environments and previews, without taking their leases."""
    non_previews = [each for _, each in sorted(environments.items()) if not each.is_preview]
    has_templates = states.workspace.worktree.has_templates  # An EnvironmentTemplate creates previews.
    if len(non_previews) < 2 and not has_templates:
        return _ProjectStates()  # The project has no other environment.
    if not is_dry_run:
        # Another environment may have deployed a consumer since the last fetch.
        states.invalidate()
    states.batch_all()  # Makes the next read fetch all environments of its repository together.
    # A preview can outlast its template. Without templates, look for previews only if that needs no additional fetch.
    are_previews_fetched = not is_dry_run and _fetches_project_repository(non_previews)
    should_read_previews = has_templates or are_previews_fetched
    previews = states.readable_previews() if should_read_previews else ()
    results = states.read_all(non_previews)  # Each result is an error or `(store, snapshot)`.
    snapshots = {name: result if isinstance(result, NylError) else result[1] for name, result in results.items()}
    return _ProjectStates(snapshots, previews)


def _fetches_project_repository(environments: Sequence[Environment]) -> bool:
    """Return whether an environment keeps its state in the project's repository, as previews do."""
    return any(each.state.repository is None for each in environments)
