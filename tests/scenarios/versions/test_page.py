"""The status page shows the versions of `nyl get versions`, without their values."""

import html
import re

import pytest

from tests.support.faults.flaky_git import LASTING, FlakyGit
from tests.support.worlds.declarations import command, from_unit, resource
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow


def page_of(world, *options, **run):
    path = world.tmp / "status.html"
    world.nyl("status", "--report", f"html:{path}", *options, exits=(0, 2), **run)
    return path.read_text()


def cells(page, unit):
    """Return the text of a row's cells."""
    (row,) = re.findall(f'<tr data-unit="{unit}">(.*?)</tr>', page, re.DOTALL)
    texts = (re.sub("<.*?>", "", cell) for cell in re.findall("<td.*?</td>", row, re.DOTALL))
    return [" ".join(html.unescape(text).split()) for text in texts]


def declare_api(world, tag, name="api", **spec):
    world.write("deploy.sh", "#!/bin/sh\n")
    spec = {"files": ["deploy.sh"], "idempotent": True, "env": {"values": {"IMAGE": f"shop/api:{tag}"}}} | spec
    return world.write("api.yaml", command(name, ["./deploy.sh"], **spec))


def promoted(world: World):
    """Deploy `api:tag-one` to `test`, and promote it to `live`. Return the commit."""
    path = {"from": {"environment": "test"}, "to": {"environment": "live"}}
    world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    world.environment("test").environment("live", source={"fromPromotion": {"path": "release"}})
    declare_api(world, "tag-one").initialise("test", "live").reconcile("-e", "test")
    world.nyl("promote", "release")
    world.reconcile("-e", "live")
    return world.git("rev-parse", "HEAD")[:8]


def test_a_lagging_stage_is_behind_even_on_a_page_of_its_own(world):
    old = promoted(world)
    new = declare_api(world, "tag-two").commit("api: <b>search</b>")[:8]
    world.write("README.md", "Shop\n").commit("Add a README")
    world.reconcile("-e", "test")

    page = page_of(world, cwd=world.clone("ci", "--depth=1"))

    assert cells(page, "api") == [f"current {new} api: <b>search</b>", f"current behind {old} Declare"]
    assert ("1 unit behind" in page, "<b>search" in page, "tag-" in page) == (True, False, False)
    assert cells(page_of(world, "-e", "live"), "api") == [f"current behind {old} Declare"]


@pytest.mark.long
def test_a_past_state_is_not_compared_with_the_present(world):
    old = promoted(world)
    declare_api(world, "tag-two").commit()
    world.reconcile("-e", "test")
    page = page_of(world, "-e", "live", "--revision", world.state("desired", "live"))
    assert cells(page, "api") == [f"current {old} Declare"]


@pytest.mark.long
def test_a_renamed_unit_has_its_version_under_both_names(world):
    old = promoted(world)
    declare_api(world, "tag-one", "shop", movedFrom="api").commit("Rename")
    assert f"{old} Declare" in cells(page_of(world), "shop")[0]
    world.reconcile("-e", "test")
    page = page_of(world)
    assert cells(page, "shop")[0] == cells(page, "api")[1] == f"current {old} Declare"


def test_versions_of_one_commit_are_numbered(world):
    world.one_stage().environment("blue", values={"tag": "tag-one"}).environment("green", values={"tag": "tag-two"})
    declare_api(world, "{{ values.tag }}").initialise("blue", "green").reconcile("-e", "blue", "-e", "green")
    commit = world.git("rev-parse", "HEAD")[:8]
    assert cells(page_of(world), "api") == [f"current {commit} #1 Declare", f"current {commit} #2 Declare"]


def test_the_page_is_written_without_the_source_history(world):
    world.environment()
    declare_api(world, "tag-one").initialise().reconcile()
    deployed = world.git("rev-parse", "HEAD")[:8]
    world.write("README.md", "Shop\n").commit("Add a README")
    world.reconcile()
    git = FlakyGit(world)
    git.fail(LASTING, "--filter")

    page = page_of(world, cwd=world.clone("ci", "--depth=1"), environ=git.environ, hurries=True)

    assert cells(page, "api") == [f"current {deployed}"]
    assert "Git history is unavailable" in page


def test_the_page_has_no_release_value_or_secret(world):
    environ = {"TF_VAR_password": "cnry-variable-17", "TOKEN": "cnry-token-41"}
    world.write("nyl.toml", '[github]\nsecrets = ["TOKEN"]\n').environment()
    world.unit("build", writes={"image": "shop/api:cnry-output-63"})
    values = {"image": from_unit("build", "image"), "tag": "cnry-tag-90"}
    env = {"passthrough": ["TOKEN"], "values": {"VERSION": "cnry-token-41"}}
    world.unit("api", values=values, env=env, script='echo "::add-mask::cnry-masked-36"; echo cnry-masked-36 "$TOKEN"')
    # The page shortens this title in the middle of its second secret.
    world.commit(f"Use cnry-variable-17 {'.' * 38} cnry-token-41 and more")
    world.initialise().reconcile(environ=environ)

    page = page_of(world, environ=environ)

    assert "cnry-output-63" in world.nyl("get", "versions", "-o", "json", environ=environ).stdout
    assert "Use *** ..." in cells(page, "api")[0]
    assert "cnry" not in page
