"""Decide which of a unit's attestations still count after a run, and compute the documents to store.

Suppose that the unit `smoke` tests `web`, and reports `qa: pass`. The result is stored in an `Attestations` document.
That document counts only for its *subject*, which is the current receipt of `smoke`.

If `web` runs again, the results of `smoke` are *outdated*, and the test must be repeated. An outdated `pass` is
removed, because it describes a system that has since changed. An outdated `fail` remains until the test is repeated.
"""

from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.engine.rules.keys.dependency_runs import last_execution_run
from nyl.engine.rules.resources.attempts import declared_producers
from nyl.project.units import INFERRED, UnitAddress
from nyl.state.model.attestations import (
    ENVIRONMENT_SCOPE,
    Attestation,
    AttestationResult,
    Attestations,
    Subject,
    document_for,
    receipt_subject,
)
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import DesiredUnit, ObservedUnit
from nyl.state.model.snapshot import StateSnapshot

_STORED_RANK = -1  # The rank of a receipt that the state already has. Every new receipt ranks higher.


class Dependencies(Struct, frozen=True):
    """What `UnitAttestations` needs to know about a unit's declaration."""

    units: Collection[str] = ()
    """Its direct dependencies in the same environment."""
    latest_foreign_runs: Mapping[str, str] = {}
    """The `upstream_runs` of each dependency in another (*foreign*) environment: `{"infra/net": RUN}`."""
    attests: bool = False
    """Whether the unit declares any attestation."""


