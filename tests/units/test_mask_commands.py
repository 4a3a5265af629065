"""A tool's `add-mask` command hides its value, however the bytes arrive."""

from types import SimpleNamespace

import pytest

from nyl.cli.shared.runner_masks import mask_commands
from nyl.core.mask_commands import requested_masks, requested_values, without_commands
from nyl.core.masking import Masker, tool_masker
from nyl.units.context import capturing_script
from nyl.units.outcomes import Planned
from nyl.units.public_outcomes import masked, public_plan
from nyl.units.streams import LONGEST_LINE, LastLines, MaskedStream, Transcript
from tests.units.building import shown


@pytest.fixture(autouse=True)
def no_earlier_requests(monkeypatch):
    monkeypatch.setattr(requested_masks, "values", ())


@pytest.mark.parametrize(
    ("line", "values"),
    [
        ("::add-mask::a b::c", ["a b::c"]),
        (" \t::ADD-Mask::a b\r\n", ["a b"]),
        ("::add-mask key=a:b::a b", ["a b"]),
        ("\x1b[0m::add-mask::a b\x1b[0m", ["a b"]),
        ("::add-mask::a%0D%0Ab%250A%3B", ["a\r\nb%0A%3B", "a%0D%0Ab%250A%3B"]),
        ("text ##[add-mask]a b%3B%5D", ["a b;]", "a b%3B%5D"]),
        ("terraform_data.a: (local-exec): ::add-mask::a b", ["a b"]),
        ("Logging in... ::add-mask::token", ["token"]),
        ("::add-mask::", []),
        ("::add-mask:: \t", []),
        ("::add-masks::a", []),
        ("::error::a", []),
        ('  + run = "echo ::add-mask::$token"', []),
        ("print ::add-mask::VALUE to hide a value", []),
    ],
)
def test_commands_are_read_as_the_runner_reads_them(line, values):
    assert requested_values(line) == values


@pytest.mark.parametrize("size", [1, 7, 1000])
@pytest.mark.parametrize(
    ("output", "lines"),
    [
        (b"::add-mask::s3cret\r\nit is s3cret\n", ["it is ***"]),
        (b"::add-mask::line one%0Aline two\nline two\n", ["***"]),
        (b"+ echo '::add-mask::a$b c'\n::add-mask::a$b c\n", ["+ echo '::add-mask::***"]),
        (b'{"run": "echo ##[add-mask]$a", "id": 1}', ['{"run": "echo ##[add-mask]$a", "id": 1}']),
        (b"::add-mask::a\n\nbanana\n::add-mask::s3cret", ["", "banana"]),
    ],
)
def test_a_command_hides_its_value_and_is_not_shown(output, lines, size):
    assert shown(output, size) == lines


@pytest.mark.slow
def test_a_command_longer_than_a_line_is_not_shown_in_chunks():
    assert shown(b"::add-mask::" + b" " * 2 * LONGEST_LINE + b"s3cret\ns3cret", 4096) == ["***"]


def test_the_last_lines_hide_a_long_value_that_preceded_its_command():
    masker = Masker()
    tail = LastLines(lambda line: None)
    transcript = Transcript(tail, masker)
    transcript.feed(b"+ token=" + b"ab" * 200 + b"\n")
    transcript.feed(b"::add-mask::" + b"ab" * 200 + b"\n")
    tail.mask_again(masker)
    assert tail.lines == ("+ token=***",)


def test_data_on_stdout_loses_only_the_commands_that_have_their_own_line():
    written = []
    MaskedStream(written.append, Masker()).feed(b'::add-mask::s3cret\ns3cret\n{"a": "##[add-mask]value"}\n')
    assert written == ['***\n{"a": "##[add-mask]value"}\n']


def test_a_plan_keeps_every_byte_except_its_commands():
    assert without_commands(b"::add-mask::a\r\n\xff\r\n+ echo ::add-mask::$a\n") == b"\xff\r\n+ echo ::add-mask::$a\n"


def test_a_request_reaches_running_units_but_spares_their_names_outputs_and_planned_values():
    running = tool_masker((), {}, (), ["dev", "database"])
    tool_masker((), {}, (), ["dev", "login"]).request(["s3cret", "database", "1234"])
    assert running.mask("s3cret of database") == "*** of database"
    assert not running.reveals("s3cret")
    plan = Planned("1234", "sha256:abcd", values={"a.b1234": {"/size": "sha256:1234"}})
    public = masked(public_plan(SimpleNamespace(kind="OpenTofu"), plan, running, None), running)
    assert (public.text, public.values) == ("***", plan.values)


def test_the_runner_receives_no_text_that_would_make_it_drop_a_job_output():
    values = ["true", "production", "[\n  100% secret\n]"]
    assert mask_commands(values, ["production"]) == ["::add-mask::100%25 secret"]


def test_a_command_on_captured_stdout_takes_effect_before_later_stderr(bench):
    script = 'for n in $(seq 100 199); do echo noise >&2; echo "::add-mask::token$n"; echo "token$n" >&2; done'
    with capturing_script(bench.context, bytes):
        bench.context.run(["sh", "-c", script], capture_stdout=True)
    assert set(bench.lines) == {"noise", "***"}
