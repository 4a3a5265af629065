"""nyl's pin: the comment that lets Renovate and Dependabot follow its releases, and the tag that a lock file needs."""

import json

import pytest

from nyl.action.setup.workflows import update_github, update_text
from nyl.project.scaffold.action_reference import with_version_comment
from nyl.project.scaffold.generated_files import WORKFLOWS, pins, with_pins
from nyl.project.scaffold.github_workflows import place_workflows
from nyl.project.scaffold.workflow_check import github_files
from nyl.project.scaffold.workflow_templates import PLAN_WORKFLOW, Usage
from nyl.project.scaffold.workflow_updates import apply_update, plan_update
from tests.engine.projects import workspace
from tests.support.worlds.world import World

PLAN_ONLY = Usage(deploys=False)
LOCK_NOTICE = b"# This workflow is managed by gh actions-lock.\n"
NEW_SETTING = '[github]\nrunner = "large"\n'


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that records an installation from Git, as uv and pip do."""
    metadata = tmp_path / "site/nyl-1.dist-info"
    metadata.mkdir(parents=True)
    (metadata / "METADATA").write_text("Name: nyl\nVersion: 1\n")
    monkeypatch.syspath_prepend(metadata.parent)

    def record(commit, revision=None):
        vcs = {"vcs": "git", "commit_id": commit} | ({"requested_revision": revision} if revision else {})
        (metadata / "direct_url.json").write_text(json.dumps({"url": "https://github.com/acme/nyl", "vcs_info": vcs}))

    return record


def initialize(world, usage=PLAN_ONLY):
    return place_workflows(workspace(world).repository, world.root, usage=usage)


def repin(world, pin, newline=b"\n"):
    content = (world.root / PLAN_WORKFLOW).read_bytes()
    world.write(PLAN_WORKFLOW, with_pins(content, {b"acme/nyl": pin.encode()}).replace(b"\n", newline))


def update(world):
    opened = workspace(world)
    planned = plan_update(opened.repository, opened.worktree, None, Usage())
    apply_update(world.root, planned)
    return planned


def nyl_pins(world):
    found = (pins(content).get(b"acme/nyl") for content in github_files(world.root).values())
    return {pin.decode() for pin in found if pin}


@pytest.mark.parametrize(
    ("revision", "comment"),
    [("v1.0.0", " # v1.0.0"), ("refs/tags/v1.0.0", " # v1.0.0"), (None, ""), ("main", ""), ("v1.0.0-fixes", "")],
)
def test_only_an_installed_release_is_named(install, revision, comment):
    install("a1", revision)
    assert with_version_comment("acme/nyl@a1", {}) == f"acme/nyl@a1{comment}"
    assert with_version_comment("acme/nyl@b2", {}) == "acme/nyl@b2"
    assert with_version_comment("fork/nyl@a1", {}) == "fork/nyl@a1"


def test_an_upgrade_moves_the_comment_with_the_pin_and_reports_only_the_pin(world, install):
    install("a1", "v1.0.0")
    assert initialize(world).action == "acme/nyl@a1"
    assert nyl_pins(world) == {"a1 # v1.0.0"}

    install("b2", "v2.0.0")
    planned = update(world)
    assert planned.action == "acme/nyl@b2"
    assert [change.needs_review for change in planned.changes] == [False]
    assert nyl_pins(world) == {"b2 # v2.0.0"}


@pytest.mark.parametrize("newline", [b"\n", b"\r\n"], ids=["LF", "CRLF"])
@pytest.mark.parametrize(
    ("installation", "reviews", "pin"),
    [
        pytest.param(("a1", "v1.0.0"), [True], "a1 # v1.0.0", id="older"),
        pytest.param(("b2", "v2.0.0"), [], "b2 # v2.0.0", id="same"),
        pytest.param(("c3", "v3.0.0"), [True], "c3 # v3.0.0", id="newer"),
        pytest.param(("b2",), [], "b2 # v2.0.0", id="untagged at the same commit"),
        pytest.param(("c3",), [True], "c3", id="untagged at another commit"),
    ],
)
def test_a_bots_comment_stays_with_its_commit(world, install, newline, installation, reviews, pin):
    install("a1", "v1.0.0")
    initialize(world)
    repin(world, "b2 # v2.0.0", newline)
    install(*installation)
    assert [change.needs_review for change in update(world).changes] == reviews
    assert nyl_pins(world) == {pin}


def test_a_comment_that_was_added_to_a_bare_pin_is_kept_and_reaches_new_workflows(world, install):
    install("a1")
    initialize(world)
    assert nyl_pins(world) == {"a1"}
    repin(world, "a1 # v1.0.0")
    assert not update(world).changes

    assert initialize(world, Usage()).written
    assert nyl_pins(world) == {"a1 # v1.0.0"}


def lock(world, notice=b""):
    """Imitate `gh actions-lock`, which replaces each commit with its tag. Some releases also add a comment."""
    for path, content in github_files(world.root).items():
        if path in WORKFLOWS:
            tags = {action: pin.rpartition(b" ")[2] for action, pin in pins(content).items()}
            world.write(path, notice + with_pins(content, tags))
    world.write(".github/workflows/actions.lock", "")


def update_report(world, **options):
    return update_github(workspace(world), None, **{"check_only": False, "force": False, **options})


@pytest.mark.parametrize("notice", [b"", LOCK_NOTICE], ids=["plain", "with a comment"])
def test_a_locked_repository_is_up_to_date_and_a_new_setting_keeps_its_tags(world, install, notice):
    install("a1", "v1.0.0")
    initialize(world.environment())
    update_report(world)
    lock(world, notice)
    locked_pins = pins((world.root / PLAN_WORKFLOW).read_bytes())
    unchanged = update_report(world, check_only=True)
    assert (unchanged.diagnostics, unchanged.details["notes"]) == ((), [])

    changed = update_report(world.write("nyl.toml", NEW_SETTING))
    assert "Run `gh actions-lock`" in update_text(changed)
    assert pins((world.root / PLAN_WORKFLOW).read_bytes()) == locked_pins
    assert not update_report(world, check_only=True).diagnostics


def test_an_edit_of_a_locked_workflow_needs_review(world, install):
    install("a1", "v1.0.0")
    initialize(world)
    lock(world, LOCK_NOTICE + b"# Owned by the platform team.\n")
    assert [change.needs_review for change in update(world).changes] == [True]


@pytest.mark.parametrize("installation", [("a1", "v1.0.0"), ("c3", "v3.0.0")], ids=["older", "newer"])
@pytest.mark.parametrize("settings", ["", NEW_SETTING], ids=["as locked", "after an update"])
def test_another_release_replaces_a_locked_tag_only_after_a_review(world, install, installation, settings):
    install("b2", "v2.0.0")
    initialize(world)
    lock(world)
    update(world.write("nyl.toml", settings))
    install(*installation)
    assert [change.needs_review for change in update(world).changes] == [True]


def test_new_workflows_get_the_locked_tag(world, install):
    install("a1", "v1.0.0")
    initialize(world)
    lock(world)
    assert initialize(world, Usage()).written
    assert nyl_pins(world) == {"v1.0.0"}


def test_a_chosen_tag_is_kept_until_an_upgrade_pins_the_commit(world, install):
    install("a1", "v1.0.0")
    place_workflows(workspace(world.environment()).repository, world.root, "acme/nyl@v1.0.0", usage=PLAN_ONLY)
    update_report(world)
    assert nyl_pins(world) == {"v1.0.0"}

    install("b2", "v2.0.0")
    assert "actions-lock" not in update_text(update_report(world))
    assert nyl_pins(world) == {"b2 # v2.0.0"}
