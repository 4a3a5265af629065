"""Determine which of a unit's resources may exist: those of its last success, and of every attempt since.

An *attempt* is an execution that has not led to a receipt. Suppose that a script has created bucket A. A commit changes
it to bucket B, and that execution fails halfway. The desired document now describes only B, and the receipt only A,
but both may exist. Each start record therefore has the field `attempts`, which survives a killed run and
`nyl recover --retry`:

    started          whether any attempt may have had effects
    succeeded        the desired document of the last success, here the one with A
    producers        the producers of that success and of the attempts
    source_commit    the commit of the last attempt
    other_teardown   whether an attempt had other `TEARDOWN_INPUTS`, so that the teardown warns about leftovers like B
    versions         in a preview, the documents of a script's attempts, so that each can be torn down

`start_record` writes the field, and `without_start` takes that back if the execution had no effect. The field names the
receipt that it follows, and a newer receipt makes it void. Always read it with `attempts_of`, which checks that.

In this module, `document` is a unit's desired document, and `observed` has its receipt and condition.
"""

from collections.abc import Iterable, Iterator
from typing import Any

from nyl.core.structs import replace
from nyl.project.units import SCRIPT_KIND
from nyl.state.model.documents import Attempts, Data, DesiredUnit, ObservedUnit, Producer, Receipt, Work
from nyl.state.model.snapshot import former_names
from nyl.units.outcomes import FailureCategory

TEARDOWN_INPUTS = ("teardown", "values", "env")
"""The fields that determine which resources a script's teardown deletes."""

_SAFEGUARDS = ("deletionPolicy", "approval")
"""The fields that keep their newest values when an earlier spec is restored."""


def teardown_inputs(spec: Data) -> dict[str, Any]:
    """Return a script's `TEARDOWN_INPUTS`, without the empty ones."""
    return {name: spec[name] for name in TEARDOWN_INPUTS if spec.get(name)}


def attempts_of(document: DesiredUnit, observed: ObservedUnit | None) -> Attempts:
    """Return the attempts since a unit's receipt.

    Older nyl versions stored none, so a missing receipt or a condition also counts as an attempt that started.
    """
    receipt = observed.receipt if observed else None
    attempts = _stored_attempts(document, receipt)
    if attempts is None:
        # A unit gets its uid when it first runs. If it has no receipt, that run was an attempt.
        ran_without_success = receipt is None and document.unit.uid is not None
        started = ran_without_success and not _was_refused_every_claim(document, observed)
        attempts = _attempts_after(receipt, started=started)
    if not attempts.started and _observed_shows_effects(document, observed):
        return replace(attempts, started=True)
    return attempts


def has_attempt(document: DesiredUnit | None, observed: ObservedUnit | None) -> bool:
    """Return whether an attempt has started since the unit's receipt, which is then no longer current."""
    return document is not None and attempts_of(document, observed).started


def applied_states(document: DesiredUnit | None, observed: ObservedUnit | None) -> frozenset[str]:
    """Return the lineage and serial of each Terraform state as a unit's last success left it, if still recorded."""
    # An interrupted plan or `nyl exec` records the serial that it finds, although no one has checked its resources.
    if observed is None or observed.repair or has_attempt(document, observed):
        return frozenset()
    return frozenset(lineage_and_serial for lineage_and_serial in observed.claims.values() if lineage_and_serial)


