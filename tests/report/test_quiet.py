"""The warnings that people see although their units have rows."""

from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.exits import Exit
from nyl.core.sentences import Sentence, command, commands_of
from nyl.core.structs import replace
from nyl.engine.commands.hook.push_plans import PushPlan
from nyl.engine.model.results import LEFT_OWNERSHIP_SET, Leaving, LeavingEffect, LeavingReason
from nyl.engine.removal.reports.leaving_reports import leaving_warning
from nyl.report.findings import worded_diagnostics
from nyl.report.pushes import for_terminal, plan_chunks
from nyl.report.quiet import without_redundant_warnings
from tests.report.builders import leaver, reconciled, unit, warning

LEAVES = {
    "leaving": (Leaving("db", LeavingReason.REMOVED, LeavingEffect.TEARDOWN),),
    "diagnostics": (warning(Code.PLAN_UNITS_LEAVING),),
}
KEPT = {
    "the leaving unit has no row": reconciled(unit("web"), **LEAVES),
    "it explains the exit code of --fail-on-leaving": reconciled(leaver("db"), exit_hints=(Exit.ERROR,), **LEAVES),
    "the row is about a new unit": reconciled(unit("db"), diagnostics=(warning(Code.UNIT_RELEASED, unit="db"),)),
}


@pytest.mark.parametrize("report", KEPT.values(), ids=KEPT)
def test_a_warning_stays_if_it_says_more_than_the_rows(report: Any) -> None:
    assert without_redundant_warnings(report) == report


def test_people_do_not_read_about_the_ownership_set() -> None:
    leaves = {**LEAVES, "diagnostics": (leaving_warning("dev", LEAVES["leaving"]),)}
    (kept,) = without_redundant_warnings(reconciled(leaver("db"), exit_hints=(Exit.ERROR,), **leaves)).all_diagnostics
    assert kept.message == "dev no longer includes 1 unit: db (removed)"
    assert "--fail-on-leaving" not in kept.fix


def test_the_hook_lists_a_leaving_unit_once_on_a_terminal() -> None:
    report = reconciled(leaver("db"), **LEAVES)
    planned = PushPlan(replace(report, environments=(replace(report.environments[0], source="1" * 40),)))
    shown = for_terminal(planned)
    assert "ownership set" in "".join(plan_chunks(planned))
    assert "ownership set" not in "".join(plan_chunks(shown))
    assert not shown.report.all_diagnostics


def test_no_one_is_told_to_delete_the_resources_that_a_preview_shared() -> None:
    released = warning(Code.UNIT_RELEASED, unit="zone")
    shared = warning(Code.PREVIEW_SHARED, unit="zone")
    fixes = [each.fix for each in worded_diagnostics(reconciled(), (released, shared))]
    assert fixes == ["see NYL-PREVIEW-SHARED", shared.fix]


def test_the_combined_teardowns_of_a_rollback_are_not_a_dry_run() -> None:
    names = ("db", "queue")
    review = command("rollback", "dev", dry_run=True)

    def pending(name: str) -> Any:
        fix = Sentence(review, ", then ", command("rollback", "dev", allow_teardown_of=name))
        return replace(warning(Code.TEARDOWN_PENDING, unit=name), message=Sentence(LEFT_OWNERSHIP_SET), fix=fix)

    leaving = tuple(Leaving(name, LeavingReason.REMOVED, LeavingEffect.TEARDOWN) for name in names)
    report = reconciled(*map(leaver, names), leaving=leaving, diagnostics=tuple(map(pending, names)))
    (merged,) = without_redundant_warnings(report).all_diagnostics
    assert list(commands_of(merged.fix)) == [review, command("rollback", "dev", allow_teardown_of=names)]
