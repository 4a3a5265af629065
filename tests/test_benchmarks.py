"""The parts of the benchmarks whose mistakes would not show in their results."""

import pytest

from nyl.project.scaffold.workflow_check import LOCAL_ACTION
from scripts.benchmarks.checkouts import Checkout
from scripts.benchmarks.guards import InstalledHosting
from scripts.benchmarks.replay import Period, Recording
from scripts.benchmarks.workflow_counts import plans_in_a_row
from tests.support.actions.runner import ACTION
from tests.support.environment import clean_environment, nyl_executable
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.world import World


@pytest.mark.parametrize(
    ("log", "length"),
    [
        ("start init 1, end init 1", 0),
        ("start plan 1, start plan 2, end plan 1, end plan 2", 1),
        ("start plan 1, end plan 1, start plan 2, end plan 2", 2),
        ("start plan 1, start plan 2, end plan 2, start plan 3, end plan 1, end plan 3", 2),
    ],
)
def test_overlapping_plans_are_not_in_a_row(log, length):
    assert plans_in_a_row(log.split(", ")) == length


def test_each_replayed_week_refers_to_its_own_commits_and_continues_the_sequence(tmp_path):
    checkout = Checkout(tmp_path, nyl_executable(), clean_environment(tmp_path / "home"))
    checkout.write({"record": "sequence: 1\n"})
    checkout.declare()
    checkout.git("push", "-q", "origin", "main")
    start = Period.record(checkout)
    for sequence in (2, 3):
        checkout.write({"record": f"sequence: {sequence}\nread: {checkout.git_output('rev-parse', 'HEAD')}"})
        checkout.git("commit", "-qam", "Promote")
    checkout.git("push", "-q", "origin", "main")
    recording = Recording(start, Period.record(checkout, start), promotions=2)
    checkout.git("-C", "../remote.git", "update-ref", "-d", "refs/heads/main")

    recording.replay(checkout, weeks=3)

    commits = checkout.git_output("-C", "../remote.git", "rev-list", "--reverse", "main").split()
    records = [checkout.git_output("-C", "../remote.git", "show", f"{commit}:record") for commit in commits[1:]]
    assert records == [f"sequence: {number}\nread: {parent}\n" for number, parent in enumerate(commits[:6], 2)]


def test_a_hosted_job_runs_the_given_installation_in_a_shallow_clone(tmp_path):
    world = World(tmp_path)
    world.write("other-nyl.sh", '#!/bin/sh\necho "$* in a shallow clone: $(git rev-parse --is-shallow-repository)"\n')
    for name in ("action.yml", "scripts/action_digest.py"):
        world.write(f"{LOCAL_ACTION}/{name}", (ACTION / name).read_text())
    world.commit()

    with serve_git_host(world) as host:
        step = InstalledHosting(host, nyl=world.root / "other-nyl.sh").run_action(command="status")

    assert step.step("run").text == "action run in a shallow clone: true"
