"""Look up a producer in another environment, even if it was renamed, moved or removed after the consumer's commit.

Suppose that `prod/app` reads an output of `shared/net`. `prod` may deploy an older commit than `shared`, so its names
may be outdated. Calling `ForeignProducers` with that address returns the receipt of `net`, or why `app` must wait:

1. Find the name that `shared` has today, and read its state.
2. Find the name under which that state stores `net`.
3. If there is none, follow `net` to the environment that it was moved to. Failing that, the commit that `shared`
   deploys next shows whether `net` was removed or is not deployed yet.
4. Return the receipt, if it may be read.

An `Unavailable` result is *lasting* if no reconcile of `shared` helps, as when `net` was removed. `moved` offers
step 3 on its own, and `lost_value` explains an output that a returned receipt lacks.
"""

from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Clauses, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.references import Reference
from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.prepare.environment import RenderedEnvironment
from nyl.engine.prepare.invocation import open_invocation
from nyl.engine.prepare.recorded_names import RecordedNames
from nyl.engine.prepare.recorded_units import as_checked
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.states import States, artifact_reader
from nyl.engine.resolution.producers import ProducerReceipt, Unavailable, UpstreamOutcome, recorded_producer_receipt
from nyl.engine.rules.attestations import upstream_runs
from nyl.engine.rules.former_units import former_units
from nyl.engine.rules.lifecycle import abandon_command, is_in_progress, is_requested_or_started
from nyl.git.history import search_history
from nyl.git.merges import fetch_merge_base
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit, UnitAddress
from nyl.state.model.documents import DesiredUnit, FormerUnit, LifecycleState
from nyl.state.model.renaming import former_names
from nyl.state.model.snapshot import StateSnapshot

_ERRORS_BEFORE_STATE_MOVE = (Code.STATE_MISSING, Code.STATE_FOREIGN)
"""The errors from reading a renamed environment's state before `nyl state move` has moved it."""


