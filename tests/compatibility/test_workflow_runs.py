"""A release's generated workflows run from start to end with the current Action, on a simulated GitHub."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.snapshot import FIXTURE, since
from tests.support.actions.events import pull_request
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_bodies import Pull
from tests.support.worlds.previews import service, services, template
from tests.support.worlds.world import World

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("release", ["0.7.0", *since("0.13.0")])]
"""0.7.0 generated the oldest workflows that have every guard."""

STAGES = ("dev", "staging", "production")


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    """An empty project with the release's workflows."""
    world = World(tmp_path)
    shutil.copytree(FIXTURE / release / "workflows", world.root / ".github/workflows")
    return world


@pytest.fixture
def github(world: World) -> Iterator[Hosting]:
    with serve_git_host(world) as host:
        yield Hosting(host, reviewed=("production",))


def declare_app(world: World, version: str, fails_in: str = "") -> World:
    """Declare `app`, which writes its version to the file `<environment>.app`."""
    script = f'[ "$NYL_ENVIRONMENT" != "{fails_in}" ]\necho {version} > "{world.tmp}/$NYL_ENVIRONMENT.app"'
    return world.unit("app", script=script, idempotent=True)


def versions(world: World) -> list[str]:
    return [(world.tmp / f"{name}.app").read_text().strip() for name in STAGES]


@pytest.fixture
def deployed(world: World) -> None:
    for name in STAGES:
        world.environment(name)
    declare_app(world, "1").unit("old", teardown=["./scripts/old.sh"]).initialise(*STAGES)
    world.reconcile(*(f"--environment={name}" for name in STAGES))
    world.forget()


@pytest.mark.usefixtures("deployed")
def test_a_merge_is_deployed_stage_by_stage_until_one_fails(world: World, github: Hosting) -> None:
    declare_app(world, "2")
    assert github.propose(), github.log
    assert github.merge(), github.log
    assert (github.gates, versions(world)) == (list(STAGES), ["2", "2", "2"])

    world.write("README.md", "Shop").commit(push=False)
    assert (github.merge(), github.gates) == (True, []), github.log

    declare_app(world, "3", fails_in="staging").commit(push=False)
    assert (github.merge(), github.gates) == (False, ["dev", "staging"]), github.log
    assert versions(world) == ["3", "2", "2"]

    assert github.dispatch("nyl-reconcile", skip="staging"), github.log
    assert (github.gates, versions(world)) == (["production"], ["3", "2", "3"])


@pytest.mark.usefixtures("deployed")
def test_a_teardown_stops_the_stages_until_it_is_approved(world: World, github: Hosting) -> None:
    world.remove("units/old.yaml")
    assert github.propose(), github.log
    assert (github.merge(), github.gates, world.ran()) == (False, ["dev"], []), github.log

    github.dispatch("nyl-approve", environment="dev", teardown="true")
    assert (github.gates, world.ran()) == (["dev", "staging"], ["old"]), github.log


@pytest.mark.usefixtures("deployed")
def test_nyl_operate_reapplies_and_tears_down(world: World, github: Hosting) -> None:
    for operation, unit in (("reapply", "app"), ("teardown", "old")):
        form = {"operation": operation, "environment": "dev", "unit": unit, "reason": "Test"}
        assert github.dispatch("nyl-operate", **form), github.log

    assert world.ran() == ["app", "old"]


def test_nyl_preview_updates_the_releases_comment(world: World, github: Hosting, release: str) -> None:
    template(world).commit()
    head = service(world).commit(branch="change")
    request = Pull(head_sha=head)
    github.api.pulls = [request]
    comment = github.api.comment((FIXTURE / release / "preview-comment.md").read_text())

    assert github.preview(pull_request(head, head=head)), github.log
    assert (services(world), github.api.comments) == (["pr-7"], [comment])
    assert "https://pr-7.example.com/web" in comment.body

    request.state = "closed"
    assert github.preview(pull_request(head, head=head)), github.log
    assert services(world) == []


def test_an_update_needs_no_force_and_keeps_the_deployments(world: World) -> None:
    template(world.environment()).nyl("update", "github")

    world.nyl("update", "github", "--check")
    assert {"nyl-plan", "nyl-reconcile", "nyl-deploy"} <= {file.stem for file in world.root.glob(".github/workflows/*")}
