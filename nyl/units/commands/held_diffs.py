"""Keep a secret's previous value out of the output of a `plan` or `verify` step.

`diff` prints `-PASSWORD=old-password` before `+PASSWORD=***`, which identifies the first line as a secret. nyl
therefore holds the step's output from the first line that looks like a diff until the step has ended.
"""

from collections import deque
from collections.abc import Callable

from nyl.core.previous_values import counterparts, may_start_diff
from nyl.core.tool_result import ToolResult
from nyl.units.commands.steps import StepFiles
from nyl.units.context import UnitContext, display_masker
from nyl.units.driver import ExecutionContext
from nyl.units.streams import LastLines

_CONTEXT_LINES = 100
"""How many printed lines are searched with the held ones. They may have a hunk's heading, or the new secret."""


def hiding_previous_values(
    context: ExecutionContext, run: Callable[[], tuple[ToolResult, StepFiles]]
) -> tuple[ToolResult, StepFiles]:
    """Call `run`, and mask the previous values that the step's output or captured stdout shows, for display only."""
    if not isinstance(context, UnitContext):
        return run()
    masker = display_masker(context)
    original_sink = context.sink
    printer = LastLines(original_sink)
    last_printed = deque[str](maxlen=_CONTEXT_LINES)
    held: list[str] = []

    def hold_diff(line: str) -> None:
        if held or (masker.longest and may_start_diff(line)):
            held.append(line)
        else:
            last_printed.append(line)
            printer(line)

    context.sink = hold_diff
    try:
        result, files = run()
    finally:
        context.sink = original_sink
    for diff in ("\n".join((*last_printed, *held)), context.readable(result.stdout)):
        masker.hide_variables(each.text for each in counterparts(diff))
    for line in held:
        printer(masker.mask_registered(line))
    printer.mask_again(masker)
    return printer.update(result), files
