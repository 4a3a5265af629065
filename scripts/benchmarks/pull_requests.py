"""A pull request's `validate` and `plan` in a new clone, with the analysis cache of the default branch.

The pull request changes no module, so the size of the modules should hardly matter.
"""

import shutil
from collections.abc import Iterator
from dataclasses import replace

from scripts.benchmarks.installs import install_release
from scripts.benchmarks.measure import Sample, middle, rotated
from scripts.benchmarks.root_states import record_as_applied
from scripts.benchmarks.roots import LARGE_ROOT, lay_roots
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import environment_names

_ENVIRONMENTS = environment_names(3)
_BRANCH = "edit-readme"


def pull_request(bench: Bench) -> Iterator[Row]:
    """A pull request's validate and plan with a restored cache: megabytes of modules against tiny ones."""
    roots = bench.units // 5
    large = _PullRequest(bench, roots, LARGE_ROOT)
    tiny = _PullRequest(bench, roots, 1)
    yield _compare(bench, large, "tiny roots", tiny, 1.8)


def pull_request_against_release(bench: Bench) -> Iterator[Row]:
    """The pull request with megabytes of modules, against the same job with --release."""
    folder = bench.folder / "pull-release"
    release = replace(bench, folder=folder, nyl=install_release(folder, bench.release))
    current = replace(bench, folder=bench.folder / "pull-current")
    roots = bench.units // 5
    released = _PullRequest(release, roots, LARGE_ROOT)
    yield _compare(bench, _PullRequest(current, roots, LARGE_ROOT), bench.release, released, 1.05)


def _compare(bench: Bench, project: _PullRequest, baseline_name: str, baseline: _PullRequest, goal: float) -> Row:
    samples: dict[_PullRequest, list[Sample]] = {project: [], baseline: []}
    for number in range(bench.rounds):
        for each in rotated(list(samples), number):
            samples[each].append(each.check())
    job = f"pull request, {project.roots} roots with {project.megabytes:.1f} MB of HCL"
    return bench.cpu_ratio(job, middle(samples[project]), baseline_name, middle(samples[baseline]), goal)


class _PullRequest:
    """A deployed project, the cache that its default branch saved, and a branch that edits the README."""

    def __init__(self, bench: Bench, roots: int, resources: int) -> None:
        world = lay_roots(bench.folder / f"pull-{resources}", bench.nyl, roots, _ENVIRONMENTS, resources=resources)
        record_as_applied(world, _ENVIRONMENTS)
        self._world = world
        self.roots = roots
        self._runner = replace(world, folder=world.folder / "runner")
        self._saved = world.folder / "saved-cache"
        self.megabytes = sum(file.stat().st_size for file in world.work.glob("*/*/*.tf")) / 1e6
        self._clone("main")
        self._validate_and_plan()
        self._saved.mkdir()
        for file in self._runner.work.glob(".nyl/cache.sqlite*"):
            shutil.copy(file, self._saved)
        world.write({"README.md": "Edited\n"})
        world.git("commit", "-qam", "Edit the README")
        world.git("push", "-q", "origin", f"HEAD:refs/heads/{_BRANCH}")

    def check(self) -> Sample:
        """Measure the pull request's job. Exit if it plans a change."""
        self._clone(_BRANCH)
        shutil.copytree(self._saved, self._runner.work / ".nyl")
        return self._validate_and_plan("--base", "main")

    def _clone(self, branch: str) -> None:
        shutil.rmtree(self._runner.folder, ignore_errors=True)
        remote = (self._world.folder / "remote.git").as_uri()
        self._world.git("clone", "-q", "--depth=1", f"--branch={branch}", remote, str(self._runner.work))

    def _validate_and_plan(self, *options: str) -> Sample:
        validation = self._runner.program("validate").once()
        plan = self._runner.checked_plan("none", self.roots, _ENVIRONMENTS, "--preview", *options)
        peak = max(validation.mebibytes, plan.mebibytes)
        return Sample(validation.seconds + plan.seconds, peak, validation.cpu + plan.cpu)
