"""The warning about the tracked files that a Command reads outside its `files`."""

import os
from pathlib import Path
from typing import Any

import pytest

from tests.support.process.processes import Invocation
from tests.support.worlds.declarations import command
from tests.support.worlds.world import World

pytestmark = pytest.mark.linux

CODE = "NYL-INPUT-UNLISTED"
READS_CONFIG = "name=app; cat config/$name.conf"


@pytest.fixture
def world(tmp_path: Path) -> World:
    return World(tmp_path).environment().write("config/app.conf", "1\n")


def warnings(result: Invocation) -> dict[str, dict[str, Any]]:
    return {each["unit"]: each for each in result.diagnostics if each["code"] == CODE}


def reads(result: Invocation) -> dict[str, str]:
    """Return the paths in each unit's warning."""
    messages = {unit: each["message"] for unit, each in warnings(result).items()}
    return {unit: text.removeprefix("The command read ").partition(", which")[0] for unit, text in messages.items()}


def test_only_a_file_that_is_neither_listed_nor_excluded_is_reported(world: World) -> None:
    world.unit("computed", script=READS_CONFIG)
    world.unit("listed", script=READS_CONFIG, files=["scripts/listed.sh", "config"])
    world.unit("excluded", script=READS_CONFIG, files=["scripts/excluded.sh", "!config/*"])
    world.unit("no-files", script=READS_CONFIG, files=[])
    world.unit("fingerprint", script=READS_CONFIG, fingerprint="true")
    world.unit("git-status", script=f"touch config/*; git status; {READS_CONFIG}")

    result = world.initialise().reconcile()

    assert reads(result) == {"computed": "config/app.conf"}
    assert "`'config/app.conf'`" in warnings(result)["computed"]["fix"]
    assert "leave a one-off script as it is" in warnings(result)["computed"]["fix"]


def test_an_exclusion_also_silences_the_warning_about_a_file_that_the_command_names(world: World) -> None:
    world.write("units/cat.yaml", command("cat", ["cat", "config/app.conf"], files=["nyl.toml", "!config/app.conf"]))

    assert world.initialise().reconcile().diagnostics == []


@pytest.mark.slow
def test_reads_are_found_however_a_script_makes_them(world: World) -> None:
    world.write("sql/1.sql", "").write("sql/2.sql", "").write("bin/helper.sh", "#!/bin/sh\n")
    world.unit("idempotent", script=READS_CONFIG, idempotent=True)
    world.unit("loop", script='for file in sql/*.sql; do cat "$file"; done', forwardOnly=True)
    world.unit("sed", script="sed -i s/1/2/ config/app.conf")
    world.unit("rev-parse", script=f"git rev-parse HEAD; {READS_CONFIG}")
    world.unit("helper", script="bin/helper.sh")
    world.unit("failed", script=f"{READS_CONFIG}; exit 1")

    assert reads(world.initialise().reconcile(exits=3)) == {
        **dict.fromkeys(("idempotent", "sed", "rev-parse", "failed"), "config/app.conf"),
        "loop": "sql/*",
        "helper": "bin/helper.sh",
    }


@pytest.mark.slow
def test_other_uses_of_the_checkout_are_not_reported(world: World) -> None:
    world.unit("metadata", script="find . -type f; ls -lR; chmod +x config/app.conf")
    world.unit("untracked", script="echo > config/built; cat config/built; echo > config/app.conf")
    world.unit("partial", script="cat nyl.toml", checkout="files")
    world.unit("planned", plan=READS_CONFIG, verify=READS_CONFIG, teardown=READS_CONFIG)
    plan = world.tmp / "plan.json"
    plan.write_text(world.initialise().plan().stdout)

    assert not reads(world.reconcile("--plan", plan))
    assert not reads(world.report("verify", "-e", "dev", "--unit", "planned"))
    assert not reads(world.report("teardown", "-e", "dev", "--unit", "planned"))


