"""Compare the same CI jobs in two repositories that have the same files, one ten times as old as the other.

The project promotes from dev through staging to prod. Its migration is `forwardOnly` and ran only on the first day.
Each week, a change fails the smoke test, its fix is promoted, and then a commit that reruns no unit is promoted.

After one warm-up promotion, each job runs in a new shallow or blobless clone. The figures exclude the clone itself.
Such short jobs need about seven rounds for a stable median.
"""

import json
import secrets
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path
from typing import Self

from scripts.benchmarks.installs import install_release
from scripts.benchmarks.measure import Program, Sample, middle, rotated
from scripts.benchmarks.replay import Period, Recording
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.tables import YOUNGER
from scripts.benchmarks.workloads import NylWorld, unit_document
from tests.support.servers.http_git import HttpGit, serve

_WEEKS = (30, 300)
_GOAL = 1.3
_ROLLBACK_CPU_GOAL = 1.2
_CLONES = {"shallow": "--depth=1", "blobless": "--filter=blob:none"}
_STAGES = ("dev", "staging", "prod")
_RECORDING_RELEASE = "0.4.0"
"""The release that writes the history. The replay edits state as text, so it needs a format that no longer changes."""
_SMOKE_TEST = """
if grep -q broken inputs/app; then result=fail; else result=pass; fi
printf '{"smoke": "%s"}' "$result" > "$NYL_ATTESTATIONS"
"""


@dataclass(frozen=True)
class _Job:
    """A command, and the promotion record that it must write, as an environment and a source commit."""

    name: str
    program: Program
    promotes: tuple[str, str] | None = None
    cpu_goal: float = _GOAL


@dataclass(frozen=True)
class _Cost:
    sample: Sample
    kibibytes: float
    operations: int


@dataclass(frozen=True)
class _Project(NylWorld):
    """The project's checkout and remote."""

    @classmethod
    def from_recording(cls, folder: Path, executable: Path, recording: Recording, weeks: int) -> Self:
        project = cls.at(folder, executable)
        project.work.mkdir()
        project.git("init", "-q", "--bare", "-b", "main", "../remote.git")
        project.git("-C", "../remote.git", "config", "uploadpack.allowFilter", "true")
        recording.replay(project, weeks)
        project.git("clone", "-q", "../remote.git", ".")
        return project

    def merge(self, files: Mapping[str, str]) -> str:
        """Push a change after three commits to files that no unit reads, and return its ID."""
        for number in range(3):
            self.write({f"src/{number}.txt": _random_text()})
            self.git("commit", "-qam", "Change another part of the repository")
        self.write(files)
        self.push("Change the project")
        return self.git_output("rev-parse", "HEAD").strip()

    def deploy(self, environment: str) -> Program:
        return self.program("reconcile", "-e", environment)

    def roll_back(self, environment: str) -> Program:
        return self.program("rollback", "-e", environment, "--yes")

    def release(self) -> None:
        """Deploy the last commit to dev, and promote it through every stage."""
        self.deploy("dev").once()
        for stage in _STAGES[1:]:
            self.program("promote", f"to-{stage}").once()
            self.deploy(stage).once()

    def state_file(self, environment: str, role: str, path: str) -> str:
        """Return a file of the desired or observed state."""
        return self.git_output("-C", "../remote.git", "show", f"nyl/{environment}/{role}:{role}/{path}")


def age(bench: Bench) -> Iterator[Row]:
    """CPU, downloads and network operations of CI jobs, against those in a repository of a tenth of the age."""
    folder = bench.folder / "age"
    recording = _record(folder / "recorded", install_release(folder / "release", _RECORDING_RELEASE))
    projects = [_Project.from_recording(folder / str(weeks), bench.nyl, recording, weeks) for weeks in _WEEKS]
    with ExitStack() as stack:
        servers = [stack.enter_context(serve(project.folder, project.environ)) for project in projects]
        for jobs in zip(*map(_jobs, projects), strict=True):
            sides = list(zip(projects, servers, jobs, strict=True))
            for kind, option in _CLONES.items():
                young, old = _in_turns(sides, option, bench.rounds)
                yield from _rows(bench, f"{jobs[0].name}, {kind} clone", old, young, jobs[0].cpu_goal)
            # The next job continues from this one's result.
            for job in jobs:
                job.program.once()


def _record(folder: Path, nyl: Path) -> Recording:
    project = _Project.with_files(folder, nyl, _files(), environments=())
    project.release()
    start = Period.record(project)

    project.merge({"inputs/app": f"broken {_random_text()}"})
    replace(project.deploy("dev"), exits=(0, 3)).once()
    if "result: fail" not in project.state_file("dev", "observed", "units/smoke/attestations.yaml"):
        sys.exit("expected the smoke test to fail in dev")
    project.merge({"inputs/app": _random_text()})
    project.release()
    project.merge({"README": _random_text()})
    project.release()
    return Recording(start, Period.record(project, start), promotions=2)


