"""What a hotfix or a rollback asks for, compared with the commit that deployed a unit."""

import pytest

from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.engine.source_commit.forks import Forks
from nyl.state.model.documents import FormerUnit
from tests.engine.builders import Estate, StillClock, desired, environment, identity, snapshot
from tests.engine.rules.tables import table
from tests.engine.source_commit.jobs import prepared, worktree_source
from tests.git.named_commits import NamedCommits
from tests.support.worlds import declarations


def script(name, version, **spec):
    return {f"{name}.yaml": declarations.command(name, [version], **spec)}


def migration(version):
    return script("db", version, dependsOn=["image"])


@pytest.fixture(scope="module")
def commits(tmp_path_factory):
    """The migration `db` depends on `image`, and any file may be an input of `scan`."""
    project = {"nyl.toml": "", "dev.yaml": declarations.environment("dev")}
    units = migration("1") | script("image", "1") | script("scan", "1", fingerprint=["true"])
    main = {"v1": project | units, "v2: v1": migration("2"), "v3: v2": {}, "v4: v3": {"db.yaml": None}}
    branches = {
        "hotfix: v1": {"README": ""},
        "edits: v1": migration("fixed"),
        "squashes: v1": migration("2"),
        "builds: v1": script("image", "2"),
        "squashes-build: v1": script("image", "2"),
        "removes: v1": {"db.yaml": None},
        "restores: removes": migration("1"),
        "renames: v1": {"db.yaml": None} | script("data", "1", dependsOn=["image"], movedFrom="db"),
        "unrelated": project | units,
    }
    return NamedCommits(tmp_path_factory.mktemp("commits")).add(main | branches).add_snapshot("v2")


def open_forks(commits, root, source, *documents):
    workspace = Workspace.open(root, commits.environ, StillClock(), lambda _: None)
    ledger = Estate(state=snapshot(*((document, None) for document in documents))).ledger()
    return Forks(workspace, prepared(source), States(workspace).open_unchecked(environment()), ledger)


@pytest.fixture(scope="module")
def root(commits, tmp_path_factory):
    root = commits.repository(tmp_path_factory.mktemp("project"), {"main": "v1"})
    commits.switch(root, "v1")
    return root


@pytest.fixture
def forks(commits, root):
    return lambda source, *documents: open_forks(commits, root, Source(commits[source]), *documents)


@table(
    "unit, source, recorded, is_older",
    {
        "the same commit": ("db", "v2", "v2", False),
        "a newer commit": ("db", "v3", "v1", False),
        "an ancestor, even without a change": ("db", "v2", "v3", True),
        "a lost commit": ("db", "v2", "lost", None),
        "an unrelated history": ("db", "unrelated", "v2", False),
        "a hotfix of something else": ("db", "hotfix", "v2", True),
        "a hotfix of the unit": ("db", "edits", "v2", False),
        "a hotfix of the unit that lacks a change of the producer": ("db", "edits", "builds", False),
        "a squash merge": ("db", "squashes", "v2", False),
        "a hotfix that lacks a change of the producer": ("db", "hotfix", "builds", True),
        "a squash merge of the producer": ("db", "squashes-build", "builds", False),
        "a hotfix that lacks only another unit's change": ("image", "hotfix", "v2", False),
        "undeclared inputs, and any missing change": ("scan", "hotfix", "v2", True),
        "undeclared inputs, and a squash merge": ("scan", "squashes", "v2", False),
        "the recorded commit lacks the unit": ("db", "hotfix", "v4", True),
        "the recorded commit never had the unit": ("other", "hotfix", "v2", True),
    },
)
def test_a_version_is_older_if_it_lacks_changes_and_has_none(commits, forks, unit, source, recorded, is_older):
    assert forks(source).is_older(unit, commits[recorded]) is is_older


def test_a_renamed_unit_is_compared_under_its_former_name(commits, forks):
    document = desired("data", former_names=("db",))
    assert forks("renames", document).is_older("data", commits["v2"]) is True


@table(
    "source, recorded, is_diverged, rolls_back",
    {
        "a hotfix": ("hotfix", "v4", True, False),
        "an ancestor of the removal": ("v2", "v4", False, True),
        "an ancestor of a commit with the unit": ("v2", "v3", False, False),
    },
)
def test_only_an_ancestor_rolls_back_a_removal(commits, forks, source, recorded, is_diverged, rolls_back):
    found = forks(source)
    assert found.is_diverged(commits[recorded]) is is_diverged
    assert found.rolls_back_removal(desired(), commits[recorded]) is rolls_back


@pytest.mark.parametrize(("source", "name", "is_removed"), [("removes", "db", True), ("hotfix", "newer", False)])
def test_a_hotfix_tears_down_only_a_unit_that_it_has_removed(commits, forks, source, name, is_removed):
    found = forks(source)
    assert found.removes(desired(name), commits["v2"]) is is_removed
    assert found.keeps(desired(name), commits["v2"], must_not_repeat=False) is not is_removed


@table(
    "source, is_added",
    {
        "a later commit": ("v4", True),
        "a rollback": ("v1", False),
        "a hotfix": ("hotfix", False),
        "a hotfix that restores it": ("restores", True),
    },
)
def test_a_former_unit_returns_only_if_the_source_adds_it(commits, forks, source, is_added):
    assert forks(source).adds_again(FormerUnit(identity("db"), commits["v3"])) is is_added


def test_a_former_unit_does_not_return_if_its_removal_is_lost(commits, forks):
    assert not forks("restores").adds_again(FormerUnit(identity("db"), commits["lost"]))


@pytest.mark.parametrize(("base", "is_older"), [("v1", True), ("v2", False), (None, False)])
def test_a_source_snapshot_counts_as_its_base(commits, root, base, is_older):
    source = worktree_source(commits["v2-snapshot"], commits.get(base))
    assert open_forks(commits, root, source).is_older("db", commits["v2"]) is is_older


@table(
    "source, recorded, is_older",
    {
        "a recorded commit behind the boundary": ("v4", "v1", False),
        "older than the base of a snapshot": ("v1", "v2-snapshot", True),
        "the base of a snapshot": ("v2", "v2-snapshot", False),
        "newer than the base of a snapshot": ("v3", "v2-snapshot", False),
    },
)
def test_a_shallow_clone_fetches_the_relation(commits, tmp_path, source, recorded, is_older):
    root = commits.clone(commits.repository(tmp_path / "origin", {"main": source}), "--depth=1")
    forks = open_forks(commits, root, Source(commits[source]))
    assert forks.is_older("db", commits[recorded]) is is_older
    assert not forks.is_diverged(commits[recorded])
