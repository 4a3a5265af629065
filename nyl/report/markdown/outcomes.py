"""Classify units as leaving, changed or unchanged, and summarize their planned changes.

A unit's `verdict` depends on the command: an `Action` in a plan, a `Result` in a run, a `UnitState` in `nyl status`, or
a `Finding` in `nyl verify`. Its *category* is the verdict, except in the special cases that `_category` lists. A unit
with a `forecast` waits for a producer, and its plan is provisional.

`Outcome` classifies one environment's units, and the functions describe them:

    headline          3 to execute, 1 awaiting approval
    verdict_words     await approval
    change_summary    2 to add, 1 to change
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import cached_property

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Clauses
from nyl.core.text import counted, enumerated
from nyl.engine.model.results import Action, EnvironmentReport, Finding, LeavingEffect, Result, UnitReport, UnitState
from nyl.engine.model.stops import Cause
from nyl.report.facts import result_word
from nyl.report.findings import is_denied
from nyl.report.markdown.escape import code
from nyl.report.reasons import reworded, runs_after_producers, stays_current
from nyl.units.outcomes import ResourceAction, ResourceChange

_LEAVING = "leaving"
_DENIED = "denied"
_MOVED = "moved"
_SUPERSEDED = "left to a newer commit"
_RUNS_LATER = "run later"
_MAY_RUN = "may run"
_NOT_EXPECTED_TO_RUN = "not expected to run"
_COUNT_LABELS = {
    Result.UNCERTAIN: "uncertain",
    Result.FAILED: "failed",
    _DENIED: "denied",
    Finding.ERROR: "not verified",
    Action.EXECUTE: "to execute",
    Result.EXECUTED: "executed",
    Result.RECOVERED: "recovered",
    Result.IMPORTED: "imported",
    _MOVED: "moved",
    UnitState.READY: "ready",
    UnitState.RUNNING: "running",
    Action.AWAIT_APPROVAL: "awaiting approval",
    Result.AWAITING_APPROVAL: "awaiting approval",
    _SUPERSEDED: _SUPERSEDED,
    _LEAVING: "leaving",
    Action.TEARDOWN: "to tear down",
    Action.RELEASE: "to drop from state",
    Action.RETAIN: "to retain",
    Result.PENDING_TEARDOWN: "pending teardown",
    Result.TEARING_DOWN: "tearing down",
    Result.REMOVED: "removed",
    Result.RELEASED: result_word(Result.RELEASED),
    Result.RETAINED: "retained",
    Result.DRIFTED: "drifted",
    _RUNS_LATER: "to run later",
    _MAY_RUN: "may run",
    _NOT_EXPECTED_TO_RUN: "not expected to run",
    Result.BLOCKED: "blocked",
    Result.HELD: "held",
    Finding.UNVERIFIED: "unverified",
    Result.CURRENT: "current",
    Action.NONE: "unchanged",
    Finding.CLEAN: "clean",
}
"""The words after each category's count, in headline order, which is the most severe first.

The enums are strings, so the entry for `Result.BLOCKED` also serves `Action.BLOCKED` and `UnitState.BLOCKED`.
"""
_UNIT_WORDS: dict[str, str] = {
    Action.TEARDOWN: "tear down",
    Action.RELEASE: "drop from state (resources are kept)",
    Result.RELEASED: result_word(Result.RELEASED),
    Action.RETAIN: "retain (as a tombstone)",
}
"""The words for a single unit, where they differ from the verdict's value."""
_ORDER = {verdict: place for place, verdict in enumerate(_COUNT_LABELS)}
_UNCHANGED = frozenset({Action.NONE, Result.CURRENT, Result.RETAINED, Finding.CLEAN, Finding.UNVERIFIED})
RUNNING = frozenset(
    {Action.EXECUTE, Result.EXECUTED, Result.RECOVERED, Result.IMPORTED, UnitState.READY, UnitState.RUNNING}
)
"""The verdicts of units that will run, are running or have run without a problem. A long report can fold them."""
_DELETIONS = frozenset({Action.TEARDOWN, Action.RETAIN, Action.RELEASE, Result.PENDING_TEARDOWN, Result.TEARING_DOWN})
_EFFECTS = {
    LeavingEffect.TEARDOWN: Action.TEARDOWN,
    LeavingEffect.RETAIN: Action.RETAIN,
    LeavingEffect.RELEASE: Action.RELEASE,
}
_MAX_ASSUMED_INPUTS = 2
_POLICY_LABELS = {"fail": "**{} failed**", "skipped": "**{} skipped**", "waived": "{} waived", "pass": "{} passed"}
_RESOURCE_LABELS = {
    ResourceAction.CREATE: "{} to add",
    ResourceAction.UPDATE: "{} to change",
    ResourceAction.REPLACE: "**{} to replace**",
    ResourceAction.DELETE: "**{} to destroy**",
    ResourceAction.IMPORT: "{} to import",
    ResourceAction.MOVE: "{} to move",
    ResourceAction.FORGET: "{} to forget",
    ResourceAction.INVOKE: "**{} to invoke**",
}


