"""Measure the fixed cost of a hosted job: the generated pull request job, on a runner that has pip but not uv or nyl.

The pull request edits one root without providers in two environments. The job unpacks the Action, installs nyl,
validates, plans, posts its comment and checks the generated files. The baseline repeats that job with the installation
that the first one left behind, including its bytecode.

GitHub is simulated, and the locked wheels come from a directory instead of an index. The figures omit those downloads
and the third-party actions, such as the checkout.
"""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from scripts.benchmarks.installs import ROOT
from scripts.benchmarks.measure import Sample, child_cpu, middle
from scripts.benchmarks.rows import Bench, Row
from tests.support.actions.events import Event, pull_request
from tests.support.servers.git_host import GitHost, serve_git_host
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN
from tests.support.worlds.remote_states import declare_root
from tests.support.worlds.world import World

_GOAL = 2.7
_ACTION_NAME = "OWNER/nyl"
_STAGES = ("staging", "prod")
_OFFLINE = {"PIP_CONFIG_FILE": os.devnull, "PIP_NO_INDEX": "1", "UV_OFFLINE": "1"}


def action_install(bench: Bench) -> Iterator[Row]:
    """The generated pull request job on a new runner, against the same job with nyl installed and compiled."""
    wheels = subprocess.check_output([ROOT / "scripts/wheels"], text=True).strip()
    new = []
    installed = []
    with serve_git_host(World(bench.folder / "action-install")) as host:
        # The Python that runs the benchmarks has many packages, so its pip starts more slowly than a runner's.
        job = _PullRequestJob(host, python=bench.nyl.with_name("python"))
        for _ in range(bench.rounds):
            new.append(job.run({"PIP_FIND_LINKS": wheels, "UV_FIND_LINKS": wheels}))
            # Without the wheels, this job fails unless it finds the installation.
            installed.append(job.run({}))
            shutil.rmtree(host.world.tmp / "runner-temp")
    name = "the hosted pull request job, with nyl's installation"
    yield bench.cpu_ratio(name, middle(new), "nyl installed and compiled", middle(installed), _GOAL)


class _PullRequestJob:
    """A deployed project with an open pull request, whose job can run repeatedly."""

    def __init__(self, host: GitHost, python: Path) -> None:
        self._host = host
        self._python = python
        _deploy(host.world)
        self._event = _open_pull_request(host)
        self._archive = _archive_action(host.world.tmp / "action.tar.gz")
        self._path = _path_with_tofu(host.world)

    def run(self, variables: Mapping[str, str]) -> Sample:
        """Measure the job in a new clone, with more environment variables. Exit unless it posts its plan."""
        world = self._host.world
        action = world.tmp / "action"
        action.mkdir()
        runner = self._host.runner(
            self._event,
            machine={"PATH": self._path, **_OFFLINE, **variables},
            actions={_ACTION_NAME: action},
            stand_ins={"actions/setup-python": lambda _: {"python-path": str(self._python)}},
        )
        world.git("fetch", world.origin, self._event.sha, cwd=runner.workspace)
        world.git("checkout", "--detach", self._event.sha, cwd=runner.workspace)
        self._host.github.comments.clear()

        cpu = child_cpu()
        started = time.monotonic()
        subprocess.run(["tar", "-xzf", self._archive], cwd=action, check=True)
        job = runner.run_job(runner.workspace / ".github/workflows/nyl-plan.yml", "plan", token=TOKEN)
        sample = Sample(time.monotonic() - started, 0, child_cpu() - cpu)

        if job.failed or not self._host.github.comments:
            sys.exit(f"the pull request's job did not post its plan\n{job.text}")
        if "Trying pip" in job.text:
            sys.exit(f"the pull request's job could not install nyl with uv\n{job.text}")
        shutil.rmtree(action)
        return sample


def _deploy(world: World) -> None:
    for stage in _STAGES:
        world.environment(stage, unitSelector={"matchLabels": {"environment": stage}})
        declare_root(world, f"{stage}/app")
    world.nyl("init", "--github", "--action", f"{_ACTION_NAME}@v1")
    world.initialise(*_STAGES)
    world.nyl("reconcile", *(f"--environment={stage}" for stage in _STAGES))


def _open_pull_request(host: GitHost) -> Event:
    world = host.world
    base = world.git("rev-parse", "HEAD")
    for stage in _STAGES:
        declare_root(world, f"{stage}/app", value="v2")
    head = world.commit(push=False)
    world.git("push", "origin", f"{head}:refs/pull/1/merge")
    host.github.pulls = [Pull(1, head, merge_sha=head)]
    return pull_request(head, head=head, base=base, number=1)


def _archive_action(archive: Path) -> Path:
    """Pack the working tree's tracked files, which a runner would download."""
    files = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT)
    subprocess.run(["tar", "-czf", archive, "--null", "-T", "-"], input=files, cwd=ROOT, check=True)
    return archive


def _path_with_tofu(world: World) -> str:
    """Return a PATH with only OpenTofu and the system's utilities, because the tests' PATH also has nyl."""
    tofu = shutil.which("tofu", path=world.environ["PATH"]) or sys.exit("tofu is not installed; run scripts/tools")
    directory = world.tmp / "bin"
    directory.mkdir()
    (directory / "tofu").symlink_to(tofu)
    return f"{directory}{os.pathsep}{os.defpath}"
