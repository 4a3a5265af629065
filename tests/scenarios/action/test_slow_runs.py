"""Merges that arrive while a slow run holds the environment's lease."""

import os
from contextlib import chdir, contextmanager
from datetime import timedelta

import pytest

from nyl.action.stages.newer_commits import wait_for_runs
from nyl.core.clock import SystemClock
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from tests.support.actions.events import pull_request, push
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN, serve_github


@pytest.fixture(autouse=True)
def _run_the_waiting_steps(monkeypatch):
    monkeypatch.setattr("tests.support.actions.runner._READ_ONLY", ())


@contextmanager
def slow_run(world):
    """Deploy a unit that runs until the block ends or calls the yielded function."""
    started = world.tmp / "started"
    gate = world.tmp / "gate"
    os.mkfifo(started)
    script = f"echo > '{started}'; until [ -e '{gate}' ]; do sleep 0.1; done"
    world.environment().unit("database", script=script, timeout="5h").initialise()
    run = world.start("reconcile", "-e", "dev", cwd=world.clone("slow"))
    started.read_text()

    def finish():
        if not gate.exists():
            gate.touch()
            run.communicate()

    try:
        yield finish
    finally:
        finish()


class SteppingClock(SystemClock):
    """Each pause takes ten simulated minutes. `events` has the function to call at a minute."""

    def __init__(self, events):
        self.minutes = 0
        self._events = events
        self._start = super().now()

    def now(self):
        return self._start + timedelta(minutes=self.minutes)

    def sleep(self, seconds):
        self.minutes += 10
        if self.minutes in self._events:
            self._events[self.minutes]()


def wait(world, events, if_newest=timedelta(hours=2)):
    """Wait like the job of the current commit, and return the minutes that passed."""
    job = {"GITHUB_ACTIONS": "true", "GITHUB_REF": "refs/heads/main", "GITHUB_SHA": world.git("rev-parse", "HEAD")}
    clock = SteppingClock(events)
    with chdir(world.root):
        process = Surroundings(world.environ | job, world.root, clock)
        wait_for_runs("dev", timedelta(minutes=30), process, limit_if_newest=if_newest)
    return clock.minutes


def test_the_newest_commit_outlasts_a_slow_run(world):
    with slow_run(world) as finish:
        assert wait(world, {70: finish}) == 70


@pytest.mark.parametrize(("next_merge", "waited"), [(10, "30m"), (50, "50m"), (None, "2h")])
def test_a_job_waits_longer_only_while_its_commit_is_the_newest(world, next_merge, waited):
    with slow_run(world), pytest.raises(NylError, match=f"after a wait of {waited}") as caught:
        wait(world, {next_merge: world.unit("web").commit})
    assert ("newer commit" in caught.value.diagnostic.fix) is (next_merge is not None)


def test_a_workflow_without_the_longer_limit_keeps_the_short_one(world):
    with slow_run(world), pytest.raises(NylError, match="after a wait of 30m"):
        wait(world, {}, if_newest=None)


@pytest.mark.parametrize(("command", "is_merged"), [("plan", False), ("plan", True), ("wait", True)])
def test_a_wait_that_gives_up_comments_unless_it_plans_a_pull_request(world, runner, command, is_merged):
    with serve_github() as server, slow_run(world):
        sha = world.git("rev-parse", "HEAD")
        server.pulls = [Pull(head_sha=sha, merge_sha=sha, state="closed" if is_merged else "open")]
        job = runner(push(sha) if is_merged else pull_request(sha, head=sha), api=server.address)
        run = job.run_action(token=TOKEN, command=command, environment="dev", comment="always", wait_for_runs="1s")
    assert run.failed
    assert "after a wait of" in run.text
    assert bool(server.comments) is is_merged


@contextmanager
def impatient_github(world, if_newest):
    """Host the generated workflows, with a second instead of their 30 minutes."""
    world.environment().nyl("init", "--github")
    file = world.root / ".github/workflows/nyl-deploy.yml"
    file.write_text(file.read_text().replace("runs: 30m", "runs: 1s").replace("newest: 2h", f"newest: {if_newest}"))
    with serve_git_host(world) as host:
        yield Hosting(host)


@pytest.mark.long
def test_the_older_of_two_merges_frees_its_runner_and_the_newer_deploys_both(world):
    with impatient_github(world, "2h") as github, slow_run(world) as finish:
        runs = []
        for name in ("api", "web"):
            world.unit(name)
            github.propose()
            runs.append(github.start_merge())
        older, newer = runs
        assert not github.finish(older)
        assert "wait for the branch's newer commit" in github.api.comments[-1].body
        next(newer)
        finish()
        assert github.finish(newer), github.log
    assert sorted(world.ran()) == ["api", "database", "web"]


@pytest.mark.long
def test_a_merge_or_an_approval_that_gives_up_explains_it_on_the_pull_request(world):
    with impatient_github(world, "2s") as github, slow_run(world):
        world.unit("web")
        github.propose()
        assert (github.merge(), github.dispatch("nyl-approve", environment="dev")) == (False, False)
        _, merged, approved = github.api.comments
    for text in ("Stopped waiting for `dev`", "(reconcile)", "after a wait of", "re-run this job", "lease-break"):
        assert (text in merged.body, text in approved.body) == (True, True)
