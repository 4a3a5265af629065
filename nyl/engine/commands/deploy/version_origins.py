"""Find the commits by which `nyl get versions` names the past versions of some units, for `nyl rollback --revision`.

The table names a version by its origin. If several environments run it, that is the oldest of their origins, so a
version in prod can have the origin that it has in dev.
"""

from collections.abc import Iterator, Mapping, Sequence

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.history.origins import Origins, RecordedDeployment, VersionOrigin, find_origins
from nyl.engine.prepare.states.states import States
from nyl.engine.resolution.last_run import progress_of
from nyl.engine.rules.rollbacks.unit_choice import PastVersion
from nyl.engine.rules.versions.cells import UnitCell, cells_of
from nyl.engine.rules.versions.equality import DeployedCell, group_versions
from nyl.engine.rules.versions.release_values import release_fields, values_at
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot

type _Key = tuple[str, str, str, str]
"""An environment, and a document's unit, source commit and execution key."""


def with_origins(
    states: States,
    snapshot: StateSnapshot,
    versions: Sequence[PastVersion],
    promotions: Mapping[str, Mapping[str, PromotionRecord]],
) -> list[PastVersion]:
    """Set the `origins` of an environment's versions. `promotions` has each one's records, by its state commit."""
    name = snapshot.environment
    units = {unit for version in versions for unit in version.documents}
    snapshots = {name: snapshot}
    others: list[UnitCell] = []
    for other, state in states.read_all(states.workspace.worktree.declared.values()).items():
        if other != name and not isinstance(state, NylError):
            store, snapshots[other] = state
            progress = progress_of(store, snapshots[other])
            cells = cells_of(snapshots[other], progress.current, progress.lagging, states.workspace.clock.now())
            others += (cell for cell in cells if cell.unit in units)

    recorded = [(cell.snapshot.environment, cell.success, None) for cell in others if cell.success]
    # The versions are newest first, so a document ends up with the promotions of the run that deployed it.
    past = [
        (name, each, promotions[version.state_commit]) for version in versions for each in version.documents.values()
    ]
    deployments = {
        _key(environment, document): RecordedDeployment(environment, document, release_fields([document]), records)
        for environment, document, records in (*recorded, *past)
    }
    origins = find_origins(states.workspace, snapshots, deployments)
    return [replace(each, origins=frozenset(_origins_of(each, snapshot, others, origins))) for each in versions]


def _origins_of(
    version: PastVersion, snapshot: StateSnapshot, others: Sequence[UnitCell], origins: Origins[_Key]
) -> Iterator[str]:
    """Yield the origins of the version's most recently changed unit."""
    own = {unit: origins.found.get(_key(snapshot.environment, each)) for unit, each in version.documents.items()}
    known = {unit: origin for unit, origin in own.items() if origin}
    if len(known) < len(own):
        return
    unit = max(known, key=lambda each: known[each].order)
    yield known[unit].commit
    document = version.documents[unit]
    cell = UnitCell(snapshot, unit, frozenset(), document, None if document.hold else version.source_commit)
    for other in others:
        if other.unit != unit or other.success is None:
            continue
        if origin := origins.found.get(_key(other.snapshot.environment, other.success)):
            fields = release_fields([document, other.success])
            pair = [_deployed(cell, document, known[unit], fields), _deployed(other, other.success, origin, fields)]
            if len(group_versions(pair, origins.history)) == 1:
                yield origin.commit


def _deployed(cell: UnitCell, document: DesiredUnit, origin: VersionOrigin, fields: Sequence[str]) -> DeployedCell:
    values = values_at(document, fields)
    return DeployedCell(cell, document, 0, origin.commit, origin.title, origin.order, values, releases=None)


def _key(environment: str, document: DesiredUnit) -> _Key:
    return environment, document.unit.name, document.source_commit, document.execution_key
