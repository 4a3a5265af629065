from functools import partial
from pathlib import Path

import pytest

from nyl.core.codes import Code
from nyl.engine.commands.recovery.hold import hold
from nyl.engine.commands.state.move_state import move_state
from nyl.engine.commands.state.move_units import move_units
from nyl.engine.prepare.states.states import States
from nyl.engine.run.state_operations import StateOperation
from tests.engine.projects import initialised, reconciled, refusal, workspace
from tests.support.worlds.world import World


def refused(world: World, url: str, code: Code = Code.STATE_MISSING) -> str:
    """Return the error of a rejected move, and check that the state is unchanged."""
    where = workspace(world)
    before = States(where).store(where.worktree.environments["dev"]).read().record
    reported = refusal(lambda: move_state(workspace(world), StateOperation("state-move", "dev"), url), code)
    assert States(where).store(where.worktree.environments["dev"]).read().record == before
    return reported


@pytest.mark.slow
def test_the_configured_location_is_not_one_to_move_from_however_its_url_is_written(world: World) -> None:
    initialised(world.environment("dev"))
    for url in (str(world.origin), f"file://{world.origin}/", f"{world.project}/../origin.git"):
        assert "has no state of dev on any ref other than the destination" in refused(world, url)
    world.git("remote", "set-url", "origin", "../origin.git")
    assert "has no state of dev on any ref other than the destination" in refused(world, str(world.origin))


def test_a_project_without_a_remote_is_not_one_to_move_from_by_its_directory(tmp_path: Path) -> None:
    world = initialised(World(tmp_path, remote=False).environment("dev"))
    assert "has no state of dev on any ref other than the destination" in refused(world, str(world.root))


@pytest.mark.parametrize("remote", [True, False], ids=["origin", "no remote"])
def test_a_state_is_not_moved_onto_itself_by_a_url_that_only_leads_to_its_location(
    tmp_path: Path, remote: bool
) -> None:
    world = initialised(World(tmp_path, remote=remote).environment("dev"))
    link = tmp_path / "link"
    link.symlink_to(world.origin if remote else world.root)
    assert "is already at the destination" in refused(world, str(link), Code.STATE_EXISTS)


def test_only_the_old_environments_hold_satisfies_require_hold(world: World) -> None:
    for name in ("dev", "shared"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    reconciled(initialised(world.unit("db", labels={"in": "dev"}), "dev", "shared"))
    world.unit("db", labels={"in": "shared"}).commit()
    operation = StateOperation("state-move", "shared")
    move = partial(move_units, operation=operation, origin="dev", units=["db"], require_hold=True)

    hold(workspace(world), StateOperation("hold", "shared"), ["db"], "moving")
    assert "it is not held in dev" in refusal(lambda: move(workspace(world)), Code.MOVE_INVALID)

    hold(workspace(world), StateOperation("hold", "dev"), ["db"], "moving")
    assert move(workspace(world)).details["moved"] == ["db"]


@pytest.mark.slow
def test_a_unit_is_not_moved_while_its_kind_changes(world: World) -> None:
    for name in ("dev", "shared"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    reconciled(initialised(world.unit("db", labels={"in": "dev"}), "dev", "shared"))
    metadata = "metadata: {name: db, labels: {in: shared}}"
    text = f"apiVersion: units.gitops.nyl/v1\nkind: OpenTofu\n{metadata}\nspec: {{source: {{path: db}}}}\n"
    world.write("units/db.yaml", text).write("db/main.tf", "").commit()
    move = partial(move_units, workspace(world), StateOperation("state-move", "shared"), "dev", ["db"])
    assert "it has kind OpenTofu in shared" in refusal(move, Code.MOVE_INVALID)
