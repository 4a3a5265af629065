"""The environments of a command share one pool of slots."""

import json
import signal
from pathlib import Path

import pytest

from tests.support.faults.gates import wait_until
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

NAMES = ("a", "b", "c")
ALL = tuple(word for name in NAMES for word in ("-e", name))
FOREVER = "while :; do sleep 0.05; done"


def after(event: str) -> str:
    """A line of shell that waits for another step to announce an event, and fails if that never happens."""
    return f'n=0; until grep -qxe "{event}" "$EVENTS"; do n=$((n + 1)); [ $n -lt 600 ] || exit 9; sleep 0.05; done'


def declare(world: World, command: str, steps: dict[str, str]) -> Path:
    """Gives each environment a unit whose step of that name runs a script, and returns the log of their events."""
    events = world.tmp / "events"
    for name, script in steps.items():
        step = f'EVENTS={events}; echo +{name} >> "$EVENTS"; trap \'echo -{name} >> "$EVENTS"\' EXIT\n{script}'
        world.environment(name, unitSelector={"matchLabels": {"env": name}})
        world.unit(f"unit-{name}", labels={"env": name}, writes={"id": name}, **{command: step})
    world.initialise(*steps)
    if command == "verify":
        world.reconcile(*ALL)
    return events


@pytest.mark.parametrize("command", ["plan", "verify"])
def test_environments_overlap_up_to_the_concurrency_and_are_reported_in_order(world: World, command: str) -> None:
    events = declare(world, command, {"a": after("-c"), "b": f"{after('+a')}; exit 1", "c": ""})

    report = world.report(command, *ALL, "--concurrency", "2", exits=1)

    assert events.read_text().split()[2:] == ["-b", "+c", "-c", "-a"]
    assert report.json["environmentOrder"] == list(NAMES)
    assert [report.json["environments"][name]["exit"] for name in NAMES] == [0, 1, 0]


def test_the_fingerprints_of_a_plan_overlap_and_a_failure_stays_in_its_environment(world: World) -> None:
    events = declare(world, "fingerprint", {"a": after("-c"), "b": "exit 1", "c": after("+a")})

    report = world.plan(*ALL, exits=1)

    assert [report.json["environments"][name]["exit"] for name in NAMES] == [0, 1, 0]
    assert events.read_text().count("+a") == 1


def test_an_environment_waits_for_its_producers_only(world: World) -> None:
    events = declare(world, "plan", {"a": after("-c"), "b": "", "c": ""})
    world.reconcile("-e", "a")
    world.write("scripts/unit-a.sh", "#!/bin/sh\n")
    values = {"id": from_unit("unit-a", "id", "a")}
    world.unit("unit-b", labels={"env": "b"}, values=values, plan=f"echo +b >> {events}").commit()

    report = world.plan(*ALL, "--preview")

    assert events.read_text().split()[-2:] == ["-a", "+b"]
    assert not report.codes


@pytest.mark.parametrize("command", ["plan", "verify"])
def test_a_signal_stops_every_environment_and_starts_no_other(world: World, command: str) -> None:
    events = declare(world, command, dict.fromkeys(NAMES, f"trap 'exit 1' TERM; echo ready >> $EVENTS; {FOREVER}"))
    before = world.refs()
    running = world.start(command, *ALL, "--concurrency", "2", "-o", "json")
    wait_until(lambda: events.exists() and events.read_text().count("ready") == 2)

    running.send_signal(signal.SIGTERM)
    stdout, _ = running.communicate(timeout=30)

    assert {diagnostic["code"] for diagnostic in json.loads(stdout)["diagnostics"]} == {"NYL-RUN-CANCELLED"}
    assert set(events.read_text().split()) == {"+a", "+b", "ready", "-a", "-b"}
    assert world.refs() == before


def test_drift_is_recorded_while_an_earlier_environment_is_still_checked(world: World) -> None:
    events = declare(world, "verify", {"a": after("recorded"), "b": "exit 2", "c": ""})
    before = world.state(environment="b")
    running = world.start("verify", *ALL)

    wait_until(lambda: world.state(environment="b") != before)
    events.write_text("recorded\n")
    running.communicate(timeout=30)

    assert running.returncode == 3
    assert world.message(environment="b").startswith("nyl: verify b (1 drifted)")
    assert not [ref for ref in world.refs() if ref.endswith("/lease")]


def test_environments_share_one_copy_of_the_repository_and_each_finds_it_fresh(world: World) -> None:
    copies = world.tmp / "copies"
    step = f"""
        git diff-index --quiet HEAD
        test -z "$(git status --porcelain --ignored)$(git tag)"
        test ! -e ../left
        echo "$PWD $(ls -i nyl.toml)" >> {copies}
        touch ignored ../left; echo changed >> .gitignore; git tag left
    """
    for name in NAMES:
        world.environment(name)
    world.write(".gitignore", "ignored\n").unit("script", command=step, plan=step, verify=step)
    world.unit("partial", checkout="files", plan="true", verify="true").initialise(*NAMES)

    for command in ("plan", "reconcile", "verify"):
        world.report(command, *ALL, "--concurrency", "1")
        seen = copies.read_text().splitlines()
        assert (len(seen), len(set(seen))) == (3, 1)
        copies.unlink()
