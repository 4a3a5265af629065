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
OBSERVED = "observed/units/app.yaml"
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


def rerun(world: World, script: str, **spec: Any) -> dict[str, str]:
    """Deploy another version of `app`, and return the paths in its warning."""
    world.unit("app", script=script, **spec).commit()
    result = world.reconcile()
    assert result.verdicts() == {"app": "executed"}
    return reads(result)


def recorded(world: World) -> list[str]:
    return world.stored(OBSERVED)["receipt"]["unlistedReads"]


def test_only_a_file_that_is_neither_listed_nor_excluded_is_reported(world: World) -> None:
    world.unit("computed", script=READS_CONFIG)
    world.unit("listed", script=READS_CONFIG, files=["scripts/listed.sh", "config"])
    world.unit("excluded", script=READS_CONFIG, files=["scripts/excluded.sh", "!config/*"])
    world.unit("no-files", script=READS_CONFIG, files=[])
    world.unit("fingerprint", script=READS_CONFIG, fingerprint="true")
    world.unit("idempotent", script=READS_CONFIG, idempotent=True)

    result = world.initialise().reconcile()

    assert reads(result) == {"computed": "config/app.conf"}
    assert "otherwise exclude it" in warnings(result)["computed"]["fix"]


@pytest.mark.slow
def test_a_git_command_that_hides_the_reads_is_reported_once(world: World) -> None:
    world.unit("app", script=f"touch config/*; git status; {READS_CONFIG}")

    assert "cannot tell its reads from Git's" in warnings(world.initialise().reconcile())["app"]["message"]
    assert recorded(world) == [".git/index"]
    assert rerun(world, "git describe --always --dirty") == {}


@pytest.mark.slow
def test_a_later_run_names_only_the_new_files(world: World) -> None:
    world.write("config/db.conf", "").unit("app", script=READS_CONFIG).initialise().reconcile()

    assert rerun(world, "cat config/*") == {"app": "config/db.conf"}
    assert rerun(world, "cat ./config/*") == {}
    assert recorded(world) == ["config/app.conf", "config/db.conf"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "spec"),
    [("true", {}), ("touch config/*; git status", {}), (READS_CONFIG, {"fingerprint": "true"})],
    ids=["not read", "reads the index", "not watched"],
)
def test_a_name_outlasts_a_run_that_does_not_find_it(world: World, script: str, spec: dict[str, str]) -> None:
    world.unit("app", script=READS_CONFIG).initialise().reconcile()

    assert "config" not in rerun(world, script, **spec).get("app", "")
    assert rerun(world, READS_CONFIG) == {}


@pytest.mark.slow
def test_a_name_outlasts_an_inspection(world: World) -> None:
    inspect = 'echo {} > "$NYL_OUTPUTS"'
    world.unit("app", script=READS_CONFIG, inspect=inspect).initialise().reconcile()
    first = world.stored(OBSERVED)["receipt"]
    world.unit("app", script="kill -KILL $$", inspect=inspect).commit()
    world.reconcile(exits=None)

    world.reconcile()

    assert world.stored(OBSERVED)["receipt"]["executionKey"] != first["executionKey"]
    assert recorded(world) == ["config/app.conf"]


@pytest.mark.slow
def test_a_recorded_directory_covers_its_files_but_not_its_subdirectories(world: World) -> None:
    world.write("config/db.conf", "").write("config/new", "").write("config/tls/key", "")
    assert reads(world.unit("app", script="cat config/*.conf").initialise().reconcile()) == {"app": "config/*"}

    assert rerun(world, "cat config/new config/tls/key") == {"app": "config/tls/key"}
    assert rerun(world, "cat config/*.conf", files=["scripts/app.sh", "config/app.conf"]) == {}


@pytest.mark.slow
def test_listing_a_file_removes_its_name_from_the_receipt(world: World) -> None:
    script = f"{READS_CONFIG}; cat sql/* VERSION"
    world.write("sql/1", "").write("sql/2", "").write("VERSION", "").unit("app", script=script).initialise().reconcile()

    assert rerun(world, script, files=["scripts/app.sh", "config/app.conf", "sql/*"]) == {}
    assert recorded(world) == ["VERSION"]


@pytest.mark.slow
def test_the_warning_repeats_until_the_unit_succeeds(world: World) -> None:
    migration = {"idempotent": True, "forwardOnly": True}
    world.unit("app", script=f"{READS_CONFIG}; exit 1", **migration).initialise().reconcile(exits=3)

    assert rerun(world, READS_CONFIG, **migration) == {"app": "config/app.conf"}


@pytest.mark.slow
def test_each_environment_gets_the_warning(world: World) -> None:
    world.environment("prod").unit("app", script=READS_CONFIG).initialise("dev", "prod").reconcile()

    assert reads(world.reconcile("-e", "prod")) == {"app": "config/app.conf"}


@pytest.mark.slow
def test_excluding_the_printed_names_drops_no_listed_file(world: World) -> None:
    for name in ("README.md", "values-dev.yaml", "values-prod.yaml", "ci/a", "ci/b", "ci/listed/c"):
        world.write(f"chart/{name}", "")
    script = "find chart -type f -exec cat {} +"
    files = ["scripts/app.sh", "chart/values-{{ environment.metadata.name }}.yaml", "chart/ci/listed"]

    names = reads(world.unit("app", script=script, files=files).initialise().reconcile())["app"].split(", ")

    assert names == ["chart/README.md", "chart/ci/*", "chart/values-prod.yaml"]
    world.unit("app", script=script, files=[*files, *(f"!{name}" for name in names)])
    for listed in ("chart/values-dev.yaml", "chart/ci/listed/c"):
        world.write(listed, "edited").commit()
        assert world.reconcile().verdicts() == {"app": "executed"}


