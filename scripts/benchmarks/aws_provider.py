"""Plan and apply a root with the AWS provider, whose start takes most of each OpenTofu command.

The root has one SNS topic, a lock file and an S3 backend, against moto on loopback. The provider comes from a local
mirror. The baseline runs the commands that a job needs in order to compare its plan with a reviewed one.
"""

import json
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from scripts.benchmarks.installs import install_release
from scripts.benchmarks.measure import Program, Sample, middle, rotated
from scripts.benchmarks.rows import Bench, Row
from tests.support.environment import TOOLS
from tests.support.servers.s3 import S3Server, serve_s3
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

_PACKAGE = "terraform-provider-aws=6.46.0"
_SHOWING_RELEASE = "0.10.0"
"""The last release that ran `show` for an empty plan."""
_PLAN = "tofu init && tofu plan -out=plan && tofu show -json plan"
_APPLY = f"{_PLAN} && tofu apply plan"


def aws_provider(bench: Bench) -> Iterator[Row]:
    """Plans and an apply with the AWS provider, against the same OpenTofu commands and against 0.10.0."""
    programs = {"nyl": bench.nyl, "released": install_release(bench.folder / "aws-release", _SHOWING_RELEASE)}
    samples = defaultdict[str, list[Sample]](list)
    with serve_s3() as server:
        project = _Project(World(bench.folder / "aws"), server)
        project.deploy(bench.nyl)
        for number in range(bench.rounds):
            sides = rotated(list(programs), number)
            project.refactor(number)
            for side in sides:
                samples[f"{side} empty"].append(project.plan(programs[side], changes=0))
            project.declare(f"round-{number}")
            for side in sides:
                samples[f"{side} plan"].append(project.plan(programs[side], changes=1))
            samples["tofu plan"].append(project.tofu(_PLAN))
            samples["nyl apply"].append(project.apply(bench.nyl))
            samples["tofu apply"].append(project.tofu(_APPLY))
    taken = {name: middle(each) for name, each in samples.items()}
    release = f"nyl {_SHOWING_RELEASE}"
    yield bench.cpu_ratio("plan of one edit", taken["nyl plan"], "init, plan, show", taken["tofu plan"])
    yield bench.cpu_ratio("its apply", taken["nyl apply"], "init, plan, show, apply", taken["tofu apply"])
    yield bench.cpu_ratio("plan without changes", taken["nyl empty"], release, taken["released empty"], 0.8)
    # Both run the same commands, so the margin is only for noise.
    yield bench.cpu_ratio("plan of one edit", taken["nyl plan"], release, taken["released plan"], 1.1)
    yield bench.count("largest process of that plan", taken["nyl plan"].mebibytes, unit=" MiB")


class _Project:
    """A project with one root, and a copy of that root with its own state for the baseline."""

    def __init__(self, world: World, server: S3Server) -> None:
        self._world = world
        self._server = server
        self._root = world.root / "topic"
        self._baseline = world.tmp / "baseline"
        self._plan_file = world.tmp / "plan.json"
        settings = world.tmp / "mirror.tfrc"
        settings.write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{_mirror()}" }}\n}}\n')
        world.environ |= {"TF_CLI_CONFIG_FILE": str(settings), **server.credentials}
        world.environ |= {"AWS_ENDPOINT_URL": server.url, "AWS_REGION": "us-east-1"}

    def deploy(self, nyl: Path) -> None:
        spec = {"source": {"path": self._root.name}, "env": {"optional": ["AWS_*", "TF_CLI_CONFIG_FILE"]}}
        self._world.environment().write("units/topic.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "topic", spec))
        self.declare("first")
        self.tofu("tofu init && tofu apply -auto-approve")
        shutil.copy(self._baseline / ".terraform.lock.hcl", self._root)
        self._world.initialise()
        self._nyl(nyl, "reconcile").once()

    def declare(self, display_name: str) -> None:
        providers = {"aws": {"source": "registry.terraform.io/hashicorp/aws"}}
        for root in (self._root, self._baseline):
            module = {
                "terraform": {"required_providers": providers, "backend": {"s3": self._server.backend(root.name)}},
                "resource": {"aws_sns_topic": {"main": {"name": root.name, "display_name": display_name}}},
            }
            self._world.write(str(root / "main.tf.json"), json.dumps(module))
        self._world.commit()

    def refactor(self, number: int) -> None:
        self._world.write("topic/locals.tf", f"locals {{ unused = {number} }}\n").commit()

    def plan(self, nyl: Path, *, changes: int) -> Sample:
        sample, report = self._nyl(nyl, "plan", "--preview", "-o", "json").capture()
        unit = json.loads(report)["environments"]["dev"]["units"]["topic"]
        if len(unit["resources"]) != changes:
            sys.exit(f"expected {changes} changes in the plan\n{report}")
        self._plan_file.write_text(report)
        return sample

    def apply(self, nyl: Path) -> Sample:
        return self._nyl(nyl, "reconcile", "--plan", str(self._plan_file)).once()

    def tofu(self, script: str) -> Sample:
        shutil.rmtree(self._baseline / ".terraform", ignore_errors=True)
        return Program(("sh", "-c", script), self._baseline, self._world.environ).once()

    def _nyl(self, nyl: Path, *arguments: str) -> Program:
        return Program((str(nyl), *arguments, "-e", "dev"), self._world.root, self._world.environ)


def _mirror() -> Path:
    """Install the provider on first use. `scripts/tools` omits it, because it has 1.3 GB."""
    prefix = TOOLS / "packages" / _PACKAGE.replace("=", "-")
    if not (prefix / "plugins").is_dir():
        channel = ("--override-channels", "-c", "conda-forge")
        subprocess.run(["micromamba", "create", "-qy", "-p", prefix, *channel, _PACKAGE], check=True)
    return prefix / "plugins"
