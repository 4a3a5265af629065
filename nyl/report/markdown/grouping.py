"""Group a report's environments, so that a change to both `dev` and `prod` appears once, under a heading for both.

The comment's renderer calls these functions in order:

1. `in_stage_order` sorts the environments.
2. `split_by_origin` separates a pull request's own work from the work that is already pending on its base branch.
3. `group_environments` puts environments with a common change in one *group*.
4. `shared_units` and `shared_diagnostics` combine the equal entries within a group.

An `Outcome` wraps the report of one environment, its `section`, and sorts the units into leaving, changed or unchanged.
"""

from collections.abc import Callable, Hashable, Iterable, Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, Report, UnitReport
from nyl.report.findings import policy_sentences
from nyl.report.markdown.escape import code
from nyl.report.markdown.outcomes import Outcome

_MAX_GROUP = 20
"""A group's heading lists all of its environments, and must stay readable."""


class SharedUnit(Struct, frozen=True):
    """A unit's reports by environment, for those environments of a group in which the reports are alike."""

    reports: dict[str, UnitReport]
    is_everywhere: bool = True
    """Whether these are all the environments of the group."""

    @property
    def unit(self) -> UnitReport:
        """The report of the first environment."""
        return next(iter(self.reports.values()))

    @property
    def label(self) -> str:
        """The unit's name, followed by its environments unless the group's heading lists the same ones."""
        name = code(self.unit.unit)
        if self.is_everywhere:
            return name
        return f"{name} in {code_list(self.reports)}"

    def with_first_plan_only(self) -> SharedUnit:
        """Keep the first environment, and the others whose plan has the same text."""
        plan = str(self.unit.changes)
        reports = {environment: unit for environment, unit in self.reports.items() if str(unit.changes) == plan}
        return SharedUnit(reports, self.is_everywhere and len(reports) == len(self.reports))


class _Group(Struct, frozen=True):
    """Environments that share a heading, and the `change_key` of each of their changes."""

    members: list[Outcome]
    changes: set[Hashable]

    def accepts(self, changes: set[Hashable]) -> bool:
        """Return whether an environment with these changes can join."""
        return len(self.members) < _MAX_GROUP and not changes.isdisjoint(self.changes)


def code_list(names: Iterable[str]) -> str:
    """Return names as code spans, separated by commas."""
    return ", ".join(map(code, names))


def environments_of(outcomes: Iterable[Outcome]) -> list[str]:
    """Return the names of the environments."""
    return [outcome.section.environment for outcome in outcomes]


def in_stage_order(report: Report) -> Report:
    """Sort the environments in the order in which a change reaches them. Without `stage_order`, keep their order."""
    position = {name: index for index, name in enumerate(report.stage_order)}
    ordered = sorted(report.environments, key=lambda section: position.get(section.environment, len(position)))
    return replace(report, environments=tuple(ordered))


def split_by_origin(section: EnvironmentReport) -> tuple[Outcome, Outcome]:
    """Return the pull request's own work, and the work that is already pending on its base branch."""
    pending = {unit.unit for unit in section.units if unit.on_base}
    all_leaving_are_pending = all(entry.unit in pending for entry in section.leaving)

    def is_pending(diagnostic: Diagnostic) -> bool:
        if not pending or diagnostic.severity is Severity.ERROR:
            return False
        if diagnostic.code is Code.PLAN_UNITS_LEAVING:
            # This one warning lists all leaving units, so it is the pull request's own if any of the units is.
            return all_leaving_are_pending
        return diagnostic.unit in pending

    def part(*, want_pending: bool) -> Outcome:
        units = tuple(unit for unit in section.units if unit.on_base == want_pending)
        leaving = tuple(entry for entry in section.leaving if (entry.unit in pending) == want_pending)
        diagnostics = tuple(each for each in section.diagnostics if is_pending(each) == want_pending)
        return Outcome(replace(section, units=units, leaving=leaving, diagnostics=diagnostics))

    return part(want_pending=False), part(want_pending=True)


def change_key(unit: UnitReport) -> Hashable:
    """Identify a change by its unit, resource actions and policy results. Values may differ between environments."""
    actions = None if unit.resources is None else tuple(change.as_displayed for change in unit.resources)
    return unit.unit, unit.kind, actions, unit.destructions, policy_key(unit)


def policy_key(unit: UnitReport) -> Hashable:
    """Identify the results of a unit's policies, without their output."""
    return tuple(sentence for sentence, _ in policy_sentences(unit))


def group_environments(outcomes: Iterable[Outcome]) -> list[list[Outcome]]:
    """Put each environment in the first group that has one of its changes."""
    groups: list[_Group] = []
    for outcome in outcomes:
        changes = {change_key(unit) for unit in outcome.leaving_then_changed}
        group = next((group for group in groups if group.accepts(changes)), None)
        if group is None:
            groups.append(_Group([outcome], changes))
        else:
            group.members.append(outcome)
            group.changes.update(changes)
    return [group.members for group in groups]


def shared_units(
    outcomes: Sequence[Outcome],
    units_of: Callable[[Outcome], Iterable[UnitReport]],
    key: Callable[[UnitReport], Hashable],
) -> list[SharedUnit]:
    """Combine a unit's reports from those environments in which `key` is equal.

    If `db` has one key in `dev` and `staging` and another in `prod`, the result has two adjacent entries for `db`.
    """
    if len(outcomes) == 1:
        return [SharedUnit({outcomes[0].section.environment: unit}) for unit in units_of(outcomes[0])]
    variants_by_name: dict[str, dict[Hashable, dict[str, UnitReport]]] = {}
    for outcome in outcomes:
        for unit in units_of(outcome):
            variants = variants_by_name.setdefault(unit.unit, {})
            reports = variants.setdefault(key(unit), {})
            reports[outcome.section.environment] = unit
    shared = []
    for variants in variants_by_name.values():
        for reports in variants.values():
            shared.append(SharedUnit(reports, is_everywhere=len(reports) == len(outcomes)))
    return shared


def shared_diagnostics(outcomes: Sequence[Outcome]) -> Sequence[Diagnostic]:
    """List each diagnostic of a group once.

    With several environments, `unit` becomes a label such as `dev/db, prod/db`, which is displayed as the subject.
    """
    if len(outcomes) == 1:
        return outcomes[0].section.diagnostics
    subjects_by_diagnostic: dict[Diagnostic, list[str]] = {}
    for outcome in outcomes:
        for diagnostic in outcome.section.diagnostics:
            subject = outcome.section.environment
            if diagnostic.unit:
                subject += f"/{diagnostic.unit}"
            subjects = subjects_by_diagnostic.setdefault(replace(diagnostic, environment=None), [])
            if subject not in subjects:
                subjects.append(subject)
    return [replace(diagnostic, unit=", ".join(subjects)) for diagnostic, subjects in subjects_by_diagnostic.items()]


def unit_name(environment: str, unit: UnitReport, qualified: bool) -> str:
    """Return a unit's name as a code span: `db`, or `prod/db` if `qualified`."""
    if qualified:
        return code(f"{environment}/{unit.unit}")
    return code(unit.unit)


def shared_name(shared: SharedUnit, qualified: bool) -> str:
    """Like `unit_name`, but list the environments if there are several, as in "`db` in `dev` and `prod`"."""
    if len(shared.reports) > 1:
        return f"{code(shared.unit.unit)} in {code_list(shared.reports)}"
    (environment,) = shared.reports
    return unit_name(environment, shared.unit, qualified)
