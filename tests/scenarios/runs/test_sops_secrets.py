"""Outdated checkouts and manual rotations, with the real sops and age."""

import re
import shlex

import pytest

from tests.support.worlds.ci_clones import actions_checkout, serve_origin
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.previews import service, template, up
from tests.support.worlds.sops import encrypt, set_secret
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

FILE = "secrets.yaml"
OUTDATED = "NYL-SECRET-OUTDATED"
ROTATED = "NYL-SECRET-ROTATED"
TOKEN = {"secrets": {"TOKEN": "token"}}
LOG = 'echo "$TOKEN" >> "${HOME%/*}/ran.log"'


@pytest.fixture
def world(tmp_path):
    settings = f'[secrets]\nprovider = "sops"\nfile = "{FILE}"\nredeploy = false\n'
    world = World(tmp_path).environment().write("nyl.toml", settings)
    encrypt(world, FILE, "token: old-token\nother: other-token\n")
    return app(world)


def app(world, version=1, **spec):
    return world.unit("app", script=f"{LOG} # {version}", env=TOKEN, **{"idempotent": True} | spec)


def deploy(world):
    assert world.initialise().reconcile().codes == set()
    return world.forget().git("rev-parse", "HEAD")


def rotate(world, key="token", **options):
    set_secret(world, FILE, key, "new-token")
    return world.commit(**options)


def fix(result, code):
    (diagnostic,) = (each for each in result.diagnostics if each["code"] == code)
    return shlex.split(diagnostic["fix"].split("`")[1])[1:]


def named(result):
    return [each["message"].rpartition(": ")[2] for each in result.diagnostics if each["code"] == ROTATED]


@pytest.mark.parametrize("options", [(), ("--depth=1",)])
def test_outdated_clone_stops_until_it_has_pulled(world, options):
    world.commit()
    deploy(world.environment(source={"revision": "main"}))
    clone = world.clone("laptop", *options)
    rotate(app(world, 2))
    before = world.state_refs()
    assert world.plan(cwd=clone, exits=0).codes == {OUTDATED}
    stopped = world.reconcile(cwd=clone, exits=1)
    assert world.state_refs() == before
    world.git(*fix(stopped, OUTDATED), cwd=clone)
    assert (world.reconcile(cwd=clone).codes, world.ran()) == (set(), ["app", "new-token"])


def test_late_job_finishes_and_the_next_one_reports_the_rotation(world):
    deploy(world)
    app(world, 2).commit()
    job = world.clone("job", "--depth=1")
    rotate(world)
    assert (world.reconcile(cwd=job).codes, world.ran()) == ({OUTDATED}, ["app", "old-token"])
    assert named(world.reconcile()) == ["app"]


def test_outdated_clone_neither_rolls_back_nor_tears_down_with_a_replaced_secret(world):
    first = deploy(app(world, teardown=LOG))
    clone = world.clone("laptop")
    rotate(app(world, 2, teardown=LOG))
    world.reconcile()
    assert world.reconcile("--source", first, cwd=clone, exits=1).codes == {OUTDATED}
    assert world.report("teardown", "-e", "dev", "--unit", "app", cwd=clone, exits=1).codes == {OUTDATED}
    assert world.ran() == ["app", "new-token"]


def test_tag_is_deployed_although_the_default_branch_has_the_next_secret(world):
    deploy(world)
    tag = app(world, 2).commit()
    rotate(app(world, 3))
    world.git("switch", "-q", "--detach", tag)
    result = world.reconcile("--source", "HEAD")
    assert (result.codes, world.ran()) == ({OUTDATED}, ["app", "old-token"])
    world.git(*fix(result, OUTDATED))
    assert (world.git("rev-parse", "HEAD"), named(world.plan("--source", "HEAD"))) == (tag, ["app"])


def hotfix(world, release):
    world.forget().git("switch", "-qc", "hotfix", release)
    app(world, "fixed").commit(branch="hotfix")


def test_hotfix_takes_a_rotation_without_the_unreleased_code(world):
    first = deploy(world.environment(protectedRefs=["main", "hotfix"]))
    rotate(world.write("unreleased.txt", ""))
    world.reconcile("--unit", "app", "--reapply", "--reason", "rotation")
    hotfix(world, first)
    world.git(*fix(world.reconcile("--source", "hotfix", exits=1), OUTDATED))
    assert not (world.project / "unreleased.txt").exists()
    world.commit(branch="hotfix")
    world.reconcile("--source", "hotfix")
    assert world.ran() == ["app", "new-token"]


def test_hotfix_does_not_need_a_key_that_was_added_later(world):
    first = deploy(world.environment(protectedRefs=["main", "hotfix"]))
    rotate(world.unit("mail", env={"secrets": {"TOKEN": "added"}}), "added")
    world.reconcile()
    hotfix(world, first)
    world.reconcile("--source", "hotfix")
    assert world.ran() == ["app", "old-token"]


