"""The built-in functions of Terraform that are commonly used to build paths, for partially known values.

To evaluate a call, pass its entry in `FUNCTIONS` to `values.apply`, which calls it with each alternative of the
arguments.
"""

import posixpath
import re
from collections.abc import Callable, Iterator, Mapping, Sequence

from nyl.units.terraform.analysis.values import (
    ANY,
    CLONE,
    Value,
    any_element,
    apply,
    either,
    elements,
    is_known,
    lookup,
    make_map,
    options,
    text,
    to_set,
)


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
