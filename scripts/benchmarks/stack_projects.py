"""The same OpenTofu stacks, deployed by nyl and by Terragrunt, with and without saved plans.

Stack `i` reads an output of stack `(i - 1) // 2`. Each uses the providers `random` and `local`, calls a remote module
twice and a shared local module once, and keeps its state in an `http` backend.
"""

import json
import re
import shutil
import sys
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from scripts.benchmarks.measure import Program, Sample
from scripts.benchmarks.stack_servers import StackServers
from scripts.benchmarks.workloads import ENVIRONMENT, NylWorld, unit_document

_SLOTS = 4
_STACK = """\
terraform {
  backend "http" {}
  required_providers {
%(providers)s  }
}
variable "upstream" { type = string }
module "name" {
  source = "git::%(modules)s//label?ref=v1"
  text   = "%(name)s"
}
module "tags" {
  source = "git::%(modules)s//label?ref=v1"
  text   = var.upstream
}
module "shared" { source = "../../modules/shared" }
resource "random_id" "this" {
  byte_length = 4
  keepers     = { note = "%(note)s", shared = module.shared.text }
}
data "local_file" "this" { filename = "${path.module}/main.tf" }
output "value" { value = "${module.name.text}(${module.tags.text})" }
"""
_SHARED = "modules/shared/main.tf"
_CHANGED = "changed-note"
# With lock files, Terragrunt's dependency optimization fails to read outputs in a new clone.
_TERRAGRUNT = """\
terraform { source = "../..//stacks/%s" }
remote_state {
  backend                         = "http"
  config                          = { address = "%s" }
  disable_dependency_optimization = true
}
"""
_COMMAND = re.compile(r'CLI args: \[\]string\{"[^"]*", "(?!-*version")')
"""A line of OpenTofu's log that starts a command other than `version`, which loads no provider."""


class Step(StrEnum):
    """A CI job. The steps of a project run in this order."""

    NEW_PLAN = "first plan"
    FIRST_APPLY = "first apply of all stacks"
    DRIFT_CHECK = "drift check"
    PLAN_ONE = "plan of one changed stack"
    APPLY_ONE = "apply of one changed stack"
    PLAN_ALL = "plan after a shared module changed"

    @property
    def applies(self) -> bool:
        """Whether the step changes resources."""
        return self in (Step.FIRST_APPLY, Step.APPLY_ONE)

    @property
    def affects_one(self) -> bool:
        """Whether only the last stack has changed."""
        return self in (Step.PLAN_ONE, Step.APPLY_ONE)


@dataclass(frozen=True)
class Cost:
    """What a step used: time, OpenTofu commands and downloads of provider archives."""

    sample: Sample
    commands: int
    downloads: int


class StackProject(ABC):
    """One tool's repository and states."""

    exits: tuple[int, ...] = (0,)

    def __init__(self, folder: Path, nyl: Path, servers: StackServers, stacks: int, *, foreign: bool = False) -> None:
        """Create the repository. With `foreign`, the stacks are independent and locked on another platform."""
        self._servers = servers
        self._stacks = [f"s{number}" for number in range(stacks)]
        self._producers = {} if foreign else {f"s{number}": f"s{(number - 1) // 2}" for number in range(1, stacks)}
        self._world = world = NylWorld.at(folder, nyl)
        lock = "\n".join(provider.lock(foreign=foreign) for provider in servers.providers)
        for stack in self._stacks:
            world.write({f"stacks/{stack}/.terraform.lock.hcl": lock, **self._root(stack, "first")})
        world.write({".gitignore": ".nyl/\n", _SHARED: 'output "text" { value = "first" }\n', **self._configuration()})
        world.declare()
        world.git("push", "-q", "origin", "main")

    def measure(self, step: Step) -> Cost:
        """Run a step in a new clone with an empty home directory. Exit if its result is wrong."""
        world = self._world
        servers = self._servers
        job = self._world.folder / "job"
        if step is Step.PLAN_ONE:
            world.write(self._root(self._stacks[-1], _CHANGED))
            world.push("Change one stack")
        elif step is Step.PLAN_ALL:
            world.write({_SHARED: 'output "text" { value = "second" }\n'})
            world.push("Change the shared module")
        (job / "tmp").mkdir(parents=True)
        world.git("clone", "-q", "--depth=1", (world.folder / "remote.git").as_uri(), str(job / "clone"))
        # A wrapper that counts commands would change which commands nyl runs, so they are read from the log.
        variables = {"TF_LOG": "INFO", "TF_LOG_PATH": str(job / "tofu.log"), "TMPDIR": str(job / "tmp")}
        environ = servers.environ(job / "home") | variables | {"PATH": world.environ["PATH"]}
        servers.reset()
        sample, output = Program(("sh", "-ec", self._script(step)), job / "clone", environ, self.exits).capture()
        if problem := self._problem(step, output):
            sys.exit(f"{world.folder.name}, {step}: {problem}\n{output[-2000:]}")
        commands = len(_COMMAND.findall((job / "tofu.log").read_text(errors="replace")))
        if not commands:
            sys.exit(f"{world.folder.name}, {step}: OpenTofu's log shows no command")
        shutil.rmtree(job)
        return Cost(sample, commands, servers.downloads())

    @abstractmethod
    def _configuration(self) -> dict[str, str]:
        """Return the files that this tool needs."""

    @abstractmethod
    def _script(self, step: Step) -> str:
        """Return the shell script of a step."""

    def _problem(self, step: Step, output: str) -> str:
        states = [self._servers.backend.states.get(f"/{self._state_name(stack)}", b"{}") for stack in self._stacks]
        for stack, state in zip(self._stacks, states, strict=True):
            value = json.loads(state).get("outputs", {}).get("value", {}).get("value")
            if value != (None if step is Step.NEW_PLAN else self._output(stack)):
                return f"stack {stack} has the output {value!r}"
        if step is Step.APPLY_ONE and _CHANGED.encode() not in states[-1]:
            return "the change was not applied"
        expected = {Step.DRIFT_CHECK: 0, Step.PLAN_ONE: 1}.get(step, len(self._stacks))
        if not step.applies and (shown := output.count("Plan: 1 to add")) != expected:
            return f"{shown} stacks show a change, instead of {expected}"
        return ""

    def _root(self, stack: str, note: str) -> dict[str, str]:
        providers = "".join(
            f'    {each.name} = {{ source = "{each.address}", version = "{each.version}" }}\n'
            for each in self._servers.providers
        )
        values = {"providers": providers, "modules": self._servers.modules.url("remote.git"), "name": stack}
        return {f"stacks/{stack}/main.tf": _STACK % {**values, "note": note}}

    def _upstream(self, stack: str) -> str:
        return self._output(self._producers[stack]) if stack in self._producers else "top"

    def _output(self, stack: str) -> str:
        return f"{stack}({self._upstream(stack)})"

    def _state_name(self, stack: str) -> str:
        return f"{self._world.folder.name}/{stack}"

    def _address(self, stack: str) -> str:
        return self._servers.backend.backend(self._state_name(stack))["address"]


