"""Derive the status of declared attestations, and merge new results into stored ones."""

from collections.abc import Iterable, Mapping

from nyl.engine.model.results import AttestationReport, AttestationStatus
from nyl.state.model.attestations import (
    ENVIRONMENT_SCOPE,
    Attestation,
    Attestations,
    Subject,
    declared_names,
    receipt_subject,
    results_for,
)
from nyl.state.model.documents import EnvironmentRecord
from nyl.state.model.snapshot import StateSnapshot


def environment_names(record: EnvironmentRecord | None) -> tuple[str, ...]:
    """Return the attestations that the stored Environment declares."""
    return tuple(record.document.get("spec", {}).get("attestations") or ()) if record else ()


def attestation_reports(names: Iterable[str], results: Mapping[str, Attestation]) -> tuple[AttestationReport, ...]:
    """Return the status of each name. `results` are those of the current subject."""
    return tuple(_report(name, results.get(name)) for name in names)


def _report(name: str, recorded: Attestation | None) -> AttestationReport:
    if recorded is None:
        return AttestationReport(name, AttestationStatus.PENDING)
    status = AttestationStatus(recorded.result)
    return AttestationReport(name, status, recorded.at, recorded.source, recorded.reason, recorded.url)


def unit_attestations(snapshot: StateSnapshot, unit: str) -> tuple[AttestationReport, ...]:
    """Return the status of the attestations that a stored unit declares."""
    desired = snapshot.desired.get(unit)
    results = results_for(snapshot.attestations.get(unit), receipt_subject(snapshot.observed.get(unit)))
    return attestation_reports(declared_names(desired.spec) if desired else (), results)


def environment_attestations(snapshot: StateSnapshot) -> tuple[AttestationReport, ...]:
    """Return the status of the stored Environment's attestations. All are pending while it is not settled."""
    names = environment_names(snapshot.environment_record)
    settled = snapshot.settled if names else None
    subject = Subject(receipts=settled.receipts) if settled else None
    return attestation_reports(names, results_for(snapshot.attestations.get(ENVIRONMENT_SCOPE), subject))


def merge_results(stored: Attestations | None, subject: Subject, new: Mapping[str, Attestation]) -> Attestations | None:
    """Return the document that adds `new` to a subject's results, or None if all are already recorded.

    A repeated result keeps its first time, source and reason, so that it does not restart a soak time.
    """
    known = results_for(stored, subject)
    changed = {name: entry for name, entry in new.items() if name not in known or known[name].result != entry.result}
    if not changed:
        return None
    return Attestations(subject, dict(sorted({**known, **changed}.items())), stored.extra if stored and known else {})
