"""Commands that execute nothing give the same results from every kind of checkout."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.faults import crashes as deaths
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.takeovers import dying_pair
from tests.support.worlds.world import World

_REASON = ("--reason", "checked")


def behind(world: World, laptop: Path) -> None:
    """The laptop has not pulled the commit of the killed run."""


def feature_branch(world: World, laptop: Path) -> None:
    world.git("switch", "-qc", "feature", cwd=laptop)
    world.git("rm", "-q", "units/database.yaml", cwd=laptop)
    world.git("commit", "-qm", "Remove the database", cwd=laptop)


def detached(world: World, laptop: Path) -> None:
    world.git("fetch", "-q", cwd=laptop)
    world.git("switch", "-q", "--detach", "HEAD", cwd=laptop)


def dirty(world: World, laptop: Path) -> None:
    world.git("pull", "-q", cwd=laptop)
    (laptop / "units/database.yaml").unlink()
    (laptop / "scripts/migrate.sh").write_text("exit 1\n")


def killed_at_second_commit(world: World) -> Path:
    """Return a clone of the first commit. The second changes two units, adds `cache` and removes `legacy`."""
    teardown = {"command": ["true"]}
    world.environment().unit("database", teardown=teardown).unit("migrate").unit("legacy", teardown=teardown)
    world.initialise().reconcile()
    laptop = world.clone("laptop", "--depth=1")
    world.unit("database", script="# 2", teardown=teardown).unit("cache").remove("units/legacy.yaml")
    world.unit("migrate", script=deaths.waits(world), dependsOn=["database", "cache"]).commit()
    deaths.die_at(world.forget(), "database", "cache", "migrate", breaks=False)
    return laptop


@pytest.mark.long
@pytest.mark.parametrize(
    ("change_checkout", "decision"),
    [(behind, "--retry"), (feature_branch, "--unchanged"), (detached, "--unchanged"), (dirty, "--retry")],
)
def test_an_operator_settles_a_killed_run_from_any_checkout(
    world: World, change_checkout: Callable[[World, Path], None], decision: str
) -> None:
    laptop = killed_at_second_commit(world)
    change_checkout(world, laptop)
    run, deployed = deaths.live_run(world), world.git("rev-parse", "HEAD")
    before = {"cache": "current", "database": "current", "migrate": "uncertain", "legacy": "pending-teardown"}
    for words, exits, result in (
        (("lease", "show"), 0, run),
        (("lease", "break", *_REASON), 0, run),
        (("status",), 4, before),
        (("recover",), 0, "database"),
        (("status",), 4, before),
        (("hold", "--unit", "cache"), 0, "held"),
        (("resume", "--unit", "cache"), 0, "resumed"),
        (("recover", "--unit", "migrate", "--accept", run, *_REASON), 1, "has no checkpoint"),
        (("recover", "--unit", "legacy", "--abandon-teardown", *_REASON), 1, "no started or requested teardown"),
        (("recover", "--unit", "migrate", decision, *_REASON), 0, "uncertain"),
        (("status",), 2, {**before, "migrate": "ready"}),
    ):
        answer = world.report(*words, "-e", "dev", cwd=laptop, exits=exits)
        assert answer.verdicts() == result if isinstance(result, dict) else result in answer.stdout, words
    record = world.stored("desired/environment.yaml", "desired")
    assert (record["sourceCommit"], record["ownership"]) == (deployed, ["cache", "database", "migrate"])
    if change_checkout is not dirty:
        world.reconcile("--allow-teardown", cwd=laptop, exits=1)
    results = world.reconcile("--allow-teardown").verdicts()
    assert (results, world.ran()) == ({**before, "migrate": "executed", "legacy": "removed"}, ["migrate"])


def test_a_late_result_is_shown_before_a_retry_and_does_not_bring_its_commit_back(world: World) -> None:
    process = deaths.start_until(dying_pair(world), ["database", "migrate"])
    world.nyl("lease", "break", "-e", "dev", *_REASON)
    newer = world.unit("cache").commit()
    world.reconcile(exits=4)
    deaths.open_gate(world)
    process.communicate(timeout=20)
    retry = ("recover", "-e", "dev", "--unit", "migrate", "--retry", *_REASON)
    assert "--accept" in world.nyl(*retry, exits=1).stderr
    assert world.stored("desired/environment.yaml", "desired")["sourceCommit"] == newer
    world.nyl(*retry)


def test_a_run_of_an_unpushed_commit_is_imported_without_running_fingerprints(world: World) -> None:
    world.environment(allowUnprotectedSource=True).initialise()
    laptop = world.clone("laptop")
    world.unit("database", fingerprint=["sh", "-c", f"touch {world.tmp}/asked"])
    world.unit("migrate", script=deaths.waits(world), dependsOn=["database"]).commit(push=False)
    deaths.die_at(world, "database", "migrate")
    (world.tmp / "asked").unlink()
    assert world.report("recover", "-e", "dev", cwd=laptop).json["details"]["imported"] == ["database"]
    assert not (world.tmp / "asked").exists()
    assert world.reconcile(exits=4).verdicts() == {"database": "current", "migrate": "uncertain"}


def test_status_assumes_the_recorded_fingerprint_until_the_spec_files_or_references_differ(world: World) -> None:
    fingerprint = ["sh", "-c", f"echo fingerprint >> {world.log}"]
    world.pair().unit("smoke", dependsOn=["migrate"])
    migrate = {"values": {"host": from_unit("database", "host")}, "fingerprint": fingerprint}
    world.unit("migrate", **migrate).initialise().reconcile()
    status = world.forget().report("status", "-e", "dev", cwd=world.clone("monitor"))
    assert (status.unit("migrate")["detail"], world.ran()) == ("not evaluated", [])
    for change in ({"script": "# 2"}, {"arguments": ["2"]}):
        world.unit("migrate", **migrate, **change).commit()
        assert world.report("status", "-e", "dev", exits=2).verdicts()["migrate"] == "ready"
    world.unit("migrate", **migrate).environment(values={"size": "large"}).commit()
    world.reconcile("--unit", "database")
    assert world.report("status", "-e", "dev", exits=2).verdicts()["migrate"] == "ready"


def test_the_branch_still_replaces_an_imported_hotfix(world: World) -> None:
    world.environment(protectedRefs=["main", "hotfix"]).unit("web", script=deaths.waits(world), idempotent=True)
    world.initialise().git("switch", "-qc", "hotfix")
    world.commit(branch="hotfix")
    world.git("switch", "-q", "main")
    process = deaths.start_until(world, ["web"], "-e", "dev", "--source", "hotfix")
    process.terminate()
    process.wait(40)
    deaths.open_gate(world)
    world.nyl("recover", "-e", "dev")
    assert world.reconcile().verdicts() == {"web": "recovered"}
