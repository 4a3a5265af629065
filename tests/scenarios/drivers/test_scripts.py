"""Scripts that work in a clone work as Command units."""

import re
import shutil
from pathlib import Path

from tests.support.process.processes import Invocation
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.repositories import new_repository
from tests.support.worlds.world import World


def messages(result: Invocation, code: str) -> str:
    return "\n".join(diagnostic["message"] for diagnostic in result.diagnostics if diagnostic["code"] == code)


def library(world: World, name: str, nested: str = "") -> Path:
    path = new_repository(world.tmp / name)
    (path / "file").write_text(name)
    if nested:
        world.git("submodule", "add", f"../{nested}", nested, cwd=path)
    for arguments in (("add", "-A"), ("commit", "-m", "Start"), ("tag", "v2")):
        world.git(*arguments, cwd=path)
    return path


def test_git_works_at_the_source_commit_and_changes_stay_in_the_checkout(world: World) -> None:
    script = """
        test "$(git rev-parse HEAD)" = "$NYL_SOURCE_COMMIT"
        git diff-index --quiet HEAD
        test "$(git describe --dirty) $(git branch --show-current)" = "v1 main"
        test -z "$(git status --porcelain)$(git config http.extraHeader)"
        if git push origin HEAD:refs/heads/pushed; then exit 1; fi
        git tag -d v1; git rm nyl.toml; git commit -m Remove; git gc --prune=now
    """
    world.environment().unit("a", script=script).unit("b", script=script, dependsOn=["a"]).initialise()
    world.git("tag", "-a", "v1", "-m", "One")
    world.git("config", "http.extraHeader", "Authorization: token")
    world.reconcile()
    assert world.git("describe", "--dirty") == "v1"
    world.commit()
    assert set(world.reconcile().verdicts().values()) == {"current"}


def test_submodules_are_fetched_restored_and_included_in_the_key(world: World) -> None:
    library(world, "inner")
    library(world, "lib", nested="inner")
    world.git("submodule", "add", "../lib", "lib")
    script = """
        test "$(cat lib/file lib/inner/file) $(git -C lib describe --tags --abbrev=0)" = "libinner v2"
        test -z "$(git status --porcelain)$(git submodule status --recursive | grep '^[-+]')"
        rm -rf lib
    """
    world.environment().unit("a", script=script, files=["scripts", "lib/*"]).unit("b", script=script, dependsOn=["a"])
    assert world.initialise().reconcile(cwd=world.clone("fresh")).codes <= {"NYL-INPUT-UNLISTED"}  # for `git status`
    world.git("commit", "--allow-empty", "-m", "Unpushed", cwd=world.root / "lib")
    world.commit()
    assert world.reconcile().verdicts() == {"a": "executed", "b": "current"}


def test_an_unavailable_submodule_fails_only_the_units_that_list_it(world: World) -> None:
    path = library(world, "lib")
    world.git("submodule", "add", "../lib", "lib")
    world.environment().unit("a", files=["**"]).unit("b", files=["**", "!lib/**"]).initialise()
    shutil.rmtree(path)
    result = world.reconcile(cwd=world.clone("fresh"), exits=3, hurries=True)
    assert world.ran() == ["b"]
    assert "submodule lib" in messages(result, "NYL-UNIT-FAILED")
    assert "submodule lib" in messages(result, "NYL-SOURCE-MISSING")


def test_shell_strings_references_and_the_working_directory(tmp_path: Path) -> None:
    world = World(tmp_path, folder="infra").environment().write("web/page", "")
    world.unit("a", writes={"text": "x; y", "port": 80})
    world.unit("b", command=["test", from_unit("a", "text"), "=", "x; y", "-a", from_unit("a", "port"), "=", 80])
    step = 'ls page && test "$PYTHONUNBUFFERED" && git show -s "$NYL_SOURCE_COMMIT"'
    world.unit("c", command=step, fingerprint=step, verify=step, workingDir="/infra/web")
    world.unit("d", command="false\ntrue").initialise()
    assert world.reconcile(exits=3).verdicts() == {"a": "executed", "b": "executed", "c": "executed", "d": "failed"}
    assert "clean" in world.report("verify", "-e", "dev", exits=None).unit("c").values()
    assert "NYL-REFERENCE-INVALID" in world.unit("c", teardown=from_unit("a", "text")).report("validate", exits=1).codes
    assert "directory wbe" in messages(
        world.unit("c", workingDir="wbe").report("validate", exits=1), "NYL-SOURCE-INPUT"
    )


