"""The record at the end of a result comment."""

import hashlib

import pytest

from nyl.engine.model.results import Result, UnitReport
from nyl.report.documents import report_document
from nyl.report.markdown.result_record import RECORD_SIZE, ResultRecord, read_result, result_comment
from tests.report.builders import RUN, reconciled, unit

COMMIT = hashlib.sha256().hexdigest()


def comment(previous: str, *units: UnitReport, room: int = 60_000) -> str:
    return result_comment("Report", report_document(reconciled(*units)), COMMIT, previous, len("Report") + room)


@pytest.mark.parametrize(
    ("later", "is_kept"),
    [
        ([unit("a", Result.FAILED, run=RUN), unit("b", Result.EXECUTED)], True),
        ([], True),
        ([unit("a", Result.FAILED, run="another")], False),
        ([unit("a", Result.EXECUTED)], False),
    ],
)
def test_an_output_is_repeated_while_it_is_the_units_last(later: list[UnitReport], is_kept: bool) -> None:
    failed = comment("", unit("a", Result.FAILED, tool_error="disk full"))
    assert comment(comment(failed, *later), *later).count("disk full") == is_kept


@pytest.mark.parametrize("room", [RECORD_SIZE, 3_000])
def test_outputs_are_shortened_to_fit(room: int) -> None:
    output = "\n".join(hashlib.sha256(bytes(line)).hexdigest() for line in range(100))
    failed = comment("", unit("a", Result.FAILED, tool_error=output))
    text = comment(failed, unit("b", Result.AWAITING_APPROVAL), room=room)
    assert len(text.encode()) <= len("Report") + room
    assert read_result(text).waits
    assert (output[-64:] in text) is (room > RECORD_SIZE)


@pytest.mark.parametrize(
    ("text", "record"),
    [
        ("## Reconcile of `dev`: 1 executed, 1 awaiting approval", ResultRecord(waits=True)),
        ("## Reconcile of `dev`: 1 executed", ResultRecord(is_clean=True)),
        ("<!-- nyl:result v1 AAAA -->", ResultRecord()),
    ],
)
def test_a_comment_of_an_earlier_release_or_with_a_corrupt_record_is_read(text: str, record: ResultRecord) -> None:
    assert read_result(text) == record
