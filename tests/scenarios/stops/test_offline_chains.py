"""A --local run of units that wait for producers: the plan predicts each stop, and the printed commands finish."""

import pytest

from nyl.engine.model.stops import Cause
from tests.scenarios.stops.project import Project
from tests.scenarios.stops.readers import Reader
from tests.scenarios.stops.table import apply_elsewhere
from tests.support.tools import tofu
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.stacks import stack

pytestmark = pytest.mark.long

MODULE = (
    'terraform {\n  backend "local" {}\n}\nvariable "tag" {}\nresource "terraform_data" "main" { input = var.tag }\n'
)


def chain(tmp_path, *, reads_output=True) -> Project:
    """Return undeployed changes to `build`, `stack` and `web`, which run in this order, and to the separate `docs`."""
    tofu()
    project = Project(tmp_path)

    def declare(version):
        project.unit("build", writes={"tag": version}, idempotent=True)
        tag = from_unit("build", "tag") if reads_output else version
        stack(project, "stack", variables={"tag": tag}, dependsOn=["build"])
        project.unit("web", dependsOn=["stack"], idempotent=True, values={"version": version})
        return project.unit("docs", idempotent=True, values={"version": version})

    declare("1").write("stacks/a/main.tf", MODULE).environment().initialise().reconcile()
    declare("2").commit()
    return project


@pytest.mark.parametrize("reads_output", [True, False])
def test_a_plan_predicts_that_a_module_waits_after_its_producer(tmp_path, reads_output):
    project = chain(tmp_path, reads_output=reads_output)
    assert "cause" not in project.plan("--local", "--preview").unit("stack")["preview"]

    apply_elsewhere(project)

    assert project.plan("--local", "--preview").unit("stack")["preview"]["cause"] == Cause.OUTDATED_CLONE
    assert "since this clone's last pull" in project.nyl("plan", "-e", "dev", "--local", exits=2).stdout


def test_two_printed_commands_finish_and_the_module_waits_for_its_digest(tmp_path):
    project = chain(tmp_path)
    apply_elsewhere(project)
    reader = Reader(project, "dev")
    reader.run("nyl reconcile -e dev --local")

    reader.follow(reader.fix("build"), "build")
    assert (reader.unit("docs")["result"], reader.unit("stack")["cause"]) == ("executed", Cause.OUTDATED_CLONE)

    reader.follow(reader.fix("stack"), "stack")
    assert (reader.report["exit"], reader.unit("web")["result"]) == (0, "executed")


def test_approve_all_covers_a_chain(tmp_path):
    assert set(chain(tmp_path).reconcile("--local", "--approve-all").verdicts().values()) == {"executed"}


def test_approve_all_covers_neither_an_unseen_plan_nor_a_later_unsafe_script(tmp_path):
    project = chain(tmp_path)
    project.unit("migrate", dependsOn=["build"]).commit()
    apply_elsewhere(project)

    report = project.reconcile("--local", "--approve-all", exits=2)

    assert [report.unit(name)["cause"] for name in ("stack", "migrate")] == [Cause.OUTDATED_CLONE, Cause.LOCAL_RUN]
