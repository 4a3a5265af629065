"""Measure the CPU of one edit's plan and apply, through nyl and with OpenTofu only."""

import shlex
import shutil
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

from scripts.benchmarks.measure import Program
from scripts.soaking.modules.account import Account
from scripts.soaking.modules.catalog import KMS, Change
from scripts.soaking.modules.project import PROVIDERS, Case, Project
from tests.scenarios.drivers.recipes.servers import moto
from tests.scenarios.team.changes import TOFU_SETTINGS
from tests.support import tools
from tests.support.servers.s3 import CREDENTIALS

_TIMED_TOFU = """\
#!/bin/bash
for word; do [[ $word = -* ]] || break; done
TIMEFORMAT="$word %U %S"
{{ time {tofu} "$@" 2>&3; }} 3>&2 2>>{log}
"""


@dataclass(frozen=True)
class Cost:
    """CPU seconds, including the provider's but not moto's."""

    total: float
    commands: dict[str, list[float]]
    """The calls of each OpenTofu command."""


def measure(directory: Path, checkouts: Path, release: Path | None) -> dict[str, Cost]:
    """Change a key's description with nyl, and change it back with OpenTofu."""
    with moto(directory) as url:
        account = Account(url)
        project = Project(directory, Case(checkouts, [KMS], release), account)
        project.write(Change.CREATE)
        project.world.commit()
        project.in_terminal("reconcile").once()

        _remove_shortcuts(project)
        _lock_provider(project)
        project.world.commit()
        original = project.world.clone("original") / KMS.root
        project.write(Change.EDIT)
        project.world.commit()
        log = _time_commands(project)

        plan_file = directory / "plan.json"
        sample, plan = project.in_terminal("plan", "--preview", "-o", "json", exits=(2,)).capture()
        plan_file.write_text(plan)
        costs = {"nyl plan": _take(log, sample.cpu)}
        sample = project.in_terminal("reconcile", "--plan", str(plan_file)).once()
        costs["nyl reconcile"] = _take(log, sample.cpu)
        assert account.read(KMS) == [KMS.edit.new]

        seconds = _tofu(project, original, "init", f"-backend-config=path={project.state_file(KMS.root)}")
        seconds += _tofu(project, original, "plan", "-out=plan")
        seconds += _tofu(project, original, "apply", "plan")
        costs["OpenTofu"] = _take(log, seconds)
        assert account.read(KMS) == [KMS.edit.old]
    return costs


def _remove_shortcuts(project: Project) -> None:
    """Use the provider's real package and Go's default settings, as a user does."""
    shutil.rmtree(project.mirror)
    for package in PROVIDERS.glob("hashicorp/aws/*/*"):
        link = project.mirror / package.relative_to(PROVIDERS)
        shutil.copytree(package, link, copy_function=lambda source, target: Path(target).symlink_to(source))
    for name in TOFU_SETTINGS:
        del project.world.environ[name]


def _lock_provider(project: Project) -> None:
    root = project.world.root / KMS.root
    _tofu(project, root, "init", "-backend=false")
    shutil.rmtree(root / ".terraform")


def _time_commands(project: Project) -> Path:
    """Put a `tofu` on PATH that logs the CPU of each call, and return its log."""
    world = project.world
    log = world.tmp / "tofu.log"
    script = world.tmp / "timed/tofu"
    world.write(str(script), _TIMED_TOFU.format(tofu=shlex.quote(str(tools.tofu())), log=shlex.quote(str(log))), 0o755)
    world.environ["PATH"] = f"{script.parent}:{world.environ['PATH']}"
    return log


def _tofu(project: Project, root: Path, *arguments: str) -> float:
    return Program(("tofu", *arguments), root, project.world.environ | CREDENTIALS).once().cpu


def _take(log: Path, total: float) -> Cost:
    """Read and delete the log."""
    commands = defaultdict(list)
    for line in log.read_text().splitlines():
        command, user, system = line.split()
        commands[command].append(float(user) + float(system))
    log.unlink()
    return Cost(total, dict(commands))
