"""Count the plans, applies and jobs that an event causes in the generated workflows, and a rollback's plans.

The workflows run on the tests' simulated GitHub, with the working tree's nyl. A wrapper logs the commands of the real
OpenTofu, whose roots contain only `terraform_data`.

In the project of ten roots, three read the base root's remote state, and six read theirs.
"""

import os
import shlex
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from scripts.benchmarks.rows import Bench, Row
from tests.support.actions.hosting import Hosting
from tests.support.actions.runner import ACTION
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.remote_states import declare_root, remote_state, state_path
from tests.support.worlds.world import World

_STAGES = ("dev", "staging", "prod")
_REGIONS = ("prod-ap", "prod-ca", "prod-eu", "prod-us")
_ROOTS_PER_STAGE = 20
_READERS = {f"service{number}": "network" for number in range(3)}
_READERS |= {f"app{number}": f"service{number // 2}" for number in range(6)}
"""The root whose state each root reads."""
_SLOW_PLAN_SECONDS = 10
"""Long enough that plans overlap whenever nyl starts them together."""
_ACTION_NAME = "OWNER/nyl"
_WRAPPER = """\
#!/bin/sh
for command; do case $command in -*) ;; *) break ;; esac; done
echo "start $command $$" >> {log}
if [ "$command" = plan ] && [ -e {slow} ]; then sleep {seconds}; fi
{tofu} "$@"
code=$?
echo "end $command $$" >> {log}
exit $code
"""


def workflow_counts(bench: Bench) -> Iterator[Row]:
    """The plans, applies and jobs of the generated workflows for common changes."""
    for count in (_to_production, _plan_only, _base_root, _regions, _first_stage, _rollback):
        yield from count(bench)


def plans_in_a_row(log: Sequence[str]) -> int:
    """Return the length of the longest sequence of plans in which each starts after the previous one has ended."""
    length = 0
    candidates = set[str]()
    for event, command, process in map(str.split, log):
        if (event, command) == ("start", "plan"):
            candidates.add(process)
        elif event == "end" and process in candidates:
            length += 1
            candidates.clear()
    return length


def _to_production(bench: Bench) -> Iterator[Row]:
    stages = ("staging", "prod")
    event = f"one root with a `data` block changes in {len(stages)} stages"
    with open_project(bench.folder / "to-production", stages) as project:
        data = _data_block(project.world)
        for stage in stages:
            declare_root(project.world, f"{stage}/app", extra=data)
        project.deploy()
        for stage in stages:
            declare_root(project.world, f"{stage}/app", value="v2", extra=data)
        project.propose()
        yield bench.count(f"{event}: pull request", len(project.github.started), 1, " jobs")
        yield bench.count(f"{event}: pull request", project.count("plan"), 2, " plans")
        project.merge()
        yield bench.count(f"{event}: merge", len(project.github.started), 4, " jobs")
        yield bench.count(f"{event}: merge", project.count("plan"), 4, " plans")


def _data_block(world: World) -> str:
    outside = state_path(world, "outside/dns")
    outside.write_text('{"version": 4}')
    return remote_state("dns", outside)


def _plan_only(bench: Bench) -> Iterator[Row]:
    roots = [f"{stage}/root{number}" for stage in _STAGES for number in range(_ROOTS_PER_STAGE)]
    event = f"`--plan-only`, {len(roots)} roots"
    with open_project(bench.folder / "plan-only", _STAGES) as project:
        world = project.world
        for root in roots:
            declare_root(world, root)
        project.generate("--plan-only")
        world.commit()
        declare_root(world, roots[0], value="v2")
        project.propose()
        yield bench.count(f"{event}: one root changes", project.count("plan"), 1, " plans")
        world.git("reset", "--hard", "origin/main")
        world.write("README.md", "# Infrastructure\n")
        project.propose()
        yield bench.count(f"{event}: a README changes", project.count("plan"), 0, " plans")


def _base_root(bench: Bench) -> Iterator[Row]:
    event = f"a tag changes in the base root of {len(_READERS) + 1}, in {len(_STAGES)} environments"
    with open_project(bench.folder / "base-root", _STAGES) as project:
        for stage in _STAGES:
            for reader, producer in _READERS.items():
                declare_root(project.world, f"{stage}/{reader}", f"{stage}/{producer}")
        _tag_networks(project.world, "old")
        project.deploy()
        _tag_networks(project.world, "new")
        project.propose()
        yield bench.count(f"{event}: pull request", project.count("plan"), 3, " plans")
        project.merge()
        yield bench.count(f"{event}: merge", project.count("plan"), 6, " plans")
        yield bench.count(f"{event}: merge", project.count("apply"), 3, " applies")


def _tag_networks(world: World, tag: str) -> None:
    for stage in _STAGES:
        declare_root(world, f"{stage}/network", extra=f'resource "terraform_data" "tag" {{ input = "{tag}" }}\n')