class ForeignProducers(Struct, dict=True):
    """Looks up producers in other environments. It reads each environment's state once, without its lease."""

    states: States
    environments: Mapping[str, Environment]
    preceding: Mapping[str, UpstreamOutcome]
    """With `reconcile -e shared -e prod`, the outcome of `shared`: its `failure`, or each unready unit's `obstacle`."""
    source: Source | None = None
    """The commit that the consumer deploys, and from which the producers' addresses come. The default is HEAD."""
    _states_with_names: dict[str, RecordedNames | NylError] = {}
    _next_deployments: dict[str, RenderedEnvironment | None] = {}

    def __call__(self, address: UnitAddress) -> ProducerReceipt | Unavailable:
        """Return the readable receipt of a unit in another environment."""
        environment = self._present_environment_name(address)
        outcome = self.preceding.get(environment, UpstreamOutcome())
        # The state of a failed environment may lack the changes that this command should have deployed first.
        if outcome.failure is not None:
            return Unavailable(outcome.failure)
        if environment not in self.environments:
            return self._unknown_environment(address)
        recorded = self._state_with_names(environment)
        if isinstance(recorded, RecordedNames):
            return self._find_in_state(environment, recorded, address, outcome)
        # If this command has already said why `net` is not ready, that explains more than the unreadable state.
        if obstacle := outcome.obstacle(address.unit):
            return Unavailable(obstacle, is_in_same_command=True)
        return _unreadable_state(environment, recorded)

    def moved(self, former: FormerUnit) -> tuple[UnitAddress, ProducerReceipt | Unavailable] | None:
        """Return a moved unit's present address and receipt, or None if no environment records the unit.

        The unit may have been renamed or moved again, so every environment is searched for its uid.
        """
        destination_first = sorted(self.environments, key=lambda name: name != former.moved_to)
        for environment in destination_first:
            recorded = self._state_with_names(environment)
            if isinstance(recorded, NylError):
                # An unreadable destination does not show that the unit is gone.
                if environment == former.moved_to:
                    return UnitAddress(former.unit.name, environment), _unreadable_state(environment, recorded)
                continue
            stored_name = recorded.name_of(former.unit.uid)
            if stored_name:
                address = UnitAddress(stored_name, environment)
                return address, self._read_receipt(recorded, address, stored_name)
        return None

    def lost_value(self, reference: Reference, producer: ProducerReceipt) -> Unavailable | None:
        """Explain why a value is gone for good, or return None. `producer` must be a receipt from this object."""
        address = UnitAddress(producer.provenance.unit, producer.provenance.environment)
        environment = self._present_environment_name(address)
        recorded = self._state_with_names(environment)
        next_deployment = self._next_deployment(environment)
        assert isinstance(recorded, RecordedNames)
        document = next(each for each in recorded.state.desired.values() if each.unit.uid == producer.provenance.uid)
        if next_deployment is None:
            return None
        next_commit = next_deployment.source.commit
        # Only a new execution can add the value to the receipt, and a removed or unchanged unit is not due for one.
        stays_as_it_is = self._has_left_for_good(document) or recorded.is_unchanged(document, next_commit)
        if not stays_as_it_is:
            return None
        provide_again = f"let {environment}/{document.unit.name} provide it again and run "
        fix = Sentence("deploy a commit that does not read it, or ", provide_again, command("reconcile", environment))
        return Unavailable(f"{reference} no longer exists", fix=fix, is_lasting=True)

    @cached_property
    def _source(self) -> Source:
        """The consumer's source. Read its files from `commit`, and its history from `tip`."""
        return self.source or Source(str(self.states.workspace.head))

    @cached_property
    def _environments_not_in_source(self) -> list[str]:
        """The environments that are declared today, but not in the consumer's commit. They may be new or renamed."""
        known = self.states.workspace.partial_project_at(self._source.commit).declared
        return sorted(self.environments.keys() - known.keys())

    def _present_environment_name(self, address: UnitAddress) -> str:
        """Return today's name of a producer's environment, such as `platform` if `shared` was renamed to that.

        If several environments were renamed from `shared`, take the one whose state was initialized first.
        """
        name = address.environment or ""
        renamed_states = []
        for other in self._environments_not_in_source:
            if other == name:
                continue
            recorded = self._state_with_names(other)
            if isinstance(recorded, RecordedNames) and name in recorded.environment_names:
                renamed_states.append(recorded.state)
        if not renamed_states:
            return name
        oldest = min(renamed_states, key=lambda state: state.record.initialized_at)
        return oldest.environment

    def _unknown_environment(self, address: UnitAddress) -> Unavailable:
        """Explain that a producer's environment is not declared, and that no readable state was renamed from it."""
        name = address.environment or ""
        fix = Clauses(f"deploy a commit that does not use {address}, or declare {name} again")
        for other in self._environments_not_in_source:
            error = self._state_with_names(other)
            if not isinstance(error, NylError):
                continue
            # `other` may be the renamed environment, in which case the producer exists but cannot be read now.
            if error.diagnostic.code not in _ERRORS_BEFORE_STATE_MOVE:
                return _unreadable_state(other, error)
            move = command("state move", other, from_environment=name)
            fix = Clauses(fix, Sentence(f"if {name} was renamed to {other}, run ", move, " instead"))
        return Unavailable(f"Environment {name} was not found in the working tree", fix=fix, is_lasting=True)

    def _find_in_state(
        self, environment: str, recorded: RecordedNames, address: UnitAddress, outcome: UpstreamOutcome
    ) -> ProducerReceipt | Unavailable:
        """Find a producer in its environment's state, which may store it under another name than the consumer uses."""
        # Step 2. If a rename of `net` to `lan` is deployed, the state itself leads to `lan`. Otherwise `movedFrom` may.
        deployed_name = recorded.find(address.unit, self._source)
        stored_name = deployed_name or self._name_via_moved_from(recorded.state, address.unit)
        document = recorded.state.desired.get(stored_name)
        # Step 3.
        if document is None and (moved := self._follow_move(recorded, address.unit)) is not None:
            return moved
        obstacle = outcome.obstacle(stored_name)
        if not deployed_name:  # While a rename is not deployed, the outcome may also use the consumer's name for it.
            obstacle = outcome.obstacle(address.unit) or obstacle
        if obstacle is not None:
            # A removed unit is listed only because its teardown is pending. Its receipt may still be readable.
            is_removed = document is not None and self._has_left_for_good(document)
            if not is_removed:
                return Unavailable(obstacle, is_in_same_command=True)
        # The consumer of a removed unit must not be told to wait, because no receipt will come.
        if document is None and self._was_removed(recorded, address.unit):
            return _no_longer_exists(address, environment)
        return self._read_receipt(recorded, address, stored_name)

    def _name_via_moved_from(self, state: StateSnapshot, unit: str) -> str:
        """Find a producer's stored name through the units that are deployed next. Without a match, return `unit`."""
        if not state.desired:
            return unit
        next_deployment = self._next_deployment(state.environment)
        declared = next_deployment.rendering.units if next_deployment else {}
        # 1. The consumer uses `net`, which is declared as `lan` with `movedFrom: net`.
        if unit not in declared:
            return next((name for name, each in declared.items() if unit in each.former_names), unit)
        # 2. The consumer already uses `lan`, but the state has `net` until the rename is deployed.
        all_names = {unit, *declared[unit].former_names}
        undeclared = {name: document for name, document in state.desired.items() if name not in declared}
        if stored_names := all_names & undeclared.keys():
            return next(iter(stored_names))
        # 3. The deployed rename was reverted, so the consumer uses `net` again. The state has `lan`, formerly `net`.
        for name, document in undeclared.items():
            if all_names.intersection(former_names(document)):
                return name
        return unit

    def _follow_move(self, recorded: RecordedNames, unit: str) -> ProducerReceipt | Unavailable | None:
        """Read a producer that was moved to another environment after the consumer's commit, or return None."""
        refs = SourceRemote(self.states.workspace).refs
        for former in reversed(former_units(recorded.state)):
            if former.moved_to is None or unit not in former.names:
                continue
            # A commit that contains the move would use the new address, so the old one must mean another unit.
            with suppress(NylError):
                if search_history(refs, former.removed_at, [self._source.tip]):
                    return None
            found = self.moved(former)
            if found is None:
                return None
            _address, producer = found
            return producer
        return None

    def _was_removed(self, recorded: RecordedNames, unit: str) -> bool:
        """Return whether a producer has no record because it was removed, rather than because it is not added yet."""
        if recorded.state.environment_record is None:
            return False
        next_deployment = self._next_deployment(recorded.state.environment)
        if next_deployment is None:
            return False
        if any(unit in (each.name, *each.former_names) for each in next_deployment.rendering.units.values()):
            return False
        # The commit that the producer's environment deploys next lacks the unit. If its merge base with the
        # consumer's commit declares the unit, it was removed since.
        with suppress(NylError):
            refs = SourceRemote(self.states.workspace).refs
            base = fetch_merge_base(refs, self._source.tip, next_deployment.source.commit)
            return base is not None and unit in recorded.declared_at(base)
        return False

    def _read_receipt(
        self, recorded: RecordedNames, address: UnitAddress, stored_name: str
    ) -> ProducerReceipt | Unavailable:
        """Return the receipt of the unit that the state calls `stored_name`, or why the consumer cannot read it."""
        state = recorded.state
        document = state.desired.get(stored_name)
        if document is not None and document.lifecycle is LifecycleState.DELETING:
            declared = recorded.declared_at(self._source.commit).get(address.unit)
            # If the consumer's commit declares another kind under this name, it means the unit that replaces this one.
            if declared is not None and not _has_kind(declared, document):
                return Unavailable(f"{address} is being deleted")
        read_artifact = artifact_reader(self.states.store(self.environments[state.environment]))
        producer = recorded_producer_receipt(
            address,
            document,
            state.observed.get(stored_name),
            state.observed_commit,
            lambda _, artifact: read_artifact(state, stored_name, artifact),
            state.attestations.get(stored_name),
        )
        if isinstance(producer, ProducerReceipt):
            producer = self._with_retest_options(producer, document)
            return replace(producer, upstream_runs=upstream_runs(state, stored_name))
        if document is None:
            return producer
        # Waiting does not help if the producer was removed or is to be torn down, so add a fix.
        has_left = self._has_left_for_good(document)
        if has_left or is_requested_or_started(document):
            fix = _fix_for_leaving_producer(address, document, has_left=has_left)
            return Unavailable(producer.reason, fix=fix, is_lasting=has_left)
        return producer

    def _with_retest_options(self, producer: ProducerReceipt, document: DesiredUnit | None) -> ProducerReceipt:
        """Add how to repeat the producer's tests, so that a consumer that waits for an attestation can suggest it."""
        if document is None or not producer.declared:  # It declares no attestations.
            return producer
        workspace = self.states.workspace
        with suppress(NylError):  # Reading a receipt must not depend on the producer's driver.
            if driver := workspace.recorded_driver(document.unit):
                return producer.with_retest_options(as_checked(document, driver, workspace))
        return producer

    def _has_left_for_good(self, document: DesiredUnit) -> bool:
        """Return whether a unit is being deleted or is retained, and the next deployment does not declare it again."""
        if document.lifecycle not in (LifecycleState.DELETING, LifecycleState.RETAINED):
            return False
        next_deployment = self._next_deployment(document.unit.environment)
        if next_deployment is None:
            return False
        all_names = {document.unit.name, *former_names(document)}
        for unit in next_deployment.rendering.units.values():
            if _has_kind(unit, document) and all_names.intersection((unit.name, *unit.former_names)):
                return False
        return True

    def _next_deployment(self, environment: str) -> RenderedEnvironment | None:
        """Return an environment as its next reconcile would render it, or None if that fails."""
        if environment not in self._next_deployments:
            invocation = open_invocation(self.states.workspace, Selection((environment,)), SourceChoice())
            self._next_deployments[environment] = invocation.rendered.get(environment)
        return self._next_deployments[environment]

    def _state_with_names(self, environment: str) -> RecordedNames | NylError:
        """Return an environment's state with the names of its units, or the error from reading it."""
        if environment not in self._states_with_names:
            try:
                _, state = self.states.read(self.environments[environment])
                self._states_with_names[environment] = RecordedNames(state, self.states.workspace)
            except NylError as error:
                self._states_with_names[environment] = error
        return self._states_with_names[environment]


