"""The check that a page's commands work and print what the page shows."""

from pathlib import Path

import pytest

from nyl.core.codes import Code
from tests.support.manual import Step, follow, shows


def test_hashes_times_and_line_breaks_may_differ() -> None:
    step = Step("", "Plan at 5e1124de\n...\n  done in\n  0.4s\n")
    assert shows(step, "Plan at 12345678\nmore\ndone in 12.0s\n")
    assert not shows(step, "Plan at 12345678\nfailed in 12.0s\n")
    assert not shows(step, "Plan at 12345678\ndone in 12.0s\nmore\n")
    assert shows(step, "reading the project (0.8s)\nPlan at 12345678\ndone in 12.0s\n")


@pytest.mark.parametrize("step", [Step("false"), Step("true  # exits 2"), Step("echo one", "two\n")])
def test_a_wrong_exit_code_or_output_fails(tmp_path: Path, step: Step) -> None:
    with pytest.raises(AssertionError, match=r"step failed|other output"):
        follow(tmp_path, step)


def test_a_page_fails_if_its_command_reads_an_unlisted_file(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match="`files` is incomplete"):
        follow(tmp_path, Step(f"echo warning {Code.INPUT_UNLISTED.value}"))
