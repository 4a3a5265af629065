"""Write the names that users can depend on. `record` runs this with the release's Python."""

import ast
import importlib
import json
import sys
from collections.abc import Iterator
from pathlib import Path

import click
import yaml

import nyl
from nyl.cli.root import root
from nyl.core.codes import Code

PACKAGE = Path(nyl.__file__).parent


def commands(command: click.Command, path: str) -> Iterator[tuple[str, str]]:
    """Yield every command with its flags, including hidden ones."""
    options = [each for each in command.params if isinstance(each, click.Option)]
    yield path, " ".join(sorted({flag for each in options for flag in each.opts + each.secondary_opts}))
    if isinstance(command, click.Group):
        for name in getattr(command, "_entries", command.commands):
            yield from commands(command.get_command(click.Context(command), name), f"{path} {name}")


def definitions() -> Iterator[tuple[str, str]]:
    """Yield every module with its public functions and classes."""
    for file in sorted(PACKAGE.rglob("*.py")):
        module = ".".join(file.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(".__init__")
        nodes = [each for each in ast.parse(file.read_bytes()).body if isinstance(each, ast.FunctionDef | ast.ClassDef)]
        names = sorted({each.name for each in nodes if not each.name.startswith("_")})
        if names and "._" not in module and (file.parent / "__init__.py").exists():
            yield module, " ".join(names)


def python_names() -> dict[str, str]:
    """Return the offered names by module. In a release with `nyl.api`, all other modules are internal."""
    if not (PACKAGE / "api").exists():
        return dict(definitions())
    return {module: " ".join(importlib.import_module(module).__all__) for module in ("nyl.api", "nyl.api.testing")}


def main(file: Path) -> None:
    action = yaml.safe_load((PACKAGE / "project/scaffold/action/action.yml").read_bytes())
    surface = {
        "commands": dict(commands(root, "nyl")),
        "codes": " ".join(sorted(each.value for each in Code)),
        "action": {section: " ".join(action[section]) for section in ("inputs", "outputs")},
        "python": python_names(),
    }
    file.write_text(json.dumps(surface, indent=1) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
