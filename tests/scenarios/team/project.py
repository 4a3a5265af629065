"""The team's repository, and the directory that represents its cloud."""

import json
import os
import re
import shlex
import shutil
import tempfile
from dataclasses import replace
from pathlib import Path

from tests.scenarios.team import changes
from tests.scenarios.team.records import DRIFTED, ENVIRONMENTS, PATCH, Commit, Snapshot
from tests.support import tools
from tests.support.environment import GIT_CONFIGURATION, UNCOMPRESSED
from tests.support.process.processes import checked
from tests.support.process.warm import release_forks, warm_forks
from tests.support.worlds.declarations import resource, shell
from tests.support.worlds.sops import encrypt
from tests.support.worlds.world import World

PROMOTION_PATH = "release"

_APP = """\
cp app/version "$1/$2/app"
cp app/patch "$1/$2/patch"
echo "$TOKEN" > "$1/$2/token"
[ "$2" != prod ] || ! grep -q failing app/version
"""
_ROLES = """\
data "terraform_remote_state" "store" {
  backend = "local"
  config  = { path = "${var.cloud}/store.tfstate" }
}
resource "local_file" "role" {
  filename = "${data.terraform_remote_state.store.outputs.database}/role"
  content  = "granted"
}
resource "terraform_data" "port" { input = data.terraform_remote_state.store.outputs.port }
"""


