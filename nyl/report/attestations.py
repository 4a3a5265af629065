"""Format attestations for tables."""

from collections import Counter
from collections.abc import Iterable

from nyl.engine.model.results import AttestationReport, AttestationStatus, EnvironmentReport


def attestations_text(reports: Iterable[AttestationReport]) -> str:
    """Return a list such as `smoke: pass, review: pending`."""
    return ", ".join(f"{report.name}: {report.status}" for report in reports)


def attestations_overview(section: EnvironmentReport) -> str:
    """List an environment's attestations and count those of its units, such as `qa: pass; units: 2 pass, 1 fail`."""
    counts = Counter(report.status for unit in section.units for report in unit.attestations)
    totals = ", ".join(f"{counts[status]} {status}" for status in AttestationStatus if counts[status])
    return "; ".join(filter(None, (attestations_text(section.attestations), totals and f"units: {totals}")))
