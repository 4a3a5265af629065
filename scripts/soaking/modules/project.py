"""A repository with copies of the modules, and the commits that call, edit and remove them."""

import shlex
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from scripts.benchmarks.measure import Program
from scripts.soaking.modules.account import ENVIRONMENT, Account
from scripts.soaking.modules.catalog import Change, Module
from tests.scenarios.team.changes import TOFU_SETTINGS
from tests.scenarios.team.project import DeployedProject
from tests.scenarios.team.records import Commit
from tests.support.actions.events import Event
from tests.support.actions.runner import ActionsRunner
from tests.support.environment import TOOLS, nyl_executable
from tests.support.servers.github_server import GitHubServer
from tests.support.servers.s3 import CREDENTIALS
from tests.support.worlds.declarations import resource, shell

PROVIDERS = TOOLS / "modules/plugins/registry.terraform.io"
_SETUP = "./.github/actions/nyl-setup"
_UNUSED = shutil.ignore_patterns(".*", "*.md", "docs", "examples", "tests", "wrappers")


@dataclass(frozen=True)
class Case:
    checkouts: Path
    """Contains each module's repository."""
    modules: Sequence[Module]
    release: Path | None = None
    has_reviewer: bool = False

    @property
    def name(self) -> str:
        return "reviewed" if self.has_reviewer else "unattended"


class Project(DeployedProject):
    """The roots of the first commit are empty."""

    def __init__(self, directory: Path, case: Case, account: Account) -> None:
        self.reviewed = (ENVIRONMENT,) if case.has_reviewer else ()
        self._case = case
        self._account = account
        super().__init__(directory, case.name, case.release)
        self.world.environ |= account.settings
        mirror = self.world.tmp / "providers/registry.opentofu.org"
        # As for the other providers, a script saves each command from hashing the program.
        for program in PROVIDERS.glob("*/*/*/*/terraform-provider-*"):
            script = mirror / program.relative_to(PROVIDERS)
            self.world.write(str(script), shell(f"exec {shlex.quote(str(program))}\n"), 0o755)

    def read_commit(self, sha: str, subject: str) -> Commit:
        return Commit(sha, subject, {}, self.tip if self.commits else None)

    def commit(self, parent: str, change: str, number: int, subject: str) -> str:
        self.world.git("checkout", "--force", "--detach", parent)
        self.write(Change(change))
        return self.world.commit(subject, push=False)

    def write(self, change: Change) -> None:
        if change is Change.README:
            self.world.write("README.md", "# Shop\n")
        for module in self._case.modules:
            if change is Change.CREATE:
                self.world.write(module.path, module.read_call())
            elif change is Change.EDIT:
                file = self.world.root / (module.source or module.path)
                file.write_text(file.read_text().replace(*module.edit))
            elif change is Change.REMOVE:
                self.world.remove(module.path)

    def runner(self, event: Event, api: GitHubServer, attempt: int = 1) -> ActionsRunner:
        runner = super().runner(event, api, attempt)
        del runner.stand_ins[_SETUP]
        runner.actions[_SETUP] = runner.workspace / _SETUP
        runner.stand_ins["aws-actions/configure-aws-credentials"] = self._account.log_in
        return runner

    def in_terminal(self, *arguments: str) -> Program:
        """Return a nyl command that an administrator runs on `main`."""
        self.world.git("checkout", "--force", "-Bmain", "origin/main")
        release = self._case.release
        program = release / ".venv/bin/nyl" if release else nyl_executable()
        command = (str(program), *arguments, "-e", ENVIRONMENT)
        return Program(command, self.world.root, self.world.environ | CREDENTIALS)

    def _declare(self) -> None:
        self.world.environment(ENVIRONMENT)
        self.world.write(f"{_SETUP}/action.yml", Path(__file__).with_name("setup.yml").read_text())
        for module in self._case.modules:
            self._copy(module)
            self._declare_root(module.root)
            if module.source:
                self.world.write(module.source, module.edit.old)

    def _copy(self, module: Module) -> None:
        copy = self.world.root / "modules" / module.repository
        shutil.copytree(self._case.checkouts / module.repository, copy, ignore=_UNUSED)
        overrides = Path(__file__).with_name("overrides") / module.name
        if overrides.exists():
            shutil.copytree(overrides, copy, dirs_exist_ok=True)

    def _declare_root(self, root: str) -> None:
        spec = {
            "source": {"path": root},
            "backend": {"path": str(self.cloud / f"{root}.tfstate")},
            "env": {"optional": ["AWS_*", "HTTP_PROXY", *TOFU_SETTINGS]},
        }
        self.world.write(f"units/{root}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", root, spec))
        self.world.write(f"{root}/main.tf", 'terraform {\n  backend "local" {}\n}\n')

    def _deploy(self) -> None:
        self.cloud.mkdir()
        self.push_with_workflows()
        self.nyl("state", "init", "-e", ENVIRONMENT)
        self.nyl("reconcile", "-e", ENVIRONMENT)
