"""A rollback, --no-destroy and a terminal guard the data of other packages' drivers, as they do Terraform's."""

import re
import shlex
from pathlib import Path

import pytest

from tests.scenarios.stops.project import Project
from tests.support.process.terminals import in_terminal

pytestmark = pytest.mark.slow

long = pytest.mark.long
KINDS = ["UncheckedDisk", pytest.param("Disk", marks=long), pytest.param("UnlistedDisk", marks=long)]


def deployed(tmp: Path, kind: str) -> Project:
    project = Project(tmp).disk(kind=kind)
    project.environment().initialise().reconcile("--no-destroy")
    return project


def zone(project: Project) -> str:
    return (project.disks / "db").read_text()


@pytest.mark.parametrize("kind", KINDS)
def test_a_rollback_replaces_a_resource_only_with_the_command_that_its_plan_prints(tmp_path: Path, kind: str) -> None:
    project = deployed(tmp_path, kind)
    older = project.git("rev-parse", "HEAD")
    project.disk(zone="b", kind=kind).deploy(exits=0)
    assert project.report("rollback", "-e", "dev", "--yes", exits=2).unit("db")["cause"] == "no-destroy"
    assert zone(project) == "b"

    plan = in_terminal(project, f"plan -e dev --source {older}").text.replace("\\\n", "")
    safe, full = re.findall(r"^  nyl (reconcile .*)", plan, re.MULTILINE)
    assert "--approve" not in safe
    project.nyl(*shlex.split(full))
    assert zone(project) == "a"


@long
@pytest.mark.parametrize("kind", ["Disk", "UncheckedDisk", "UnlistedDisk"])
def test_a_terminal_asks_before_a_replacement(tmp_path: Path, kind: str) -> None:
    project = deployed(tmp_path, kind)
    project.disk(zone="b", kind=kind).commit()
    question, _ = in_terminal(project, "reconcile -e dev", "n\n", exits=2).parts
    assert (question.endswith("disk.db\n\nApply these changes? "), zone(project)) == (True, "a")
    in_terminal(project, "reconcile -e dev", "y\n")
    assert zone(project) == "b"


def test_nyl_compares_an_approved_digest_for_a_driver_that_does_not(tmp_path: Path) -> None:
    project = deployed(tmp_path, "UncheckedDisk")
    project.disk(zone="b", kind="UncheckedDisk").commit()
    digest = project.plan().unit("db")["changeDigest"]
    project.move("c")
    assert project.reconcile("--approve", f"db={digest}", exits=2).unit("db")["cause"] == "plan-differs"
    assert zone(project) == "c"


def test_a_plan_file_limits_a_driver_that_compares_no_digest(tmp_path: Path) -> None:
    project = deployed(tmp_path, "UncheckedDisk")
    project.disk(zone="b", kind="UncheckedDisk").commit()
    plan = tmp_path / "plan.json"
    project.move("b")
    project.nyl("plan", "-e", "dev", "--preview", "--report", f"json:{plan}")

    project.move("c")
    assert project.reconcile("--plan", str(plan), exits=2).unit("db")["cause"] == "outside-plan"
    assert zone(project) == "c"

    project.nyl("plan", "-e", "dev", "--preview", "--report", f"json:{plan}")
    project.reconcile("--plan", str(plan))
    assert zone(project) == "b"
