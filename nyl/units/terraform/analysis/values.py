"""Partially known Terraform values.

nyl evaluates `file("${var.stage}.json")` without running Terraform, to find the files that a module reads. The path is
`ANY + ".json"` if the variable is unknown, or a `Choice` of `dev.json` and `prod.json` if it is `dev` or `prod`.

A value is JSON-like data that describes everything an expression can evaluate to:

* `ANY` is an unknown value. It is a character, so it can also stand for the unknown part of a string.
* A `Choice` is one of several values. The empty choice is the result of an expression that fails.
* A set is a dict that maps each item to itself.
* A dict key that contains `ANY` stands for any number of elements, so `{ANY: item}` is a list of unknown length.
* A callable is an object whose attributes are evaluated on demand, such as `local`.
"""

import itertools
import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, TypeGuard

from msgspec import Struct

type Value = Any

ANY = "\0"
CLONE = "\1"
"""Stands for the absolute path of the repository root, which differs between machines."""
_MAX_COMBINATIONS = 256


class Choice(Struct, frozen=True):
    """One of several values."""

    options: tuple[Value, ...]


FAILURE = Choice(())


def options(value: Value) -> tuple[Value, ...]:
    """Return the alternatives of a value."""
    return value.options if isinstance(value, Choice) else (value,)


def either(values: Iterable[Value]) -> Value:
    """Return a value that may be any of the given ones: a flat `Choice`, or the only alternative itself."""
    distinct = list({id(value): value for value in values}.values())
    if len(distinct) == 1 and len(options(distinct[0])) > 1:
        return distinct[0]  # Do not copy a choice, because the evaluator recognizes it by its identity.
    # Remove duplicates. Strings are compared by content, and other values, which may be unhashable, by identity.
    unique = {item if isinstance(item, str) else id(item): item for value in distinct for item in options(value)}
    return next(iter(unique.values())) if len(unique) == 1 else Choice(tuple(unique.values()))


def apply(function: Callable[..., Value], *arguments: Value) -> Value:
    """Call a function with every combination of alternatives. Arguments that it cannot handle yield `ANY`."""
    if Choice not in map(type, arguments):
        result = _call_or_any(function, arguments)
        return either([result]) if isinstance(result, Choice) else result  # `either` unwraps a single option.
    choices = [options(argument) for argument in arguments]
    option_counts = [len(choice) for choice in choices]
    # The limit applies only to combinations of several choices. A single choice may have any size.
    if math.prod(option_counts) > max(_MAX_COMBINATIONS, *option_counts):
        return ANY
    return either([_call_or_any(function, combination) for combination in itertools.product(*choices)])


def _call_or_any(function: Callable[..., Value], arguments: Sequence[Value]) -> Value:
    try:
        return function(*arguments)
    except TypeError, ValueError, LookupError:
        return ANY


def text(value: Value) -> str:
    """Convert a value to a string as an interpolation does."""
    if isinstance(value, str):
        return value
    return str(value).lower() if isinstance(value, int) else ANY


def is_known(value: Value) -> TypeGuard[str]:
    """Return whether a value is a string without unknown parts."""
    return isinstance(value, str) and ANY not in value


def concatenate(*parts: Value) -> Value:
    """Join the parts of a template."""
    return FAILURE if None in parts else "".join(map(text, parts))


def elements(collection: Value) -> Iterator[tuple[Value, Value]]:
    """Yield every key and value that iterating over a collection can yield."""
    for option in options(collection):
        if isinstance(option, dict):
            yield from option.items()
        elif isinstance(option, list):
            yield from enumerate(option)
        elif option is not None:
            yield ANY, ANY


def any_element(collection: Value) -> Value:
    """Return a value that may be any element of a collection."""
    return either(value for _, value in elements(collection))


def make_map(pairs: Iterable[tuple[Value, Value]]) -> dict[str, Value]:
    """Build a map. A repeated key gets its last value if the key is known, and otherwise a choice of its values."""
    candidates: dict[str, list[Value]] = {}
    for key, value in pairs:
        for option in options(key):
            # If the key is `a` or `b`, neither is certain to exist. The suffix `ANY` marks both as uncertain.
            map_key = text(option) + (ANY if isinstance(key, Choice) else "")
            if is_known(map_key):
                candidates[map_key] = [value]
            else:
                candidates.setdefault(map_key, []).append(value)
    return {map_key: values[0] if is_known(map_key) else either(values) for map_key, values in candidates.items()}


def to_set(collection: Value) -> Value:
    """Convert a collection to a set."""
    return make_map((value, value) for _, value in elements(collection))


def lookup(collection: Value, key: Value, default: Value = FAILURE) -> Value:
    """Return an attribute or element of a value."""
    name = text(key)
    if callable(collection):
        return collection(name)
    if not is_known(name):
        return either([any_element(collection), default])
    if isinstance(collection, list):
        return collection[int(name)] if int(name) < len(collection) else default
    if isinstance(collection, dict):
        exact = collection.get(name, default)
        uncertain = [value for other, value in collection.items() if ANY in other]
        return either([exact, *uncertain]) if uncertain else exact
    return FAILURE if collection is None else ANY
