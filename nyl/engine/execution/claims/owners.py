"""Read the units that own resources from nyl's state.

Suppose that `dev/db` is about to apply a Terraform state that `prod/db` already uses. `owners_in_other_environments`
returns `prod/db` as a `Claimant`, which is a unit with its claims, so that the run finds the conflict. The claims are:

    {"db.tfstate": "7f3a"}   the resource exists, and has this id, such as a Terraform state's lineage
    {"db.tfstate": None}     it has existed, but its id is unknown
    {"db.tfstate": ABSENT}   it is only reserved: it does not exist yet, or has no id
    None                     the unit's resources are unknown
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.history.recorded_units import RecordedUnits, as_checked
from nyl.engine.prepare.states.states import ReadState, States
from nyl.engine.prepare.states.undeclared_states import undeclared_locations
from nyl.engine.prepare.units.declared_claims import has_claims, static_claims
from nyl.engine.rules.resources import claims as rules
from nyl.engine.rules.resources.claims import Claimant, ClaimIndex
from nyl.state.model.documents import Claims, DesiredUnit, ObservedUnit
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.claims import ClaimSource
from nyl.units.outcomes import FailureCategory
lazy from nyl.engine.prepare.states.previews import states_outside_checkout


def owners_in_other_environments(states: States, environment: str) -> Mapping[str, ClaimIndex | NylError]:
    """Read the owners in every other environment, including undeclared ones with a state on `nyl/<name>/desired`."""
    project = states.workspace.worktree
    found = dict[str, ReadState | NylError]()
    declared = project.declared
    is_preview = environment in project.environments and project.environments[environment].is_preview
    if is_preview:
        # A pull request can hide an owner by editing or deleting its Environment. So also read the states that the
        # default branch declares, and those of the other previews. They are keyed by label, not by name.
        found = states_outside_checkout(states, environment)
    found |= states.read_all(declared[name] for name in sorted(declared.keys() - {environment}))
    for name, location in undeclared_locations(states).items():
        try:
            store = states.open_unchecked_at(name, location)  # opens it without an Environment
            found[name] = store, store.read(cached=True)
        except NylError as error:
            # Other errors mean that the branch holds no usable state, for example because the state was moved.
            if error.diagnostic.code is Code.REMOTE_UNAVAILABLE:
                found[name] = error
    # An uninitialized environment is included, so that a later check rereads it and notices its first run.
    names = found.keys() | (declared.keys() - {environment})
    return {name: _index_owners(states, found.get(name)) for name in sorted(names)}


def fetch_owners(states: States, name: str) -> ClaimIndex | NylError:
    """Fetch the current claims of a declared environment, or return the error that prevents it."""
    states.invalidate()
    environment = states.workspace.worktree.environments[name]
    return _index_owners(states, states.read_all([environment]).get(name))


def _index_owners(states: States, state: ReadState | NylError | None) -> ClaimIndex | NylError:
    """Index the recorded and started units of a state. None stands for an uninitialized environment."""
    if state is None:
        return ClaimIndex()
    if isinstance(state, NylError):
        return state
    store, snapshot = state
    units = RecordedUnits(states.workspace, snapshot.environment, store.access.repository)
    index = ClaimIndex()
    for name, document in snapshot.desired.items():
        index.add(recorded_claimant(units, document, snapshot.observed.get(name)))
    for unit in unfinished_claimants(units, snapshot):
        index.add(unit)
    return index


def recorded_claimant(units: RecordedUnits, document: DesiredUnit, observed: ObservedUnit | None) -> Claimant:
    """Return a recorded unit with its claims."""
    unit = document.unit
    has_receipt = observed is not None and observed.receipt is not None
    claims = _stored_or_derived_claims(units, document, observed, has_receipt=has_receipt)
    condition = observed.condition if observed else None
    had_conflict = condition is not None and condition.category == FailureCategory.OWNERSHIP  # in its last attempt
    return Claimant(
        unit.environment,
        unit.name,
        unit.api_version,
        unit.kind,
        claims,
        unit.uid,
        applied=has_receipt,
        had_conflict=had_conflict,
    )


def _stored_or_derived_claims(
    units: RecordedUnits, document: DesiredUnit, observed: ObservedUnit | None, *, has_receipt: bool
) -> Claims | None:
    """Return the claims that a unit's driver confirmed, or else those of its start record."""
    if traits_of(document.unit).declares_claims:
        return rules.script_claims(document, observed)
    if observed and observed.claims:
        return observed.claims
    if document.claims is not None:
        return document.claims
    if document.unit.uid is None:  # It never ran, or was torn down.
        return None
    # Earlier releases of nyl stored no claims, so they are derived from the unit's source.
    claims = _claims_from_any_available_source(units, document)
    if claims and has_receipt:
        # The source gives each claim the id ABSENT. The receipt shows that the resources existed, so use None instead.
        return dict.fromkeys(claims)
    return claims


def _claims_from_any_available_source(units: RecordedUnits, document: DesiredUnit) -> Claims | None:
    with suppress(NylError):
        return claims_from_source(units, document)
    # The recorded commit can be gone after a force-push. The recorded spec with today's files is the best evidence.
    with suppress(NylError):
        return claims_from_source(replace(units, source=units.workspace.head), document)
    return None


def claims_from_source(units: RecordedUnits, document: DesiredUnit) -> Claims | None:
    """Derive a unit's claims from its resolved spec and source commits, without running it. Raises NylError."""
    workspace = units.workspace
    driver = workspace.recorded_driver(document.unit)
    if driver is None or not has_claims(driver, document.spec):
        return {}
    unit = as_checked(document, driver, workspace)
    paths = units.source_paths(document, unit)
    source = ClaimSource(paths, partial(units.project, document), partial(units.project_directory, document))
    return static_claims(unit.rendered, driver, source)


def unfinished_claimants(units: RecordedUnits, snapshot: StateSnapshot) -> Iterator[Claimant]:
    """Yield the units that a live or killed run has started but not yet recorded on the state refs."""
    for run in snapshot.runs.values():
        for name, document in run.desired.items():
            checkpoint = run.checkpoints.get(name)
            if checkpoint is None or not checkpoint.removed:
                yield recorded_claimant(units, document, checkpoint.observed if checkpoint else None)
