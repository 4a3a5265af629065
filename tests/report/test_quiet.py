"""The warnings that people see although their units have rows."""

from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.exits import Exit
from nyl.engine.model.results import Leaving, LeavingEffect, LeavingReason
from nyl.report.quiet import quieted
from nyl.report.reasons import worded_diagnostics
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
    assert quieted(report) == report


def test_no_one_is_told_to_delete_the_resources_that_a_preview_shared() -> None:
    released = warning(Code.UNIT_RELEASED, unit="zone")
    shared = warning(Code.PREVIEW_SHARED, unit="zone")
    fixes = [each.fix for each in worded_diagnostics(reconciled(), (released, shared))]
    assert fixes == ["see NYL-PREVIEW-SHARED", shared.fix]
