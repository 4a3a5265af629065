"""A teardown starts with its destructive step. After that it continues until an operator abandons it."""

import pytest

from tests.scenarios.lifecycle.logged_units import LOG, declare, results
from tests.support.faults.crashes import die_in
from tests.support.tools import tofu
from tests.support.worlds.stacks import environments, module, resource_ids, stack

ABANDON = ("recover", "-e", "dev", "--unit", "bucket", "--abandon-teardown", "--reason", "Removed by mistake")
RETRY = ("recover", "-e", "dev", "--unit", "bucket", "--retry", "--reason", "Checked")
TOKEN = {"TOKEN": "1"}
SPEC = {"env": {"passthrough": ["TOKEN"]}}
FAILS = {"teardown": ["sh", "-c", f"echo -bucket {LOG}; exit 1"]}


def remove(world):
    world.forget().remove("units/bucket.yaml").commit()
    return world


def progress(world):
    return world.stored("desired/units/bucket.yaml", "desired")["lifecycle"]["deletion"]["teardown"]


@pytest.fixture
def guarded(world):
    """A unit whose teardown cannot start without `TOKEN`."""
    declare(world.environment(), "bucket", **SPEC).initialise().reconcile(environ=TOKEN)
    return world.forget()


@pytest.mark.parametrize("killed", [False, True])
def test_restoring_a_unit_cancels_a_teardown_that_failed_before_it_started(guarded, killed):
    world, before = remove(guarded), guarded.stored("observed/units/bucket.yaml")
    if killed:
        die_in(world, "before push of results", "reconcile", "-e", "dev", "--allow-teardown")
    else:
        assert "`nyl reconcile -e dev --allow-teardown-of bucket`" in str(
            world.reconcile("--allow-teardown", exits=3).diagnostics
        )
    assert world.reconcile(exits=2, environ=TOKEN).verdicts() == {"bucket": "pending-teardown"}
    declare(world, "bucket", **SPEC).commit()
    assert results(world) == {"bucket": "current"}
    assert (world.stored("observed/units/bucket.yaml"), world.ran()) == (before, [])


def test_request_stays_recorded_until_it_is_abandoned(guarded):
    guarded.nyl("teardown", "-e", "dev", "--unit", "bucket", exits=3)
    assert "NYL-TEARDOWN-CONTINUES" in guarded.report("status", "-e", "dev", exits=2).codes
    guarded.nyl(*ABANDON)
    assert (results(guarded), guarded.ran()) == ({"bucket": "current"}, [])
    assert "no started or requested teardown" in guarded.nyl(*ABANDON, exits=1).stderr


def test_started_teardown_stays_started_and_can_be_forgotten_once_abandoned(world):
    declare(world.environment(), "bucket", idempotent=True, **SPEC, **FAILS).initialise().reconcile(environ=TOKEN)
    remove(world).reconcile("--allow-teardown", exits=3, environ=TOKEN)
    world.reconcile(exits=3)
    assert progress(world) == "in-progress"
    assert "--abandon-teardown" in world.nyl("state", "forget", "-e", "dev", "--unit", "bucket", exits=1).stderr
    world.nyl(*ABANDON)
    assert "Removed by mistake" in world.message("desired")
    assert results(world, exits=2) == {"bucket": "pending-teardown"}
    world.nyl("state", "forget", "-e", "dev", "--unit", "bucket")


@pytest.mark.long
@pytest.mark.parametrize("idempotent", [True, False])
def test_unit_runs_again_after_its_teardown_is_abandoned(world, idempotent):
    declare(world.environment(), "bucket", idempotent=idempotent, **FAILS).initialise().reconcile()
    remove(world).reconcile("--allow-teardown", exits=3)
    declare(world.forget(), "bucket", idempotent=idempotent, **FAILS).commit()
    for command in ("plan", "status"):
        shown = world.nyl(command, "-e", "dev", exits=None)
        assert "--abandon-teardown" in shown.stdout + shown.stderr
    world.nyl(*ABANDON)
    if not idempotent:
        assert results(world, exits=4) == {"bucket": "uncertain"}
        world.nyl(*RETRY)
        (world.tmp / "home/fail").touch()
        assert results(world, exits=3) == {"bucket": "failed"}
        (world.tmp / "home/fail").unlink()
        world.forget().nyl(*RETRY)
    results(world)
    assert (results(world), world.ran()) == ({"bucket": "current"}, ["+bucket"])


def test_prevent_destroy_leaves_the_unit_restorable(world):
    tofu()
    main = module(environments(world), "a").project / "stacks/a/main.tf"
    main.write_text(main.read_text().replace("  count", "  lifecycle {\n    prevent_destroy = true\n  }\n  count"))
    stack(world, "bucket").initialise().reconcile()
    before = resource_ids(world)
    remove(world).reconcile("--allow-teardown", exits=3)
    stack(world, "bucket").commit()
    assert (results(world), resource_ids(world)) == ({"bucket": "current"}, before)
