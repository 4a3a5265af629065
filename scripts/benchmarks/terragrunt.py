"""Compare nyl with `terragrunt run --all` on the same graph of OpenTofu stacks.

The stacks use no provider and a local backend, and nyl pushes to a repository on disk. The no-change apply and the plan
compare different work: nyl skips units whose receipts are current, whereas Terragrunt plans every stack. Terragrunt
keeps its initialized directories between jobs, as on a workstation.
"""

import json
import os
import shutil
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from scripts.benchmarks.measure import Sample, middle
from scripts.benchmarks.rows import Bench, Row
from tests.support.environment import TOOL_PATH, clean_environment

_STACKS = 20
_NYL = "nyl {} -e dev --concurrency 4"
_TERRAGRUNT = "terragrunt run --all --non-interactive --no-color --tf-path tofu --parallelism 4 -- {} -no-color"
_MODULE = """\
terraform {
  backend "local" {}
}
variable "upstream" { type = list(string) }
resource "terraform_data" "this" { input = "%s(${join(",", var.upstream)})" }
output "value" { value = terraform_data.this.output }
"""
_ROOT = """\
remote_state {
  backend = "local"
  config  = { path = "%s/${basename(path_relative_to_include())}.tfstate" }
}
"""


class _Job(NamedTuple):
    name: str
    nyl: str
    terragrunt: str
    goal: float
    changes_leaf: bool = False


_JOBS = (
    _Job("first apply", f"nyl state init -e dev && {_NYL.format('reconcile')}", _TERRAGRUNT.format("apply"), 1.2),
    _Job("no-change apply", _NYL.format("reconcile"), _TERRAGRUNT.format("apply"), 0.15),
    _Job("drift check", _NYL.format("verify"), _TERRAGRUNT.format("plan"), 0.9),
    _Job("plan after one change", _NYL.format("plan"), _TERRAGRUNT.format("plan"), 0.24, changes_leaf=True),
)


def terragrunt(bench: Bench) -> Iterator[Row]:
    """Time each job with both tools. Every round uses new repositories, and the tool that goes first alternates."""
    if not all(shutil.which(program, path=TOOL_PATH) for program in ("tofu", "terragrunt")):
        sys.exit("tofu or terragrunt was not found; install them with scripts/tools")
    samples: dict[tuple[_Job, str], list[Sample]] = defaultdict(list)
    for number in range(bench.rounds):
        tools = ("terragrunt", "nyl") if number % 2 else ("nyl", "terragrunt")
        projects = [_Project(bench.folder / f"stacks-{tool}-{number}", tool, bench.nyl) for tool in tools]
        for job in _JOBS:
            for project in projects:
                samples[job, project.tool].append(project.measure(job))
    for job in _JOBS:
        ours, theirs = middle(samples[job, "nyl"]), middle(samples[job, "terragrunt"])
        yield bench.ratio(f"{job.name}, {_STACKS} OpenTofu stacks", ours, "terragrunt", theirs, job.goal)


class _Project:
    """One tool's repository, home directory and states."""

    def __init__(self, directory: Path, tool: str, nyl: Path) -> None:
        self.tool = tool
        self._work, self._states = directory / "work", directory / "states"
        self._work.mkdir(parents=True)
        self._environ = clean_environment(directory / "home") | {"PATH": f"{nyl.parent}{os.pathsep}{TOOL_PATH}"}
        self._environ["TMPDIR"] = str(directory)  # nyl's checkouts share the file system of Terragrunt's cache
        self._run("git init -b main && git init --bare -b main ../origin.git")
        self._run('git remote add origin "$(dirname "$PWD")/origin.git"')
        modules = {f"s{stack}/main.tf": _MODULE % stack for stack in range(_STACKS)}
        configuration = _nyl_files(self._states) if tool == "nyl" else _terragrunt_files(self._states)
        self._commit({".gitignore": ".nyl/\n.terraform*\n.terragrunt-cache/\n", **modules, **dict(configuration)})

    def measure(self, job: _Job) -> Sample:
        """Time a job, and exit if its result is wrong. Memory is not measured."""
        if job.changes_leaf:
            self._commit({f"s{_STACKS - 1}/main.tf": _MODULE % "changed"})
        start = time.perf_counter()
        output = self._run(job.nyl if self.tool == "nyl" else job.terragrunt)
        seconds = time.perf_counter() - start
        for stack in range(_STACKS):
            state = json.loads((self._states / f"s{stack}.tfstate").read_bytes())
            if state["outputs"]["value"]["value"] != _expected_output(stack):
                sys.exit(f"{self.tool}, {job.name}: stack s{stack} has the wrong output")
        if job.changes_leaf and '"changed(' not in output:
            sys.exit(f"{self.tool}, {job.name}: the plan does not show the change")
        return Sample(seconds, 0)

    def _commit(self, files: Mapping[str, str]) -> None:
        for path, text in files.items():
            (self._work / path).parent.mkdir(exist_ok=True)
            (self._work / path).write_text(text)
        self._run("git add -A && git commit -m 'Update stacks' && git push -u origin main")

    def _run(self, script: str) -> str:
        result = subprocess.run(
            ["sh", "-c", script],
            cwd=self._work,
            env=self._environ,
            input="",
            capture_output=True,
            text=True,
            check=False,
        )
        if result.returncode:
            sys.exit(f"{script}: exit {result.returncode}\n{result.stderr[-2000:]}")
        return result.stdout


def _producers(stack: int) -> list[int]:
    return sorted({(stack - 1) // 2, (stack - 1) // 3}) if stack else []


def _expected_output(stack: int) -> str:
    return f"{stack}({','.join(map(_expected_output, _producers(stack)))})"


def _nyl_files(states: Path) -> Iterator[tuple[str, str]]:
    yield "nyl.toml", ""
    yield "dev.yaml", "apiVersion: gitops.nyl/v1\nkind: Environment\nmetadata: {name: dev}\nspec: {}\n"
    for stack in range(_STACKS):
        upstream = [{"fromUnit": {"unit": f"s{producer}", "output": "value"}} for producer in _producers(stack)]
        spec = {
            "source": {"path": f"s{stack}"},
            "backend": {"path": f"{states}/s{stack}.tfstate"},
            "variables": {"upstream": upstream},
            "outputs": {"value": {"type": "string"}},
        }
        header = f"apiVersion: units.gitops.nyl/v1\nkind: OpenTofu\nmetadata: {{name: s{stack}}}\n"
        yield f"units/s{stack}.yaml", f"{header}spec: {json.dumps(spec)}\n"


def _terragrunt_files(states: Path) -> Iterator[tuple[str, str]]:
    yield "root.hcl", _ROOT % states
    for stack in range(_STACKS):
        names = [f"s{producer}" for producer in _producers(stack)]
        upstream = ", ".join(f"dependency.{name}.outputs.value" for name in names)
        lines = [
            'include "root" { path = find_in_parent_folders("root.hcl") }',
            *(f'dependency "{name}" {{ config_path = "../{name}" }}' for name in names),
            f"inputs = {{ upstream = [{upstream}] }}\n",
        ]
        yield f"s{stack}/terragrunt.hcl", "\n".join(lines)
