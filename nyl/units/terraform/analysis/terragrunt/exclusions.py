"""Find the settings with which `terragrunt run --all` leaves a unit out."""

import posixpath
import re
from collections.abc import Iterable, Iterator
from pathlib import PurePosixPath

from nyl.core.diagnostics import Location
from nyl.units.inputs import Exclusion
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.terragrunt.config import TerragruntConfig
from nyl.units.terraform.analysis.values import ANY, is_known

_FILTER_PREFIXES = {".terragrunt-excludes": "", ".terragrunt-filters": "!"}
"""The files that list excluded units, each with the prefix of such a line."""
_WILDCARDS = {"**": ".*", "*": "[^/]*", "?": "[^/]"}
_TRUE = (True, "true")
_FALSE = (None, False, "false")
ALLOW_TEARDOWN = "to tear the unit down, change the setting that excludes it, commit, and run this command again"


def find_exclusion(config: TerragruntConfig, command: str = "apply") -> Exclusion | None:
    """Return why `run --all` skips, or may skip, the unit's `apply` or `destroy`."""
    block = _block_exclusion(config, command)
    if block is not None and block.is_certain:
        return block
    return listed_exclusion(config.reads.tree, config.directory) or block


def listed_exclusion(tree: SourceTree, directory: str) -> Exclusion | None:
    """Return the entry of an excludes or filters file that matches a directory, which need not exist."""
    location = next(_matching_filters(tree, directory), None)
    return Exclusion(f"the entry at {location}") if location else None


def needs_no_unit(tree: SourceTree, directory: str) -> bool:
    """Return whether `run --all apply` skips a directory, and no other because of it.

    That must hold whatever `get_env` returns. Features have their defaults.
    """
    config = TerragruntConfig(tree, directory, lambda name, default: default if name == "TG_FEATURE" else ANY)
    exclusion = find_exclusion(config)
    if exclusion is None or not exclusion.is_certain:
        return False
    if listed_exclusion(tree, directory) is not None:
        return True
    # Only a unit's own block holds its dependencies, which nyl would otherwise apply.
    has_dependencies = bool(config.blocks("dependency") or config.blocks("dependencies"))
    return not (exclusion.includes_dependencies and has_dependencies)


def _block_exclusion(config: TerragruntConfig, command: str) -> Exclusion | None:
    blocks = config.blocks("exclude")
    if not blocks:
        return Exclusion("an `exclude` block", is_certain=False) if config.unread else None
    condition, actions, dependencies = (
        config.setting("exclude", name) for name in ("if", "actions", "exclude_dependencies")
    )
    is_listed = isinstance(actions, list) and lists_action(filter(is_known, actions), command)
    is_unlisted = isinstance(actions, list) and all(map(is_known, actions)) and not is_listed
    if (condition in _FALSE or is_unlisted) and not config.unread:
        return None
    setting = f"the `exclude` block at {blocks[-1][0]}"
    if is_listed and condition in _TRUE and not config.unread:
        return Exclusion(setting, dependencies in _TRUE)
    return Exclusion(setting, dependencies not in _FALSE, is_certain=False)


def lists_action(actions: Iterable[str], command: str) -> bool:
    """Return whether the `actions` of an `exclude` block cover `apply` or `destroy`."""
    return any(action in ("all", "all_except_output") or action.lower() == command for action in actions)


def _matching_filters(tree: SourceTree, directory: str) -> Iterator[Location]:
    """Terragrunt reads these files in the directory where `run --all` starts, which can be any parent."""
    unit = PurePosixPath(directory)
    for parent in unit.parents:
        for name, prefix in _FILTER_PREFIXES.items():
            file = str(parent / name)
            content = tree.read(file) if tree.is_file(file) else None
            for number, line in enumerate((content or b"").decode(errors="replace").splitlines(), 1):
                entry = line.strip()
                if entry.startswith(prefix) and _matches(entry.removeprefix(prefix), unit.relative_to(parent)):
                    yield Location(file, number)


def _matches(entry: str, path: PurePosixPath) -> bool:
    """An entry with a slash or in braces is a glob for the path. Any other is a glob for the directory's name."""
    if entry.startswith("{") and entry.endswith("}"):
        return _matches_glob(posixpath.normpath(entry[1:-1]), str(path))
    if "/" in entry:
        return _matches_glob(posixpath.normpath(entry), str(path))
    return _matches_glob(entry.removeprefix("name="), path.name)


def _matches_glob(glob: str, text: str) -> bool:
    parts = re.split(r"(\*\*|\*|\?)", glob)
    return re.fullmatch("".join(_WILDCARDS.get(part) or re.escape(part) for part in parts), text) is not None
