from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, Severity
from nyl.core.exits import Exit
from nyl.engine.model.events import Event, OutputEnded, Step, UnitEnded, UnitOutput, UnitStarted
from nyl.engine.model.results import Result
from nyl.github.actions import (
    SHOWN,
    SUMMARY_LIMIT,
    add_to_summary,
    annotations,
    new_token,
    output_text,
    workflow_command,
    write_outputs,
)
from nyl.github.unit_groups import UnitGroups
from tests.support.actions.commands import KNOWN, Command, Processed, parse, process
from tests.support.actions.files import RunnerFiles, parse_values


def annotated(
    *diagnostics: Diagnostic, ended: Exit = Exit.ERROR, is_file: Callable[[str], bool] = lambda _file: True
) -> list[Command]:
    log = process(annotations(diagnostics, ended, is_file))
    assert not log.text
    return log.commands


def error(number: int = 0, **fields: object) -> Diagnostic:
    return Diagnostic(Code.RESOURCE_INVALID, f"Wrong {number}.", "mend it", **fields)  # type: ignore[arg-type]


def test_an_error_names_its_file_and_line_and_what_it_is_about() -> None:
    found = annotated(error(environment="dev", unit="db", location=Location("units/a, b.yaml", 7)))
    assert found == [
        Command(
            "error",
            {"title": "NYL-RESOURCE-INVALID (dev/db)", "file": "units/a, b.yaml", "line": "7"},
            "Wrong 0.\nfix: mend it",
        )
    ]


def test_a_location_that_is_not_a_file_of_the_repository_is_left_out() -> None:
    found = annotated(error(location=Location("desired/units/db.yaml")), is_file=lambda _file: False)
    assert "file" not in found[0].properties


def test_errors_come_before_warnings_and_each_once() -> None:
    warning = Diagnostic(Code.UNIT_LOG, "No log.", "", Severity.WARNING)
    found = annotated(warning, error(), error())
    assert [each.name for each in found] == ["error", "warning"]
    assert found[1].data == "No log."


def test_a_warning_of_what_failed_the_command_is_an_error() -> None:
    failed = Diagnostic(Code.UNIT_FAILED, "unit db failed", "", Severity.WARNING)
    uncertain = Diagnostic(Code.UNIT_UNCERTAIN, "unit web is uncertain", "", Severity.WARNING)
    assert [each.name for each in annotated(failed, uncertain, ended=Exit.UNCERTAIN)] == ["error", "error"]
    assert [each.name for each in annotated(failed, ended=Exit.OK)] == ["warning"]


def test_more_than_github_shows_are_counted_by_the_last() -> None:
    found = annotated(*(error(number) for number in range(SHOWN + 5)))
    assert len(found) == SHOWN
    assert found[-1].data.startswith("6 more errors")


def test_a_message_adds_no_command() -> None:
    found = annotated(Diagnostic(Code.GIT_FAILED, "said:\n::set-env name=A::b\n##[error]x", "x\n::stop-commands::y"))
    assert [each.name for each in found] == ["error"]


HOSTILE = [
    "plain",
    "two\nlines\r\nand more",
    "100%25 of %0A",
    "::set-env name=PATH::/tmp",
    "a, b: c = d ::stop-commands::x",
    "##[error]]; %3B",
    " blanks ",
]


@pytest.mark.parametrize("text", HOSTILE)
def test_the_runner_reads_back_what_a_command_reports(text: str) -> None:
    line = workflow_command("error", text, file=text.strip(), line="3")
    assert len(line.splitlines()) == 1
    assert parse(line, KNOWN) == Command("error", {"file": text.strip(), "line": "3"}, text)


def test_empty_properties_are_left_out() -> None:
    assert workflow_command("error", "x", file="", line="") == "::error::x"


def test_tokens_are_not_to_be_guessed() -> None:
    assert len({new_token() for _ in range(100)}) == 100
    assert len(new_token()) == 32


def tokens() -> Iterator[str]:
    return (f"token-{number}" for number in count())


