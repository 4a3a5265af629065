"""The steps that every recipe passes, compared with the same command without nyl."""

from pathlib import Path

from tests.scenarios.drivers.recipes.recipe import Recipe, declare
from tests.support.manual import check_listed_files
from tests.support.process.processes import Invocation
from tests.support.worlds.world import World


def check_recipe(kind: type[Recipe], directory: Path) -> None:
    with kind(World(directory / "nyl")) as recipe, kind(World(directory / "native")) as native:
        recipe.start()
        native.start()

        first_commit = _deploy_first_version(recipe)
        assert recipe.live() == native.deploy_natively(1)

        recipe.write(2)
        recipe.world.commit()
        _apply_reviewed_plan(recipe, shows="release2")
        assert recipe.live() == native.deploy_natively(2)

        recipe.write(3)
        _approve_by_digest(recipe)
        assert recipe.live() == native.deploy_natively(3)

        recipe.world.reconcile("--source", first_commit)
        if not recipe.spec.get("forwardOnly"):
            native.deploy_natively(1)
        assert recipe.live() == native.live()

        assert finding(recipe.world, recipe.name) == "clean"
        recipe.drift()
        assert finding(recipe.world, recipe.name) == "drifted"

        recipe.close()
        assert finding(recipe.world, recipe.name) == "error"
        recipe.write(4)
        recipe.world.commit()
        assert "NYL-PLAN-FAILED" in _report(recipe.world, "plan").codes


def finding(world: World, unit: str) -> str:
    return _report(world, "verify", "--unit", unit).unit(unit)["finding"]


def _deploy_first_version(recipe: Recipe) -> str:
    world = recipe.world.environment(values=recipe.values)
    recipe.write(1)
    declare(world, recipe.name).initialise()
    _apply_reviewed_plan(recipe, shows="release1")
    return world.git("rev-parse", "HEAD")


def _apply_reviewed_plan(recipe: Recipe, shows: str) -> None:
    world = recipe.world
    comment = world.tmp / "comment.md"
    plan = world.tmp / "plan.json"
    planned = world.plan("--report", f"markdown:{comment}", exits=0)
    # The comment also lists the changed files, so look for the tool's whole line.
    lines = [line.strip() for line in planned.unit(recipe.name)["changes"].splitlines() if shows in line]
    assert any(line in comment.read_text() for line in lines), comment.read_text()
    plan.write_text(planned.stdout)
    applied = world.reconcile("--plan", plan)
    assert applied.verdicts() == {recipe.name: "executed"}
    check_listed_files(applied.stdout)


def _approve_by_digest(recipe: Recipe) -> None:
    world = declare(recipe.world, recipe.name, approval={"mode": "manual", "bind": "plan", "requireDigest": True})
    world.commit()
    digest = world.plan(exits=2).unit(recipe.name)["changeDigest"]
    world.reconcile("--approve", f"{recipe.name}={digest}")


def _report(world: World, *arguments: str) -> Invocation:
    # `World.report` would mistake a Python tool's traceback for a crash of nyl.
    process = world.start(*arguments, "-e", "dev", "-o", "json")
    stdout, stderr = process.communicate(timeout=180)
    print(stderr)
    return Invocation(arguments, process.wait(), stdout, stderr)
