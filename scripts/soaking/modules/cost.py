"""Measure the CPU of one edit's plan and apply, through nyl and with OpenTofu only."""

import shlex
import shutil
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path

from scripts.benchmarks.measure import Program
from scripts.soaking.modules.account import Account
from scripts.soaking.modules.catalog import KMS, Change
from scripts.soaking.modules.project import PROVIDERS, Case, Project
from scripts.soaking.modules.sampling import CommandSampler
from tests.scenarios.drivers.recipes.servers import moto
from tests.scenarios.team.changes import TOFU_SETTINGS
from tests.support.servers.s3 import CREDENTIALS

_SAMPLING_SECONDS = 0.05


@dataclass(frozen=True)
class Cost:
    """CPU seconds, including the provider's but not moto's."""

    total: float
    commands: dict[str, float]
    """The share of each OpenTofu command."""
    output: str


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

        plan = _run(project.in_terminal("plan", "--preview", "-o", "json"))
        plan_file = directory / "plan.json"
        plan_file.write_text(plan.output)
        reconcile = _run(project.in_terminal("reconcile", "--plan", str(plan_file)))
        assert account.read(KMS) == [KMS.edit.new]

        backend = shlex.quote(f"-backend-config=path={project.state_file(KMS.root)}")
        baseline = _run(_shell(project, original, f"tofu init {backend} && tofu plan -out=plan && tofu apply plan"))
        assert account.read(KMS) == [KMS.edit.old]
    return {"nyl plan": plan, "nyl reconcile": reconcile, "OpenTofu": baseline}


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
    _shell(project, root, "tofu init -backend=false").once()
    shutil.rmtree(root / ".terraform")


def _shell(project: Project, root: Path, script: str) -> Program:
    return Program(("sh", "-c", script), root, project.world.environ | CREDENTIALS)


def _run(program: Program) -> Cost:
    sampler = CommandSampler()
    with ThreadPoolExecutor() as pool:
        running = pool.submit(program.capture)
        while wait([running], _SAMPLING_SECONDS).not_done:
            sampler.sample()
    sample, output = running.result()
    return Cost(sample.cpu, sampler.totals, output)