def test_pull_request_does_not_offer_to_undo_the_rotation_of_a_release_branch(world):
    first = world.environment(source={"revision": "release"}, protectedRefs=["release"]).commit()
    world.nyl("state", "init", "-e", "dev")
    world.git("switch", "-qc", "release")
    rotate(world, branch="release")
    world.reconcile()
    world.git("switch", "-qc", "feature", first)
    app(world, 2).commit(branch="feature")
    assert named(world.plan("--base", "main", exits=0)) == []


def test_uncommitted_edit_is_deployed_with_a_warning(world):
    world.initialise()
    set_secret(world, FILE, "token", "new-token")
    assert (world.reconcile().codes, world.ran()) == ({"NYL-SECRET-UNCOMMITTED"}, ["app", "new-token"])
    world.commit()
    assert world.reconcile().codes == set()


def test_one_command_reapplies_the_units_that_use_the_rotated_key(world):
    world.unit("db", env=TOKEN, writes={"host": "h"}).unit("gated", env=TOKEN, approval="manual", idempotent=True)
    world.unit("migrate", env=TOKEN, dependsOn=["app"], values={"host": from_unit("db", "host")})
    world.unit("mail", env={"secrets": {"TOKEN": "other"}}).initialise().reconcile("--approve", "gated")
    rotate(world.forget())
    assert named(world.plan("--detailed-exitcode", exits=0, environ={"SOPS_AGE_KEY_FILE": ""})) == [
        "app, db, gated, migrate"
    ]
    assert world.report(*fix(world.reconcile(), ROTATED)).codes == set()
    assert (world.plan().codes, sorted(world.ran())) == (set(), ["app", "db", "gated", "migrate", "new-token"])


def test_rotation_during_a_rollback_keeps_the_commit_and_skips_forward_only_units(world):
    first = deploy(world.unit("migrate", env=TOKEN, forwardOnly=True))
    app(world, 2).unit("migrate", script="true", env=TOKEN, forwardOnly=True).commit()
    world.reconcile()
    world.reconcile("--source", first)
    rotate(world.forget())
    world.nyl(*fix(world.plan("--source", first), ROTATED))
    assert (named(world.reconcile("--source", first)), world.ran()) == ([], ["app", "new-token"])


def test_one_off_script_is_named_until_the_next_deployment(world):
    deploy(world.unit("seed", env=TOKEN))
    rotate(world)
    assert named(world.reconcile()) == ["app, seed"]
    world.unit("unrelated").commit()
    assert named(world.reconcile()) == ["app, seed"]
    rotate(world, "other")
    assert named(world.reconcile()) == ["app"]


def test_one_off_script_is_not_named_long_after_the_rotation(world):
    deploy(world.unit("seed", env=TOKEN))
    rotate(world)
    world.write(FILE, re.sub(r'(lastmodified: ")\d+-\d+', r"\g<1>2001-01", (world.project / FILE).read_text())).commit()
    assert named(world.plan()) == ["app"]


def test_pull_request_shows_its_own_rotation_only(world):
    first = deploy(world)
    world.git("switch", "-qc", "rotate")
    rotate(world, branch="rotate")
    world.plan("--base", "main", "--report", f"markdown:{world.tmp}/plan.md", exits=0)
    comment = (world.tmp / "plan.md").read_text()
    assert re.search(r"(?s)<details open>.*after the merge, run `nyl reconcile -e dev --unit app --reapply", comment)
    app(world, 2).commit()
    world.reconcile()
    world.git("switch", "-qc", "behind", first)
    app(world, 2).commit("Another change", branch="behind")
    assert not world.plan("--base", "main").codes & {ROTATED, OUTDATED}


def test_rotation_in_a_preview_can_be_reapplied(world):
    service(template(world), script=LOG, env=TOKEN).commit()
    up(world)
    rotate(world.forget())
    world.nyl(*fix(up(world), ROTATED))
    assert (named(up(world)), world.ran()) == ([], ["web", "new-token"])


def test_receipt_without_versions_is_compared_with_its_source_commit(world):
    deploy(world)
    world.edit_state("observed/units/app.yaml", r" *secretVersions:\n.*\n", "")
    assert world.reconcile().codes == set()
    rotate(world)
    assert (named(world.reconcile(cwd=world.clone("job", "--depth=1"))), world.ran()) == (["app"], [])


def test_rotation_costs_a_ci_job_no_request(world):
    deploy(world)
    rotate(world)
    with serve_origin(world) as server:
        assert named(world.reconcile(cwd=actions_checkout(world, server))) == ["app"]
        with_sops = len(server.requests)
        world.write("nyl.toml", "").commit()
        world.reconcile(cwd=actions_checkout(world, server))
        assert with_sops == len(server.requests)


def test_approval_to_reapply_a_consumer_does_not_cover_new_inputs(world):
    world.unit("db", env=TOKEN, idempotent=True, writes={"host": "host-$$"})
    world.unit("migrate", env=TOKEN, approval="manual", values={"host": from_unit("db", "host")})
    world.initialise().reconcile(exits=2)
    world.reconcile("--approve", "migrate")
    rotate(world.forget())
    assert world.report(*fix(world.plan(), ROTATED), exits=2).verdicts()["migrate"] == "awaiting-approval"
