"""Production keeps a manual change until a person decides, and its releases continue meanwhile."""

import shlex

import pytest

from tests.support import tools
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.drift import declare, edit_pool, live, promotion_path
from tests.support.worlds.world import World

PROD = ("-e", "prod")
BOTH = ("-e", "staging", "-e", "prod")
REASON = ("--reason", "Test")
KEPT = "NYL-UNIT-DRIFTED"
REVERTED = "NYL-DRIFT-REVERTED"
PASSES = """echo '{"smoke": "pass"}' > "$NYL_ATTESTATIONS" """
MODULE = """
terraform {
  backend "local" {}
}
variable "size" {}
resource "terraform_data" "pool" {
  input = var.size
}
"""


def drifted(world: World, pool: dict | None = None, **settings) -> World:
    declare(world.environment("prod", **settings), "web", "v1", writes={"url": "a"})
    declare(world, "pool", "small", **(pool or {})).initialise("prod").reconcile(*PROD)
    return edit_pool(world)


def printed_commands(result) -> list[list[str]]:
    [problem] = result.diagnostics
    return [shlex.split(line.replace("<text>", "Test"))[1:] for line in problem["fix"].split("`")[1::2]]


def test_an_unrelated_merge_keeps_the_edit_until_a_person_runs_the_printed_command(world: World) -> None:
    before = drifted(world).state_refs()
    world.write("README.md", "Unrelated\n").commit()
    merged = world.reconcile(*PROD)
    assert (merged.codes, live(world, "pool"), world.state_refs()) == ({KEPT}, "manual", before)
    assert "driftRepair: converge" in merged.diagnostics[0]["message"]

    [repair] = printed_commands(merged)
    assert (world.report(*repair).codes, live(world, "pool")) == (set(), "small")


@pytest.mark.long
class TestSettings:
    def test_status_and_a_run_that_names_the_unit_report_the_drift(self, world: World) -> None:
        assert drifted(world).report("status", *PROD, exits=2).codes == {KEPT}
        assert world.plan(*PROD, "--detailed-exitcode", exits=0).codes == {KEPT}
        assert world.reconcile(*PROD, "--unit", "pool", exits=2).verdicts("prod") == {"pool": "drifted"}
        world.plan(*PROD, "--unit", "pool", exits=2)
        world.reconcile(*PROD, "--unit", "web")
        assert world.ran() == []

    def test_converge_repairs_it_and_the_plan_says_so(self, world: World) -> None:
        assert drifted(world, driftRepair="converge").plan(*PROD).codes == {REVERTED}
        assert (world.reconcile(*PROD).codes, live(world, "pool")) == (set(), "small")

    def test_manual_exits_2_but_meets_no_freeze(self, world: World) -> None:
        drifted(world, driftRepair="manual").nyl("freeze", *PROD, *REASON)
        assert world.reconcile(*PROD, exits=2).environment("prod")["onlyDriftWaits"] == ["pool"]

    def test_manual_lets_a_revert_end_the_pause(self, world: World) -> None:
        declare(drifted(world, driftRepair="manual"), "web", "v2").commit()
        world.reconcile(*PROD, exits=2)
        world.nyl("rollback", *PROD, "--yes", *REASON, exits=2)
        world.git("revert", "--no-commit", "HEAD")
        world.commit()
        assert "pause" not in world.reconcile(*PROD, exits=2).environment("prod")


@pytest.mark.long
class TestDriftedUnit:
    def test_its_own_release_warns_that_it_reverts_the_edit(self, world: World) -> None:
        declare(drifted(world), "pool", "medium").commit()
        assert world.plan(*PROD).codes == {REVERTED}
        assert (world.reconcile(*PROD).codes, live(world, "pool")) == ({REVERTED}, "medium")
        assert world.reconcile(*PROD).codes == set()

    def test_a_release_of_its_producer_warns_too(self, world: World) -> None:
        drifted(world, {"env": {"values": {"URL": from_unit("web", "url")}}})
        declare(world, "web", "v2", writes={"url": "b"}).commit()
        assert REVERTED in world.plan(*PROD).codes

    def test_a_rollback_of_its_producer_keeps_the_edit(self, world: World) -> None:
        drifted(world, {"env": {"values": {"URL": from_unit("web", "url")}}})
        declare(world, "web", "v2", writes={"url": "a"}).commit()
        world.reconcile(*PROD)
        world.nyl("rollback", *PROD, "--unit", "web", "--yes", *REASON)
        assert (live(world, "web"), live(world, "pool")) == ("v1", "manual")

    def test_a_rollback_skips_it_if_it_is_forward_only(self, world: World) -> None:
        declare(world.environment("prod"), "web", "v1")
        declare(world, "pool", "small", forwardOnly=True).initialise("prod").reconcile(*PROD)
        declare(declare(world, "web", "v2"), "pool", "medium", forwardOnly=True).commit()
        world.reconcile(*PROD)
        edit_pool(world).nyl("rollback", *PROD, "--yes", *REASON)
        assert (live(world, "web"), live(world, "pool")) == ("v1", "manual")

    def test_its_outdated_test_does_not_execute_it(self, world: World) -> None:
        dependencies = ["web", {"unit": "base", "rerun": True}]
        drifted(world.unit("base"), {"script": PASSES, "attestations": [{"name": "smoke"}], "dependsOn": dependencies})
        declare(world, "web", "v2").commit()
        assert world.reconcile(*PROD).codes == {KEPT, "NYL-ATTESTATION-PENDING"}
        assert (world.ran(), live(world, "pool")) == (["web"], "manual")

    def test_its_failed_test_still_fails_the_run(self, world: World) -> None:
        failing = PASSES.replace("pass", "fail")
        declare(world.environment("prod"), "pool", "small", failing, attestations=[{"name": "smoke"}])
        world.initialise("prod").reconcile(*PROD, exits=3)
        assert "NYL-ATTESTATION-FAILED" in edit_pool(world).reconcile(*PROD, exits=3).codes


