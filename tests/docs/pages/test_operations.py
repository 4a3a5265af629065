"""Follow the pages under docs/operations."""

from pathlib import Path

import pytest

from nyl.engine.model.results import UnitState
from tests.support.manual import ROOT, Step, follow
from tests.support.tools import tool


@pytest.mark.long
def test_failed_unit_runs_only_after_it_is_recovered(tmp_path: Path) -> None:
    assert follow(tmp_path, "docs/operations/recovery.md").count("| Migration complete") == 1


@pytest.mark.long
def test_drift_is_repaired_and_the_status_page_is_written(tmp_path: Path) -> None:
    follow(tmp_path, "docs/operations/drift.md")
    assert (tmp_path / "project/cache").is_dir()
    assert "cache" in (tmp_path / "project/shop/status.html").read_text("utf-8")


@pytest.mark.long
def test_removed_unit_is_torn_down_once(tmp_path: Path) -> None:
    assert follow(tmp_path, "docs/operations/teardown.md").count("| Deleting the cache") == 1


@pytest.mark.long
def test_results_survive_a_move_a_purge_and_a_squash(tmp_path: Path) -> None:
    tool("git-filter-repo", "run `scripts/tools --system`")
    plan = Step("nyl plan -e dev", "...\nNo changes. 2 units are up to date.\n")
    commits = Step("git rev-list --count origin/nyl/dev/observed", "1\n")
    follow(tmp_path, "docs/operations/move-or-rewrite.md", plan, commits)


def test_every_status_is_explained() -> None:
    page = (ROOT / "docs/reference/exit-codes.md").read_text("utf-8")
    assert [state for state in UnitState if f"`{state.value}`" not in page] == []
