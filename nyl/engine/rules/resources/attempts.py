"""Determine which of a unit's resources may exist: those of its last success, and of every attempt since.

An *attempt* is an execution that has not led to a receipt. Suppose that a script has created bucket A. A commit changes
it to bucket B, and that execution fails halfway. The desired document now describes only B, and the receipt only A,
but both may exist. Each start record therefore has the field `attempts`, which survives a killed run and
`nyl recover --retry`:

    started          whether any attempt may have had effects
    succeeded        the desired document of the last success, here the one with A
    producers        the producers of that success and of the attempts
    source_commit    the commit of the last attempt
    other_teardown   whether an attempt changed `TEARDOWN_INPUTS`; the teardown then warns that B may remain
    versions         in a preview, the documents of a script's attempts, so that each can be torn down

`attempts` also identifies the unit's receipt at that time, and is *void* once the unit has a newer receipt. Always read
the field with `attempts_of`, which ignores void attempts. These functions update it:

    with_attempts           before an execution
    with_teardown_copy      before the execution of a preview's script
    without_start           after a failure that had no effect
    inherit_attempts        when a rename or a move merges the records of two units
    with_producers          to record more producers
    with_known_attempts     before the unit's condition is cleared or replaced
    without_void_attempts   after a success
    without_attempts        to discard the attempts, as for `nyl recover --unchanged`

A desired document has a `spec` as declared, and a `resolved_spec` with the values of its references.
"""

from collections.abc import Iterable, Iterator
from typing import Any

from nyl.core.structs import replace
from nyl.engine.model.traits import traits_of
from nyl.state.model.documents import Attempts, Claims, Data, DesiredUnit, ObservedUnit, Producer, Receipt, Work
from nyl.state.model.former_names import former_names
from nyl.state.model.receipt_versions import allowed_empty_secrets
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

    They are normally stored in `document.attempts`. Older nyl releases did not write that field, so `started` is also
    inferred from the unit's uid, receipt and condition.
    """
    receipt = observed.receipt if observed else None
    attempts = _stored_attempts(document, receipt)
    if attempts is None:
        attempts = _inferred_attempts(document, observed)
    if not attempts.started and _observed_shows_effects(document, observed):
        return replace(attempts, started=True)
    return attempts


def has_attempt(document: DesiredUnit | None, observed: ObservedUnit | None) -> bool:
    """Return whether an attempt may have had effects since the unit's receipt. The unit is then not current."""
    return document is not None and attempts_of(document, observed).started


def applied_states(document: DesiredUnit | None, observed: ObservedUnit | None) -> frozenset[str]:
    """Return the lineage and serial of each Terraform state that the last success wrote: {"lineage 4f2a, serial 5"}.

    These strings are the values of `observed.claims`. A later attempt, even an interrupted plan, overwrites them with
    whichever serial it finds. The result is therefore empty after an attempt, and after `nyl exec` (a `repair`).
    """
    if observed is None or observed.repair or has_attempt(document, observed):
        return frozenset()
    return frozenset(lineage_and_serial for lineage_and_serial in observed.claims.values() if lineage_and_serial)


