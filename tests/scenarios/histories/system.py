"""The real system: a repository, nyl, and the resources. The model checks every command that runs."""

import json
import subprocess
from collections.abc import Set
from dataclasses import dataclass, field
from pathlib import Path

from tests.scenarios.convergence.system import report, rows, summary
from tests.scenarios.histories import project
from tests.scenarios.histories.changes import BASE, FOREIGN, OPENTOFU, Source, Style
from tests.scenarios.histories.model import Event, Model, Resource
from tests.support.process.forks import KILLED, NO_FAULTS, Faults
from tests.support.process.warm import run_warm, warm_forks
from tests.support.worlds.world import World


@dataclass(frozen=True)
class Outcome:
    """How a command ended. `results` has the result of each environment and unit."""

    code: int
    report: dict
    results: dict[tuple[str, str], str]
    has_run_scripts: bool

    def units(self, *results: str) -> list[tuple[str, str]]:
        """The environments and names of the units with one of these results."""
        return [unit for unit, result in self.results.items() if result in results]

    def mentions(self, text: str) -> bool:
        return text in json.dumps(self.report)

    def followed_by(self, other: "Outcome") -> "Outcome":
        """The outcome of both commands together, with the second one's report."""
        has_run_scripts = self.has_run_scripts or other.has_run_scripts
        return Outcome(self.code or other.code, other.report, self.results | other.results, has_run_scripts)


@dataclass
class System:
    """Everything in one directory. `transcript` lists the commits and commands, to explain a failure."""

    world: World
    model: Model
    first_commit: str = ""
    transcript: list[str] = field(default_factory=list)

    @classmethod
    def deployed(cls, directory: Path, style: Style) -> "System":
        """A new project with the units of `BASE`, next to another team's resource."""
        system = cls(World(directory), Model(style))
        (directory / "cloud").mkdir()
        (directory / "fault").write_text("\n")
        system._create_foreign_resource()
        system.first_commit = system.push(BASE)
        for name in project.ENVIRONMENTS:
            system.nyl("state", "init", "-e", name)
        assert system.nyl("reconcile", "-e", "dev").code == 0, system.transcript
        system.transcript.clear()
        return system

    def push(self, source: Source, branch: str = "main") -> str:
        """Commit these declarations, and return the commit's ID."""
        before = self.model.source
        changed = [f"{name}: {unit}" for name, unit in source.items() if before.get(name) != unit]
        removed = [f"{name}: removed" for name in before if name not in source]
        self.transcript.append("\n      ".join(["git push", *changed, *removed]))
        self.model.declare(source)
        for path, text in project.files(source, self.model.style, self.world.tmp / "states").items():
            self.world.write(path, text)
        return self.world.commit(branch=branch)

    def save(self, plan: Outcome) -> str:
        """Write a plan's report to a file for `--plan`."""
        file = self.world.tmp / "plan.json"
        file.write_text(json.dumps(plan.report))
        return str(file)

    def nyl(self, *arguments: str, fault: str = "", target: str = "", approved: Set[str] = frozenset()) -> Outcome:
        """Run a command while a fault hits the unit `target`. `approved` are the units that `--approve` lists."""
        world = self.world
        (world.tmp / "fault").write_text(f"{fault} {target}\n")
        (world.tmp / "events").write_text("")
        environ = world.environ | self._secrets(expired=target if fault == "unstarted" else "")
        faults = Faults(die_at=f"after work on {target} #1") if fault == "killed" else NO_FAULTS
        words = (*arguments, "-o", "json")
        result = run_warm(words, cwd=world.root, environ=environ, exits=None, timeout=180, hurries=True, faults=faults)
        events = self._events()
        if result.code == KILLED:
            warm_forks().settle()
            # The unit may have done anything, as far as nyl knows.
            self.model.started.add(target)
            if events and (events[-1].stage, events[-1].unit) == ("finish", target):
                events.pop()
        effects = [f"    > {each.unit}: {each.action} {each.resource}" for each in events if each.stage == "effect"]
        self.transcript += [summary(result), *effects]
        assert "NYL-INTERNAL" not in result.stdout, result.stdout
        self.model.observe(events, approved)
        assert self.model.resources == self._resources(), "the script's log does not match the resources"
        document = report(result)
        results = {
            (environment, name): row.get("result", "")
            for environment in project.ENVIRONMENTS
            for name, row in rows(document, environment).items()
        }
        return Outcome(result.code, document, results, bool(events))

    def _secrets(self, expired: str) -> dict[str, str]:
        """The credentials of all resources. Those of the unit `expired` do not work."""
        variables = {}
        for unit in (*BASE.values(), *self.model.declarations.values()):
            variables |= project.secrets(unit.resource)
        if expired:
            variables |= project.secrets(self.model.declarations[expired].resource, valid=False)
        return variables

    def _events(self) -> list[Event]:
        lines = [line.split() for line in (self.world.tmp / "events").read_text().splitlines()]
        return [Event(*words[:6], tuple(words[6:])) for words in lines]

    def _resources(self) -> dict[str, Resource]:
        files = {file.name: file.read_text().split() for file in (self.world.tmp / "cloud").iterdir()}
        return {name: Resource(*words[:3], tuple(words[3:])) for name, words in files.items()}

    def _create_foreign_resource(self) -> None:
        """With OpenTofu, it also has a state, which a unit with the same backend would destroy."""
        world, name = self.world, FOREIGN.resource
        directory = world.tmp / "other-team"
        directory.mkdir()
        for file, text in project.MODULE_FILES.items():
            (directory / file).write_text(text)
        variables = {"resource": name, "owner": FOREIGN.owner, "settings": ["v1"], "token": "theirs"}
        (directory / "terraform.tfvars.json").write_text(json.dumps(variables))
        commands = [f"sh cloud.sh apply Command {name} {FOREIGN.owner} v1"]
        if self.model.style.kind == OPENTOFU:
            commands = [f"tofu init -backend-config=path=../states/{name}.tfstate", "tofu apply -auto-approve"]
        for command in commands:
            subprocess.run(command.split(), cwd=directory, env=world.environ, check=True, capture_output=True)
        self.model.resources = self._resources()
        self.model.unmanaged.add(name)
