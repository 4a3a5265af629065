"""The workload: N units with one input file each, of which every odd one needs the one before it."""

import json
import shutil
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from scripts.benchmarks.checkouts import Checkout
from scripts.benchmarks.measure import Program, Sample
from tests.support.environment import TOOL_PATH, clean_environment

_UNIT = """\
apiVersion: units.gitops.nyl/v1
kind: Command
metadata:
  name: {name}
  labels: {{team: t{team}}}
spec:
  files: [inputs/{name}.txt]
  dependsOn: [{needs}]
  values:
    replicas: {replicas}
    image: registry.example/app:{number}
  command: [/bin/sh, -c, 'true {{{{ values.replicas }}}} {{{{ environment.metadata.name }}}}']
"""

ENVIRONMENT = """\
apiVersion: gitops.nyl/v1
kind: Environment
metadata: {name: bench}
spec: {values: {replicas: 3}}
"""
"""The environment `bench`."""

IDEMPOTENT = "  idempotent: true\n"
TEARDOWN = "  teardown: {command: [/bin/true], idempotent: true}\n"
SERVICES = tuple(f"services/service{number}" for number in range(269))


def monorepo_files() -> dict[str, str]:
    """Return 27,000 files in about 3,000 directories: 100 for each service, and 100 for a shared library."""
    return {
        f"{directory}/src/{number // 10}/{number}.py": f"print('{directory}', {number})\n"
        for directory in (*SERVICES, "libs/shared")
        for number in range(100)
    }


def unit_document(kind: str, name: str, spec: Mapping[str, object]) -> str:
    """Return the YAML of a unit."""
    return f"apiVersion: units.gitops.nyl/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {json.dumps(spec)}\n"


def environment_names(count: int) -> list[str]:
    """Return the names of several environments, starting with `bench`."""
    return ["bench", *(f"env{number}" for number in range(1, count))]


def select(environments: Sequence[str]) -> list[str]:
    """Return the options that select these environments."""
    return [word for name in environments for word in ("-e", name)]


@dataclass(frozen=True)
class NylWorld(Checkout):
    """A laid workload for nyl: `folder/work` with its bare remote beside it."""

    @classmethod
    def at(cls, folder: Path, executable: Path) -> Self:
        """The workload of a folder, laid or to be laid."""
        environ = clean_environment(folder / "home") | {
            "PATH": f"{executable.parent}:{TOOL_PATH}",
            "TMPDIR": str(executable.parents[2]),  # checkouts and units' folders belong on the tmpfs too
        }
        return cls(folder, executable, environ)

    @classmethod
    def lay(cls, folder: Path, executable: Path, units: int, *, chain: int = 2, fields: str = "") -> NylWorld:
        """Create and push the project, and initialize its state.

        The units form dependency chains of length `chain`. `fields` is YAML to append to each unit's spec.
        """
        shutil.rmtree(folder, ignore_errors=True)
        world = cls.at(folder, executable)
        work = folder / "work"
        for part in ("units", "inputs"):
            (work / part).mkdir(parents=True)
        (work / "nyl.toml").touch()
        (work / ".gitignore").write_text(".nyl/\n")
        (work / "bench.yaml").write_text(ENVIRONMENT)
        for number in range(units):
            name = f"u{number:04}"
            needs = f"u{number - 1:04}" if number % chain else ""
            text = _UNIT.format(name=name, team=number % 7, needs=needs, replicas=number % 5, number=number)
            (work / "units" / f"{name}.yaml").write_text(text + fields)
            (work / "inputs" / f"{name}.txt").write_text(f"input {number:09}\n")
        world.publish()
        return world

    @classmethod
    def with_files(
        cls, folder: Path, executable: Path, files: Mapping[str, str], environments: Sequence[str] = ("bench",)
    ) -> Self:
        """Create and push a project with these files and environments, and initialize its state."""
        shutil.rmtree(folder, ignore_errors=True)
        world = cls.at(folder, executable)
        declared = {f"{name}.yaml": ENVIRONMENT.replace("bench", name) for name in environments}
        world.write({"nyl.toml": "", ".gitignore": ".nyl/\n", **declared, **files})
        world.publish()
        return world

    def publish(self) -> None:
        """Commits and pushes what was written, and initialises the state."""
        self.declare()
        self.git("push", "-q", "origin", "main")
        self.git("remote", "set-head", "origin", "main")  # as a clone has it
        self.program("state", "init", "--all").once()

    def program(self, *arguments: str, exits: tuple[int, ...] = (0,)) -> Program:
        """A call of nyl."""
        return Program((str(self.executable), *arguments), self.work, self.environ, exits)

    def checked_plan(self, action: str, units: int, environments: Sequence[str] = ("bench",), *options: str) -> Sample:
        """Measure a plan. Exit unless it shows this action for that many units in each environment."""
        sample, output = self.program("plan", *select(environments), *options, "-o", "json").capture()
        reports = json.loads(output)["environments"].values()
        actions = Counter(unit["action"] for report in reports for unit in report["units"].values())
        if actions != {action: units * len(environments)}:
            sys.exit(f"{self.folder.name}: expected the action {action} for every unit, but found {dict(actions)}")
        return sample

    def push(self, message: str) -> None:
        """Commit and push all changes."""
        self.git("add", "-A")
        self.git("commit", "-qm", message)
        self.git("push", "-q", "origin", "main")

    def change_one_unit(self) -> None:
        """Push a change to the first unit's input file."""
        with (self.work / "inputs" / "u0000.txt").open("a") as file:
            file.write("changed\n")
        self.push("Change one unit")

    def remove_every_unit(self) -> None:
        """Push the removal of all units."""
        shutil.rmtree(self.work / "units")
        self.push("Remove every unit")

    def change_every_unit(self) -> None:
        """Declares, commits and pushes another value that every unit reads."""
        file = self.work / "bench.yaml"
        file.write_text(file.read_text().replace("replicas: 3", "replicas: 4"))
        self.push("Change every unit")

    def reconcile(self, *arguments: str) -> Program:
        """A run, four units at a time."""
        options = ("--concurrency", "4", "--quiet-unit-output", "--progress", "plain")
        return self.program("reconcile", "-e", "bench", *options, *arguments)

    def forget_cache(self) -> None:
        """Makes the next call a cold one."""
        shutil.rmtree(self.work / ".nyl", ignore_errors=True)


@dataclass(frozen=True)
class Yardstick:
    """A laid workload of floor.py."""

    script: Path
    folder: Path
    environ: dict[str, str]

    @classmethod
    def lay(cls, script: Path, folder: Path, units: int) -> Yardstick:
        """Lays the workload; nothing ran yet."""
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        stick = cls(script, folder / "floor", clean_environment(folder / "home"))
        stick.program("lay", str(units)).once()
        return stick

    def program(self, operation: str, *arguments: str) -> Program:
        """An operation of the yardstick, by the Python that nyl runs on."""
        argv = (sys.executable, str(self.script), operation, str(self.folder), *arguments)
        return Program(argv, self.folder.parent, self.environ)