def may_exist(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether a unit may have resources, because it succeeded, started or was changed with `nyl exec`."""
    if observed is not None and (observed.receipt or observed.repair):
        return True
    return has_attempt(document, observed)


def last_success(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit | None:
    """Return the document that belongs to a unit's receipt. None without a receipt, or if it was overwritten."""
    if observed is None or observed.receipt is None:
        return None
    if successful_document := attempts_of(document, observed).succeeded:
        return successful_document
    # No copy was saved. `document` itself is the successful one if it has the receipt's execution key.
    if document.execution_key != observed.receipt.execution_key:
        return None
    return replace(document, attempts=None)


def is_reverted(key: str | None, observed: ObservedUnit | None) -> bool:
    """Return whether a failed or uncertain change was reverted, so that the execution key is the receipt's again."""
    if observed is None or observed.receipt is None or observed.condition is None:
        return False
    if observed.condition.work is not Work.EXECUTION:
        return False
    return key == observed.receipt.execution_key and key != observed.condition.execution_key


def is_unproven(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether a unit is a script without a recorded successful spec, which makes its teardown unsafe.

    If the script failed because its database already existed, the teardown would delete someone else's database.
    """
    return traits_of(document.unit).tears_down_last_success and last_success(document, observed) is None


def why_unproven(observed: ObservedUnit | None) -> str:
    """Explain `is_unproven`. Up to 0.2.0, nyl overwrote a successful spec with that of a later attempt."""
    if observed is not None and observed.receipt is not None:
        return "it succeeded before, but only the spec of a later attempt is recorded"
    return "its spec never succeeded"


def for_teardown(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Return the document that a unit is torn down with.

    A script deletes whatever its spec names, so it gets the spec of its last success. Other kinds, such as Terraform,
    keep their own record of their resources, and get the newest document.
    """
    attempts = attempts_of(document, observed)
    if not traits_of(document.unit).tears_down_last_success or attempts.succeeded is None:
        return document
    restored = _with_earlier_spec(earlier=attempts.succeeded, newest=document)
    return replace(restored, attempts=replace(attempts, succeeded=None))


def predates_empty_secret_check(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether a unit may have been deployed with an empty secret that its spec does not allow.

    Only a receipt records the nyl release. Without a receipt, a missing `attempts.source_commit` identifies the
    releases that passed empty secrets, because they did not write that field.
    """
    if observed is not None and observed.receipt is not None:
        return allowed_empty_secrets(observed.receipt)
    return not attempts_of(document, observed).source_commit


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


def declared_producers(document: DesiredUnit) -> Iterator[Producer]:
    """Yield the units that a document's references read, which `provenance` records, and those in its `dependsOn`."""
    for origin in document.provenance.values():
        yield Producer(origin.unit, origin.environment, origin.uid)
    for entry in document.spec.get("dependsOn", ()):
        if isinstance(entry, str):
            yield Producer(entry)
        else:
            yield Producer(entry["unit"], entry.get("environment"))


def with_attempts(document: DesiredUnit, previous: DesiredUnit | None, observed: ObservedUnit | None) -> DesiredUnit:
    """Return the document of an execution that is about to start, with its `attempts` filled in.

    In the module's example, `document` has bucket B and replaces `previous`, the stored document with bucket A. If the
    unit may have resources, the new `attempts` keep what `previous` knows: the last success and the earlier attempts.
    """
    attempts = _empty_attempts_after(observed.receipt if observed else None, started=True)
    # If `document` is already a start record, as when a dead run is imported, keep the producers that it has collected.
    producers = document.attempts.producers if document.attempts else tuple(declared_producers(document))
    if previous is not None and may_exist(previous, observed):
        earlier_attempts = attempts_of(previous, observed)
        attempts = replace(
            attempts,
            succeeded=last_success(previous, observed),
            other_teardown=_changes_teardown(previous, document) or earlier_attempts.other_teardown,
            versions=earlier_attempts.versions,
        )
        producers = (*producers_of(previous, observed), *producers)
    attempts = replace(attempts, source_commit=document.source_commit, producers=tuple(dict.fromkeys(producers)))
    return replace(document, attempts=attempts)


def _changes_teardown(previous: DesiredUnit, document: DesiredUnit) -> bool:
    return any(previous.resolved_spec.get(name) != document.resolved_spec.get(name) for name in TEARDOWN_INPUTS)


def with_teardown_copy(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Add a script's document to `attempts.versions`, so that a preview can tear it down if it does not succeed.

    The state keeps one copy for each set of declared `TEARDOWN_INPUTS`, the newest, which limits its size.
    """
    attempts = attempts_of(document, observed)
    if not traits_of(document.unit).tears_down_last_success or not attempts.started:
        return document
    inputs = teardown_inputs(document.spec)
    other_copies = (each for each in attempts.versions if teardown_inputs(each.spec) != inputs)
    copy_without_files = replace(document, attempts=None, inputs=replace(document.inputs, files=()))
    return replace(document, attempts=replace(attempts, versions=(*other_copies, copy_without_files)))


def without_start(start: DesiredUnit, previous: DesiredUnit | None, observed: ObservedUnit | None) -> DesiredUnit:
    """Return the document that replaces the start record of an execution which failed before its first effect.

    `previous` and `observed` are from before `start`. If the unit may have resources, that spec and its attempts are
    restored.
    """
    if previous is None or not may_exist(previous, observed):
        # The unit has no resources, so it gives up its claims. None means that claims were not recorded at all.
        no_claims: Claims | None = None if start.claims is None else {}
        return replace(start, attempts=Attempts(started=False), claims=no_claims)
    restored = _with_earlier_spec(earlier=previous, newest=start)
    return with_known_attempts(restored, observed)


def inherit_attempts(
    document: DesiredUnit,
    observed: ObservedUnit | None,
    replaced: DesiredUnit | None,
    replaced_observed: ObservedUnit | None,
) -> tuple[DesiredUnit, ObservedUnit | None]:
    """Return a renamed or moved unit's documents, with the attempts of the record that it replaces.

    Suppose that `db` is renamed to `database` without `movedFrom`, so that `database` runs as a new unit and fails.
    Once `movedFrom` is added, the records of `db` replace those of `database`. The arguments are then:

                     desired      observed
        db           `document`   `observed`
        database     `replaced`   `replaced_observed`, which has no condition if the run was killed
    """
    # Ignore an attempt with the same inputs. It usually failed only because `db` had already created the resources.
    if replaced is None or replaced.execution_key == document.execution_key:
        return document, observed
    if not has_attempt(replaced, replaced_observed):
        return document, observed
    # Record the attempt as if `db` itself had started with the spec of `database`.
    attempts = with_attempts(replaced, previous=document, observed=observed).attempts
    document = replace(document, attempts=attempts)
    if replaced_observed is None or replaced_observed.condition is None:
        return document, observed
    return document, replace(observed or ObservedUnit(document.unit), condition=replaced_observed.condition)


def with_producers(document: DesiredUnit, observed: ObservedUnit | None, added: Iterable[Producer]) -> DesiredUnit:
    """Record more producers that a unit's resources may use. They count until its next success."""
    known = producers_of(document, observed)
    producers = tuple(dict.fromkeys((*known, *added)))
    if producers == known:
        return document
    return replace(document, attempts=replace(attempts_of(document, observed), producers=producers))


def with_known_attempts(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Copy the result of `attempts_of` to `document.attempts`, before the unit's condition is cleared or replaced.

    For example, an older release recorded a failed execution only as a condition. Once `nyl recover --retry` has
    cleared that condition, nothing else would show the attempt.
    """
    if observed is None or observed.condition is None:
        return document
    attempts = attempts_of(document, observed)
    if not attempts.started and observed.receipt is not None:
        return document  # A unit with a receipt has no attempts by default, so there is nothing to store.
    return replace(document, attempts=attempts)


def has_void_attempts(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether the stored attempts do not count from the receipt in `observed`, or the unit was removed."""
    receipt = observed.receipt if observed else None
    return document.attempts is not None and _stored_attempts(document, receipt) is None


def without_void_attempts(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Drop the stored attempts if they are void, as they are once the unit has succeeded again."""
    return replace(document, attempts=None) if has_void_attempts(document, observed) else document


def without_attempts(document: DesiredUnit, observed: ObservedUnit) -> DesiredUnit:
    """Return a unit's document as if no attempt had followed its receipt, as for `nyl recover --unchanged`."""
    restored = _with_earlier_spec(earlier=last_success(document, observed) or document, newest=document)
    return replace(restored, attempts=None)


def _with_earlier_spec(earlier: DesiredUnit, newest: DesiredUnit) -> DesiredUnit:
    """Restore the `earlier` document without undoing a later rename, hold, removal or change to `_SAFEGUARDS`."""
    return replace(
        earlier,
        unit=newest.unit,
        former_names=former_names(newest),
        hold=newest.hold,
        # These four fields describe the unit's removal. `twin` is another unit that seems to have its resources, and
        # `spared_since` is set if no commit removed it, as when a hotfix branches off before it was added.
        lifecycle=newest.lifecycle,
        deletion=newest.deletion,
        twin=newest.twin,
        spared_since=newest.spared_since,
        spec=_with_safeguards(earlier.spec, newest.spec),
        resolved_spec=_with_safeguards(earlier.resolved_spec, newest.resolved_spec),
    )


def _with_safeguards(spec: Data, newest: Data) -> dict[str, Any]:
    kept = {name: value for name, value in spec.items() if name not in _SAFEGUARDS}
    return kept | {name: newest[name] for name in _SAFEGUARDS if name in newest}


def _empty_attempts_after(receipt: Receipt | None, *, started: bool) -> Attempts:
    return Attempts(started, receipt.run, receipt.execution_key) if receipt else Attempts(started)


def _stored_attempts(document: DesiredUnit, receipt: Receipt | None) -> Attempts | None:
    """Return the stored attempts, or None if they are void: they follow another receipt, or the unit was removed."""
    attempts = document.attempts
    if attempts is None or document.unit.uid is None:
        return None
    present_receipt = (receipt.run, receipt.execution_key) if receipt else ("", "")
    return attempts if (attempts.receipt_run, attempts.receipt_key) == present_receipt else None


def _inferred_attempts(document: DesiredUnit, observed: ObservedUnit | None) -> Attempts:
    """Return the attempts of a unit whose `attempts` field is missing or void."""
    receipt = observed.receipt if observed else None
    # A unit without a uid has never run, or was torn down. With a uid but no receipt, it may have started.
    ran_without_success = receipt is None and document.unit.uid is not None
    started = ran_without_success and not _was_refused_every_claim(document, observed)
    return _empty_attempts_after(receipt, started=started)


def _observed_shows_effects(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether an abandoned teardown, or a failed or uncertain execution, may have changed resources."""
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
    """Return whether a new unit had no effect because its claims were refused, as older nyl releases recorded that."""
    if observed is None or observed.condition is None:
        return False
    if observed.receipt or observed.claims:
        return False
    # An empty `document.claims` shows that no claim was granted. The value None only means that they were not recorded.
    return observed.condition.category == FailureCategory.OWNERSHIP and document.claims == {}
