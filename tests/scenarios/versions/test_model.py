"""After each step of a random history, `nyl get versions` names what the fake services really run.

To play more histories, set `NYL_TEST_EXHAUSTIVE=1`. A failure prints the history's commits and commands.
"""

import os
from itertools import combinations

import pytest

from tests.scenarios.versions.services import SERVICES, STAGES, Shop
from tests.scenarios.versions.team import STEPS, Team

LONG_SEEDS = range(1, 41) if os.environ.get("NYL_TEST_EXHAUSTIVE") else (2, 3, 4, 26)
TAGGED = ("api", "mailer", "web", "worker")
"""The services whose release is an image's tag."""


class Row:
    """A service's cells in the table, with what it really runs. Both are by environment."""

    def __init__(self, team, service, rows):
        self.team, self.shop, self.service = team, team.shop, service
        (row,) = (row for row in rows if row["unit"].removeprefix("shop-") == service)
        self.differs, self.cells = row["differs"], row["environments"]
        self.running = {stage: release for (stage, name), release in self.shop.running().items() if name == service}

    def check(self):
        assert self.cells.keys() == self.running.keys()
        assert self.differs == (len(set(self.running.values())) > 1)
        for one, other in combinations(self.cells, 2):
            is_equal = self.running[one] == self.running[other]
            first, second = self.cells[one], self.cells[other]
            assert (first["number"] == second["number"]) == is_equal, (one, other)
            assert is_equal or first["label"] != second["label"], (one, other)
        for stage in self.cells:
            self.check_name(stage)
            assert self.cells[stage]["mark"] in self.true_marks(stage), stage

    def check_name(self, stage):
        cell, release = self.cells[stage], self.running[stage]
        commits = {commit.id: commit for commit in self.shop.commits}
        origin, source = commits[cell["commit"]], commits[cell["sourceCommit"]]
        if self.service != "web":  # Its builder can be held at another commit.
            assert source.releases[stage, self.service] == release
        assert cell["title"] == origin.title
        assert self.service in origin.edited, f"{stage} is named after a commit that has not changed it"
        assert origin.releases[stage, self.service] == release
        self.team.shown[stage, self.service, release] = origin.id
        if self.service in TAGGED:
            assert cell["label"] == f"1.{release}"
            (image,) = cell["values"].values()
            assert image.partition("@")[0].endswith(f"/{self.service}:1.{release}")
        else:
            assert cell["label"].startswith(origin.id[:8])

    def true_marks(self, stage):
        """Return the marks that the cell may have. None is among them only if there is nothing to tell."""
        key, release = (stage, self.service), self.running[stage]
        if self.shop.has_failed(*key):
            return {"failed"}
        is_behind = any(self.running[each] > release for each in STAGES[: STAGES.index(stage)])
        if key in self.team.restored:
            return {"rolled back"}
        if key in self.team.held:
            return {"held"}
        marks = {"behind" if is_behind else None}
        if self.shop.releases[key] != release:
            marks.add("waiting")
        return marks


def play(tmp_path, seed, steps):
    """Check the table after each step. Return the marks that it has shown."""
    team, marks = Team(Shop(tmp_path).open(), seed), set()
    for _ in team.play(steps):
        table = team.shop.report("get", "versions").json["details"]
        assert (table["environments"], table["compared"]) == (list(STAGES), True)
        assert len(table["versions"]) == len(SERVICES)
        for service in SERVICES:
            row = Row(team, service, table["versions"])
            try:
                row.check()
            except AssertionError as error:
                error.add_note("\n".join([*team.trace, f"{service} runs {row.running}", *map(str, row.cells.items())]))
                raise
            marks.update(cell["mark"] for cell in row.cells.values())
    return marks


@pytest.mark.slow
def test_a_short_history_is_shown_truthfully(tmp_path):
    assert play(tmp_path, seed=0, steps=6) >= {"behind"}


@pytest.mark.long
@pytest.mark.parametrize("seed", LONG_SEEDS)
def test_a_history_with_every_step_is_shown_truthfully(tmp_path, seed):
    assert play(tmp_path, seed, len(STEPS)) > {None}
