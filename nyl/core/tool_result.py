"""The result of running a tool."""

from dataclasses import dataclass

NOT_ON_PATH = "was not found on PATH"
"""Part of each failure about a missing program. The state records no other sign of that cause."""
UNREADABLE_SECRETS = "Cannot read secrets"
"""Starts each failure of a secrets provider, for the same reason."""


class ExitCodeError(ChildProcessError):
    """A program exited with a code other than 0."""

    def __init__(self, program: str, exit_code: int) -> None:
        super().__init__(f"{program} exited with code {exit_code}")
        self.exit_code = exit_code


@dataclass(frozen=True)
class ToolResult:
    """Has either an exit code or a signal, unless the tool never started (`start_error`) or its status was lost."""

    exit_code: int | None
    signal: int | None = None
    timed_out: bool = False
    cancelled: bool = False
    start_error: str | None = None
    missing: bool = False
    """Whether the program was not found."""
    stdout: bytes = b""
    """Captured stdout, up to 64 MiB. `truncated` is set if there was more."""
    truncated: bool = False
    last_line: str = ""
    """The last line of public output that is not blank, masked and without colours; at most 300 characters."""
    last_lines: tuple[str, ...] = ()
    """The last 100 non-blank lines, oldest first, in the same format as `last_line`."""
    killed_children: bool = False
    """Whether the tool exited on its own and left processes running, which were then killed."""
    last_output: str = ""
    """`last_lines` as one text, with their indentation."""
