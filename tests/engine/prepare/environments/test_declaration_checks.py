"""A unit with an unreadable declaration is never treated as removed."""

from pathlib import Path
from unittest.mock import patch

import pytest

from nyl.core.codes import Code
from nyl.engine.prepare.environments.declaration_checks import CommitFiles, filter_warnings, unreadable_warnings
from tests.engine.projects import initialised, planned, reconciled, refusal, verdicts, workspace
from tests.support.worlds.copies import copied
from tests.support.worlds.world import World

UNREADABLE = Code.DECLARATION_UNREADABLE
POINTER = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'a' * 64}\nsize 9\n"


@pytest.fixture
def recorded(tmp_path: Path) -> World:
    return copied(tmp_path, _recorded)


def _recorded(world: World) -> World:
    world.write("old.yaml", POINTER).environment().unit("a").unit("b")
    reconciled(initialised(world))
    return world


@pytest.mark.slow
@pytest.mark.parametrize("file", ["units/b.yaml", "new.json"])
def test_a_unit_is_kept_when_a_file_moves_to_git_lfs(recorded: World, file: str) -> None:
    recorded.remove("units/b.yaml").write(file, POINTER).commit()
    before = recorded.refs()
    for report in (planned(recorded), reconciled(recorded)):
        [error] = [each for each in report.all_diagnostics if each.unit]
        assert (error.code, error.unit, str(error.location), report.exit) == (UNREADABLE, "b", file, 1)
        assert "old.yaml" not in error.message
    assert recorded.refs() == before


@pytest.mark.slow
def test_an_existing_lfs_pointer_does_not_block_a_removal(recorded: World) -> None:
    recorded.remove("units/b.yaml").commit()
    assert verdicts(reconciled(recorded)) == {"dev/a": "current", "dev/b": "released"}


def test_disabling_a_unit_removes_it(recorded: World) -> None:
    recorded.write("new.json", POINTER).unit("b", enabled=False).commit()
    assert verdicts(reconciled(recorded)) == {"dev/a": "current", "dev/b": "released"}


def kept(world: World) -> dict[str | None, str]:
    """The units that stop plan and reconcile, with the location of their unreadable declarations."""
    world.commit()
    before = world.refs()
    plan, run = planned(world), reconciled(world)
    assert (plan.exit, plan.all_diagnostics, world.refs()) == (1, run.all_diagnostics, before)
    return {each.unit: str(each.location) for each in run.all_diagnostics}


def warned(world: World) -> list[str]:
    found = unreadable_warnings(workspace(world).worktree, root=world.root)
    return [str(each.location) for each in found if each.code is not Code.SOURCE_INPUT]


def add_submodule(world: World, path: str, *, checked_out: bool) -> None:
    directory = world.write(f"{path}/README", "").root / path
    world.git("rm", "-rq", "--cached", "--ignore-unmatch", path)
    for command in ("init -q", "add -A", "commit -qm Start"):
        world.git(*command.split(), cwd=directory)
    world.git("add", path)
    if not checked_out:
        world.remove(path)
        directory.mkdir()


@pytest.mark.slow
def test_a_unit_with_a_mistyped_envelope_is_kept(recorded: World) -> None:
    text = (recorded.root / "units/b.yaml").read_text()
    recorded.write("units/b.yaml", text.replace("apiVersion", "apiversion")).remove("units/a.yaml")
    assert (warned(recorded), kept(recorded)) == (["units/b.yaml:1"], {"b": "units/b.yaml:1"})


@pytest.mark.slow
def test_a_mistyped_group_disables_no_unit(recorded: World) -> None:
    recorded.write("g.yaml", "kind: EnvironmentGroup\nmetadata: {name: all}\n").unit("b", enabled=False)
    assert kept(recorded) == {"b": "g.yaml:1"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "checked_out"),
    [
        ("units", False),
        pytest.param("shared", False, marks=pytest.mark.slow),
        pytest.param("shared", True, marks=pytest.mark.slow),
    ],
)
def test_units_that_move_into_a_submodule_are_kept(recorded: World, path: str, checked_out: bool) -> None:
    (recorded.root / "units").rename(recorded.root / path)
    add_submodule(recorded, path, checked_out=checked_out)
    assert (kept(recorded), warned(recorded)) == ({"a": path, "b": path}, [path])


@pytest.mark.slow
@pytest.mark.parametrize(("path", "target"), [("units", "../outside"), ("units/b.yaml", "b.txt")])
def test_a_unit_behind_a_symlink_is_kept(recorded: World, path: str, target: str) -> None:
    (recorded.root / path).rename(recorded.root / target)
    (recorded.root / path).symlink_to(recorded.root / target)
    assert kept(recorded)["b"] == path