class UnitAttestations(Struct, frozen=True):
    """Derives the attestations that apply once `checkpoints` are recorded in `snapshot`.

    The runners' clocks may differ, so nyl uses its records to decide whether a dependency executed after `smoke`:

    * For `web`, in the same environment, it compares the *ranks* of the two receipts. The stored receipts rank lowest,
      then come those of each dead run, and then those of the current run. `_ran_after` has one exception, for recovery.
    * For `infra/net`, in another environment, it uses run IDs. Suppose that run A deploys `net`, and then `smoke`
      passes. The document or the receipt of `smoke` lists A. If run B deploys `net`, neither lists B, so B came later.
    """

    snapshot: StateSnapshot
    checkpoints: Mapping[str, Checkpoint]
    dead_runs: Sequence[str] = ()
    """The runs whose checkpoints are imported, oldest first. The other checkpoints are newer."""
    declared: Mapping[str, Dependencies] = {}
    """Each unit's dependencies in the source commit. For a unit that is missing here, those in the state are used."""
    dropped: Collection[str] = ()
    """The units whose records are deleted."""
    rechecked: Mapping[str, Mapping[str, Attestation]] = {}
    """The results of the tests that this run repeated without executing their units, by unit and name."""
    restored: Mapping[str, ObservedUnit] = {}
    """The removed units that were declared again, and got their old receipts back. Those rank as stored ones."""

    def changes(self) -> dict[str, Attestations | None]:
        """Return the documents to write, by unit. None deletes the document of a unit whose receipt is replaced."""
        stored = self.snapshot.attestations
        units = {*stored, *self.checkpoints, *self.declared} - {ENVIRONMENT_SCOPE}
        changes: dict[str, Attestations | None] = {}
        for unit in sorted(units):
            document = self.document_of(unit)
            if document == stored.get(unit):
                continue
            # If a document no longer counts, delete it only together with a new receipt, to avoid an extra commit.
            if document is None and not self._has_new_receipt(unit):
                continue
            changes[unit] = document
        return changes

    def document_of(self, unit: str) -> Attestations | None:
        """Return the document to store for a unit, with its outdated and repeated results updated, or None."""
        subject = receipt_subject(self._observed(unit))
        if subject is None:
            return None
        document = self._document_before_update(unit)
        if document is None:
            if not self._needs_first_document(unit):
                return None
            document = Attestations(subject, results={})
        elif dependency := self.later_dependency(unit):
            document = _outdated(document, dependency)
        # Record run B of `infra/net` in the document. Otherwise, B would also outdate the pass of the repeated test.
        document = replace(document, foreign_runs={**document.foreign_runs, **self._latest_foreign_runs(unit)})
        return merge_results(document, subject, self.rechecked.get(unit, {})) or document

    def _needs_first_document(self, unit: str) -> bool:
        if not self.declared.get(unit, Dependencies()).attests:
            return False
        # A document is needed for the result of a repeated test. It is also needed to list the last run of `infra/net`,
        # which would otherwise outdate a pass that `nyl attest` adds later.
        return bool(self._latest_foreign_runs(unit) or self.rechecked.get(unit))

    def later_dependency(self, unit: str) -> str | None:
        """Return the nearest dependency whose new execution outdates a unit's pass, or None."""
        _unit, *dependencies = self._unit_and_dependencies(unit)
        later = [name for name in dependencies if self._ran_after(name, unit)]
        document = self._document_before_update(unit)
        # If the unit executed in this run, it ran after its foreign dependencies, whose state the run read earlier.
        if document and not self._ran_in_this_run(unit):
            later += _foreign_dependencies_run_since(self._latest_foreign_runs(unit), document, self._observed(unit))
        return next(iter(later), None)

    def _document_before_update(self, unit: str) -> Attestations | None:
        """Return the document of a unit's latest receipt, exactly as it is in the state or in the checkpoint."""
        document = self.snapshot.attestations.get(unit)
        if unit in self.checkpoints:
            document = after_checkpoint(document, self.checkpoints[unit])
        return document_for(document, receipt_subject(self._observed(unit)))

    def _unit_and_dependencies(self, unit: str) -> list[str]:
        return _with_dependencies(unit, lambda name: self._dependencies(name).units)

    def _latest_foreign_runs(self, unit: str) -> dict[str, str]:
        dependencies = map(self._dependencies, self._unit_and_dependencies(unit))
        return {name: run for each in dependencies for name, run in each.latest_foreign_runs.items()}

    def _observed(self, unit: str) -> ObservedUnit | None:
        """Return a unit's observed document as it will be once the checkpoints are recorded."""
        checkpoint = self.checkpoints.get(unit)
        if checkpoint is not None and not checkpoint.removed:
            return checkpoint.observed
        return None if unit in self.dropped else self.snapshot.observed.get(unit)

    def _dependencies(self, unit: str) -> Dependencies:
        return self.declared.get(unit) or Dependencies(_stored_dependencies(self.snapshot.desired.get(unit)))

    def _rank(self, unit: str) -> int:
        """Return the rank of a unit's latest receipt: -1 if it is stored, up to `len(dead_runs)` for this run."""
        subject = receipt_subject(self._observed(unit))
        stored = self.restored.get(unit) or self.snapshot.observed.get(unit)
        if subject is None or subject == receipt_subject(stored):
            return _STORED_RANK
        return self.dead_runs.index(subject.run) if subject.run in self.dead_runs else len(self.dead_runs)

    def _has_new_receipt(self, unit: str) -> bool:
        return self._rank(unit) != _STORED_RANK

    def _ran_in_this_run(self, unit: str) -> bool:
        return self._rank(unit) == len(self.dead_runs)

    def _ran_after(self, dependency: str, unit: str) -> bool:
        unit_receipt = receipt_subject(self._observed(unit))
        dependency_receipt = receipt_subject(self._observed(dependency))
        if unit_receipt and dependency_receipt and self._may_be_from_recovery(unit, unit_receipt):
            # `nyl recover --accept` can record an old receipt after newer ones, which makes its rank too high. Compare
            # the run IDs instead, which sort by time. This is the only case that relies on the clocks.
            return str(dependency_receipt.run) > str(unit_receipt.run)
        return self._rank(dependency) > self._rank(unit)

    def _may_be_from_recovery(self, unit: str, receipt: Subject) -> bool:
        dead_runs_kept_for_recovery = set(self.snapshot.evidence_refs)
        return self._has_new_receipt(unit) and receipt.run in dead_runs_kept_for_recovery


