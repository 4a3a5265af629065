"""Compare nyl with `terragrunt run --all` on OpenTofu stacks with real providers.

`stack_projects` describes the stacks, and `stack_servers` serves their providers, module and backend on loopback.
nyl's first apply includes `nyl state init`. After one stack has changed, Terragrunt is passed that stack with
`--filter`, while nyl detects it and starts no OpenTofu process for the others.
"""

import math
import shutil
import sys
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from scripts.benchmarks.installs import install_release
from scripts.benchmarks.measure import Sample, middle, rotated
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.stack_projects import Cost, NylProject, SavedPlanProject, Step, TerragruntProject
from scripts.benchmarks.stack_servers import StackServers, stack_servers
from scripts.benchmarks.tables import TERRAGRUNT, TERRAGRUNT_SAVED
from tests.support.environment import TOOL_PATH

_STACKS = 8
_FOREIGN_STACKS = 4
_RELEASE_GOAL = 1.03
_NYL = "nyl"
_PROJECTS = {_NYL: NylProject, TERRAGRUNT: TerragruntProject, TERRAGRUNT_SAVED: SavedPlanProject}
_GOALS: Mapping[Step, Mapping[str, float]] = {
    Step.FIRST_APPLY: {TERRAGRUNT: math.inf, TERRAGRUNT_SAVED: 1},
    Step.DRIFT_CHECK: {TERRAGRUNT: math.inf},  # no plan is saved
    Step.PLAN_ONE: {TERRAGRUNT: math.inf, TERRAGRUNT_SAVED: 1.15},
    Step.APPLY_ONE: {TERRAGRUNT: math.inf, TERRAGRUNT_SAVED: 0.8},
    Step.PLAN_ALL: {TERRAGRUNT: math.inf, TERRAGRUNT_SAVED: 1.15},
}
"""The limit on nyl's CPU time as a multiple of each baseline's. A baseline runs only the steps that list it."""
_COMMANDS_PER_STACK = {
    Step.FIRST_APPLY: 4,  # `state pull` reads the lineage of each new state
    Step.DRIFT_CHECK: 2,
    Step.PLAN_ONE: 3,
    Step.APPLY_ONE: 3,  # it replaces a resource, which proves that the state changed without a `state pull`
    Step.PLAN_ALL: 3,
}


def terragrunt(bench: Bench) -> Iterator[Row]:
    """Eight OpenTofu stacks against Terragrunt: CPU time, OpenTofu commands and provider downloads."""
    if not all(shutil.which(program, path=TOOL_PATH) for program in ("tofu", "terragrunt")):
        sys.exit("tofu or terragrunt was not found; install them with scripts/tools")
    with stack_servers(bench.folder / "stack-servers", bench.nyl) as servers:
        providers = len(servers.providers)
        for step, costs in _measure(bench, servers).items():
            yield from _rows(bench, step, costs, providers)
        project = NylProject(bench.folder / "foreign-locks", bench.nyl, servers, _FOREIGN_STACKS, foreign=True)
        job = f"plan of {_FOREIGN_STACKS} stacks locked on another platform, downloads of {providers} providers"
        yield bench.count(job, project.measure(Step.NEW_PLAN).downloads, providers).off_page()


def stacks_against_release(bench: Bench) -> Iterator[Row]:
    """The jobs of `terragrunt` against the same jobs with --release, which shows what the new guards cost."""
    installs = {_NYL: bench.nyl, bench.release: install_release(bench.folder / "stacks-release", bench.release)}
    samples: dict[Step, dict[str, list[Sample]]] = {step: defaultdict(list) for step in _GOALS}
    with stack_servers(bench.folder / "release-servers", bench.nyl) as servers:
        for number in range(bench.rounds):
            projects = {
                side: NylProject(bench.folder / f"released-{side}-{number}", nyl, servers, _STACKS)
                for side, nyl in installs.items()
            }
            for step in _GOALS:
                for side in rotated(list(installs), number):
                    samples[step][side].append(projects[side].measure(step).sample)
    for step, sides in samples.items():
        yield bench.cpu_ratio(step, middle(sides[_NYL]), bench.release, middle(sides[bench.release]), _RELEASE_GOAL)


def _measure(bench: Bench, servers: StackServers) -> dict[Step, dict[str, list[Cost]]]:
    """Run all steps. Every round uses new repositories, and another tool goes first."""
    costs: dict[Step, dict[str, list[Cost]]] = {step: defaultdict(list) for step in _GOALS}
    for number in range(bench.rounds):
        projects = {
            tool: kind(bench.folder / f"stacks-{tool}-{number}", bench.nyl, servers, _STACKS)
            for tool, kind in _PROJECTS.items()
        }
        for step, goals in _GOALS.items():
            for tool in rotated([_NYL, *goals], number):
                costs[step][tool].append(projects[tool].measure(step))
    return costs


def _rows(bench: Bench, step: Step, costs: Mapping[str, Sequence[Cost]], providers: int) -> Iterator[Row]:
    samples = {tool: middle([cost.sample for cost in rounds]) for tool, rounds in costs.items()}
    for tool, goal in _GOALS[step].items():
        yield bench.cpu_ratio(step, samples[_NYL], tool, samples[tool], goal)
    stacks = 1 if step.affects_one else _STACKS
    limits = {"commands": stacks * _COMMANDS_PER_STACK[step], "downloads": providers}
    for counter, limit in limits.items():
        counts = {tool: max(getattr(cost, counter) for cost in rounds) for tool, rounds in costs.items()}
        baselines = ", ".join(f"{tool} {counts[tool]}" for tool in _GOALS[step])
        yield bench.count(f"{step}, {counter} ({baselines})", counts[_NYL], limit).off_page()
