"""Lists and tables of leaving, changed and unchanged units."""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from functools import partial
from itertools import accumulate, groupby

from nyl._moved import offer_released_names
from nyl.core.structs import replace
from nyl.core.text import counted
from nyl.engine.model.results import Action, Explanation, Finding, ReportKind, Result, UnitReport, UnitState
from nyl.engine.model.stops import Cause
from nyl.engine.rules.reviewed_plan import ShownUnit
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.escape import clipped, code, prose, table
from nyl.report.markdown.grouping import SharedUnit, code_list, environments_of, policy_key, shared_units
from nyl.report.markdown.outcomes import RUNNING, Outcome, change_summary, counts, policy_counts, verdict_words
from nyl.report.markdown.plan_record import Displayed
from nyl.report.reasons import is_denied, reason_text, reworded

LONGEST_REASON = 300
"""The character limit in a table. The unit's details contain the full reason."""

_MAX_UNCHANGED = 100
_MAX_REASONS = 8
_MAX_LINES = 20
_MAX_ROWS = 40
_DONE = (ReportKind.RECONCILE, ReportKind.TEARDOWN)
_FINISHED = (Result.REMOVED, Result.RELEASED, Result.RETAINED)
_VERDICT = {
    ReportKind.PLAN: "Action",
    ReportKind.STATUS: "State",
    ReportKind.VERIFY: "Finding",
}
_DEFAULT_REASONS: dict[str, str] = {
    Result.FAILED: "its driver reported no reason",
    Result.UNCERTAIN: "the outcome of its last execution is unknown",
    Result.BLOCKED: "it waits for another unit",
    Result.AWAITING_APPROVAL: "it needs an approval",
    Result.DRIFTED: "its resources differ from the last deployment",
    Result.HELD: "it is skipped until the hold is lifted",
    Result.PENDING_TEARDOWN: "its teardown has not started",
    Result.TEARING_DOWN: "its teardown has not finished",
    UnitState.READY: "the next reconcile runs it",
    UnitState.RUNNING: "a run is in progress",
    Finding.ERROR: "its drift check did not finish",
}
"""For the verdicts that fail a job, if the report has no reason. Equal values of different enums share an entry."""


def leaving_block(outcome: Outcome, kind: ReportKind, *others: Outcome) -> Block | None:
    """Return an alert that lists the units that leave these environments, if any."""
    outcomes = [each for each in (outcome, *others) if each.leaving]
    rows = shared_units(outcomes, lambda each: each.leaving, _row_key)
    if not rows:
        return None
    count = len({row.unit.unit for row in rows})
    leave = "left" if kind in _DONE else "leaves" if count == 1 else "leave"
    is_finished = kind in _DONE and all(row.unit.verdict in _FINISHED for row in rows)
    level = "NOTE" if is_finished else "CAUTION"
    opening = f"> [!{level}]\n> **{counted(count, 'unit')} {leave}** {code_list(environments_of(outcomes))}\n>"
    shared = _share_reasons(rows)
    least = partial(_names, opening, rows, "\n> - ", with_reasons=shared)
    bullets = [f"\n> - {row.label}: **{verdict_words(row.unit)}**{_because(row.unit)}" for row in rows]
    full = "".join(least() if shared and len(rows) > _MAX_LINES else [opening, *bullets])

    def displays(text: str) -> Iterator[Displayed]:
        listed = [row for _, row in _grouped(rows, "", with_reasons=shared)]
        ends = accumulate(map(len, least()))
        for row, end in zip(listed, ends, strict=True):
            if row.unit.verdict is Action.TEARDOWN and (text == full or end <= len(text)):
                yield from ((name, row.unit.unit, ShownUnit(Action.TEARDOWN.value)) for name in row.reports)

    return Block(
        Rank.LEAVING, lambda: full, Part.LEAVING_REASONS, 0 if shared else count, least, Part.LEAVING, displays=displays
    )


def changes_blocks(outcome: Outcome, kind: ReportKind, *others: Outcome) -> list[Block]:
    """Return a table of changed units. Long tables are collapsed, with waiting and failed units split off."""
    rows = shared_units((outcome, *others), lambda each: each.changed, _row_key)
    if len(rows) <= _MAX_ROWS:
        parts = [rows]
    else:
        parts = [[row for row in rows if _is_routine(row.unit) is runs] for runs in (False, True)]
    return [_changes_block(part, kind) for part in parts if part]


def _row_key(unit: UnitReport) -> Hashable:
    cells = verdict_words(unit), change_summary(unit), reported_reason(unit), _seconds(unit)
    return unit.kind, unit.verdict, cells, policy_key(unit)


def _is_routine(unit: UnitReport) -> bool:
    return (unit.verdict in RUNNING or unit.may_run) and unit.plan_error is None and not is_denied(unit)


def _changes_block(rows: Sequence[SharedUnit], kind: ReportKind) -> Block:
    is_folded = len(rows) > _MAX_ROWS
    shared = _share_reasons(rows)
    summary = counts(unit for row in rows for unit in row.reports.values())
    opening = f"<details><summary>{summary}</summary>\n" if is_folded else ""
    return Block(
        Rank.CHANGES,
        lambda: folded(summary, _table(rows, kind)) if is_folded else _table(rows, kind),
        Part.REASONS,
        0 if shared else len(rows),
        partial(_names, opening, rows, "\n- ", with_reasons=shared),
        ending="\n\n</details>" if is_folded else "",
        at_least=sum(len(row.unit.unit) + len(_reason(row.unit)) for row in rows),
    )


