"""Markdown blocks for the commits that a deployment adds and removes."""

from collections.abc import Iterator, Sequence
from functools import partial

from nyl.engine.model.results import EnvironmentReport, Shipment
from nyl.report.markdown.budget import Block, Part, Rank, joined
from nyl.report.markdown.escape import fence, linked, prose
from nyl.report.markdown.grouping import code_list
from nyl.report.markdown.listings import folded
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.shipments import commit_lists, shipment_notes


def commit_list_blocks(sections: Sequence[EnvironmentReport], context: MarkdownContext) -> Iterator[Block]:
    """Yield each distinct list of these environments. One that only some of them have starts with their names."""
    environments: dict[Shipment, list[str]] = {}
    for section in sections:
        for shipment in section.shipments:
            environments.setdefault(shipment, []).append(section.environment)
    for shipment, names in environments.items():
        if text := _text(shipment, context):
            scope = f"In {code_list(names)}:" if len(names) < len(sections) else ""
            yield Block(Rank.COMMITS, partial(joined, [scope, text]), Part.COMMITS)


def folded_commit_list_blocks(sections: Sequence[EnvironmentReport], context: MarkdownContext) -> Iterator[Block]:
    """Collapse the lists of a promotion. A workflow shows its plan below, whose alerts must stay in view."""
    for block in commit_list_blocks(sections, context):
        yield Block(block.rank, partial(folded, "Commits in this promotion", block.full), block.content_kind)


def _text(shipment: Shipment, context: MarkdownContext) -> str:
    paragraphs = []
    for each in commit_lists(shipment):
        heading = f"{prose(each.heading)}."
        if context.repository_url:
            heading += " " + linked("Compare", f"{context.repository_url}/compare/{each.base}...{each.tip}")
        # In a code block, a title can neither format the report nor mention anyone.
        paragraphs += [heading, fence("\n".join(each.lines), "diff")]
    return joined([*paragraphs, *map(prose, shipment_notes(shipment))])
