"""One reconcile deploys its environments in the order of their stages, and stops after one that has not finished."""

import pytest

from tests.support.worlds.world import World

BOTH = ("-e", "staging", "-e", "production")
RECORD = 'echo "$NYL_ENVIRONMENT" >> "$HOME/order"\n'


def release(world: World, script: str = ":", **spec) -> World:
    world.unit("app", script=RECORD + script, idempotent=True, **spec).commit()
    return world


def order(world: World) -> list[str]:
    """Return the environments in which `app` has run since the last call."""
    log = world.tmp / "home" / "order"
    log.touch()
    names = log.read_text().split()
    log.unlink()
    return names


def codes(result, environment: str = "production") -> list[str]:
    return [each["code"] for each in result.diagnostics if each.get("environment") == environment]


def declared(world: World, *names: str) -> World:
    for name in names:
        world.environment(name)
    return world.unit("other", idempotent=True).initialise(*names)


@pytest.fixture
def staged(world: World) -> World:
    release(declared(world, "staging", "production")).reconcile(*BOTH)
    assert order(world) == ["staging", "production"]
    return world.forget()


def test_a_failure_in_staging_stops_production_and_keeps_its_exit_code(staged: World) -> None:
    failed = release(staged, "exit 1").reconcile(*BOTH, exits=3)
    assert (order(staged), codes(failed)) == (["staging"], ["NYL-STAGE-UNFINISHED"])
    release(staged, ": fix").reconcile(*BOTH)
    assert order(staged) == ["staging", "production"]


@pytest.mark.long
class TestStops:
    def test_a_change_that_waits_stops_production(self, staged: World) -> None:
        release(staged, ": v2", approval="manual").reconcile(*BOTH, "--approve", "production/app", exits=2)
        assert order(staged) == []

    def test_a_freeze_stops_production(self, staged: World) -> None:
        staged.nyl("freeze", "-e", "staging", "--reason", "Demo")
        assert codes(release(staged, ": v2").reconcile(*BOTH, exits=2)) == ["NYL-STAGE-UNFINISHED"]
        staged.reconcile("-e", "production")
        assert order(staged) == ["production"]

    def test_a_hold_stops_only_its_own_change(self, staged: World) -> None:
        staged.nyl("hold", "-e", "staging", "--unit", "other", "--reason", "Debugging")
        release(staged, ": v2").reconcile(*BOTH, exits=2)
        assert order(staged) == ["staging", "production"]

        release(staged.unit("other", script=": v2", idempotent=True), ": v3").reconcile(*BOTH, exits=2)
        assert order(staged) == ["staging"]

        staged.nyl("hold", "-e", "production", "--unit", "other", "--reason", "Debugging")
        staged.reconcile(*BOTH, exits=2)
        assert order(staged) == ["production"]

    def test_a_pending_teardown_stops_nothing(self, staged: World) -> None:
        staged.unit("cache", teardown=["true"]).commit()
        staged.reconcile(*BOTH)
        release(staged.remove("units/cache.yaml"), ": v2").reconcile(*BOTH, exits=2)
        assert order(staged) == ["staging", "production"]

    def test_drift_stops_nothing(self, world: World) -> None:
        declared(world, "staging", "production").environment("staging", driftRepair="manual")
        release(world.unit("other", idempotent=True, verify=["sh", "-c", "exit 2"])).reconcile(*BOTH)
        world.nyl("verify", "-e", "staging", exits=3)
        order(world)
        release(world, ": v2").reconcile(*BOTH, exits=2)
        assert order(world) == ["staging", "production"]

    def test_an_environment_without_changes_is_reported_as_current(self, staged: World) -> None:
        release(staged, '[ "$NYL_ENVIRONMENT" = production ]').reconcile("-e", "production")
        assert codes(staged.reconcile(*BOTH, exits=3)) == []

    def test_the_same_stage_and_another_pipeline_still_run(self, world: World) -> None:
        world.write("nyl.toml", '[github.pipelines]\nshop = "qa staging production"\nbank = "bank-prod"\n')
        declared(world, "qa", "staging", "production", "bank-prod")
        release(world, '[ "$NYL_ENVIRONMENT" != qa ]').reconcile(*BOTH, "-e", "qa", "-e", "bank-prod", exits=3)
        assert order(world) == ["qa", "staging", "bank-prod"]

    def test_an_environment_at_another_commit_still_runs(self, world: World) -> None:
        tested = release(declared(world, "staging", "production")).git("rev-parse", "HEAD")
        world.environment("production", source={"revision": "main", "commit": tested})
        release(world, "exit 1").reconcile(*BOTH, exits=3)
        assert order(world) == ["staging", "production"]