def may_exist(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether a unit may have resources, because it succeeded, started or was changed with `nyl exec`."""
    if observed is not None and (observed.receipt or observed.repair):
        return True
    return has_attempt(document, observed)


def last_success(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit | None:
    """Return the document last recorded while the unit was current, or None if there is none or it was not kept."""
    if observed is None or observed.receipt is None:
        return None
    if successful_document := attempts_of(document, observed).succeeded:
        return successful_document
    # No attempt saved the successful document, so this one counts only if it still matches the receipt.
    if document.execution_key != observed.receipt.execution_key:
        return None
    return replace(document, attempts=None)


def is_reverted(key: str | None, observed: ObservedUnit | None) -> bool:
    """Return whether `key` is that of a unit's last success, and an execution with another key has failed since."""
    if observed is None or observed.receipt is None or observed.condition is None:
        return False
    if observed.condition.work is not Work.EXECUTION:
        return False
    return key == observed.receipt.execution_key and key != observed.condition.execution_key


def is_unproven(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether a script has no recorded spec that succeeded. Its spec may name someone else's resources."""
    return document.unit.kind == SCRIPT_KIND and last_success(document, observed) is None


def why_unproven(observed: ObservedUnit | None) -> str:
    """Explain `is_unproven`. Up to 0.2.0, nyl overwrote a successful spec with that of a later attempt."""
    if observed is not None and observed.receipt is not None:
        return "it succeeded before, but only the spec of a later attempt is recorded"
    return "its spec never succeeded"


def predates_empty_secret_check(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether a unit may have been deployed with an empty secret that its spec does not allow.

    Up to 0.1.0, nyl passed empty secrets. Only a receipt records nyl's version. A unit that never succeeded therefore
    counts unless it has `attempts.source_commit`, which those versions did not write.
    """
    if observed is not None and observed.receipt is not None:
        return observed.receipt.nyl_version == "0.1.0"
    return not attempts_of(document, observed).source_commit


def predates_clone_checkouts(observed: ObservedUnit) -> bool:
    """Return whether a unit last succeeded under a nyl version whose checkouts could lack a .gitattributes file.

    Its input files may then have had other content than in a clone, although they have not changed in Git.
    """
    return observed.receipt is not None and observed.receipt.nyl_version in ("0.1.0", "0.2.0")


def producers_of(document: DesiredUnit, observed: ObservedUnit | None) -> tuple[Producer, ...]:
    """Return the producers that a unit's resources may use: those of its last success and of every later attempt."""
    if not may_exist(document, observed):
        return ()
    producers = [*attempts_of(document, observed).producers, *declared_producers(document)]
    if observed is not None and observed.receipt is not None and last_success(document, observed) is None:
        # The spec of the last success was not kept, so only its receipt still names its producers.
        origins = observed.receipt.provenance.values()
        producers += [Producer(origin.unit, origin.environment, origin.uid) for origin in origins]
    return tuple(dict.fromkeys(producers))


def with_producers(document: DesiredUnit, observed: ObservedUnit | None, added: Iterable[Producer]) -> DesiredUnit:
    """Record more producers that a unit's resources may use. They count until its next success."""
    known = producers_of(document, observed)
    producers = tuple(dict.fromkeys((*known, *added)))
    if producers == known:
        return document
    return replace(document, attempts=replace(attempts_of(document, observed), producers=producers))


def declared_producers(document: DesiredUnit) -> Iterator[Producer]:
    """Yield the producers of one document's references and `dependsOn`."""
    for origin in document.provenance.values():
        yield Producer(origin.unit, origin.environment, origin.uid)
    for entry in document.spec.get("dependsOn", ()):
        if isinstance(entry, str):
            yield Producer(entry)
        else:
            yield Producer(entry["unit"], entry.get("environment"))


def start_record(document: DesiredUnit, previous: DesiredUnit | None, observed: ObservedUnit | None) -> DesiredUnit:
    """Return the document of an execution that is about to start, with its `attempts` filled in.

    `previous` is the document that it overwrites. If that may have resources, its success and attempts carry over.
    """
    attempts = _attempts_after(observed.receipt if observed else None, started=True)
    producers = document.attempts.producers if document.attempts else tuple(declared_producers(document))
    if previous is not None and may_exist(previous, observed):
        earlier = attempts_of(previous, observed)
        attempts = replace(
            attempts,
            succeeded=last_success(previous, observed),
            other_teardown=_changes_teardown(previous, document) or earlier.other_teardown,
            versions=earlier.versions,
        )
        producers = (*producers_of(previous, observed), *producers)
    attempts = replace(attempts, source_commit=document.source_commit, producers=tuple(dict.fromkeys(producers)))
    return replace(document, attempts=attempts)


def _changes_teardown(previous: DesiredUnit, document: DesiredUnit) -> bool:
    return any(previous.resolved_spec.get(name) != document.resolved_spec.get(name) for name in TEARDOWN_INPUTS)


def with_own_version(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Add a script's document to `attempts.versions`, so that a preview can tear it down if it does not succeed.

    It replaces an earlier one with the same declared teardown inputs, which limits the size of the state.
    """
    attempts = attempts_of(document, observed)
    if document.unit.kind != SCRIPT_KIND or not attempts.started:
        return document
    inputs = teardown_inputs(document.spec)
    other_documents = (each for each in attempts.versions if teardown_inputs(each.spec) != inputs)
    short_copy = replace(document, attempts=None, inputs=replace(document.inputs, files=()))
    return replace(document, attempts=replace(attempts, versions=(*other_documents, short_copy)))


def without_start(started: DesiredUnit, previous: DesiredUnit | None, observed: ObservedUnit | None) -> DesiredUnit:
    """Return the document that replaces the start record of an execution which failed before its first effect.

    `previous` and `observed` are from before the execution, so earlier attempts remain.
    """
    if previous is None or not may_exist(previous, observed):
        # A new unit keeps its uid, but no claim. `claims` stays None for a kind that has no claims.
        return replace(started, attempts=Attempts(started=False), claims=None if started.claims is None else {})
    restored = _with_earlier_spec(earlier=previous, newest=started)
    return with_known_attempts(restored, observed)


def inherit_attempts(
    document: DesiredUnit, observed: ObservedUnit | None, replaced: DesiredUnit | None, failure: ObservedUnit | None
) -> tuple[DesiredUnit, ObservedUnit | None]:
    """Return a renamed or moved unit's documents, with the attempts of the record that it replaces.

    Suppose that `db` is renamed to `database`, which fails as a new unit until `movedFrom` is added. `document` and
    `observed` are then the records of `db`. `replaced` and `failure` are those of `database`, which need not have a
    condition, because its run may have been killed.
    """
    # An attempt with the same inputs is left out, because it usually failed only because the resources already exist.
    if replaced is None or replaced.execution_key == document.execution_key:
        return document, observed
    if not has_attempt(replaced, failure):
        return document, observed
    # Record it as if the renamed unit itself had started with the replaced document.
    attempts = start_record(replaced, previous=document, observed=observed).attempts
    document = replace(document, attempts=attempts)
    if failure is None or failure.condition is None:
        return document, observed
    return document, replace(observed or ObservedUnit(document.unit), condition=failure.condition)


def with_known_attempts(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Store in `attempts` what only the unit's condition shows, before that condition is cleared or replaced."""
    if observed is None or observed.condition is None:
        return document
    attempts = attempts_of(document, observed)
    # With a receipt, an absent field already means "no attempt". Without one, it would count as an attempt.
    if not attempts.started and observed.receipt is not None:
        return document
    return replace(document, attempts=attempts)


def without_void_attempts(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Drop the stored attempts if they are void, as they are once the unit has succeeded again."""
    receipt = observed.receipt if observed else None
    is_void = document.attempts is not None and _stored_attempts(document, receipt) is None
    return replace(document, attempts=None) if is_void else document


def without_attempts(document: DesiredUnit, observed: ObservedUnit) -> DesiredUnit:
    """Return a unit's document as if no attempt had followed its receipt, as for `nyl recover --unchanged`."""
    restored = _with_earlier_spec(earlier=last_success(document, observed) or document, newest=document)
    return replace(restored, attempts=None)


def for_teardown(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Return the document that a unit is torn down with.

    A script deletes whatever its spec names, so it uses its last success. Other kinds track their resources.
    """
    attempts = attempts_of(document, observed)
    if document.unit.kind != SCRIPT_KIND or attempts.succeeded is None:
        return document
    restored = _with_earlier_spec(earlier=attempts.succeeded, newest=document)
    return replace(restored, attempts=replace(attempts, succeeded=None))


def _with_earlier_spec(earlier: DesiredUnit, newest: DesiredUnit) -> DesiredUnit:
    """Return the spec and inputs of `earlier`. The identity, the state of any removal and the hold stay the newest."""
    return replace(
        earlier,
        unit=newest.unit,
        lifecycle=newest.lifecycle,
        deletion=newest.deletion,
        hold=newest.hold,
        twin=newest.twin,
        spared_since=newest.spared_since,
        former_names=former_names(newest),
        spec=_with_safeguards(earlier.spec, newest.spec),
        resolved_spec=_with_safeguards(earlier.resolved_spec, newest.resolved_spec),
    )


def _with_safeguards(spec: Data, newest: Data) -> dict[str, Any]:
    kept = {name: value for name, value in spec.items() if name not in _SAFEGUARDS}
    return kept | {name: newest[name] for name in _SAFEGUARDS if name in newest}


def _attempts_after(receipt: Receipt | None, *, started: bool) -> Attempts:
    """Return empty attempts that name the receipt which they follow."""
    return Attempts(started, receipt.run, receipt.execution_key) if receipt else Attempts(started)


def _stored_attempts(document: DesiredUnit, receipt: Receipt | None) -> Attempts | None:
    """Return the stored attempts if they follow this receipt. Those of a removed incarnation follow none."""
    attempts = document.attempts
    if attempts is None or document.unit.uid is None:
        return None
    latest = (receipt.run, receipt.execution_key) if receipt else ("", "")
    return attempts if (attempts.receipt_run, attempts.receipt_key) == latest else None


def _observed_shows_effects(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    if observed is None:
        return False
    # A teardown that a person stopped halfway may have destroyed some of the resources.
    if observed.receipt is not None and observed.receipt.abandoned_teardown is not None:
        return True
    condition = observed.condition
    if condition is None or condition.work is not Work.EXECUTION:
        return False
    failed_before_effects = condition.unstarted or _was_refused_every_claim(document, observed)
    return not failed_before_effects


def _was_refused_every_claim(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether an older nyl version stopped a new unit at its claims, before the unit had any effect."""
    if observed is None or observed.condition is None:
        return False
    if observed.receipt or observed.claims:
        return False
    # `claims` would list any claim that was granted. None proves nothing, because it means that none were recorded.
    return observed.condition.category == FailureCategory.OWNERSHIP and document.claims == {}
