"""The alerts that list destructions and failed policies, so that they stay visible when the details are cut."""

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import partial

from nyl._moved import offer_released_names
from nyl.core.text import counted, enumerated
from nyl.engine.model.results import Action, EnvironmentReport, UnitReport
from nyl.engine.rules.permissions import guarded
from nyl.engine.rules.reviewed_plan import ShownUnit
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.escape import clipped, code, plain_lines, prose
from nyl.report.markdown.grouping import SharedUnit, code_list, group_environments, policy_key, shared_units
from nyl.report.markdown.outcomes import Outcome, provisional_label
from nyl.report.markdown.plan_record import Displayed
from nyl.report.reasons import is_denied, policy_sentences
from nyl.units.outcomes import ResourceAction, ResourceChange

_SIGN = re.compile("be (?:destroyed|deleted|removed|replaced)")
_ALARM = re.compile(r"\b(?:will|would|must) be (?:destroyed|deleted|removed|replaced)\b")
_MORE = re.compile(r", \*\*and \d+ more\*\*$")
_SUBJECT_END = re.compile(" (?:will|must) |$")
_LONGEST = 200
_MAX_PENDING = 10
_SHORT_FORM = 3
"""Destructions per unit in a shortened report, so that one large plan cannot hide the others."""


def alarms_block(outcomes: Sequence[Outcome], *, qualified: bool) -> Block | None:
    """Return one alert for all planned and provisional destructions, if any. `qualified` names the environments."""
    units: list[tuple[str, SharedUnit]] = []
    short_forms: list[str] = []
    total = provisional = omitted = at_least = 0
    for group in group_environments(outcomes):
        for shared in shared_units(group, lambda outcome: (*outcome.changed, *outcome.leaving), _alarm_key):
            if lines := _destructions(shared.unit):
                bullet = f"\n> - {_name(shared, qualified)}{provisional_label(shared.unit)}: "
                more = len(lines[_SHORT_FORM:])
                times = len(shared.reports)
                units.append((bullet, shared))
                short_forms.append(_bullets(bullet, lines[:_SHORT_FORM]) + (f", **and {more} more**" if more else ""))
                total += len(lines) * times
                provisional += len(lines) * times if shared.unit.preview else 0
                omitted += more * times
                at_least += len(bullet) * len(lines)
    if not units:
        return None
    note = f" ({provisional} provisional)" if provisional else ""
    opening = f"> [!CAUTION]\n> **{counted(total, 'planned destruction')}**{note}\n>"
    return Block(
        Rank.ALARMS,
        lambda: opening + "".join(_bullets(bullet, _destructions(shared.unit)) for bullet, shared in units),
        Part.ALARMS,
        omitted,
        lambda: (opening, *short_forms),
        Part.DESTRUCTIVE_UNITS,
        at_least=at_least,
        displays=partial(_displayed, units),
    )


def destroyed_block(sections: Sequence[EnvironmentReport], *, qualified: bool) -> Block | None:
    """Return one alert for the resources that a run deleted or replaced, if any. `qualified` names the environments."""
    full: list[str] = []
    short_forms: list[str] = []
    omitted = 0
    for section in sections:
        for unit in (unit for unit in section.units if unit.destroyed):
            name = code(f"{section.environment}/{unit.unit}" if qualified else unit.unit)
            bullets = [f"\n> - {name}: {_completed(change)}" for change in unit.destroyed]
            more = len(bullets[_SHORT_FORM:])
            full += bullets
            short_forms.append("".join(bullets[:_SHORT_FORM]) + (f", **and {more} more**" if more else ""))
            omitted += more
    if not full:
        return None
    opening = f"> [!CAUTION]\n> **{counted(len(full), 'resource')} deleted or replaced**\n>"
    return Block(
        Rank.ALARMS,
        lambda: opening + "".join(full),
        Part.DESTROYED,
        omitted,
        lambda: (opening + short_forms[0], *short_forms[1:]),
        Part.DESTRUCTIVE_UNITS,
    )


