"""Record the destructive changes that a plan comment shows, because merging the pull request approves only those.

The *shown record* is the first of two hidden lines at the end of the comment:

    <!-- nyl:shown v1 BASE64 -->    the shown record
    <!-- nyl:plan v1 BASE64 -->     the *plan summary*, which only informs reviewers

1. `shown_line` writes the shown record from the parts of the plan that fit into the comment.
2. `with_first_shown` adds the time at which each change first appeared.
3. After the merge, nyl's GitHub Action reads the record with `read_shown`, and passes it to `nyl reconcile --shown`.

Suppose that a person enables auto-merge, and a later push adds the deletion of a database. The merge must not approve
that unseen deletion, and the time from step 2 shows that the deletion came later. The time of the comment itself is
not enough, because every push edits the comment.

Or suppose that the deletion of a bucket from an earlier merge still waits. The base branch plans that deletion too, so
it is *pending*. The record lists it apart from the pull request's *own* changes, and the merge does not approve it.
"""

import re
from collections.abc import Iterable, Mapping

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, PendingDestructions, Report, UnitReport
from nyl.engine.rules.plans.comment_approvals import Change, PlanComment, changes_in
from nyl.engine.rules.plans.reviewed_plan import ShownUnit
from nyl.report.markdown.plan_record import read_record, with_record
from nyl.report.markdown.records import decode_record, encode_record, last_line
from nyl.units.outcomes import ResourceAction, ResourceChange, ResourceValues

_SHOWN_LINE = re.compile(
    r"\n\n<!-- nyl:shown v1 ([\w+/=]+) -->"
    r"(?=(?:\s*<!-- nyl:plan v1 [\w+/=]+ -->)?\s*\Z)"  # only the plan summary may follow
)
"""Only the end of a comment counts, because the plans above it contain arbitrary text."""
Displayed = tuple[str, str, ShownUnit]
"""An environment's name, a unit's name, and the unit's changes that one part of the comment shows."""


class Replacements(Struct, frozen=True, omit_defaults=True):
    """Identifies the new resources in a unit's planned replacements.

    If the comment showed `db` being replaced by version 15, the merge does not approve a replacement by version 16.
    """

    inputs: str | None = None
    """A hash of the unit's inputs. If the run has the same inputs, it does not compare `targets`."""
    targets: dict[str, str] = {}
    """A digest of each new resource's values, by address."""

    @classmethod
    def of(cls, unit: UnitReport) -> Replacements:
        """Describe a planned unit. The plan decides which hash becomes `inputs`, and the run accepts any of them."""
        digests = replacement_targets(unit.resources or (), unit.resource_values)
        provisional_plan = unit.forecast
        if provisional_plan is None:  # An ordinary plan has the unit's real execution key.
            return cls(unit.execution_key, digests)
        # A provisional plan has its own key. Use that key if the plan shows the new values and has guessed no input.
        has_guessed_inputs = bool(provisional_plan.provisional_values)  # outputs of a producer that has yet to run
        if unit.resource_values and not has_guessed_inputs:
            return cls(provisional_plan.execution_key, digests)
        # Otherwise, the plan does not determine the new values, so use the hash that omits the producers' outputs.
        return cls(unit.inputs_digest, digests)


class ShownEnvironment(Struct, frozen=True):
    """An environment's part of the shown record."""

    project: str | None
    """Distinguishes the projects of one repository."""
    units: dict[str, ShownUnit]
    """The shown changes that the pull request causes."""
    replacements: dict[str, Replacements] = {}
    pending: tuple[str, ...] = ()
    """The names of the *fully pending* units, all of whose changes are pending. They are not in `units`."""
    uncompared: tuple[str, ...] = ()
    """The units that could not be compared with the base branch. They are not in `units` either."""
    pending_destructions: dict[str, PendingDestructions] = {}
    """The pending changes of the *partly pending* units, whose own changes are in `units`."""
    since: tuple[int, ...] = ()
    """For each entry of `changes()`, in that order, the Unix time since which the comment has shown it.

    A mapping would repeat every resource's address, and make a large plan's comment exceed GitHub's limit.
    """

    def displayed(self, unit: str) -> ShownUnit:
        """Return all that the comment shows for a unit: its own changes, followed by its pending ones."""
        pending_changes = self.pending_destructions[unit].resources if unit in self.pending_destructions else ()
        return self.units.get(unit, ShownUnit()) | ShownUnit(resources=pending_changes)

    def changes(self) -> list[tuple[str, Change]]:
        """Return each unit and change. The order is part of the record's format, because `since` follows it."""
        return [(unit, change) for unit in self.units for change in changes_in(self.displayed(unit))]

    def first_shown(self, last_edit: int) -> dict[tuple[str, Change], int]:
        """Return when each change was first shown. In a comment that was too long for `since`, that is `last_edit`."""
        changes = self.changes()
        if len(self.since) != len(changes):
            return dict.fromkeys(changes, last_edit)
        # Limit the times to `last_edit`, because `since` is from a runner's clock, which may be ahead of GitHub's.
        return {change: min(time, last_edit) for change, time in zip(changes, self.since, strict=True)}

    def comment_on(self, unit: str, number: int) -> PlanComment:
        """Return what the comment of pull request `number` shows for one unit, in the form that a run checks."""
        is_fully_pending = unit in self.pending
        pending_destructions = self.pending_destructions.get(unit)
        replacements = self.replacements.get(unit, Replacements())
        return PlanComment(
            number,
            own=self.units.get(unit, ShownUnit()),
            pending=pending_destructions,
            inputs=replacements.inputs,
            targets=replacements.targets,
            on_base=is_fully_pending,
            is_uncompared=unit in self.uncompared,
        )


