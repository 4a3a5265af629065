"""A command with several reports prints each warning once."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.engine.model.events import Announcement, Step, UnitOutput
from nyl.report.printed_warnings import PrintedWarnings

OF_UNIT = Diagnostic(Code.UNIT_FORWARD_ONLY, "it stays", "no action is needed", Severity.WARNING, "dev", "migrate")
OF_ENVIRONMENT = Diagnostic(Code.ENVIRONMENT_PAUSED, "this plan pauses dev", "", Severity.WARNING, "dev")
WITHHELD = replace(OF_UNIT, code=Code.VARIABLE_WITHHELD)
UNTRACKED = replace(OF_UNIT, code=Code.INPUT_UNTRACKED)
ERROR = replace(OF_UNIT, severity=Severity.ERROR)


@pytest.mark.parametrize(
    ("first", "second", "is_printed"),
    [
        (OF_UNIT, OF_UNIT, False),
        (OF_UNIT, replace(OF_UNIT, unit="seed"), True),
        (OF_UNIT, replace(OF_UNIT, fix="approve its digest"), True),
        (OF_ENVIRONMENT, replace(OF_ENVIRONMENT, message="dev is paused"), False),
        (OF_ENVIRONMENT, replace(OF_ENVIRONMENT, environment="prod"), True),
        (WITHHELD, replace(WITHHELD, unit="web"), False),
        (WITHHELD, replace(WITHHELD, message="another variable"), True),
        (UNTRACKED, replace(UNTRACKED, unit="web"), False),
        (ERROR, ERROR, True),
    ],
)
def test_a_later_report_prints_only_errors_and_new_warnings(first, second, is_printed):
    printed = PrintedWarnings()
    assert printed.take_new([first]) == [first]
    assert printed.take_new([second]) == [second] * is_printed


def test_one_report_prints_all_its_warnings():
    warnings = [OF_ENVIRONMENT, replace(OF_ENVIRONMENT, message="another")]
    assert PrintedWarnings().take_new(warnings) == warnings


def test_the_progress_does_not_announce_a_printed_warning():
    printed = PrintedWarnings()
    printed.take_new([OF_UNIT])
    assert printed.is_repeated_by(UnitOutput("dev", "db", Announcement(OF_UNIT, "nyl: ")))
    assert printed.is_repeated_by(Step("dev", Announcement(OF_UNIT)))
    assert not printed.is_repeated_by(Step("dev", Announcement(OF_ENVIRONMENT)))
    assert not printed.is_repeated_by(UnitOutput("dev", "db", OF_UNIT.message))
