"""Build and deploy a project of the table, and commit its changes."""

import atexit
import json
import os
import shutil
import subprocess
from contextlib import ExitStack
from functools import cache
from pathlib import Path

from tests.scenarios.routine.cases import Change, Files, tables
from tests.scenarios.team.changes import ENVIRONMENT, SECRETS_FILE, TOFU_SETTINGS
from tests.scenarios.team.records import ENVIRONMENTS
from tests.scenarios.team.repository import Repository
from tests.support import tools
from tests.support.servers.chart_server import ChartServer, chart_server
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.worlds.repositories import kept
from tests.support.worlds.sops import encrypt, set_secret, use_sops
from tests.support.worlds.world import World

_PROVIDER_VERSIONS = ("1.0.0", "1.1.0", "2.0.0")


class Project(Repository):
    """A project that is deployed to `dev` and `prod`, neither of which has a required reviewer."""

    def __init__(self, directory: Path, name: str, release: Path | None) -> None:
        super().__init__(directory, name, release)
        self._table = tables()[name]
        programs = dict.fromkeys(str(tools.tool(program).parent) for program in ("terragrunt", "helm", "kustomize"))
        self.world.environ["PATH"] = os.pathsep.join([*programs, self.world.environ["PATH"]])
        self.world.environ |= _charts().environ | buildah_environment()
        self._placeholders = {
            "$ENVIRONMENT": ENVIRONMENT,
            "$CLOUD": str(self.cloud),
            "$BASES": (self.world.tmp / "bases/work").as_uri(),
            "$CHARTS": _charts().url,
            "$REGISTRY": image_registry().address,
            "$TOOL_VARIABLES": json.dumps([*TOFU_SETTINGS, *_charts().environ, *buildah_environment()]),
        }
        if self.is_new:
            self._declare()
            self._deploy()
            self.save()

    @property
    def tip(self) -> str:
        return self.world.refs()["refs/heads/main"]

    def commit(self, change: Change) -> str:
        """Commit a change on top of `main`, on no branch."""
        self.world.git("checkout", "--force", "--detach", self.tip)
        self._write(self.world, change.write)
        for pattern, old, new in change.edit:
            files = [file for file in self.world.root.glob(pattern) if old in file.read_text()]
            assert files, f"{change.name}: {pattern} does not contain {old!r}"
            for file in files:
                file.write_text(file.read_text().replace(old, new))
        for path in change.remove:
            self.world.remove(path)
        for key, value in change.secrets.items():
            set_secret(self.world, SECRETS_FILE, key, value)
        return self.world.commit(change.name, push=False)

    def _declare(self) -> None:
        self._write(self.world, self._table.files)
        for environment in ENVIRONMENTS:
            self.world.environment(environment)
        if self._table.secrets:
            use_sops(self.world, SECRETS_FILE)
            encrypt(self.world, SECRETS_FILE, json.dumps(self._table.secrets))
        for tag, files in self._table.bases.items():
            bases = World(self.world.tmp / "bases", remote=False)
            self._write(bases, files)
            bases.git("tag", tag, bases.commit())
        self._lock_providers()

    def _lock_providers(self) -> None:
        """Offer each provider under several versions, and fill in the empty lock files of Terragrunt's units."""
        mirror = self.world.tmp / "providers"
        for provider in mirror.glob("*/hashicorp/*"):
            package = max(provider.iterdir())
            for version in _PROVIDER_VERSIONS:
                shutil.copytree(package, package.with_name(version))
        for lock in self.world.root.glob("live/*/*/.terraform.lock.hcl"):
            module = self.world.root / "modules" / lock.parent.name
            command = [tools.tofu(), "providers", "lock", f"-fs-mirror={mirror}"]
            subprocess.run(command, cwd=module, env=self.world.environ, check=True, capture_output=True)
            (module / lock.name).replace(lock)

    def _deploy(self) -> None:
        self.push_with_workflows()
        for environment in ENVIRONMENTS:
            (self.cloud / environment).mkdir(parents=True)
            self.nyl("state", "init", "-e", environment)
            self.nyl("reconcile", "-e", environment)

    def _write(self, world: World, files: Files) -> None:
        """Write files, with a copy for each environment if the path contains `$EACH`."""
        for path, text in files.items():
            for placeholder, value in self._placeholders.items():
                text = text.replace(placeholder, value)
            for environment in ENVIRONMENTS:
                world.write(path.replace("$EACH", environment), text.replace("$EACH", environment))


@cache
def _charts() -> ChartServer:
    """Serve the tables' charts until the process exits, because the saved projects contain the server's port."""
    directory = kept("routine-charts")
    directory.mkdir()
    stack = ExitStack()
    atexit.register(stack.close)
    server = stack.enter_context(chart_server(directory))
    for table in tables().values():
        for name, versions in table.charts.items():
            for version, template in versions.items():
                server.add_chart(name, version, {"values.yaml": "{}\n", "templates/all.yaml": template})
    return server
