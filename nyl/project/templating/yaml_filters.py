"""The filters that nyl adds to Jinja: `to_yaml`, `native`, `b64encode` and `quote`. They accept only JSON data."""

import base64
import math
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from jinja2 import TemplateRuntimeError, Undefined

from nyl.core.yaml.spans import flow_text
lazy from nyl.core.yaml.writer import write


class YamlText(str):
    """The result of `to_yaml`. The renderer recognizes this type, and indents the text or writes `value` inline."""

    value: Any


class NativeText(YamlText):
    """The result of `native`. The renderer drops the quotes around it: `'{{ [1, 2] | native }}'` gives `[1, 2]`."""


def plain_data(value: Any) -> Any:
    """Return a value as JSON data. Raises a template error for undefined values and other objects."""
    if isinstance(value, dict):
        return {_scalar_text(key): plain_data(item) for key, item in value.items()}
    if isinstance(value, list | tuple | Iterator):
        return [plain_data(item) for item in value]
    if isinstance(value, Undefined):
        return str(value)  # raises for an undefined variable, but returns '' for `'a' if false`
    if isinstance(value, float) and not math.isfinite(value):
        raise TemplateRuntimeError(f"{value} is not a valid JSON number")
    if value is None or isinstance(value, str | int | float):
        return value
    raise TemplateRuntimeError(f"a value of type {type(value).__name__} cannot be printed")


def _to_yaml(value: Any) -> YamlText:
    data = plain_data(value)
    # A literal block's value would depend on the blank lines that follow it in the template.
    text = YamlText(write(data, literal_blocks=False).removesuffix("\n"))
    text.value = data
    return text


def _native(value: Any) -> NativeText:
    data = plain_data(value)
    text = NativeText(flow_text(data))
    text.value = data
    return text


def _b64encode(value: Any) -> str:
    return base64.b64encode(_scalar_text(value).encode()).decode()


def _quote(value: Any) -> str:
    return flow_text(_scalar_text(value))


FILTERS: Mapping[str, Callable[..., Any]] = {
    "to_yaml": _to_yaml,
    "native": _native,
    "b64encode": _b64encode,
    "quote": _quote,
}


def _scalar_text(value: Any) -> str:
    data = plain_data(value)
    if data is None or isinstance(data, list | dict):
        raise TemplateRuntimeError("expected a string, number or boolean; use `| tojson` for null, lists and mappings")
    return data if isinstance(data, str) else flow_text(data)
