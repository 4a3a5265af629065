"""Partially known Terraform values, and the built-in functions that are commonly used to build paths.

nyl evaluates `file("${var.stage}.json")` without running Terraform, to find the files that a module reads. The path is
`ANY + ".json"` if the variable is unknown, or a `Choice` of `dev.json` and `prod.json` if it is `dev` or `prod`.

A value is JSON-like data that describes everything an expression can evaluate to:

* `ANY` is an unknown value. It is a character, so it can also stand for the unknown part of a string.
* A `Choice` is one of several values. The empty choice is the result of an expression that fails.
* A set is a dict that maps each item to itself.
* A dict key that contains `ANY` stands for any number of elements, so `{ANY: item}` is a list of unknown length.
* A callable is an object whose attributes are evaluated on demand, such as `local`.

To evaluate a call, pass its entry in `FUNCTIONS` to `apply`, which calls it with each alternative of the arguments.
"""

import itertools
import math
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeAlias, TypeGuard

from msgspec import Struct

Value: TypeAlias = Any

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
    except (TypeError, ValueError, LookupError):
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


def _equal(left: Value, right: Value) -> bool:
    """Compare two known strings, or a value with null. Otherwise raise ValueError, which `apply` turns into `ANY`."""
    is_null_check = None in (left, right) and ANY not in (left, right)  # `ANY` itself may be null.
    if is_null_check or (is_known(left) and is_known(right)):
        return bool(left == right)
    raise ValueError


def _and(left: Value, right: Value) -> Value:
    if False in (left, right):
        return False
    return right if left is True else ANY


def _or(left: Value, right: Value) -> Value:
    if True in (left, right):
        return True
    return right if left is False else ANY


def _format(template: str, *arguments: Value) -> str:
    """Evaluate `format`. A verb other than `%s`, `%v`, `%d` and `%%`, such as `%03d`, becomes unknown text."""
    if ANY in template or "[" in template:  # `%[2]s` selects an argument by its position.
        return ANY
    unused_arguments = list(arguments)

    def verb(match: re.Match[str]) -> str:
        argument = "%" if match[0] == "%%" else text(unused_arguments.pop(0))
        return argument if match[0] in ("%%", "%s", "%v", "%d") else ANY

    return re.sub(r"%[^a-zA-Z%]*[a-zA-Z%]", verb, template)


def _join(separator: Value, items: Value) -> Value:
    return apply(lambda *parts: text(separator).join(map(text, parts)), *items) if isinstance(items, list) else ANY


def _coalesce(*values: Value) -> Value:
    """Return the first non-empty value if it is a known string. Otherwise, the result may be any non-empty value."""
    non_empty = [value for value in values if value not in (None, "")]
    return non_empty[0] if non_empty and is_known(non_empty[0]) else either(non_empty)


def _list_of_any_elements(*collections: Value) -> Value:
    """Approximate a function such as `concat` or `sort`: keep the elements, but forget their number and order."""
    return {ANY: either(map(any_element, collections))}


def _flatten(collection: Value) -> Value:
    def leaves(value: Value) -> Iterator[Value]:
        for item in options(any_element(value)):
            if isinstance(item, list) or _may_be_list_or_set(item):
                yield from leaves(item)
            if not isinstance(item, list):  # A dict that looks like a set may be an object, so keep it too.
                yield item

    return {ANY: either(leaves(collection))}


def _may_be_list_or_set(value: Value) -> bool:
    return isinstance(value, dict) and all(ANY in key or key == item for key, item in value.items())


def _if_all_known(function: Callable[..., Value]) -> Callable[..., Value]:
    return lambda *arguments: function(*arguments) if all(map(is_known, arguments)) else ANY


def _pairs(maps: Sequence[Value]) -> Iterator[tuple[Value, Value]]:
    return (pair for mapping in maps for pair in elements(mapping))


FUNCTIONS: Mapping[str, Callable[..., Value]] = {
    "==": _equal,
    "!=": lambda left, right: not _equal(left, right),
    "!": lambda value: not value if isinstance(value, bool) else ANY,
    "&&": _and,
    "||": _or,
    # The name of the repository's directory is unknown, so `basename` and `split` turn `CLONE` into `ANY`.
    "basename": _if_all_known(lambda path: posixpath.basename(path.rstrip("/")).replace(CLONE, ANY)),
    "coalesce": _coalesce,
    "dirname": _if_all_known(lambda path: posixpath.normpath(posixpath.dirname(path))),
    "element": lambda items, _: any_element(items),
    "flatten": _flatten,
    "format": _format,
    "join": _join,
    "keys": lambda collection: {ANY: either(key for key, _ in elements(collection))},
    "lookup": lookup,
    "lower": str.lower,
    "merge": lambda *maps: make_map(_pairs(maps)),
    "one": lambda items: either([any_element(items), None]),
    "replace": _if_all_known(lambda value, old, new: ANY if re.fullmatch("/.*/", old) else value.replace(old, new)),
    "setunion": lambda *sets: to_set([value for _, value in _pairs(sets)]),
    "split": _if_all_known(lambda separator, value: ANY if CLONE in value else value.split(separator)),
    "toset": to_set,
    "tostring": lambda value: None if value is None else text(value),
    "trimprefix": _if_all_known(str.removeprefix),
    "trimspace": str.strip,
    "trimsuffix": _if_all_known(str.removesuffix),
    "upper": str.upper,
    **dict.fromkeys(("nonsensitive", "pathexpand", "sensitive", "tomap"), lambda value: value),
    **dict.fromkeys(("compact", "concat", "distinct", "reverse", "sort", "tolist", "values"), _list_of_any_elements),
}
"""Operators and functions by name, for use with `apply`. All others evaluate to `ANY`."""
