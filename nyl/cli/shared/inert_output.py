"""Prevent GitHub Actions from interpreting raw tool output as workflow commands."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from nyl.cli.shared.runner_masks import forwarding_masks
from nyl.core.streams import write_err, write_out
from nyl.github.actions import new_token, resume_commands, stop_commands


@contextmanager
def inert_output(environ: Mapping[str, str]) -> Iterator[None]:
    """Suspend workflow commands.

    The runner reads both streams as one. The markers go to stderr, so that stdout has only the tool's output.
    """
    if environ.get("GITHUB_ACTIONS") != "true":
        yield
        return
    token = new_token()
    with forwarding_masks(environ):
        write_err(f"{stop_commands(token)}\n")
        try:
            yield
        finally:
            write_out("")
            write_err(f"{resume_commands(token)}\n")
