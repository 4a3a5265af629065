"""Collect everything that the workflows have published, so that a test can search it for a secret."""

import subprocess

from tests.support.actions.hosting import Hosting


def published_texts(github: Hosting) -> dict[str, str]:
    """Return the text of all runs by place, including edited comments and unreachable Git objects."""
    world = github.world
    artifacts = (file for file in world.tmp.glob("artifacts-*/**/*") if file.is_file())
    listing = ["git", "--git-dir", world.origin, "cat-file", "--batch", "--batch-all-objects"]
    return {
        "comments": "\n".join(github.api.bodies),
        "summaries": "\n".join(step.summary for job in github.jobs for step in job.steps),
        "artifacts": "\n".join(file.read_text() for file in artifacts),
        "logs": "\n".join(job.text for job in github.jobs),
        "branches": subprocess.run(listing, check=True, capture_output=True).stdout.decode(errors="replace"),
    }
