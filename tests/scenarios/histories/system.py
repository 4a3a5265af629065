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
from tests.support.process.processes import Invocation
from tests.support.process.warm import release_forks, warm_forks
from tests.support.worlds.world import World

_REJECTIONS = ("NYL-USAGE", "NYL-RESOURCE-INVALID")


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

    def followed_by(self, other: Outcome) -> Outcome:
        """The outcome of both commands together, with the second one's report."""
        has_run_scripts = self.has_run_scripts or other.has_run_scripts
        return Outcome(self.code or other.code, other.report, self.results | other.results, has_run_scripts)


def _outcome(result: Invocation, events: list[Event]) -> Outcome:
    document = report(result)
    results = {
        (environment, name): row.get("result", "")
        for environment in document.get("environments", ())
        for name, row in rows(document, environment).items()
    }
    return Outcome(result.code, document, results, bool(events))


@dataclass
class Log:
    """What has happened in a history. `transcript` lists the commits and commands, to explain a failure."""

    transcript: list[str] = field(default_factory=list)
    commands: list[str] = field(default_factory=list)
    """The name of each command, such as `reconcile`."""
    runs: list[str] = field(default_factory=list)
    """Each time that a unit ran, as in `apply dev/db`."""
    has_rejected_input: bool = False
    """Whether nyl did not accept a command line or a declaration."""

    def push(self, before: Source, source: Source, branch: str) -> None:
        changed = [f"{name}: {unit}" for name, unit in source.items() if before.get(name) != unit]
        removed = [f"{name}: removed" for name in before if name not in source]
        self.transcript.append("\n      ".join([f"git push origin {branch}", *changed, *removed]))


@dataclass
class System:
    """Everything in one directory. `release` is the directory of an exported nyl to run instead of the working tree."""

    world: World
    model: Model
    release: Path | None = None
    log: Log = field(default_factory=Log)
    first_commit: str = ""

    @classmethod
    def empty(cls, directory: Path, style: Style, release: Path | None = None) -> System:
        """A new project without units or resources."""
        world = World(directory)
        (directory / "cloud").mkdir()
        (directory / "fault").write_text("\n")
        return cls(world, Model(style), release)

    def deploy_base(self) -> None:
        """Deploy the units of `BASE`, next to another team's resource."""
        self._create_foreign_resource()
        self.first_commit = self.push(BASE)
        for name in project.ENVIRONMENTS:
            self.nyl("state", "init", "-e", name)
        assert self.nyl("reconcile", "-e", "dev").code == 0, "the first deployment failed"
        self.log.transcript.clear()

    def push(self, source: Source, branch: str = "main") -> str:
        """Ask for these units in `dev` and `core`, and return the commit's ID."""
        self.log.push(self.model.source, source, branch)
        self.model.declare(source)
        return self.commit(source, project.environments(*project.ENVIRONMENTS), branch)

    def commit(self, source: Source, environments: list[str], branch: str) -> str:
        """Commit and push these declarations without telling the model, and return the commit's ID."""
        for path, text in project.files(source, environments, self.model.style, self.world.tmp / "states").items():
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
        forks = release_forks(self.release) if self.release else warm_forks()
        words = (*arguments, "-o", "json")
        # Skipping the pauses replaces internals of nyl, which differ between releases.
        result = forks.wait(
            forks.start(words, cwd=world.root, environ=environ, faults=faults, hurries=not self.release)
        )
        events = self._events()
        if result.code == KILLED:
            forks.settle()
            # The unit may have done anything, as far as nyl knows.
            self.model.started.add(target)
            if events and (events[-1].stage, events[-1].unit) == ("finish", target):
                events.pop()
        effects = [f"    > {each.unit}: {each.action} {each.resource}" for each in events if each.stage == "effect"]
        self.log.transcript += [summary(result), *effects]
        outcome = _outcome(result, events)
        self._count(arguments[0], outcome, events)
        assert "NYL-INTERNAL" not in result.stdout, result.stdout
        self.model.observe(events, approved)
        assert self.model.resources == self._resources(), "the script's log does not match the resources"
        return outcome

    def _count(self, command: str, outcome: Outcome, events: list[Event]) -> None:
        # The log lacks tests and empty OpenTofu applies, and the report does not say whether a failed unit ran.
        runs = {("apply", name) for _, name in outcome.units("executed")}
        runs |= {(event.action, event.unit) for event in events if event.stage == "start"}
        self.log.runs += [f"{action} {self.model.declarations[name].environment}/{name}" for action, name in runs]
        self.log.commands.append(command)
        self.log.has_rejected_input |= any(outcome.mentions(code) for code in _REJECTIONS)

    def _secrets(self, expired: str) -> dict[str, str]:
        """The credentials of all resources. Those of the unit `expired` do not work."""
        variables = {}
        for unit in (*BASE.values(), *self.model.declarations.values()):
            variables |= project.secrets(unit.resource)
        for name in self.model.resources:
            variables |= project.secrets(name)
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
