"""Read the output options from a command line that may fail to parse.

`nyl plan --typo -o json` must still print its error as JSON, although click has returned no options.
"""

from collections.abc import Iterable, Sequence

from nyl.engine.model.results import ReportKind

_REPORT_KINDS = {
    "plan": ReportKind.PLAN,
    "reconcile": ReportKind.RECONCILE,
    "status": ReportKind.STATUS,
    "teardown": ReportKind.TEARDOWN,
    "validate": ReportKind.VALIDATE,
    "verify": ReportKind.VERIFY,
}
_COMMAND_GROUPS = ("get", "lease", "state", "create", "delete", "update", "hooks", "comment", "github", "action")


def wants_json(arguments: Sequence[str]) -> bool:
    """Return whether the arguments include any spelling of `-o json`."""
    return any(
        first in ("-ojson", "-o=json", "--output=json") or (first in ("-o", "--output") and second == "json")
        for first, second in _pairs(arguments)
    )


def named_reports(arguments: Sequence[str]) -> tuple[str, ...]:
    """Return the values of all `--report` options."""
    values = []
    for argument, following in _pairs(arguments):
        if argument == "--report":
            values.append(following)
        elif argument.startswith("--report="):
            values.append(argument.removeprefix("--report="))
    return tuple(values)


def report_kind(arguments: Sequence[str]) -> ReportKind:
    """Return the command's report kind."""
    return _REPORT_KINDS.get(next(iter(_without_verbose(arguments)), ""), ReportKind.OPERATION)


def operation_name(arguments: Sequence[str]) -> str:
    """Return the command's name, such as `state-init`, or '' without a command."""
    words = [word for word in _without_verbose(arguments)[:2] if not word.startswith("-")]
    return "-".join(words if words and words[0] in _COMMAND_GROUPS else words[:1])


def _pairs(arguments: Sequence[str]) -> Iterable[tuple[str, str]]:
    """Pair each argument before `--` with the next one."""
    before_end = list(arguments[: arguments.index("--")] if "--" in arguments else arguments)
    return zip(before_end, [*before_end[1:], ""], strict=True)


def _without_verbose(arguments: Sequence[str]) -> list[str]:
    return [word for word in arguments if word not in ("-v", "--verbose")]
