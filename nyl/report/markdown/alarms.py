"""Keep planned destructions visible when plans are collapsed or omitted."""

import re
from collections.abc import Sequence

from nyl.core.wording import counted
from nyl.engine.model.results import UnitReport
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.escape import clipped, code, plain_lines, prose
from nyl.report.markdown.outcomes import Outcome
from nyl.report.markdown.resources import provisional_label

_SIGN = re.compile("be (?:destroyed|deleted|removed|replaced)")
_ALARM = re.compile(r"\b(?:will|would|must) be (?:destroyed|deleted|removed|replaced)\b")
_LONGEST = 200
_SHORT_FORM = 3
"""Destructions per unit in a shortened report, so that one large plan cannot hide the others."""


def alarm_block(outcome: Outcome, *others: Outcome) -> Block | None:
    """Return one alert for the planned and provisional destructions of all given environments, if any."""
    units: list[tuple[str, UnitReport]] = []
    short_forms: list[str] = []
    total = provisional = omitted = at_least = 0
    for environment in (outcome, *others):
        for unit in (*environment.changed, *environment.leaving):
            if lines := _destructions(unit):
                name = code(f"{environment.section.environment}/{unit.unit}" if others else unit.unit)
                bullet = f"\n> - {name}{provisional_label(unit)}: "
                more = len(lines[_SHORT_FORM:])
                units.append((bullet, unit))
                short_forms.append(_bullets(bullet, lines[:_SHORT_FORM]) + (f", **and {more} more**" if more else ""))
                total += len(lines)
                provisional += len(lines) if unit.preview else 0
                omitted += more
                at_least += len(bullet) * len(lines)
    if not units:
        return None
    note = f" ({provisional} provisional)" if provisional else ""
    opening = f"> [!CAUTION]\n> **{counted(total, 'planned destruction')}**{note}\n>"
    return Block(
        Rank.ALARMS,
        lambda: opening + "".join(_bullets(bullet, _destructions(unit)) for bullet, unit in units),
        Part.ALARMS,
        omitted,
        lambda: (opening, *short_forms),
        Part.DESTRUCTIVE_UNITS,
        at_least=at_least,
    )


def _bullets(bullet: str, lines: Sequence[str]) -> str:
    return "".join(bullet + prose(clipped(line, _LONGEST)) for line in lines)


def _destructions(unit: UnitReport) -> Sequence[str]:
    """Use the driver's structured plan, or else search its text for phrases such as `must be replaced`."""
    if unit.destructions is not None:
        return unit.destructions
    if unit.resources is not None:
        return [str(change) for change in unit.resources if change.is_destructive]
    plan = str(unit.changes or "")
    if _SIGN.search(plan):
        return [line.strip() for line in plain_lines(plan) if " be " in line and _ALARM.search(line)]
    return ()
