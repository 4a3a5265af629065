"""List the problems and pending work of a status report, each with its fix.

Diagnostics can quote tool output, source lines and resolved values. Unless a code is listed here as safe, the page
shows its documented meaning and remedy instead.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from importlib.resources import files

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.core.wording import counted, enumerated
from nyl.engine.model.results import AttestationReport, AttestationStatus, EnvironmentReport, Report, UnitState
from nyl.engine.rules.attestations import driver_retest_commands
from nyl.report.html.statuses import URGENCY, Tone, diagnostic_status, tone_of, unit_note

_MAX_SIMILAR = 25
_MAX_NAMES = 5
_UNIT_MESSAGES = {
    Code.UNIT_FAILED: "The last execution failed",
    Code.UNIT_UNCERTAIN: "The outcome of the last execution is unknown",
    Code.UNIT_DRIFTED: "The last verification found drift",
    Code.APPROVAL_MISSING: "The change requires approval",
}
_SAFE_MESSAGES = {
    Code.ATTESTATION_FAILING,
    Code.ATTESTATION_PENDING,
    Code.PLAN_UNITS_LEAVING,
    Code.PROMOTION_MISSING,
    Code.RUN_UNIMPORTED,
    Code.SOURCE_UNCOMMITTED,
    Code.TEARDOWN_HAS_DEPENDENTS,
    Code.TEARDOWN_WAITING,
    Code.UNIT_KIND_CHANGE,
}
_SAFE_FIXES = {*_UNIT_MESSAGES, *_SAFE_MESSAGES, Code.STATE_MISSING, Code.TEARDOWN_PENDING, Code.UNIT_MOVED}


class Item(Struct, frozen=True):
    """An entry of the list. Commands in `fix` are in backticks. `reason` is a person's text."""

    tone: Tone
    label: str
    environment: str
    unit: str
    message: str
    fix: str
    reason: str = ""
    reference: str = ""
    """The error code and location."""


def attention_items(report: Report, sections: Iterable[EnvironmentReport]) -> list[Item]:
    """Return the items, most urgent first, then in the order of `sections`."""
    items = [_diagnostic_item(diagnostic, "") for diagnostic in report.diagnostics]
    for section in sections:
        items += [*_diagnostics(section), *_holds(report, section), *_checks(section), *_promotions(section)]
        items += _remaining_work(section)
    return sorted(dict.fromkeys(items), key=lambda item: URGENCY[item.tone])


def shorten(items: Iterable[Item]) -> Iterator[Item]:
    """Limit the number of items with the same label in one environment, and count the rest."""
    groups = defaultdict[tuple[Tone, str, str], list[Item]](list)
    for item in items:
        groups[item.tone, item.label, item.environment].append(item)
    for (tone, label, environment), group in groups.items():
        yield from group[:_MAX_SIMILAR]
        if len(group) > _MAX_SIMILAR:
            message = f"{len(group) - _MAX_SIMILAR} more of this kind"
            yield Item(tone, label, environment, "", message, f"list all with {_status_command(environment)}")


def _status_command(environment: str) -> str:
    return f"`nyl status -e {environment}`" if environment else "`nyl status`"


@cache
def _catalog() -> Mapping[str, Mapping[str, str]]:
    return dict(json.loads(files("nyl.core").joinpath("codes.json").read_bytes()))


def _diagnostic_item(diagnostic: Diagnostic, environment: str) -> Item:
    code, unit = diagnostic.code, diagnostic.unit or ""
    documented, names = _catalog()[code.value], {"ENV": environment, "UNIT": unit}
    remedy = re.sub(r"\b(ENV|UNIT)\b", lambda match: names[match[0]] or match[0], documented["remedy"])
    status = diagnostic_status(diagnostic)
    return Item(
        tone_of(status),
        status,
        environment,
        unit,
        diagnostic.message if code in _SAFE_MESSAGES else documented["meaning"],
        diagnostic.fix if code in _SAFE_FIXES else f"{remedy} For the full message, run {_status_command(environment)}",
        reference=f"{code.value} {diagnostic.location or ''}".strip(),
    )


def _diagnostics(section: EnvironmentReport) -> Iterator[Item]:
    units = {unit.unit: unit for unit in section.units}
    for diagnostic in section.diagnostics:
        item, unit = _diagnostic_item(diagnostic, section.environment), units.get(diagnostic.unit or "")
        if unit and diagnostic.code in _UNIT_MESSAGES:
            message = ": ".join(filter(None, (_UNIT_MESSAGES[diagnostic.code], unit_note(unit))))
            yield replace(item, tone=tone_of(unit.verdict), label=unit.verdict, message=message)
        elif diagnostic.code not in (Code.UNIT_HELD, Code.ATTESTATION_FAILED):  # `_holds` and `_checks` list these
            yield item


