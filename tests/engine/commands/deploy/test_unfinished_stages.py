"""Which results of `staging` keep the same command from deploying `prod`."""

from types import SimpleNamespace

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit
from nyl.engine.commands.deploy.unfinished_stages import unfinished_stage
from nyl.engine.model.results import EnvironmentReport, HeldUnit, Result, UnitReport
from nyl.project.github_settings import GitHubSettings
from nyl.project.resources import EnvironmentSource
from nyl.state.model.documents import Hold
from tests.engine.builders import NOW, desired, environment, snapshot

FAILED = EnvironmentReport.failed("staging", NylError(Code.ENVIRONMENT_FROZEN, "Frozen", "wait"))


def result(verdict, **fields):
    return EnvironmentReport("staging", (UnitReport("db", "Command", verdict, **fields),))


def stops(report, stage="staging", commit="v2", hold=None, **prod):
    environments = {stage: environment(stage), "prod": environment("prod", **prod)}
    config = SimpleNamespace(github=GitHubSettings())
    commits = {stage: "v2", "prod": commit}
    invocation = SimpleNamespace(
        workspace=SimpleNamespace(worktree=SimpleNamespace(environments=environments, config=config)),
        order=tuple(environments),
        producers=dict.fromkeys(environments, frozenset()),
        rendered={name: SimpleNamespace(source=SimpleNamespace(commit=each)) for name, each in commits.items()},
        states=SimpleNamespace(snapshots=lambda _: {"prod": snapshot((desired(hold=hold), None))}),
    )
    return unfinished_stage(invocation, "prod", {stage: report}) == stage


@pytest.mark.parametrize("verdict", [Result.FAILED, Result.UNCERTAIN, Result.AWAITING_APPROVAL, Result.BLOCKED])
def test_a_unit_that_fails_or_waits_stops_the_later_stage(verdict):
    assert stops(result(verdict))


def test_an_error_stops_only_a_later_stage_that_deploys_the_same_merge():
    assert stops(FAILED)
    assert not stops(FAILED, stage="prod-eu")
    assert not stops(FAILED, commit="v1")
    assert not stops(FAILED, source=EnvironmentSource(promotion_path="release"))


def test_success_drift_and_a_pending_teardown_stop_nothing():
    assert not stops(result(Result.EXECUTED))
    assert not stops(result(Result.DRIFTED, only_drift_waits=True))
    assert not stops(result(Result.PENDING_TEARDOWN))


def test_a_hold_stops_only_a_change_that_the_later_stage_would_deploy():
    pending = HeldUnit(is_pending=True)
    assert stops(result(Result.HELD, hold=pending))
    assert not stops(result(Result.HELD, hold=pending), hold=Hold("operator", NOW, "Bug"))
    assert not stops(result(Result.HELD, hold=HeldUnit(is_pending=False)))
    assert not stops(result(Result.HELD, hold=pending, exit=Exit.OK))
