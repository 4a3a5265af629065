"""What `nyl teardown` records and reports."""

from collections.abc import Iterable
from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.commands.teardown.conclusion import TeardownConclusion
from nyl.engine.commands.teardown.teardown import tear_down_environment
from nyl.engine.execution.scheduling.agenda import Ended, RunOutcome
from nyl.engine.model.events import Event, Step
from nyl.engine.model.requests import ApprovalChoice, TeardownRequest
from nyl.engine.model.results import EnvironmentReport
from nyl.engine.prepare.states.states import States
from nyl.engine.rules.runs.ledger import Edits, Ledger
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import EnvironmentRecord, FormerUnit, LifecycleState, Work
from nyl.units.commands.driver import CommandDriver
from nyl.units.outcomes import Failed, FailureCategory
from tests.engine.builders import (
    HOLD,
    NOW,
    Estate,
    S,
    codes,
    desired,
    environment,
    failed,
    identity,
    landed,
    observed,
    receipt,
    run_ref,
    uncertain,
)
from tests.engine.projects import initialised, reconciled, refusal, workspace
from tests.engine.removal.estates import FACTS, REMOVED, deployed, removable, requested
from tests.engine.rules.tables import REQUEST, REQUESTED, deleting, table, with_identity
from tests.support.worlds.world import World


def conclude(estate: Estate, *names: str, outcome: Any = REMOVED, ledger: Ledger | None = None) -> TeardownConclusion:
    """Request the teardown of some units, and end each one that may start with `outcome`."""
    agenda = requested(estate, names, ledger=ledger, only=frozenset(names))
    ledger = agenda.ledger
    run = RunOutcome()
    for name in reversed(agenda.ready(())):
        run.dispatched.append(name)
        run.ended[name] = Ended(agenda.begin(name), outcome, NOW, NOW, 0)
        ledger.apply(Edits({name: run.ended[name].started.document}))
        ledger.apply(Edits(results={name: agenda.checkpoint(run.ended[name])}))
    return TeardownConclusion(FACTS, ledger, run, agenda.coordinator.deletions(run), frozenset(names), REQUEST)


def rows(report: TeardownConclusion | EnvironmentReport) -> list[tuple[str, str]]:
    return [(row.unit, str(row.verdict)) for row in report.units]


def test_only_the_named_units_are_reported_and_those_that_started_come_first() -> None:
    estate = deployed(*map(removable, "abc")).hold("a").record(desired("old", lifecycle=LifecycleState.RETAINED))
    assert rows(conclude(estate, "a", "b", "c")) == [("c", "removed"), ("b", "removed"), ("a", "held")]


def test_a_named_unit_without_an_incarnation_is_no_failure() -> None:
    estate = Estate().record(with_identity(desired("a"), uid=None))
    units = conclude(estate, "a", "b").units
    assert [(row.unit, row.kind, row.exit) for row in units] == [("a", "Command", Exit.OK), ("b", "", Exit.OK)]


def test_the_request_on_a_held_unit_is_recorded_and_succeeds() -> None:
    estate = deployed(removable("a"), removable("b"), removable("c")).hold("a")
    estate.record(replace(with_identity(desired("c"), uid=None), lifecycle=LifecycleState.HELD, hold=HOLD))
    estate.missing["b"] = NylError(Code.SOURCE_MISSING, "There is no such commit.", "push it")
    conclusion = conclude(estate, "a", "b", "c", "d")
    assert conclusion.section(landed(), ()).details["teardownRequested"] == ["a"]
    assert {row.unit: row.exit for row in conclusion.units if row.unit in "ab"} == {"a": Exit.OK, "b": None}


@pytest.mark.parametrize("holds", [{}, {"b": HOLD}])
def test_the_summary_lists_the_holds_that_arrived(holds: Any) -> None:
    estate = deployed(removable("a"), removable("b"))
    ledger = estate.ledger()
    ledger.receive_holds(holds)
    details = conclude(estate, "a", ledger=ledger).section(landed(), ()).details
    assert (details.get("held"), "teardownRequested" in details) == (list(holds) or None, False)


