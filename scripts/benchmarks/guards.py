"""Compare the jobs that pass nyl's guards with the same jobs of --release, for Commands in two stages.

Before production changes, nyl checks the earlier stage, freezes, rollbacks and consent to deletions. The Commands do
almost no work, so these checks weigh more than in a real project. The large project has a fifth of --units.

The CLI's jobs reuse one clone. The Action's jobs run on a simulated GitHub, each in a new shallow clone, with the
workflows and the Action that their version generates. Their times include the Git server, but not the checkout or
nyl's installation. The Action cannot run `nyl get versions`, so it writes the status page, which shows the versions.
"""

import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import override

from nyl.project.scaffold.workflow_check import LOCAL_ACTION
from scripts.benchmarks.installs import install_release
from scripts.benchmarks.measure import Program, Sample, child_cpu, middle, rotated
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import NylWorld, select
from tests.support.actions.events import REPOSITORY, Event, schedule
from tests.support.actions.hosting import Hosting
from tests.support.actions.runner import ActionsRunner
from tests.support.actions.steps import StepsRun
from tests.support.servers.git_host import GitHost, serve_git_host
from tests.support.servers.github_server import TOKEN
from tests.support.worlds.world import World

_GOAL = 1.15
_SMALL = 3
_STAGES = ("staging", "production")
_CHANGED = "u0000"
_ROLLED_BACK = "u0001"