@pytest.mark.slow
def test_nyl_get_unit_shows_the_names_that_a_long_warning_omits(world: World) -> None:
    for number in range(21):
        world.write(f"data/{number:02}/file", "")

    [warning] = warnings(world.unit("app", script="cat data/*/*").initialise().reconcile()).values()

    assert "data/19/file and 1 more" in warning["message"]
    assert "`nyl get unit`" in warning["message"]
    assert "data/20/file" in world.nyl("get", "unit", "app", "-e", "dev").stdout


def test_the_mailmap_that_git_reads_is_not_reported(world: World) -> None:
    world.write(".mailmap", "").write("config/.mailmap", "")
    world.unit("app", script="git show -s --format=%ct; git log -1; cat config/.mailmap")

    assert reads(world.initialise().reconcile()) == {"app": "config/.mailmap"}


def test_an_exclusion_also_silences_the_warning_about_a_file_that_the_command_names(world: World) -> None:
    world.write("units/cat.yaml", command("cat", ["cat", "config/app.conf"], files=["nyl.toml", "!config/app.conf"]))

    assert world.initialise().reconcile().diagnostics == []


@pytest.mark.slow
def test_reads_are_found_however_a_script_makes_them(world: World) -> None:
    world.write("sql/1.sql", "").write("sql/2.sql", "").write("bin/helper.sh", "#!/bin/sh\n")
    world.unit("loop", script='for file in sql/*.sql; do cat "$file"; done', forwardOnly=True)
    world.unit("sed", script="sed -i s/1/2/ config/app.conf")
    world.unit("rev-parse", script=f"git rev-parse HEAD; {READS_CONFIG}")
    world.unit("helper", script="bin/helper.sh")
    world.unit("failed", script=f"{READS_CONFIG}; exit 1")

    assert reads(world.initialise().reconcile(exits=3)) == {
        **dict.fromkeys(("sed", "rev-parse", "failed"), "config/app.conf"),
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

    found = reads(result)
    assert ".git/index" in found.pop("after-git")
    assert found == dict.fromkeys(("first", "second", "after-directory", "last"), "config/app.conf")


@pytest.mark.slow
def test_parallel_units_get_their_own_reads(world: World) -> None:
    names = [f"u{number}" for number in range(12)]
    for name in names:
        world.write(f"data/{name}", "").unit(name, script=f"cat data/{name}")

    assert reads(world.initialise().reconcile("--concurrency", "4")) == {name: f"data/{name}" for name in names}


@pytest.mark.slow
def test_a_unit_without_files_gets_the_warning(world: World) -> None:
    world.write("units/app.yaml", command("app", ["sh", "-c", READS_CONFIG]))

    assert reads(world.initialise().reconcile()) == {"app": "config/app.conf"}


@pytest.mark.slow
def test_the_reported_paths_work_in_files_of_a_project_in_a_subdirectory(tmp_path: Path) -> None:
    world = World(tmp_path, folder="deploy").environment()
    paths = ["../VERSION", "../LICENSE", "../shared/a", "../shared/b", "one", "two", "web/index.html"]
    for path in paths:
        world.write(path, "")
    script = f"cat {' '.join(paths)}"
    listed = reads(world.unit("app", script=script).initialise().reconcile())["app"]
    assert listed == "../LICENSE, ../VERSION, ../shared/*, one, two, web/index.html"

    names = listed.split(", ")
    world.unit("listed", script=script, files=["scripts/listed.sh", *names]).unit("app", script=f"{script} one")
    world.unit("other", script=script, files=["scripts/other.sh", *(f"!{name}" for name in names)]).commit()
    assert world.reconcile().diagnostics == []


@pytest.mark.slow
def test_a_symlink_is_reported_as_its_target_and_a_submodule_as_a_whole(world: World) -> None:
    library = World(world.tmp / "library").write("lib/a", "").write("lib/b", "").write(".mailmap", "")
    library.commit()
    world.git("submodule", "add", library.origin, "vendor")
    (world.project / "link").symlink_to("config")
    world.unit("linked", script="cat link/app.conf").unit("vendored", script="cat vendor/lib/*")
    world.unit("listed", script="cat vendor/lib/*", files=["scripts/listed.sh", "vendor/lib/a"])
    world.unit("excluded", script="cat vendor/lib/*", files=["scripts/excluded.sh", "!vendor"])
    world.unit("git-status", script="touch vendor/lib/a; git -C vendor status")
    world.unit("git-log", script="git -C vendor log -1")

    found = reads(world.initialise().reconcile())

    assert ".git/index" in found.pop("git-status")
    assert found == {"linked": "config/app.conf", "vendored": "vendor"}


@pytest.mark.slow
def test_an_unusual_name_stays_text(world: World) -> None:
    for directory, name in enumerate(("@team <b>#1", "`a\n# b\x1b[2J", os.fsdecode(b"caf\xe9"))):
        world.write(f"odd/{directory}/{name}", "")
    comment = world.tmp / "comment.md"

    result = world.unit("app", script="cat odd/*/*").initialise().reconcile("--report", f"markdown:{comment}")

    assert reads(result) == {"app": r"odd/0/@team <b>#1, odd/1/`a\n# b\x1b[2J, odd/2/caf\xe9"}
    assert "`odd/0/@team <b>#1" in comment.read_text()
