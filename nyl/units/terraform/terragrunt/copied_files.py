"""Tell the files that a Terragrunt unit uses from those that Terragrunt only copies or parses.

With `source = "../../modules//app"`, `init` copies all of `modules` into Terragrunt's cache, where the tool and the
hooks then run. An edit of `modules/db/main.tf` must not run `app`, so a copied file counts only if its copy is read.

Every command also parses the configurations of the unit's dependencies and of theirs, and copies their directories.
Those files do not count, because `dependsOn` decides whether the unit runs after a dependency.
"""

import posixpath
from collections import Counter
from collections.abc import Collection, Iterator, Sequence, Set
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from nyl.git.worktree.inotify import Recording, watch_reads
from nyl.units.terraform.analysis.terragrunt.config import TerragruntConfig
from nyl.units.terraform.analysis.values import CLONE
from nyl.units.terraform.terragrunt import relay
from nyl.units.terraform.terragrunt.session import TerragruntSession


@contextmanager
def following_copies(session: TerragruntSession, recording: Recording) -> Iterator[None]:
    """Leave only the files that the unit uses in `recording`. Enter the block after `init`."""
    during_init = recording.take().keys()
    if not during_init:  # The reads are not watched, as on macOS.
        yield
        return
    with recording.paused():
        dependencies = dependencies_of(session.config)
    copy = _copy_directory(session.tool_directory)
    origins = _origins(session.config.sources, session.tool_directory.relative_to(copy), during_init)
    version = _version_of(copy)
    with ExitStack() as stack:
        in_copy = Recording(None)
        if watch := watch_reads(copy) if origins else None:
            stack.callback(watch.close)
            in_copy = stack.enter_context(watch.recording())
        yield
    after_init = recording.take()
    if _version_of(copy) != version:
        for origin in origins:
            after_init -= _repeated_copies(origin, copy, during_init, after_init)
    used = after_init.keys() | {origin + path for origin in origins for path in in_copy.paths}
    # Without a watch for the copy, as at inotify's limits, every copied file may be in use.
    used |= during_init if origins and watch is None else _opened_by_name(during_init)
    recording.update(used - files_of(dependencies, used, session.config))


def _version_of(copy: Path) -> bytes | None:
    """Return Terragrunt's digest of the originals' modification times."""
    with suppress(OSError):
        return (copy / ".terragrunt-source-version").read_bytes()
    return None


def _repeated_copies(origin: str, copy: Path, during_init: Set[str], after_init: Counter[str]) -> Counter[str]:
    """Count the reads with which Terragrunt has copied a directory again, as it does after a hook has written there.

    Each copy reads every file once, so a hook's own files are those that were read more often than the others.
    """
    originals = (path for path in during_init if path.startswith(origin))
    copied = [path for path in originals if (copy / path.removeprefix(origin)).is_file()]
    times = min((after_init[path] for path in copied), default=0)
    return Counter(dict.fromkeys(copied, times))


def _copy_directory(tool_directory: Path) -> Path:
    """Return `.terragrunt-cache/HASH/HASH`, which is the copy of the part of `source` before `//`."""
    directories = (tool_directory, *tool_directory.parents)
    return next((each for each in directories if each.parent.parent.name == relay.CACHE), tool_directory)


def _origins(sources: Collection[str], subdirectory: Path, during_init: Set[str]) -> set[str]:
    """Return the directories of the repository that may have been copied: `modules/` for `modules//app`.

    Only Terragrunt can evaluate a source such as `modules//${values.name}`. It is among the directories that `init`
    listed, and ends with the `subdirectory` in which the tool runs.
    """
    suffix = "".join(f"{part}/" for part in subdirectory.parts)
    listed = {path for path in during_init if f"/{path}".endswith(f"/{suffix}")}
    named = {path for path in listed if f"{CLONE}/{path}".removesuffix("/") in sources}
    return {path.removesuffix(suffix) for path in named or listed}


def _opened_by_name(paths: Set[str]) -> set[str]:
    """Return the files whose directory was not listed. A hook of `init` has read those, because a copy lists it."""
    files = (path for path in paths if path and not path.endswith("/"))
    return {path for path in files if posixpath.join(posixpath.dirname(path), "") not in paths}


def dependencies_of(config: TerragruntConfig) -> list[TerragruntConfig]:
    """Return the configurations of the direct and indirect dependencies whose blocks Terragrunt parses."""
    found = [config]
    for each in found:  # grows
        directories = {block.directory for block in each.dependencies if block.name and block.is_enabled}
        new = directories - {known.directory for known in found}
        found += (_with_locals(config, directory) for directory in new if directory is not None)
    return found[1:]


def _with_locals(consumer: TerragruntConfig, directory: str) -> TerragruntConfig:
    """Read a dependency. Its `inputs` may name an encrypted file, which neither Terragrunt nor nyl must open."""
    dependency = TerragruntConfig(consumer.reads.tree, directory, consumer.variable)
    for file in dependency.files:
        for block in file.body.nested("locals"):
            file.evaluate_block(block)
    return dependency


def files_of(dependencies: Sequence[TerragruntConfig], paths: Set[str], config: TerragruntConfig) -> set[str]:
    """Return the paths that belong to the dependencies, and not to the unit's own `config`."""
    own = posixpath.join(config.directory, "")
    directories = (posixpath.join(each.directory, "") for each in dependencies)
    # A dependency in a parent directory, such as `..`, contains the unit's own files.
    separate = tuple(directory for directory in directories if not own.startswith(directory))
    found = {path for path in paths if path.startswith(separate)}
    return found.union(*(each.reads.required for each in dependencies)) - config.reads.required