class ShownRecord(Struct, frozen=True):
    """The changes shown for a pull request's `head` commit."""

    head: str
    environments: dict[str, ShownEnvironment]


def replacement_targets(changes: Iterable[ResourceChange], values: ResourceValues | None) -> dict[str, str]:
    """Return a short digest of the values of each resource that is replaced."""
    if not values:
        return {}
    addresses = (change.address for change in changes if change.action is ResourceAction.REPLACE)
    return {address: digest(values[address])[-16:] for address in addresses if address in values}


def shown_line(report: Report, head: str, displayed: Iterable[Displayed]) -> str:
    """Return the line with the shown record, or '' if the comment shows no destructive change."""
    sections = {section.environment: section for section in report.environments}
    environments = {}
    for name, units in _shown_by_environment(displayed).items():
        # If only a promotion deploys the environment, the merge approves no changes in it. Omit it from the record,
        # so that this remains true if the environment is later set to follow the branch.
        if not sections[name].awaits_promotion:
            environments[name] = _shown_environment(sections[name], units)
    if not environments:
        return ""
    return _record_line(ShownRecord(head, environments))


def read_shown(comment: str) -> ShownRecord | None:
    """Return a comment's shown record, or None if it is missing or corrupt."""
    match = _SHOWN_LINE.search(comment.replace("\r\n", "\n"))
    if match is None:
        return None
    return decode_record(match[1], ShownRecord)


def with_first_shown(comment: str, now: int, limit: int, *, previous_comment: str = "", last_edit: int = 0) -> str:
    """Fill in `since` in the comment's shown record, unless the comment would then exceed `limit` bytes.

    The changes in `previous_comment`, which was written at `last_edit`, keep their time. New ones get `now`.
    """
    record = read_shown(comment)
    if record is None:
        return comment
    previous_record = read_shown(previous_comment)
    environments = {}
    for name, shown in record.environments.items():
        previous = previous_record.environments.get(name) if previous_record else None
        earlier_times = previous.first_shown(last_edit) if previous and previous.project == shown.project else {}
        environments[name] = replace(shown, since=tuple(earlier_times.get(change, now) for change in shown.changes()))
    with_times = _SHOWN_LINE.sub(_record_line(replace(record, environments=environments)), comment)
    # If the times make the comment too long, read the plan summary and append a smaller one. It approves nothing.
    if len(with_times.encode()) > limit and (plan_summary := read_record(with_times)):
        without_summary = with_times.rstrip().removesuffix(last_line(with_times))
        with_times = with_record(without_summary, plan_summary, limit)
    # Without the times, each change counts as first shown at the comment's last edit. That never approves more.
    return with_times if len(with_times.encode()) <= limit else comment


def without_shown(comment: str) -> str:
    """Remove a comment's shown record."""
    return _SHOWN_LINE.sub("", comment)


def _record_line(record: ShownRecord) -> str:
    return f"\n\n<!-- nyl:shown v1 {encode_record(record)} -->"


def _shown_environment(environment: EnvironmentReport, shown_by_unit: Mapping[str, ShownUnit]) -> ShownEnvironment:
    plans = [plan for plan in environment.units if plan.unit in shown_by_unit]
    fully_pending_units = tuple(plan.unit for plan in plans if plan.on_base)  # The base branch has the same work.
    with_own_changes = [plan for plan in plans if not (plan.on_base or plan.is_uncompared)]
    own_changes = {plan.unit: shown_by_unit[plan.unit] for plan in with_own_changes}
    pending_destructions = {}
    for plan in with_own_changes:
        if plan.pending is None:  # The base branch plans none of this unit's destructions.
            continue
        shown = shown_by_unit[plan.unit]
        planned_on_base = set(plan.pending.resources)
        own = tuple(change for change in shown.resources if change not in planned_on_base)
        pending_changes = tuple(change for change in shown.resources if change in planned_on_base)
        own_changes[plan.unit] = replace(shown, resources=own)
        pending_destructions[plan.unit] = replace(plan.pending, resources=pending_changes)
    return ShownEnvironment(
        environment.project,
        units=own_changes,
        replacements={plan.unit: Replacements.of(plan) for plan in with_own_changes},
        pending=fully_pending_units,
        uncompared=tuple(plan.unit for plan in plans if plan.is_uncompared),
        pending_destructions=pending_destructions,
    )


def _shown_by_environment(displayed: Iterable[Displayed]) -> dict[str, dict[str, ShownUnit]]:
    """Combine the destructive changes that several blocks show, by environment and unit."""
    merged: dict[str, dict[str, ShownUnit]] = {}
    for environment, unit, shown in displayed:
        if shown == ShownUnit():
            continue
        units = merged.setdefault(environment, {})
        units[unit] = units.get(unit, ShownUnit()) | shown
    return merged
