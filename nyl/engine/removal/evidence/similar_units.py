"""Find the declared unit that most resembles a leaving one, because it may be the same unit under another name.

Suppose that a commit renames `db` to `database` without `movedFrom`. Tearing down `db` would destroy the resources of
`database`. A similar unit that appears to have the same resources is a *twin*, and stops the teardown. Any other only
causes a warning. `find_similar_units` prefers a twin, and tries these cases in order:

| The declared unit | Is it a twin (`shares_resources`)? |
| --- | --- |
| Was stored as the twin by an earlier run, in `deletion.successor` | Yes |
| Has a `movedFrom` that matches no record, and the Git history is unavailable | Yes, as it may be `db` renamed twice |
| Has an equal spec | Yes, unless the spec reads `NYL_UNIT` |
| Differs in one field, has at least two equal fields, and is not a script | No |

The last three cases consider only units of the same kind, and normally only those without a receipt. Two scripts with
disjoint `claims` never match.
"""

from collections.abc import Iterable, Mapping, Sequence, Set
from functools import cache
from itertools import chain
from typing import Any

from msgspec import Struct

from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.keys.execution_key import keyed_spec
from nyl.engine.rules.runs.renames import NamesInHistory
from nyl.project.units import RenderedUnit, UnitAddress, moved_from
from nyl.state.model.documents import Data, DesiredUnit, LifecycleState
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.driver import Driver
lazy from nyl.engine.rules.resources.twins import are_separate

_MIN_EQUAL_FIELDS = 2
"""Two specs that differ in one field are similar only if at least this many other fields are equal."""


class SimilarUnit(Struct, frozen=True):
    """A unit that resembles a leaving one, as after a rename without `movedFrom`."""

    unit: RenderedUnit
    shares_resources: bool
    """Whether tearing down the leaving unit would probably destroy this unit's resources."""
    environment: str | None = None
    """Set for a unit of another environment."""

    @property
    def address(self) -> str:
        """The unit's name, or `environment/unit`."""
        return str(UnitAddress(self.unit.name, self.environment))


def find_similar_units(
    units: Mapping[str, CheckedUnit], state: StateSnapshot, history: NamesInHistory | None
) -> dict[str, SimilarUnit]:
    """Map each leaving unit to its best match among the declared `units`, if it has one.

    `state` must already have the renames from `movedFrom` applied. `history` looks up a unit's names in Git's history.
    """
    leaving = []
    for name, document in state.desired.items():
        if name in units:
            continue
        # Skip tombstones and undeployed units, which have no uid, because neither is torn down.
        if document.unit.uid and document.lifecycle is not LifecycleState.RETAINED:
            leaving.append(name)
    if not leaving:
        return {}
    search = _SimilarUnitSearch(units, state, set(leaving), history)
    found = {}
    for name in leaving:
        match = search.best_match(name)
        if match is not None:
            found[name] = match
    return found


