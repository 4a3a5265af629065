"""Remove `mock_outputs` from a checkout, so that Terragrunt fails where it would otherwise use a mock.

A disabled dependency keeps its mocks. They are its only values, and `terragrunt apply` deploys them.
"""

import os
import shutil
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path

from nyl.units.driver import ExecutionContext
from nyl.units.terraform.analysis.terragrunt.command_tracing import is_marked
from nyl.units.terraform.analysis.terragrunt.config import TerragruntConfig
from nyl.units.terraform.terragrunt.mock_edits import MOCKS, MockEdit, choose_edits, optional_labels, without_mocks


class MockFiles:
    """The files in the checkout at `root` that can give a unit mocks. Raises OSError."""

    def __init__(self, config: TerragruntConfig, root: Path, context: ExecutionContext) -> None:
        self._root = root
        self._context = context
        # A symlink can lead out of the checkout, to a file that is not nyl's to edit.
        resolved = {Path(os.path.realpath(file)) for file in _configuration_files(config, root)}
        texts = {file: file.read_bytes() for file in resolved if file.is_relative_to(root) and file.is_file()}
        self._originals = {file: text for file, text in texts.items() if MOCKS.encode() in text}
        variants = [variant.traced("plan", "apply", "destroy").dependencies for variant in config.variants]
        dependencies = variants[0]
        # Edits go by label, and a file that `read_terragrunt_config` reads can use a label for another dependency.
        counts = Counter(each.name for each in dependencies)
        self._unambiguous = {label for label, count in counts.items() if count == 1 and not config.unread}
        disabled = {each.name for each in dependencies if not (each.is_enabled or each.is_overridable)}
        self._edits = choose_edits(texts, optional_labels([each for variant in variants for each in variant]))
        self._edits |= dict.fromkeys(disabled & self._unambiguous, MockEdit.KEEP)
        rendered = config.traced("plan", "render").dependencies
        self.unknown_to_render = {each.name for each in rendered if is_marked(each.enabled)}
        """The dependencies that `terragrunt render` may report as disabled although a plan enables them."""
        self.are_removed = False

    def remove(self) -> None:
        """Remove the mocks of the enabled dependencies."""
        self.are_removed = bool(self._originals)
        # Otherwise `git describe --dirty` in a hook or in `run_cmd` would see the edits.
        self._update_index("--assume-unchanged")
        self._write()

    @property
    def undecided(self) -> set[str]:
        """The dependencies whose mocks are forbidden, because nyl does not know whether they are enabled."""
        return {label for label, edit in self._edits.items() if edit is MockEdit.FORBID and self.are_removed}

    def decide(self, is_enabled: Mapping[str, bool]) -> bool:
        """Empty the mocks of the enabled dependencies, and restore those of the others. Return whether a file changed.

        Terragrunt rejects a dependency without outputs if its mocks are forbidden, but accepts it if they are empty. It
        also rejects a disabled one if an exposed include, which it evaluates separately, lacks the `enabled`.
        """
        edits = {label: edit for label, edit in self._edits.items() if not is_enabled.get(label)}
        edits |= {label: MockEdit.KEEP for label in self._unambiguous if is_enabled.get(label) is False}
        if edits == self._edits:
            return False
        self._edits = edits
        self._write()
        return True

    def _write(self) -> None:
        for file, text in self._originals.items():
            file.write_bytes(without_mocks(text, self._edits, is_json=file.suffix == ".json"))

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


def _configuration_files(config: TerragruntConfig, root: Path) -> Iterator[Path]:
    """Yield the unit's files, and all of the checkout's if only Terragrunt can determine which ones it reads."""
    yield from (root / file.body.location.file for file in config.files)
    if config.unread:
        yield from root.rglob("*.hcl")
        yield from root.rglob("*.hcl.json")
