"""Build the status page's list "Needs attention". Each `Item` has a problem and its fix:

    held    dev    database    Held by ci since 2026-05-01    lift the hold with `nyl resume -e dev --unit database`

`attention_items` collects the items from each `section`, which is one environment's part of the report. A unit's
`verdict` is its status, such as `held`. An item's `label` is the word in the first column, and its `tone` is the color.

The page may be published, and a diagnostic can quote tool output, source lines and resolved values. An item therefore
shows the documented meaning and remedy of the diagnostic's code, unless that code is listed as safe.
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
from nyl.core.sentences import Sentence, command, commands_of, parse_command
from nyl.core.structs import replace
from nyl.core.text import counted, enumerated
from nyl.engine.model.causes import STOPPED_ENVIRONMENT_CODES
from nyl.engine.model.results import (
    AttestationReport,
    AttestationStatus,
    EnvironmentReport,
    LeavingEffect,
    Report,
    UnitReport,
    UnitState,
)
from nyl.engine.model.stops import END_EXCLUSION, Cause
from nyl.engine.rules.advice.attestations import driver_retest_commands, retry_command
from nyl.engine.rules.executions.rollback_holds import describe_rollback_hold, rollback_hold_fix
from nyl.engine.rules.rollbacks.cautions import lacks_caution
from nyl.report.facts import SHORT_ID_LENGTH, pending_state, person
from nyl.report.html.tones import Tone, diagnostic_status, tone_of
from nyl.report.notes import Medium, row_notes

_MAX_ITEMS_PER_LABEL = 25
_MAX_NAMES = 5
_UNIT_MESSAGES = {
    Code.UNIT_FAILED: "The last execution failed",
    Code.UNIT_UNCERTAIN: "The outcome of the last execution is unknown",
    Code.UNIT_DRIFTED: "The last verification found drift",
    Code.APPROVAL_MISSING: "The change requires approval",
}
"""These replace the message of a diagnostic about a unit."""
_SAFE_MESSAGES = {
    Code.ATTESTATION_FAILING,
    Code.ATTESTATION_PENDING,
    *STOPPED_ENVIRONMENT_CODES,
    Code.PLAN_UNITS_LEAVING,
    Code.PROMOTION_MISSING,
    Code.RUN_UNIMPORTED,
    Code.SOURCE_UNCOMMITTED,
    Code.TEARDOWN_HAS_DEPENDENTS,
    Code.TEARDOWN_WAITING,
    Code.UNIT_KIND_CHANGE,
}
"""The codes whose own message is shown. `_SAFE_FIXES` has those whose own fix is shown."""
_SAFE_FIXES = {*_UNIT_MESSAGES, *_SAFE_MESSAGES, Code.STATE_MISSING, Code.TEARDOWN_PENDING, Code.UNIT_MOVED}


class Item(Struct, frozen=True):
    """An entry of "Needs attention". Commands in `fix` are in backticks."""

    tone: Tone
    label: str
    environment: str
    unit: str
    message: str
    fix: str
    reason: str = ""
    """The reason that was recorded with a hold or an attestation."""
    reference: str = ""
    """The error code and location."""


_URGENCY = {tone: rank for rank, tone in enumerate(Tone)}


def attention_items(report: Report, sections: Iterable[EnvironmentReport]) -> list[Item]:
    """Return the items, most urgent first, then in the order of `sections`."""
    items = [_safe_item(diagnostic, "") for diagnostic in report.diagnostics]
    for section in sections:
        deployments = [*_promotion_items(section), *_remaining_work_items(section)]
        section_items = [
            *_diagnostic_items(section),
            *_hold_items(report, section),
            *_attestation_and_health_items(section),
            *(_after_freeze(item, section) for item in deployments),
        ]
        items += (_with_caution(item, section) for item in section_items)
    return sorted(dict.fromkeys(items), key=lambda item: _URGENCY[item.tone])


def limited_per_label(items: Iterable[Item]) -> Iterator[Item]:
    """Limit the number of items with the same label in one environment, and count the rest."""
    groups = defaultdict[tuple[Tone, str, str], list[Item]](list)
    for item in items:
        groups[item.tone, item.label, item.environment].append(item)
    for (tone, label, environment), group in groups.items():
        yield from group[:_MAX_ITEMS_PER_LABEL]
        if len(group) > _MAX_ITEMS_PER_LABEL:
            message = f"{len(group) - _MAX_ITEMS_PER_LABEL} more of this kind"
            yield Item(
                tone, label, environment, "", message, Sentence("list all with ", command("status", environment))
            )


def unit_note(unit: UnitReport) -> str:
    """Return the details about a unit that are safe to publish."""
    return row_notes(unit, Medium.STATUS_PAGE)


def is_frozen(section: EnvironmentReport) -> bool:
    """Return whether the environment has a freeze."""
    return any(diagnostic.code is Code.ENVIRONMENT_FROZEN for diagnostic in section.diagnostics)


def _with_caution(item: Item, section: EnvironmentReport) -> Item:
    """If the fix suggests a plain reconcile, prepend any caution, such as "a plain reconcile stops at ..."."""
    if section.caution and lacks_caution(item.fix, section.environment):
        return replace(item, fix=Sentence(section.caution, "; ", item.fix))
    return item


def _after_freeze(item: Item, section: EnvironmentReport) -> Item:
    """If the fix suggests a deployment that a freeze stops, say when to run it."""
    deploys = any(line.name in ("reconcile", "promote") for line in commands_of(item.fix))
    if deploys and is_frozen(section):
        return replace(item, fix=Sentence("after the freeze, ", item.fix))
    return item


def _safe_item(diagnostic: Diagnostic, environment: str) -> Item:
    """Return a diagnostic's item, with the documented texts in place of those that may reveal values."""
    code = diagnostic.code
    unit = diagnostic.unit or ""
    documented = _code_documentation()[code.value]
    names = {"ENV": environment, "UNIT": unit}
    remedy = re.sub(r"\b(ENV|UNIT)\b", lambda match: names[match[0]] or match[0], documented["remedy"])
    documented_fix = Sentence(*_with_commands(remedy), " For the full message, run ", command("status", environment))
    label = diagnostic_status(diagnostic)
    return Item(
        tone_of(label),
        label,
        environment,
        unit,
        diagnostic.message if code in _SAFE_MESSAGES else documented["meaning"],
        diagnostic.fix if code in _SAFE_FIXES else documented_fix,
        reference=f"{code.value} {diagnostic.location or ''}".strip(),
    )


