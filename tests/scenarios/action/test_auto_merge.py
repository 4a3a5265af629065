"""Auto-merge approves only the losses that were shown before it was enabled, with the generated workflows."""

import re
import time

import pytest
import yaml

from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_faults import read_only
from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.rollouts import claim
from tests.support.worlds.trees import WEB

ADVICE = "approve it or enable auto-merge"


class Volume:
    """A published PersistentVolumeClaim."""

    unit = "kubernetes"

    def __init__(self, tmp):
        self.world = PublicationWorld(tmp)
        release = (self.world.project / WEB).read_text()
        self.world.write(WEB, f"{release}---\n{yaml.safe_dump(claim())}").nyl("init", "--github")

    def remove(self):
        self.world.with_image()

    def exists(self):
        return "persistentvolumeclaim" in self.world.git("ls-tree", "-r", "deploy", cwd=self.world.origin)


class Unit:
    """A whole unit, in workflows that were edited to let a merge tear it down."""

    unit = "db"

    def __init__(self, world):
        self.world = world
        world.environment().unit("app").unit("db", teardown=["true"]).nyl("init", "--github")
        path = ".github/workflows/nyl-deploy.yml"
        world.write(path, (world.root / path).read_text().replace("${{ inputs.teardown }}", "true"))

    def remove(self):
        self.world.remove("units/db.yaml")

    def exists(self):
        return "units/db.yaml" in self.world.git("ls-tree", "-r", "nyl/dev/observed", cwd=self.world.origin)


@pytest.fixture(params=["volume", pytest.param("unit", marks=pytest.mark.long)])
def data(request, tmp_path):
    data = Volume(tmp_path) if request.param == "volume" else Unit(request.getfixturevalue("world"))
    data.world.initialise().reconcile()
    assert data.exists()
    return data


@pytest.fixture
def github(data):
    """GitHub, with a planned pull request that removes the data."""
    with serve_git_host(data.world) as host:
        github = Hosting(host)
        data.remove()
        assert github.propose(), github.log
        # The plan says that a teardown needs `nyl-approve`, because it cannot know about the edited workflow.
        assert (ADVICE in github.api.comments[-1].body) is isinstance(data, Volume)
        yield github


def test_a_loss_waits_for_its_digest_after_early_auto_merge(github, data):
    github.api.pulls[-1].enable_auto_merge(seconds_ago=600)

    assert (github.merge(), data.exists()) == (False, True), github.log

    comment = github.api.comments[-1].body
    assert f"#1 does not count for `{data.unit}`: the merge was automatic" in comment
    [digest] = set(re.findall(rf"{data.unit}=sha256:\w+", comment))
    assert github.dispatch("nyl-approve", environment="dev", digests=digest), github.log
    assert not data.exists()


@pytest.mark.long
def test_a_loss_deploys_after_later_auto_merge_and_a_rebase(github, data):
    plan = github.api.comments[-1].body
    github.api.pulls[-1].enable_auto_merge()
    time.sleep(1)  # GitHub's times have no fractions of a second, and the next plan must be later.
    assert github.amend(), github.log
    assert github.api.comments[-1].body != plan

    assert (github.merge(), data.exists()) == (True, False), github.log
    assert "does not count" not in github.api.comments[-1].body


@pytest.mark.long
@pytest.mark.parametrize("data", ["volume"], indirect=True)
def test_a_loss_waits_for_its_digest_if_the_timeline_is_refused(github, data):
    github.api.pulls[-1].enable_auto_merge(seconds_ago=600)
    github.api.fail(read_only(), "GET /repos/acme/shop/issues/1/timeline")

    assert (github.merge(), data.exists()) == (False, True), github.log

    assert "Could not look up how a pull request was merged" in github.log
    comment = github.api.comments[-1].body
    assert "nyl could not read whether a person merged it" in comment
    [digest] = set(re.findall(rf"{data.unit}=sha256:\w+", comment))
    assert github.dispatch("nyl-approve", environment="dev", digests=digest), github.log
    assert not data.exists()