class Outcome(Struct, frozen=True, dict=True):
    """An environment's units, grouped by outcome."""

    section: EnvironmentReport

    @cached_property
    def leaving(self) -> tuple[UnitReport, ...]:
        """Units that leave the environment or are deleted, most severe first."""
        units = [unit for unit in self.section.units if self._leaves(unit)]
        # A report that is limited to some units has no row for the others, but must still show that they leave.
        reported = {unit.unit for unit in self.section.units}
        for entry in self.section.leaving:
            if entry.unit not in reported:
                units.append(UnitReport(entry.unit, "", _EFFECTS[entry.effect], reason=Clauses(entry.why.phrase)))
        return _sorted(units)

    @cached_property
    def changed(self) -> tuple[UnitReport, ...]:
        """Other units that change or wait, most severe first."""
        return _sorted(unit for unit in self._staying if _category(unit) not in _UNCHANGED)

    @property
    def leaving_then_changed(self) -> tuple[UnitReport, ...]:
        """The leaving units, followed by the changed ones."""
        return (*self.leaving, *self.changed)

    @cached_property
    def unchanged(self) -> tuple[UnitReport, ...]:
        """Units that stay and have no work, including those that a drift check skipped."""
        return _sorted(unit for unit in self._staying if _category(unit) in _UNCHANGED)

    @property
    def errors(self) -> tuple[Diagnostic, ...]:
        """The environment's errors."""
        return tuple(diagnostic for diagnostic in self.section.diagnostics if diagnostic.severity is Severity.ERROR)

    @property
    def is_quiet(self) -> bool:
        """Whether there are no changes or diagnostics."""
        return not (self.leaving or self.changed or self.section.diagnostics)

    @property
    def lacks_units(self) -> bool:
        """Whether the environment has no enabled units."""
        # --unit limits `section.units`, but the dependency graph always has all units.
        graph = self.section.graph
        return graph is not None and not graph.nodes

    @property
    def is_unchecked(self) -> bool:
        """Whether a drift check skipped all of the environment's units."""
        return {unit.verdict for unit in self.section.units} == {Finding.UNVERIFIED}

    def leaving_words(self, unit: UnitReport) -> str:
        """Return the words after a leaving unit's count in the headline.

        A plan says `2 leaving` for units that leave the environment, whether it tears them down or retains them. A run
        reports the result, such as `2 removed`.
        """
        if is_denied(unit):
            return _COUNT_LABELS[_DENIED]
        if isinstance(unit.verdict, Action) and unit.unit in self._leaving_names:
            return _COUNT_LABELS[_LEAVING]
        return _COUNT_LABELS[unit.verdict]

    @property
    def _staying(self) -> list[UnitReport]:
        return [unit for unit in self.section.units if not self._leaves(unit)]

    def _leaves(self, unit: UnitReport) -> bool:
        return unit.unit in self._leaving_names or unit.verdict in _DELETIONS

    @cached_property
    def _leaving_names(self) -> frozenset[str]:
        return frozenset(entry.unit for entry in self.section.leaving)


def units_of(outcomes: Iterable[Outcome]) -> list[UnitReport]:
    """Return the units of all these environments."""
    return [unit for outcome in outcomes for unit in outcome.section.units]


def headline(outcomes: Sequence[Outcome], errors: int) -> str:
    """Summarize an operation, such as `3 to execute, 1 awaiting approval, 1 leaving`."""
    labels: list[str] = []
    for outcome in outcomes:
        labels += map(outcome.leaving_words, outcome.leaving)
        labels += map(_count_label, outcome.changed)
    parts = _counted_labels(labels)
    if errors:
        parts.insert(0, counted(errors, "error"))
    text = ", ".join(parts) or _headline_without_changes(outcomes)
    unplanned = sum(unit.plan_error is not None for unit in units_of(outcomes))
    if unplanned:
        text += f" ({unplanned} not planned)"
    return text


def counts(units: Iterable[UnitReport]) -> str:
    """Count units by verdict, such as `3 to execute, 1 blocked`."""
    return ", ".join(_counted_labels(map(_count_label, units)))


def unchanged_counts(units: Iterable[UnitReport]) -> Counter[str]:
    """Count the units without changes as `unchanged`, or as `unchecked` if a drift check skipped them."""
    return Counter("unchecked" if unit.verdict is Finding.UNVERIFIED else "unchanged" for unit in units)


def verdict_words(unit: UnitReport) -> str:
    """Return the words for one unit's verdict, such as `await approval`."""
    if unit.verdict is Action.TEARDOWN and is_denied(unit):
        return "teardown denied"
    return _UNIT_WORDS.get(unit.verdict) or _category(unit).replace("-", " ")


