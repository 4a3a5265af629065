"""A run that cannot ask stops where a terminal would ask."""

import re
import shlex

import pytest

from tests.support import tools
from tests.support.process.terminals import in_shell
from tests.support.worlds import stacks
from tests.support.worlds.world import World

pytestmark = [pytest.mark.tools, pytest.mark.long]

CI = {"CI": "true"}


@pytest.fixture
def shop(tmp_path):
    """`db` has two resources, and the next commit deletes one."""
    tools.tofu()
    world = World(tmp_path).environment()
    stacks.stack(stacks.module(world, "a", count=2), "db").initialise().job()
    return stacks.module(world, "a", count=1)


def resources(world):
    return len(stacks.resource_ids(world))


def test_a_deletion_and_its_consumers_wait_for_the_printed_command(shop):
    shop.unit("web").unit("migrate", dependsOn=["db"]).commit()
    log = shop.nyl("reconcile", "-e", "dev", environ=CI, exits=2)
    assert "terraform_data.a[1] will be destroyed" in log.stdout + log.stderr
    assert (resources(shop), shop.ran()) == (2, ["web"])

    [line] = re.findall(r"`nyl (reconcile [^`]*--approve [^`]*)`", log.stderr)
    shop.nyl(*shlex.split(line), environ=CI)
    assert (resources(shop), shop.ran()) == (1, ["web", "migrate"])


def test_no_other_option_consents_and_a_revert_ends_the_wait(shop):
    shop.commit()
    for options in ("", "--approve db", "--approve-all", "--allow-teardown", "--unit db", "--local"):
        assert shop.job(*options.split(), exits=2).unit("db")["cause"] == "unconfirmed", options
    in_shell(shop, "$NYL reconcile -e dev < /dev/null", exits=2)
    stacks.module(shop, "a", count=2).commit()
    shop.job()
    assert resources(shop) == 2


@pytest.mark.parametrize("options", ["--yes", "--plan ../plan.json", "--shown ../plan.json"])
def test_an_option_consents(shop, options):
    shop.commit()
    shop.plan("--preview", "--report", "json:../plan.json")
    shop.job(*options.split())
    assert resources(shop) == 1


def test_a_project_can_turn_the_stop_off(shop):
    shop.write("nyl.toml", "[orchestration]\nconfirm = false\n").commit()
    shop.job()
    assert resources(shop) == 1


def test_an_approval_by_name_satisfies_when_destructive(shop):
    stacks.stack(shop, "db", approval={"mode": "manual", "when": "destructive"}).commit()
    assert shop.job("--yes", exits=2).unit("db")["cause"] == "destructive"
    shop.job("--approve", "db")
    assert resources(shop) == 1


def test_a_routine_replacement_is_applied_and_another_one_waits(world):
    tools.tofu(), tools.providers()
    module = 'terraform {\n  backend "local" {}\n}\nresource "random_pet" "database" { prefix = "%s" }\n'

    def deploy(prefix, exits=0, **spec):
        stacks.stack(world.write("stacks/a/main.tf", module % prefix), "db", **spec).commit()
        world.job(exits=exits)
        return [name.partition("-")[0] for name in stacks.resource_ids(world)]

    world.environment().initialise()
    assert deploy("old") == ["old"]
    assert deploy("new", exits=2) == ["old"]
    assert deploy("new", routineReplacements=["random_pet"]) == ["new"]


def processes(world, *options):
    trace = world.nyl("--verbose", "reconcile", "-e", "dev", *options).stderr
    return re.findall(r"/tofu (init|plan|show|apply|state|output)\b", trace)


def test_an_update_starts_no_more_processes_than_with_yes(shop):
    stacks.module(shop, "a", count=3).commit()
    assert processes(shop) == ["init", "plan", "apply"]
    stacks.module(shop, "a", count=4).commit()
    assert processes(shop, "--yes") == ["init", "plan", "apply"]


def test_a_new_workspace_is_planned_once(world):
    tools.tofu()
    backend = {"workspace_dir": str(world.tmp / "workspaces")}
    stacks.stack(stacks.module(world.environment(), "a"), "db", workspace="blue", backend=backend).initialise()
    started = processes(world)
    assert (started.count("plan"), started.count("show"), started.count("apply")) == (1, 0, 1)
