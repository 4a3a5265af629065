"""Under crashes and races, a record lands whole or not at all, and its commit and values belong together."""

import json

import pytest

from tests.support.faults.gates import Gate, wait_until
from tests.support.process.forks import KILLED, Faults
from tests.support.process.warm import run_warm
from tests.support.worlds import pipeline
from tests.support.worlds.copies import copied
from tests.support.worlds.pipeline import PATH, promote, promoted
from tests.support.worlds.world import Started, World

LEASE = "refs/nyl/staging/lease"


@pytest.fixture
def pending(tmp_path) -> World:
    return copied(tmp_path, pipeline.pending)


def versions(world: World):
    return (1, world.git("rev-parse", "HEAD^"), "app:v1"), (2, world.git("rev-parse", "HEAD"), "app:v2")


def start_paused(world: World, *arguments: str) -> Started:
    """Start a command in another clone, and pause its push to staging's desired ref until the gate opens."""
    hook, marker = world.origin / "hooks/pre-receive", world.tmp / "pushing"
    hook.write_text(f"#!/bin/sh\ngrep -q staging/desired || exit 0\ntouch {marker}\n{Gate(world).close().script}\n")
    hook.chmod(0o755)
    process = world.start(*arguments, "-o", "json", cwd=world.clone("other"))
    wait_until(marker.exists)
    hook.unlink()
    return process


def start_waiting(world: World, *arguments: str) -> Started:
    process = world.start(*arguments, "--wait-lease", "1m", "-o", "json")
    wait_until(lambda: "waiting for" in (process.stderr.readline() if process.stderr else ""))
    return process


def finish(world: World, process: Started, exits: int = 0):
    Gate(world).open()
    stdout, stderr = process.communicate(timeout=60)
    assert process.returncode == exits, stderr
    return json.loads(stdout)


@pytest.mark.long
def test_a_crash_at_any_fault_point_leaves_the_old_or_the_new_record(tmp_path):
    outcomes = set()
    for index in range(20):
        world, faults = copied(tmp_path / str(index), pipeline.pending), Faults(die_index=index)
        (old, new), before = versions(world), world.state_refs()
        call = run_warm(
            ["promote", PATH], cwd=world.project, environ=world.environ, exits=[0, KILLED], timeout=60, faults=faults
        )
        if call.code == 0:
            break
        expected = {old: "promoted", new: "unchanged"}[promoted(world)]
        outcomes.add(expected)
        if LEASE in world.refs():
            world.nyl("lease", "break", "-e", "staging", "--reason", "killed")
            assert promote(world, exits=2).codes == {"NYL-LEASE-BROKEN"}
            world.nyl("recover", "-e", "staging")
        assert (promote(world).json["details"]["outcome"], promoted(world)) == (expected, new)
        assert world.state_refs().keys() == before.keys()
    assert (call.code, outcomes) == (0, {"promoted", "unchanged"})


def test_two_promotions_write_one_record(pending):
    first = start_paused(pending, "promote", PATH)
    assert promote(pending, "--expect-sequence", "9", exits=2).codes == {"NYL-LEASE-HELD"}
    assert promote(pending, "--dry-run").json["details"]["outcome"] == "would-promote"
    second = start_waiting(pending, "promote", PATH)
    assert [finish(pending, process)["details"]["outcome"] for process in (first, second)] == ["promoted", "unchanged"]
    assert promoted(pending) == versions(pending)[1]


def test_a_lost_lease_writes_nothing(pending):
    process = start_paused(pending, "promote", PATH)
    pending.nyl("lease", "break", "-e", "staging", "--reason", "stuck")
    assert finish(pending, process, 4)["diagnostics"][0]["code"] == "NYL-LEASE-LOST"
    assert promoted(pending) == versions(pending)[0]


@pytest.mark.long
def test_a_waiting_reconcile_uses_the_new_commit_with_the_new_values(pending):
    promotion = start_paused(pending, "promote", PATH)
    reconcile = start_waiting(pending, "reconcile", "-e", "staging")
    finish(pending, promotion)
    assert finish(pending, reconcile)["environments"]["staging"]["source"] == pending.git("rev-parse", "HEAD")
    assert pending.ran() == ["deploy"]


@pytest.mark.long
def test_a_waiting_promotion_reads_the_evidence_after_taking_the_lease(pending):
    reconcile = start_paused(pending, "reconcile", "-e", "staging")
    promotion = start_waiting(pending, "promote", PATH)
    pending.nyl("attest", "-e", "dev", "--name", "qa", "--result", "fail", cwd=pending.clone("tester"))
    finish(pending, reconcile)
    assert "environment/qa failed" in finish(pending, promotion, 2)["diagnostics"][0]["message"]


def test_a_source_run_does_not_mix_into_a_promotion(pending):
    _, expected = versions(pending)
    build = Gate(pending, "build").close()
    pipeline.commit_version(pending, "v3", build.script)
    reconcile = pending.start("reconcile", "-e", "dev")
    wait_until(lambda: "build" in pending.ran())
    promotion = start_paused(pending, "promote", PATH)
    build.open()
    assert reconcile.wait(60) == 0
    finish(pending, promotion)
    assert promoted(pending) == expected
