"""Markdown blocks for reviewing a promotion, and for the promotions in a status report."""

from collections.abc import Iterator

from nyl.core.wording import counted
from nyl.engine.model.results import Report
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.escape import clipped, code, fence, prose, table
from nyl.report.markdown.problems import error_block, warning_block
from nyl.report.promotions import Record, Table, evidence_table, promotion_diff, promotion_facts, status_table

_LONGEST = 2_000


def promotion_blocks(report: Report) -> Iterator[Block | None]:
    """Yield the report of `nyl promote`: exceptions first, then the changes and their evidence."""
    record, outcome = report.details.get("record"), report.details.get("outcome", "refused")
    target = "".join(f" to {code(section.environment)}" for section in report.environments)
    yield Block.title(Rank.HEADLINE, f"## Promotion{target}: {outcome.replace('-', ' ')}", Part.ENVIRONMENTS)
    yield error_block(report.all_diagnostics)
    if record:
        (section,) = report.environments
        if cautions := " ".join(_cautions(record)):
            yield Block.title(Rank.ALARMS, f"> [!CAUTION]\n> {cautions}", Part.WARNINGS)
        facts = {"path": record["path"], **promotion_facts(section)}
        items = (f"- **{name.capitalize()}:** {prose(clipped(value, _LONGEST))}" for name, value in facts.items())
        yield Block.title(Rank.TITLES, "\n".join(items), Part.ORIGIN)
        diff = fence("\n".join(promotion_diff(section)), "diff")
        commit = f"Source commit: {code(record['sourceCommit'])}"
        yield Block(Rank.CHANGES, lambda: diff, Part.VALUES, len(record["values"]), lambda: (commit,), Part.ORIGIN)
        yield _table_block(evidence_table(record), Part.CHECKS)
    yield warning_block(report.all_diagnostics)


def paths_block(report: Report) -> Block | None:
    """Return the status of the reported environments' PromotionPaths, if any."""
    return _table_block(status_table(report.environments), Part.PATHS)


def _cautions(record: Record) -> Iterator[str]:
    if record["rollback"]:
        yield "This is a rollback to an older state."
    if record["evidence"]["override"]:
        yield "The required attestations and soak time are waived."
    if ignored := record["ignoredAttestations"]:
        yield f"This promotion ignores {counted(len(ignored), 'failed attestation')}."


def _table_block(content: Table, part: Part) -> Block | None:
    rows = [[prose(clipped(cell, _LONGEST)) for cell in row] for row in content.rows]
    return Block(Rank.DETAILS, lambda: table(content.headings, rows), part, len(rows)) if rows else None