class Project:
    """A project that is deployed to both environments. `release` is an installed nyl to use instead of this one.

    The project contains its own path. It is therefore built once in each directory, and later restored from a copy.
    """

    def __init__(self, directory: Path, *, is_promoted: bool, release: Path | None = None) -> None:
        self.is_promoted = is_promoted
        self.release = release
        self.following = ("dev",) if is_promoted else ENVIRONMENTS
        """The environments that a merge deploys."""
        self.commits: list[Commit] = []
        self.hotfixes: list[Commit] = []

        original = directory / ("promoted" if is_promoted else "reviewed")
        shutil.rmtree(directory / "world", ignore_errors=True)
        if original.exists():
            shutil.copytree(original, directory / "world", symlinks=True)
        self.world = World(directory / "world")
        self._cloud = self.world.tmp / "cloud"
        _configure_machine(self.world)
        if not original.exists():
            self._declare()
            self._deploy()
            shutil.copytree(self.world.tmp, original, symlinks=True)
        self.commits.append(self.read_commit(self.world.git("rev-parse", "main"), "Declare"))

    @property
    def tip(self) -> Commit:
        return self.commits[-1]

    def find(self, revision: str) -> Commit | None:
        return next((commit for commit in self.commits + self.hotfixes if commit.sha.startswith(revision)), None)

    def read_commit(self, sha: str, subject: str) -> Commit:
        """Read a commit whose first parent is the tip of `main`."""
        text = self.world.git("grep", "-h", "", sha, "--", *changes.RESOURCE_FILES)
        token = self.world.git("show", f"{sha}:{changes.TOKEN_COPY}")
        trees = self.world.git("ls-tree", sha, *changes.UNIT_DIRECTORIES)
        return Commit(sha, subject, changes.declared(text), self.tip if self.commits else None, token, trees)

    def commit(self, parent: str, change: str, number: int, subject: str) -> str:
        """Commit a change on no branch.

        `revert` undoes the last commit that changed a resource, and `backport` copies the newest hotfix.
        """
        git = self.world.git
        git("checkout", "--force", "--detach", parent)
        if change in changes.CHANGES:
            changes.CHANGES[change](self.world, number)
        elif change == "backport":
            git("checkout", self.hotfixes[-1].sha if self.hotfixes else parent, "--", "app/patch")
        elif last := git("rev-list", "-1", "--min-parents=1", "HEAD", "--", *changes.RESOURCE_FILES):
            git("revert", "--no-commit", last)
        return self.world.commit(subject, push=False)

    def merge(self, head: str, message: str, *, squash: bool) -> str | None:
        """Create a merge commit without moving `main`. Return None if there is a conflict."""
        tree = self.world.git("merge-tree", "--write-tree", self.tip.sha, head, check=False)
        if "CONFLICT" in tree:
            return None
        second_parent = () if squash else ("-p", head)
        return self.world.git("commit-tree", tree, "-p", self.tip.sha, *second_parent, "-m", message)

    def push(self, sha: str, subject: str) -> None:
        self.world.git("push", "origin", f"{sha}:refs/heads/main")
        self.commits.append(self.read_commit(sha, subject))

    def push_hotfix(self, parent: Commit, number: int) -> Commit:
        self.world.git("checkout", "--force", "--detach", parent.sha)
        changes.patch(self.world, number)
        subject = f"Hotfix {number}"
        sha = self.world.commit(subject, branch=f"hotfix/{number}")
        self.hotfixes.append(replace(self.read_commit(sha, subject), parent=parent, is_hotfix=True))
        return self.hotfixes[-1]

    def snapshot(self, environment: str) -> Snapshot:
        cloud = self._cloud / environment
        files = (cloud / "app", cloud / PATCH, cloud / "database/role")
        values = {file.name: file.read_text().strip() for file in files if file.exists()}
        ids = {}
        blocks = [block for state in cloud.glob("*.tfstate") for block in json.loads(state.read_text())["resources"]]
        for block in blocks:
            for instance in block["instances"]:
                attributes = instance["attributes"]
                if block["type"] == "random_id":
                    values[block["name"]] = attributes["keepers"]["value"]
                    ids[block["name"]] = attributes["id"]
                elif block["type"] == "terraform_data":
                    values[block["name"]] = (attributes["triggers_replace"] or attributes["input"])["value"]
        return Snapshot(values, ids, (cloud / "token").read_text().strip())

    def change_manually(self, environment: str) -> None:
        state = self._cloud / environment / "store.tfstate"
        state.write_text(re.sub(r'"label\d+"', f'"{DRIFTED}"', state.read_text()))

    def _declare(self) -> None:
        branches = ["main", "hotfix/*"]
        world = self.world.environment("dev").environment("prod", protectedRefs=branches)
        if self.is_promoted:
            world.environment("prod", protectedRefs=branches, source={"fromPromotion": {"path": PROMOTION_PATH}})
            spec = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
            world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", PROMOTION_PATH, spec))

        world.write("nyl.toml", f'[secrets]\nprovider = "sops"\nfile = "{changes.SECRETS_FILE}"\nredeploy = true\n')
        encrypt(world, changes.SECRETS_FILE, "token: unset\n")

        changes.declare_root(world, "store")
        world.write("store/outputs.tf", 'output "database" { value = "${var.cloud}/database" }\n')
        for name in ("volume_a", "volume_b", "volume_c"):
            changes.write_volume(world, "store", name, "type0")
        for change in ("label", "zone", "rebuild", "port", "migrate", "release", "retire", "rotate"):
            changes.CHANGES[change](world, 0)
        changes.patch(world, 0)

        changes.declare_root(world, "roles", dependsOn=["store"])
        world.write("roles/roles.tf", _ROLES)
        arguments = [str(self._cloud), changes.ENVIRONMENT]
        files = ["app/*", "scripts/*"]
        env = {"secrets": {"TOKEN": "token"}}
        world.unit("app", script=_APP, arguments=arguments, files=files, env=env, idempotent=True, dependsOn=["store"])

    def _deploy(self) -> None:
        self._nyl("init", "--github", "--action", "acme/nyl@" + "a" * 40)
        self.world.git("config", "uploadpack.allowAnySHA1InWant", "true", cwd=self.world.origin)
        self.world.commit("Declare")
        for environment in ENVIRONMENTS:
            (self._cloud / environment).mkdir(parents=True)
            self._nyl("state", "init", "-e", environment)
            if environment not in self.following:
                self._nyl("promote", PROMOTION_PATH)
            self._nyl("reconcile", "-e", environment)

    def _nyl(self, *arguments: str) -> None:
        forks = release_forks(self.release) if self.release else warm_forks()
        checked(forks.wait(forks.start(arguments, cwd=self.world.root, environ=self.world.environ)), [0])


def _configure_machine(world: World) -> None:
    world.environ["PATH"] = os.pathsep.join([str(tools.tofu().parent), str(tools.tool("sops").parent), os.defpath])
    world.environ["SOPS_AGE_KEY_FILE"] = str(world.tmp / "age.key")
    world.environ["TMPDIR"] = tempfile.gettempdir()
    world.environ["no_proxy"] = "127.0.0.1"  # Each API request would search all variables for a proxy.
    Path(world.environ["GIT_CONFIG_GLOBAL"]).write_text(GIT_CONFIGURATION + UNCOMPRESSED)
    world.environ |= changes.TOFU_SETTINGS

    # Every command hashes its providers' packages, so these contain only a script that starts the real program.
    mirror = world.tmp / "providers"
    for program in tools.providers().glob("*/hashicorp/*/*/*/terraform-provider-*"):
        script = mirror / program.relative_to(tools.providers())
        script.parent.mkdir(parents=True, exist_ok=True)
        script.write_text(shell(f"exec {shlex.quote(str(program))}\n"))
        script.chmod(0o755)
    configuration = f'provider_installation {{\n  filesystem_mirror {{\n    path = "{mirror}"\n  }}\n}}\n'
    Path(world.environ["HOME"], ".terraformrc").write_text(configuration)
