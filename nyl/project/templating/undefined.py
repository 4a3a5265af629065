"""Raise specific errors for undefined names in a template, so that nyl can suggest a correction.

For example, `{{ values.szie }}` raises `UnknownKey` with the message "'szie' is undefined (did you mean size?)".
"""

from collections.abc import Mapping
from functools import partial
from typing import Any

from jinja2 import StrictUndefined, UndefinedError
from jinja2.utils import missing

from nyl.core.text import nearest


class DescriptiveUndefined(StrictUndefined):
    """The value of an undefined `name`, which Jinja looked up in `obj`. Using the value raises `exc`."""

    __slots__ = ()

    def __init__(
        self, hint: str | None = None, obj: Any = missing, name: Any = None, exc: Any = UndefinedError
    ) -> None:
        if hint is None and obj is missing:  # Jinja passes no object for a top-level variable.
            exc = partial(UnknownVariable, name)
        elif hint is None and isinstance(obj, Mapping) and isinstance(name, str):
            exc = partial(UnknownKey, obj, name)
        super().__init__(hint, obj, name, exc)

    @property
    def _undefined_message(self) -> str:
        parent = self._undefined_obj
        name = self._undefined_name
        if self._undefined_hint or not isinstance(parent, Mapping) or not isinstance(name, str):
            return str(super()._undefined_message)
        suggestion = nearest(name, (key for key in parent if isinstance(key, str)))
        return f"'{name}' is undefined" + (f" (did you mean {suggestion}?)" if suggestion else "")


class UnknownVariable(UndefinedError):
    """An undefined top-level name, often from another tool's syntax, such as `${{ github.sha }}`."""

    def __init__(self, variable: str, message: str) -> None:
        super().__init__(message)
        self.variable = variable


class UnknownKey(UndefinedError):
    """A key that is missing from a mapping."""

    def __init__(self, parent: Mapping[Any, Any], key: str, message: str) -> None:
        super().__init__(message)
        self._parent = parent
        self._key = key

    def suggested_path(self, context: Mapping[str, Any]) -> str | None:
        """Return the path that the user probably meant, such as `environment.metadata.name` for `environment.name`."""
        variable = next((name for name, value in context.items() if value is self._parent), None)
        for section in ("metadata", "spec"):
            fields = self._parent.get(section)
            if variable and isinstance(fields, Mapping) and self._key in fields:
                return f"{variable}.{section}.{self._key}"
        return None

    def correction(self) -> str | None:
        """Return the instruction that corrects a misspelled key, if a similar one exists."""
        close = nearest(self._key, (key for key in self._parent if isinstance(key, str)))
        return f"change `{self._key}` to `{close}`" if close else None
