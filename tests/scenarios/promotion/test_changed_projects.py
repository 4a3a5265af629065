"""Rollbacks and promotions of older versions, after the project's resources have changed."""

import re
import shlex
import shutil
from contextlib import contextmanager
from dataclasses import replace

import pytest

from tests.support import tools
from tests.support.worlds import shop, sops
from tests.support.worlds.policies import deployed_acl
from tests.support.worlds.shop import PROD, Layout

long = pytest.mark.long

PLAIN = Layout()
TWO_SERVICES = Layout(services=("api", "mail"))
TOKEN = Layout(extras=("token",))
VALUES_ONLY = Layout(promotes_commit=False)
STAGED = Layout(stage="staging")
TESTED = Layout(evidence="attested", attestation="qa", unit_attestation="review")
OPTIONS = Layout(variable="size", second_path="config")
CHANGING_SETTING = Layout(second_path="config", changes_setting=True)
SECRET = Layout(secret="password")
BUCKET = Layout(has_bucket=True)
POLICY = Layout(has_bucket=True, policy="security")

CHANGES = {
    "add a service": (PLAIN, {"services": ("api", "mail")}, "+++"),
    "add a promoted output": (PLAIN, {"extras": ("schema",)}, "+++"),
    "add a value": (Layout(unpromoted=("schema",)), {"unpromoted": (), "extras": ("schema",)}, "+++"),
    "rename a service": (TWO_SERVICES, {"services": ("api", "post")}, "++-"),
    "rename a value": (PLAIN, {"value": "{}-ref"}, "++-"),
    "remove a service": (TWO_SERVICES, {"services": ("api",)}, "++-"),
    "remove a value": (TOKEN, {"extras": (), "unpromoted": ("token",)}, "++-"),
    "rename a selected output": (PLAIN, {"output": "reference"}, "++-"),
    "rename a selected unit": (PLAIN, {"builder": "build-{}"}, "++-"),
    "remove a promoted output as sensitive": (TOKEN, {"extras": (), "sensitive": ("token",)}, "++-"),
    "add a service where only values are promoted": (VALUES_ONLY, {"services": ("api", "mail")}, "++-"),
    "rename the path": (PLAIN, {"path": "ship"}, "+++"),
    "remove the path": (PLAIN, {"path": None}, "+-+"),
    "add a stage": (PLAIN, {"stage": "staging"}, "++-"),
    "add a soak time": (PLAIN, {"soak_time": "1h"}, "++-"),
    "require attestations": (PLAIN, {"evidence": "attested", "attestation": "qa"}, "++-"),
    "remove a secret": (SECRET, {"secret": None}, "---"),
    "rename a secret": (SECRET, {"secret": "passphrase"}, "---"),
    "add a policy that denies the old versions": (BUCKET, {"policy": "security", "denied": "v[12]"}, "---"),
    "add an attestation": (replace(TESTED, attestation=None), {"attestation": "qa"}, "+++"),
    "remove an attestation": (TESTED, {"attestation": None}, "+++"),
    "rename an attestation": (TESTED, {"attestation": "manual"}, "+++"),
    "add a unit's attestation": (replace(TESTED, unit_attestation=None), {"unit_attestation": "review"}, "+++"),
    "remove a unit's attestation": (TESTED, {"unit_attestation": None}, "+++"),
    "rename a unit's attestation": (TESTED, {"unit_attestation": "audit"}, "+++"),
    "lower the evidence": (TESTED, {"evidence": "published"}, "+++"),
    "add an environment value": (PLAIN, {"variable": "size"}, "+++"),
    "remove an environment value": (OPTIONS, {"variable": None}, "+++"),
    "rename an environment value": (OPTIONS, {"variable": "tier"}, "+++"),
    "add a second path": (PLAIN, {"second_path": "config"}, "+++"),
    "remove a second path": (OPTIONS, {"second_path": None}, "+++"),
    "rename a second path": (OPTIONS, {"second_path": "settings"}, "+++"),
    "rename a second path with a changing value": (CHANGING_SETTING, {"second_path": "settings"}, "+--"),
    "remove a stage": (STAGED, {"stage": None}, "+++"),
    "rename a stage": (STAGED, {"stage": "canary"}, "++-"),
    "remove a policy": (POLICY, {"policy": None}, "+++"),
    "rename a policy": (POLICY, {"policy": "buckets"}, "+++"),
    "add a secret": (PLAIN, {"secret": "password"}, "+++"),
    "add a policy that allows the old versions": (BUCKET, {"policy": "security"}, "+++"),
    "remove a soak time": (Layout(soak_time="1h"), {"soak_time": None}, "+++"),
    "remove a value that no unit reads": (Layout(unread=("schema",)), {"unread": ()}, "+++"),
    "remove a service where only values are promoted": (
        replace(TWO_SERVICES, promotes_commit=False),
        {"services": ("api",)},
        "++-",
    ),
    "add a service behind a stage": (STAGED, {"services": ("api", "mail")}, "++-"),
    "add a service and rename the path": (PLAIN, {"services": ("api", "mail"), "path": "ship"}, "+++"),
    "rename the path and a value": (PLAIN, {"path": "ship", "value": "{}-ref"}, "++-"),
    "rename the path and remove a second one": (CHANGING_SETTING, {"path": "ship", "second_path": None}, "+--"),
    "rename an output and remove a second path": (
        CHANGING_SETTING,
        {"output": "reference", "second_path": None},
        "+--",
    ),
}
"""The layout of v1 and v2, the change in v3, and whether each of these deploys the older version:

1. a rollback from v3 to v2;
2. a rollback from v2 to v1, while v3 is only merged;
3. a promotion of v2, while v3 is only merged.
"""


