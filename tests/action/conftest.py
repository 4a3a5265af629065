"""A project in the workspace of a runner."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.support.actions.events import Event
from tests.support.actions.runner import ActionsRunner
from tests.support.environment import QUIET_GIT, clean_environment
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

NOBODY = QUIET_GIT.read_text() + '[advice]\n\tdetachedHead = false\n[protocol "file"]\n\tallow = always\n'
"""The Git configuration of a fresh runner: it knows no author."""

Runners = Callable[..., ActionsRunner]


@pytest.fixture
def world(tmp_path: Path) -> World:
    """A project with a remote and nothing in it yet."""
    return World(tmp_path)


@pytest.fixture
def promoting(world: World) -> World:
    """An uncommitted project whose path `release` promotes dev's commit to production once `qa` passes."""
    world.environment("dev", attestations=["qa"])
    world.environment("production", source={"fromPromotion": {"path": "release"}})
    path = {"from": {"environment": "dev"}, "to": {"environment": "production"}, "evidence": "attested"}
    world.write("release.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    return world.unit("app", script=f"[ ! -e '{world.tmp}/outage' ]", idempotent=True)


@pytest.fixture
def runner(world: World) -> Runners:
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
        return ActionsRunner(world.tmp, workspace or world.root, environ, event, variables=variables, **options)

    return make
