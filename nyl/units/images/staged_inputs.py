"""Copy an image's build contexts and Dockerfile to a temporary directory, from which it is built.

With `context: {path: app}` and `*.log` in `app/.dockerignore`, `stage` copies `app` without its logs. The copy has
exactly the files in the execution key and the directories that are not ignored. Its modes do not depend on the umask.

The parameter `context` is the unit's `ExecutionContext`. Docker's directory is always called the *build context*.
"""

import os
import posixpath
import shutil
import stat
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from msgspec import Struct

from nyl.project.files.paths import ancestor_directories
from nyl.units.context import UnitContext
from nyl.units.driver import ExecutionContext
from nyl.units.ignoring import IgnoreRules, ignore_rules
from nyl.units.images.spec import IGNORE_FILES, ImageSpec
from nyl.units.inputs import SourceField


class StagingFailed(Exception):
    """A build context or the Dockerfile is missing."""


class Staged(Struct, frozen=True):
    """The paths passed to a builder, with ignore rules already applied."""

    context: Path
    """The main build context."""
    contexts: dict[str, Path]
    """The additional build contexts, by name."""
    dockerfile: Path
    """Stored separately with empty ignore files, so that the builder excludes no further files."""


def stage(spec: ImageSpec, context: ExecutionContext) -> Staged:
    """Copy the build inputs to the unit's temporary directory. Raises StagingFailed or OSError."""
    directory = context.temporary / "image"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(mode=0o700)
    copies = []
    for number, (source, ignore_files) in enumerate(spec.sources()):
        original = _locate(source, source.path, context)
        if not original.is_dir():
            raise StagingFailed(f"directory {source.path} does not exist")
        rules = _read_rules(_locate(source, path, context) for path in ignore_files)
        copies.append(directory / str(number))
        _copy_tree(original, copies[-1], rules.ignores, _committed_directories(source, context, rules))
    dockerfile = _stage_dockerfile(_locate(spec.context, spec.dockerfile_path, context), spec, directory)
    main_context, *named_contexts = copies
    return Staged(main_context, dict(zip(spec.contexts, named_contexts, strict=True)), dockerfile)


def missing_ignore_file(spec: ImageSpec, context: ExecutionContext) -> str | None:
    """Suggest an ignore file for a Dockerfile in a subdirectory of its build context, unless it already has one.

    Without `services/api/Dockerfile.dockerignore`, an edit to another service would also rebuild the API's image.
    """
    dockerfile = _locate(spec.context, spec.dockerfile_path, context)
    build_context = _locate(spec.context, spec.context.path, context)
    if build_context not in dockerfile.parent.parents:
        return None
    if any(Path(f"{dockerfile}{suffix}").is_file() for suffix in IGNORE_FILES):
        return None
    return f"{posixpath.normpath(spec.dockerfile_path)}.dockerignore"


def _locate(source: SourceField, path: str, context: ExecutionContext) -> Path:
    """Return a path in the checkout. `a/../b` becomes `b`, because the checkout has only inputs and may lack `a`."""
    return Path(os.path.normpath(context.located(path, source.pointer)))


def _read_rules(files: Iterable[Path]) -> IgnoreRules:
    for file in files:
        if file.is_file():
            return ignore_rules(file.read_bytes())
    return IgnoreRules()


def _committed_directories(source: SourceField, context: ExecutionContext, rules: IgnoreRules) -> set[str]:
    """List a build context's directories from its commit, as the checkout lacks those whose files are all ignored."""
    if not isinstance(context, UnitContext) or source.pointer not in context.listings:
        return set()  # Only the context that nyl creates for an execution lists the commit's files.
    checkout_root, all_files = context.roots[source.pointer], context.listings[source.pointer]
    directory = "/".join(_locate(source, source.path, context).relative_to(checkout_root).parts)
    committed_files = all_files.walk(directory, rules.prunes)  # skips the ignored directories
    return _parent_directories(committed_files)


def _parent_directories(paths: Iterable[str]) -> set[str]:
    """Return all directories that lead to these relative paths."""
    return {parent for path in paths for parent in ancestor_directories(path)}


def _copy_tree(source: Path, target: Path, ignores: Callable[[str], bool], committed_directories: set[str]) -> None:
    checked_out = list(_list_files(source))
    files = [path for path in checked_out if not ignores(path)]
    directories = {path for path in committed_directories | _parent_directories(checked_out) if not ignores(path)}
    # An ignored directory is needed too if a `!` pattern includes something in it.
    directories |= _parent_directories([*files, *directories])
    for path in ("", *sorted(directories)):
        # On a case-insensitive file system, two committed names can be one directory.
        (target / path).mkdir(exist_ok=True)
        (target / path).chmod(0o755)
    # BuildKit reuses a file from an earlier build if its path, size and modification time are equal. Set a precise
    # time, because the file system's clock could give the same time to different files of units that run in parallel.
    now = time.time_ns()
    for path in files:
        _stage_file(f"{source}/{path}", f"{target}/{path}", now)


def _list_files(directory: Path, prefix: str = "") -> Iterator[str]:
    """Yield the relative paths of files and symlinks."""
    for entry in list(os.scandir(directory)):
        if entry.is_dir(follow_symlinks=False):
            yield from _list_files(directory / entry.name, f"{prefix}{entry.name}/")
        else:
            yield prefix + entry.name


def _stage_file(file: str, target: str, time_ns: int) -> None:
    """Hard-link a file if it has the right mode, or else copy it. Paths are strings because `Path` is slow here."""
    current = os.lstat(file).st_mode
    if stat.S_ISLNK(current):
        Path(target).symlink_to(Path(file).readlink())
        return
    mode = 0o755 if current & stat.S_IXUSR else 0o644
    if stat.S_IMODE(current) != mode or not _try_link(file, target):
        shutil.copyfile(file, target)
        Path(target).chmod(mode)
    os.utime(target, ns=(time_ns, time_ns))


def _try_link(file: str, target: str) -> bool:
    try:
        os.link(file, target)
    except OSError:
        return False
    return True


def _stage_dockerfile(file: Path, spec: ImageSpec, directory: Path) -> Path:
    if not file.is_file():
        raise StagingFailed(
            f"Dockerfile {spec.dockerfile} is not a regular file in context {spec.context.path}; check "
            "`spec.dockerfile`"
        )
    staged = directory / "build" / "Dockerfile"
    staged.parent.mkdir()
    shutil.copyfile(file, staged)
    for suffix in IGNORE_FILES:
        staged.with_name(staged.name + suffix).touch()
    return staged