def _regions(bench: Bench) -> Iterator[Row]:
    with open_project(bench.folder / "regions", _REGIONS) as project:
        for region in _REGIONS:
            declare_root(project.world, f"{region}/app")
        project.deploy()
        for region in _REGIONS:
            declare_root(project.world, f"{region}/app", value="v2")
        project.world.commit(push=False)
        logs_at_gates = []

        def at_gate(_environment: str) -> None:
            logs_at_gates.append(project.log())
            project.slow_plans.unlink(missing_ok=True)

        project.github.at_gate = at_gate
        project.slow_plans.touch()
        project.merge()
        event = f"one root changes in {len(_REGIONS)} environments of one stage: before the first gate"
        yield bench.count(event, plans_in_a_row(logs_at_gates[0]), 1, " plans in a row")


def _first_stage(bench: Bench) -> Iterator[Row]:
    with open_project(bench.folder / "first-stage", _STAGES) as project:
        world = project.world
        data = _data_block(world)
        for stage in _STAGES:
            declare_root(world, f"{stage}/app", extra=data)
        project.deploy()
        declare_root(world, "dev/app", value="v2", extra=data).commit(push=False)
        project.merge()
        event = f"only `dev` changes, with {len(_STAGES)} stages and a `data` block"
        yield bench.count(event, len(project.github.started), 2, " jobs")


def _rollback(bench: Bench) -> Iterator[Row]:
    with open_project(bench.folder / "rollback", ("staging", "prod")) as project:
        world = project.world
        for stage in ("staging", "prod"):
            declare_root(world, f"{stage}/network")
            declare_root(world, f"{stage}/app", f"{stage}/network")
        project.deploy()
        for stage in ("staging", "prod"):
            declare_root(world, f"{stage}/app", f"{stage}/network", value="v2")
        world.commit(push=False)
        project.merge()

        previous = ("-e", "staging", "--source", "HEAD~")
        limit = project.plans_of("plan", *previous)
        limit += project.plans_of("reconcile", *previous, "--no-destroy")
        plans = project.plans_of("rollback", "-e", "prod", "--yes")
        if not project.count("apply"):
            sys.exit("the rollback applied no plan")
        yield bench.count("`nyl rollback` of one root", plans, limit, " plans")


class CountedProject:
    """A project on the simulated GitHub, with a log of the OpenTofu commands of its last workflow run."""

    def __init__(self, github: Hosting, environments: Sequence[str]) -> None:
        self.github = github
        self.world = github.world
        self.slow_plans = self.world.tmp / "slow-plans"
        """While this file exists, each plan starts with a pause."""
        self._environments = environments
        self._log = self.world.tmp / "tofu.log"
        for name in environments:
            self.world.environment(name, unitSelector={"matchLabels": {"environment": name}})
        self._wrap_tofu()

    def generate(self, *options: str) -> None:
        """Generate the workflows."""
        self.world.nyl("init", "--github", "--action", f"{_ACTION_NAME}@v1", *options)

    def deploy(self) -> None:
        """Generate the workflows, push the project and reconcile it."""
        self.generate()
        self.world.initialise(*self._environments)
        self.world.nyl("reconcile", *(f"--environment={name}" for name in self._environments), timeout=600)

    def propose(self) -> None:
        """Open a pull request with the working tree. Exit if its run fails."""
        self._log.write_text("")
        if not self.github.propose():
            sys.exit(f"the pull request's run failed\n{self.github.log}")

    def merge(self) -> None:
        """Push the checked-out commit. Exit if its run fails or applies nothing."""
        self._log.write_text("")
        if not (self.github.merge() and self.count("apply")):
            sys.exit(f"the merge was not deployed\n{self.github.log}")

    def plans_of(self, *arguments: str) -> int:
        """Run a nyl command, and return the number of its OpenTofu plans."""
        self._log.write_text("")
        self.world.nyl(*arguments)
        return self.count("plan")

    def log(self) -> list[str]:
        """Return the starts and ends of the commands, such as `start plan 4711`."""
        return self._log.read_text().splitlines()

    def count(self, command: str) -> int:
        """Return how often an OpenTofu command ran."""
        return sum(line.startswith(f"start {command} ") for line in self.log())

    def _wrap_tofu(self) -> None:
        environ = self.world.environ
        tofu = shutil.which("tofu", path=environ["PATH"]) or sys.exit("tofu is not installed; run scripts/tools")
        if system := shutil.which("tofu", path=os.defpath):
            sys.exit(f"cannot count OpenTofu's commands, because nyl would run {system} instead of the wrapper")
        paths = {"tofu": tofu, "log": self._log, "slow": self.slow_plans}
        quoted = {name: shlex.quote(str(path)) for name, path in paths.items()}
        wrapper = self.world.tmp / "bin" / "tofu"
        wrapper.parent.mkdir()
        wrapper.write_text(_WRAPPER.format(seconds=_SLOW_PLAN_SECONDS, **quoted))
        wrapper.chmod(0o755)
        # nyl prefers a native executable later on PATH to a script.
        others = [each for each in environ["PATH"].split(os.pathsep) if not Path(each, "tofu").exists()]
        environ["PATH"] = os.pathsep.join([str(wrapper.parent), *others])


@contextmanager
def open_project(directory: Path, environments: Sequence[str]) -> Iterator[CountedProject]:
    """Create a project with these environments, and serve it."""
    with serve_git_host(World(directory)) as host:
        yield CountedProject(Hosting(host, actions={_ACTION_NAME: ACTION}), environments)
