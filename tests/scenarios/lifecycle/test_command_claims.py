"""A Command's claim belongs to one unit. A resource is a file that contains its version."""

import pytest

from tests.scenarios.lifecycle.file_cloud import cloud, declare, deploy, remove
from tests.support.faults.crashes import open_gate, start_until, waits
from tests.support.tools import tofu
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.stacks import module, resource_ids, stack

CLAIMED, DROPPED = "NYL-RESOURCE-CLAIMED", "NYL-TEARDOWN-INCOMPLETE"


def claiming(world, name, resource, **spec):
    return declare(world, name, resource, **{"claims": [f"cloud/{resource}"]} | spec)


def advice(report, code=None):
    return "\n".join(each["fix"] for each in report.diagnostics if code in (None, each["code"]))


def count(report, code):
    return sum(each["code"] == code for each in report.diagnostics)


@pytest.fixture
def shop(tmp_path):
    """In `dev`, `db` manages `blue` and `next` manages `green`. `prod` has no units."""
    return copied(tmp_path, _shop)


def _shop(world):
    for name in ("dev", "prod"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    claiming(claiming(world, "db", "blue"), "next", "green").initialise("dev", "prod").reconcile()
    return world.forget()


@pytest.mark.long
def test_claims_are_removed_and_added_without_an_execution(shop):
    deploy(declare(shop, "db", "blue"))
    assert "claims" not in shop.stored("desired/units/db.yaml", "desired")["spec"]
    assert deploy(claiming(shop, "db", "blue")).codes == set()
    assert shop.ran() == []
    assert CLAIMED in deploy(claiming(shop, "copy", "blue", environment="prod"), "-e", "prod", exits=3).codes


@pytest.mark.parametrize("environment", ["dev", "prod"])
@pytest.mark.parametrize("steps", [{}, {"plan": "true"}], ids=["without a plan step", "with a plan step"])
def test_a_newcomer_is_refused_and_does_not_block_the_owner(shop, environment, steps):
    claiming(shop, "copy", "blue", version=9, environment=environment, **steps).commit()
    assert CLAIMED in shop.report("validate", exits=1).codes
    assert count(shop.plan("-e", environment, exits=1 if steps else 0), CLAIMED) == 1
    assert count(shop.reconcile("-e", environment, exits=3), CLAIMED) == 1
    deploy(claiming(shop, "db", "blue", version=2), exits=(0, 3))
    assert (shop.ran(), cloud(shop)["blue"]) == (["db"], 2)


def test_a_plan_warns_about_two_new_units_with_one_claim(shop):
    claiming(claiming(shop, "a", "red"), "b", "red").commit()
    assert CLAIMED in shop.plan().codes
    shop.reconcile(exits=3)
    assert len(shop.ran()) == 1


def test_a_current_unit_that_adds_the_claim_of_another_gets_a_warning(shop):
    assert CLAIMED in deploy(claiming(shop, "db", "blue", claims=["cloud/"])).codes


def test_a_changed_claim_leaves_the_old_resource_with_one_warning(shop):
    claiming(shop, "db", "red").commit()
    assert (shop.plan().codes, shop.reconcile().codes, shop.reconcile().codes) == ({DROPPED}, {DROPPED}, set())
    assert cloud(shop).keys() == {"blue", "green", "red"}


def test_a_failed_attempt_keeps_the_old_claim_and_the_new_one(shop):
    deploy(claiming(shop, "db", "red", fails=True), exits=3)
    claiming(claiming(shop.forget(), "a", "blue", environment="prod"), "b", "red", environment="prod")
    assert deploy(shop, "-e", "prod", exits=3).verdicts("prod") == {"a": "failed", "b": "failed"}
    assert shop.ran() == []


@pytest.mark.parametrize("change", ["swap", "split", "unclaim"])
def test_remaining_units_pass_resources_on_in_one_run(shop, change):
    if change == "swap":
        claiming(claiming(shop, "db", "green"), "next", "blue")
    else:
        (claiming if change == "split" else declare)(claiming(shop, "a", "green"), "next", "red")
    shop.commit()
    assert (shop.plan().codes, shop.reconcile().codes, len(shop.ran())) == (set(), set(), 2)


def test_a_rename_stops_both_units_until_it_is_announced(shop):
    report = deploy(claiming(remove(shop, "db"), "store", "blue", teardown="rm -f *"), exits=3)
    assert report.verdicts() == {"db": "pending-teardown", "next": "current", "store": "failed"}
    assert "movedFrom: db" in advice(report)
    deploy(claiming(shop, "store", "blue", movedFrom="db"))
    assert ("store" in shop.stored("desired/units/store.yaml", "desired")["unit"].values(), len(cloud(shop))) == (
        True,
        2,
    )


def test_separate_claims_overrule_equal_scripts(shop):
    deploy(claiming(shop, "blog", "site", claims=["blog"]))
    report = deploy(claiming(remove(shop, "blog"), "docs", "site", claims=["docs"]))
    assert (report.verdicts()["blog"], report.codes) == ("removed", {"NYL-PLAN-UNITS-LEAVING"})


def test_a_takeover_stops_both_units_until_the_leaving_one_is_forgotten(shop):
    claiming(remove(shop, "next"), "db", "green", version=2).commit()
    reports = (shop.plan(), shop.reconcile("--allow-teardown", exits=3), shop.report("status", "-e", "dev", exits=None))
    for report in reports:
        assert "nyl state forget -e dev --unit next" in advice(report)
        assert "nyl teardown" not in advice(report)
    assert cloud(shop) == {"blue": 1, "green": 1}
    shop.nyl("state", "forget", "-e", "dev", "--unit", "next")
    assert shop.reconcile().codes == {DROPPED}
    assert cloud(shop) == {"blue": 1, "green": 2}


@pytest.mark.long
def test_a_move_stops_both_units_until_the_state_is_moved(shop):
    move = "nyl state move -e prod --from-environment dev --unit db"
    assert move in advice(deploy(claiming(shop, "db", "blue", environment="prod"), exits=2))
    assert move in advice(shop.reconcile("-e", "prod", exits=3), CLAIMED)
    shop.nyl(*move.split()[1:])
    shop.reconcile("-e", "dev", "-e", "prod", "--allow-teardown")
    assert (shop.ran(), len(cloud(shop))) == ([], 2)


@pytest.mark.long
def test_a_teardown_during_a_move_names_the_next_step_of_the_move(shop):
    move = "nyl state move -e prod --from-environment dev --unit db"
    deploy(claiming(shop, "web", "red", environment="prod"), "-e", "prod")
    claiming(shop, "db", "blue", environment="prod").commit()
    assert move in advice(shop.report("teardown", "-e", "dev", "--unit", "db", exits=1), CLAIMED)
    shop.nyl(*move.split()[1:])
    teardown = ("teardown", "-e", "prod", "--unit", "db")
    assert advice(shop.report(*teardown, exits=1), CLAIMED).startswith("run `nyl reconcile -e prod`")
    shop.reconcile("-e", "prod")
    assert shop.report(*teardown).verdicts("prod") == {"db": "removed"}


def test_a_run_sees_a_claim_that_another_environment_took_after_it_started(shop):
    shop.unit("gate", labels={"in": "dev"}, script=waits(shop))
    claiming(shop, "first", "red", dependsOn=["gate"]).commit()
    earlier = start_until(shop, ["gate"])
    deploy(claiming(shop, "second", "red", environment="prod"), "-e", "prod")
    open_gate(shop)
    assert CLAIMED in "".join(earlier.communicate())
    assert shop.ran() == ["gate", "second"]


@pytest.mark.long
def test_a_rollback_stops_before_it_takes_a_resource_from_a_leaving_unit(shop):
    older = shop.git("rev-parse", "HEAD")
    deploy(claiming(remove(shop, "db"), "old", "blue", movedFrom="db"))
    deploy(claiming(claiming(shop, "old", "blue"), "db", "red"))
    report = shop.reconcile("--source", older, "--allow-teardown", "--approve", "db", exits=3)
    assert (report.verdicts()["old"], report.verdicts()["db"], len(cloud(shop))) == ("pending-teardown", "failed", 3)
    shop.nyl("state", "forget", "-e", "dev", "--unit", "old")
    shop.reconcile("--source", older, "--approve", "db")


def test_a_rename_that_an_environment_has_not_reached_does_not_stop_its_rollback(shop):
    older = shop.git("rev-parse", "HEAD")
    deploy(claiming(shop, "cache", "red"))
    claiming(remove(shop, "cache"), "store", "red", movedFrom="cache").commit()
    assert shop.reconcile("--source", older, "--allow-teardown").verdicts()["cache"] == "removed"


def test_a_refused_command_does_not_stop_the_teardown_of_a_terraform_unit(shop):
    tofu()
    stack(module(shop, "a"), "net")
    shop.write("units/net.yaml", (shop.project / "units/net.yaml").read_text().replace("env: dev", "in: dev"))
    assert deploy(shop).verdicts()["net"] == "executed"
    report = deploy(claiming(remove(shop, "net"), "copy", "blue"), exits=3)
    assert (report.verdicts()["net"], report.verdicts()["copy"]) == ("removed", "failed")
    assert not resource_ids(shop)


def test_a_tombstone_keeps_its_claims(shop):
    deploy(claiming(shop, "db", "blue", deletionPolicy="Retain"))
    deploy(remove(shop, "db"))
    assert CLAIMED in deploy(claiming(shop, "copy", "blue", environment="prod"), "-e", "prod", exits=3).codes


def test_an_unreadable_environment_stops_only_units_with_claims(shop):
    unreachable = {"repository": {"repoURL": str(shop.tmp / "missing.git")}}
    shop.environment("prod", unitSelector={"matchLabels": {"in": "prod"}}, state=unreachable)
    declare(claiming(shop, "db", "blue", version=2), "plain").commit()
    report = shop.reconcile(exits=3, hurries=True)
    assert report.verdicts() == {"db": "failed", "next": "current", "plain": "executed"}


@pytest.mark.parametrize(
    "claims",
    [[], [""], [" "], ["a", "a"], [from_unit("next", "id")], from_unit("next", "id"), ["{{ values.missing }}"], "a"],
    ids=str,
)
def test_an_invalid_claim_is_an_error_with_its_location(shop, claims):
    (error,) = claiming(shop, "db", "blue", claims=claims).report("validate", exits=1).diagnostics
    assert error["file"] == "units/db.yaml"
    assert "claims:" in "".join(
        (shop.project / error["file"]).read_text().splitlines()[error["line"] - 2 : error["line"]]
    )
