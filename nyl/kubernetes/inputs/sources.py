"""The sources from which a DeploymentTarget reads the values of its Releases' inputs.

The target binds each input to a source, which `InputSources` reads. This binding reads from the publication branch, to
which the target's manifests are pushed:

    image:
      fromPublication:
        path: state/images.json                     # a "state file" on that branch
        carryFileFromWorktree: build/images.json    # an optional "carry file", which is an untracked build output

If the carry file exists, nyl reads it instead, and publishes it as the state file. Such a state file is "carried".

nyl publishes an "ownership index" with the manifests. It lists the files that nyl owns, including carried state files.
nyl deletes an owned state file when no binding refers to it any more, like any other obsolete file. The index also has
a digest of each source and value, under its path or a key such as `@carried/state/images.json`.
"""

import os
import shlex
import stat
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any, Protocol

from msgspec import Struct, field

from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.git.repository import Repository
from nyl.kubernetes.model.resources import DeploymentTarget, ReleaseAddress
from nyl.kubernetes.sources.download_readers import Direct
from nyl.kubernetes.sources.downloads import DownloadReader
from nyl.kubernetes.sources.git_files import GitFiles
from nyl.project.files.paths import ancestor_directories, local_file, local_path, regular_file
from nyl.project.files.trees import WholeTree
from nyl.project.repositories import RepositoryLocation

RESERVED = "@"
"""Prefix of index keys that are not paths."""


class SourceFile(Struct, frozen=True):
    """A project file. `path` is relative to the repository root."""

    path: str
    content: bytes


class GitLock(Struct, frozen=True):
    """A `fromGit` source: a file at `commit`, which pins the branch or tag `revision`.

    `owner` is for messages, such as `the binding shop/web/image of DeploymentTarget production`.
    """

    repository: RepositoryLocation
    revision: str
    commit: str
    path: str
    owner: str

    @property
    def key(self) -> str:
        """The file's key in the ownership index, and among the project's vendored files."""
        return f"@git/{self.repository.url}@{self.commit}/{self.path}"


class PublishedCommit(Protocol):
    """The commit of the publication branch from which state files are read."""

    commit: str | None
    """None if the branch does not exist or is unknown offline."""
    is_cached: bool
    """Whether the commit comes from an earlier fetch."""

    def read(self, path: str) -> bytes | None:
        """Read a regular file under the target's `pathPrefix`, or return None if it does not exist."""


class InputSources(Protocol):
    """Reads binding sources. Every method raises NylError on failure."""

    @property
    def state(self) -> PublishedCommit:
        """The target's publication branch, accessed only if a binding needs it."""

    def file(self, path: str) -> SourceFile:
        """Read a `fromFile` source. `path` is relative to the project, or to the repository if it starts with `/`."""

    def git(self, lock: GitLock) -> bytes:
        """Read a `fromGit` source at its locked commit."""

    def carry(self, path: str) -> bytes | None:
        """Read a `carryFileFromWorktree` file, or return None if it does not exist."""


class UnitValues(Struct, frozen=True):
    """The values of a target's `fromUnit` bindings. If `values` is None, all are reported as unknown."""

    values: Mapping[str, Mapping[str, Any]] | None = None
    """Such as `{"shop/web": {"image": "web:1.2"}}`: by the Release's key, and then by input name."""

    def is_known(self, key: str, name: str) -> bool:
        """Check whether a binding's value is known."""
        return self.values is not None and name in self.values.get(key, {})


UNKNOWN = UnitValues()
"""Used to list bindings without resolving them."""


def describe_promotion_reference(reference: Mapping[str, Any]) -> str:
    """Describe a reference, such as `promoted value image of path dev-to-staging`."""
    path = f" of path {reference['path']}" if "path" in reference else ""
    return f"promoted value {reference.get('value')}{path}"


def describe_unit_reference(reference: Mapping[str, Any]) -> str:
    """Describe a reference, such as `output host of unit infra/database`."""
    unit = f"{reference['environment']}/{reference['unit']}" if "environment" in reference else reference["unit"]
    if "output" in reference:
        return f"output {reference['output']} of unit {unit}"
    return f"artifact {reference['artifact']}{reference.get('pointer', '')} of unit {unit}"


def check_path(path: str) -> None:
    """Raise NYL-PATH-REFUSED if a source path starts with the reserved prefix."""
    if path.startswith(RESERVED):
        message = f"The path {path} starts with {RESERVED}, which is reserved in the ownership index."
        raise NylError(Code.PATH_REFUSED, message, "rename the file or its directory", location=Location(path))


def input_key(address: ReleaseAddress, name: str) -> str:
    """Return the index key of an input's value."""
    return f"@input/{address}/{name}"


def input_digest(value: Any) -> str:
    """Return the hex SHA-256 of a value's canonical JSON. Integers keep their full precision."""
    return digest(value).removeprefix("sha256:")


def publication_key(path: str) -> str:
    """Return the index key of a state file read from the publication branch."""
    return f"@publication/{path}"


def carried_key(path: str) -> str:
    """Return the index key of a state file read from its carry file."""
    return f"@carried/{path}"


