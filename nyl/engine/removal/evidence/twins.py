"""Find a leaving script's *twin*: another script whose resources its teardown would delete. A script is a Command.

Suppose that a commit renames the script `db` to `database` without `movedFrom`. The teardown of `db` would drop the
database of both, so it must not start. `TwinSearch.twins` looks for `database` in this order:

1. An earlier run stored `database` as the twin in the desired document of `db`.
2. Both scripts are deployed, and have the same `teardown`, `values`, `env` and outputs.
3. `database` is declared, and either shares a claim with `db`, or has gained the same teardown since the last run.

Unrelated scripts can have equal teardowns, which is why case 3 accepts only a new one. In the next run, that teardown
is no longer new. The run therefore stores the twin, and case 1 finds it from then on.

A twin is returned as a `SimilarUnit` with `shares_resources=True`. The *ledger* is the run's working copy of nyl's
state.
"""

from collections.abc import Iterable, Iterator, Mapping, Set
from functools import cached_property
from itertools import chain

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.history.recorded_units import as_checked
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.removal.evidence.declared_twins import DeclaredTwins
from nyl.engine.removal.evidence.similar_units import SimilarUnit, find_similar_units, has_disjoint_claims
from nyl.engine.rules.removal.declarations import RecordedDrivers, can_change_policy, policy_of
from nyl.engine.rules.removal.teardown_order import needed_producers
from nyl.engine.rules.resources.attempts import for_teardown, may_exist
from nyl.engine.rules.runs.ledger import Edits, Ledger
from nyl.engine.rules.runs.renames import NamesInHistory
from nyl.project.units import DeletionPolicy, UnitAddress
from nyl.state.model.documents import DesiredUnit, LifecycleState
lazy from nyl.engine.removal.consumers.local_producers import ledger_producers
lazy from nyl.engine.rules.resources.twins import reads_own_name, teardown_digest


class FoundTwins(Struct, frozen=True):
    """The units that an environment's leaving units resemble."""

    similar_units: Mapping[str, SimilarUnit]
    """Leaving unit -> its twin, or else a new unit of any kind with nearly the same spec."""
    edits: Edits
    """Store the twins in the desired documents, for later runs."""


def find_twins(
    workspace: Workspace, prepared: PreparedEnvironment, ledger: Ledger, history: NamesInHistory | None = None
) -> FoundTwins:
    """Find the twin, or else a similar unit, of each unit that the source commit (`prepared`) no longer declares."""
    recorded = ledger.documents
    declared_kinds = prepared.kinds
    leaving = []
    for name, document in recorded.items():
        # A unit that is declared with another kind leaves too.
        if declared_kinds.get(name) != (document.unit.api_version, document.unit.kind):
            leaving.append(name)
    search = TwinSearch(workspace, ledger, RecordedDrivers(workspace.recorded_driver), prepared.source.commit)
    twins = {}
    for script in search.scripts(leaving):
        twin = next(search.twins(script), None)
        if twin is not None:
            twins[script.unit.name] = twin
    similar_units = find_similar_units(prepared.units, ledger.snapshot, history) | twins
    edited = {}
    for name, document in recorded.items():
        address = twins[name].address if name in twins else None
        if document.twin != address:
            edited[name] = replace(document, twin=address)
    return FoundTwins(similar_units, Edits(edited))


def surviving_twins(
    workspace: Workspace, ledger: Ledger, drivers: RecordedDrivers, commits: Iterable[str]
) -> dict[str, SimilarUnit]:
    """Map each script that `nyl teardown --all` must skip to its twin. A twin in any one of `commits` is enough."""
    found = {}
    for commit in commits:
        search = TwinSearch(workspace, ledger, drivers, commit)
        for document in search.scripts(ledger.documents):
            surviving = filter(search.survives_teardown_all, search.twins(document))
            twin = next(surviving, None)
            if twin is not None:
                found[document.unit.name] = twin
    return found


