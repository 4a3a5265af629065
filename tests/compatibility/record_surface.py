"""Write the names that users can depend on. `record` runs this with the release's Python."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

import click
import yaml

import nyl
from nyl import api
from nyl.api import testing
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


def main(file: Path) -> None:
    action = yaml.safe_load((PACKAGE / "project/scaffold/action/action.yml").read_bytes())
    surface = {
        "commands": dict(commands(root, "nyl")),
        "codes": " ".join(sorted(each.value for each in Code)),
        "action": {section: " ".join(action[section]) for section in ("inputs", "outputs")},
        "python": {module.__name__: " ".join(module.__all__) for module in (api, testing)},
    }
    file.write_text(json.dumps(surface, indent=1) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
