"""Routine work shows a warning only if the reader must decide something, and uses the glossary's terms."""

import re
import shlex
from typing import Any

import pytest

from tests.support.manual import ROOT, run_script
from tests.support.worlds.previews import PREVIEWED, service, template
from tests.support.worlds.world import World

INTERNAL = ("ownership set", "receipt", "execution key", "incarnation", "released", "unit(s)")
JARGON = ("transition", "tombstone", "retained", "desired", "observed", "lease")
GLOSSARY = (ROOT / "docs/concepts/glossary.md").read_text("utf-8")
DEFINED = " ".join(re.findall(r"^\| [^|]+|\*\w+\*", GLOSSARY, re.MULTILINE)).lower()


def shown(world: World, command: str, *warnings: str, exits: int = 0) -> str:
    """Run a command in a terminal, check it and its reports, and return their text."""
    forms = ("markdown", "html") if command.startswith("status") else ("markdown",)
    reports = shlex.join(f"--report={form}:{world.tmp / form}" for form in forms)
    terminal = run_script(f"nyl {command} {reports} # exits {exits}", world.project, world.environ)
    texts = [terminal, *((world.tmp / form).read_text("utf-8") for form in forms)]
    texts = [re.sub(r"(?s)<(style|script).*?</\1>", "", text) for text in texts]
    for text in texts:
        assert re.findall(r"\bNYL-[A-Z-]+", text) == list(warnings)
        assert [term for term in INTERNAL if term in text.lower()] == []
        assert [term for term in JARGON if term in text.lower() and term not in DEFINED] == []
    return "".join(texts)


def test_adding_editing_and_renaming_show_no_warning(world: World) -> None:
    service(world.environment().unit("old", teardown=["true"]).initialise(), "edited").commit()
    world.reconcile()
    world.remove("units/old.yaml").unit("new", teardown=["true"], movedFrom="old").unit("added")
    service(world, "edited", script="echo edited").commit()
    shown(world, "plan -e dev")
    shown(world, "reconcile -e dev")


@pytest.mark.long
def test_a_removal_warns_only_while_its_teardown_waits(world: World) -> None:
    world.environment().unit("cache", teardown=["true"]).unit("smoke").initialise().reconcile()
    world.remove("units/cache.yaml").remove("units/smoke.yaml").commit()
    shown(world, "plan -e dev", exits=2)
    status = shown(world, "status -e dev", "NYL-TEARDOWN-PENDING", exits=2)
    assert "unit cache of dev is no longer declared" in status
    assert "1 unit to remove without a teardown: smoke" in status
    done = shown(world, "reconcile -e dev --allow-teardown")
    assert "1 removed (resources kept)" in done
    assert "[!CAUTION]" not in done


@pytest.mark.long
def test_several_removals_share_one_warning_whose_command_tears_all_down(world: World) -> None:
    world.environment().unit("image").unit("db", teardown=["echo", "db"], approval="manual")
    world.unit("web", teardown=["echo", "web"], dependsOn=["image"]).initialise().reconcile("--approve", "db")
    world.remove("units/image.yaml").remove("units/db.yaml").remove("units/web.yaml").commit()
    command = "reconcile -e dev --allow-teardown --approve db"
    for each in ("status", "reconcile"):
        text = " ".join(shown(world, f"{each} -e dev", "NYL-TEARDOWN-PENDING", exits=2).split())
        assert "2 units of dev are no longer declared" in text
        assert f"`nyl {command}` to tear them down" in text
    assert world.nyl("status", "-e", "dev", exits=2).stderr.count("NYL-TEARDOWN-PENDING") == 3
    shown(world, command)


def test_an_error_precedes_the_rollback(world: World) -> None:
    world.environment().unit("web").initialise().reconcile()
    world.unit("web", script="exit 1").commit()
    for command in ("reconcile -e dev", "status -e dev", "status"):
        text = run_script(f"nyl {command} # exits 3", world.project, world.environ)
        assert text.index("NYL-UNIT-FAILED") < text.index("To roll dev back")


def test_a_rename_without_moved_from_shows_its_fix_once(world: World) -> None:
    spec: dict[str, Any] = {"teardown": ["true"], "claims": ["postgres/shop"]}
    world.environment().unit("db", **spec).initialise().reconcile()
    world.remove("units/db.yaml").unit("database", **spec).commit()
    piped = world.nyl("reconcile", "-e", "dev", f"--report=markdown:{world.tmp / 'comment'}", exits=3).stderr
    world.nyl("status", "-e", "dev", f"--report=html:{world.tmp / 'page'}", exits=3)
    comment, page = ((world.tmp / name).read_text("utf-8") for name in ("comment", "page"))
    assert [text.count("movedFrom: db") for text in (piped, comment, page)] == [1, 1, 1]
    assert "<summary>3 warnings</summary>" in comment


def test_opening_and_closing_a_preview_show_no_warning(world: World) -> None:
    service(template(world)).unit("migrate", labels=PREVIEWED).unit("smoke", labels=PREVIEWED).commit()
    shown(world, "preview up pr-7")
    shown(world, "preview down pr-7")


@pytest.mark.parametrize("has_claims", [True, False])
def test_closing_a_preview_that_never_installed_warns_only_without_claims(world: World, has_claims: bool) -> None:
    name = "{{ environment.metadata.name }}"
    claims = {"claims": [f"namespace/{name}"]} if has_claims else {}
    template(world).unit("web", script="exit 1", teardown=["echo", name], labels=PREVIEWED, **claims).commit()
    world.nyl("preview", "up", "pr-7", exits=3)
    shown(world, "preview down pr-7", *([] if has_claims else ["NYL-TEARDOWN-UNPROVEN"]))
