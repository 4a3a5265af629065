"""Results outlast an outage of the remote, rejected pushes and a full disk."""

import json
import signal
from pathlib import Path

import pytest

from tests.support.faults.crashes import kill, live_run, until
from tests.support.faults.outages import DEV, declare, reconcile_during, saved_files
from tests.support.worlds.world import World

REASON = ("--reason", "checked")
IMPORTED = {"account": "imported", "user": "executed"}


def saved_refs(world: World) -> list[str]:
    return world.git("for-each-ref", "refs/nyl-saved").splitlines()


def account_id(world: World) -> str:
    return str(world.stored("observed/units/account.yaml")["receipt"]["outputs"]["id"])


@pytest.fixture
def saved(world: World) -> Path:
    """The file that a GitHub Actions job would upload after a run that gave up."""
    declare(world).environ["RUNNER_TEMP"] = str(world.tmp / "runner")
    ended = reconcile_during(world, 700, exits=4)
    del world.environ["RUNNER_TEMP"]
    (file,) = (world.tmp / "runner/nyl-saved-runs").iterdir()
    assert f"`nyl recover -e dev --from-file {file}`" in ended.environment()["diagnostics"][-1]["fix"]
    return file


def test_a_run_outlasts_an_outage_of_nine_minutes(world: World) -> None:
    assert reconcile_during(declare(world), 540, exits=0).verdicts() == {"account": "executed", "user": "executed"}
    assert world.ran() == ["account", "user"]
    assert not saved_files(world)
    assert not saved_refs(world)


def test_the_next_run_in_the_clone_imports_the_result_from_the_local_ref(world: World, saved: Path) -> None:
    saved_files(world)[0].unlink()
    assert world.reconcile().verdicts() == IMPORTED
    assert (world.ran(), account_id(world)) == (["account", "user"], "acct-4711")
    assert not saved_refs(world)


def test_another_clone_imports_the_file_once(world: World, saved: Path) -> None:
    other = world.clone("other")
    world.nyl("recover", *DEV, "--from-file", saved, cwd=other)
    assert account_id(world) == "acct-4711"
    for unit in ("account", "user"):
        world.git("rm", "-q", f"units/{unit}.yaml")
    world.commit()
    world.reconcile("--allow-teardown")
    before = world.refs()
    world.nyl("recover", *DEV, "--from-file", saved)
    assert world.refs() == before
    assert (world.ran(), saved_files(world)) == (["account"], [])


def test_a_file_that_arrives_after_the_takeover_is_evidence(world: World, saved: Path) -> None:
    other, run = world.clone("other"), live_run(world)
    world.nyl("lease", "break", *DEV, "--run", run, *REASON, cwd=other)
    world.nyl("recover", *DEV, cwd=other)
    assert world.report("recover", *DEV, "--from-file", saved, cwd=other).codes == {"NYL-RUN-LATE-CHECKPOINT"}
    world.nyl("recover", *DEV, "--unit", "account", "--accept", run, *REASON)
    assert (world.ran(), account_id(world)) == (["account"], "acct-4711")


def test_a_result_for_other_inputs_is_not_a_receipt(world: World, saved: Path) -> None:
    world.unit("account", writes={"id": "acct-4712"}).commit()
    ended = world.reconcile(exits=4)
    assert "NYL-RUN-SUPERSEDED" in ended.codes
    assert (ended.verdicts()["account"], world.ran()) == ("uncertain", ["account"])


def test_a_foreign_or_modified_file_is_rejected(world: World, saved: Path) -> None:
    def rejection(project: World, environment: str, file: Path) -> str:
        before = project.refs()
        ended = project.report("recover", "-e", environment, "--from-file", file, exits=1)
        assert (ended.codes, project.refs()) == ({"NYL-RECOVER-REFUSED"}, before)
        return ended.stdout

    other = World(world.tmp / "other").environment().environment("prod")
    other.commit()
    for environment in ("dev", "prod"):
        other.nyl("state", "init", "-e", environment)
    assert "belongs to another state" in rejection(other, "dev", saved)
    assert "belongs to environment dev" in rejection(other, "prod", saved)
    for content, problem in ((saved.read_text().replace("4711", "4712"), "checksum"), ('{"spec": ', "incomplete")):
        saved.write_text(content)
        assert problem in rejection(world, "dev", saved)


def test_the_next_run_releases_the_lease_of_a_run_whose_transition_failed(world: World) -> None:
    ended = reconcile_during(declare(world), 700, exits=1, point="results #1")
    assert "`nyl recover -e dev` in this clone" in ended.environment()["diagnostics"][0]["fix"]
    assert world.reconcile().verdicts() == {"account": "imported", "user": "imported"}


@pytest.mark.long
def test_a_rejected_checkpoint_is_saved(world: World) -> None:
    hook = world.origin / "hooks/pre-receive"
    declare(world, f"printf '#!/bin/sh\\necho The token expired; exit 1' > '{hook}'; chmod +x '{hook}'")
    assert world.reconcile(exits=4, hurries=True).codes == {"NYL-PUSH-REFUSED", "NYL-RESULTS-UNRECORDED"}
    hook.unlink()
    assert world.reconcile().verdicts() == IMPORTED


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_result_survives_a_signal_during_the_retries(world: World, number: int) -> None:
    hook = world.origin / "hooks/pre-receive"
    declare(world, f"printf '#!/bin/sh\\nexit 1' > '{hook}'; chmod +x '{hook}'")
    process = world.start("reconcile", *DEV)
    until(lambda: bool(saved_refs(world)))
    if number == signal.SIGKILL:
        kill(process)
    else:
        process.send_signal(number)
        process.communicate(timeout=60)
    hook.unlink()
    if number == signal.SIGKILL:  # the copy does not prove that the run has stopped
        assert json.loads(saved_files(world)[0].read_text())["spec"]["run"]["state"] == "running"
        assert world.reconcile(exits=2).codes == {"NYL-LEASE-HELD"}
        world.nyl("lease", "break", *DEV, *REASON)
    assert world.reconcile().verdicts() == IMPORTED


def test_breaking_the_lease_of_one_run_spares_another(world: World, saved: Path) -> None:
    before = world.refs()
    rejected = world.report("lease", "break", *DEV, "--run", "01a1732a", *REASON, exits=1)
    assert (rejected.codes, world.refs()) == ({"NYL-LEASE-UNBREAKABLE"}, before)
    assert live_run(world) in rejected.stdout


@pytest.mark.long
def test_a_result_that_arrives_during_the_retries_is_saved_immediately(world: World) -> None:
    gone, runs = world.tmp / "gone.git", world.root / ".git/nyl/saved-runs"
    wait = f"until [ -d {runs} ]; do sleep 0.05; done"
    declare(world.unit("slow", writes={"id": "slow-4712"}, script=wait), f"mv {world.origin} {gone}")
    process = world.start("reconcile", *DEV)
    until(lambda: any("slow-4712" in file.read_text() for file in saved_files(world)))
    kill(process)
    gone.rename(world.origin)
    world.nyl("lease", "break", *DEV, *REASON)
    assert world.reconcile().verdicts() == IMPORTED | {"slow": "imported"}
