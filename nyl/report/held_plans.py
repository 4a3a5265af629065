"""Show a plan once: in the progress if the unit continues, or else in the report, above its question or fix."""

from collections.abc import Set

from nyl.core.structs import replace
from nyl.engine.model.events import Event, Listener, UnitEnded, UnitOutput
from nyl.engine.model.results import EnvironmentReport, Report, Result, UnitReport
from nyl.engine.rules.plans.passes import Address


class HeldPlans:
    """Holds back the lines of each unit's plan until the unit continues.

    The plans of the `confirmed` units are omitted, because those units continue only with the plan that was shown.
    """

    def __init__(self, confirmed: Set[Address] = frozenset()) -> None:
        self._confirmed = confirmed
        self._held: dict[Address, list[UnitOutput]] = {}

    def forward(self, listener: Listener, event: Event) -> None:
        """Pass an event on to the progress display, unless it is held. A unit's events arrive one at a time."""
        if not isinstance(event, UnitOutput | UnitEnded):
            listener(event)
            return
        address = (event.environment, event.unit)
        if isinstance(event, UnitOutput) and event.is_plan:
            self._held.setdefault(address, []).append(event)
            return
        if isinstance(event, UnitOutput) and address in self._confirmed:
            self._held.pop(address, None)
        is_stopped = isinstance(event, UnitEnded) and event.result is Result.AWAITING_APPROVAL
        if not is_stopped:
            for line in self._held.pop(address, ()):
                listener(line)
        listener(event)

    def in_report(self, report: Report) -> Report:
        """Put the held lines in place of each stopped plan. They also have the tool's warnings and the policies."""

        def with_lines(section: EnvironmentReport, row: UnitReport) -> UnitReport:
            held = self._held.get((section.environment, row.unit))
            return replace(row, changes="\n".join(event.line for event in held)) if held else row

        sections = (
            replace(each, units=tuple(with_lines(each, row) for row in each.units)) for each in report.environments
        )
        return replace(report, environments=tuple(sections))
