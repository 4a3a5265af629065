"""Plans and promotions show the mistakes that would otherwise appear in production, and stop for none of them."""

import pytest

from tests.github.trial_merges import opened, trial_merge
from tests.support.worlds.pipeline import PATH, declare_path
from tests.support.worlds.sops import use_sops

MISSING = "NYL-SECRET-MISSING"
UNUSED = "NYL-PROMOTION-UNUSED"


def with_secret(world):
    world.unit("web", env={"secrets": {"TOKEN": "token"}})
    return use_sops(world, "secrets.env").write("secrets.env", "token=ENC[x]\n")


def test_plan_and_promotion_warn_about_the_targets_file(world):
    declare_path(world, values={}).environment().environment("staging", source={"fromPromotion": {"path": PATH}})
    world.environment(unitSelector={"matchLabels": {"in": "dev"}}).unit("build", labels={"in": "dev"})
    with_secret(world).write("secrets.env", "other=ENC[x]\n").initialise("dev", "staging").reconcile()
    assert world.report("promote", PATH, "--dry-run").codes == {MISSING}
    assert world.plan("-e", "staging", "--promote", PATH, exits=0).codes == {MISSING}


def test_promotion_through_an_unused_path_does_not_advise_a_reconcile(world):
    declare_path(world, values={}).environment().environment("staging").unit("web")
    assert world.initialise("dev", "staging").reconcile().codes == set()
    promoted = world.nyl("promote", PATH)
    assert UNUSED in promoted.stderr
    assert "nyl reconcile" not in promoted.stdout
    assert world.plan("-e", "staging", exits=0).codes == {UNUSED}


TO_DEV = {"from": {"environment": "staging"}, "to": {"environment": "dev"}}
MISTAKES = {
    MISSING: lambda world: world.write("secrets.env", "other=ENC[x]\n"),
    "NYL-SECRET-UNENCRYPTED": lambda world: world.write("secrets.env", "token=clear\n"),
    UNUSED: lambda world: declare_path(world, values={}, **TO_DEV),
}


@pytest.mark.parametrize("is_merged", [False, True])
@pytest.mark.parametrize("code", MISTAKES)
def test_mistake_belongs_only_to_its_own_pull_request(world, code, is_merged):
    with_secret(world).environment().environment("staging").initialise()
    MISTAKES[code](world)
    if is_merged:
        world.commit()
    (warning,) = opened(world, *trial_merge(world.write("README.md", "New\n"))).plan("--preview").diagnostics
    assert (warning["code"], warning.get("onBase", False)) == (code, is_merged)
