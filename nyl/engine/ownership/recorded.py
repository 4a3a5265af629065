"""Read the claims of recorded units, in the running environment and in all others."""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.context.states import ReadState, States
from nyl.engine.ownership.declared import has_claims, static_claims
from nyl.engine.ownership.rules import Claimant, ClaimIndex
from nyl.engine.prepare.recorded_units import RecordedUnits, as_checked
from nyl.state.model.documents import Claims, DesiredUnit, ObservedUnit
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.claims import ClaimSource
from nyl.units.outcomes import FailureCategory


def document_claims(units: RecordedUnits, document: DesiredUnit) -> Claims | None:
    """Determine claims from a desired document's resolved spec and source commits. Raises NylError."""
    workspace = units.workspace
    driver = workspace.recorded_driver(document.unit)
    if driver is None or not has_claims(driver):
        return {}
    unit = as_checked(document, driver, workspace)
    source = ClaimSource(units.source_paths(document, unit), lambda: units.project(document))
    return static_claims(unit.rendered, driver, source)


def recorded_claimant(units: RecordedUnits, document: DesiredUnit, observed: ObservedUnit | None) -> Claimant:
    """Return a recorded unit's claims. Earlier versions stored none, so these are derived from its source."""
    unit, applied = document.unit, observed is not None and observed.receipt is not None
    claims = observed.claims if observed and observed.claims else document.claims
    if claims is None and unit.uid is not None:
        claims = _derive_claims(units, document)
        if claims and applied:
            claims = dict.fromkeys(claims)
    refused = bool(observed and observed.condition and observed.condition.category == FailureCategory.OWNERSHIP)
    return Claimant(unit.environment, unit.name, unit.kind, claims, unit.uid, applied, refused=refused)


def unfinished_claimants(units: RecordedUnits, snapshot: StateSnapshot) -> Iterator[Claimant]:
    """Yield the units that a live or killed run has started but not yet recorded on the state refs."""
    for run in snapshot.runs.values():
        for name, document in run.desired.items():
            checkpoint = run.checkpoints.get(name)
            if checkpoint is None or not checkpoint.removed:
                yield recorded_claimant(units, document, checkpoint.observed if checkpoint else None)


def other_environments(states: States, own: str) -> Mapping[str, ClaimIndex | NylError]:
    """Read the claims of every other environment, including those on default refs that are no longer declared."""
    declared = states.workspace.worktree.environments
    found = states.read_all(declared[name] for name in sorted(declared.keys() - {own}))
    for name, location in states.undeclared_locations().items():
        try:
            store = states.unchecked_at(name, location)
            found[name] = store, store.read(cached=True)
        except NylError as error:
            # Other errors mean that the branch holds no usable state, for example because the state was moved.
            if error.diagnostic.code is Code.REMOTE_UNAVAILABLE:
                found[name] = error
    return {name: _claimants(states, found.get(name)) for name in sorted(found.keys() | declared.keys() - {own})}


def environment_claimants(states: States, name: str) -> ClaimIndex | NylError:
    """Fetch the current claims of a declared environment, or return the error that prevents it."""
    states.invalidate()
    return _claimants(states, states.read_all([states.workspace.worktree.environments[name]]).get(name))


def _claimants(states: States, state: ReadState | NylError | None) -> ClaimIndex | NylError:
    if not isinstance(state, tuple):
        return state or ClaimIndex()
    store, snapshot = state
    units = RecordedUnits(states.workspace, snapshot.environment, store.access.repository)
    stored = (
        recorded_claimant(units, document, snapshot.observed.get(name)) for name, document in snapshot.desired.items()
    )
    return ClaimIndex([*stored, *unfinished_claimants(units, snapshot)])


def _derive_claims(units: RecordedUnits, document: DesiredUnit) -> Claims | None:
    with suppress(NylError):
        return document_claims(units, document)
    # The recorded commit can be gone after a force-push. The recorded spec with today's files is the best evidence.
    with suppress(NylError):
        return document_claims(replace(units, source=units.workspace.head), document)
    return None