def merge_results(stored: Attestations | None, subject: Subject, new: Mapping[str, Attestation]) -> Attestations | None:
    """Return the document that adds `new` to a subject's results, or None if all are already recorded.

    A repeated result keeps its first time, source and reason, so that it does not restart a soak time.
    """
    document = document_for(stored, subject) or Attestations(subject, {})
    stored_results = document.results
    changed = {
        name: entry
        for name, entry in new.items()
        if name not in stored_results or stored_results[name].result != entry.result
    }
    still_outdated = {name: dependency for name, dependency in document.outdated.items() if name not in new}
    if not changed and still_outdated == document.outdated:
        return None
    return replace(document, results=dict(sorted({**stored_results, **changed}.items())), outdated=still_outdated)


def driver_results(reported: Mapping[str, str], at: Instant) -> dict[str, Attestation]:
    """Convert the results that a driver has reported, such as `{"qa": "pass"}`, to their stored form."""
    return {name: Attestation(AttestationResult(result), at, "driver") for name, result in reported.items()}


def checkpoint_changes(
    snapshot: StateSnapshot, checkpoints: Mapping[str, Checkpoint]
) -> dict[str, Attestations | None]:
    """Return the attestations to write with checkpoints that are recorded outside a run, by unit."""
    return UnitAttestations(snapshot, checkpoints).changes()


def after_checkpoint(stored: Attestations | None, checkpoint: Checkpoint) -> Attestations | None:
    """Return the document for a checkpoint's receipt."""
    subject = receipt_subject(checkpoint.observed)
    # If the state already has this receipt's document, prefer it, because results may have been added to it since.
    return document_for(stored, subject) or document_for(checkpoint.attestations, subject)


def tested_units(unit: str, desired_of: Callable[[str], DesiredUnit | None]) -> list[str]:
    """Return the units that a unit's pass describes: itself, and its non-inferred dependencies in its environment."""
    return _with_dependencies(unit, lambda name: _stored_dependencies(desired_of(name)))


def upstream_runs(snapshot: StateSnapshot, unit: str) -> dict[str, str]:
    """Return the last run of each of a unit's `tested_units`, in the form of `Dependencies.latest_foreign_runs`."""
    runs = {}
    for name in tested_units(unit, snapshot.desired.get):
        if name in snapshot.observed and (run := last_execution_run(snapshot.observed[name].receipt)):
            runs[str(UnitAddress(name, snapshot.environment))] = run
    return runs


def _with_dependencies(unit: str, dependencies_of: Callable[[str], Collection[str]]) -> list[str]:
    found = [unit]  # nearest first
    seen = {unit}
    for name in found:  # the list grows during the loop
        new = sorted(set(dependencies_of(name)) - seen)
        seen.update(new)
        found += new
    return found


def _stored_dependencies(document: DesiredUnit | None) -> set[str]:
    if document is None:
        return set()
    here = (None, document.unit.environment)  # A dependency without an environment is in the unit's own.
    entries = (entry for entry in document.spec.get("dependsOn", ()) if isinstance(entry, Mapping))
    # nyl adds an *inferred* entry to `dependsOn` when it finds that a unit reads another unit's resources. Leave those
    # entries out, because an upgrade of nyl can add one although nothing has changed, and that must not outdate a pass.
    inferred = {entry["unit"] for entry in entries if entry.get(INFERRED) and entry.get("environment") in here}
    return {producer.unit for producer in declared_producers(document) if producer.environment in here} - inferred


def _foreign_dependencies_run_since(
    latest_runs: Mapping[str, str], document: Attestations, observed: ObservedUnit | None
) -> list[str]:
    """Return the foreign dependencies that have run since the unit's document and receipt were written."""
    # A dependency may have been renamed, so only the run IDs are compared.
    known_runs = set(document.foreign_runs.values())
    if observed and observed.receipt and observed.receipt.dependency_runs:
        known_runs.update(observed.receipt.dependency_runs.values())
    return [name for name, run in latest_runs.items() if run not in known_runs]


def _outdated(document: Attestations, dependency: str) -> Attestations:
    """Remove the passes, and mark every result as outdated. A `fail` remains, but its test is due again too."""
    failed = {name: entry for name, entry in document.results.items() if entry.result is AttestationResult.FAIL}
    outdated = {**document.outdated, **dict.fromkeys(document.results, dependency)}
    return replace(document, results=failed, outdated=outdated)
