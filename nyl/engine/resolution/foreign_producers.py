"""Look up a producer in another environment, even if it was renamed, moved or removed after the consumer's commit.

Suppose that `prod/app` reads an output of `shared/net`. `prod` may deploy an older commit than `shared`, so that
address may be outdated. Calling a `ForeignProducers` with it returns the receipt of `net`, or why `app` must wait:

1. Find the present name of `shared`, which is its name in the working tree, and read its state.
2. Find the name under which that state stores `net`. `RecordedNames` wraps a `state`, and knows its former names.
3. If the state lacks `net` because it moved to another environment, read it there (`moved`).
4. If this command has also run `shared`, and `net` is not ready, return the reason, which is called an *obstacle*.
5. If `net` was removed, say so. This needs the *next deployment*: the units that a reconcile of `shared` would deploy.
6. Return the receipt, if it may be read. If the receipt lacks the output, the caller asks `lost_value` for the reason.

An `Unavailable` result is *lasting* if waiting for `shared` does not help, as when `net` was removed.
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
from nyl.engine.prepare.environments.environment import RenderedEnvironment
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.prepare.history.recorded_names import RecordedNames
from nyl.engine.prepare.history.recorded_units import as_checked
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.states.states import States, artifact_reader
from nyl.engine.resolution.producers import ProducerReceipt, Unavailable, UpstreamOutcome, recorded_producer_receipt
from nyl.engine.rules.promotions.attestations import upstream_runs
from nyl.engine.rules.removal.former_units import former_units
from nyl.engine.rules.removal.lifecycle import abandon_command, is_in_progress, is_requested_or_started
from nyl.git.history import search_history
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit, UnitAddress
from nyl.state.model.documents import DesiredUnit, FormerUnit, LifecycleState
from nyl.state.model.former_names import former_names
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.git.merges import fetch_merge_base

_ERRORS_BEFORE_STATE_MOVE = (Code.STATE_MISSING, Code.STATE_FOREIGN)
"""The errors from reading a renamed environment's state before `nyl state move` has moved it."""


