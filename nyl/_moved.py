"""Keep the import paths and keywords of earlier releases working.

`moved.json` maps each old module to its successor, which may have moved in turn. Under `names`, it maps the renamed or
relocated names of an old module, or of all predecessors of a successor, to `module:name`. A name that nyl no longer
uses maps to an adapter in `nyl._released`. A deleted module resolves to its successor, without the internals that were
replaced. Type checkers do not see an old path, and replacing a name in one does not affect nyl.
"""

import sys
from collections.abc import Callable
from functools import cache, partial, wraps
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, TypeVar, cast

_Function = TypeVar("_Function", bound=Callable[..., Any])


def renamed(**keywords: str) -> Callable[[_Function], _Function]:
    """Let a function accept the released names of its parameters, given as `old="new"`."""

    def decorate(function: _Function) -> _Function:
        @wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            old = {keywords[name]: kwargs.pop(name) for name in keywords if name in kwargs}
            return function(*args, **kwargs, **old)

        vars(call)["renamed_keywords"] = keywords
        return cast(_Function, call)

    return decorate


def offer_released_names(module: str) -> None:
    """Let a module that has not moved offer its `names` from moved.json. They are imported on first use."""

    def find(name: str) -> object:
        # Every import probes for names such as `__path__`, which must not cost a read of the table.
        aliases = {} if name.startswith("__") else _table()["names"].get(module, {})
        return _resolve(module, aliases, name)

    vars(sys.modules[module])["__getattr__"] = find


class MovedModules:
    """A finder and loader for the end of `sys.meta_path`, where it runs only after a normal import fails."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Return a spec if `name` is an old module path."""
        if not name.startswith("nyl.") or name not in _table()["modules"]:
            return None
        is_package = any(other.startswith(f"{name}.") for other in _table()["modules"])
        # The class does not derive from importlib.abc.Loader, which is slow to import.
        return ModuleSpec(name, self, is_package=is_package)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Use an empty module, which `exec_module` fills."""

    def exec_module(self, module: ModuleType) -> None:
        """Copy the successor's names and add the old ones.

        The successor itself cannot stand in, because merged modules used the same name for different things.
        """
        import warnings

        paths = _moves(module.__name__)
        warnings.warn(f"{module.__name__} has moved to {paths[-1]}", DeprecationWarning, stacklevel=2)
        aliases: dict[str, str] = {}
        for path in reversed(paths):
            aliases |= _table()["names"].get(path, {})
        for name, value in vars(import_module(paths[-1])).items():
            if not (name.startswith("__") or isinstance(value, ModuleType) or name in aliases):
                setattr(module, name, value)
        public = [name for name in (*vars(module), *aliases) if not name.startswith("_")]
        # Aliases resolve on first use, because the adapters may themselves import this path.
        vars(module).update(__all__=public, __getattr__=partial(_resolve, module.__name__, aliases))


@cache
def _table() -> dict[str, dict[str, Any]]:
    import json
    from importlib.resources import files

    return cast(dict[str, dict[str, Any]], json.loads(files("nyl").joinpath("moved.json").read_bytes()))


def _moves(path: str) -> list[str]:
    """Return a module's path followed by each later one."""
    successor = _table()["modules"].get(path)
    return [path, *_moves(successor)] if successor else [path]


def _resolve(module: str, aliases: dict[str, str], name: str) -> object:
    if name not in aliases:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    import pkgutil

    path, _, attribute = aliases[name].partition(":")
    return pkgutil.resolve_name(f"{_moves(path)[-1]}:{attribute}")