class CarryFiles:
    """Reads each carry file once, so that every render in a run sees the same bytes."""

    def __init__(self, repository: Repository, root: Path, project_folder: str) -> None:
        """`root` is the working tree's root, even when a commit is rendered."""
        self._repository = repository
        self._root = root
        self._folder = project_folder
        self._contents: dict[str, bytes | None] = {}

    def read(self, path: str) -> bytes | None:
        """Return a carry file's content, or None if it does not exist.

        Raises NYL-PATH-REFUSED for a path outside the working tree or through a symlink, NYL-STATE-PATH for a tracked
        or non-regular file, and NYL-FILE-INACCESSIBLE.
        """
        resolved = local_path(path, self._folder)
        if resolved not in self._contents:
            self._contents[resolved] = self._read(path, resolved)
        return self._contents[resolved]

    def _read(self, path: str, resolved: str) -> bytes | None:
        for folder in ancestor_directories(resolved):
            if (self._root / folder).is_symlink():
                fix = "use the path of the symlink's target"
                raise NylError(Code.PATH_REFUSED, f"The carry file {path} is under the symlink {folder}.", fix)
        tracked = self._repository.checked("--literal-pathspecs", "ls-files", "-z", "--", f"{self._root / resolved}")
        if tracked:
            message = f"The carry file {path} is tracked by Git, but must be an untracked build output."
            fix = f"run `git rm --cached -- {shlex.quote(resolved)}` and add the file to .gitignore"
            raise NylError(Code.STATE_PATH, message, fix)
        return _read_regular_file(self._root / resolved, path)


class ProjectSources(Struct, frozen=True, dict=True):
    """Implements `InputSources`. `tree` has the project's files, committed or not."""

    tree: WholeTree
    git_files: GitFiles
    carry_files: CarryFiles
    open_state: Callable[[], PublishedCommit]
    artifacts: DownloadReader = field(default_factory=Direct)
    """Provides `fromGit` files from their vendored copies or fetches them, depending on the vendor policy."""
    vendor_folder: str | None = None
    """The directory of vendored files, relative to the repository root."""

    @cached_property
    def state(self) -> PublishedCommit:
        """The target's publication branch, loaded on first use."""
        return self.open_state()

    def file(self, path: str) -> SourceFile:
        """Read a `fromFile` source. Raises NYL-PATH-REFUSED, NYL-SOURCE-INPUT and NYL-FILE-INACCESSIBLE."""
        resolved = local_file(self.tree, self.tree.project_folder, path, self.vendor_folder)
        check_path(resolved)
        return SourceFile(resolved, self.tree.read_many([resolved])[resolved])

    def git(self, lock: GitLock) -> bytes:
        """Read a `fromGit` source. Raises NYL-SOURCE-MISSING, NYL-SOURCE-INPUT and NYL-REMOTE-UNAVAILABLE."""
        return self.artifacts.read(lock.key, lambda: self._fetch(lock))

    def carry(self, path: str) -> bytes | None:
        """Read a carry file. Raises NYL-PATH-REFUSED, NYL-STATE-PATH, NYL-FILE-INACCESSIBLE."""
        return self.carry_files.read(path)

    def _fetch(self, lock: GitLock) -> bytes:
        tree = self.git_files.tree(lock.repository.url, lock.commit, lock.owner)
        resolved = regular_file(tree, "", lock.path)
        return tree.read_many([resolved])[resolved]


def carry_paths(target: DeploymentTarget, project_folder: str) -> frozenset[str]:
    """Return the repository paths of a target's carry files. These do not count as uncommitted changes."""
    paths = set()
    for _, fields in publication_bindings(target):
        if "carryFileFromWorktree" in fields:
            with suppress(NylError):  # Rendering reports the error.
                paths.add(local_path(fields["carryFileFromWorktree"], project_folder))
    return frozenset(paths)


def publication_bindings(target: DeploymentTarget) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield the Release's key, `<group>/<release>`, and the unparsed fields of each `fromPublication` binding."""
    for key, raw_bindings in target.release_inputs.items():
        for raw in raw_bindings.values():
            if "fromPublication" in raw:
                yield key, raw["fromPublication"]


def read_only_paths(target: DeploymentTarget) -> frozenset[str]:
    """Return the paths of the read-only state files: those whose bindings have no carry file. Reads no file.

    If a user removes `carryFileFromWorktree` from a binding, nyl keeps the published file and stops owning it.
    """
    return frozenset(fields["path"] for _, fields in publication_bindings(target) if not _has_carry_file(fields))


def suspended_paths(target: DeploymentTarget, disabled_groups: Collection[str]) -> frozenset[str]:
    """Return the paths of the carried state files whose ApplicationGroup is disabled. nyl keeps and still owns them."""
    return frozenset(
        fields["path"]
        for key, fields in publication_bindings(target)
        if _has_carry_file(fields) and key.partition("/")[0] in disabled_groups
    )


def _read_regular_file(path: Path, name: str) -> bytes | None:
    try:
        mode = path.lstat().st_mode
        if not stat.S_ISREG(mode):
            file_type = (
                "a symlink" if stat.S_ISLNK(mode) else "a directory" if stat.S_ISDIR(mode) else "not a regular file"
            )
            message = f"The carry file {name} is {file_type}."
            raise NylError(Code.STATE_PATH, message, "replace it with a regular file")
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
        with os.fdopen(descriptor, "rb") as file:
            return file.read()
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError as error:
        message = f"The carry file {name} cannot be read: {error.strerror or error}."
        raise NylError(Code.FILE_INACCESSIBLE, message, "make the file readable") from None


def _has_carry_file(fields: Collection[str]) -> bool:
    return "carryFileFromWorktree" in fields
