import json
import re
from pathlib import Path

import pytest

from tests.support.environment import clean_environment, nyl_executable
from tests.support.process.processes import run_git, run_nyl
from tests.support.worlds import pipeline
from tests.support.worlds.world import World


@pytest.mark.long
def test_a_fresh_project_plans_and_reconciles_immediately(tmp_path: Path) -> None:
    environ = clean_environment(tmp_path / "home")

    def nyl(*arguments: str, exits: int = 0, cwd: Path = tmp_path / "shop") -> str:
        return run_nyl(nyl_executable(), arguments, cwd=cwd, environ=environ, exits=(exits,)).stdout

    assert nyl("init", "shop", cwd=tmp_path).endswith("  nyl reconcile -e dev\n")
    run_git("add", "-A", cwd=tmp_path / "shop", environ=environ)
    run_git("commit", "-qm", "Start", cwd=tmp_path / "shop", environ=environ)
    assert nyl("validate") == "valid: 1 environment, 2 units\n"
    nyl("state", "init", "-e", "dev")
    assert "execute" in nyl("plan", "-e", "dev", exits=2)
    assert "observed:" in nyl("reconcile", "-e", "dev")
    assert nyl("reconcile", "-e", "dev").endswith("\nno changes\n")


def test_init_overwrites_nothing_and_reports_it_in_json_too(world: World) -> None:
    ended = world.nyl("init", "-o", "json", exits=1)
    assert {each["code"] for each in ended.json["diagnostics"]} == {"NYL-FILE-EXISTS"}


@pytest.mark.slow
def test_units_and_environments_are_created_and_deleted(world: World) -> None:
    world.commit()
    world.nyl("create", "environment", "dev")
    ended = world.nyl("create", "unit", "web", "--label", "tier=web", "-o", "json")
    assert ended.json["details"] == {"written": "units/web.yaml"}
    assert world.nyl("validate").stdout == "valid: 1 environment, 1 unit\n"
    assert world.nyl("delete", "unit", "web").stdout == "delete-unit: done\n  removed: units/web.yaml\n"


def test_a_deletion_that_would_leave_a_dangling_reference_writes_nothing(world: World) -> None:
    world.pair().commit()
    ended = world.nyl("delete", "unit", "database", exits=1)
    assert "NYL-DEPENDENCY-UNKNOWN (migrate)" in ended.stderr
    assert "nothing was written" in ended.stderr
    assert (world.project / "units/database.yaml").exists()


@pytest.mark.slow
def test_removing_an_environment_never_suggests_another_one(world: World) -> None:
    world.environment("dev").environment("staging", source={"fromPromotion": {"path": pipeline.PATH}})
    pipeline.declare_path(world, values={}).commit()
    ended = world.nyl("delete", "environment", "staging", exits=1)
    assert f"fix: remove PromotionPath {pipeline.PATH} first" in ended.stderr
    (world.project / "path.yaml").unlink()
    world.nyl("delete", "environment", "staging")
    for command in ("state delete", "state delete --teardown", "teardown --all"):
        (unknown,) = world.report(*command.split(), "-e", "staging", exits=1).diagnostics
        assert unknown["fix"].startswith("restore the declaration of staging")


def pinned(world: World) -> str:
    """A project whose environment is pinned to a commit that is not the newest."""
    old = world.pair().commit()
    world.environment("dev", source={"revision": "main", "commit": old}, values={"size": "small"})
    world.commit()
    return old


@pytest.mark.slow
def test_source_locks_move_and_a_check_only_reports_it(world: World) -> None:
    old = pinned(world)
    ended = world.nyl("update", "source-locks", "--check", "-o", "json", exits=2)
    assert [each["old"] for each in ended.json["details"]["moved"]] == [old]
    assert {each["code"] for each in ended.json["diagnostics"]} == {"NYL-SOURCE-LOCKS-STALE"}
    assert old in (world.project / "environments/dev.yaml").read_text()
    head = world.git("rev-parse", "HEAD")
    assert head in world.nyl("update", "source-locks").stdout
    assert f"commit: {head}" in (world.project / "environments/dev.yaml").read_text()


def test_without_pins_there_is_nothing_to_move(world: World) -> None:
    world.pair().commit()
    assert world.nyl("update", "source-locks").stdout == "no commit is pinned\n"


@pytest.mark.slow
def test_schemas_are_printed_for_resources_and_reports(world: World) -> None:
    for kind in ("Environment", "Command", "PlanReport"):
        assert json.loads(world.nyl("schema", kind).stdout)["title"] == kind
    assert "NYL-KIND-UNKNOWN" in world.nyl("schema", "Enviroment", exits=1).stderr


@pytest.mark.slow
def test_a_new_environment_copies_only_the_values_that_all_others_agree_on(world: World) -> None:
    world.unit("database", arguments=["{{ values.database }}", "{{ values.region }}"])
    for name in ("production", "staging"):
        world.environment(name, values={"database": f"shop_{name}", "region": "eu"})
    created = world.report("create", "environment", "demo")
    assert created.json["details"]["copied"] == ["spec.values.region"]
    assert created.codes == {"NYL-ENVIRONMENT-INCOMPLETE"}
    assert created.diagnostics[0]["message"].endswith("resources: spec.values.database.")
    assert "'database' is undefined" in world.nyl("validate", exits=1).stderr
    file = world.project / "environments/demo.yaml"
    file.write_text(file.read_text().replace("# database:", "database: shop_demo"))
    world.nyl("validate")


def test_a_new_environment_does_not_select_the_units_of_another(world: World) -> None:
    for name in ("production", "staging"):
        world.environment(name, unitSelector={"matchLabels": {"app": "shop", "stage": name}})
    world.nyl("create", "environment", "demo")
    assert "app: shop\n      stage: demo\n" in (world.project / "environments/demo.yaml").read_text()


@pytest.mark.long
def test_a_deleted_environment_with_units_stays_visible(world: World) -> None:
    pair = world.pair().environment("other").initialise("dev", "other")
    pair.reconcile("-e", "dev")
    assert pair.report("delete", "environment", "other").diagnostics == []
    (abandoned,) = pair.report("delete", "environment", "dev").diagnostics
    assert "database, migrate" in abandoned["message"]
    assert "`nyl state delete -e dev --teardown`" in abandoned["fix"]
    pair.commit()
    for clone in (pair.project, pair.clone("shallow", "--depth=1")):
        for command in (["status"], ["get", "environments"]):
            assert re.search("^dev .*not declared", pair.nyl(*command, cwd=clone).stdout, re.MULTILINE)