def two_regions(world: World, **spec) -> None:
    declare(promotion_path(world.environment("prod-eu", **spec), "prod-eu", "prod-us"), "pool", "small")
    declare(world, "web", "v1").initialise("prod-eu", "prod-us").reconcile("-e", "prod-eu")


@pytest.mark.long
def test_a_release_beside_kept_drift_is_attested_and_promoted(world: World) -> None:
    two_regions(world, attestations=["qa"])
    declare(edit_pool(world, "prod-eu"), "web", "v2").commit()
    world.reconcile("-e", "prod-eu")

    world.nyl("attest", "-e", "prod-eu", "--name", "qa", "--result", "pass")
    assert KEPT in world.report("promote", "prod-us").codes
    world.reconcile("-e", "prod-us")
    assert live(world, "web", "prod-us") == "v2"


@pytest.mark.long
@pytest.mark.parametrize("choice", ["discard", "keep"])
def test_a_promotion_past_a_waiting_repair_prints_steps_that_work(world: World, choice: str) -> None:
    two_regions(world, driftRepair="manual")
    world.nyl("promote", "prod-us")
    declare(edit_pool(world, "prod-eu"), "web", "v2").commit()
    world.reconcile("-e", "prod-eu", exits=2)

    refused = world.report("promote", "prod-us", exits=(1, 2))
    assert "pool (drifted)" in refused.diagnostics[0]["message"]
    reapply, hold, reconcile = printed_commands(refused)
    world.nyl(*(reapply if choice == "discard" else hold))
    world.nyl(*reconcile, exits=(0, 2))
    world.nyl("promote", "prod-us")
    world.reconcile("-e", "prod-us")
    assert live(world, "web", "prod-us") == "v2"


@pytest.mark.long
@pytest.mark.tools
def test_a_terraform_resource_keeps_its_edit_until_its_unit_changes(world: World) -> None:
    tools.tool("tofu")
    state = world.tmp / "pool.tfstate"

    def pool(size: str) -> World:
        spec = {"source": {"path": "pool"}, "backend": {"path": str(state)}, "variables": {"size": size}}
        return world.write("units/pool.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "pool", spec))

    pool("small").write("pool/main.tf", MODULE).environment("prod").initialise("prod").reconcile(*PROD)
    state.write_text(state.read_text().replace('"small"', '"large"'))
    world.nyl("verify", *PROD, exits=3)
    declare(world, "web", "v1").commit()
    assert (world.reconcile(*PROD).codes, '"large"' in state.read_text()) == ({KEPT}, True)

    pool("medium").commit()
    assert world.plan(*PROD).codes == {REVERTED}
    assert (world.reconcile(*PROD).codes, '"large"' in state.read_text()) == ({REVERTED}, False)
    world.nyl("verify", *PROD)


@pytest.mark.long
def test_a_month_of_releases_has_no_needless_stop(world: World) -> None:
    def merge(*environments: str) -> None:
        world.commit()
        world.reconcile(*environments or BOTH)

    # `prod-us` is the stage after `prod`, and `prod-cn` is promoted.
    world.write("nyl.toml", '[github]\nstages = ["staging", "prod", "prod-us"]\n')
    promotion_path(world.environment("staging").environment("prod").environment("prod-us"), "staging", "prod-cn")
    stages = (*BOTH, "-e", "prod-us")
    declare(declare(world, "web", "v1"), "pool", "small").initialise("staging", "prod", "prod-us", "prod-cn")
    world.reconcile(*stages)
    world.nyl("promote", "prod-cn")
    world.reconcile("-e", "prod-cn")
    edit_pool(edit_pool(world), "prod-cn")

    declare(world, "web", "v2")
    merge(*stages)
    world.nyl("promote", "prod-cn")
    world.reconcile("-e", "prod-cn")
    assert [live(world, "web", name) for name in ("prod", "prod-us", "prod-cn")] == ["v2"] * 3

    world.nyl("freeze", *PROD, *REASON)
    world.write("README.md", "During the freeze\n")
    merge(*stages)
    world.nyl("unfreeze", *PROD, *REASON)

    declare(world, "web", "bug")
    merge()
    world.nyl("rollback", *PROD, "--yes", *REASON)
    assert live(world, "web") == "v2"
    world.git("revert", "--no-commit", "HEAD")
    merge(*stages)

    declare(world, "web", "v3")
    merge(*stages)
    world.nyl("promote", "prod-cn")
    world.reconcile("-e", "prod-cn")
    assert [live(world, "web", name) for name in ("prod", "prod-us", "prod-cn")] == ["v3"] * 3
    world.nyl("rollback", "-e", "prod-cn", "--yes", *REASON)
    assert live(world, "web", "prod-cn") == "v2"
    assert [live(world, "pool", name) for name in ("prod", "prod-cn")] == ["manual"] * 2
    world.nyl("verify", *PROD, exits=3)