@pytest.mark.parametrize("started", [False, True])
def test_only_a_teardown_that_started_is_reported_as_a_failed_unit(started: bool) -> None:
    outcome = Failed(FailureCategory.EXECUTION, False, "it failed", started=started)
    section = conclude(deployed(removable("a")), "a", outcome=outcome).section(landed(), ())
    assert codes(section.diagnostics).count("NYL-UNIT-FAILED") == 1


@table(
    "result, verdict, category",
    {
        "a receipt": (Checkpoint(observed("db", receipt())), "imported", None),
        "a failure": (Checkpoint(observed("db", None, failed())), "failed", "execution"),
        "an uncertain result": (
            Checkpoint(observed("db", None, replace(uncertain(), category="execution"))),
            "uncertain",
            None,
        ),
        "a teardown without a receipt": (Checkpoint(observed("db"), work=Work.TEARDOWN), "pending-teardown", None),
        "a removal": (Checkpoint(observed("db", receipt()), work=Work.TEARDOWN, removed=True), "removed", None),
    },
)
def test_the_result_of_a_dead_run_is_reported(result: Checkpoint, verdict: str, category: str | None) -> None:
    document = deleting(REQUESTED) if result.work is Work.TEARDOWN else desired()
    estate = Estate().record(document).died(run_ref(left={"db": result}, started={"db": document}))
    (row,) = conclude(estate).units
    assert (row.kind, str(row.verdict), row.category) == ("Command", verdict, category)


def test_the_earlier_receipt_of_an_interrupted_teardown_is_not_reported_as_imported() -> None:
    result = Checkpoint(observed("db", receipt()), work=Work.TEARDOWN)
    estate = Estate().record(desired(), observed("db", receipt()))
    estate.died(run_ref(left={"db": result}, started={"db": deleting(REQUESTED)}))
    assert rows(conclude(estate)) == [("db", "pending-teardown")]


def test_a_unit_that_only_a_dead_run_knew_is_reported_as_removed() -> None:
    result = Checkpoint(observed("db", receipt()), work=Work.TEARDOWN, removed=True)
    estate = Estate().died(run_ref(left={"db": result}, started={"db": deleting(REQUESTED)}))
    assert rows(conclude(estate)) == [("db", "removed")]


RELEASED = FormerUnit(identity("seed"), S)
MOVED = FormerUnit(identity("dns"), S, moved_to="prod")


@table(
    "former, names, expected",
    {
        "no unit remains": ((RELEASED, MOVED), "ab", (MOVED,)),
        "a unit remains": ((RELEASED, MOVED), "a", None),
        "none was released": ((), "ab", None),
    },
)
def test_released_units_are_forgotten_with_the_last_unit(former: Any, names: Iterable[str], expected: Any) -> None:
    estate = deployed(removable("a"), removable("b")).record(with_identity(desired("new"), uid=None))
    estate.state = replace(estate.state, environment_record=EnvironmentRecord("dev", S, (), {}, former_units=former))
    record = conclude(estate, *names).transition("alice", NOW).environment
    assert (record and record.former_units) == expected


def test_the_last_unit_leaves_an_environment_that_has_no_record() -> None:
    estate = deployed(removable("a"))
    estate.state = replace(estate.state, environment_record=None)
    transition = conclude(estate, "a").transition("alice", NOW)
    assert (list(transition.desired), transition.environment) == (["a"], None)


def test_a_teardown_that_changes_nothing_writes_nothing() -> None:
    estate = Estate()
    record = EnvironmentRecord("dev", S, (), {}, former_units=(RELEASED,))
    estate.state = replace(estate.state, environment_record=record)
    assert conclude(estate).transition("alice", NOW).empty


# Whole runs


def tear_down(world: World, *units: str, events: list[Event] | None = None, **options: Any) -> EnvironmentReport:
    request = TeardownRequest("dev", units, everything=not units, **options)
    return tear_down_environment(workspace(world, events=events), request)


