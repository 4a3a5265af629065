"""nyl's main job from start to finish, with OpenTofu and the options that the GitHub Action passes."""

from pathlib import Path

import pytest

from tests.scenarios.convergence.system import check_prediction
from tests.scenarios.histories.changes import BASE, CHANGES, STYLES
from tests.scenarios.histories.system import Outcome, System
from tests.support import tools

PLAN = ("plan", "-e", "dev", "--preview")


def merge_pull_request(system: System) -> Outcome:
    """Replace `db` with `db2` in a pull request, and return the plan of its comment."""
    git = system.world.git
    git("switch", "-qc", "new-database")
    system.push(CHANGES["switch-producer"].commits[-1], branch="new-database")
    comment = system.nyl(*PLAN, "--base", "main")
    git("switch", "-q", "main")
    git("merge", "-q", "--no-ff", "--no-edit", "new-database")
    git("push", "-q", "origin", "main")
    return comment


def deploy(system: System, **fault: str) -> Outcome:
    plan = system.nyl(*PLAN)
    outcome = system.nyl("reconcile", "-e", "dev", "--allow-teardown", "--plan", system.save(plan), **fault)
    check_prediction(plan.report, outcome.report)
    return outcome


@pytest.mark.long
def test_the_old_database_outlasts_a_failed_switch_and_the_revert_removes_the_new_one(tmp_path: Path) -> None:
    tools.tofu()
    system = System.empty(tmp_path, STYLES["tofu"])
    system.deploy_base()
    resources = system.model.resources
    original, old_state = dict(resources), (tmp_path / "states/db.tfstate").read_text()

    planned = merge_pull_request(system).report["environments"]["dev"]["units"]
    assert (planned["db"]["action"], planned["db2"]["action"]) == ("teardown", "execute")

    failed = deploy(system, fault="after", target="app")
    assert (failed.code, failed.results["dev", "app"], failed.results["dev", "db"]) == (3, "failed", "pending-teardown")
    (blocked,) = (each for each in failed.report["diagnostics"] if each["code"] == "NYL-TEARDOWN-HAS-DEPENDENTS")
    assert (blocked["unit"], "app" in blocked["message"]) == ("db", True)
    assert (resources["app"].uses, resources["db"]) == (("db2",), original["db"])

    system.push(BASE)
    reverted = deploy(system)
    assert (reverted.code, reverted.results["dev", "app"], reverted.results["dev", "db2"]) == (0, "executed", "removed")
    assert resources == original
    assert (tmp_path / "states/db.tfstate").read_text() == old_state
    assert system.nyl("status", "-e", "dev").code == 0