def _has_kind(unit: RenderedUnit, document: DesiredUnit) -> bool:
    return (unit.api_version, unit.kind) == (document.unit.api_version, document.unit.kind)


def _unreadable_state(environment: str, error: NylError) -> Unavailable:
    cause = error.diagnostic
    # A missing state is normal in a new project, and the commands for that environment already print the fix.
    fix = "" if cause.code is Code.STATE_MISSING else cause.fix
    return Unavailable(f"the state of {environment} could not be read: {cause.message}", fix=fix)


def _no_longer_exists(address: UnitAddress, environment: str) -> Unavailable:
    renamed = f"if it was only renamed, add {address.unit} to the unit's `movedFrom` instead"
    fix = Clauses(_fix_for_removed_producer(address, UnitAddress(address.unit, environment)), renamed)
    return Unavailable(f"{address} no longer exists", fix=fix, is_lasting=True)


def _fix_for_leaving_producer(address: UnitAddress, document: DesiredUnit, *, has_left: bool) -> str:
    """Return the fix for a producer that is torn down, or that was removed before its last execution succeeded."""
    unit = document.unit
    is_teardown_only_requested = is_requested_or_started(document) and not is_in_progress(document)
    if is_teardown_only_requested:
        return Sentence("withdraw the request for its teardown with ", abandon_command(unit))
    if has_left:
        return _fix_for_removed_producer(address, UnitAddress(unit.name, unit.environment))
    return Sentence("run ", command("reconcile", unit.environment), f" until it has created {unit.name} again")


def _fix_for_removed_producer(address: UnitAddress, producer: UnitAddress) -> str:
    return Sentence(
        f"deploy a commit that does not use {address}, or declare {producer.unit} again and run ",
        command("reconcile", producer.environment or ""),
        " until it is current",
    )