class Shown:
    """What the runner makes of events; `reported` is the last word of each."""

    def __init__(self) -> None:
        known = tokens()
        self.groups = UnitGroups(lambda: next(known))
        self.lines: list[str] = []

    def of(self, *events: Event) -> Shown:
        for event in events:
            self.lines += self.groups.arrange(event, reported(event))
        return self

    def log(self) -> Processed:
        self.lines += self.groups.end()
        log = process(self.lines)
        assert not log.stopped
        assert not log.is_open
        return log

    def grouped(self) -> list[tuple[str, list[str]]]:
        return [(each.title, each.lines) for each in self.log().groups]


def reported(event: Event) -> list[str]:
    match event:
        case UnitStarted():
            return [f"{event.unit} started"]
        case UnitEnded():
            return [f"{event.unit} ended"]
        case UnitOutput():
            return [event.line]
        case Step():
            return [event.text]
    return []


def starts(unit: str) -> Event:
    return UnitStarted("dev", unit, "")


def ends(unit: str) -> Event:
    return UnitEnded("dev", unit, Result.EXECUTED, 1.0)


def silent(unit: str) -> Event:
    return OutputEnded("dev", unit)


def prints(unit: str, line: str) -> Event:
    return UnitOutput("dev", unit, line)


def test_a_units_output_is_folded_and_its_start_and_end_are_not() -> None:
    shown = Shown().of(starts("a"), prints("a", "1"), prints("a", "2"), ends("a"))
    assert shown.grouped() == [("dev/a", ["1", "2"])]
    assert shown.log().outside == ["a started", "a ended"]


def test_a_unit_that_prints_nothing_has_no_group() -> None:
    assert Shown().of(starts("a"), ends("a")).grouped() == []


def test_the_live_units_lines_are_there_immediately() -> None:
    shown = Shown().of(starts("a"), prints("a", "1"))
    assert shown.lines[-1] == "1"


def test_another_units_lines_wait_until_it_ends() -> None:
    shown = Shown().of(
        starts("a"), starts("b"), prints("a", "a1"), prints("b", "b1"), prints("a", "a2"), prints("b", "b2")
    )
    assert "b1" not in shown.lines
    shown.of(ends("b"), prints("a", "a3"), ends("a"))
    assert shown.grouped() == [("dev/a", ["a1", "a2"]), ("dev/b", ["b1", "b2"]), ("dev/a (continued)", ["a3"])]


def test_when_the_live_unit_ends_the_next_shows_what_it_kept_and_continues_live() -> None:
    shown = Shown().of(prints("a", "a1"), prints("b", "b1"), prints("c", "c1"), ends("a"))
    assert shown.lines[-1] == "b1"
    assert shown.of(prints("b", "b2")).lines[-1] == "b2"
    assert shown.grouped() == [("dev/a", ["a1"]), ("dev/b", ["b1", "b2"]), ("dev/c", ["c1"])]


def test_a_finished_step_makes_room_for_the_next_unit_and_does_not_affect_others() -> None:
    shown = Shown().of(prints("a", "a1"), prints("b", "b1"), silent("c"), prints("a", "a2"), silent("a"))
    assert shown.lines[-1] == "b1"
    shown.of(silent("b"), prints("a", "a3"), silent("a"), ends("a"))
    assert shown.grouped() == [("dev/a", ["a1", "a2"]), ("dev/b", ["b1"]), ("dev/a", ["a3"])]
    assert shown.log().outside == ["a ended"]


def test_words_of_nyl_close_a_group_that_the_next_line_opens_again() -> None:
    shown = Shown().of(prints("a", "1"), Step("dev", "waiting"), prints("a", "2"))
    assert shown.grouped() == [("dev/a", ["1"]), ("dev/a (continued)", ["2"])]
    assert shown.log().outside == ["waiting"]


