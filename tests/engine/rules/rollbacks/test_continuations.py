"""Every command that continues a rollback is `nyl rollback` again."""

import pytest

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import Sentence, parse_command
from nyl.engine.model.results import Deployment, EnvironmentReport, Incident, Report, ReportKind
from nyl.engine.rules.rollbacks.continuations import Continuation
from nyl.engine.rules.rollbacks.pause_messages import overtaken_error

ROLLBACK = "nyl rollback -e prod --revision v1..v2 --yes"


def rewritten(**fields):
    report = Report(ReportKind.RECONCILE, (EnvironmentReport("prod", **fields),))
    return Continuation(parse_command(ROLLBACK)).report(report).environments[0]


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("nyl reconcile -e prod --source v1 --no-destroy", ROLLBACK),
        ("nyl reconcile -e prod --unit db --approve db=1", f"{ROLLBACK} --approve db=1"),
        ("nyl reconcile -e prod --leaving --allow-teardown-of db", f"{ROLLBACK} --allow-teardown-of db"),
        ("nyl plan -e prod --unit db", "nyl rollback -e prod --revision v1..v2 --dry-run"),
        ("nyl rollback -e prod --revision v1", "nyl rollback -e prod --revision v1 --yes"),
        ("nyl reconcile -e dev", None),
        ("nyl reconcile -e prod --unit db --reapply --source v1", None),
        ("nyl hold -e prod --unit db", None),
    ],
)
def test_a_fix_keeps_only_its_permissions(line, expected):
    problem = Diagnostic(Code.USAGE, "Stopped.", Sentence(parse_command(line)))
    assert rewritten(diagnostics=(problem,)).diagnostics[0].fix == f"`{expected or line}`"


def test_a_denial_offers_another_policy_or_a_hold():
    denial = Diagnostic(Code.POLICY_DENIED, "Denied.", "fix the unit", unit="db")
    change_policy, hold = rewritten(diagnostics=(denial,)).diagnostics[0].fix.split("; ")
    assert change_policy.endswith(f"allows this plan, pull it, then run `{ROLLBACK}`")
    assert hold.endswith(f"run `nyl hold -e prod --unit db --reason rollback`, then `{ROLLBACK}`")


def test_a_denied_teardown_can_still_be_abandoned():
    fix = Sentence(parse_command("nyl recover -e prod --unit db --abandon-teardown"))
    assert rewritten(diagnostics=(Diagnostic(Code.POLICY_DENIED, "Denied.", fix, unit="db"),)).diagnostics[0].fix == fix


def test_the_approval_of_a_teardown_names_its_unit():
    fix = Sentence(parse_command("nyl reconcile -e prod --allow-teardown"))
    problem = Diagnostic(Code.TEARDOWN_PENDING, "Stopped.", fix, unit="cache")
    assert rewritten(diagnostics=(problem,)).diagnostics[0].fix == f"`{ROLLBACK} --allow-teardown-of cache`"


def test_an_overtaken_rollback_is_started_again_instead_of_its_jobs():
    (error,) = rewritten(diagnostics=overtaken_error("prod", "v2", "v3").diagnostics).diagnostics
    assert "run `nyl rollback -e prod --revision v1 --yes` and review" in error.fix


def test_a_failed_rollback_leads_to_the_last_complete_deployment():
    steps = (parse_command("nyl reconcile -e prod --source v0"),)
    section = rewritten(incident=Incident("v1", Deployment("v0", Instant(0)), rollback=steps))
    assert section.incident.rollback[0].line == ROLLBACK.replace("v1..v2", "v0..v1")
    assert rewritten(incident=Incident("v1")).incident == Incident("v1")


def test_another_revision_keeps_repeated_options():
    continuation = Continuation(parse_command(f"{ROLLBACK} --approve db --approve web"))
    restart = continuation.command(parse_command("nyl rollback -e prod --revision v1"))
    assert (list(restart.values("revision")), list(restart.values("approve"))) == (["v1"], ["db", "web"])
