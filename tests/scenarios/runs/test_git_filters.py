"""Units read files that Git stores through a filter as a clone does, except that reading ciphertext is an error."""

import codecs
import json
import os
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from tests.support import tools
from tests.support.worlds.declarations import resource
from tests.support.worlds.trees import WEB, TreeWorld
from tests.support.worlds.world import World

ROT13 = "tr a-zA-Z n-za-mN-ZA-M"
SECRET = "swordfish"
RESTORES = ("reset --hard", "checkout -- .", "checkout HEAD -- .", "restore .", "-c user.name=a -c user.email=a stash")


def encrypt(world: World, pattern: str, cwd: Path | None = None) -> World:
    """Set up a filter whose script, like a key file, exists only in the clone."""
    root = cwd or world.root
    (root / ".gitattributes").write_text(f"{pattern} filter=rot-crypt\n")
    (root / ".gitignore").write_text(".nyl/\nrot\n")
    (root / "rot").write_text(ROT13)
    for command in ("clean", "smudge"):
        world.git("config", f"filter.rot-crypt.{command}", "sh rot", cwd=root)
    return world


def after_each_restore(check: str) -> str:
    """Return a script that runs a check after each Git command that restores the working tree."""
    return "; ".join(f"echo >> .gitignore; git {command}; {check}" for command in RESTORES)


def test_every_step_reads_the_filtered_content_and_none_is_stored(world: World) -> None:
    check = f'test "$(cat app.env)" = "$(echo {codecs.encode(SECRET, "rot13")} | {ROT13})"'
    script = f'{check}; test -z "$(git status --porcelain)"; echo changed > app.env'
    encrypt(world, "*.env").write("app.env", SECRET).environment(allowUnprotectedSource=True)
    world.unit("a", script=script, files=["app.env"], fingerprint=check, teardown=check)
    archived = "git archive HEAD app.env | tar -xO | cmp - app.env"
    restoring = f'{after_each_restore(check)}; {archived}; test -z "$(grep -r "sh rot" .git)"; {script}'
    world.unit("b", script=restoring, dependsOn=["a"]).initialise().reconcile("--concurrency", "1")
    world.write("new.env", SECRET).unit("c", script="cmp app.env new.env").reconcile("--worktree")
    assert world.ran() == ["a", "b", "c"]

    world.remove("new.env").remove("app.env").remove(".gitattributes").remove("units/a.yaml").unit("b").commit()
    world.nyl("teardown", "-e", "dev", "--unit", "a")

    assert SECRET not in world.git("log", "--all", "-p", cwd=world.origin)
    assert not any(SECRET.encode() in file.read_bytes() for file in world.root.glob(".nyl/**/*") if file.is_file())


@pytest.mark.parametrize(("smudge", "problem"), [("", "is not set up"), ("false", "failed")])
def test_an_encrypted_file_fails_only_the_units_that_read_it(world: World, smudge: str, problem: str) -> None:
    encrypt(world, "*.env").write("app.env", SECRET).environment(allowUnprotectedSource=True)
    listed = 'test ! -r app.env; test ! -L app.env; test -z "$(git status --porcelain)"'
    listed += f"; {after_each_restore(listed)}; if git archive HEAD app.env > /dev/null; then exit 1; fi"
    world.unit("a", files=["app.env"], fingerprint="true").unit("b", script=listed)
    world.unit("c", script="cat app.env").initialise()
    clone = world.clone("locked")
    for command in ("clean", "smudge"):
        world.git("config", f"filter.rot-crypt.{command}", smudge, cwd=clone)

    result = world.reconcile(cwd=clone, exits=3, hurries=True)
    assert f"Cannot read app.env, because the Git filter rot-crypt {problem}" in str(result.diagnostics)
    is_root = os.geteuid() == 0
    assert f"checkout does not {'contain' if is_root else 'allow reading'} app.env" in str(result.diagnostics)
    assert is_root or "set `checkout: files`" in str(result.diagnostics)
    assert result.verdicts() == {"a": "failed", "b": "executed", "c": "failed"}
    world.remove("units/c.yaml").commit()
    world.git("pull", cwd=clone)
    assert world.reconcile().verdicts() == {"a": "executed", "b": "current", "c": "released"}
    assert set(world.reconcile(cwd=clone).verdicts().values()) == {"current"}

    (clone / "app.env").write_text(SECRET)
    assert "NYL-WORKTREE-REFUSED" in world.reconcile("--worktree", cwd=clone, exits=1).codes


def test_without_its_filter_a_file_has_the_stored_content_and_a_warning(world: World) -> None:
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'0' * 64}\nsize 1\n"
    world.write(".gitattributes", "*.ipynb filter=nbstripout\n*.png filter=lfs\n").write("logo.png", pointer)
    world.write("n.ipynb", "cells").environment().unit(
        "unlisted", script="grep cells n.ipynb", files=["scripts", "!n.ipynb"]
    )
    world.unit("listed", script="grep cells n.ipynb", files=["n.ipynb", "scripts"], checkout="files").initialise()

    run = world.reconcile()

    warnings = [(each["unit"], each["message"]) for each in run.diagnostics]
    stored = "The unit's checkout has the stored content of n.ipynb, because the Git filter nbstripout is not set up."
    pointers = "The unit's checkout has Git LFS pointers instead of logo.png."
    assert sorted(warnings) == [("listed", stored), ("unlisted", pointers), ("unlisted", stored)]
    assert f"| nyl: warning: {stored}" in run.stderr
    world.environment(allowUnprotectedSource=True).write("n.ipynb", "more cells")
    assert world.reconcile("--worktree").verdicts()["listed"] == "executed"