@contextmanager
def discarding_changes(world):
    backup = shutil.copytree(world.tmp, world.tmp.with_name("backup"), symlinks=True)
    environ = dict(world.environ)
    yield
    shutil.rmtree(world.tmp)
    backup.rename(world.tmp)
    world.environ = environ


def merge(world, layout):
    shop.declare(world, layout, "v3").commit("v3")
    if layout.stage and not any(f"nyl/{layout.stage}/" in ref for ref in world.state_refs()):
        world.nyl("state", "init", "-e", layout.stage)


def rolls_back(world, layout, version):
    rollback = world.nyl("rollback", *PROD, "--yes", exits=None)
    is_restored = shop.live(world, layout) == version
    assert is_restored or rollback.code, "a rollback that does not restore the version must not succeed"
    return is_restored and rollback.code == 0


def promotes(world, before, after):
    v2 = world.git("rev-parse", "HEAD^")
    for path in filter(None, (after.path, after.changes_setting and after.second_path)):
        if world.nyl("promote", path, "--revision", v2, exits=None).code:
            return False
    source = () if after.path else ("--source", v2)
    reconcile = world.nyl("reconcile", *PROD, *source, exits=None)
    return reconcile.code == 0 and shop.live(world, before) == "v2"


@pytest.mark.parametrize(
    "change", [pytest.param(name, marks=[] if name == "add a service" else [long]) for name in CHANGES]
)
def test_older_versions_are_deployed_after_a_change(tmp_path, change):
    before, fields, expected = CHANGES[change]
    after = replace(before, **fields)
    if before.has_bucket:
        tools.tofu()
    world = shop.before_second_release(tmp_path / "shop", before)
    with discarding_changes(world):
        if not after.path:
            world.nyl("promote", before.path)
        merge(world, after)
        is_promoted = promotes(world, before, after)
    shop.ship(world, before)
    merge(world, after)
    with discarding_changes(world):
        restores_v1 = rolls_back(world, before, "v1")
    shop.build(world, after)
    shop.ship(world, after)
    restores_v2 = rolls_back(world, before, "v2")
    assert "".join("+" if works else "-" for works in (restores_v2, restores_v1, is_promoted)) == expected


def released(tmp_path, before):
    """Return a world in which prod has deployed v1 and v2."""
    if before.has_bucket:
        tools.tofu()
    world = shop.before_second_release(tmp_path / "shop", before)
    shop.ship(world, before)
    return world


def release(world, layout):
    merge(world, layout)
    shop.build(world, layout)
    shop.ship(world, layout)


def record(world, path="release"):
    return world.stored(f"desired/promotions/{path}.yaml", "desired", "prod")


# Older selectors


@long
@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param(TOKEN, Layout(sensitive=("token",)), id="a secret"),
        pytest.param(TOKEN, Layout(unpromoted=("token",)), id="a wrong value"),
    ],
)
def test_a_removed_selector_is_not_used_for_an_older_version(tmp_path, before, after):
    world = shop.before_second_release(tmp_path / "shop", before)
    merge(world, after)
    refusal = world.nyl("promote", "release", "--revision", "HEAD^", exits=1)
    assert "The value api-token for `spec.values.api-token` of unit api is no longer declared" in refusal.stderr
    assert "api-token:v2" not in world.git("log", "--patch", "nyl/prod/desired", cwd=world.origin)


@long
def test_a_removed_secret_that_no_unit_reads_is_not_stored(tmp_path):
    world = shop.before_second_release(tmp_path / "shop", Layout(unread=("token",)))
    merge(world, Layout(sensitive=("token",)))
    world.nyl("promote", "release", "--revision", "HEAD^")
    assert record(world)["values"].keys() == {"api"}


