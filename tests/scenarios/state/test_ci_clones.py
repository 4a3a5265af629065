"""Network operations, bytes and state history in a new depth-1 clone."""

import random
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.servers.http_git import HttpGit
from tests.support.tools import tofu
from tests.support.worlds import stacks
from tests.support.worlds.ci_clones import actions_checkout, serve_origin, shallow_clone
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World

Clone = Callable[[World, HttpGit], Path]
OBSERVED = "refs/heads/nyl/dev/observed"
CI = {"CI": "true", "GITHUB_ACTIONS": "true", "GITHUB_RUN_ID": "1", "GITHUB_REF": "refs/heads/main"}


@pytest.fixture
def server(world: World) -> Iterator[HttpGit]:
    with serve_origin(world) as running:
        yield running


def add_transitions(world: World, count: int) -> None:
    """Append transitions of 1 KiB of incompressible text to both state refs."""
    noise, stream = random.Random(0), []
    for ref in ("refs/heads/nyl/dev/desired", OBSERVED):
        for index in range(count):
            message = f"nyl: {noise.randbytes(1024).hex()}\n\nNyl-Operation: verify\nNyl-Environment: dev\n"
            stream.append(f"commit {ref}\ncommitter T <t@example.com> {2**31 + index} +0000\n")
            stream.append(f"data {len(message)}\n{message}" + ("" if index else f"from {ref}^0\n"))
    world.git("fast-import", "--quiet", cwd=world.origin, stdin="".join(stream))


@pytest.mark.long
@pytest.mark.parametrize(("clone", "environ"), [(shallow_clone, {}), (actions_checkout, CI)])
def test_cost_does_not_depend_on_history(world: World, server: HttpGit, clone: Clone, environ: dict[str, str]) -> None:
    world.pair().initialise().reconcile()
    add_transitions(world, 200)
    world.commit()
    for command, operations in (("plan", 2), ("reconcile", 3)):
        world.nyl(*command.split(), "-e", "dev", cwd=clone(world, server), environ=environ)
        assert server.round_trips() <= operations, (command, server.requests)
        assert server.bytes_sent() < 20 * 1024, command
    world.git("update-ref", "refs/heads/main", "main^", cwd=world.origin)
    world.git("reset", "-q", "HEAD^")
    world.unit("migrate", script="true").forget().commit()
    world.reconcile(cwd=clone(world, server), environ=environ)
    assert (world.ran(), server.round_trips()) == (["migrate"], 6)
    assert server.bytes_sent() < 20 * 1024


@pytest.mark.long
def test_the_commits_of_teardown_scripts_take_one_fetch(world: World, server: HttpGit) -> None:
    world.environment().write("down.sh", "true").initialise()
    for name in ("a", "b", "c"):
        world.unit(name, teardown=["sh", "down.sh"]).commit()
        world.reconcile()
    world.commit()
    for command, operations in (("plan", 3), ("reconcile", 4)):
        world.nyl(command, "-e", "dev", cwd=actions_checkout(world, server), environ=CI)
        assert server.round_trips() <= operations, (command, server.requests)


def test_a_chain_takes_one_push_per_unit(world: World, server: HttpGit) -> None:
    for index in range(10):
        world.unit(f"u{index}", dependsOn=[f"u{index - 1}"] if index else [])
    world.environment().initialise().reconcile(cwd=actions_checkout(world, server))
    assert len(world.ran()) == 10
    assert server.round_trips() <= 16