class NylProject(StackProject):
    """One unit per stack. Plans use `--preview`, as the GitHub Action does."""

    exits = (0, 2)  # a plan exits 2 if a unit waits for a producer that would change

    def _configuration(self) -> dict[str, str]:
        settings = '[units.OpenTofu.env]\noptional = ["SSL_CERT_FILE", "TF_LOG", "TF_LOG_PATH"]\n'
        files = {"nyl.toml": settings, "bench.yaml": ENVIRONMENT}
        for stack in self._stacks:
            producer = self._producers.get(stack)
            spec = {
                "source": {"path": f"stacks/{stack}"},
                "backend": {"address": self._address(stack)},
                "variables": {"upstream": {"fromUnit": {"unit": producer, "output": "value"}} if producer else "top"},
                "outputs": {"value": {"type": "string"}},
            }
            files[f"units/{stack}.yaml"] = unit_document("OpenTofu", stack, spec)
        return files

    def _script(self, step: Step) -> str:
        setup = "nyl state init -e bench\n" if step in (Step.NEW_PLAN, Step.FIRST_APPLY) else ""
        command = "reconcile --yes" if step.applies else "verify" if step is Step.DRIFT_CHECK else "plan --preview"
        return f"{setup}nyl {command} -e bench --concurrency {_SLOTS}"


class TerragruntProject(StackProject):
    """`terragrunt run --all`. A filter selects the changed stack, which nyl detects automatically."""

    def _configuration(self) -> dict[str, str]:
        files = {}
        for stack in self._stacks:
            inputs = 'inputs = { upstream = "top" }\n'
            if producer := self._producers.get(stack):
                dependency = f'dependency "producer" {{ config_path = "../{producer}" }}\n'
                inputs = dependency + "inputs = { upstream = dependency.producer.outputs.value }\n"
            files[f"stacks/{stack}/terragrunt.hcl"] = _TERRAGRUNT % (stack, self._address(stack)) + inputs
        return files

    def _script(self, step: Step) -> str:
        return self._run_all("apply" if step.applies else "plan", self._changed(step))

    def _changed(self, step: Step) -> Sequence[str]:
        """Return the stacks to select, or none to run all."""
        return self._stacks[-1:] if step.affects_one else ()

    def _run_all(self, command: str, selected: Sequence[str], *options: str) -> str:
        common = f"--non-interactive --no-color --working-dir stacks --tf-path tofu --parallelism {_SLOTS}"
        filters = [f"--filter {stack}" for stack in selected]
        return " ".join(["terragrunt run --all", common, *filters, *options, "--", command, "-no-color"])


class SavedPlanProject(TerragruntProject):
    """Terragrunt for a team that reviews plans: it saves every plan and applies the file, as nyl does."""

    def _script(self, step: Step) -> str:
        saved = '--out-dir "$TMPDIR/plans"'
        if not step.applies:
            return self._run_all("plan", self._changed(step), saved, '--json-out-dir "$TMPDIR/json"')
        batches = [self._changed(step)] if step.affects_one else self._waves()
        return "\n".join(self._run_all(command, batch, saved) for batch in batches for command in ("plan", "apply"))

    def _waves(self) -> list[list[str]]:
        """Group the stacks by depth, because a consumer cannot be planned before its producer has outputs."""
        depths = range(len(self._stacks).bit_length())
        return [self._stacks[2**depth - 1 : 2 ** (depth + 1) - 1] for depth in depths]