@long
def test_a_corrected_selector_applies_to_an_older_version(tmp_path):
    world = shop.before_second_release(tmp_path / "shop", Layout(unpromoted=("signed",)))
    merge(world, Layout(output="signed"))
    world.nyl("promote", "release", "--revision", "HEAD^")
    assert record(world)["values"]["api"]["value"] == "api-signed:v2"


@long
@pytest.mark.parametrize(
    ("fields", "is_accepted"),
    [({"services": ("api", "mail")}, False), ({"unread": ("schema",)}, True)],
    ids=["read", "not read"],
)
def test_values_are_ready_only_if_they_can_be_promoted(tmp_path, fields, is_accepted):
    world = shop.before_second_release(tmp_path / "shop", VALUES_ONLY)
    merge(world, replace(VALUES_ONLY, **fields))
    (status,) = world.report("status", *PROD, exits=None).environment("prod")["promotions"]
    assert bool(status.get("ready")) is is_accepted
    assert ("it has no value for mail, which prod reads" in str(status)) is not is_accepted
    world.nyl("promote", "release", exits=0 if is_accepted else 1)


def test_an_unchanged_promotion_explains_a_value_that_it_lacks(tmp_path):
    world = released(tmp_path, VALUES_ONLY)
    merge(world, replace(VALUES_ONLY, extras=("schema",)))
    assert "unit api-image has no output schema" in world.nyl("promote", "release", exits=1).stderr


# Repeating and withdrawing

ADDED_OR_RENAMED = [
    pytest.param(TWO_SERVICES, id="a new service", marks=long),
    pytest.param(Layout(value="{}-ref"), id="a renamed value", marks=long),
    pytest.param(Layout(path="ship"), id="a renamed path", marks=long),
]


@pytest.mark.parametrize("after", ADDED_OR_RENAMED)
def test_a_repeated_rollback_goes_no_further_and_the_broken_version_stays_rejected(tmp_path, after):
    world = released(tmp_path, PLAIN)
    release(world, after)
    assert rolls_back(world, PLAIN, "v2")
    restored = record(world, after.path)
    assert rolls_back(world.forget(), PLAIN, "v2")
    assert (world.ran(), record(world, after.path)) == ([], restored)
    assert "rolled back" in world.nyl("promote", after.path, "--revision", "HEAD", "--reason", "Again", exits=2).stderr


@pytest.mark.parametrize("after", ADDED_OR_RENAMED)
def test_a_promotion_is_withdrawn_with_the_printed_command(tmp_path, after):
    world = released(tmp_path, PLAIN)
    merge(world, after)
    shop.build(world, after)
    world.nyl("promote", after.path)
    follow(world, stop(world).split("; otherwise")[0])
    world.forget().reconcile(*PROD)
    assert (world.ran(), shop.live(world, PLAIN), record(world, after.path)["withdraws"]) == ([], "v2", True)


@pytest.mark.parametrize("after", ADDED_OR_RENAMED)
def test_a_failed_release_is_rolled_back_with_the_commands_of_the_status(tmp_path, after):
    world = released(tmp_path, PLAIN)
    shop.declare(world, after, "v3").unit("broken", labels={"in": "live"}, script="exit 1", idempotent=True).commit()
    shop.build(world, after)
    world.nyl("promote", after.path)
    world.reconcile(*PROD, exits=3)
    assert shop.live(world, PLAIN) == "v3"
    for step in world.report("status", *PROD, exits=3).environment("prod")["incident"]["rollback"]:
        world.nyl(*shlex.split(step)[1:])
    assert shop.live(world, PLAIN) == "v2"


@long
def test_a_hotfix_is_rolled_back_after_the_path_was_renamed(tmp_path):
    world = released(tmp_path, PLAIN)
    shop.declare(world, PLAIN, "v4").commit("Hotfix")
    world.reconcile(*PROD, "--source", "HEAD", exits=2)  # Its build needs a promotion.
    merge(world, Layout(path="ship"))
    assert rolls_back(world, PLAIN, "v2")


# The steps that finish a stopped rollback


def stop(world):
    """Start a rollback that does not finish, and return its last fix."""
    return world.report("rollback", *PROD, "--yes", exits=(2, 3)).diagnostics[-1]["fix"]


def follow(world, fix, exits=0):
    """Run the nyl commands of a fix, and return the last one's result."""
    *first, last = map(shlex.split, re.findall(r"`nyl (.*?)`", fix))
    for arguments in first:
        world.nyl(*arguments)
    return world.report(*last, exits=exits)


@long
@pytest.mark.parametrize("secret", [None, "passphrase"], ids=["removed", "renamed"])
def test_a_rollback_names_the_variable_of_a_former_secret(tmp_path, secret):
    world = released(tmp_path, SECRET)
    release(world, Layout(secret=secret))
    fix = stop(world)
    world.environ[re.search(r"set `(\w+)`, then run", fix)[1]] = "correct-horse"
    follow(world, fix)
    assert shop.live(world, SECRET) == "v2"


