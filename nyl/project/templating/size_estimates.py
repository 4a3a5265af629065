"""Reject a template's operation before it runs, if its result would be too large.

`'x' * 10**9` and `'x'.center(10**9)` could exhaust memory in a single step. `check_product` and `check_power` cover the
operators. `check_growth` covers string methods and filters, with one of the `_ESTIMATORS`, which may overestimate.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from string import Formatter
from typing import Any

MAX_SIZE = 1_000_000
"""The maximum number of characters and items in a value, including nested ones, or in the rendered text."""
_MAX_BITS = 4_096
"""The maximum size of an integer."""

_PERCENT_FIELD = re.compile(r"%(?:\([^)]*\))?([-+ #.*\d]*).")
"""A field such as `%-10s` or `%(name)5d`. The group has its flags, width and precision."""
_SIZED_BY_ARGUMENT = frozenset({"center", "ljust", "rjust", "zfill", "to_bytes", "batch", "slice", "round"})
"""The methods and filters that take a width or count, as in `'x'.center(10**9)`."""


class TemplateLimitExceeded(Exception):
    """A template exceeded a resource limit."""


def check_product(left: Any, right: Any) -> None:
    """Raise TemplateLimitExceeded if a product would be too large."""
    for value, times in ((left, right), (right, left)):
        if isinstance(value, str | bytes | list | tuple) and isinstance(times, int) and len(value) * times > MAX_SIZE:
            raise too_large()
    if isinstance(left, int) and isinstance(right, int) and left.bit_length() + right.bit_length() > _MAX_BITS:
        raise TemplateLimitExceeded(f"an integer has more than {_MAX_BITS:,} bits")


def check_power(base: Any, exponent: Any) -> None:
    """Raise TemplateLimitExceeded if a power would be too large."""
    if isinstance(base, int) and isinstance(exponent, int) and base.bit_length() * abs(exponent) > _MAX_BITS:
        raise TemplateLimitExceeded(f"an integer has more than {_MAX_BITS:,} bits")


def check_growth(function: str, subject: Any, arguments: Iterable[Any]) -> None:
    """Raise TemplateLimitExceeded if a string operation's result would be too large.

    `function` is `%` or the name of a string method or filter. Pass `%` for the `format` filter, because it fills
    fields such as `%s`. `format` means `str.format`. For `join`, `subject` is the separator, even for the filter.
    """
    if function in _SIZED_BY_ARGUMENT:
        _check_arguments(arguments)
    estimate = _ESTIMATORS.get(function)
    if estimate is None:
        return
    estimates_from_text = estimate is not _tojson_indentation_size  # That estimator needs the value's nesting.
    if estimates_from_text:
        subject = _text(subject)
    if estimate(subject, list(arguments)) > MAX_SIZE:
        raise too_large()


def too_large() -> TemplateLimitExceeded:
    """Return the error for a value that exceeds MAX_SIZE."""
    return TemplateLimitExceeded(f"a value has more than {MAX_SIZE:,} characters or items")


def _check_arguments(values: Iterable[Any]) -> None:
    """Raise TemplateLimitExceeded for a width or count larger than MAX_SIZE."""
    for value in values:
        if isinstance(value, int) and not isinstance(value, bool) and abs(value) > MAX_SIZE:
            raise TemplateLimitExceeded(f"the number {_abbreviate(value)} is too large for a width or count")


def _abbreviate(number: int) -> str:
    return f"{number:,}" if number.bit_length() < 100 else f"of {number.bit_length():,} bits"


# Each estimator receives the subject and the arguments of an operation, as in `text.replace(*args)`.
def _replace_size(text: str, args: list[Any]) -> int:
    old = _text(args[0]) if args else ""
    new = _text(args[1]) if len(args) > 1 else ""
    occurrences = text.count(old) if old else len(text) + 1
    return len(text) + occurrences * len(new)


def _join_size(separator: str, args: list[Any]) -> int:
    items = args[0] if args and isinstance(args[0], str | list | tuple | set | dict) else ()
    return sum(_length(item) for item in items) + len(separator) * len(items)


def _format_size(text: str, args: list[Any]) -> int:
    return _fields_size(text, [spec for _, _, spec, _ in Formatter().parse(text) if spec is not None], args)


def _percent_size(text: str, args: list[Any]) -> int:
    return _fields_size(text, _PERCENT_FIELD.findall(text), args)


def _expandtabs_size(text: str, args: list[Any]) -> int:
    return len(text) + text.count("\t") * max(8, _max_number(args))


def _translate_size(text: str, args: list[Any]) -> int:
    table = args[0] if args and isinstance(args[0], Mapping) else {}
    return len(text) * max((_length(item) for item in table.values()), default=1)


def _indent_size(text: str, args: list[Any]) -> int:
    return len(text) + (text.count("\n") + 1) * max(4, _max_number(args), _max_length(args))


def _wordwrap_size(text: str, args: list[Any]) -> int:
    return len(text) * max((len(arg) for arg in args if isinstance(arg, str)), default=1)


def _tojson_indentation_size(value: Any, args: list[Any]) -> int:
    """Estimate the whitespace that `tojson(indent=...)` adds, as if every value were at the greatest depth."""
    depth = 0
    lines = 0
    level = [value]
    while level:
        depth += 1
        lines += len(level)
        items = (node.values() if isinstance(node, Mapping) else node for node in level if _is_container(node))
        level = [item for node in items for item in node]
    return lines * depth * max(_max_number(args), _max_length(arg for arg in args if isinstance(arg, str)))


_ESTIMATORS: Mapping[str, Callable[[Any, list[Any]], int]] = {
    "replace": _replace_size,
    "join": _join_size,
    "format": _format_size,
    "format_map": _format_size,
    "%": _percent_size,
    "expandtabs": _expandtabs_size,
    "translate": _translate_size,
    "indent": _indent_size,
    "wordwrap": _wordwrap_size,
    "tojson": _tojson_indentation_size,
}


def _text(value: Any) -> str:
    return value.decode("latin-1") if isinstance(value, bytes) else str(value)


def _length(value: Any) -> int:
    """Return a value's length as a string. The caller has already checked its nested size."""
    return len(value) if isinstance(value, str) else len(str(value))


def _fields_size(text: str, specs: list[str], args: list[Any]) -> int:
    """Estimate a format string's result. `specs` has each field's options, such as the `>10` of `{:>10}`."""
    widths = _sum_of_numbers(" ".join(specs))
    # A field such as `%*d` or `{:{}}` takes its width from an argument, so any number in them may be a width.
    dynamic_fields = sum("*" in spec or "{" in spec for spec in specs)
    if dynamic_fields:
        widths += dynamic_fields * _sum_of_numbers(str(args))
    return len(text) + len(specs) * _max_length(args) + widths


def _sum_of_numbers(text: str) -> int:
    return sum(map(int, re.findall(r"\d{1,20}", text)))


def _max_length(values: Iterable[Any]) -> int:
    return max(map(_length, values), default=0)


def _max_number(values: Iterable[Any]) -> int:
    flat = [item for value in values for item in (value if isinstance(value, list | tuple) else (value,))]
    return max((abs(value) for value in flat if isinstance(value, int)), default=0)


def _is_container(value: Any) -> bool:
    return isinstance(value, list | tuple | Mapping)
