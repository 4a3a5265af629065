"""A world's project and other private repositories on one Git server, with tokens as on GitHub."""

import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.actions.events import REPOSITORY, Event
from tests.support.actions.runner import ActionsRunner
from tests.support.actions.steps import Inputs, StandIn
from tests.support.environment import QUIET_GIT, UNCOMPRESSED, clean_environment
from tests.support.servers.github_server import TOKEN, GitHubServer, serve_github
from tests.support.servers.http_git import HttpGit, basic, serve
from tests.support.worlds.repositories import new_bare_repository
from tests.support.worlds.world import World

READ_TOKEN = "reads-other-repositories"
WRITE_TOKEN = "writes-other-repositories"


@dataclass(frozen=True)
class GitHost:
    """The project accepts only the job's TOKEN, and the other repositories only READ_TOKEN and WRITE_TOKEN."""

    world: World
    server: HttpGit
    github: GitHubServer
    grants: dict[str, dict[str, str]]

    def add(self, name: str, files: Mapping[str, str] | None = None) -> str:
        """Create a private repository such as `acme/modules` and return its URL. `main` and `v1` contain `files`."""
        bare = self.server.root / f"{name}.git"
        new_bare_repository(bare)
        self.grants[name] = {READ_TOKEN: "read", WRITE_TOKEN: "write"}
        if files:
            other = World(self.world.tmp / name, remote=False).remove("nyl.toml")
            for path, text in files.items():
                other.write(path, text)
            other.commit()
            other.git("push", "-q", bare, "HEAD:refs/heads/main", "HEAD:refs/tags/v1")
        return self.server.url(f"{name}.git")

    def tokens(self, name: str) -> set[str]:
        """Return the tokens that were sent for a repository."""
        return {token for repository, token in self.server.seen if repository == name}

    def checkout(self, token: str | None = TOKEN) -> Path:
        """Clone the project as actions/checkout does, with the token in a file that the clone includes."""
        clone = self.world.clone(tempfile.mkdtemp(prefix="checkout-", dir=self.world.tmp))
        self.world.git("remote", "set-url", "origin", self.server.url(REPOSITORY), cwd=clone)
        if token:
            self._persist(clone, token)
        return clone

    def runner(
        self,
        event: Event,
        *,
        machine: Mapping[str, str] | None = None,
        stand_ins: Mapping[str, StandIn] | None = None,
        attempt: int = 1,
        **options: Any,
    ) -> ActionsRunner:
        """Return a runner for one job, with a new clone and home. Run the job with `token=TOKEN`."""
        clone = self.checkout(None)

        def checkout(inputs: Inputs) -> dict[str, str]:
            if inputs.get("persist-credentials") != "false":
                self._persist(clone, inputs.get("token", TOKEN))
            return {}

        return ActionsRunner(
            self.world.tmp,
            clone,
            clean_environment(clone.with_suffix(".home"), QUIET_GIT.read_text() + UNCOMPRESSED) | dict(machine or {}),
            event,
            variables={
                "GITHUB_SERVER_URL": self.server.address,
                "GITHUB_API_URL": self.github.address,
                "GITHUB_RUN_ATTEMPT": str(attempt),
            },
            stand_ins={"actions/checkout": checkout, **(stand_ins or {})},
            **options,
        )

    def _persist(self, clone: Path, token: str) -> None:
        file, header = clone.with_suffix(".config"), basic("x-access-token", token).replace("Basic", "basic")
        self.world.git("config", "-f", file, f"http.{self.server.address}/.extraheader", f"AUTHORIZATION: {header}")
        self.world.git("config", f"includeIf.gitdir:{clone}/.git.path", file, cwd=clone)


@contextmanager
def serve_git_host(world: World) -> Iterator[GitHost]:
    """Serve the world's remote as the private repository of the workflow's events, next to GitHub's API."""
    project = world.tmp / "git-host" / f"{REPOSITORY}.git"
    project.parent.mkdir(parents=True)
    project.symlink_to(world.origin)
    with serve(world.tmp / "git-host", world.environ) as server, serve_github() as github:
        server.grants = {REPOSITORY: {TOKEN: "write"}}
        yield GitHost(world, server, github, server.grants)