def policy_block(outcomes: Sequence[Outcome], *, qualified: bool) -> Block | None:
    """Return one alert for the policies that did not pass, if any. The units' details have their output."""
    units = shared_units(outcomes, lambda outcome: (*outcome.changed, *outcome.leaving), policy_key)
    bullets = [
        f"\n> - {_name(shared, qualified)}: {prose(sentence)}"
        for shared in sorted(units, key=lambda shared: not is_denied(shared.unit))
        for sentence, each in policy_sentences(shared.unit)
        if each.result != "pass"
    ]
    if not bullets:
        return None
    level = "CAUTION" if any(is_denied(shared.unit) for shared in units) else "WARNING"
    items = (f"> [!{level}]\n> **Policies that did not pass**\n>{bullets[0]}", *bullets[1:])
    return Block(Rank.ALARMS, lambda: "".join(items), Part.POLICIES, 0, lambda: items, Part.POLICIES)


def pending_block(outcomes: Sequence[Outcome], base: str, *, qualified: bool, deploys: bool) -> Block | None:
    """Return an alert that names the teardowns and destructions that are pending on the branch `base`, if any."""
    found: dict[str, list[str]] = {}
    for outcome in outcomes:
        for unit in (*outcome.leaving, *outcome.changed):
            if unit.verdict is Action.TEARDOWN or _destructions(unit):
                name = code(f"{outcome.section.environment}/{unit.unit}" if qualified else unit.unit)
                what = "Teardown of" if unit.verdict is Action.TEARDOWN else "Destructions in"
                found.setdefault(what, []).append(name)
    bullets = "".join(f"\n> - {what} {enumerated(names, _MAX_PENDING)}" for what, names in found.items())
    effect = ", and included in the run after the merge" if deploys else ""
    text = f"> [!CAUTION]\n> **Already pending on {base}**{effect}\n>{bullets}"
    return Block.title(Rank.LEAVING, text, Part.WARNINGS) if found else None


def named_in(lines: Iterable[str], unit: UnitReport) -> ShownUnit:
    """Return the unit's destructive changes that have a line, such as `disk.main must be replaced`."""
    subjects = {line[: end.start()] for line in lines for end in _SUBJECT_END.finditer(line)}
    return ShownUnit(resources=tuple(each for each in ShownUnit.of(unit).resources if _is_named(each, subjects)))


def _completed(change: ResourceChange) -> str:
    verb = "replaced" if change.action is ResourceAction.REPLACE else "deleted"
    return f"{code(clipped(change.address, _LONGEST))} was {verb}"


def _is_named(change: ResourceChange, subjects: set[str]) -> bool:
    return change.address in subjects or str(change) in subjects


def _alarm_key(unit: UnitReport) -> tuple[bool, tuple[str, ...]]:
    return unit.preview is None, tuple(_destructions(unit))


def _name(shared: SharedUnit, qualified: bool) -> str:
    if len(shared.reports) > 1:
        return f"{code(shared.unit.unit)} in {code_list(shared.reports)}"
    return code(f"{next(iter(shared.reports))}/{shared.unit.unit}" if qualified else shared.unit.unit)


def _destructions(unit: UnitReport) -> Sequence[str]:
    """Use the driver's structured plan, or else search its text for phrases such as `must be replaced`."""
    if unit.destructions is not None:
        invoked = (change for change in unit.resources or () if change.action is ResourceAction.INVOKE)
        return [*unit.destructions, *(f"{change.address} will be invoked" for change in invoked)]
    if unit.resources is not None:
        return [str(change) for change in guarded(unit.resources)]
    plan = str(unit.changes or "")
    if _SIGN.search(plan):
        return [line.strip() for line in plain_lines(plan) if " be " in line and _ALARM.search(line)]
    return ()


def _bullets(bullet: str, lines: Sequence[str]) -> str:
    return "".join(bullet + prose(clipped(line, _LONGEST)) for line in lines)


def _displayed(units: Sequence[tuple[str, SharedUnit]], text: str) -> Iterator[Displayed]:
    """Yield the resources whose line is in the alert, which may be shortened."""
    bullets = {f"\n{_MORE.sub('', line)}" for line in text.split("\n")}
    for bullet, shared in units:
        lines = _destructions(shared.unit)
        visible = [line for line in lines if _bullets(bullet, [line]) in bullets]
        for environment, unit in shared.reports.items():
            yield environment, unit.unit, named_in(visible, unit) if len(visible) < len(lines) else ShownUnit.of(unit)


offer_released_names(__name__)
