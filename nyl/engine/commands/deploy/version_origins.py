"""Find the commits by which `nyl get versions` names the past versions of some units, for `nyl rollback --revision`.

The table names a version by its origin in that environment: the last commit that changed the unit, or the builder of a
release value. It guesses from an output's name whether that is a release value. A rollback must not depend on a guess,
so it accepts the origin for each output that the unit reads, and the one for none of them.
"""

from collections.abc import Iterator, Mapping, Sequence

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.references import written_references
from nyl.engine.prepare.history.origins import RecordedDeployment, VersionOrigin, find_origins
from nyl.engine.prepare.states.states import States
from nyl.engine.rules.rollbacks.unit_choice import PastVersion
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot

type _Key = tuple[str, str, str, str | None]
"""A document's unit, source commit and execution key, and the pointer of the output whose producer counts."""


def with_origins(
    states: States,
    snapshot: StateSnapshot,
    versions: Sequence[PastVersion],
    promotions: Mapping[str, Mapping[str, PromotionRecord]],
) -> list[PastVersion]:
    """Set the `origins` of an environment's versions. `promotions` has each one's records, by its state commit."""
    others = states.read_all(states.workspace.worktree.declared.values())  # They may have the builders.
    snapshots = {name: state[1] for name, state in others.items() if not isinstance(state, NylError)}
    # The versions are newest first, so a document ends up with the promotions of the run that deployed it.
    deployments = {
        _key(document, output): RecordedDeployment(
            snapshot.environment, document, _fields(document, output), promotions[version.state_commit]
        )
        for version in versions
        for document in version.documents.values()
        for output in (None, *document.provenance)
    }
    found = find_origins(states.workspace, snapshots | {snapshot.environment: snapshot}, deployments).found
    return [replace(each, origins=frozenset(_origins_of(each, found))) for each in versions]


def _origins_of(version: PastVersion, found: Mapping[_Key, VersionOrigin]) -> Iterator[str]:
    """Yield the origins at which all of the version's units had their last change."""
    own = [found.get(_key(document, None)) for document in version.documents.values()]
    if None in own:
        return
    last_change = max(origin.order for origin in own if origin)
    for document in version.documents.values():
        for output in (None, *document.provenance):
            origin = found.get(_key(document, output))
            if origin and origin.order >= last_change:
                yield origin.commit


def _fields(document: DesiredUnit, output: str | None) -> list[str]:
    promoted = [pointer for pointer, written in written_references(document.spec, "") if "fromPromotion" in written]
    return promoted if output is None else [*promoted, output]


def _key(document: DesiredUnit, output: str | None) -> _Key:
    return document.unit.name, document.source_commit, document.execution_key, output