class _SimilarUnitSearch:
    """Compares the specs of an environment's leaving units with those of its declared units."""

    def __init__(
        self, units: Mapping[str, CheckedUnit], state: StateSnapshot, leaving: Set[str], history: NamesInHistory | None
    ) -> None:
        self._units = units
        self._state = state
        self._history = history
        succeeded = {name for name, observed in state.observed.items() if observed.receipt}
        self._new = units.keys() - succeeded  # A unit counts as new until it has a receipt.
        self._new_or_leaving = self._new | leaving
        record = state.environment_record
        self._declared_at_last_run = set(record.ownership if record else ())
        self._by_present_or_former_name: dict[str, RenderedUnit] = {}
        for unit in units.values():
            for name in (unit.name, *unit.rendered.former_names):
                self._by_present_or_former_name[name] = unit.rendered
        self._comparable_spec = cache(self._build_comparable_spec)

    def best_match(self, name: str) -> SimilarUnit | None:
        """Return the declared unit that most probably replaces a leaving one."""
        leaving = self._state.desired[name]
        twin = self._stored_twin(leaving)
        if twin is not None:
            return SimilarUnit(twin, shares_resources=True)
        candidates = self._candidates(name, leaving)
        if not candidates:
            return None
        renamed = self._possibly_renamed(leaving, candidates)
        if renamed is not None:
            return SimilarUnit(renamed, shares_resources=True)
        return self._most_similar(leaving, candidates)

    def _stored_twin(self, leaving: DesiredUnit) -> RenderedUnit | None:
        """Return the twin from an earlier run while it is declared. It may have run since, and no longer look new."""
        name = _twin_name_in_state(leaving, self._units)
        if name is None:
            return None
        twin = self._by_present_or_former_name.get(name)
        if twin is None or has_disjoint_claims(leaving, twin):
            return None
        return twin

    def _candidates(self, name: str, leaving: DesiredUnit) -> list[RenderedUnit]:
        """Return the declared units of the same kind that may replace a leaving one. Normally, only new units do."""
        names: Set[str] = self._new
        # Suppose that a commit renamed `db` to `database`, and `nyl reconcile --unit database` deployed it. That run
        # skipped `db`, as it would skip a held unit, and so stored no twin. `database` now has a receipt and is no
        # longer new, so compare `db` with all declared units.
        was_skipped_by_earlier_run = leaving.deletion is None and name not in self._declared_at_last_run
        if was_skipped_by_earlier_run:
            names = self._units.keys()
        kind = (leaving.unit.api_version, leaving.unit.kind)
        candidates = []
        for other in sorted(names):
            unit = self._units[other].rendered
            if (unit.api_version, unit.kind) == kind and not has_disjoint_claims(leaving, unit):
                candidates.append(unit)
        return candidates

    def _possibly_renamed(self, leaving: DesiredUnit, candidates: Iterable[RenderedUnit]) -> RenderedUnit | None:
        """Return a candidate that may be the leaving unit after several renames, if the Git history is unavailable.

        Suppose that `db` became `store` and then `database`, and the environment deployed neither commit. `database`
        has `movedFrom: store`, which matches no record. Only the history can show whether `store` was `db`. If the
        history is available, nyl has already followed the renames, so no guess is needed.
        """
        # A `movedFrom` that matches a record has renamed that record, so the state would have the unit's present name.
        unmatched = [unit for unit in candidates if unit.former_names and unit.name not in self._state.desired]
        if not unmatched:
            return None
        # `_history` returns the unit's names in the Git history, or None if that is unavailable.
        has_history = self._history is not None and self._history(leaving) is not None
        if has_history:
            return None
        return unmatched[0]

    def _most_similar(self, leaving: DesiredUnit, candidates: Sequence[RenderedUnit]) -> SimilarUnit | None:
        """Return the first candidate that shares the leaving unit's resources, or else the first similar one."""
        # The candidates have the leaving unit's kind, and therefore its driver.
        driver = self._units[candidates[0].name].driver
        leaving_spec = _comparable(leaving.spec, driver, self._new_or_leaving)
        matches = []
        for candidate in candidates:
            match = _compare(leaving_spec, self._comparable_spec(candidate.name), candidate)
            if match is not None:
                matches.append(match)
        sharing = [match for match in matches if match.shares_resources]
        return next(chain(sharing, matches), None)

    def _build_comparable_spec(self, name: str) -> Data:
        unit = self._units[name]
        return _comparable(unit.rendered.spec, unit.driver, self._new_or_leaving)


def _twin_name_in_state(leaving: DesiredUnit, units: Mapping[str, CheckedUnit]) -> str | None:
    """Return the twin that an earlier run stored, or else a former name of the unit that is declared again."""
    if leaving.deletion and leaving.deletion.successor:
        return leaving.deletion.successor
    # Suppose that `db` has `movedFrom: old`, and a revert declares `old` again. Earlier nyl versions recorded `old` as
    # a new unit and `db` as leaving, although both have the same resources.
    return next((old for old in moved_from(leaving.spec) if old in units), None)


def has_disjoint_claims(leaving: DesiredUnit, other: RenderedUnit) -> bool:
    """Return whether two scripts both have claims, and none in common."""
    # Check the kinds first, because another kind may use a `claims` field for something else.
    both_declare_claims = traits_of(leaving.unit).declares_claims and traits_of(other).declares_claims
    return both_declare_claims and are_separate(leaving.spec, other.spec)


def _comparable(spec: Data, driver: Driver, new_or_leaving: Set[str]) -> Data:
    """Return the part of a spec that is included in the execution key, without the names of new or leaving units."""
    return keyed_spec(driver, _without_producer_names(spec, new_or_leaving), ())  # `()`: keep pinned source commits


def _without_producer_names(value: Any, names: Set[str]) -> Any:
    """Blank the references to the units in `names`, which may have been renamed in the same commit."""
    if isinstance(value, list | tuple):
        return [_without_producer_names(item, names) for item in value]
    if not isinstance(value, Mapping):
        return value
    reference = value.get("fromUnit")
    if isinstance(reference, Mapping) and str(reference.get("unit")) in names:
        return {"fromUnit": {**reference, "unit": None}}
    return {key: _without_producer_names(item, names) for key, item in value.items()}


def _compare(before: Data, after: Data, rendered: RenderedUnit) -> SimilarUnit | None:
    """Return a unit as similar if its spec, `after`, equals that of a leaving unit or differs in one field."""
    if before == after:
        # With `createdb $NYL_UNIT`, two equal specs create separate databases.
        reads_name = "NYL_UNIT" in str(before)
        return SimilarUnit(rendered, shares_resources=not reads_name)
    # A single differing field can make a script do something else entirely, so similar scripts do not count.
    if traits_of(rendered).runs_scripts:
        return None
    fields = before.keys() | after.keys()
    equal = {field for field in fields if before.get(field) == after.get(field)}
    if len(fields - equal) == 1 and len(equal) >= _MIN_EQUAL_FIELDS:
        return SimilarUnit(rendered, shares_resources=False)
    return None
