"""What a Command does after a change to a file that it read outside its `files`."""

from pathlib import Path
from typing import Any

import pytest

from nyl.report.markdown.workflow_approvals import paused_units, waiting_units
from tests.support.worlds.declarations import command, from_unit
from tests.support.worlds.world import World

pytestmark = [pytest.mark.linux, pytest.mark.slow]

COPY = "cat site/*"
SEED = {"script": ". lib/helper.sh", "writes": {"id": "1"}}


@pytest.fixture
def world(tmp_path: Path) -> World:
    return World(tmp_path).environment().write("site/robots.txt", "1").write("lib/helper.sh", "true\n")


def deploy(world: World) -> World:
    world.initialise().reconcile()
    return world.forget()


def publishing(world: World, script: str = COPY, **spec: Any) -> World:
    return deploy(world.unit("publish", script=script, idempotent=True, **spec))


def waiting_seed(world: World) -> World:
    deploy(world.unit("seed", **SEED)).write("lib/helper.sh", "# A comment\n").commit()
    return world


def test_an_idempotent_script_runs_once_for_each_change(world: World) -> None:
    publishing(world)
    for change in (world.write, lambda *_: world.write("site/new.html", ""), lambda path, _: world.remove(path)):
        change("site/robots.txt", "2").commit()
        assert world.reconcile().verdicts() == {"publish": "executed"}
        assert world.reconcile().verdicts() == {"publish": "current"}


def test_the_plan_and_the_status_name_the_file(world: World) -> None:
    publishing(world.write("site/old", "")).write("site/robots.txt", "2").write("site/new", "1").remove("site/old")
    world.commit()

    for command_name in ("plan", "status"):
        words = " ".join(world.nyl(command_name, "-e", "dev", exits=None).stdout.split())
        assert "`site/robots.txt` changed, `site/new` added, `site/old` removed" in words
    assert "site/robots.txt" in world.nyl("plan", "--explain", "publish", "-e", "dev", exits=None).stdout


def test_other_edits_run_nothing(world: World) -> None:
    publishing(world, "cat site/robots.txt").write("site/new.html", "").write("lib/helper.sh", "").commit()

    result = world.reconcile()

    assert (result.verdicts(), result.diagnostics) == ({"publish": "current"}, [])


def test_a_rollback_restores_the_file(world: World) -> None:
    live = world.tmp / "live"
    publishing(world, f"{COPY} > {live}")
    for text in ("2", "3"):
        world.write("site/robots.txt", text).commit()
        world.reconcile()

    world.nyl("rollback", "-e", "dev", "--yes")

    assert live.read_text() == "2"


def test_an_older_commit_does_not_restore_the_file(world: World) -> None:
    older = publishing(world).git("rev-parse", "HEAD")
    world.write("site/robots.txt", "2").commit()
    world.reconcile()
    world.forget().git("checkout", older)

    world.reconcile(exits=None)

    assert world.ran() == []


def test_a_hotfix_of_the_file_is_kept(world: World) -> None:
    publishing(world.environment(protectedRefs=["refs/heads/*"])).git("checkout", "-b", "hotfix")
    world.write("site/robots.txt", "2").commit(branch="hotfix")
    world.git("checkout", "main")
    assert world.reconcile("--source", "hotfix").verdicts() == {"publish": "executed"}
    world.forget().write("README.md", "").commit()

    world.reconcile(exits=None)
    assert world.ran() == []

    world.write("site/robots.txt", "2").write("site/new.html", "").commit()
    assert world.reconcile().verdicts() == {"publish": "executed"}


@pytest.mark.parametrize("waits", [False, True], ids=["ready", "after a producer"])
def test_a_saved_plan_covers_only_the_planned_content(world: World, waits: bool) -> None:
    publishing(world.unit("build"), dependsOn=["build"])
    world.unit("build", script=": v2" if waits else "").write("site/robots.txt", "2").commit()
    plan = world.tmp / "plan.json"
    plan.write_text(world.plan().stdout)
    world.write("site/robots.txt", "3").commit()

    assert world.reconcile("--plan", plan, exits=2).verdicts()["publish"] == "awaiting-approval"

    world.write("site/robots.txt", "2").commit()
    assert world.reconcile("--plan", plan).verdicts()["publish"] == "executed"