@long
def test_a_rollback_names_the_sops_file_of_a_former_secret(tmp_path):
    world = released(tmp_path, SECRET)
    sops.encrypt(sops.use_sops(world), "secrets/prod.yaml", "passphrase: correct-horse\n")
    release(world, Layout(secret="passphrase"))
    fix = stop(world)
    key, file = re.search(r"set `(\w+)` in (\S+), then run", fix).groups()
    sops.set_secret(world, file, key, "correct-horse")
    follow(world, fix)
    assert shop.live(world, SECRET) == "v2"


@long
def test_a_rollback_names_the_new_stage_that_has_no_state(tmp_path):
    world = released(tmp_path, PLAIN)
    shop.declare(world, STAGED, "v3").commit()
    missing_state, _ = world.report("rollback", *PROD, "--yes", exits=1).diagnostics
    follow(world, missing_state["fix"].split("; ")[0])
    assert rolls_back(world, PLAIN, "v1")


def revert(world, fix):
    """Merge the revert that a fix asks for."""
    file = re.match(r"merge a revert of the commit that removed or renamed \w+ in (\S+), ", fix)[1]
    world.git("revert", "--no-commit", world.git("log", "-1", "--format=%H", "--", file))
    world.commit("Revert")


def test_a_rollback_that_needs_a_removed_path_is_finished_after_a_revert(tmp_path):
    world = released(tmp_path, PLAIN)
    merge(world, Layout(path=None))
    fix, _ = stop(world).split("; ")
    revert(world, fix)
    follow(world, fix)
    assert shop.live(world, PLAIN) == "v1"


@long
def test_a_rollback_that_needs_a_removed_path_can_keep_its_values(tmp_path):
    world = released(tmp_path, PLAIN)
    merge(world, Layout(path=None))
    _, fix = stop(world).split("; ")
    follow(world, fix)
    assert shop.live(world, PLAIN) == "v1 v2"


@long
def test_a_rollback_that_needs_a_renamed_second_path_is_finished_after_a_revert(tmp_path):
    world = released(tmp_path, CHANGING_SETTING)
    merge(world, replace(CHANGING_SETTING, second_path="settings"))
    fix, _ = stop(world).split("; ")
    revert(world, fix)
    promotions_of_both_paths = follow(world, fix, exits=2).diagnostics[-1]["fix"]
    follow(world, promotions_of_both_paths)
    assert shop.live(world, PLAIN) == "v1"


@pytest.mark.parametrize(("commit", "warns"), [("HEAD^", True), pytest.param("HEAD", False, marks=long)])
def test_a_promotion_warns_if_its_commit_reads_a_renamed_second_path(tmp_path, commit, warns):
    world = shop.before_second_release(tmp_path / "shop", CHANGING_SETTING)
    merge(world, replace(CHANGING_SETTING, second_path="settings"))
    world.reconcile()
    for path in ("release", "settings"):
        promotion = world.nyl("promote", path, "--revision", commit)
        assert ("prod keeps the value of setting from commit" in promotion.stderr) is warns


def test_the_status_of_a_failed_release_warns_if_its_rollback_needs_a_removed_path(tmp_path):
    world = shop.before_second_release(tmp_path / "shop", PLAIN)
    world.unit("broken", labels={"in": "live"}, script="exit 1", idempotent=True).commit()
    shop.build(world, PLAIN)
    world.nyl("promote", "release")
    assert "NYL-PROMOTION-KEPT" not in world.reconcile(*PROD, exits=3).stderr
    shop.declare(world, Layout(path=None), "v3")
    world.unit("broken", labels={"in": "live"}, script="exit 1", idempotent=True).commit()
    diagnostics = world.report("status", *PROD, exits=3).diagnostics
    (fix,) = (each["fix"] for each in diagnostics if each["code"] == "NYL-PROMOTION-KEPT")
    revert(world, fix)
    follow(world, fix.removesuffix("`") + " --yes`")
    assert shop.live(world, PLAIN) == "v1"


@long
def test_a_denied_rollback_is_finished_with_a_hold_or_another_policy(tmp_path):
    world = released(tmp_path, BUCKET)
    release(world, replace(POLICY, denied="v[12]"))
    change_policy, hold = stop(world).split("; ")
    with discarding_changes(world):
        follow(world, hold, exits=2)
        assert (shop.live(world, PLAIN), deployed_acl(world)) == ("v2", "v3")
    follow(world, change_policy, exits=3)
    assert change_policy.startswith("merge a change to the policy that allows this plan")
    merge(world, replace(POLICY, denied="v1"))
    follow(world, change_policy)
    assert (shop.live(world, PLAIN), deployed_acl(world)) == ("v2", "v2")
