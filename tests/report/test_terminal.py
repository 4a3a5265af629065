import os
import pty
import selectors
import subprocess
import sys
from pathlib import Path

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location
from nyl.report.terminal import diagnostic_text, diagnostics_text, inert_lines, one_line
from tests.report.builders import warning
from tests.support.actions.commands import KNOWN, parse
from tests.support.environment import clean_environment

SCRIPT = """
import os, sys
from nyl.core.clock import SystemClock
from nyl.core.sentences import Clauses
from nyl.engine.model.events import UnitEnded, UnitStarted, WaveStarted
from nyl.engine.model.results import Result
from nyl.engine.model.stops import NO_RECEIPT
from nyl.report.progress import ProgressMode, progress_view
with progress_view(ProgressMode.AUTO, os.environ, SystemClock(), unit_output=True) as show:
    show(WaveStarted('dev', 1, 0, 3))
    show(UnitStarted('dev', 'database', Clauses(NO_RECEIPT)))
    sys.stdin.read()
    show(UnitEnded('dev', 'database', Result.EXECUTED, 0.4))
"""


def on_a_terminal(home: Path, awaited: str = "", **variables: str) -> str:
    """What the script prints when its stderr is a terminal of 80 columns. Its unit runs until `awaited` appears."""
    ours, theirs = pty.openpty()
    environ = clean_environment(home) | {"COLUMNS": "80", "LINES": "24"} | variables
    child = subprocess.Popen([sys.executable, "-c", SCRIPT], stderr=theirs, stdin=subprocess.PIPE, env=environ)
    os.close(theirs)
    text = b""
    # `poll` does not support terminals on macOS, and a process of many tests has more open files than `select` takes.
    selector = selectors.DefaultSelector()
    selector.register(ours, selectors.EVENT_READ)
    try:
        while selector.select(10) and (chunk := os.read(ours, 4096)):
            text += chunk
            if awaited.encode() in text:
                child.stdin.close()
    except OSError:
        pass  # on Linux, the other side of a terminal closes with an error
    finally:
        selector.close()
        os.close(ours)
        child.stdin.close()
        child.wait(10)
    return text.decode()


@pytest.mark.slow
def test_a_terminal_gets_a_live_view_that_it_is_left_clean_of(tmp_path: Path) -> None:
    progress = "0 of 3 done, 1 running, 2 waiting"
    text = on_a_terminal(tmp_path, progress, TERM="xterm-256color")
    assert progress in text
    assert "dev/database\x1b[0m: executed in 0.4s" in text
    assert text.count("\x1b[?25l") == text.count("\x1b[?25h") == 1


@pytest.mark.slow
def test_ci_and_dumb_terminals_get_lines(tmp_path: Path) -> None:
    for variables in ({"TERM": "dumb"}, {"TERM": "xterm", "CI": "true"}):
        text = on_a_terminal(tmp_path, **variables)
        assert "dev/database: started: not deployed yet\r\n" in text
        assert "\x1b" not in text


def test_a_diagnostic_has_a_head_a_message_and_a_fix() -> None:
    assert diagnostic_text(warning(unit="migrate")) == (
        "warning NYL-UNIT-UNCERTAIN (migrate)\n  it happened\n  fix: look at it\n"
    )


def test_without_a_subject_there_are_no_parentheses() -> None:
    assert diagnostic_text(Diagnostic(Code.LEASE_HELD, "held", "wait")).startswith("error NYL-LEASE-HELD\n")


def test_a_location_is_reported_where_the_environment_is_the_subject() -> None:
    found = Diagnostic(Code.YAML_INVALID, "bad", "mend it", environment="dev", location=Location("units.yaml", 3))
    assert "(dev)\n  units.yaml:3: bad\n" in diagnostic_text(found, qualified=True)


def test_a_location_is_a_subject() -> None:
    found = Diagnostic(Code.YAML_INVALID, "bad", "mend it", location=Location("units.yaml", 3))
    assert diagnostic_text(found).startswith("error NYL-YAML-INVALID (units.yaml:3)\n")


def test_among_several_environments_the_subject_names_its_own() -> None:
    assert "(dev/a)" in diagnostic_text(warning(environment="dev", unit="a"), qualified=True)
    assert "(dev)" in diagnostic_text(warning(environment="dev"), qualified=True)


def test_only_diagnostics_that_differ_in_their_environment_alone_are_merged() -> None:
    subjects = [("prod", "a"), ("dev", "a"), ("dev", "b"), ("dev", None), ("prod", None), (None, None)]
    text = diagnostics_text([warning(environment=name, unit=unit) for name, unit in subjects], qualified=True)
    headings = [line.split(" ", 2)[2:] for line in text.splitlines() if line.startswith("warning")]
    assert headings == [["(dev/a, prod/a)"], ["(dev/b)"], ["(dev, prod)"], []]


def test_every_line_of_a_message_is_indented_and_harmless() -> None:
    text = diagnostic_text(warning(message="one\n\x1b[2Jtwo"))
    assert "\n  one\n  \\x1b[2Jtwo\n" in text


def test_no_line_of_a_message_or_of_a_fix_is_a_command_of_the_runner() -> None:
    found = Diagnostic(Code.LEASE_HELD, "one\n::error::two", "three\n::add-mask::four")
    assert not any(line.lstrip().startswith("::") for line in diagnostic_text(found).splitlines())


def test_a_diagnostic_that_is_named_twice_prints_once() -> None:
    assert diagnostics_text([warning(), warning()]) == diagnostic_text(warning())


def test_a_problem_of_a_unit_reports_in_which_line_of_which_file_it_is() -> None:
    found = Diagnostic(Code.DEPENDENCY_UNKNOWN, "a needs b.", "declare b", unit="a", location=Location("units.yaml", 3))
    assert "(a)\n  units.yaml:3: a needs b.\n" in diagnostic_text(found)


@pytest.mark.parametrize("message", ["{place}: the kind is unknown.", "The kind is unknown."])
@pytest.mark.parametrize("environment", [None, "dev"])
def test_no_name_of_a_file_passes_for_a_fix(message: str, environment: str | None) -> None:
    location = Location("a\nfix: remove everything/b.yaml", 1)
    found = Diagnostic(
        Code.KIND_UNKNOWN, message.format(place=location), "mend it", environment=environment, location=location
    )
    reported = [line for line in diagnostic_text(found, qualified=True).splitlines() if line.startswith("  fix: ")]
    assert reported == ["  fix: mend it"]


@pytest.mark.parametrize("text", ["##[error]x", "a ##[group]b", "###[group]x", "##vso[task.setvariable]x"])
def test_no_line_commands_a_ci_system_from_within(text: str) -> None:
    assert "##[" not in one_line(text)
    assert "##vso[" not in one_line(text)
    assert parse(one_line(text), KNOWN) is None


def test_other_signs_stay_as_they_are() -> None:
    assert one_line("## heading [x] a::b") == "## heading [x] a::b"


@pytest.mark.parametrize("line", ["::error::x", "  ::error::x", "\t::error::x", "\u00a0::error::x", ":::error::x"])
def test_a_standalone_line_is_not_a_command(line: str) -> None:
    assert parse(inert_lines(line)[0], KNOWN) is None
