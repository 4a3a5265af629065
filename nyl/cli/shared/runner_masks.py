"""Pass the values that units mask on to the GitHub Actions runner, which masks them in the job's later steps."""

import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager

from nyl.core.mask_commands import requested_masks
from nyl.core.streams import write_err
lazy from nyl.core.secret_forms import SHORTEST_RUNNER_VALUE, hidden_in_display, secret_texts
lazy from nyl.github.actions import workflow_command


@contextmanager
def forwarding_masks(environ: Mapping[str, str], send: Callable[[Sequence[str]], None] | None = None) -> Iterator[None]:
    """Forward the masks that are requested within the block: immediately with `send`, or else when the block ends."""
    if not _has_runner(environ):
        yield
        return
    deferred: list[str] = []

    def forward(values: Sequence[str], names: Collection[str]) -> None:
        if commands := mask_commands(values, names):
            (send or deferred.extend)(commands)

    try:
        with requested_masks.reported_to(forward):
            yield
    finally:
        write_err("".join(f"{command}\n" for command in deferred))


def mask_commands(values: Sequence[str], names: Collection[str]) -> list[str]:
    """Return a command for each line of the values, except short lines, settings and parts of `names`.

    The runner drops a job output that contains a masked text, so masking `true` or `]` would stop a deployment.
    """
    texts = sorted(hidden_in_display(secret_texts(values, names), values))
    return [workflow_command("add-mask", text) for text in texts if len(text) >= SHORTEST_RUNNER_VALUE]


def _has_runner(environ: Mapping[str, str]) -> bool:
    """Only the runner removes the commands from the log. A terminal would show the values."""
    return environ.get("GITHUB_ACTIONS") == "true" and sys.stderr is not None and not sys.stderr.isatty()
