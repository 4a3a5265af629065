"""Every command reports the same cause for a stop, and its fix lifts the stop without destroying anything unseen."""

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from nyl.engine.model.results import ReportKind
from nyl.engine.model.stops import Cause
from nyl.report.schema_files import report_schema
from tests.scenarios.stops.project import Project, deployed_project, disk_of, restored
from tests.scenarios.stops.readers import Reader, WorkflowReader
from tests.scenarios.stops.table import ROWS, Row

_MAX_FIXES = 3


def causes(project: Project, row: Row) -> dict[str, str | None]:
    """Return the cause that each of the row's other commands reports."""
    found = {}
    for line in row.agreeing:
        call = project.report(*line.format(environment=row.environment).split(), exits=None)
        found[line] = call.unit(row.unit, row.environment).get("cause")
    return found


def follow_fixes(reader: Reader, row: Row) -> None:
    """Follow the row's fix, and those of any later stops."""
    assert reader.unit(row.unit).get("cause") == row.cause, reader.output
    fix = reader.fix(row.waits_for or row.unit)
    row.manual_step(reader.project)
    reader.follow(fix, row.unit, row.alternative)
    for _ in range(_MAX_FIXES - 1):
        if "cause" in reader.unit(row.unit):
            reader.follow(reader.fix(row.unit), row.unit)
    story = "\n".join([*reader.steps, reader.output])
    assert "cause" not in reader.unit(row.unit), story
    assert tuple(map(disk_of, reader.destroyed)) == row.destroys, story


def in_a_terminal(project: Project, row: Row) -> None:
    # A plan predicts a reconcile, but the state contains a teardown only after it was requested.
    is_request = row.command.startswith("teardown")
    predicted = {} if is_request else causes(project, row)
    reader = Reader(project, row.environment, row.requested)
    reader.run(f"nyl {row.command.format(environment=row.environment)}")
    reported = causes(project, row) if is_request else predicted
    assert reported == dict.fromkeys(row.agreeing, row.cause)
    follow_fixes(reader, row)


def in_workflows(project: Project, row: Row) -> None:
    reader = WorkflowReader(project, row.environment, row.requested)
    if row.workflow:
        reader.dispatch(row.workflow, **row.form)
    else:
        name, _, environment, *options = row.command.format(environment=row.environment).split()
        reader.use_action(command=name, environment=environment, args="\n".join(options))
    follow_fixes(reader, row)


def cases() -> Iterator[object]:
    """A slow row builds its situation once for both readers."""
    for row in ROWS:
        checks = [in_a_terminal, in_workflows] if row.in_workflows else [in_a_terminal]
        if row.is_quick:
            yield pytest.param(row, [checks.pop(0)], id=f"{row.name}-quick")
        if checks:
            yield pytest.param(row, checks, id=row.name, marks=[pytest.mark.slow, pytest.mark.long])


def test_every_cause_has_a_row() -> None:
    # These stops need SOPS. The tests in ../runs follow them.
    assert {row.cause for row in ROWS} == set(Cause) - {Cause.ROTATION, Cause.OLDER_SECRET}


def test_the_manual_and_the_schemas_list_every_cause() -> None:
    root = Path(__file__).parents[3]
    page = (root / "docs/reference/causes.md").read_text().partition("## Why a unit ran")[0]
    assert set(re.findall(r"^\| `([a-z-]+)` \|", page, re.MULTILINE)) == set(Cause)
    for kind in (ReportKind.PLAN, ReportKind.RECONCILE, ReportKind.STATUS, ReportKind.TEARDOWN):
        assert set(report_schema(kind)["$defs"]["unit"]["properties"]["cause"]["enum"]) == set(Cause)


@pytest.mark.parametrize(("row", "checks"), list(cases()))
def test_the_fix_lifts_the_stop(row: Row, checks: list[Callable[[Project, Row], None]], tmp_path: Path) -> None:
    project = deployed_project(tmp_path / "world")
    row.build(project)
    for check in checks[:-1]:
        with restored(project.tmp):
            check(project, row)
    checks[-1](project, row)
