"""A run and its plan get the same findings of the guards."""

from types import SimpleNamespace

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.engine.model.requests import ReconcileRequest, Selection
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.rules.plans.limits import RunLimits
from nyl.engine.rules.rollbacks.hotfixes import LostHotfix
from nyl.engine.rules.rollbacks.stage_messages import unfinished_stage_objection
from nyl.engine.run.assessment import Assessment
from nyl.engine.run.pauses import PauseChange
from nyl.engine.source_commit.hotfix_warnings import EndedOverride
from nyl.engine.source_commit.hotfixes import Hotfixes
from nyl.engine.source_commit.source_checks import SourceFindings
from tests.engine.builders import Estate, environment, unit

PREPARED = SimpleNamespace(name="dev", environment=environment(), source=Source("v3"))
REQUEST = ReconcileRequest(Selection(("dev",)))
FIRST = Diagnostic(Code.STAGE_UNFINISHED, "First.", "wait", environment="dev")
SECOND = Diagnostic(Code.SOURCE_SUPERSEDED, "Second.", "plan again", environment="dev")
LOSING = PauseChange(hotfixes=Hotfixes(lost=(LostHotfix("hotfix", ("web",), ("web.yaml",)),)))
UNSTOPPED = PauseChange()


def assessment(*objections, pausing=UNSTOPPED, ended=None):
    resolved = SimpleNamespace(prepared=PREPARED, resolver=None, removals=SimpleNamespace(warnings=()), rotations=None)
    return Assessment(
        source=SourceFindings(PREPARED, ended),
        resolved=resolved,
        pausing=pausing,
        objections=objections,
        reviews=SimpleNamespace(limits=RunLimits()),
        warnings=(),
    )


def error_of(assessed):
    with pytest.raises(NylError) as error:
        assessed.check(REQUEST)
    return error.value.diagnostic


def test_a_run_fails_with_the_first_objection():
    assert error_of(assessment(FIRST, SECOND)) == FIRST


def test_a_plan_warns_about_every_objection():
    expected = tuple(replace(each, severity=Severity.WARNING) for each in (FIRST, SECOND))
    assert assessment(FIRST, SECOND).plan_warnings() == expected


def test_a_lost_hotfix_comes_before_an_objection():
    assert error_of(assessment(FIRST, pausing=LOSING)).code is Code.HOTFIX_UNMERGED


@pytest.mark.parametrize(("pausing", "text"), [(UNSTOPPED, "returns from commit"), (LOSING, "The deployment stops")])
def test_a_plan_warns_once_about_a_removed_hotfix(pausing, text):
    [warning] = assessment(pausing=pausing, ended=EndedOverride("hotfix", ("web",), is_readable=True)).plan_warnings()
    assert text in warning.message


@pytest.mark.parametrize(
    ("stage", "changing", "objects"), [("staging", {"web"}, True), ("staging", set(), False), (None, {"web"}, False)]
)
def test_an_unfinished_stage_stops_only_changes(stage, changing, objects):
    assert (unfinished_stage_objection("dev", RunLimits(unfinished_stage=stage), changing) is not None) is objects


@pytest.mark.parametrize("question", ["ready", "inspectable"])
def test_no_unit_starts_before_the_limits_are_applied(question):
    resolver = Estate(unit("db")).unreviewed_resolver()
    assert resolver.has_work(None)
    with pytest.raises(RuntimeError, match="limits have not been applied"):
        getattr(resolver, question)(None)
