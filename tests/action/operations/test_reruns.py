"""What a re-run reads from the environment's history."""

import pytest

from nyl.action.inputs import ActionInputs, Command
from nyl.action.operations import reruns
from nyl.core.clock import SystemClock
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from tests.github.events import variables
from tests.support.worlds import pipeline
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource

FIRST_ATTEMPT = variables("workflow_dispatch", GITHUB_EVENT_PATH="")
PROMOTION = ActionInputs(Command.PROMOTE, path=pipeline.PATH, revision="main")


def attempt(world, monkeypatch, number=2, event="workflow_dispatch"):
    monkeypatch.chdir(world.root)
    environ = world.environ | variables(event, GITHUB_EVENT_PATH="", GITHUB_RUN_ATTEMPT=str(number))
    return Surroundings(environ, world.root, SystemClock())


def promoted_by_first_attempt(world):
    pipeline.settled(world)
    values = {"from": {"environment": "dev"}, "to": {"environment": "staging"}, "values": pipeline.IMAGE}
    world.write("other.yaml", resource("gitops.nyl/v1", "PromotionPath", "other", values)).commit()
    world.nyl("promote", "other")
    pipeline.promote(world, environ=FIRST_ATTEMPT)
    return world


def superseded(world):
    promoted_by_first_attempt(world).nyl("hold", "-e", "staging", "--unit", "deploy", "--reason", "Incident")
    return world


def test_a_rerun_selects_the_version_that_it_promoted(tmp_path, monkeypatch):
    world = copied(tmp_path, promoted_by_first_attempt)
    checked = reruns.checked_promotion(PROMOTION, attempt(world, monkeypatch))
    version = pipeline.record(world)["from"]["desiredCommit"]
    assert (checked.revision, checked.arguments) == ("", (f"--state-revision={version}",))


@pytest.mark.parametrize(
    "inputs",
    [
        ActionInputs(Command.PROMOTE, path=pipeline.PATH, arguments=("--state-revision=abc1234",)),
        ActionInputs(Command.PROMOTE, path=pipeline.PATH, arguments=("--revision", "v1")),
        ActionInputs(Command.PROMOTE, path="other"),
        ActionInputs(Command.PROMOTE, path="unknown"),
    ],
)
def test_a_rerun_keeps_a_selected_version_and_other_paths(tmp_path, monkeypatch, inputs):
    world = copied(tmp_path, promoted_by_first_attempt)
    assert reruns.checked_promotion(inputs, attempt(world, monkeypatch)) == inputs


@pytest.mark.slow
def test_a_rerun_selects_a_promotion_that_it_only_deployed(world, monkeypatch):
    pipeline.promote(pipeline.settled(world))
    assert reruns.checked_promotion(PROMOTION, attempt(world, monkeypatch)) == PROMOTION
    world.reconcile("-e", "staging", environ=FIRST_ATTEMPT)
    assert reruns.checked_promotion(PROMOTION, attempt(world, monkeypatch)).revision == ""


def test_a_superseded_rerun_stops(tmp_path, monkeypatch):
    process = attempt(copied(tmp_path, superseded), monkeypatch)
    with pytest.raises(NylError, match="nyl: hold staging") as promotion:
        reruns.checked_promotion(PROMOTION, process)
    with pytest.raises(NylError, match="nyl: hold staging") as operation:
        reruns.check_operation("staging", process)
    assert promotion.value.diagnostic.code is operation.value.diagnostic.code is Code.SOURCE_SUPERSEDED


def test_the_rerun_of_a_scheduled_promotion_is_unchanged(tmp_path, monkeypatch):
    process = attempt(copied(tmp_path, superseded), monkeypatch, event="schedule")
    assert reruns.checked_promotion(PROMOTION, process) == PROMOTION


def test_a_first_attempt_reads_nothing(world, monkeypatch):
    monkeypatch.setattr(reruns, "open_workspace", None)
    process = attempt(world, monkeypatch, number=1)
    reruns.check_operation("staging", process)
    assert reruns.checked_promotion(PROMOTION, process) == PROMOTION


def test_a_rerun_needs_no_state_but_must_be_able_to_look_for_it(world, monkeypatch):
    world.environment().commit()
    reruns.check_operation("dev", attempt(world, monkeypatch))
    world.write("environments/dev.yaml", "kind: [")
    with pytest.raises(NylError):
        reruns.check_operation("dev", attempt(world, monkeypatch))