def test_an_execution_whose_reads_are_unknown_keeps_the_earlier_ones(world: World) -> None:
    publishing(world).unit("publish", script=f"git status; {COPY}", idempotent=True).write("site/robots.txt", "2")
    world.commit()
    world.reconcile()
    assert world.reconcile().verdicts() == {"publish": "current"}

    world.write("site/robots.txt", "3").commit()

    assert world.reconcile().verdicts() == {"publish": "executed"}


@pytest.mark.parametrize("spec", [{"forwardOnly": True}, {"files": []}, {"fingerprint": "true"}], ids=str)
def test_a_script_that_declares_its_inputs_otherwise_is_unaffected(world: World, spec: dict[str, Any]) -> None:
    publishing(world, **spec).write("site/robots.txt", "2").commit()

    assert world.reconcile().verdicts() == {"publish": "current"}


def test_any_other_script_waits_while_its_consumers_continue(world: World) -> None:
    waiting_seed(world).unit("app", values={"id": from_unit("seed", "id")}).commit()
    planned = world.plan()
    assert planned.verdicts() == {"seed": "await-approval", "app": "execute"}
    assert not list(paused_units(planned.environment()["units"]))
    plan = world.tmp / "plan.json"
    plan.write_text(planned.stdout)

    result = world.reconcile("--plan", plan, "--approve-all", exits=2)

    [warning] = result.diagnostics
    assert "`lib/helper.sh` changed" in warning["message"]
    assert "exclude it" in warning["fix"]
    assert "--approve" not in warning["fix"]
    assert world.ran() == ["app"]
    assert not list(waiting_units(result.environment()["units"], {}))
    world.nyl("status", "-e", "dev", exits=2)


@pytest.mark.parametrize(("entry", "ran"), [("lib/helper.sh", ["seed"]), ("!lib/helper.sh", [])])
def test_listing_the_file_runs_the_script_and_excluding_it_does_not(world: World, entry: str, ran: list[str]) -> None:
    waiting_seed(world).reconcile(exits=2)
    world.unit("seed", files=["scripts/seed.sh", entry], **SEED).commit()

    world.reconcile()

    assert (world.ran(), world.reconcile().verdicts()) == (ran, {"seed": "current"})


def test_an_inline_script_without_files_can_exclude_the_file(world: World) -> None:
    inline = ["sh", "-c", SEED["script"]]
    deploy(world.write("units/seed.yaml", command("seed", inline))).write("lib/helper.sh", "# A comment\n").commit()
    world.reconcile(exits=2)

    world.write("units/seed.yaml", command("seed", inline, files=["!lib/helper.sh"])).commit()

    assert world.reconcile().verdicts() == {"seed": "current"}


def test_excluding_a_deleted_file_ends_the_wait(world: World) -> None:
    deploy(world.write("lib/other", "").unit("seed", **SEED)).remove("lib/helper.sh").commit()
    world.reconcile(exits=2)

    world.unit("seed", files=["scripts/seed.sh", "!lib"], **SEED).commit()

    assert world.reconcile().verdicts() == {"seed": "current"}


def test_a_person_can_still_approve_the_script(world: World) -> None:
    [warning] = waiting_seed(world).reconcile("--unit", "seed", "--reapply", "--reason", "Again", exits=2).diagnostics
    assert "--approve seed" in warning["fix"]

    assert world.reconcile("--approve", "seed").verdicts() == {"seed": "executed"}
    assert world.reconcile().verdicts() == {"seed": "current"}


def test_a_dependency_with_rerun_still_runs_the_script(world: World) -> None:
    deploy(world.unit("db", idempotent=True).unit("seed", dependsOn=[{"unit": "db", "rerun": True}], **SEED))
    world.write("lib/helper.sh", "# A comment\n").commit()
    world.reconcile("--unit", "db", "--reapply", "--reason", "Again")

    assert world.reconcile().verdicts()["seed"] == "executed"


@pytest.mark.parametrize("built_in", ["dev", "shared"])
def test_a_backfill_does_not_stop_the_releases_of_the_application(world: World, built_in: str) -> None:
    for name in ("dev", "shared"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    world.write("app/main.py", "").write("app/old/models.py", "").write("uv.lock", "").write("README.md", "")
    world.unit("image", files=["app"], labels={"in": built_in})
    deploy(world.unit("backfill", script="cat app/*.py app/old/* uv.lock README.md", labels={"in": "dev"}))

    world.write("app/main.py", "2").write("app/new.py", "").remove("app/old/models.py").write("uv.lock", "2")
    world.write("README.md", "2").commit()

    assert world.reconcile().verdicts()["backfill"] == "current"
