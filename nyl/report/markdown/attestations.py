"""The table of attestations and health in status and verify reports."""

from collections.abc import Iterator, Sequence

from nyl.core.wording import counted
from nyl.engine.model.results import AttestationStatus, EnvironmentReport
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.escape import clipped, code, prose, table
from nyl.report.markdown.listings import LONGEST_REASON, folded

_MAX_OPEN_ROWS = 20


def checks_block(sections: Sequence[EnvironmentReport]) -> Block | None:
    """Return one row per attestation and health status, if there are any."""
    rows = [row for section in sections for row in _rows(section)]
    if not rows:
        return None

    def render() -> str:
        text = table(["Subject", "Check", "Result", "Reason"], rows)
        return folded(counted(len(rows), "check"), text) if len(rows) > _MAX_OPEN_ROWS else text

    return Block(Rank.UNCHANGED, render, Part.CHECKS, len(rows))


def _rows(section: EnvironmentReport) -> Iterator[list[str]]:
    units = ((f"{section.environment}/{unit.unit}", unit.attestations, unit.health) for unit in section.units)
    for subject, reports, health in ((section.environment, section.attestations, None), *units):
        for report in reports:
            result = report.status if report.status is AttestationStatus.PASS else f"**{report.status}**"
            yield [code(subject), code(report.name), result, prose(clipped(report.reason, LONGEST_REASON))]
        if health:
            yield [code(subject), "health", prose(clipped(health, LONGEST_REASON)), ""]