@pytest.mark.slow
def test_unrelated_links_and_foreign_yaml_do_not_block_a_removal(recorded: World) -> None:
    add_submodule(recorded, "theme", checked_out=False)
    add_submodule(recorded, "library", checked_out=True)
    for link, target in {"alias.yaml": "units/a.yaml", "all": "units", "loop": "loop", "gone": "../gone"}.items():
        (recorded.root / link).symlink_to(target)
    recorded.write("units/b.yaml", "apiVersion: acme.example/v1\nkind: Command\nmetadata: {name: b}\n").commit()
    assert warned(recorded) == ["theme"]
    assert verdicts(reconciled(recorded)) == {"dev/a": "current", "dev/b": "released"}


def scramble(world: World, pattern: str) -> World:
    """Stores the matching files through a filter whose output is still valid YAML."""
    for step in ("clean", "smudge"):
        world.git("config", f"filter.rot13.{step}", "tr a-zA-Z n-za-mN-ZA-M")
    world.write(".gitattributes", f"{pattern} filter=rot13\n").git("add", "--renormalize", ".")
    return world


def locked(world: World) -> World:
    """Replaces the filtered files with their stored content, as in a clone without the key."""
    world.commit()
    world.git("config", "--remove-section", "filter.rot13")
    world.git("rm", "-rqf", ".")
    world.git("reset", "-q", "--hard")
    return world


@pytest.mark.slow
@pytest.mark.parametrize(
    "content",
    [
        b"\0GITCRYPT\0\x8f\x02",
        "note: moved\n".encode("utf-16"),
        b"apiVersion: ENC[AES256_GCM,data:x]\nsops: {version: 3}\n",
        b"$ANSIBLE_VAULT;1.1;AES256\n6231\n",
        b"<<<<<<< HEAD\na: 1\n=======\n>>>>>>> other\n",
    ],
    ids=["binary", "utf-16", "sops", "armored", "conflict"],
)
def test_a_unit_is_kept_until_its_file_parses_again(recorded: World, content: bytes) -> None:
    assert kept(recorded.write("units/b.yaml", content)) == {"b": "units/b.yaml"}
    recorded.write("units/b.yaml", "# removed\n---\nnote: removed\n").commit()
    assert verdicts(reconciled(recorded))["dev/b"] == "released"


@pytest.mark.slow
@pytest.mark.parametrize(("file", "lock"), [("units/b.yaml", True), ("secret/x.yaml", True), ("secret/x.yaml", False)])
def test_a_unit_behind_a_filter_is_kept(recorded: World, file: str, lock: bool) -> None:
    text = (recorded.root / "units/b.yaml").read_text()
    scramble(recorded, file).remove("units/b.yaml").write(file, text)
    assert kept(locked(recorded) if lock else recorded) == {"b": file}
    assert file in [str(each.location) for each in filter_warnings(workspace(recorded), recorded.commit())]


def test_unrelated_filtered_files_do_not_block_a_removal(recorded: World) -> None:
    scramble(recorded, "secrets/*").write("secrets/b.yaml", "password: one\n")
    assert not list(filter_warnings(workspace(recorded), recorded.commit()))
    recorded.unit("c").commit()
    reconciled(recorded)
    recorded.remove("units/b.yaml").write("secrets/b.yaml", "password: rotated\n").commit()
    locked(recorded.write("secrets/later.yaml", "token: two\n"))
    assert verdicts(reconciled(recorded))["dev/b"] == "released"


@pytest.mark.slow
def test_a_filtered_group_deselects_no_unit(world: World) -> None:
    group = "apiVersion: gitops.nyl/v1\nkind: EnvironmentGroup\nmetadata: {name: all}\n"
    world.write("g.yaml", group + "spec: {environmentSelector: {}, defaults: {values: {wanted: true}}}\n")
    unit = world.environment().unit("b", enabled="WANTED").root / "units/b.yaml"
    unit.write_text(unit.read_text().replace("WANTED", "{{ values.wanted | default(false) }}"))
    assert verdicts(reconciled(initialised(world))) == {"dev/b": "executed"}
    assert kept(scramble(world, "g.yaml")) == {"b": "g.yaml"}
    world.unit("b", enabled=False).commit()
    assert verdicts(reconciled(world)) == {"dev/b": "released"}


def test_a_filtered_environment_is_not_reported_as_unknown(recorded: World) -> None:
    locked(scramble(recorded, "dev.yaml"))
    assert "dev.yaml: Environment dev" in refusal(lambda: reconciled(recorded), UNREADABLE)


def test_files_of_the_same_name_are_read_once_for_all_removed_units(world: World) -> None:
    commit = world.environment().write("a/unit.yaml", POINTER).write("b/unit.yaml", "{}").commit()
    files = CommitFiles(workspace(world), commit)
    with patch.object(files, "_unreadable_if_encoded", wraps=files._unreadable_if_encoded) as read:
        found = {files.namesakes(f"{removed}/unit.yaml") for removed in "cde"}
    assert (found, read.call_count) == ({frozenset({"a/unit.yaml"})}, 2)