def test_a_submodule_uses_its_own_filter(world: World) -> None:
    library = World(world.tmp / "library")
    encrypt(library, "key").write("key", SECRET).commit()
    world.git("submodule", "add", library.origin, "lib")
    script = f"git diff --quiet; git -C lib reset --hard; grep {SECRET} lib/key"
    world.environment().unit("a", script=script, files=["lib"]).initialise()
    assert "Cannot read lib/key" in str(world.reconcile(exits=3, hurries=True).diagnostics)
    encrypt(world, "key", world.root / "lib").reconcile()


def test_terraform_follows_and_applies_filtered_modules_and_variable_files(world: World) -> None:
    tools.tofu()
    root = 'variable "name" {}\nmodule "m" { source = "../shared" }\noutput "seen" { value = length(var.name) }\n'
    encrypt(world, "*.tf*").environment().write("app/main.tf", root + 'terraform {\n  backend "local" {}\n}\n')
    world.write("shared/main.tf", "").write("dev.tfvars", f'name = "{SECRET}"\n')
    spec = {
        "source": {"path": "app"},
        "varFiles": ["dev.tfvars"],
        "backend": {"path": str(world.tmp / "app.tfstate")},
        "outputs": {"seen": {"type": "number"}},
    }
    world.write("app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec)).unit("other").initialise()
    world.reconcile(cwd=world.clone("locked"), exits=3, hurries=True)
    assert world.ran() == ["other"]
    assert world.reconcile().unit("app")["outputs"] == {"seen": len(SECRET)}
    world.write("shared/main.tf", 'locals { a = "b" }\n').commit()
    assert world.reconcile().verdicts()["app"] == "executed"
    assert not any(SECRET.encode() in file.read_bytes() for file in world.root.glob(".nyl/**/*") if file.is_file())


def test_an_encrypted_file_that_the_analysis_misses_destroys_nothing(world: World) -> None:
    tools.tofu()
    conditions = {"exists": "fileexists(local.key)", "reads": 'try(length(regex("^s", file(local.key))), 0) > 0'}
    encrypt(world, "*.key").write("keys/a.key", SECRET).environment()
    for name, condition in conditions.items():
        world.write(
            f"{name}/main.tf",
            'terraform {\n  backend "local" {}\n}\nlocals { key = pathexpand(base64decode("Li4va2V5cy9hLmtleQ==")) }\n'
            f'resource "terraform_data" "kept" {{ count = {condition} ? 1 : 0 }}\n',
        )
        spec = {"source": {"path": name}, "backend": {"path": str(world.tmp / f"{name}.tfstate")}}
        world.write(f"{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec))
    world.initialise().reconcile()
    world.write("exists/edit", "").write("reads/edit", "").commit()

    run = world.reconcile(cwd=world.clone("locked"), exits=3, hurries=True)

    assert all(json.loads((world.tmp / f"{name}.tfstate").read_text())["resources"] for name in conditions)
    assert run.verdicts() == {"exists": "executed", "reads": "failed"}
    assert "Cannot read keys/a.key" in str(run.diagnostics)


def test_kubernetes_rendering_rejects_only_the_filtered_files_that_it_reads(tmp_path: Path) -> None:
    world = TreeWorld(tmp_path)
    encrypt(world, "*.env").write("app.env", SECRET).commit()
    world.nyl("publish-tree")
    world.write(".gitattributes", f"{WEB} filter=rot-crypt\n")
    result = world.nyl("render-tree", "--no-cache", "--output-dir", world.out, exits=1)
    assert f"{WEB} is stored through the Git filter rot" in result.stderr

    world.write(".gitattributes", f"{WEB} filter=tidy\n")
    assert "filter tidy is not set up" in world.nyl("render-tree", "--no-cache", "--output-dir", world.out).stderr
    world.write(WEB, "# the pointer of an unknown tool\n").commit()
    for _ in range(2):  # the second time from the cache
        assert "NYL-DECLARATION-UNREADABLE" in world.nyl("publish-tree", exits=1).stderr


@pytest.mark.parametrize("file", ["app/secret.auto.tfvars", "app/secret_override.tf"])
def test_the_terraform_analysis_caches_no_decrypted_content(world: World, file: str) -> None:
    secret = f'a = "../{SECRET}/a"' if file.endswith("vars") else f'variable "a" {{ default = "../{SECRET}/a" }}'
    encrypt(world, "secret*").environment().write(file, secret)
    world.write("app/main.tf", 'variable "a" {}\nresource "x" "a" { name = var.a }')
    unit = {"apiVersion": "units.gitops.nyl/v1", "kind": "OpenTofu", "spec": {"source": {"path": "app"}}}
    world.write("units/app.yaml", json.dumps({**unit, "metadata": {"name": "app"}})).nyl("validate")
    world.commit()
    world.nyl("validate")
    world.write(file, f"{secret}\n").nyl("validate")

    with closing(sqlite3.connect(next(world.root.glob(".nyl/**/cache.sqlite")))) as database:
        rows = database.execute("select namespace, value from entries where namespace like 'terraform-%'").fetchall()
    assert rows
    assert not any(namespace.startswith("terraform-inputs") or SECRET.encode() in value for namespace, value in rows)
