"""Place, describe and end the holds of `nyl rollback --unit`.

Suppose that `mailer` is rolled back, and the migration `migrate` reads its image. Both get a hold before anything runs,
so that no merge undoes an unfinished rollback. The holds' `restores` is the commit in nyl's state that has the earlier
version of `mailer`. `migrate` is forward-only, so it keeps its version, and only waits until `mailer` is resumed.
"""

from collections.abc import Iterable, Mapping
from itertools import pairwise

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.requests import Restoration
from nyl.engine.model.stops import RollbackHold
from nyl.engine.rules.advice.repeat_commands import rollback_range
from nyl.engine.rules.executions.holds import apply_hold, lift_hold
from nyl.project.units import is_forward_only
from nyl.state.model.documents import DesiredUnit, Hold, ObservedUnit, PendingChange
from nyl.state.model.snapshot import StateSnapshot

_Documents = Mapping[str, DesiredUnit]


def restored_commit(document: DesiredUnit | None) -> str | None:
    """Return the `restores` of a unit's hold, or None unless a rollback has placed one."""
    return document.hold.restores if document and document.hold else None


def is_rolled_back_unit(document: DesiredUnit | None) -> bool:
    """Return whether a rollback holds a unit in order to restore it, and not because it is a forward-only reader."""
    return document is not None and restored_commit(document) is not None and not is_forward_only(document.spec)


def has_restored_version(document: DesiredUnit | None, observed: ObservedUnit | None) -> bool:
    """Return whether a rolled-back unit has succeeded since it was held. It can then only have run that version."""
    if document is None or document.hold is None or not is_rolled_back_unit(document):
        return False
    receipt = observed.receipt if observed else None
    return receipt is not None and receipt.finished_at >= document.hold.at


def rollback_start(documents: Iterable[DesiredUnit | None]) -> tuple[DesiredUnit, DesiredUnit] | None:
    """Return a unit's first held document in its latest rollback, and the one before it. `documents` are newest first.

    A rollback that goes further back replaces the hold, but the source has the version that the first one undid.
    """
    for held, before in pairwise(documents):
        if held is not None and is_rolled_back_unit(held) and not is_rolled_back_unit(before):
            return None if before is None else (held, before)
    return None


def new_holds(recorded: _Documents, restoration: Restoration, hold: Hold) -> dict[str, DesiredUnit]:
    """Return the documents that still need `hold`. It replaces the hold of an earlier rollback, but not a person's."""
    # When a rollback goes further back, the migrations that the first one has held must wait for the same fix.
    waiting = (name for name in held_together(recorded, restoration.units) if is_forward_only(recorded[name].spec))
    documents = {}
    for name in (*restoration.units, *restoration.forward_only, *waiting):
        document = recorded[name]
        if document.hold is not None and document.hold.restores in (None, restoration.state_commit):
            continue
        pending = document.hold.pending if document.hold else None
        if pending is None and name in restoration.units:  # The source still has the version that is being undone.
            pending = PendingChange(document.source_commit, document.execution_key)
        held = apply_hold(lift_hold(document), hold)
        assert held.hold is not None
        documents[name] = replace(held, hold=replace(held.hold, restores=restoration.state_commit, pending=pending))
    return documents


def held_together(recorded: _Documents, units: Iterable[str]) -> list[str]:
    """Return `units` with the others that the same rollback holds, so that a fix never runs without its migration."""
    rollbacks = {name: (each.hold.restores, each.hold.at) for name, each in recorded.items() if each.hold}
    named = list(units)
    of_named = {rollbacks[name] for name in named if restored_commit(recorded.get(name))}
    return sorted({*named, *(name for name, rollback in rollbacks.items() if rollback in of_named)})


def rollback_hold(snapshot: StateSnapshot, unit: str) -> RollbackHold | None:
    """Return the facts about the rollback that holds a unit, if one does."""
    recorded = snapshot.desired
    if restored_commit(recorded.get(unit)) is None:
        return None
    restored = tuple(name for name in held_together(recorded, [unit]) if is_rolled_back_unit(recorded[name]))
    if not restored:  # An earlier nyl release has resumed them, and left their forward-only reader held.
        return None
    is_finished = all(_is_finished(recorded[name], snapshot.observed.get(name)) for name in restored)
    return RollbackHold(restored, recorded[unit if unit in restored else restored[0]].source_commit, is_finished)


def _is_finished(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    return observed is not None and observed.condition is None and has_restored_version(document, observed)


def describe_rollback_hold(unit: str, hold: RollbackHold) -> str:
    """Return a clause such as "rolled back to commit 1f0c2a9be417"."""
    if unit not in hold.units:
        return f"forward-only; waits for the fix of {enumerated(hold.units)}"
    return f"rolled back to commit {hold.commit[:12]}" if hold.is_finished else "its rollback is unfinished"


def rollback_hold_fix(environment: str, unit: str, hold: RollbackHold) -> str:
    """Advise finishing the rollback, or else ending the hold once the source has a fix."""
    if not hold.is_finished:
        # The range expires with the fix, so that a late command cannot undo it.
        repeat = command("rollback", environment, unit=hold.units, revision=rollback_range(None, hold.commit))
        return Sentence("finish the rollback with ", repeat)
    return resume_after_fix(environment, unit)


def resume_after_fix(environment: str, unit: str) -> Sentence:
    """Advise how to end a rollback's hold. The order matters, because `nyl resume` fails without a fix."""
    first = f"first merge the fix, and promote it if {environment} receives promotions"
    return Sentence(first, "; then run ", command("resume", environment, unit=unit), ", and deploy")


def still_held_warning(environment: str, unit: str, hold: RollbackHold) -> Diagnostic:
    """Build the warning for a unit that has run its restored version. Its row does not show the hold."""
    message = f"unit {unit} of {environment} is held: {describe_rollback_hold(unit, hold)}"
    fix = rollback_hold_fix(environment, unit, hold)
    return Diagnostic(Code.UNIT_HELD, message, fix, Severity.WARNING, environment, unit)
