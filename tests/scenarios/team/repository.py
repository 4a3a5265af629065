"""A repository on the simulated GitHub, and the machines that run its jobs."""

import os
import shlex
import shutil
import tempfile
from pathlib import Path

import yaml

from tests.scenarios.team.changes import TOFU_SETTINGS
from tests.support import tools
from tests.support.actions.events import Event
from tests.support.actions.runner import ACTION, ActionsRunner
from tests.support.actions.workflows import artifact_actions
from tests.support.environment import GIT_CONFIGURATION, UNCOMPRESSED
from tests.support.process.processes import checked
from tests.support.process.warm import release_forks, warm_forks
from tests.support.servers.github_server import GitHubServer
from tests.support.worlds.declarations import shell
from tests.support.worlds.repositories import new_repository
from tests.support.worlds.world import World


class Repository:
    """Starts from the copy that `save` made under this name, if any. `release` is an installed nyl to use.

    A project contains its own path, so each directory needs its own copy.
    """

    def __init__(self, directory: Path, name: str, release: Path | None) -> None:
        self._release = release
        self._saved = directory / name
        self.is_new = not self._saved.exists()
        shutil.rmtree(directory / "world", ignore_errors=True)
        if not self.is_new:
            shutil.copytree(self._saved, directory / "world", symlinks=True)
        self.world = World(directory / "world")
        self.cloud = self.world.tmp / "cloud"
        """Contains a directory with each environment's resources."""
        _configure_machine(self.world)

    def save(self) -> None:
        shutil.copytree(self.world.tmp, self._saved, symlinks=True)

    def nyl(self, *arguments: str) -> None:
        forks = release_forks(self._release) if self._release else warm_forks()
        checked(forks.wait(forks.start(arguments, cwd=self.world.root, environ=self.world.environ)), [0])

    def push_with_workflows(self) -> None:
        """Generate the workflows, and push the first commit."""
        self.nyl("init", "--github", "--action", "acme/nyl@" + "a" * 40)
        self.world.git("config", "uploadpack.allowAnySHA1InWant", "true", cwd=self.world.origin)
        self.world.commit("Declare")

    def has_operation(self, name: str) -> bool:
        """Return whether the form of `nyl-operate` offers an operation, which an earlier release may lack."""
        workflow = yaml.load((self.world.root / ".github/workflows/nyl-operate.yml").read_text(), yaml.BaseLoader)
        return name in workflow["on"]["workflow_dispatch"]["inputs"]["operation"]["options"]

    def merge(self, base: str, head: str, message: str, *, squash: bool) -> str | None:
        """Create a merge commit without moving `main`. Return None if there is a conflict."""
        tree = self.world.git("merge-tree", "--write-tree", base, head, check=False)
        if "CONFLICT" in tree:
            return None
        second_parent = () if squash else ("-p", head)
        return self.world.git("commit-tree", tree, "-p", base, *second_parent, "-m", message)

    def runner(self, event: Event, api: GitHubServer, attempt: int = 1) -> ActionsRunner:
        """Return a new machine with a shallow checkout, as actions/checkout makes it."""
        world = self.world
        machine = Path(tempfile.mkdtemp(dir=world.tmp))
        checkout = machine / "shop"
        new_repository(checkout, origin=world.origin.as_uri())
        tracking = event.ref.replace("heads", "origin").replace("refs", "refs/remotes")
        world.git("fetch", "--depth=1", "origin", f"{event.sha}:{tracking}", cwd=checkout)
        world.git("checkout", "--detach" if event.name == "pull_request" else "-Bmain", event.sha, cwd=checkout)
        return ActionsRunner(
            machine,
            checkout,
            world.environ,
            event,
            actions={"acme/nyl": self._release or ACTION},
            stand_ins=artifact_actions(world.tmp / f"artifacts-{event.run_id}"),
            variables={"GITHUB_API_URL": api.address, "GITHUB_RUN_ATTEMPT": str(attempt)},
            is_warm=True,
            release=self._release,
        )


def _configure_machine(world: World) -> None:
    world.environ["PATH"] = os.pathsep.join([str(tools.tofu().parent), str(tools.tool("sops").parent), os.defpath])
    world.environ["SOPS_AGE_KEY_FILE"] = str(world.tmp / "age.key")
    world.environ["TMPDIR"] = tempfile.gettempdir()
    world.environ["no_proxy"] = "127.0.0.1"  # Each API request would search all variables for a proxy.
    Path(world.environ["GIT_CONFIG_GLOBAL"]).write_text(GIT_CONFIGURATION + UNCOMPRESSED)
    world.environ |= TOFU_SETTINGS

    # Every command hashes its providers' packages, so these contain only a script that starts the real program.
    mirror = world.tmp / "providers"
    for program in tools.providers().glob("*/hashicorp/*/*/*/terraform-provider-*"):
        script = mirror / program.relative_to(tools.providers())
        script.parent.mkdir(parents=True, exist_ok=True)
        script.write_text(shell(f"exec {shlex.quote(str(program))}\n"))
        script.chmod(0o755)
    configuration = f'provider_installation {{\n  filesystem_mirror {{\n    path = "{mirror}"\n  }}\n}}\n'
    Path(world.environ["HOME"], ".terraformrc").write_text(configuration)
