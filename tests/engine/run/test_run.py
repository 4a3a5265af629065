"""The end of a run: late holds, and the diagnostics of a run that stops without a transition commit."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit, worst
from nyl.core.sentences import command
from nyl.engine.execution.scheduling.agenda import RunOutcome
from nyl.engine.model.results import Result
from nyl.engine.run.commit_messages import RunDescription
from nyl.engine.run.early_end import EarlyEnd
from nyl.engine.run.run import _release_lease
from nyl.state.leasing.release import Released
from nyl.state.model.documents import Hold, LifecycleState
from nyl.state.model.snapshot import Consumption
from nyl.state.storage.push import StateMoved
from tests.engine.builders import NOW, RUN, S, desired, snapshot

RUN_REF = "refs/nyl/dev/runs/1"


def refusal(code: Code, message: str = "It said no.") -> NylError:
    return NylError(code, message, "ask again", environment="dev")


def outcome(cause: NylError | None = None, **parts: Any) -> RunOutcome:
    ended: Any = {"database": SimpleNamespace(result=Result.EXECUTED)}
    return RunOutcome(**{"ended": ended, "interruption": cause, **parts})


def end(cause: NylError | None = None, error: NylError | None = None, unrecorded: str = "", **parts: Any) -> EarlyEnd:
    return EarlyEnd("dev", RUN_REF, outcome(cause, **parts), frozenset(unrecorded.split()), error)


@pytest.mark.parametrize("code", [Code.PUSH_REFUSED, Code.STATE_CONTENDED, Code.STATE_DIVERGED])
def test_a_cause_reports_where_the_results_are(code: Code) -> None:
    (reported,) = end(refusal(code)).diagnostics
    assert reported.code is code
    assert reported.message == f"It said no. The units' results are kept on {RUN_REF} for the next run to import."


def test_a_run_without_results_claims_none() -> None:
    cause = refusal(Code.PUSH_REFUSED)
    assert end(cause, ended={}).diagnostics == cause.diagnostics


def test_a_cancelled_run_reports_it() -> None:
    assert [diagnostic.code for diagnostic in end().diagnostics] == [Code.RUN_CANCELLED]


@pytest.mark.parametrize(("dispatched", "claim"), [([], "before it started"), (["database"], "kept on its run ref")])
def test_a_cancelled_run_reports_whether_it_left_anything(dispatched: list[str], claim: str) -> None:
    (reported,) = end(dispatched=dispatched).diagnostics
    assert claim in reported.message


def test_a_cancelled_teardown_is_not_repeated_to_import_its_results() -> None:
    teardown = command("teardown", "dev", all=True)
    (reported,) = EarlyEnd("dev", RUN_REF, outcome(dispatched=["database"]), continuation=teardown).diagnostics
    assert reported.fix == (
        "run `nyl recover -e dev` to import its results; to continue the teardown, "
        "allow any retry that a warning requires, and run `nyl teardown -e dev --all`"
    )


def test_errors_of_the_same_kind_are_reported_once() -> None:
    cause = refusal(Code.LEASE_LOST)
    assert end(cause, refusal(Code.LEASE_LOST)).diagnostics == cause.diagnostics


def test_other_errors_are_reported_too() -> None:
    reported = end(None, refusal(Code.REMOTE_UNAVAILABLE)).diagnostics
    assert [diagnostic.code for diagnostic in reported] == [Code.RUN_CANCELLED, Code.REMOTE_UNAVAILABLE]


def test_units_that_no_push_recorded_are_reported_and_uncertain() -> None:
    away = refusal(Code.REMOTE_UNAVAILABLE)
    reported = end(away, away, unrecorded="database").diagnostics
    assert [diagnostic.code for diagnostic in reported] == [Code.REMOTE_UNAVAILABLE, Code.RESULTS_UNRECORDED]
    assert "database (executed)" in reported[1].message
    assert "`nyl lease show -e dev`" in reported[1].fix
    assert worst(diagnostic.code.exit for diagnostic in reported) is Exit.UNCERTAIN


def test_a_late_hold_is_written_again_after_a_conflict() -> None:
    session = Mock(snapshot=snapshot((desired("db"), None)))
    session.release.side_effect = [Released(late_holds={"db": Hold("alice", NOW, "incident")}, ended=False), Released()]
    session.commit.side_effect = [StateMoved(()), None]
    run = RunDescription("reconcile", "dev", RUN, S, "alice@host", NOW)
    assert _release_lease(session, run, Mock(now=lambda: NOW), Consumption(), {}).ended
    assert [call.args[0].desired["db"].lifecycle for call in session.commit.mock_calls] == [LifecycleState.HELD] * 2