def _files() -> dict[str, str]:
    units: dict[str, dict[str, object]] = {name: {} for name in ("network", "dns", "database", "cache", "queue")}
    units["migrate"] = {"forwardOnly": True, "dependsOn": ["database"]}
    units["app"] = {"dependsOn": ["migrate"]}
    units["smoke"] = {
        "command": _SMOKE_TEST,
        "files": ["inputs/app"],
        "attestations": [{"name": "smoke"}],
        "dependsOn": [{"unit": "app", "rerun": True}],
    }
    files = {"README": _random_text(), "dev.yaml": _resource("Environment", "dev", {})}
    for name, fields in units.items():
        spec = {"command": ["true", name], "files": [f"inputs/{name}"], "idempotent": True, **fields}
        files[f"units/{name}.yaml"] = unit_document("Command", name, spec)
        files[f"inputs/{name}"] = _random_text()
    for source, target in pairwise(_STAGES):
        name = f"to-{target}"
        path = {"from": {"environment": source}, "to": {"environment": target}, "evidence": "attested"}
        files[f"{name}.yaml"] = _resource("PromotionPath", name, path)
        files[f"{target}.yaml"] = _resource("Environment", target, {"source": {"fromPromotion": {"path": name}}})
    return files | {f"src/{number}.txt": _random_text() for number in range(3)}


def _resource(kind: str, name: str, spec: Mapping[str, object]) -> str:
    return f"apiVersion: gitops.nyl/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {json.dumps(spec)}\n"


def _random_text() -> str:
    """Return 1 KiB of lines that look like digests, so that each copy of the week gets different ones."""
    return "".join(f"{secrets.token_hex(32)}\n" for _ in range(16))


def _jobs(project: _Project) -> Iterator[_Job]:
    """Yield the jobs of one release and its rollback, after a warm-up release."""
    previous = project.merge({"inputs/app": _random_text()})
    project.release()

    project.merge({"inputs/app": _random_text()})
    yield _Job("`plan` of a change", project.program("plan", "-e", "dev", exits=(0, 2)))
    yield _Job("`reconcile` of a change", project.deploy("dev"))

    # This commit does not rerun the smoke test, so a promotion must check whether it inherits a failure.
    commit = project.merge({"README": _random_text()})
    project.deploy("dev").once()
    yield _Job("`status`", project.program("status"))
    yield _Job("`promote` to staging", project.program("promote", "to-staging"), ("staging", commit))
    yield _Job("`reconcile` of the promotion", project.deploy("staging"))
    yield _Job("`promote` to prod", project.program("promote", "to-prod"), ("prod", commit))

    project.deploy("prod").once()
    yield _Job("`rollback` of prod", project.roll_back("prod"), ("prod", previous), _ROLLBACK_CPU_GOAL)
    yield _Job("`rollback` of dev", project.roll_back("dev"), cpu_goal=_ROLLBACK_CPU_GOAL)


def _in_turns(sides: Sequence[tuple[_Project, HttpGit, _Job]], clone_option: str, rounds: int) -> list[_Cost]:
    """Return each side's median CPU time, largest download and highest number of operations."""
    costs: list[list[_Cost]] = [[] for _ in sides]
    for round_number in range(rounds):
        for index in rotated(range(len(sides)), round_number):
            costs[index].append(_run(*sides[index], clone_option))
    return [
        _Cost(
            middle([cost.sample for cost in side]),
            max(cost.kibibytes for cost in side),
            max(cost.operations for cost in side),
        )
        for side in costs
    ]


def _run(project: _Project, server: HttpGit, job: _Job, clone_option: str) -> _Cost:
    """Run a job in a new clone, and restore the remote."""
    with project.trial_clone(server.url("remote.git"), clone_option) as clone:
        server.reset()
        sample = replace(job.program, cwd=clone).once()
        if job.promotes:
            environment, commit = job.promotes
            if commit not in project.state_file(environment, "desired", f"promotions/to-{environment}.yaml"):
                sys.exit(f"{job.name}: expected a promotion of {commit}")
    return _Cost(sample, server.bytes_sent() / 1024, server.round_trips())


def _rows(bench: Bench, job: str, old: _Cost, young: _Cost, cpu_goal: float) -> Iterator[Row]:
    yield bench.cpu_ratio(job, old.sample, YOUNGER, young.sample, cpu_goal)
    yield bench.count_ratio(job, old.kibibytes, YOUNGER, young.kibibytes, _GOAL, " KiB")
    yield bench.count_ratio(job, old.operations, YOUNGER, young.operations, 1, " operations")