def guards(bench: Bench) -> Iterator[Row]:
    """Merges, the pre-push hook and the status page, through the CLI and the Action, against those of --release."""
    installs = (bench.nyl, install_release(bench.folder / "guards-release", bench.release))
    for units in sorted({_SMALL, max(_SMALL, bench.units // 5)}):
        with ExitStack() as servers:
            worlds = [World(bench.folder / f"guards-{units}-{side}") for side in ("current", "released")]
            hosts = [servers.enter_context(serve_git_host(world)) for world in worlds]
            projects = [_Project(host, nyl, units) for host, nyl in zip(hosts, installs, strict=True)]
            yield from _rows(bench, projects, f"{units:,} Commands")


def _rows(bench: Bench, projects: Sequence[_Project], size: str) -> Iterator[Row]:
    yield _compare(bench, f"pre-push hook, {size}", _Project.push, projects)
    yield _compare(bench, f"merge, reconcile of production, {size}", _Project.merge, projects)
    yield _compare(bench, f"merge, all jobs of the Action, {size}", _Project.hosted_merge, projects)
    yield _compare(bench, f"status page through the Action, {size}", _Project.status_page, projects)
    if all(project.can_roll_back_a_unit() for project in projects):
        for project in projects:
            project.roll_back_another_unit()
        job = f"merge with a rolled-back unit, reconcile of production, {size}"
        yield _compare(bench, job, _Project.merge, projects)


def _compare(bench: Bench, job: str, run: Callable[[_Project], Sample], projects: Sequence[_Project]) -> Row:
    samples: dict[_Project, list[Sample]] = {project: [] for project in projects}
    for number in range(bench.rounds):
        for project in rotated(projects, number):
            samples[project].append(run(project))
    taken, baseline = map(middle, samples.values())
    return bench.cpu_ratio(job, taken, bench.release, baseline, _GOAL)


@dataclass
class InstalledHosting(Hosting):
    """Runs every step of the project's local action with the installed `nyl`, in a shallow clone of `main`."""

    nyl: Path = field(kw_only=True)
    cpu: float = 0
    """The CPU seconds of all steps so far."""

    def run_action(self, **inputs: str) -> StepsRun:
        """Run the action in a scheduled job."""
        runner = self._runner(schedule(self.world.git("rev-parse", "origin/main")), self.world.tmp)
        runner.stand_ins["actions/checkout"]({})
        return self._timed(runner.run_action)(runner.actions[LOCAL_ACTION], token=TOKEN, **inputs)

    @override
    def _runner(self, event: Event, artifacts: Path) -> ActionsRunner:
        runner = super()._runner(event, artifacts)
        shutil.rmtree(runner.workspace)
        self.world.clone(runner.workspace.name, "--depth=1")
        self.world.git("remote", "set-url", "origin", self.host.server.url(REPOSITORY), cwd=runner.workspace)

        # The action skips the installation if the directory for its digest already has nyl.
        action = runner.workspace / LOCAL_ACTION
        digest = subprocess.check_output([sys.executable, "-I", action / "scripts/action_digest.py", action], text=True)
        installed = runner.temp / f"nyl-{digest.strip()}" / "bin" / "nyl"
        if not installed.exists():
            installed.parent.mkdir(parents=True)
            installed.symlink_to(self.nyl)

        runner.actions[LOCAL_ACTION] = action
        runner.is_warm = False
        runner.run_job = self._timed(runner.run_job)  # type: ignore[method-assign]
        return runner

    def _timed[**P](self, run: Callable[P, StepsRun]) -> Callable[P, StepsRun]:
        def timed(*arguments: P.args, **options: P.kwargs) -> StepsRun:
            before = child_cpu()
            steps = run(*arguments, **options)
            self.cpu += child_cpu() - before
            return steps

        return timed


class _Project:
    """A deployed project with generated workflows. Each job can be repeated, and exits if its result is wrong."""

    def __init__(self, host: GitHost, nyl: Path, units: int) -> None:
        self._world = world = host.world
        self._cli = NylWorld.at(world.tmp, nyl)
        world.environ |= self._cli.environ
        self._github = InstalledHosting(host, nyl=nyl)
        self._versions = count(1)
        for stage in _STAGES:
            world.environment(stage)
        for number in range(units):
            world.unit(f"u{number:04}", idempotent=True)
        self._cli.program("init", "--github", "--hooks").once()
        world.commit()
        self._cli.program("state", "init", "--all").once()
        self._cli.program("reconcile", *select(_STAGES)).once()

        # The hook is silent about a valid project, so check that it runs.
        world.write("units/invalid.yaml", "apiVersion: units.gitops.nyl/v1\nkind: Command\n").commit(push=False)
        self._push(exit_code=1)
        world.git("reset", "--hard", "HEAD^")

    def push(self) -> Sample:
        """Measure the push of a changed declaration."""
        self._commit(_CHANGED)
        return self._push()

    def merge(self) -> Sample:
        """Measure production's reconcile of one changed unit."""
        return self._release(_CHANGED)

    def hosted_merge(self) -> Sample:
        """Measure the workflow that deploys one changed unit to both stages."""
        self._commit(_CHANGED)
        self._github.cpu = 0
        if not self._github.merge():
            sys.exit(f"the merge's workflow failed\n{self._github.log}")
        self._check_executed([_CHANGED] * len(_STAGES))
        return Sample(0, 0, self._github.cpu)

    def status_page(self) -> Sample:
        """Measure the step that writes the status page."""
        self._github.cpu = 0
        step = self._github.run_action(command="status", args="--report=html:status.html")
        if step.failed or _CHANGED not in (self._github.workspace / "status.html").read_text():
            sys.exit(f"the Action did not write the status page\n{step.text}")
        return Sample(0, 0, self._github.cpu)

    def can_roll_back_a_unit(self) -> bool:
        """Return whether this version has `rollback --unit`, which 0.14.0 added."""
        _, usage = self._cli.program("rollback", "--help").capture()
        return "--unit" in usage

    def roll_back_another_unit(self) -> None:
        """Release a unit that the merges do not change, and roll it back in both stages."""
        self._release(_ROLLED_BACK)
        for stage in _STAGES:
            self._cli.program("rollback", "-e", stage, "--unit", _ROLLED_BACK, "--yes").once()
            self._check_executed([_ROLLED_BACK])

    def _commit(self, unit: str) -> None:
        self._world.forget().unit(unit, arguments=[f"v{next(self._versions)}"], idempotent=True).commit(push=False)

    def _push(self, exit_code: int = 0) -> Sample:
        return Program(("git", "push", "origin", "main"), self._cli.work, self._cli.environ, (exit_code,)).once()

    def _release(self, unit: str) -> Sample:
        """Push a change, and reconcile each stage with its own command. Return the sample of production."""
        self._commit(unit)
        self._world.git("push", "--no-verify", "origin", "main")
        for stage in _STAGES:
            sample = self._cli.program("reconcile", "-e", stage).once()
            self._check_executed([unit])
        return sample

    def _check_executed(self, units: Sequence[str]) -> None:
        if (executed := self._world.ran()) != units:
            sys.exit(f"{self._world.tmp.name}: expected the executions {units}, but found {executed}")
        self._world.forget()
