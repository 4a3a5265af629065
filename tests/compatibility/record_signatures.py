"""Record the signatures that a release offered, from its source in Git.

    .venv/bin/python -m tests.compatibility.record_signatures 0.12.0

Each line is a module with its functions, classes, methods and properties, such as
`nyl.a f(x,y?,*,z) C(x) C.m(self) C.p`. A `?` marks a parameter with a default.
"""

import importlib
import inspect
import pkgutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from enum import Enum
from functools import cached_property
from pathlib import Path

from scripts.versions import COMMITS


def signature(function) -> inspect.Signature:
    """Like `inspect.signature`, which fails for a Struct with a type that only the type checker imports."""
    try:
        return inspect.signature(function)
    except NameError:
        fields = function.__struct_fields__
        defaults = [inspect.Parameter.empty] * (len(fields) - len(function.__struct_defaults__))
        defaults += [0] * len(function.__struct_defaults__)
        kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
        return inspect.Signature(
            [inspect.Parameter(name, kind, default=default) for name, default in zip(fields, defaults, strict=True)]
        )


def parameters(function) -> str:
    """Format a signature without annotations. An optional parameter with an underscore is private."""
    public = [
        each.replace(annotation=each.empty, default=each.empty if each.default is each.empty else 0)
        for each in signature(function).parameters.values()
        if not each.name.startswith("_") or each.default is each.empty
    ]
    return str(inspect.Signature(public)).replace(" ", "").replace("=0", "?")


def signatures(name: str, value) -> Iterator[str]:
    """Yield the signature of a function, or of a class and its public methods and properties."""
    if not inspect.isclass(value):
        yield name + parameters(value)
        return
    if issubclass(value, Enum) or getattr(value, "_is_protocol", False):
        yield name  # Nobody constructs these, and nyl calls a protocol's methods by position.
        return
    try:
        yield name + parameters(value)
    except ValueError:  # The constructor is built in.
        yield name
    fields = inspect.get_annotations(value)  # A field's default can be a function too.
    for method, member in vars(value).items():
        if method in fields or method.startswith("_"):
            continue
        if isinstance(member, property | cached_property):
            yield f"{name}.{method}"
        elif inspect.isfunction(member) or isinstance(member, classmethod | staticmethod):
            yield f"{name}.{method}{parameters(getattr(value, method))}"


def lines(package: Path) -> Iterator[str]:
    """Yield a line for each offered module. In a release with `nyl.api`, all other modules are internal."""
    has_api = (package / "api").exists()
    paths = (
        ["nyl.api", "nyl.api.testing"]
        if has_api
        else [each.name for each in pkgutil.walk_packages([str(package)], "nyl.")]
    )
    for path in sorted(path for path in paths if "._" not in path):
        module = importlib.import_module(path)
        offered = []
        for name, value in sorted(vars(module).items()):
            if not (inspect.isclass(value) or inspect.isfunction(inspect.unwrap(value))) or name.startswith("_"):
                continue
            is_offered = name in module.__all__ if has_api else (value.__module__, value.__name__) == (path, name)
            if is_offered:
                offered += signatures(name, value)
        if offered:
            yield " ".join([path, *offered]) + "\n"


def main(release: str) -> None:
    here = Path(__file__).parent
    archive = subprocess.check_output(["git", "archive", COMMITS[release], "nyl"], cwd=here.parents[1])
    with tempfile.TemporaryDirectory() as source:
        subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
        sys.path.insert(0, source)
        (here / "fixture" / release / "signatures.txt").write_text("".join(lines(Path(source, "nyl"))))


if __name__ == "__main__":
    main(sys.argv[1])
