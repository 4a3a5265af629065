"""Make a world's commands run in a pull request's job, on the merge commit that GitHub creates for it."""

import json
from typing import Any

from tests.github.events import pull_request, variables
from tests.support.worlds.world import World


def run_of(world: World, event: str, payload: Any, **more: str) -> World:
    """Makes the calls of a world steps of a run of GitHub Actions."""
    file = world.tmp / "event.json"
    file.write_text(json.dumps(payload))
    world.environ |= variables(event, GITHUB_EVENT_PATH=str(file), **more)
    return world


def trial_merge(world: World) -> tuple[str, str]:
    """Checks out, at depth 1, what GitHub makes to try a pull request; gives head and merge."""
    base = world.git("rev-parse", "HEAD")
    world.git("switch", "-q", "-c", "topic")
    head = world.commit("Change", branch="topic")
    tree = world.git("rev-parse", "HEAD^{tree}")
    merge = world.git("commit-tree", tree, "-p", base, "-p", head, "-m", f"Merge {head} into {base}")
    world.git("push", "-q", "origin", f"{merge}:refs/pull/7/merge")
    shallow = world.tmp / "shallow"
    world.git("clone", "-q", "--depth=1", f"file://{world.origin}", str(shallow), cwd=world.tmp)
    world.git("fetch", "-q", "--depth=1", "origin", "refs/pull/7/merge", cwd=shallow)
    world.git("checkout", "-q", "--detach", "FETCH_HEAD", cwd=shallow)
    world.root = world.project = shallow
    return head, merge


def opened(world: World, head: str, sha: str) -> World:
    """The run of an open pull request with this head."""
    request = pull_request(head={"sha": head, "repo": {"full_name": "acme/shop"}})
    request["base"]["ref"] = "main"
    return run_of(world, "pull_request", {"pull_request": request}, GITHUB_SHA=sha)