def change_summary(unit: UnitReport) -> str:
    """Return Markdown such as `2 to add, 1 to change`, or '' if the unit has no plan."""
    if unit.plan_error is not None:
        return "**not planned**"
    if unit.resources:
        return _resource_counts(unit.resources) + provisional_label(unit)
    # `forecast.stop` is the reason that a waiting unit will probably not proceed, even after its producers have run.
    is_expected_to_stop = unit.forecast is not None and unit.forecast.stop is not None
    stops_before_plan = stays_current(unit) and is_expected_to_stop
    if unit.changes is None or stops_before_plan:
        return ""
    return _summary_without_resource_actions(unit) + provisional_label(unit)


def _summary_without_resource_actions(unit: UnitReport) -> str:
    """Describe a plan that has no resource actions, either because there are none or because it is only text."""
    lists_resources = unit.resources is not None
    has_text = bool(str(unit.changes).strip())
    assumed = list(map(reworded, unit.forecast.assumed)) if unit.forecast else []
    # For the `assumed` inputs, the plan used the producers' previous outputs. "No changes" would therefore mislead.
    if assumed and (lists_resources or not has_text):
        return f"may change with {enumerated(map(code, assumed), _MAX_ASSUMED_INPUTS)}"
    if not has_text:
        return "no changes"
    return "no resource changes" if lists_resources else "see plan"


def policy_counts(unit: UnitReport) -> str:
    """Return Markdown such as `**1 failed**, 2 passed`, or '' if no policy checked the unit."""
    totals = Counter[str](each.result for each in unit.policies)
    return ", ".join(label.format(totals[result]) for result, label in _POLICY_LABELS.items() if totals[result])


def provisional_label(unit: UnitReport) -> str:
    """Return the suffix that marks the results of a provisional plan."""
    return " (provisional)" if unit.forecast else ""


def resource_totals(units: Sequence[UnitReport]) -> list[str]:
    """Return a sentence each for the planned and the provisional resource actions, if any."""
    planned: list[ResourceChange] = []
    provisional: list[ResourceChange] = []
    for unit in units:
        changes = provisional if unit.forecast else planned
        changes.extend(unit.resources or ())
    sentences = []
    if totals := _resource_counts(planned):
        sentences.append(f"Resources: {totals}.")
    if totals := _resource_counts(provisional):
        sentences.append(f"Provisional: {totals}.")
    return sentences


def _category(unit: UnitReport) -> str:
    """Return the unit's verdict, or a more specific category if one applies."""
    if is_denied(unit):  # by a policy
        return _DENIED
    if unit.cause is Cause.NEWER_COMMIT:  # it would destroy something that a newer commit may still need
        return _SUPERSEDED
    if unit.may_run:  # it is blocked, but only by producers that the same reconcile runs
        if stays_current(unit):
            return _NOT_EXPECTED_TO_RUN
        return _RUNS_LATER if runs_after_producers(unit) else _MAY_RUN
    if unit.moved_from and unit.verdict in _UNCHANGED:
        return _MOVED
    return unit.verdict


def _count_label(unit: UnitReport) -> str:
    return _COUNT_LABELS[_category(unit)]


def _counted_labels(labels: Iterable[str]) -> list[str]:
    totals = Counter(labels)
    in_headline_order = dict.fromkeys(_COUNT_LABELS.values())
    return [f"{totals[label]} {label}" for label in in_headline_order if totals[label]]


def _headline_without_changes(outcomes: Sequence[Outcome]) -> str:
    if outcomes and all(outcome.lacks_units for outcome in outcomes):
        return "no enabled units"
    units = [unit for outcome in outcomes for unit in outcome.unchanged]
    # A status or a verification never changes anything, so its headline counts what it found.
    is_plan_or_run = any(isinstance(unit.verdict, Action | Result) for unit in units)
    if is_plan_or_run or not units:
        return "no changes"
    return counts(units)


def _resource_counts(changes: Sequence[ResourceChange]) -> str:
    totals = Counter(change.action for change in changes if not change.is_kept)
    counts = [label.format(totals[action]) for action, label in _RESOURCE_LABELS.items() if totals[action]]
    if kept := sum(change.is_kept for change in changes):  # Argo CD is set to keep these objects
        counts.append(f"{kept} to keep")
    return ", ".join(counts)


def _sorted(units: Iterable[UnitReport]) -> tuple[UnitReport, ...]:
    return tuple(sorted(units, key=_sort_key))


def _sort_key(unit: UnitReport) -> int:
    """Return the unit's place in headline order. Only waiting units and those with policies sort by category."""
    sorts_by_category = unit.may_run or unit.policies
    return _ORDER[_category(unit) if sorts_by_category else unit.verdict]


def changed_then_leaving(outcome: Outcome) -> tuple[UnitReport, ...]:
    """Return the changed units, and then the leaving ones."""
    return (*outcome.changed, *outcome.leaving)
