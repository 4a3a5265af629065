"""Every command that nyl prints around a rollback is safe, immediately and after the fix is released."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.scenarios.stops.project import Project, restored
from tests.scenarios.stops.readers import Reader
from tests.scenarios.stops.rollbacks import ROLLBACK, ROLLBACK_ROWS, RollbackRow, Shop
from tests.support.worlds.pipeline import PATH

_APPROVALS = {"kubernetes": "--approve kubernetes=sha256:", "cache": "--allow-teardown"}
_STATUS = "nyl status -e prod"
_VERIFY = "nyl verify -e prod"
_PLAN = "nyl plan -e prod"
_PLAN_OF_V1 = f"{_PLAN} --source v1"


def printed(reader: Reader, line: str) -> Iterator[tuple[str, bool]]:
    """Yield each command that a command prints, and whether it must expire."""
    with restored(reader.project.tmp):
        reader.run_in_terminal(line)
    # These two print how to deploy a chosen commit or to repair drift, which continues no rollback.
    continues = line not in (_PLAN_OF_V1, _VERIFY)
    yield from ((step, continues or "--source" not in step) for step in reader.commands())
    for piped in (line, f"{line} -o json"):
        with restored(reader.project.tmp):
            reader.run(piped)
        yield from ((step, "--source" not in step) for step in reader.commands())


def collect(shop: Shop, reader: Reader, row: RollbackRow) -> set[tuple[str, bool]]:
    """Roll back and recover, and return the advice along the way."""
    advice = set(printed(reader, f"nyl promote {PATH} --revision v1 --reason bug" if shop.is_promoted else _PLAN_OF_V1))
    row.build(shop)
    advice.update(printed(reader, ROLLBACK))
    reader.run(ROLLBACK)
    assert shop.version() == row.version
    for line in (_STATUS, _PLAN, _VERIFY, f"{ROLLBACK} --dry-run", row.recovery):
        advice.update(printed(reader, line))
    # A failure that lasted would hide what the steps do.
    shop.fault("", "image")
    reader.run(row.recovery)
    return advice


def harm(shop: Shop, reader: Reader, step: str, *, must_expire: bool = False) -> list[str]:
    """Run a step on a copy, and describe what it must not have done."""
    units = shop.units_with_data()
    with restored(shop.tmp):
        reader.run(reader.filled(step) + (" --yes" if step.startswith("nyl rollback") else ""))
        removed = units - shop.units_with_data()
        problems = [f"removes the data of {unit}" for unit in removed if _APPROVALS[unit] not in step]
        if must_expire and (removed or not shop.runs("v3")):
            problems.append("undoes the fix")
        # A drift report rightly asks for another check after a manual repair.
        if step != _VERIFY and step in reader.commands():
            problems.append("leads back to itself")
    return [f"`{step}` {problem}" for problem in problems]


def cases() -> Iterator[object]:
    for row in ROLLBACK_ROWS:
        for source in ("following", "promoted"):
            marks = [] if (row.name, source) == ("stopped", "following") else [pytest.mark.long]
            yield pytest.param(row, source == "promoted", id=f"{row.name}-{source}", marks=[pytest.mark.slow, *marks])


@pytest.mark.parametrize(("row", "is_promoted"), list(cases()))
def test_no_printed_step_loses_data_or_undoes_the_fix(row: RollbackRow, is_promoted: bool, tmp_path: Path) -> None:
    shop = Shop(tmp_path / "world", is_promoted=is_promoted)
    reader = Reader(shop, "prod", requested=("cache",))
    advice = collect(shop, reader, row)
    steps = sorted({step for step, _ in advice})
    assert {"reconcile", "rollback"} <= {step.split()[1] for step in steps}
    problems = [each for step in steps for each in harm(shop, reader, step)]
    shop.release("v3")
    assert (shop.version(), shop.units_with_data()) == ("v3", _APPROVALS.keys())
    problems += [each for step in steps for each in harm(shop, reader, step, must_expire=(step, True) in advice)]
    assert not problems, "\n".join(problems)


def migrating(project: Project, version: int, script: str = "", **spec: bool) -> Project:
    """Declare a migration that fails against a newer schema, and the script that depends on it."""
    schema = project.tmp / "schema"
    script += f"\ntest ! -e '{schema}{version + 1}'\ntouch '{schema}{version}'"
    project.unit("migrate", script=script, **spec).unit("web", arguments=[str(version)], dependsOn=["migrate"])
    return project


@pytest.fixture
def reader(tmp_path: Path) -> Reader:
    project = migrating(Project(tmp_path), 1)
    project.environment("prod").initialise("prod").reconcile("-e", "prod")
    return Reader(project, "prod")


@pytest.mark.slow
@pytest.mark.long
def test_each_output_after_a_failed_migration_names_the_hold_that_finishes_the_rollback(reader: Reader) -> None:
    project = migrating(reader.project, 2).deploy("-e", "prod", exits=0)
    for line in (ROLLBACK, ROLLBACK, _STATUS):
        reader.run_in_terminal(line)
        assert {"migration,", "hold"} <= set(reader.output.split()), reader.output
        assert not [step for step in reader.commands() if step.startswith("nyl hold") or "--source" in step]
    step = reader.commands()[-1]
    project.forget().nyl("hold", "-e", "prod", "--unit", "migrate", "--reason", "rollback")
    reader.run(f"{step} --yes")
    assert project.ran() == ["web"]
    reader.run_in_terminal(_STATUS)
    assert step not in reader.commands()


@pytest.mark.slow
@pytest.mark.long
def test_a_terminal_offers_no_rollback_if_only_a_forward_only_unit_started(reader: Reader) -> None:
    migrating(reader.project, 2, "exit 1", forwardOnly=True).commit()
    for line in ("nyl reconcile -e prod", _STATUS):
        reader.run_in_terminal(line)
        assert ("NYL-UNIT-FAILED" in reader.output, "To roll" in reader.output) == (True, False)
    reader.run(f"{_STATUS} -o json")
    assert any("--source" in step for step in reader.commands())