class ForeignProducers(Struct, dict=True):
    """Looks up producers in other environments. It reads each environment's state once, without its lease."""

    states: States
    environments: Mapping[str, Environment]
    """The environments that the working tree declares."""
    preceding: Mapping[str, UpstreamOutcome]
    """The outcomes of the environments that this command ran earlier, such as `shared` in `-e shared -e prod`."""
    source: Source | None = None
    """The commit that the consumer deploys, and from which the producers' addresses come. The default is HEAD."""
    _state_cache: dict[str, RecordedNames | NylError] = {}
    _next_deployments: dict[str, RenderedEnvironment | None] = {}

    def __call__(self, address: UnitAddress) -> ProducerReceipt | Unavailable:
        """Return the readable receipt of a unit in another environment."""
        environment = self._present_environment_name(address)
        outcome = self.preceding.get(environment, UpstreamOutcome())
        # If `shared` has just failed, do not read its state, which may lack changes that the consumer needs.
        if outcome.failure is not None:
            return Unavailable(outcome.failure)
        if environment not in self.environments:
            return self._unknown_environment(address)
        recorded = self._read_state(environment)
        if isinstance(recorded, RecordedNames):
            return self._find_in_state(environment, recorded, address, outcome)
        # The state is unreadable. If `net` has an obstacle, report that instead, because it explains more.
        if obstacle := outcome.obstacle(address.unit):
            return Unavailable(obstacle, is_in_same_command=True)
        return _unreadable_state(environment, recorded)

    def moved(self, former: FormerUnit) -> tuple[UnitAddress, ProducerReceipt | Unavailable] | None:
        """Return a moved unit's present address and receipt, or None if no environment records the unit's uid."""
        destination_first = sorted(self.environments, key=lambda name: name != former.moved_to)
        for environment in destination_first:  # Search them all, because the unit may have moved again.
            recorded = self._read_state(environment)
            if isinstance(recorded, NylError):
                # If the destination's state is unreadable, report that, because the unit is probably there.
                if environment == former.moved_to:
                    return UnitAddress(former.unit.name, environment), _unreadable_state(environment, recorded)
                continue
            stored_name = recorded.name_of(former.unit.uid)
            if stored_name:
                address = UnitAddress(stored_name, environment)
                return address, self._read_receipt(recorded, address, stored_name)
        return None

    def lost_value(self, reference: Reference, producer: ProducerReceipt) -> Unavailable | None:
        """Explain why a producer's receipt lacks a value, or return None if a reconcile may still add the value."""
        address = UnitAddress(producer.provenance.unit, producer.provenance.environment)
        environment = self._present_environment_name(address)
        recorded = self._read_state(environment)
        next_deployment = self._next_deployment(environment)
        assert isinstance(recorded, RecordedNames)  # The receipt came from this state, so the state is readable.
        document = next(each for each in recorded.state.desired.values() if each.unit.uid == producer.provenance.uid)
        if next_deployment is None:
            return None
        next_commit = next_deployment.source.commit
        # Only a new execution can add the value to the receipt, and a removed or unchanged unit is not due for one.
        will_not_run_again = self._is_removed_with_record(document) or recorded.is_unchanged(document, next_commit)
        if not will_not_run_again:
            return None
        provide_again = f"let {environment}/{document.unit.name} provide it again and run "
        fix = Sentence("deploy a commit that does not read it, or ", provide_again, command("reconcile", environment))
        return Unavailable(f"{reference} no longer exists", fix=fix, is_lasting=True)

    @cached_property
    def _source(self) -> Source:
        """The consumer's source. Use `commit` to read files, and `tip` for history. They differ with --worktree."""
        return self.source or Source(str(self.states.workspace.head))

    @cached_property
    def _environments_not_in_source(self) -> list[str]:
        """The environments that the working tree has, and the consumer's commit lacks. They are new or renamed."""
        known = self.states.workspace.partial_project_at(self._source.commit).declared
        return sorted(self.environments.keys() - known.keys())

    def _present_environment_name(self, address: UnitAddress) -> str:
        """Return the present name of a producer's environment, such as `platform` if `shared` was renamed to that."""
        name = address.environment or ""
        renamed_states = []
        for other in self._environments_not_in_source:
            if other == name:
                continue
            recorded = self._read_state(other)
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
            error = self._read_state(other)
            if not isinstance(error, NylError):
                continue
            # `other` may be `shared` under a new name, so report its error, unless `nyl state move` could fix it.
            if error.diagnostic.code not in _ERRORS_BEFORE_STATE_MOVE:
                return _unreadable_state(other, error)
            move = command("state move", other, from_environment=name)
            fix = Clauses(fix, Sentence(f"if {name} was renamed to {other}, run ", move, " instead"))
        return Unavailable(f"Environment {name} was not found in the working tree", fix=fix, is_lasting=True)

    def _find_in_state(
        self, environment: str, recorded: RecordedNames, address: UnitAddress, outcome: UpstreamOutcome
    ) -> ProducerReceipt | Unavailable:
        """Find a producer in its environment's state, which may store it under another name than the consumer uses."""
        # `find` matches the present and former names in the state. If it fails, a rename may not be deployed yet.
        name_in_state = recorded.find(address.unit, self._source)
        stored_name = name_in_state or self._name_via_moved_from(recorded.state, address.unit)
        document = recorded.state.desired.get(stored_name)
        if document is None and (moved := self._follow_move(recorded, address.unit)) is not None:
            return moved
        obstacle = outcome.obstacle(stored_name)
        if not name_in_state:  # Until a rename is deployed, the obstacle may be under the consumer's name.
            obstacle = outcome.obstacle(address.unit) or obstacle
        if obstacle is not None:
            # If the producer was removed, its obstacle is only the pending teardown, and its receipt may be readable.
            is_removed = document is not None and self._is_removed_with_record(document)
            if not is_removed:
                return Unavailable(obstacle, is_in_same_command=True)
        if document is None and self._is_removed_without_record(recorded, address.unit):
            return _no_longer_exists(address, environment)
        return self._read_receipt(recorded, address, stored_name)

    def _name_via_moved_from(self, state: StateSnapshot, unit: str) -> str:
        """Derive a producer's stored name from `movedFrom` in the next deployment. Without a match, return `unit`.

        Case                                   The consumer uses   The next deployment has       Result
        1. The consumer predates the rename    net                 lan, with `movedFrom: net`    lan
        2. The rename is not deployed yet      lan                 lan, with `movedFrom: net`    net
        3. A deployed rename was reverted      net                 net                           lan
        """
        if not state.desired:
            return unit
        next_deployment = self._next_deployment(state.environment)
        declared = next_deployment.rendering.units if next_deployment else {}
        if unit not in declared:  # case 1
            return next((name for name, each in declared.items() if unit in each.former_names), unit)
        all_names = {unit, *declared[unit].former_names}
        undeclared = {name: document for name, document in state.desired.items() if name not in declared}
        if stored_names := all_names & undeclared.keys():  # case 2
            return next(iter(stored_names))
        for name, document in undeclared.items():  # case 3
            if all_names.intersection(former_names(document)):
                return name
        return unit

    def _follow_move(self, recorded: RecordedNames, unit: str) -> ProducerReceipt | Unavailable | None:
        """Read a producer that was moved to another environment after the consumer's commit, or return None."""
        refs = SourceRemote(self.states.workspace).refs
        for former in reversed(former_units(recorded.state)):
            if former.moved_to is None or unit not in former.names:
                continue
            # If the consumer's commit contains the move (the commit `removed_at`), the old address means another unit.
            # Search from `tip`, because with --worktree, the source's `commit` has no parents.
            with suppress(NylError):
                if search_history(refs, former.removed_at, [self._source.tip]):
                    return None
            found = self.moved(former)
            if found is None:
                return None
            _address, producer = found
            return producer
        return None

    def _is_removed_without_record(self, recorded: RecordedNames, unit: str) -> bool:
        """Return whether a producer has no record because it was removed, rather than because it is not added yet."""
        if recorded.state.environment_record is None:
            return False
        next_deployment = self._next_deployment(recorded.state.environment)
        if next_deployment is None:
            return False
        if any(unit in (each.name, *each.former_names) for each in next_deployment.rendering.units.values()):
            return False
        # The next deployment lacks the unit. If the unit is declared where that commit and the consumer's commit
        # forked, it has been removed since.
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
            # If the consumer's commit gives this name another kind, the consumer needs the new unit, so it must wait.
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
        has_left = self._is_removed_with_record(document)
        if has_left or is_requested_or_started(document):
            fix = _fix_for_leaving_producer(address, document, has_left=has_left)
            return Unavailable(producer.reason, fix=fix, is_lasting=has_left)
        return producer

    def _with_retest_options(self, producer: ProducerReceipt, document: DesiredUnit | None) -> ProducerReceipt:
        """Add how to repeat the producer's tests, so that a consumer that waits for an attestation can suggest it."""
        if document is None or not producer.declared:  # The producer declares no attestations.
            return producer
        workspace = self.states.workspace
        with suppress(NylError):  # Reading a receipt must not depend on the producer's driver.
            if driver := workspace.recorded_driver(document.unit):
                return producer.with_retest_options(as_checked(document, driver, workspace))
        return producer

    def _is_removed_with_record(self, document: DesiredUnit) -> bool:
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

    def _read_state(self, environment: str) -> RecordedNames | NylError:
        if environment not in self._state_cache:
            try:
                _, state = self.states.read(self.environments[environment])
                self._state_cache[environment] = RecordedNames(state, self.states.workspace)
            except NylError as error:
                self._state_cache[environment] = error
        return self._state_cache[environment]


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
    """Return the fix for a producer without a readable receipt that was removed (`has_left`) or is torn down."""
    unit = document.unit
    is_teardown_only_requested = is_requested_or_started(document) and not is_in_progress(document)
    if is_teardown_only_requested:
        return Sentence("withdraw the request for its teardown with ", abandon_command(unit))
    if has_left:
        return _fix_for_removed_producer(address, UnitAddress(unit.name, unit.environment))
    # The teardown has started, but the unit is still declared, so it is created again afterwards.
    return Sentence("run ", command("reconcile", unit.environment), f" until it has created {unit.name} again")


def _fix_for_removed_producer(address: UnitAddress, producer: UnitAddress) -> str:
    return Sentence(
        f"deploy a commit that does not use {address}, or declare {producer.unit} again and run ",
        command("reconcile", producer.environment or ""),
        " until it is current",
    )
