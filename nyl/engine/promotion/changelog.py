"""Tell the reviewer of a promotion what it deploys: its commits, and the held units that it does not reach."""

from contextlib import closing

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.text import enumerated
from nyl.engine.model.results import Shipment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.promotion.states import SettledVersions
from nyl.engine.resolution.shipment_scopes import ShipmentScopes
from nyl.engine.resolution.shipments import held_units, source_shipments, value_shipments
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.store import StateStore


def promotion_shipments(
    workspace: Workspace, store: StateStore, before: StateSnapshot, record: PromotionRecord, *, selects_source: bool
) -> tuple[Shipment, ...]:
    """List the commits between what the target runs and a new record. `before` is its state without that record."""
    invocation = Invocation.unrendered(workspace)
    scopes = ShipmentScopes(invocation, record.source_commit)
    with closing(invocation.sources):
        if selects_source:
            return tuple(source_shipments(store, before, scopes, changing=None))
        deployed = _deployed_record(store, before, record.path)
        if deployed is None:
            return ()
        return tuple(value_shipments(before, scopes, workspace.worktree.promotion_paths[record.path], deployed, record))


def held_unit_warnings(before: StateSnapshot, record: PromotionRecord) -> tuple[Diagnostic, ...]:
    """Name the target's held units. A rollback reports them itself."""
    held = held_units(before)
    if not held or record.rollback:
        return ()
    name = before.environment
    message = f"These units of {name} are held, and keep their versions: {enumerated(held)}."
    fix = Sentence("once they may receive this version, run ", command("resume", name, unit=held))
    return (Diagnostic(Code.UNIT_HELD, message, fix, Severity.WARNING, name),)


def _deployed_record(store: StateStore, snapshot: StateSnapshot, path: str) -> PromotionRecord | None:
    """Return the path's newest record that a reconcile has applied, or its newest one if the history is unavailable."""
    newest = snapshot.promotions.get(path)
    environment = snapshot.environment_record
    applied = environment.applied_promotion_sequence if environment else None
    if newest is None or applied is None:
        return None
    if newest.sequence <= applied:
        return newest
    versions = SettledVersions(store, snapshot)
    try:
        records = (versions.promotions_at(revision).get(path) for revision in versions.desired)
        return next((record for record in records if record is None or record.sequence <= applied), None)
    except NylError:
        return newest
