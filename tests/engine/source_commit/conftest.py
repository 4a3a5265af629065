"""The commits that the checks of a source commit compare."""

import pytest

from tests.git.named_commits import NamedCommits
from tests.support.worlds.declarations import environment


def declaring(**source):
    return {"environments/dev.yaml": environment("dev", source=source)}


@pytest.fixture(scope="session")
def releases(tmp_path_factory: pytest.TempPathFactory) -> NamedCommits:
    """Three releases, two branches, and the commits after `v3` that change dev's `spec.source`."""
    project = {"nyl.toml": "", "environments/ci.yaml": environment("ci"), "environments/dev.yaml": environment("dev")}
    commits = NamedCommits(tmp_path_factory.mktemp("releases"))
    commits.add({"v1": project, "v2: v1": {}, "v3: v2": {}, "hotfix: v1": {}, "feature: v2": {}, "unrelated": project})
    changes = {
        "merged: v3 hotfix": {},
        "pins-v2: v3": declaring(revision="main", commit=commits["v2"]),
        "pins-v1: pins-v2": declaring(revision="main", commit=commits["v1"]),
        "keeps-pin: pins-v1": {},
        "promotes: v3": declaring(fromPromotion={"path": "p"}),
        "follows-old: v3": declaring(revision="old"),
        "follows-main: follows-old": declaring(revision="main"),
        "follows-stable: follows-old": declaring(revision="stable"),
        "removes-dev: v3": {"environments/dev.yaml": None},
    }
    return commits.add(changes).add_snapshot("v1").add_snapshot("v2")
