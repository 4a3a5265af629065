"""List the attestations and the units' health in a Markdown report, such as that of `nyl status`.

`checks_block` builds a table such as:

    | Subject    | Check   | Result   | Reason   |
    | `prod`     | `smoke` | **fail** | HTTP 503 |
    | `prod/web` | `e2e`   | pass     |          |
"""

from collections.abc import Iterator, Sequence

from nyl.core.text import counted
from nyl.engine.model.results import AttestationReport, AttestationStatus, EnvironmentReport
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.escape import clipped, code, prose, table
from nyl.report.markdown.listings import LONGEST_REASON, folded

_MAX_OPEN_ROWS = 20
"""A longer table is collapsed."""


def checks_block(sections: Sequence[EnvironmentReport]) -> Block | None:
    """Return a table with one row per attestation and health status, if there are any."""
    rows = [row for section in sections for row in _check_rows(section)]
    if not rows:
        return None

    def render() -> str:
        text = table(["Subject", "Check", "Result", "Reason"], rows)
        if len(rows) > _MAX_OPEN_ROWS:
            return folded(counted(len(rows), "check"), text)
        return text

    # If the table does not fit, the report says that it omits "the results of 3 checks".
    return Block(Rank.UNCHANGED, render, content_kind=Part.CHECKS, times=len(rows))


def _check_rows(report: EnvironmentReport) -> Iterator[list[str]]:
    for attestation in report.attestations:
        yield _attestation_row(report.environment, attestation)
    for unit in report.units:
        subject = f"{report.environment}/{unit.unit}"
        for attestation in unit.attestations:
            yield _attestation_row(subject, attestation)
        if unit.health:
            yield [code(subject), "health", prose(clipped(unit.health, LONGEST_REASON)), ""]


def _attestation_row(subject: str, attestation: AttestationReport) -> list[str]:
    status = attestation.status
    result = status if status is AttestationStatus.PASS else f"**{status}**"
    return [code(subject), code(attestation.name), result, prose(clipped(attestation.reason, LONGEST_REASON))]
