"""Recognize the expressions that have the same result in several iterations of a loop.

With `for_each = toset([for name in var.names : lower(name)])`, every instance has its own `each.key`, but `each.value`
is the same choice of all names. Evaluating `join("-", ["app", each.value])` for each instance would take quadratic
time and memory.
"""

from collections.abc import Hashable, Iterator, Mapping, Sequence

from nyl.units.terraform.analysis.syntax import Expression
from nyl.units.terraform.analysis.values import Value, options

_Reference = tuple[str, str | None]
"""A name and the attribute that is read from it, such as `("each", "value")`. None stands for the whole value."""


class Repeats:
    """The results of one pass over a `for_each` or a `for` expression, including the loops inside it."""

    def __init__(self) -> None:
        self.results: dict[Hashable, Value] = {}
        """The results that later iterations can reuse, by `key`."""
        self._references: dict[int, Sequence[_Reference]] = {}
        self._identified: dict[int, Value] = {}
        """The values whose `id` is in a key. Python would give the `id` of a freed value to another one."""

    def key(self, expression: Expression, names: Mapping[str, Value]) -> Hashable:
        """Return a key that is equal for two iterations if the expression reads the same values from `names`."""
        if id(expression) not in self._references:
            self._references[id(expression)] = tuple(set(_references(expression)))
        key: list[Hashable] = [id(expression)]
        for name, attribute in self._references[id(expression)]:
            if name in names:
                value = _read(names[name], attribute)
                self._identified[id(value)] = value
                key.append(identity(value))
        return tuple(key)

    def offer(self, key: Hashable, result: Value) -> None:
        """Keep a result if it consists of strings.

        A choice counts equal lists and maps separately unless they are the same object, and `apply` gives up on too
        many combinations. Sharing those would therefore change the input files, and the execution key, of some modules.
        """
        if all(isinstance(option, str) for option in options(result)):
            self.results[key] = result


def identity(value: Value) -> Hashable:
    """Return a string itself, and otherwise the value's `id`, which is unique only while the value exists."""
    return value if isinstance(value, str) else id(value)


def _read(value: Value, attribute: str | None) -> Value:
    is_iterator = isinstance(value, dict) and value.keys() == {"key", "value"}
    return value[attribute] if attribute and is_iterator else value


def _references(expression: Expression) -> Iterator[_Reference]:
    match expression:
        case ["get", _, ["name", name], ["literal", "key" | "value" as attribute]]:
            yield name, attribute
        case ["name", name]:
            yield name, None
        case [_, _, *operands]:
            for operand in operands:
                yield from _references(operand)
