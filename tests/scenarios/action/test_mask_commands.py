"""A value that a unit masks with `add-mask` is in no log, report, comment or stored failure."""

import json
from pathlib import Path

from tests.scenarios.action.conftest import Runners
from tests.support.actions.events import push
from tests.support.worlds.world import World

# Its parts are joined at run time, so that the repository does not contain it.
TOKEN = "tok-4f9a1c77e2"
SET = "token=$(printf 'tok-%s' 4f9a1c77e2)"
MASK = f'{SET}; echo "::add-mask::$token"'


def test_the_runner_masks_the_value_and_no_report_contains_it(world: World, runner: Runners) -> None:
    plan = ["sh", "-c", f'{MASK}; echo "::add-mask::random-$$"; echo "log in with $token"']
    world.environment("dev").unit("a", script=MASK, plan=plan, approval={"mode": "manual", "bind": "plan"})
    world.unit("b", script=f'{SET}; echo "::error::$token"; exit 1', dependsOn=["a"])
    job = runner(push(world.initialise().git("rev-parse", "HEAD")))
    planned = job.run_action(environment="dev")
    approve = f"a={json.loads(planned.outputs['digests'])['dev/a']}"
    applied = job.run_action(command="reconcile", environment="dev", approve=approve)
    assert (applied.outputs["result"], world.ran()) == ("failed", ["a", "b"]), applied.text
    assert "log in with ***" in planned.step("run").summary
    for run in (planned, applied):
        step = run.step("run")
        assert TOKEN in [command.data for command in step.log.annotations("add-mask")]
        others = [command.data for command in step.log.commands if command.name != "add-mask"]
        files = [Path(run.outputs[name]).read_text() for name in ("report", "report-markdown")]
        assert TOKEN not in "".join([*step.log.text, *others, step.summary, *files])
        assert not step.log.stopped


def test_outside_github_the_value_is_masked_and_never_printed(world: World) -> None:
    traced = f'set -x; {SET}; sleep 0.1; echo "::add-mask::$token"; exit 1'
    world.environment("dev").unit("a", script=traced).initialise()
    world.unit("b", script=f'{MASK}; echo "it is $token"').commit()
    run = world.reconcile("--quiet-unit-output", "--unit-log-dir", world.tmp / "logs", exits=3)
    assert "token=***" in run.stdout
    assert TOKEN not in run.stdout + run.stderr
    assert (world.tmp / "logs/dev/b.log").read_text() == "it is ***\n"


def test_drift_is_stored_without_the_value(world: World) -> None:
    verify = ["sh", "-c", f'{MASK}; echo "$token expired"; echo "::add-mask::other"; exit 2']
    world.environment("dev").unit("a", verify=verify).initialise().reconcile()
    world.nyl("verify", "-e", "dev", exits=3)
    history = world.git("log", "--all", "-p", cwd=world.origin)
    assert "*** expired" in history
    assert TOKEN not in history


def test_an_output_with_the_value_is_stored_with_a_warning_and_stays_masked(world: World) -> None:
    world.environment("dev").unit("a", script=MASK, writes={"url": "https://x/$token"}).initialise()
    assert "was masked with `add-mask`" in world.nyl("reconcile", "-e", "dev").stderr
    assert world.nyl("get", "output", "-e", "dev", "a/url").stdout == f"https://x/{TOKEN}\n"
    state = world.state_refs()
    world.nyl("reconcile", "-e", "dev", "--report", f"json:{world.tmp / 'report.json'}")
    assert "https://x/***" in (world.tmp / "report.json").read_text()
    assert world.state_refs() == state