def deploy(world: World) -> str:
    reconciled(initialised(world.environment()), approval=ApprovalChoice(everything=True))
    return world.git("rev-parse", "HEAD")


def test_named_units_are_checked_announced_and_torn_down_from_the_deployed_commit(alone: World) -> None:
    alone.unit("db", teardown=["true"], deletionPolicy="Retain").unit("seed")
    commit = deploy(alone.unit("web", teardown=["true"], approval="manual"))
    alone.commit()
    refusal(lambda: tear_down(alone, "db", "typo"), Code.UNIT_UNKNOWN)
    refusal(lambda: tear_down(alone, "seed"), Code.TEARDOWN_UNSUPPORTED)
    refusal(lambda: tear_down(alone, "db", approval=ApprovalChoice(("web",))), Code.APPROVAL_INVALID)
    events: list[Event] = []
    report = tear_down(alone, "db", events=events)
    assert (rows(report), report.source, "sourceOverride" in report.details) == ([("db", "removed")], commit, False)
    assert sum(isinstance(each, Step) and "Retain" in each.text for each in events) == 1


def test_a_refused_teardown_loses_its_request_but_a_failed_one_keeps_it(
    alone: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    categories = {
        "denied": FailureCategory.POLICY,
        "targeted": FailureCategory.VARIABLES,
        "failed": FailureCategory.EXECUTION,
    }

    def fail(_driver: CommandDriver, unit: Any, *_: object) -> Failed:
        return Failed(categories[unit.spec["teardown"][0]], False, "it stopped", started=False)

    monkeypatch.setattr(CommandDriver, "teardown", fail)
    for name in categories:
        alone.unit(name, teardown=[name])
    deploy(alone)
    tear_down(alone, *categories)
    states = {name: alone.stored(f"desired/units/{name}.yaml", "desired")["lifecycle"]["state"] for name in categories}
    assert states == {"denied": "active", "targeted": "active", "failed": "deleting"}


@pytest.mark.slow
def test_a_named_teardown_neither_reads_nor_holds_the_other_units(alone: World) -> None:
    alone.unit("db", teardown=["true"]).unit("broken", script="exit 1", teardown=["true"])
    deploy(alone.unit("blocked", dependsOn=["broken"]))
    alone.write("units/broken.yaml", "a: [\n").commit()
    assert rows(tear_down(alone, "db")) == [("db", "removed")]
    assert "blocked" not in States(workspace(alone)).store(environment()).read().desired


def test_the_source_option_is_recorded_and_repeated(alone: World) -> None:
    deploy(alone.unit("db", teardown=["true"]).unit("web", teardown=["true"], approval="manual"))
    commit = alone.commit()
    report = tear_down(alone, "db", "web", source="main")
    assert (report.source, report.details["sourceOverride"]) == (commit, {"revision": "main", "commit": commit})
    assert any("--source main" in each.fix for each in report.diagnostics)


def test_tearing_down_everything_obeys_a_new_retain_and_holds_the_units_that_never_ran(alone: World) -> None:
    alone.unit("db", teardown=["true"]).unit("web", teardown=["true"], approval="manual")
    alone.unit("broken", script="exit 1").unit("blocked", dependsOn=["broken"])
    deploy(alone)
    alone.unit("db", teardown=["true"], deletionPolicy="Retain").commit()
    events: list[Event] = []
    report = tear_down(alone, events=events)
    assert dict(rows(report)) == {"db": "released", "web": "pending-teardown", "broken": "released"}
    assert not any(isinstance(each, Step) and "Retain" in each.text for each in events)
    states = {
        name: alone.stored(f"desired/units/{name}.yaml", "desired")["lifecycle"]["state"] for name in ("blocked", "web")
    }
    assert states == {"blocked": "held", "web": "deleting"}
    assert not any("--source" in each.fix for each in report.diagnostics)
    assert ("web", "removed") in rows(tear_down(alone, approval=ApprovalChoice(("web",))))


def test_tearing_down_an_environment_that_never_ran_does_nothing(alone: World) -> None:
    assert tear_down(initialised(alone.environment())).units == ()
