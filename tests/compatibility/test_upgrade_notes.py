"""Run the nyl commands of the upgrade notes, as printed, on what the releases left behind.

tests/argocd/test_upgrade.py runs the kubectl commands.
"""

import re
import shutil
from pathlib import Path

import pytest

from tests.compatibility.snapshot import FIXTURE, PREVIOUS, RELEASES, restore
from tests.support.kubernetes.tools import helm
from tests.support.manual import ROOT
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.servers.github_settings import recommended_settings
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow

PAGES = ("docs/project/upgrading.md", "CHANGELOG.md")
NOTES = "".join((ROOT / page).read_text("utf-8") for page in PAGES)


def printed(start: str, environment: str = "", unit: str = "") -> list[str]:
    """Return the arguments of the first command that starts with `nyl START`, with its placeholders filled in."""
    command, *_ = re.findall(rf"`nyl ({start}[^`]*)`", NOTES)
    placeholders = {"ENV": environment, "UNIT": unit, "TEXT": "Upgrade nyl"}
    return [placeholders.get(word, word) for word in command.split()]


@pytest.mark.parametrize(("release", "update_exits"), [(RELEASES[0], 1), (PREVIOUS, 0)])
def test_the_steps_of_every_upgrade(world: World, release: str, update_exits: int) -> None:
    helm()
    shutil.copytree(FIXTURE / release / "workflows", world.root / ".github/workflows")

    world.nyl(*printed("update github"), exits=update_exits)
    world.nyl(*printed("update github"), "--force")
    world.nyl("update", "github", "--check")
    world.commit("Upgrade nyl")
    world.nyl(*printed("validate"))
    world.nyl(*printed("plan", "dev"))
    assert world.ran() == []

    world.nyl(*printed("reconcile -e", "dev", "seed"), "--approve", "seed")
    assert world.ran() == ["seed"]


def test_a_unit_that_a_hotfix_retained_is_found_and_destroyed(tmp_path: Path) -> None:
    world = restore(tmp_path, "0.3.0")
    world.remove("units/cache.yaml").commit()

    assert re.search(r"cache .*retained", world.nyl(*printed("status -e", "patched"), exits=(0, 2)).stdout)
    world.nyl(*printed("teardown -e", "patched", "cache"))

    assert world.ran() == ["delete-cache"]


def test_a_failed_teardown_is_abandoned_and_a_removed_unit_is_forgotten(tmp_path: Path) -> None:
    world = restore(tmp_path, "0.1.0+fc6d777")

    world.nyl(*printed("recover -e", "leaving", "started"))
    world.nyl(*printed("state forget", "leaving", "waiting"))

    verdicts = world.reconcile("-e", "leaving", exits=4).verdicts("leaving")
    assert verdicts == {"started": "uncertain", "remaining": "current"}
    assert world.ran() == []


def test_the_hook_is_installed_in_a_tracked_directory(tmp_path: Path) -> None:
    world = restore(tmp_path, "0.1.0+fc6d777")
    world.git("config", "core.hooksPath", ".githooks")

    world.nyl(*printed("hooks install"))

    assert world.git("status", "--porcelain", "-uall") == "?? .githooks/pre-push"


def test_the_github_settings_are_checked(tmp_path: Path) -> None:
    world = World(tmp_path).environment("dev").environment("production")
    world.git("config", "remote.origin.url", "git@github.com:acme/shop.git")

    with serve_github() as github:
        github.settings = recommended_settings()
        world.nyl(*printed("github check"), environ={"GITHUB_TOKEN": TOKEN, "GITHUB_API_URL": github.address})
