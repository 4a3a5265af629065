"""The documented workflow step for the status page."""

import yaml

from tests.scenarios.action.conftest import Runners
from tests.support.actions.events import schedule
from tests.support.manual import ROOT
from tests.support.worlds.world import World


def test_documented_step_writes_the_page_while_work_remains(world: World, runner: Runners) -> None:
    steps = yaml.safe_load((ROOT / "examples/github/status.yml").read_text("utf-8"))["jobs"]["status"]["steps"]
    (inputs,) = (step["with"] for step in steps if step.get("uses") == "OWNER/nyl@COMMIT")
    sha = world.pair().initialise().git("rev-parse", "HEAD")
    (world.root / "site").mkdir()
    run = runner(schedule(sha)).run_action(**inputs)
    assert (run.failed, run.outputs["result"]) == (False, "waiting"), run.text
    assert "1 unit to run: database" in (world.root / "site/index.html").read_text()
