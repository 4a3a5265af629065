"""The lease transaction: lease terms, release on error, and retries after conflicting writes."""

from types import SimpleNamespace
from typing import Any

import pytest

import nyl
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.results import Result, UnitReport
from nyl.engine.prepare.repository.workspace import commit_identity
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.engine.run.commit_messages import RunDescription, headline, summary, trailers, unit_entry
from nyl.engine.run.transaction import ATTEMPTS, Transaction, decide_and_write
from nyl.state.storage.push import StateMoved
from tests.engine.builders import EARLIER, KEY, NOW, RUN, S
from tests.engine.projects import initialised, workspace
from tests.support.worlds.world import World


def write_with_conflicts(conflicts: int) -> Any:
    """Return the version of the state on which the successful write was based."""
    session: Any = SimpleNamespace(snapshot=SimpleNamespace(environment="dev", version=0))

    def write(decision: Any) -> Any:
        if decision.version < conflicts:
            session.snapshot = SimpleNamespace(environment="dev", version=decision.version + 1)
            raise StateMoved(())
        return decision.version

    return decide_and_write(session, lambda snapshot: snapshot, write)


@pytest.mark.parametrize("conflicts", [0, ATTEMPTS - 1])
def test_each_attempt_decides_on_the_latest_state(conflicts: int) -> None:
    assert write_with_conflicts(conflicts) == conflicts


def test_repeated_conflicts_fail() -> None:
    with pytest.raises(NylError) as caught:
        write_with_conflicts(ATTEMPTS)
    assert caught.value.diagnostic.code is Code.STATE_CONTENDED


@pytest.fixture
def transaction(world: World) -> Transaction:
    project = workspace(initialised(world.environment("dev")))
    return Transaction(project, state_of(project, "dev"), "hold", commit_identity(project, None), None)


@pytest.mark.slow
def test_an_interrupt_releases_the_lease(transaction: Transaction) -> None:
    with pytest.raises(KeyboardInterrupt), transaction.lease():
        raise KeyboardInterrupt
    assert transaction.store.read().lease is None


@pytest.mark.slow
def test_only_an_importer_gets_time_to_resolve(transaction: Transaction) -> None:
    settings = transaction.workspace.config.orchestration
    assert transaction.request.term == settings.lease_grace
    assert replace(transaction, imports=True).request.term == settings.lease_grace + settings.resolution_timeout


# Transition commits: headline, summary and trailers.


def reported(name: str, verdict: Result, **fields: Any) -> UnitReport:
    return UnitReport(name, "Command", verdict, **fields)


def test_the_headline_counts_every_result_but_current_in_the_order_of_the_page() -> None:
    units = [
        reported("a", Result.UNCERTAIN),
        reported("b", Result.EXECUTED),
        reported("c", Result.CURRENT),
        reported("d", Result.EXECUTED),
        reported("e", Result.BLOCKED),
    ]
    assert headline("reconcile", "dev", units) == "nyl: reconcile dev (2 executed, 1 uncertain, 1 blocked)"


def test_without_anything_to_count_the_headline_has_no_parentheses() -> None:
    assert headline("reconcile", "dev", [reported("a", Result.CURRENT)]) == "nyl: reconcile dev"


@pytest.mark.parametrize(
    ("unit", "entry"),
    [
        (reported("a", Result.CURRENT, execution_key=KEY, detail="x"), {"result": "current"}),
        (reported("a", Result.EXECUTED, execution_key=KEY), {"result": "executed", "executionKey": KEY}),
        (reported("a", Result.RECOVERED, execution_key=KEY), {"result": "recovered", "executionKey": KEY}),
        (
            reported("a", Result.IMPORTED, execution_key=KEY, run=EARLIER),
            {"result": "imported", "executionKey": KEY, "run": EARLIER},
        ),
        (
            reported("a", Result.FAILED, execution_key=KEY, category="execution", retryable=False, detail="exit 1"),
            {"result": "failed", "category": "execution", "retryable": False, "reason": "exit 1"},
        ),
        (reported("a", Result.UNCERTAIN, detail="killed"), {"result": "uncertain", "reason": "killed"}),
        (reported("a", Result.BLOCKED, detail="db failed"), {"result": "blocked", "reason": "db failed"}),
        (reported("a", Result.HELD), {"result": "held"}),
    ],
)
def test_the_summary_entry_of_a_unit_depends_on_its_result(unit: UnitReport, entry: dict[str, object]) -> None:
    assert unit_entry(unit) == entry


def test_the_summary_has_units_by_name_then_lists_then_details() -> None:
    units = [reported("b", Result.RECOVERED), reported("a", Result.IMPORTED)]
    complete = summary(units, ["b"], ["a"], {"sourceOverride": {"commit": S}})
    assert list(complete) == ["units", "recovered", "imported", "sourceOverride"]
    assert list(complete["units"]) == ["a", "b"]  # type: ignore[call-overload]
    assert (complete["recovered"], complete["imported"]) == (["b"], ["a"])


def test_trailers_come_in_their_order() -> None:
    described = trailers(RunDescription("reconcile", "dev", RUN, S, "alice@host", NOW))
    assert list(described.items()) == [
        ("Nyl-Operation", "reconcile"),
        ("Nyl-Run-Id", RUN),
        ("Nyl-Environment", "dev"),
        ("Nyl-Source-Commit", S),
        ("Nyl-Runner", "alice@host"),
        ("Nyl-Evaluated-At", "2026-10-25T13:05:12Z"),
        ("Nyl-Version", nyl.__version__),
    ]
