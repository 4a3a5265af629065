"""A project in the workspace of a runner."""

import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from nyl.project.scaffold.workflow_check import LOCAL_ACTION
from tests.support.actions.events import Event
from tests.support.actions.runner import ACTION, ActionsRunner
from tests.support.actions.steps import StepRun, StepsRun
from tests.support.actions.workflows import artifact_actions
from tests.support.environment import QUIET_GIT, UNCOMPRESSED, clean_environment
from tests.support.tools import tofu
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

NOBODY = (
    QUIET_GIT.read_text() + UNCOMPRESSED + '[advice]\n\tdetachedHead = false\n[protocol "file"]\n\tallow = always\n'
)
"""The Git configuration of a fresh runner: it knows no author."""

Runners = Callable[..., ActionsRunner]
Jobs = Callable[..., StepsRun]


@pytest.fixture
def world(tmp_path: Path) -> World:
    """A project with a remote and nothing in it yet."""
    world = World(tmp_path)
    with Path(world.environ["GIT_CONFIG_GLOBAL"]).open("a") as configuration:
        configuration.write(UNCOMPRESSED)
    return world


@pytest.fixture
def promoting(world: World) -> World:
    """An uncommitted project whose path `release` promotes dev's commit to production once `qa` passes."""
    world.environment("dev", attestations=["qa"])
    world.environment("production", source={"fromPromotion": {"path": "release"}})
    path = {"from": {"environment": "dev"}, "to": {"environment": "production"}, "evidence": "attested"}
    world.write("release.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    return world.unit("app", script=f"[ ! -e '{world.tmp}/outage' ]", idempotent=True)


@pytest.fixture
def is_forked() -> bool:
    """Whether the Action forks the warm nyl process. A module that tests the process itself overrides this."""
    return "NYL_EXE" not in os.environ


@pytest.fixture
def runner(world: World, is_forked: bool) -> Runners:
    """Makes the runner of a job whose workspace is the project, or another checkout of it."""

    def make(
        event: Event,
        workspace: Path | None = None,
        *,
        api: str | None = None,
        attempt: int = 1,
        machine: Mapping[str, str] | None = None,
        **options: Any,
    ) -> ActionsRunner:
        environ = clean_environment(world.tmp / "runner-home", NOBODY) | dict(machine or {})
        variables = {"GITHUB_RUN_ATTEMPT": str(attempt)} | ({"GITHUB_API_URL": api} if api else {})
        options |= {"variables": variables, "is_forked": is_forked}
        return ActionsRunner(world.tmp, workspace or world.root, environ, event, **options)

    return make


@pytest.fixture
def job(world: World, runner: Runners) -> Jobs:
    """Runs a job of a workflow for an event."""

    def run(
        name: str,
        event: Event,
        api: str | None = None,
        attempt: int = 1,
        workspace: Path | None = None,
        **contexts: Any,
    ) -> StepsRun:
        workflow, _, reported = name.partition(".")
        made = runner(
            event,
            workspace,
            api=api,
            attempt=attempt,
            actions={LOCAL_ACTION: ACTION},
            stand_ins=artifact_actions(world.tmp),
            machine={"PATH": os.pathsep.join([path_without_nyl(), str(Path(tofu()).parent)])},
        )
        return made.run_job(ACTION / "workflows" / f"nyl-{workflow}.yml", reported, **contexts)

    return run


def path_without_nyl() -> str:
    """The programs of the machine, but for the nyl of the tests: it is the action that brings nyl."""
    return os.pathsep.join(each for each in os.defpath.split(os.pathsep) if not (Path(each) / "nyl").exists())


def named(run: StepsRun, name: str) -> StepRun:
    """The step of a name."""
    return next(each for each in run.steps if each.name == name)
