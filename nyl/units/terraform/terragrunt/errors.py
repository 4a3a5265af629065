"""Find the cause of a failure in Terragrunt's output."""

import re
from itertools import dropwhile

ERROR_STARTS = ("Error", "Failed to ")
"""How the tool's errors start. Those of a backend often lack the usual `Error: `."""
_ENTRY = re.compile(r"^\* (.*(?:\n(?: .*|$))*)", re.MULTILINE)
"""An entry in Terragrunt's final list of errors, with its indented lines."""
_CONSEQUENCE = 'There is no variable named "dependency"'
_READS_DEPENDENCY = re.compile(r'resolving dependency |Failed to execute "[^"]* (init|output)\b[^"]*" in \.\./')
_COMMAND = re.compile(r'Failed to execute ".*" in (.+?)(?:/\.terragrunt-cache/|$)')
_BACKEND_OPTIONS = re.compile(r' -backend-config.*?(?=" in [./]|$)')
_MISSING_OUTPUT = re.compile(
    r" has no outputs$|^Error: (Unsupported attribute|Invalid index)\n.*\n.*\boutputs\b", re.MULTILINE
)


def dependency_error(output: str) -> list[str]:
    """Return the lines that explain why a dependency could not be read, starting with a summary.

    Terragrunt first reports each use of `dependency` as an unknown variable. Only its final list has the cause.
    """
    for entry in _ENTRY.findall(output.partition(" occurred:\n")[2]):
        if _CONSEQUENCE in entry:
            continue
        if _CONSEQUENCE in output or _READS_DEPENDENCY.match(entry):
            heading, *rest = (line.strip("╷│╵ ") for line in entry.split("\n"))
            if " -backend-config" in heading:
                # The options can contain the backend's password, or a key that continues on the next lines.
                heading = _BACKEND_OPTIONS.sub("", heading)
                rest = list(dropwhile(lambda line: not line.startswith(ERROR_STARTS), rest))
            return [_summary(heading, rest), *filter(None, rest)]
    return []


def is_missing_output(error: str) -> bool:
    """Return whether an error is about an output that a dependency does not have."""
    return bool(_MISSING_OUTPUT.search(error))


def unresolved_dependencies(output: str) -> set[str]:
    """Return the labels of the `dependency` blocks whose outputs Terragrunt failed to get."""
    return set(re.findall(r'^\* resolving dependency "([^"]+)" outputs', output, re.MULTILINE))


def _summary(heading: str, lines: list[str]) -> str:
    """Summarize an entry. For a failed command, use that command's first error."""
    dependency, is_unapplied, _ = heading.partition(" is a dependency of ")
    if is_unapplied:  # the heading has two absolute paths, so its end is often truncated
        return f"{dependency} has not been applied, or has no outputs"
    context, has_command, _ = heading.partition("Failed to execute ")
    error = next((line for line in lines if line.startswith(ERROR_STARTS)), None)
    if not (has_command and error):
        return heading
    if command := _COMMAND.match(heading):
        context = f"reading dependency {command[1]}: "
    return context + error.removeprefix("Error: ")
