"""`nyl rollback` applies its refusals and limits around an ordinary plan, promotion and reconcile."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.exits import Exit
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.commands.deploy import rollback
from nyl.engine.commands.deploy.rollback import RollbackRequest, apply_rollback, find_rollback, plan_rollback
from nyl.engine.model.requests import DeletionChoice, PromotionChoice
from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, UnitReport
from nyl.engine.rules.rollbacks.choice import RollbackChoice, RollbackSpec
from tests.engine.projects import initialised, reconciled, refusal, workspace
from tests.engine.rules.tables import table

FOLLOWING = RollbackSpec("dev", "v2", 2, "v1", source="v1")
PARTIAL = replace(FOLLOWING, units=("web",))
PROMOTED = replace(FOLLOWING, source=None, promotion=PromotionChoice("p", "v1"))
REQUEST = RollbackRequest("dev")
TEARDOWN = replace(REQUEST, deletions=DeletionChoice(teardown=True))


def report(code=None, severity=Severity.WARNING, action=Action.EXECUTE, **fields):
    problems = (Diagnostic(code, "", Sentence(command("reconcile", "dev")), severity, unit="web"),) if code else ()
    section = EnvironmentReport("dev", (UnitReport("web", "Command", action),), diagnostics=problems, **fields)
    return Report(ReportKind.PLAN, (section,))


@pytest.fixture
def engine(monkeypatch):
    """Replace the commands that a rollback runs, and its reads of the state."""
    calls = {name: Mock(return_value=report()) for name in ("plan", "promote", "reconcile")}
    calls |= {"find_rollback": Mock(), "Workspace": Mock()}
    calls["promotion_to_record"] = Mock(side_effect=lambda _, chosen: chosen.promotion)
    for name, call in calls.items():
        monkeypatch.setattr(rollback, name, call)
    return SimpleNamespace(**calls)


@table(
    "chosen, options, plan, why",
    {
        "a change": (FOLLOWING, TEARDOWN, report(), None),
        "a unit that will wait": (PARTIAL, REQUEST, report(exit_hints=(Exit.WAITING,)), None),
        "a failed plan": (FOLLOWING, REQUEST, report(Code.USAGE, Severity.ERROR), "its plan failed"),
        "a denied plan": (FOLLOWING, REQUEST, report(Code.POLICY_DENIED, Severity.ERROR), "restored version of web"),
        "a promotion": (PROMOTED, REQUEST, report(), None),
        "an untested version": (PROMOTED, REQUEST, report(Code.PROMOTE_NO_EVIDENCE), "does not qualify"),
        "a refused promotion": (PROMOTED, REQUEST, report(Code.PROMOTE_ROLLBACK), "does not qualify"),
        "a promotion that is not needed": (FOLLOWING, REQUEST, report(Code.PROMOTE_ROLLBACK), None),
        "a teardown after --unit": (PARTIAL, TEARDOWN, report(), "cannot tear any down"),
        "no effect": (FOLLOWING, REQUEST, report(action=Action.NONE), "would change no unit"),
        "a renamed script": (FOLLOWING, REQUEST, report(Code.UNIT_SKIPPED, action=Action.RELEASE), None),
    },
)
def test_the_plan_decides_whether_the_rollback_starts(engine, chosen, options, plan, why):
    engine.find_rollback.return_value = RollbackChoice(chosen, (command("reconcile", "dev"),), None, None, None)
    engine.plan.return_value = plan
    result, choice = plan_rollback(Mock(), options)
    assert (choice is None) is bool(why)
    assert not why or why in result.all_diagnostics[-1].message


def test_the_reconcile_destroys_nothing_and_replaces_only_the_planned_commit(engine):
    apply_rollback(Mock(), PARTIAL, REQUEST)
    _, request, _ = engine.reconcile.call_args.args
    assert (request.no_destroy, request.is_rollback_command, request.job_limits.planned_against) == (True, True, "v2")
    assert (request.units, request.source.override, request.reason) == (("web",), "v1", "rollback")
    assert not engine.promote.called


def test_a_stop_is_continued_with_a_range(engine):
    engine.reconcile.return_value = report(Code.APPROVAL_MISSING)
    (stop,) = apply_rollback(Mock(), FOLLOWING, REQUEST).all_diagnostics
    assert stop.fix == "`nyl rollback -e dev --revision v1..v2`"


@pytest.mark.parametrize("severity", [Severity.WARNING, Severity.ERROR])
def test_the_reconcile_requires_the_next_promotion_to_succeed(engine, severity):
    engine.promote.return_value = report(Code.PROMOTE_ROLLBACK, severity)
    apply_rollback(Mock(), PROMOTED, REQUEST)
    assert engine.promote.call_args.args[1].expect_sequence == 3
    assert engine.reconcile.called is (severity is Severity.WARNING)


def test_a_release_after_the_plan_stops_the_promotion_and_the_reconcile(engine):
    engine.promotion_to_record.side_effect = NylError(Code.SOURCE_SUPERSEDED, "", "")
    assert apply_rollback(Mock(), PROMOTED, REQUEST).exit is not Exit.OK
    assert (engine.promote.called, engine.reconcile.called) == (False, False)


def test_a_range_and_a_plan_are_compared_with_the_stored_state(world):
    good = world.environment().unit("web").commit(push=False)
    reconciled(initialised(world))
    project = workspace(world)
    for revision in (good, f"{good}..main"):
        assert find_rollback(project, "dev", revision).rollback.restored == good
    assert "expired" in refusal(lambda: find_rollback(project, "dev", "..0123456789ab"), Code.ROLLBACK_REFUSED)
    refusal(lambda: rollback.promotion_to_record(project, FOLLOWING), Code.SOURCE_SUPERSEDED)