def _with_commands(remedy: str) -> Iterator[object]:
    """Split a documented remedy at its backticks, and parse the code spans that are nyl commands."""
    for index, text in enumerate(remedy.split("`")):
        if index % 2 == 0:
            yield text
        elif text.startswith("nyl "):
            yield parse_command(text)
        else:
            yield f"`{text}`"


@cache
def _code_documentation() -> Mapping[str, Mapping[str, str]]:
    return dict(json.loads(files("nyl.core").joinpath("codes.json").read_bytes()))


def _diagnostic_items(section: EnvironmentReport) -> Iterator[Item]:
    units = {unit.unit: unit for unit in section.units}
    for diagnostic in section.diagnostics:
        item = _safe_item(diagnostic, section.environment)
        unit = units.get(diagnostic.unit or "")
        if unit and diagnostic.code in _UNIT_MESSAGES:
            message = ": ".join(filter(None, (_UNIT_MESSAGES[diagnostic.code], unit_note(unit))))
            yield replace(item, tone=tone_of(unit.verdict), label=unit.verdict, message=message)
        # Skip these two codes, because `_hold_items` and `_attestation_and_health_items` create their items.
        elif diagnostic.code not in (Code.UNIT_HELD, Code.ATTESTATION_FAILED):
            yield item


def _hold_items(report: Report, section: EnvironmentReport) -> Iterator[Item]:
    name = section.environment
    holds = report.activity.holds if report.activity else {}
    for unit in section.units:
        if unit.stop and unit.stop.excluded_by:  # a setting such as Terragrunt's `exclude`
            yield Item(Tone.WARN, "held", name, unit.unit, f"Held by {unit.stop.excluded_by}", END_EXCLUSION)
        elif unit.verdict is UnitState.HELD:
            hold = holds.get((name, unit.unit)) or holds.get((name, unit.moved_from or ""))
            message = f"Held by {person(hold.by)} since {hold.at.iso()[:10]}" if hold else "The unit is held"
            fix = Sentence("lift the hold with ", command("resume", name, unit=unit.unit))
            if rollback := unit.stop and unit.stop.rollback:
                message += f": {describe_rollback_hold(unit.unit, rollback)}"
                fix = Sentence(rollback_hold_fix(name, unit.unit, rollback))
            yield Item(Tone.WARN, "held", name, unit.unit, message, fix, hold.reason if hold else "")


def _attestation_and_health_items(section: EnvironmentReport) -> Iterator[Item]:
    name = section.environment
    yield from _attestation_items(section, "", section.attestations, is_deployed=section.exit is Exit.OK)
    for unit in section.units:
        yield from _attestation_items(section, unit.unit, unit.attestations, is_deployed=unit.receipt == "current")
        if unit.health and tone_of(unit.health) in (Tone.BAD, Tone.WARN):
            fix = Sentence("check it again with ", command("verify", name))
            yield Item(tone_of(unit.health), unit.health, name, unit.unit, "The unit is not healthy", fix)


