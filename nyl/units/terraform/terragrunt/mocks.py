"""Remove `mock_outputs` from a checkout, so that Terragrunt fails where it would otherwise use a mock."""

import json
import os
import re
import shutil
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from nyl.units.driver import ExecutionContext
from nyl.units.terraform.analysis.parser import attribute_ranges
from nyl.units.terraform.analysis.terragrunt.config import TerragruntConfig

_MOCKS = "mock_outputs"
_ASSIGNMENT = re.compile(rb"(?<![\w.-])mock_outputs\s*=(?![=>])")


class MockFiles:
    """The files in the checkout at `root` that can give a unit mocks. Raises OSError."""

    def __init__(self, config: TerragruntConfig, root: Path, context: ExecutionContext) -> None:
        self._root = root
        self._context = context
        # A symlink can lead out of the checkout, to a file that is not nyl's to edit.
        resolved = {Path(os.path.realpath(file)) for file in _configuration_files(config, root)}
        texts = {file: file.read_bytes() for file in resolved if file.is_relative_to(root) and file.is_file()}
        self._originals = {file: text for file, text in texts.items() if _MOCKS.encode() in text}
        self.are_removed = False

    def remove(self) -> None:
        """Replace each mock with `{}`."""
        self.are_removed = bool(self._originals)
        # Otherwise `git describe --dirty` in a hook or in `run_cmd` would see the edits.
        self._update_index("--assume-unchanged")
        for file, text in self._originals.items():
            file.write_bytes(without_mocks(text, is_json=file.suffix == ".json"))

    def restore(self) -> None:
        """Undo `remove`. A reset of the checkout would skip files that Git assumes to be unchanged."""
        if not self.are_removed:
            return
        for file, text in self._originals.items():
            file.write_bytes(text)
        self._update_index("--no-assume-unchanged")

    def _update_index(self, option: str) -> None:
        if not shutil.which("git", path=self._context.variables.get("PATH")):
            return
        by_repository = defaultdict[Path, list[str]](list)
        for file in self._originals:
            repository = next(each for each in file.parents if each == self._root or (each / ".git").exists())
            by_repository[repository].append(str(file.relative_to(repository)))
        for repository, files in by_repository.items():
            if (repository / ".git").exists():
                self._context.run(["git", "update-index", option, "--", *files], cwd=repository)


def without_mocks(content: bytes, *, is_json: bool = False) -> bytes:
    """Replace the `mock_outputs` of each `dependency` block with `{}`. An HCL file keeps its line numbers."""
    if is_json:
        return _json_without_mocks(content)
    try:
        ranges = attribute_ranges(content, "dependency", _MOCKS)
    except SyntaxError:
        # Terragrunt may accept the file. This discards a value without knowing where it ends.
        return _ASSIGNMENT.sub(rb"\g<0> true ? null :", content)
    for start, end in reversed(ranges):
        content = content[:start] + b"{" + b"\n" * content.count(b"\n", start, end) + b"}" + content[end:]
    return content


def _json_without_mocks(content: bytes) -> bytes:
    try:
        document = json.loads(content)
    except ValueError:  # Terragrunt cannot read it either
        return content
    groups = (group for body in _objects(document) for group in _objects(body.get("dependency")))
    dependencies = (block for group in groups for labeled in group.values() for block in _objects(labeled))
    blocks = [block for block in dependencies if _MOCKS in block]
    for block in blocks:
        block[_MOCKS] = {}
    return json.dumps(document, indent=2).encode() if blocks else content


def _objects(value: Any) -> list[dict[str, Any]]:
    """HCL's JSON syntax accepts a list of objects wherever it accepts one."""
    return [each for each in (value if isinstance(value, list) else [value]) if isinstance(each, dict)]


def _configuration_files(config: TerragruntConfig, root: Path) -> Iterator[Path]:
    """Yield the unit's files, and all of the checkout's if only Terragrunt can determine which ones it reads."""
    yield from (root / file.body.location.file for file in config.files)
    if config.unread:
        yield from root.rglob("*.hcl")
        yield from root.rglob("*.hcl.json")