def test_units_take_turns_while_the_live_one_is_silent() -> None:
    shown = Shown().of(prints("a", "a1"), prints("b", "b1"))
    shown.lines += shown.groups.on_idle(["still running"])
    assert shown.lines[-1] == "b1"
    shown.of(prints("b", "b2"), prints("a", "a2"), ends("b"), ends("a"))
    assert shown.grouped() == [("dev/a", ["a1"]), ("dev/b", ["b1", "b2"]), ("dev/a (continued)", ["a2"])]
    assert shown.log().outside == ["still running", "b ended", "a ended"]


def test_remaining_output_is_shown_at_the_end() -> None:
    assert Shown().of(prints("a", "a1"), prints("b", "b1")).grouped() == [("dev/a", ["a1"]), ("dev/b", ["b1"])]


def test_much_kept_output_comes_back_whole() -> None:
    shown = Shown().of(prints("a", "a"), *(prints("b", "x" * 1000) for _ in range(2000)), ends("a"), ends("b"))
    assert shown.grouped()[1] == ("dev/b", ["x" * 1000] * 2000)


def test_the_runner_obeys_nothing_that_a_unit_prints() -> None:
    hostile = [
        "::error::x",
        "  ::set-output name=a::b",
        "##[error]x",
        "text ##[add-mask]x",
        "::stop-commands::token-0",
        "::token-1::",
        "##[token-1]",
        "::endgroup::",
        "##[endgroup]",
    ]
    log = Shown().of(*(prints("a", line) for line in hostile), ends("a"), prints("b", "::add-mask::b"), ends("b")).log()
    assert [(each.name, each.data) for each in log.commands] == [
        ("group", "dev/a"),
        ("endgroup", ""),
        ("group", "dev/b"),
        ("endgroup", ""),
    ]
    assert log.groups[0].lines == hostile


VALUES = [
    "",
    "x",
    "a\nb",
    "a\r\nb",
    "EOF",
    "\n",
    "ends\n",
    "\n\nstarts",
    "name=value",
    "name<<EOF\nx\nEOF",
    " blank ",
    "é",
]


@pytest.mark.parametrize("value", VALUES)
def test_the_runner_reads_back_exactly_the_value(value: str, tmp_path: Path) -> None:
    files = RunnerFiles.create(tmp_path / "files")
    write_outputs(Path(files.variables()["GITHUB_OUTPUT"]), {"before": "1", "value": value, "after": "2"})
    assert files.outputs() == {"before": "1", "value": value, "after": "2"}


def test_a_delimiter_that_the_value_contains_is_not_used() -> None:
    tokens = iter(["taken", "free"])
    text = output_text("x", "a\ntaken\nb", lambda: next(tokens))
    assert text == "x<<free\na\ntaken\nb\nfree\n"
    assert parse_values(text) == {"x": "a\ntaken\nb"}


def test_a_line_that_another_writer_left_open_is_ended(tmp_path: Path) -> None:
    files = RunnerFiles.create(tmp_path / "files")
    path = Path(files.variables()["GITHUB_OUTPUT"])
    path.write_text("theirs=1")
    write_outputs(path, {"ours": "2"})
    assert files.outputs() == {"theirs": "1", "ours": "2"}


@pytest.mark.linux
def test_a_device_is_not_read_to_its_end() -> None:
    write_outputs(Path("/dev/null"), {"x": "1"})
    with pytest.raises(OSError, match="No space left"):
        write_outputs(Path("/dev/full"), {"x": "1"})


def test_markdown_is_added_behind_what_is_there(tmp_path: Path) -> None:
    path = tmp_path / "summary.md"
    path.write_text("# Theirs\n\n")
    add_to_summary(path, "# Ours\n")
    assert path.read_text() == "# Theirs\n\n# Ours\n\n"


def test_content_that_is_too_large_is_replaced_by_a_sentence(tmp_path: Path) -> None:
    path = tmp_path / "summary.md"
    add_to_summary(path, "é" * SUMMARY_LIMIT)
    assert "exceeds the job summary's size limit" in path.read_text()
    path.write_text("x" * (SUMMARY_LIMIT - 10))
    add_to_summary(path, "more than ten bytes")
    assert path.stat().st_size < SUMMARY_LIMIT
