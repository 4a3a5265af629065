"""Status reports to render."""

from typing import Any

from nyl.core.clock import Instant
from nyl.engine.execution.reports.unit_warnings import condition_warnings
from nyl.engine.model.activity import Activity, PublicVersion
from nyl.engine.model.results import EnvironmentReport, PromotionStatus, Report, ReportKind, UnitReport, UnitState
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.model.unit_graph import Edge, UnitGraph
from nyl.engine.model.versions import Mark
from tests.report.builders import section, unit

NOW = Instant.parse("2026-03-02T09:30:00Z")


def status(*sections: EnvironmentReport, **activity: Any) -> Report:
    return Report(ReportKind.STATUS, sections, activity=Activity("shop", NOW, **activity))


def recorded(name: str, state: UnitState, detail: str = "", **fields: Any) -> UnitReport:
    """A unit with the stop that `nyl status` reports for its state."""
    stops = {
        UnitState.FAILED: Stop(Cause.FAILED, detail),
        UnitState.UNCERTAIN: Stop(Cause.UNCERTAIN, detail),
        UnitState.HELD: Stop(Cause.HELD, detail),
        UnitState.BLOCKED: Stop(Cause.PRODUCER, detail),
        UnitState.DRIFTED: Stop(Cause.DRIFTED, detail, NeededOptions(reapply=True)),
        UnitState.AWAITING_APPROVAL: Stop(Cause.APPROVAL, detail, NeededOptions(approval=True)),
    }
    return unit(name, state, detail=detail, stop=stops.get(state), **fields)


def environment(name: str, states: dict[str, str], *edges: tuple[str, str], after: str = "") -> EnvironmentReport:
    units = [recorded(unit_name, UnitState(state)) for unit_name, state in states.items()]
    return section(
        *units,
        environment=name,
        diagnostics=condition_warnings(name, units),
        graph=UnitGraph(name, tuple(states), tuple(Edge(*edge) for edge in edges)),
        promotions=(PromotionStatus(f"to-{name}", after),) if after else (),
    )


def small() -> Report:
    states = dict.fromkeys(("network", "database", "web", "cache"), "current")
    edges = [("network", "database"), ("database", "web"), ("network", "web"), ("network", "cache")]
    return status(
        environment("dev", states | {"database": "failed", "web": "blocked", "seed": "current"}, *edges),
        environment("production", states | {"web": "awaiting-approval"}, *edges[:3], after="staging"),
        environment("staging", states, *edges, after="dev"),
        order=("dev", "staging", "production"),
    )


REGIONS = ("dev", "qa", "staging-eu", "staging-us", *(f"prod-eu-central-{number}" for number in range(1, 9)))


def rollout(title: str = "Retry failed payments") -> Report:
    """Return 12 current environments. The last six have yet to receive the commit `title`, which changes `web`."""
    opened = PublicVersion(None, "a" * 40, "Open the shop")
    new, old = PublicVersion(None, "b" * 40, title), PublicVersion(Mark.BEHIND, "a" * 40, "Open the shop")
    versions = {name: {"api": opened, "web": new if name in REGIONS[:6] else old} for name in REGIONS}
    sections = (environment(name, {"api": "current", "web": "current"}) for name in sorted(REGIONS))
    return status(*sections, order=REGIONS, versions=versions)


def large() -> Report:
    """Return 20 environments with a tree of 1,000 units. In `region-N`, unit 50 N + 7 failed."""
    names = [f"service-{number:03}" for number in range(1000)]
    edges = [(names[(number - 1) // 4], names[number]) for number in range(1, 1000)]
    states = dict.fromkeys(names, "current")
    sections = [
        environment(f"region-{number}", states | {names[50 * number + 7]: "failed"}, *edges) for number in range(20)
    ]
    versions = dict.fromkeys(names, PublicVersion(None, "a" * 40, "Open the shop"))
    return status(*sections, versions={each.environment: versions for each in sections})