def test_a_partial_checkout_has_the_files_that_the_steps_name_and_keeps_the_key(world: World) -> None:
    listing = world.tmp / "listing"
    world.write("web/page", "").write("data/a", "").write("unrelated", "")
    world.write("tools/drop.sh", f"#!/bin/sh\ncd ..; find . ! -type d | sort > {listing}\n", 0o755)
    (world.root / "bin").symlink_to("tools")
    spec = {"command": "true", "files": ["data"], "teardown": ["../bin/drop.sh"], "workingDir": "web"}
    world.environment().unit("a", **spec).initialise().reconcile()

    world.unit("a", **spec, checkout="files").commit()
    assert world.reconcile().verdicts() == {"a": "current"}
    world.write("tools/drop.sh", (world.root / "tools/drop.sh").read_text() + "# edited\n", 0o755).commit()
    assert world.reconcile().verdicts() == {"a": "current"}

    world.nyl("teardown", "-e", "dev", "--all")
    assert listing.read_text().split() == ["./bin", "./data/a", "./nyl.toml", "./tools/drop.sh"]


def test_a_partial_checkout_applies_git_attributes(world: World) -> None:
    world.write(".gitattributes", "*.bat eol=crlf\n").write("windows/run.bat", "a\n")
    command = f"cp windows/run.bat {world.tmp}"
    world.environment().unit("a", command=command, files=["windows"], checkout="files").initialise().reconcile()
    assert (world.tmp / "run.bat").read_bytes() == b"a\r\n"


def test_a_partial_checkout_has_a_listed_submodule_without_git_metadata(world: World) -> None:
    library(world, "lib")
    world.git("submodule", "add", "../lib", "lib")
    script = 'test -n "$(ls lib)"; test ! -e .git; test ! -e lib/.git'
    world.environment().unit("a", script=script, files=["scripts", "lib"], checkout="files").initialise()
    assert world.reconcile().verdicts() == {"a": "executed"}


def test_brace_and_negated_globs(world: World) -> None:
    for name in ("s/a.sh", "s/b.py", "s/c.py", "s/d.txt", "{x,y}", "!z"):
        world.write(name, "")
    world.environment().unit("a", files=["s/*.{sh,py,rb}", "!s/*.py", "s/c.py", "!none", "{x,y}", "!z"]).initialise()
    world.reconcile()
    files = world.stored("desired/units/a.yaml", "desired")["inputs"]["files"]
    assert [file["path"] for file in files] == ["!z", "s/a.sh", "s/c.py", "{x,y}"]


def test_unlisted_scripts_and_symlink_targets_are_reported(world: World) -> None:
    world.environment().write("web/Makefile", "").write("web/run.py", "").write("shared/conf", "")
    (world.root / "web/conf").symlink_to("../shared/conf")
    world.unit("a", files=[]).unit("b", command="cd web # it's here\nX=1 make && python3 run.py")
    world.unit("c", files=["scripts", "web/**"]).unit("covered", files=["scripts", "web/**", "shared"])
    warnings = messages(world.report("validate"), "NYL-INPUT-UNTRACKED").splitlines()
    assert [warning.partition(", which")[0] for warning in warnings] == [
        "The command uses scripts/a.sh",
        "The command uses web, web/Makefile, web/run.py",
        "The symlink web/conf points to shared/conf",
    ]
    (world.root / "web/out").symlink_to("../../outside")
    assert "web/out" in messages(world.report("validate", exits=1), "NYL-SOURCE-INPUT")


def test_uncommitted_and_unpushed_changes_are_reported(world: World) -> None:
    world.environment().unit("a", files=["scripts/*"]).initialise().reconcile()
    world.unit("b").write("notes.yaml", "a: 1")
    for command in ("plan", "reconcile", "status"):
        notice = messages(world.report(command, "-e", "dev"), "NYL-SOURCE-UNCOMMITTED")
        assert notice.endswith("to scripts/b.sh, units/b.yaml.")
    world.commit(push=False)
    status = world.report("status")
    assert (status.verdicts(), status.codes) == ({"a": "current"}, {"NYL-SOURCE-UNREACHABLE"})


def test_dotenv_secrets_arrive_unchanged_in_an_ascii_locale(world: World) -> None:
    world.write("nyl.toml", '[secrets]\nprovider = "file"\nfile = ".env"').write(".gitignore", ".nyl\n.env")
    world.write(".env", '\ufeff# database\r\nexport DB="pä: ${ß}#1"\r\n')
    world.environment().unit("a", script="test \"$DB\" = 'pä: ${ß}#1'", env={"secrets": {"DB": "DB"}}).initialise()
    world.reconcile(environ={"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"})
    world.write(".env", 'A=1\n\nDB="hunter2').unit("b", env={"secrets": {"DB": "DB"}}).commit()
    output = world.reconcile(exits=3).stdout
    assert "line 3" in output
    assert "hunter2" not in output


def test_the_commented_fields_of_a_created_unit_can_be_enabled(world: World) -> None:
    world.environment().write("deploy.sh", "").write("src/app", "").nyl("create", "unit", "app")
    file = world.project / "units/app.yaml"
    enabled, count = re.subn(r"# (files|idempotent|env):", r"\1:", file.read_text())
    file.write_text(enabled)

    assert count == 3
    assert not world.report("validate").codes
