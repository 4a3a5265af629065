"""Mark the values that a Terragrunt configuration computes from the command that it runs.

    inputs = { size = get_terraform_command() == "plan" ? "tiny" : "large", time = timestamp() }

Here `size` evaluates to `tiny` or `large`, each followed by `MARK`, and `time` to a plain `ANY`. Both inputs can differ
between a plan and its apply, but only `size` is meant to. A marked value may still be the same for both commands.
"""

from collections.abc import Callable, Collection, Sequence

from nyl.units.terraform.analysis.syntax import Expression
from nyl.units.terraform.analysis.values import ANY, Choice, Value, either, is_known, options

MARK = f"{ANY}\2"
"""It contains `ANY`, so other code treats a marked string as partly unknown."""
_COMMAND = f"{MARK}command"
COMMAND_FUNCTIONS = {"get_terraform_command": _COMMAND, "get_terraform_cli_args": MARK}
"""The functions that read the command, with their results."""
_KEEP_ELEMENTS = ("compact", "concat", "distinct", "flatten", "merge", "tolist", "tomap", "try")
"""The functions that pass on elements unchanged, so that a marked element does not affect the others."""


class CommandTracer:
    """Carries `MARK` from the operands of each expression to its result.

    A test that has the same result for all `commands` is not marked, such as `== "destroy"` for `plan` and `apply`.
    """

    def __init__(self, commands: Collection[str]) -> None:
        self._commands = commands
        self._operands: list[list[Value]] = [[]]
        """For each expression that is being evaluated, the values of its operands so far. The innermost is last."""

    def trace(self, expression: Expression, evaluate: Callable[[], Value]) -> Value:
        """Return the expression's value. `evaluate` computes it, and calls this method for each operand."""
        self._operands.append([])
        value = evaluate()
        result = _traced(expression, self._operands.pop(), value, self._commands)
        self._operands[-1].append(result)
        return result


def is_marked(value: Value) -> bool:
    """Return whether any part of a value is computed from the command."""
    if isinstance(value, Choice):
        return any(map(is_marked, value.options))
    if isinstance(value, dict):
        return any(map(is_marked, (*value, *value.values())))
    if isinstance(value, list):
        return any(map(is_marked, value))
    return isinstance(value, str) and MARK in value


def unknown_from(sources: Sequence[Value]) -> Value:
    """Return an unknown value that is computed from `sources`."""
    return MARK if any(map(is_marked, sources)) else ANY


def _traced(expression: Expression, operands: Sequence[Value], value: Value, commands: Collection[str]) -> Value:
    kind, detail, *_ = expression
    operation = detail[0] if kind == "call" else detail if kind == "operator" else kind
    outcome = _comparison_outcome(operation, operands, commands)
    if outcome is not None:
        return outcome
    return _marked(value) if _affects_whole_result(operation, operands, value) else value


def _comparison_outcome(operation: str, operands: Sequence[Value], commands: Collection[str]) -> bool | None:
    """Evaluate a test such as `get_terraform_command() == "init"`, if all `commands` give one result."""
    if operation not in ("==", "!=", "contains") or len(operands) != 2 or _COMMAND not in operands:
        return None
    other = operands[1] if operands[0] == _COMMAND else operands[0]
    listed = other if operation == "contains" else [other]
    if not isinstance(listed, list) or not all(map(is_known, listed)):
        return None
    matches = {command in listed for command in commands}
    if len(matches) > 1:
        return None
    return not matches.pop() if operation == "!=" else matches.pop()


def _affects_whole_result(operation: str, operands: Sequence[Value], value: Value) -> bool:
    if operation in ("name", "list", "map"):
        return False
    if operation == "if":
        return is_marked(operands[0])
    if operation == "get":
        collection, key, *_ = operands
        return is_marked(key) or _has_marked_keys(collection)
    if operation in _KEEP_ELEMENTS and value != ANY:
        return any(map(_has_marked_keys, operands))
    return any(map(is_marked, operands))


def _has_marked_keys(collection: Value) -> bool:
    """Return whether the command decides which elements exist. A string stands for an unknown collection."""
    keys = [
        list(each) if isinstance(each, dict) else each for each in options(collection) if not isinstance(each, list)
    ]
    return is_marked(keys)


def _marked(value: Value) -> Value:
    """Mark every element of a value. Keys and text remain, because they tell which variable is set."""
    if isinstance(value, Choice) and value.options:
        return either([_marked(option) for option in value.options])
    if isinstance(value, dict):
        return {key: _marked(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_marked(item) for item in value]
    if isinstance(value, str):
        return value if MARK in value else value + MARK
    return MARK
