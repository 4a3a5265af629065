"""The team's repository, and the directory that represents its cloud."""

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from tests.scenarios.team import changes
from tests.scenarios.team.records import DRIFTED, ENVIRONMENTS, PATCH, Commit, Snapshot
from tests.scenarios.team.repository import Repository
from tests.support.worlds.declarations import resource
from tests.support.worlds.sops import encrypt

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


class DeployedProject(Repository, ABC):
    """A project whose first commit is deployed everywhere."""

    reviewed: tuple[str, ...]
    """The environments that have a required reviewer."""

    def __init__(self, directory: Path, name: str, release: Path | None) -> None:
        super().__init__(directory, name, release)
        self.commits: list[Commit] = []
        self.hotfixes: list[Commit] = []

        if self.is_new:
            self._declare()
            self._deploy()
            self.save()
        self.commits.append(self.read_commit(self.world.git("rev-parse", "main"), "Declare"))

    @property
    def tip(self) -> Commit:
        return self.commits[-1]

    def find(self, revision: str) -> Commit | None:
        return next((commit for commit in self.commits + self.hotfixes if commit.sha.startswith(revision)), None)

    def push(self, sha: str, subject: str) -> None:
        self.world.git("push", "origin", f"{sha}:refs/heads/main")
        self.commits.append(self.read_commit(sha, subject))

    @abstractmethod
    def read_commit(self, sha: str, subject: str) -> Commit:
        """Read a commit whose first parent is the tip of `main`."""

    @abstractmethod
    def commit(self, parent: str, change: str, number: int, subject: str) -> str:
        """Commit a change on no branch."""

    @abstractmethod
    def _declare(self) -> None:
        """Write the files of the first commit."""

    @abstractmethod
    def _deploy(self) -> None:
        """Push and deploy the first commit."""


class Project(DeployedProject):
    """A project that is deployed to both environments."""

    def __init__(self, directory: Path, *, is_promoted: bool, release: Path | None = None) -> None:
        self.is_promoted = is_promoted
        self.following = ("dev",) if is_promoted else ENVIRONMENTS
        """The environments that a merge deploys."""
        self.reviewed = () if is_promoted else ("prod",)
        super().__init__(directory, "promoted" if is_promoted else "reviewed", release)

    def read_commit(self, sha: str, subject: str) -> Commit:
        text = self.world.git("grep", "-h", "", sha, "--", *changes.RESOURCE_FILES)
        token = self.world.git("show", f"{sha}:{changes.TOKEN_COPY}")
        trees = self.world.git("ls-tree", sha, *changes.UNIT_DIRECTORIES)
        return Commit(sha, subject, changes.declared(text), self.tip if self.commits else None, token, trees)

    def commit(self, parent: str, change: str, number: int, subject: str) -> str:
        """`revert` undoes the last commit that changed a resource, and `backport` copies the newest hotfix."""
        git = self.world.git
        git("checkout", "--force", "--detach", parent)
        if change in changes.CHANGES:
            changes.CHANGES[change](self.world, number)
        elif change == "backport":
            git("checkout", self.hotfixes[-1].sha if self.hotfixes else parent, "--", "app/patch")
        elif last := git("rev-list", "-1", "--min-parents=1", "HEAD", "--", *changes.RESOURCE_FILES):
            git("revert", "--no-commit", last)
        return self.world.commit(subject, push=False)

    def push_hotfix(self, parent: Commit, number: int) -> Commit:
        self.world.git("checkout", "--force", "--detach", parent.sha)
        changes.patch(self.world, number)
        subject = f"Hotfix {number}"
        sha = self.world.commit(subject, branch=f"hotfix/{number}")
        self.hotfixes.append(replace(self.read_commit(sha, subject), parent=parent, is_hotfix=True))
        return self.hotfixes[-1]

    def snapshot(self, environment: str) -> Snapshot:
        cloud = self.cloud / environment
        files = (cloud / "app", cloud / PATCH, cloud / "database/role")
        return replace(read_resources(cloud, files), token=(cloud / "token").read_text().strip())

    def has_failed_test(self, environment: str) -> bool:
        result = self.cloud / environment / "smoke"
        return result.exists() and result.read_text() == "fail\n"

    def change_manually(self, environment: str) -> None:
        state = self.cloud / environment / "store.tfstate"
        state.write_text(re.sub(r'"label\d+"', f'"{DRIFTED}"', state.read_text()))

    def _declare(self) -> None:
        branches = ["main", "hotfix/*"]
        world = self.world.environment("dev").environment("prod", protectedRefs=branches)
        if self.is_promoted:
            world.environment("prod", protectedRefs=branches, source={"fromPromotion": {"path": PROMOTION_PATH}})
            spec = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
            world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", PROMOTION_PATH, spec))

        world.write("nyl.toml", f'[secrets]\nprovider = "sops"\nfile = "{changes.SECRETS_FILE}"\n')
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
        arguments = [str(self.cloud), changes.ENVIRONMENT]
        files = ["app/*", "scripts/*"]
        env = {"secrets": {"TOKEN": "token"}}
        world.unit("app", script=_APP, arguments=arguments, files=files, env=env, idempotent=True, dependsOn=["store"])

    def _deploy(self) -> None:
        self.push_with_workflows()
        for environment in ENVIRONMENTS:
            (self.cloud / environment).mkdir(parents=True)
            self.nyl("state", "init", "-e", environment)
            if environment not in self.following:
                self.nyl("promote", PROMOTION_PATH)
            self.nyl("reconcile", "-e", environment)


def read_resources(cloud: Path, files: Iterable[Path]) -> Snapshot:
    """Read OpenTofu's states in an environment's directory, and the files that its scripts write."""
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
    return Snapshot(values, ids)
