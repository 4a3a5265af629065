"""People read plain words, while JSON and a pipe's records keep theirs."""

from pathlib import Path

import pytest

from nyl.cli.shared.output import Form, emit
from nyl.core.sentences import Sentence
from nyl.engine.model.results import Action, Finding, ForecastBasis, Report, ReportKind, Result
from nyl.engine.model.stops import Cause, ProducerWait, Stop
from nyl.report.markdown.comment import markdown_text
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.operations import initialization_text, publication_text
from nyl.report.promotions import records_text
from nyl.report.reasons import reason_text
from nyl.report.report_files import Target
from nyl.report.summaries import result_summary
from nyl.report.terminal_layout import terminal_chunks
from nyl.report.text import report_text
from tests.report.builders import NEW, reconciled, section, unit, warning
from tests.support.manual import run_script
from tests.support.worlds.world import World


def test_only_a_pipe_calls_a_removed_unit_released() -> None:
    report = reconciled(unit("smoke", Result.RELEASED))
    for text in ("".join(terminal_chunks(report)), result_summary(report), markdown_text(report, MarkdownContext())):
        assert "removed (resources kept)" in text
        assert "released" not in text
    assert "released" in report_text(report)


def test_a_drift_report_does_not_imply_that_unchecked_units_are_clean() -> None:
    units = (unit("a", Finding.ERROR), unit("b", Finding.UNVERIFIED), unit("c", Finding.CLEAN))
    report = Report(ReportKind.VERIFY, (section(*units),))
    assert "1 unchecked unit, 1 unchanged unit" in markdown_text(report, MarkdownContext())
    assert "1 could not be checked" in result_summary(report)


@pytest.mark.parametrize(
    ("created", "expected"),
    [
        ({"dev", "prod"}, "Created nyl's state for dev, prod.\n"),
        ({"prod"}, "Created nyl's state for prod; it already exists for dev.\n"),
        (set(), "nyl's state already exists for dev, prod.\n"),
    ],
)
def test_state_init_prints_one_sentence(created: set[str], expected: str) -> None:
    sections = tuple(
        section(environment=name, written=frozenset({"desired"} if name in created else ())) for name in ("dev", "prod")
    )
    assert initialization_text(Report(ReportKind.OPERATION, sections)) == expected


@pytest.mark.parametrize(("commits", "expected"), [(0, "has no local changes"), (7, "Published the local changes")])
def test_state_publish_prints_one_sentence(commits: int, expected: str) -> None:
    assert expected in publication_text(Report(ReportKind.OPERATION, (section(),), details={"commits": commits}))


@pytest.mark.parametrize(
    ("environ", "quoted"), [({}, "no receipt"), ({"NYL_ACTION_COMMAND": "reconcile"}, "not deployed yet")]
)
def test_json_messages_are_reworded_only_for_annotations(tmp_path: Path, environ: dict[str, str], quoted: str) -> None:
    waits = warning(message=Sentence("web waits: ", NEW), unit="web")
    report = reconciled(unit("web", Result.AWAITING_APPROVAL, reason=NEW), diagnostics=(waits,))
    file = tmp_path / "report.json"
    emit(report, Form.TEXT, [Target(file)], environ=environ, secrets=())
    assert f'"message": "web waits: {quoted}"' in file.read_text()
    assert '"reason": "no receipt"' in file.read_text()


@pytest.mark.slow
def test_a_piped_recovery_gives_the_next_step_on_stderr(tmp_path: Path) -> None:
    world = World(tmp_path)
    world.environment().unit("app", script="exit 1").initialise().reconcile(exits=3)
    ended = world.nyl("recover", "-e", "dev", "--unit", "app", "--retry", "--reason", "Fixed")
    assert "Run `nyl reconcile -e dev` to continue" in ended.stderr
    assert "to continue" not in ended.stdout


@pytest.mark.slow
def test_a_plan_mentions_a_likely_rename_before_its_command(tmp_path: Path) -> None:
    world = World(tmp_path)
    world.environment().unit("web", script="echo deploy", teardown=["true"]).initialise().reconcile()
    world.remove("units/web.yaml").unit("site", script="echo deploy", teardown=["true"]).commit()
    shown = run_script("nyl plan -e dev || true", world.project, world.environ)
    assert "nyl reconcile" in shown.partition("If you renamed a unit")[2]


@pytest.mark.parametrize(
    ("forecast", "expected"),
    [
        (None, "runs after `db` if its outputs change; otherwise it stops: drifted"),
        (ForecastBasis(), "runs after `db`"),
        (ForecastBasis(stop=Stop(Cause.POLICY_DENIED)), "runs after `db`; a policy would deny this plan"),
        (ForecastBasis(unchanged=True, stop=Stop(Cause.DRIFTED, "other")), "does not run after `db`: drifted"),
    ],
)
def test_the_forecast_decides_which_stop_of_a_waiting_unit_is_mentioned(forecast, expected) -> None:
    wait = ProducerWait(("db",), reads=("db",), stop_if_unchanged=Stop(Cause.DRIFTED, "drifted"))
    assert reason_text(unit("app", Action.BLOCKED, wait=wait, forecast=forecast)) == expected


def test_an_empty_list_of_promotions_says_so() -> None:
    assert records_text([]) == "no promotions\n"