def _attestation_items(
    section: EnvironmentReport, unit: str, attestations: Iterable[AttestationReport], *, is_deployed: bool
) -> Iterator[Item]:
    """Yield the failed and pending attestations of `unit`, or those of the whole environment if `unit` is ''."""
    environment = section.environment
    # The page may be older than the deployment, so the command attests only the commit that it shows.
    pass_options = f"--result pass --expect-revision {(section.source or '')[:12]}"
    scope = f"-e {environment}" + (f" --unit {unit}" if unit else "")
    for attestation in attestations:
        name = attestation.name
        uses_nyl_attest = attestation.external or not unit  # otherwise, the unit's driver runs the test
        if uses_nyl_attest:
            retest = f"`nyl attest {scope} --name {name} {pass_options}`"
        elif attestation.is_retriable:
            retest = Sentence(retry_command(environment, unit))
        else:
            retest = driver_retest_commands(
                environment, unit, verifiable=attestation.verifiable, needs_approval=attestation.needs_approval
            )
        if attestation.status is AttestationStatus.FAIL:
            fix = Sentence("deploy a fix, or record a new result with ", retest)
            yield Item(Tone.BAD, "fail", environment, unit, f"Attestation {name} failed", fix, attestation.reason)
        elif attestation.status is AttestationStatus.PENDING and is_deployed:
            fix = Sentence("once the check passes, run " if uses_nyl_attest else "run ", retest)
            yield Item(Tone.WAIT, "pending", environment, unit, f"Attestation {name} has no result", fix)


def _promotion_items(section: EnvironmentReport) -> Iterator[Item]:
    name = section.environment
    for promotion in section.promotions:
        for warning in promotion.warnings:
            fix = Sentence("review ", command("get promotions"), " before you deploy")
            yield Item(Tone.WARN, "warning", name, "", warning, fix)
        # Skip a promotion that a reconcile has tried without success. Its failed or waiting units have separate items.
        if promotion.record and not (promotion.record.applied or promotion.record.problem):
            message = f"Promotion {promotion.record.sequence} from {promotion.source_environment} is not applied"
            # `continuation` is a `nyl reconcile` with options such as --source, which keep a rollback in place.
            fix = Sentence("run ", section.continuation or command("reconcile", name))
            yield Item(Tone.WAIT, "promoted", name, "", message, fix)
        if promotion.ready:
            commit = promotion.ready.source_commit[:SHORT_ID_LENGTH]
            message = f"Commit {commit} of {promotion.source_environment} can be promoted"
            yield Item(Tone.WAIT, "promotable", name, "", message, Sentence("run ", promotion.command))


def _remaining_work_items(section: EnvironmentReport) -> Iterator[Item]:
    """Yield one item per status for the units with work left, such as `1 unit to run: web`."""
    name = section.environment
    reconcile_command = section.continuation or command("reconcile", name)
    reconcile = Sentence("review ", command("plan", name), ", then run ", reconcile_command)
    skipped_units = _units_needing_no_item(section)
    without_teardown = {entry.unit for entry in section.leaving if entry.effect is not LeavingEffect.TEARDOWN}
    by_verdict = defaultdict[UnitState, list[str]](list)
    unchecked: list[str] = []
    kept: list[str] = []  # removed units whose resources will remain
    for unit in section.units:
        if unit.unit in skipped_units:
            continue
        # If nyl has not evaluated a unit's inputs, the unit is READY although its receipt still counts as "current".
        if unit.verdict is UnitState.READY and unit.receipt == "current":
            unchecked.append(unit.unit)
        elif unit.verdict is UnitState.PENDING_TEARDOWN and unit.unit in without_teardown:
            kept.append(unit.unit)
        elif isinstance(unit.verdict, UnitState):  # In a plan or a run, a verdict is an action or a result instead.
            by_verdict[unit.verdict].append(unit.unit)

    if unchecked:
        message = f"{counted(len(unchecked), 'deployed unit')} unchecked: {enumerated(unchecked, _MAX_NAMES)}"
        check = Sentence("check for changes with ", command("plan", name))
        yield Item(Tone.WAIT, "unchecked", name, "", message, check)
    if kept:
        message = f"{counted(len(kept), 'unit')} to remove without a teardown: {enumerated(kept, _MAX_NAMES)}"
        yield Item(tone_of(UnitState.PENDING_TEARDOWN), UnitState.PENDING_TEARDOWN, name, "", message, reconcile)
    for verdict, description, fix in (
        (UnitState.READY, "to run", reconcile),
        (UnitState.PENDING_TEARDOWN, "to tear down", reconcile),
        (UnitState.TEARING_DOWN, "being torn down", reconcile),
        (UnitState.BLOCKED, "blocked", Sentence("see the causes with ", command("status", name))),
    ):
        if units := by_verdict[verdict]:
            message = f"{counted(len(units), 'unit')} {description}: {enumerated(units, _MAX_NAMES)}"
            label = pending_state(section.units) if verdict is UnitState.READY else verdict  # such as "outdated"
            yield Item(tone_of(verdict), label, name, "", message, fix)


def _units_needing_no_item(section: EnvironmentReport) -> set[str | None]:
    with_diagnostic = {diagnostic.unit for diagnostic in section.diagnostics}
    waiting_for_producers = {unit.unit for unit in section.units if unit.wait is not None}
    # The removed units that wait for --allow-teardown share one warning.
    in_shared_warning = {unit.unit for unit in section.units if unit.cause is Cause.TEARDOWN_NOT_ALLOWED}
    return with_diagnostic | waiting_for_producers | in_shared_warning