def unchanged_block(outcome: Outcome, *others: Outcome) -> Block | None:
    """Return a collapsed list of the units that change in none of these environments, if any."""
    outcomes = (outcome, *others)
    changing = {unit.unit for each in outcomes for unit in (*each.leaving, *each.changed)}
    units = list(
        {unit.unit: unit for each in outcomes for unit in each.unchanged if unit.unit not in changing}.values()
    )
    if not units:
        return None
    groups = [(verdict, list(group)) for verdict, group in groupby(units, key=verdict_words)]
    names = [_some_names(group) for _, group in groups]
    if len(groups) > 1:
        names = [
            f"{verdict} ({len(group)}): {listing}" for (verdict, group), listing in zip(groups, names, strict=True)
        ]
    summary = counted(len(units), "unchanged unit")
    text = folded(summary, "\n\n".join(names))
    return Block(Rank.UNCHANGED, lambda: text, Part.UNCHANGED, len(units))


def reported_reason(unit: UnitReport) -> str:
    """Return a unit's reason and details as one string."""
    version = f"receipt written by nyl {unit.nyl_version}" if unit.nyl_version else ""
    category = f"{unit.category} failure" if unit.category and not is_denied(unit) else ""
    moved = f"moved from {unit.moved_from}" if unit.moved_from else ""
    hold = unit.stop.hold_reason if unit.stop else ""
    reason = reason_text(replace(unit, changed=_changed(unit))) or _default_reason(unit)
    return "; ".join(part for part in (moved, hold, _own_changes(unit), reason, category, version) if part)


def _default_reason(unit: UnitReport) -> str:
    if unit.stop and unit.stop.text and unit.stop.cause is not Cause.HELD:
        return reworded(unit.stop.text)
    return _DEFAULT_REASONS.get(unit.verdict, "")


def _changed(unit: UnitReport) -> Explanation | None:
    """Drop the values, which may be sensitive. The details show those that the plan does not conceal."""
    changed = unit.changed
    return changed and replace(changed, values=tuple(replace(each, old=None, new=None) for each in changed.values))


def _own_changes(unit: UnitReport) -> str:
    inputs = unit.explanation
    changed = len(inputs.fields) + len(inputs.files) if unit.may_run and inputs and not unit.wait else 0
    return f"{changed} of its own inputs changed" if changed else ""


def folded(summary: str, body: str, *, is_open: bool = False) -> str:
    """Return a collapsible block. `summary` is HTML and `body` is Markdown."""
    return f"<details{' open' if is_open else ''}><summary>{summary}</summary>\n\n{body}\n\n</details>"


def _table(rows: Sequence[SharedUnit], kind: ReportKind) -> str:
    optional = {"Changes": change_summary, "Policies": policy_counts, "Time": _seconds}
    columns = {heading: cell for heading, cell in optional.items() if any(cell(row.unit) for row in rows)}
    differs = not all(row.is_everywhere for row in rows)

    def cells(row: SharedUnit) -> list[str]:
        unit = row.unit
        where = ["all" if row.is_everywhere else code_list(row.reports)] if differs else []
        facts = [cell(unit) for cell in columns.values()]
        return [code(unit.unit), *where, prose(unit.kind), f"**{verdict_words(unit)}**", *facts, _reason(unit)]

    headings = ["Unit", *(["Environments"] if differs else []), "Kind", _VERDICT.get(kind, "Result"), *columns, "Why"]
    return table(headings, map(cells, rows))


def _some_names(units: Sequence[UnitReport]) -> str:
    names = [code(unit.unit) for unit in units[:_MAX_UNCHANGED]]
    more = len(units) - _MAX_UNCHANGED
    return f"{', '.join(names)} and {more} more" if more > 0 else ", ".join(names)


def _names(opening: str, rows: Sequence[SharedUnit], bullet: str, *, with_reasons: bool) -> tuple[str, ...]:
    """Return a short form: one Markdown fragment for each unit."""
    items = [
        f"{start}{row.label}" if row.is_everywhere else f"{start}{code(row.unit.unit)} (in {code_list(row.reports)})"
        for start, row in _grouped(rows, bullet, with_reasons=with_reasons)
    ]
    return (opening + items[0] if opening else items[0].lstrip("\n"), *items[1:])


def _grouped(rows: Sequence[SharedUnit], bullet: str, *, with_reasons: bool) -> Iterator[tuple[str, SharedUnit]]:
    """Yield the units by verdict and reason, each with the text that precedes its name."""
    for verdict, group in groupby(rows, key=lambda row: verdict_words(row.unit)):
        reasons: dict[str, list[SharedUnit]] = {}
        for row in group:
            reasons.setdefault(_because(row.unit) if with_reasons else "", []).append(row)
        for reason, members in reasons.items():
            start = f"{bullet}**{verdict}** ({len(members)}){reason}: "
            yield from ((", " if at else start, row) for at, row in enumerate(members))


def _share_reasons(rows: Iterable[SharedUnit]) -> bool:
    """Return whether there are few enough distinct reasons to group by."""
    group: set[str] = set()
    for row in rows:
        group.add(_because(row.unit))
        if len(group) > _MAX_REASONS:
            return False
    return True


def _because(unit: UnitReport) -> str:
    return "".join(f", {part}" for part in (change_summary(unit), _reason(unit)) if part)


def _reason(unit: UnitReport) -> str:
    return prose(clipped(reported_reason(unit), LONGEST_REASON))


def _seconds(unit: UnitReport) -> str:
    return "" if unit.duration_ms is None else f"{unit.duration_ms / 1000:.1f}\u00a0s"


def existing(blocks: Iterable[Block | None]) -> list[Block]:
    """Filter out None."""
    return [block for block in blocks if block is not None]


offer_released_names(__name__)
