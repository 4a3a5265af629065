"""Find the paths that a module reads, but that Git ignores, such as the results of a build.

For example, `filemd5("dist/app.zip")` works after a local build, but fails in a clone if `.gitignore` lists `dist/`.

In evaluated paths, `ANY` stands for unknown text, and `CLONE` for the absolute path of the repository root.
"""

import os
import posixpath
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path, PurePosixPath

lazy from pathspec import GitIgnoreSpec

from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.evaluation import Frame, Scope
from nyl.units.terraform.analysis.file_reads import FileReads, is_hidden
from nyl.units.terraform.analysis.scan import LOCAL_FILES, LOCAL_PATH_ARGUMENTS, block_arguments, runs_program
from nyl.units.terraform.analysis.syntax import Expression, HclBlock
from nyl.units.terraform.analysis.values import ANY, CLONE, options

_AMBIGUOUS_ARGUMENTS = ("filename", "source")
"""These can also be remote names, so only a value such as `${path.module}/app.zip` counts as a path."""


def ignored_paths(blocks: Sequence[tuple[Scope, HclBlock]], reads: FileReads, worktree: Path) -> list[str]:
    """Return the ignored paths and globs that the blocks read and do not write, from the repository root."""
    needed = _read_by_functions(blocks, reads, worktree)
    # Functions read their files during the plan, but a program can create the file that an argument refers to.
    if not any(runs_program(block) for _, block in blocks):
        needed |= _repository_paths(reads, [path for scope, block in blocks for path in _read_arguments(scope, block)])
    written = _repository_paths(reads, [path for scope, block in blocks for path in _written_arguments(scope, block)])
    ignored = []
    for path in needed:
        is_written_by_init = ".terraform" in path.split("/")
        if is_written_by_init or _is_written(path, written) or _is_tracked_or_external(reads.tree, path):
            continue
        # An untracked path that exists is ignored. For a missing one, the `.gitignore` files decide.
        glob = path.replace(ANY, "*")
        if _has_content(worktree / glob) or _matches_gitignore(reads.tree, glob):
            ignored.append(glob)
    return sorted(ignored)


def _read_by_functions(blocks: Sequence[tuple[Scope, HclBlock]], reads: FileReads, worktree: Path) -> set[str]:
    # Evaluating a call such as `file(...)` makes the scope record its path in `reads`. The values are not needed.
    for scope, block in blocks:
        if _calls_file_function(block):
            list(block_arguments(scope, block, Frame((block.location.file,))))
    # The module works without an optional file, as in `try(file(...), "")`, so that file counts only if it exists.
    existing_optional = {path for path in reads.optional if (worktree / path).is_file()}
    return (reads.needed - reads.optional) | existing_optional


def _calls_file_function(block: HclBlock) -> bool:
    return any(map(_is_file_call, block.attributes.values())) or any(map(_calls_file_function, block.blocks))


def _is_file_call(expression: Expression) -> bool:
    kind, detail, *operands = expression
    if kind == "call" and detail[0].startswith(("file", "templatefile")):  # `detail` is `(function, line)`
        return True
    return any(map(_is_file_call, operands))


def _read_arguments(scope: Scope, block: HclBlock) -> Iterator[str]:
    if block.type in ("resource", "data", "module"):
        yield from _strings(scope, block, *LOCAL_PATH_ARGUMENTS)
    if block.type in ("resource", "data"):
        values = _strings(scope, block, *_AMBIGUOUS_ARGUMENTS)
        yield from (value for value in values if value.startswith(("./", "../", CLONE)))


def _written_arguments(scope: Scope, block: HclBlock) -> Iterator[str]:
    yield from _strings(scope, block, "output_path")
    if block.type == "resource" and block.labels[:1] in LOCAL_FILES:
        yield from _strings(scope, block, "filename")


def _strings(scope: Scope, block: HclBlock, *names: str) -> Iterator[str]:
    values = (value for name in names if name in block.attributes for value in options(scope.attribute(block, name)))
    return (value for value in values if isinstance(value, str))


def _repository_paths(reads: FileReads, paths: Sequence[str]) -> set[str]:
    """Convert paths to ones from the repository root, and omit those outside it."""
    root = f"{CLONE}/"
    return {path.removeprefix(root) for path in map(reads.absolute, paths) if path.startswith(root)}


def _is_written(path: str, written: set[str]) -> bool:
    """Return whether a written path may be `path`, or be in the directory `path`."""
    read = path.replace(ANY, "*")
    files = (file.replace(ANY, "*") for file in written)
    return any(fnmatchcase(file, read) or fnmatchcase(read, file) or file.startswith(f"{read}/") for file in files)


def _is_tracked_or_external(tree: SourceTree, path: str) -> bool:
    resolved = tree.resolve(path).path  # None if it leads outside the repository or into a symlink loop
    if resolved is None or resolved in tree.entries or tree.submodules_above(resolved):
        return True
    # A directory with only dotfiles, such as `.gitkeep`, does not count as tracked.
    return not all(map(is_hidden, tree.files(resolved)))


def _has_content(path: Path) -> bool:
    """Return whether a path is a file, or a directory with more than dotfiles. Git omits an empty one anyway."""
    return path.is_file() or any(not is_hidden(name) for _, _, names in os.walk(path) for name in names)


def _matches_gitignore(tree: SourceTree, path: str) -> bool:
    # The path may be a directory, which `dist/` and `dist/*` match only through its contents.
    candidates = (path, f"{path}/*")
    for parent in PurePosixPath("/", path, "*").parents:  # the nearest file takes precedence
        directory = str(parent).lstrip("/")
        text = (tree.read(posixpath.join(directory, ".gitignore")) or b"").decode(errors="replace")
        try:
            patterns = GitIgnoreSpec.from_lines(text.splitlines())
        except ValueError:  # Git skips an invalid pattern, but the library rejects the file
            continue
        for candidate in candidates:
            is_ignored = patterns.check_file(posixpath.relpath(f"/{candidate}", parent)).include
            if is_ignored is not None:
                return is_ignored
    return False