class TwinSearch:
    """Finds the twins of one environment's leaving scripts at a commit."""

    def __init__(self, workspace: Workspace, ledger: Ledger, drivers: RecordedDrivers, commit: str) -> None:
        self._workspace = workspace
        self._ledger = ledger
        self._drivers = drivers
        self._environment = ledger.snapshot.environment
        self._recorded = ledger.documents
        self._declared = DeclaredTwins(workspace, ledger, commit)

    def scripts(self, names: Iterable[str]) -> Iterator[DesiredUnit]:
        """Yield the scripts among `names` whose teardown a twin could stop, with the spec that the teardown uses."""
        for name in sorted(names):
            observed = self._ledger.observed_of(name)
            document = for_teardown(self._recorded[name], observed)
            if not _is_script(document):
                continue
            # Skip a script that is undeployed or permanently retained, or whose teardown was requested or has started.
            if not can_change_policy(document):
                continue
            # A script that never started has nothing to delete.
            if may_exist(document, observed) and not self._keeps_resources(document):
                yield document

    def twins(self, document: DesiredUnit) -> Iterator[SimilarUnit]:
        """Yield a leaving script's twins."""
        for twin in chain(self._twins_from_earlier_run(document), self._twins_by_outputs(document)):
            # If both scripts have claims but share none, their resources are separate.
            if not has_disjoint_claims(document, twin.unit):
                yield twin
        # Case 3 applies only if `db` is no longer declared. With `nyl teardown --all`, it may still be declared.
        if document.unit.name not in self._declared.scripts_in(self._environment):
            yield from self._declared.find(document)

    def survives_teardown_all(self, twin: SimilarUnit) -> bool:
        """Return whether `nyl teardown --all` leaves a twin's resources in place."""
        name = twin.unit.name
        # The command skips held units and other environments. `twin.environment` is None for this environment.
        if twin.environment is not None or self._ledger.is_held(name):
            return True
        if name in self._recorded:
            return self._keeps_resources(self._recorded[name]) or name in self._protected_producers
        return twin.unit.deletion_policy is DeletionPolicy.RETAIN

    def _twins_from_earlier_run(self, leaving: DesiredUnit) -> Iterator[SimilarUnit]:
        """Yield the twin that an earlier run recorded, under its current name."""
        address = leaving.twin  # `database`, or `prod/database` in another environment
        if not address and leaving.deletion is not None:
            address = leaving.deletion.successor  # where a twin of any kind is stored once the deletion has begun
        if address is None:
            return
        environment, _, name = address.rpartition("/")
        for unit in self._declared.scripts_in(environment or self._environment).values():
            if name in (unit.name, *unit.former_names):
                yield SimilarUnit(unit, shares_resources=True, environment=environment or None)
        # A twin that is no longer declared keeps its resources while it is held or retained.
        if not environment and name in self._recorded:
            yield from self._twin_if_it_stays(self._recorded[name], leaving)

    def _twins_by_outputs(self, leaving: DesiredUnit) -> Iterator[SimilarUnit]:
        """Yield the deployed scripts that stay, and have the same `teardown`, `values`, `env` and outputs."""
        name = leaving.unit.name
        digest = teardown_digest(leaving, self._ledger.observed_of(name))
        # A script without outputs has no digest, because equal specs alone do not show that the resources are shared.
        if not digest:
            return
        for other in self._recorded_scripts_by_digest.get(digest, ()):
            # If the spec has both `createdb $NYL_UNIT` and `dropdb $NYL_UNIT`, each script has its own database.
            if other != name and not reads_own_name(leaving, UnitAddress(other, self._environment)):
                yield from self._twin_if_it_stays(self._recorded[other], leaving)

    @cached_property
    def _recorded_scripts_by_digest(self) -> Mapping[str | None, list[str]]:
        found: dict[str | None, list[str]] = {}
        for name, document in self._recorded.items():
            if not _is_script(document):
                continue
            observed = self._ledger.observed_of(name)
            digest = teardown_digest(for_teardown(document, observed), observed)
            found.setdefault(digest, []).append(name)
        return found

    @cached_property
    def _protected_producers(self) -> Set[str]:
        """The units that cannot be torn down, because a held or retained unit uses them, directly or indirectly."""
        producers = ledger_producers(self._ledger)
        protecting = {name: producers[name] for name, each in self._recorded.items() if self._protects_producers(each)}
        return needed_producers(producers, protecting).keys()

    def _protects_producers(self, document: DesiredUnit) -> bool:
        if self._ledger.is_held(document.unit.name):
            return True
        if policy_of(self._drivers.with_newest_policy(document).resolved_spec) is DeletionPolicy.RETAIN:
            return True
        # A tombstone without Retain protects its producers only if the unit has a teardown. Without a teardown, the
        # tombstone keeps only the unit's receipt, and has no resources that need the producers.
        return document.lifecycle is LifecycleState.RETAINED and self._drivers.tears_down(document)

    def _twin_if_it_stays(self, candidate: DesiredUnit, leaving: DesiredUnit) -> Iterator[SimilarUnit]:
        """Yield a recorded script as a twin if its resources must outlast the teardown of `leaving`."""
        name = candidate.unit.name
        declared = self._declared.scripts_in(self._environment).get(name)
        if declared is not None:
            yield SimilarUnit(declared, shares_resources=True)
            return
        # The candidate is not declared, so it must be rebuilt from the state with its driver. If it has no uid, it is
        # not deployed and has no resources.
        driver = self._workspace.recorded_driver(candidate.unit)
        if driver is None or not candidate.unit.uid:
            return
        # Suppose that a commit removes both `db` and `database`, but a retained `app` still uses `database`. `database`
        # must then stay, and so must the resources that it shares with `db`. If `app` uses `db` too, `db` stays anyway.
        protected = self._protected_producers
        is_kept_for_consumer = name in protected and leaving.unit.name not in protected
        if is_kept_for_consumer or self._ledger.is_held(name) or self._keeps_resources(candidate):
            rebuilt_from_record = as_checked(candidate, driver, self._workspace).rendered
            yield SimilarUnit(rebuilt_from_record, shares_resources=True)

    def _keeps_resources(self, document: DesiredUnit) -> bool:
        """Return whether a unit would be retained or released instead of torn down."""
        return self._drivers.leaving_effect(document) is not LeavingEffect.TEARDOWN


def _is_script(document: DesiredUnit) -> bool:
    return traits_of(document.unit).tears_down_last_success
