"""Find the destructions that remain visible in a shortened plan comment, because a merge approves only those.

If `db` destroys `disk.a` and `disk.b` in `prod`, but only "disk.a will be destroyed" fits, the result is
`("prod", "db", ShownUnit(resources=(<disk.a>,)))`. `ShownUnit.of(unit)` has all of a unit's destructions.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from nyl.engine.model.results import UnitReport
from nyl.engine.rules.plans.reviewed_plan import ShownUnit
from nyl.report.markdown.budget import VisibleBlock
from nyl.report.markdown.grouping import SharedUnit
from nyl.report.markdown.plan_sections import SectionedPlan
from nyl.report.markdown.shown_changes import Displayed

_ADDRESS_END = re.compile(" (?:will|must) |$")


def visible_in_alert(groups: Sequence[tuple[SharedUnit, Sequence[str], Sequence[str]]]) -> Iterator[Displayed]:
    """Yield what an alert shows for each `(unit, lines, visible lines)`. The caller merges a unit's several results."""
    incomplete = set[tuple[str, str]]()
    for shared, lines, visible in groups:
        if len(visible) < len(lines):
            incomplete.update((environment, unit.unit) for environment, unit in shared.reports.items())
    for shared, _, visible in groups:
        for environment, unit in shared.reports.items():
            is_complete = (environment, unit.unit) not in incomplete
            yield environment, unit.unit, ShownUnit.of(unit) if is_complete else destructions_named_in(visible, unit)


def visible_in_details(shared: SharedUnit, plans: Mapping[str, SectionedPlan], block: VisibleBlock) -> list[Displayed]:
    """Return what a unit's details show. `plans` has its plans by environment if they are Kubernetes manifest diffs."""
    # The summary of such a plan lists the removals, which are the same in all of these environments.
    manifest_plan = next(iter(plans.values()), None)
    if block.is_full or (manifest_plan is not None and manifest_plan.summary.strip() in block.text):
        return [(name, unit.unit, ShownUnit.of(unit)) for name, unit in shared.reports.items() if unit.changes]
    if manifest_plan is not None:
        return []
    # Terraform starts each resource with a heading, such as `# disk.main will be destroyed`.
    headings = [line.removeprefix("  # ") for line in block.text.split("\n") if line.startswith("  # ")]
    reports = shared.with_first_plan_only().reports
    return [(name, unit.unit, destructions_named_in(headings, unit)) for name, unit in reports.items()]


def destructions_named_in(lines: Iterable[str], unit: UnitReport) -> ShownUnit:
    """Return those of the unit's destructive changes that `lines` mention, as in `disk.main must be replaced`."""
    addresses = {subject for line in lines for subject in possible_addresses(line)}
    named = []
    for change in ShownUnit.of(unit).resources:
        # If the address has a masked secret, as in `db["***"]`, the line may mean another resource.
        if not change.is_masked and (change.address in addresses or str(change) in addresses):
            named.append(change)
    return ShownUnit(resources=tuple(named))


def possible_addresses(line: str) -> Iterator[str]:
    """Yield the line's possible addresses: the text before each " will " or " must ", and the whole line."""
    # An address can contain these words too, as in `note["we will see"] will be destroyed`.
    return (line[: end.start()] for end in _ADDRESS_END.finditer(line))