def _holds(report: Report, section: EnvironmentReport) -> Iterator[Item]:
    name, holds = section.environment, report.activity.holds if report.activity else {}
    for unit in section.units:
        if unit.verdict is UnitState.HELD:
            hold = holds.get((name, unit.unit)) or holds.get((name, unit.moved_from or ""))
            message = f"Held by {person(hold.by)} since {hold.at.iso()[:10]}" if hold else "The unit is held"
            fix = f"lift the hold with `nyl resume -e {name} --unit {unit.unit}`"
            yield Item(Tone.WARN, "held", name, unit.unit, message, fix, hold.reason if hold else "")


def person(identity: str) -> str:
    """Remove the email address from `Name <email>`."""
    return re.sub(r" <[^<>\s@]*@[^<>\s]*>", "", identity)


def _checks(section: EnvironmentReport) -> Iterator[Item]:
    name = section.environment
    yield from _attestations(section, "", section.attestations, is_deployed=section.exit is Exit.OK)
    for unit in section.units:
        yield from _attestations(section, unit.unit, unit.attestations, is_deployed=unit.receipt == "current")
        if unit.health and tone_of(unit.health) in (Tone.BAD, Tone.WARN):
            fix = f"check it again with `nyl verify -e {name}`"
            yield Item(tone_of(unit.health), unit.health, name, unit.unit, "The unit is not healthy", fix)


def _attestations(
    section: EnvironmentReport, unit: str, attestations: Iterable[AttestationReport], *, is_deployed: bool
) -> Iterator[Item]:
    environment = section.environment
    # The page may be older than the deployment, so the command attests only the commit that it shows.
    result = f"--result pass --expect-revision {(section.source or '')[:12]}"
    scope = f"-e {environment}" + (f" --unit {unit}" if unit else "")
    for attestation in attestations:
        name, external = attestation.name, attestation.external or not unit
        command = (
            f"`nyl attest {scope} --name {name} {result}`" if external else driver_retest_commands(environment, unit)
        )
        if attestation.status is AttestationStatus.FAIL:
            fix = f"deploy a fix, or record a new result with {command}"
            yield Item(Tone.BAD, "fail", environment, unit, f"Attestation {name} failed", fix, attestation.reason)
        elif attestation.status is AttestationStatus.PENDING and is_deployed:
            fix = f"once the check passes, run {command}" if external else f"run {command}"
            yield Item(Tone.WAIT, "pending", environment, unit, f"Attestation {name} has no result", fix)


def _promotions(section: EnvironmentReport) -> Iterator[Item]:
    name = section.environment
    for promotion in section.promotions:
        for warning in promotion.warnings:
            yield Item(Tone.WARN, "warning", name, "", warning, "review `nyl get promotions` before you deploy")
        if promotion.record and not promotion.record.applied:
            message = f"Promotion {promotion.record.sequence} from {promotion.source_environment} is not applied"
            yield Item(Tone.WAIT, "promoted", name, "", message, f"run `nyl reconcile -e {name}`")
        if promotion.ready:
            message = f"Commit {promotion.ready.source_commit[:8]} of {promotion.source_environment} can be promoted"
            yield Item(Tone.WAIT, "promotable", name, "", message, f"run `{promotion.command}`")


def _remaining_work(section: EnvironmentReport) -> Iterator[Item]:
    """Summarize the waiting units that no diagnostic explains."""
    name, explained = section.environment, {diagnostic.unit for diagnostic in section.diagnostics}
    reconcile = f"review `nyl plan -e {name}`, then run `nyl reconcile -e {name}`"
    ready = (unit for unit in section.units if unit.verdict is UnitState.READY and unit.unit not in explained)
    if unevaluated := [unit.unit for unit in ready if unit.receipt == "current"]:
        explained.update(unevaluated)
        message = f"{counted(len(unevaluated), 'deployed unit')} not evaluated: {enumerated(unevaluated, _MAX_NAMES)}"
        yield Item(Tone.WAIT, "not evaluated", name, "", message, f"check for changes with `nyl plan -e {name}`")
    for state, description, fix in (
        (UnitState.READY, "ready to run", reconcile),
        (UnitState.PENDING_TEARDOWN, "to tear down", reconcile),
        (UnitState.TEARING_DOWN, "being torn down", reconcile),
        (UnitState.BLOCKED, "blocked", f"see the causes with {_status_command(name)}"),
    ):
        if units := [unit.unit for unit in section.units if unit.verdict is state and unit.unit not in explained]:
            message = f"{counted(len(units), 'unit')} {description}: {enumerated(units, _MAX_NAMES)}"
            yield Item(tone_of(state), state, name, "", message, fix)
