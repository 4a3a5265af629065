"""Collect what a run has printed and stored, so that a test can search it for secrets."""

import subprocess
from collections.abc import Iterator

from tests.support.worlds.world import World


def printed(world, command, *options, exits=0, environment="dev"):
    """Run a command, and return its log and reports, which must not have a password."""
    markdown = world.tmp / "report.md"
    consent = ["--yes"] if command == "reconcile" else []
    done = world.report(command, "-e", environment, *options, *consent, f"--report=markdown:{markdown}", exits=exits)
    text = done.stdout + done.stderr + markdown.read_text()
    assert "canary" not in text
    return text


def objects(world: World) -> Iterator[bytes]:
    """Every object of the project's repository and of its remote, whether or not anything refers to it."""
    for repository in (world.root / ".git", world.origin):
        listing = ["git", "--git-dir", repository, "cat-file", "--batch", "--batch-all-objects"]
        yield subprocess.run(listing, check=True, capture_output=True).stdout
