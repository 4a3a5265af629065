"""Depth-1 clones of a world's remote over HTTP, as CI jobs create them."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.servers.http_git import HttpGit, serve
from tests.support.worlds.world import World


@contextmanager
def serve_origin(world: World) -> Iterator[HttpGit]:
    """Serve the world's remote over HTTP and point its project at that URL."""
    with serve(world.tmp, world.environ) as server:
        world.git("remote", "set-url", "origin", server.url("origin.git"))
        yield server


def shallow_clone(world: World, server: HttpGit, branch: str = "main") -> Path:
    """Run `git clone --depth=1` and reset the server's counts."""
    clone = Path(tempfile.mkdtemp(dir=world.tmp))
    world.git("clone", "-q", "--depth=1", f"--branch={branch}", server.url("origin.git"), clone)
    server.reset()
    return clone


def actions_checkout(world: World, server: HttpGit, branch: str = "main") -> Path:
    """Fetch one commit like actions/checkout, which creates no `origin/HEAD`, and reset the server's counts."""
    clone = Path(tempfile.mkdtemp(dir=world.tmp))
    commit, tracking = world.git("rev-parse", branch, cwd=world.origin), f"refs/remotes/origin/{branch}"
    world.git("init", "-q", cwd=clone)
    world.git("remote", "add", "origin", server.url("origin.git"), cwd=clone)
    world.git("fetch", "-q", "--no-tags", "--depth=1", "origin", f"+{commit}:{tracking}", cwd=clone)
    world.git("checkout", "-q", "--force", "-B", branch, tracking, cwd=clone)
    server.reset()
    return clone