@pytest.mark.long
def test_environments_share_fetches_and_pushes(world: World, server: HttpGit) -> None:
    names = [f"e{index}" for index in range(10)]
    for name in names:
        role = "producer" if name == "e0" else "consumer"
        world.environment(name, {"all": "yes"}, unitSelector={"matchLabels": {"role": role}})
    world.unit("network", writes={"id": "n"}, labels={"role": "producer"})
    reference = {"fromUnit": from_unit("network", "id")["fromUnit"] | {"environment": "e0"}}
    world.unit("app", values={"id": reference}, labels={"role": "consumer"})
    world.initialise(*names).reconcile("-l", "all=yes")
    world.forget().commit()
    for command, operations in (
        ("plan -l all=yes", 2),
        ("status", 2),
        ("get units", 1),
        ("reconcile -l all=yes", 5),
    ):
        world.nyl(*command.split(), cwd=actions_checkout(world, server))
        assert server.round_trips() <= operations, (command, server.requests)
    assert world.ran() == []
    world.environment("e5", {"all": "yes"}, unitSelector={"matchLabels": {"role": "other"}})
    world.unit("new", labels={"role": "other"}).commit()
    world.reconcile("-l", "all=yes", "--allow-teardown", cwd=actions_checkout(world, server))
    assert (world.ran(), server.round_trips() <= 14) == (["new"], True), server.requests
    assert not [ref for ref in world.refs() if ref.startswith("refs/nyl/")]


@pytest.mark.long
def test_commands_that_read_history_match_a_full_clone(world: World, server: HttpGit) -> None:
    world.pair().initialise().reconcile()
    revision = world.state()[:12]
    add_transitions(world, 50)
    for command in (
        "history --unit database --limit 1",
        "state check",
        f"get outputs --revision {revision}",
        "history --limit 3",
    ):
        arguments = (*command.split(), "-e", "dev")
        assert world.report(*arguments).stdout == world.report(*arguments, cwd=shallow_clone(world, server)).stdout
    assert server.bytes_sent() < 30 * 1024


def test_claims_of_other_environments_need_no_extra_fetch(world: World, server: HttpGit) -> None:
    tofu()
    stacks.stack(stacks.module(stacks.environments(world), "a"), "a").initialise("dev", "prod")
    world.reconcile(cwd=actions_checkout(world, server))
    assert server.round_trips() == 6
    stacks.stack(world, "a", environment="prod").remove("environments/dev.yaml").commit()
    assert "NYL-RESOURCE-CLAIMED" in world.plan("-e", "prod", cwd=actions_checkout(world, server), exits=1).stdout
    assert server.round_trips() <= 3


def test_a_move_copies_the_whole_history(reconciled: World) -> None:
    target, first = reconciled.tmp / "state.git", reconciled.git("rev-parse", f"{OBSERVED}^", cwd=reconciled.origin)
    reconciled.git("init", "-q", "--bare", target)
    reconciled.environment(values={"size": "small"}, state={"repository": {"repoURL": f"file://{target}"}}).commit()
    clone = reconciled.clone("ci", "--depth=1")
    reconciled.nyl("state", "move", "-e", "dev", "--from", f"file://{reconciled.origin}", cwd=clone)
    assert first in reconciled.git("rev-list", OBSERVED, cwd=target)


def test_missing_history_is_an_error_offline(reconciled: World) -> None:
    clone = reconciled.clone("ci", "--depth=1")
    reconciled.plan(cwd=clone)
    assert "This clone is shallow" in reconciled.nyl("history", "-e", "dev", "--local", cwd=clone, exits=1).stderr


def test_local_work_is_published_from_a_shallow_clone(reconciled: World) -> None:
    reconciled.unit("cache", idempotent=True).commit()
    clone = reconciled.clone("ci", "--depth=1")
    reconciled.plan(cwd=clone)
    reconciled.reconcile("--local", "--approve", "cache", cwd=clone)
    reconciled.nyl("state", "publish", "-e", "dev", cwd=clone)
    assert reconciled.stored("observed/units/cache.yaml")


def test_a_shallow_clone_distinguishes_new_commits_from_a_rewrite(reconciled: World) -> None:
    clone = reconciled.clone("ci", "--depth=1")
    reconciled.plan(cwd=clone)
    add_transitions(reconciled, 3)
    reconciled.plan(cwd=clone)
    reconciled.git("update-ref", OBSERVED, f"{OBSERVED}~4", cwd=reconciled.origin)
    assert "NYL-STATE-DIVERGED" in reconciled.plan(cwd=clone, exits=1).stdout
