"""Breaking a lease: who takes a broken lease over, and who waits until its run is imported."""

import yaml

from tests.support.faults import crashes as deaths
from tests.support.faults.crashes import die_at
from tests.support.worlds.moved_state import moved
from tests.support.worlds.takeovers import dying_pair, summary
from tests.support.worlds.world import World

WRITERS = (
    "hold --unit migrate",
    "resume --unit migrate",
    "recover --unit migrate --retry --reason checked",
    "recover --unit migrate --accept 01a1 --reason checked",
    "state forget --unit migrate",
    "state delete",
    "state delete --teardown",
    "state publish",
)


def test_other_state_writers_wait_until_the_broken_run_is_imported(world: World) -> None:
    run = die_at(dying_pair(world), "database", "migrate")
    before = world.refs()
    reported = (
        "error NYL-LEASE-BROKEN\n"
        f"  the lease of dev was broken and its run {run} has not been imported yet\n"
        f"  fix: run `nyl recover -e dev` to import it (a `nyl reconcile` or `nyl teardown` of dev imports it too), "
        "then run this command again\n"
    )
    for words in WRITERS:
        rejected = world.nyl(*words.split(), "-e", "dev", exits=2)
        assert reported in rejected.stderr, words
        assert rejected.stdout.endswith(" dev: refused\n"), words
    # The state knows the unit only once its run is imported.
    assert reported in world.nyl("exec", "-e", "dev", "--unit", "migrate", "--", "show", exits=2).stderr
    moved(world)
    assert reported in world.nyl("state", "move", "-e", "dev", "--from", f"file://{world.origin}", exits=2).stderr
    assert {ref: each for ref, each in world.refs().items() if "nyl" in ref} == {
        ref: each for ref, each in before.items() if "nyl" in ref
    }


def test_a_run_that_waits_for_a_broken_lease_continues_after_the_import(world: World) -> None:
    die_at(dying_pair(world), "database", "migrate")
    waiting = [world.start(*words.split(), "-e", "dev", "--wait-lease", "30s") for words in ("state publish", "verify")]
    for each in waiting:
        assert each.stderr is not None
        assert any("to be imported" in line for line in each.stderr)
    world.nyl("recover", "-e", "dev")
    assert [each.wait(30) for each in waiting] == [0, 0]


def test_a_teardown_takes_a_broken_lease_over_and_records_the_import_with_the_break(world: World) -> None:
    dying_pair(world).unit("cache", teardown=["true"]).commit()
    world.reconcile("--unit", "cache")  # In the killed run, its result might not be pushed in time.
    run = die_at(world.forget(), "database", "migrate")
    world.nyl("teardown", "-e", "dev", "--unit", "cache", "--reason", "not needed", exits=None)
    reported = summary(world)
    assert (reported["recovered"], reported["leaseBroken"]["reason"]) == (["migrate"], "runner was killed")  # type: ignore[index]
    assert world.stored("observed/units/migrate.yaml")["condition"]["run"] == run
    assert world.stored("observed/units/database.yaml")["receipt"]["run"] == run
    kept = world.git("ls-tree", "-r", "--name-only", world.state("desired"), cwd=world.origin)
    assert "desired/units/cache.yaml" not in kept
    assert deaths.runs(world) == []
    assert not any(ref.endswith("/lease") for ref in world.state_refs())


def test_deleting_a_lease_admits_no_other_run_and_its_holder_writes_no_state(world: World) -> None:
    process = deaths.start_until(dying_pair(world), ["database", "migrate"])
    run, state = deaths.live_run(world), (world.state("desired"), world.state())
    world.git("update-ref", "-d", "refs/nyl/dev/lease", cwd=world.origin)
    rejected = world.nyl("reconcile", "-e", "dev", exits=2)
    assert f"error NYL-LEASE-HELD\n  dev is held by run {run} (reconcile) by " in rejected.stderr
    deaths.open_gate(world)
    _, reported = process.communicate(timeout=20)
    assert (process.returncode, "error NYL-LEASE-LOST\n" in reported) == (4, True)
    assert (world.state("desired"), world.state()) == state
    assert world.forget().reconcile().verdicts() == {"database": "imported", "migrate": "imported"}
    assert world.ran() == []


def test_a_run_that_was_killed_is_shown_as_it_stood_until_its_lease_ends(world: World) -> None:
    run = die_at(dying_pair(world), "database", "migrate", breaks=False)
    world.nyl("state", "check", "-e", "dev")
    status = world.report("status", "-e", "dev", exits=2)
    assert status.verdicts() == {"database": "running", "migrate": "running"}
    assert {status.unit(name)["run"] for name in status.verdicts()} == {run}
    assert f"run {run} checkpointed its result" in status.unit("database")["detail"]
    assert status.unit("migrate")["detail"] == ""
    ref = yaml.safe_load(world.git("show", f"refs/nyl/dev/runs/{run}:run.yaml", cwd=world.origin))
    assert list(ref["executing"]) == ["migrate"]