@pytest.mark.slow
def test_each_unit_in_one_slot_gets_its_own_reads(world: World) -> None:
    scripts = {
        "first": READS_CONFIG,
        "second": READS_CONFIG,
        "quiet": "",
        "replaces-directory": "rm -r config; mkdir config",
        "after-directory": READS_CONFIG,
        "replaces-git": "git config user.name nyl",
        "after-git": "touch config/*; git status",
        "last": READS_CONFIG,
    }
    previous: list[str] = []
    for name, script in scripts.items():
        world.unit(name, script=script, dependsOn=previous)
        previous = [name]

    result = world.initialise().reconcile("--concurrency", "1")

    assert reads(result) == dict.fromkeys(("first", "second", "after-directory", "last"), "config/app.conf")


@pytest.mark.slow
def test_parallel_units_get_their_own_reads(world: World) -> None:
    names = [f"u{number}" for number in range(12)]
    for name in names:
        world.write(f"data/{name}", "").unit(name, script=f"cat data/{name}")

    assert reads(world.initialise().reconcile("--concurrency", "4")) == {name: f"data/{name}" for name in names}


@pytest.mark.slow
def test_nothing_is_stored_and_an_unlisted_edit_runs_nothing(world: World) -> None:
    world.unit("app", script=READS_CONFIG).initialise().reconcile()
    assert not world.git("grep", "app.conf", *world.state_refs(), cwd=world.origin, check=False)
    assert "app.conf" not in world.message()

    world.write("config/app.conf", "2\n").commit()
    result = world.reconcile()

    assert (result.verdicts(), result.diagnostics) == ({"app": "current"}, [])


@pytest.mark.slow
def test_a_unit_without_files_is_not_told_to_exclude_one(world: World) -> None:
    world.write("units/app.yaml", command("app", ["sh", "-c", READS_CONFIG]))

    [warning] = warnings(world.initialise().reconcile()).values()

    assert "`files: []`" in warning["fix"]
    assert "!" not in warning["fix"]


@pytest.mark.slow
def test_the_reported_paths_work_in_files_of_a_project_in_a_subdirectory(tmp_path: Path) -> None:
    world = World(tmp_path, folder="deploy").environment()
    paths = ["../VERSION", "../LICENSE", "../shared/a", "../shared/b", "one", "two", "web/index.html"]
    for path in paths:
        world.write(path, "")
    script = f"cat {' '.join(paths)}"
    listed = reads(world.unit("app", script=script).initialise().reconcile())["app"]
    assert listed == "../LICENSE, ../VERSION, ../shared/*, one, two and 1 more"

    names = [*listed.removesuffix(" and 1 more").split(", "), "web/index.html"]
    world.unit("app", script=script, files=["scripts/app.sh", *names])
    world.unit("other", script=script, files=["scripts/other.sh", *(f"!{name}" for name in names)]).commit()
    assert world.reconcile().diagnostics == []


@pytest.mark.slow
def test_a_symlink_is_reported_as_its_target_and_a_submodule_as_a_whole(world: World) -> None:
    library = World(world.tmp / "library").write("lib/a", "").write("lib/b", "")
    library.commit()
    world.git("submodule", "add", library.origin, "vendor")
    (world.project / "link").symlink_to("config")
    world.unit("linked", script="cat link/app.conf").unit("vendored", script="cat vendor/lib/*")
    world.unit("listed", script="cat vendor/lib/*", files=["scripts/listed.sh", "vendor/lib/a"])
    world.unit("excluded", script="cat vendor/lib/*", files=["scripts/excluded.sh", "!vendor"])
    world.unit("git-status", script="touch vendor/lib/a; git -C vendor status")

    assert reads(world.initialise().reconcile()) == {"linked": "config/app.conf", "vendored": "vendor"}


@pytest.mark.slow
def test_an_unusual_name_stays_text(world: World) -> None:
    for directory, name in enumerate(("@team <b>#1", "`a\n# b\x1b[2J", os.fsdecode(b"caf\xe9"))):
        world.write(f"odd/{directory}/{name}", "")
    comment = world.tmp / "comment.md"

    result = world.unit("app", script="cat odd/*/*").initialise().reconcile("--report", f"markdown:{comment}")

    assert reads(result) == {"app": r"odd/0/@team <b>#1, odd/1/`a\n# b\x1b[2J, odd/2/caf\xe9"}
    assert "`odd/0/@team <b>#1" in comment.read_text()
