"""The types with which a driver declares a unit's inputs."""

import posixpath
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.units.source_tree import SourceTree


def literal_glob(path: str) -> str:
    """Escape the wildcard characters in a path."""
    return re.sub(r"[\\*?\[]", r"\\\g<0>", path)


@dataclass(frozen=True)
class SourceField:
    """A spec field that refers to a path in the source commit or in another revision.

    `pointer` locates the field in the spec. `repository` is a URL and `repository_ref` the name of a GitRepository; the
    default is the project's repository. Without `revision`, the field reads the source commit.
    """

    pointer: str
    path: str
    repository: str | None = None
    repository_ref: str | None = None
    revision: str | None = None
    commit: str | None = None


@dataclass(frozen=True)
class DeclaredSource:
    """One of a unit's sources, with the files that the unit declares in it."""

    tree: SourceTree
    directory: str
    """The directory that paths in the spec are relative to."""
    matches: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The files that each glob selects, from the repository root."""
    excluded: frozenset[str] = frozenset()
    """The files that the unit's `!` globs exclude."""

    @property
    def files(self) -> frozenset[str]:
        """All declared files."""
        return frozenset[str]().union(*self.matches.values())

    def locate(self, path: str) -> str:
        """Convert a path in the spec to a path from the repository root."""
        return posixpath.normpath(posixpath.join(self.directory, path).lstrip("/"))


@dataclass(frozen=True)
class Exclusion:
    """A setting in a unit's own files that forbids executing it."""

    setting: str
    """Such as "the `exclude` block at root.hcl:3"."""
    includes_dependencies: bool = False
    """Whether it also excludes the unit's direct dependencies."""
    is_certain: bool = True
    """False if only the unit's tool can evaluate the setting's condition. The unit is then not held."""


@dataclass(frozen=True)
class DiscoveredInputs:
    """Existing files, from the repository root, to add to a unit's execution key and checkout."""

    required: frozenset[str] = frozenset()
    """Files that the unit reads. A Git LFS pointer among them is an error, as is a submodule without `submodules`."""
    possible: frozenset[str] = frozenset()
    """Files that the unit may read. A submodule or Git LFS pointer among them is skipped with a warning."""
    full_checkout: bool = False
    """Check out whole commits although the inputs are `private`."""
    warnings: tuple[Diagnostic, ...] = ()
    unused: frozenset[str] = frozenset()
    """Declared files that cannot affect the unit. They are checked out, but left out of the execution key."""
    has_outside_inputs: bool = False
    """Whether the unit's plan also reads data that is not in the commit, such as another unit's state."""
    exclusion: Exclusion | None = None
    """If set, the unit is held whenever it would run."""


@dataclass(frozen=True)
class InputFiles:
    """Files included in the execution key: globs in one source ('' is the source commit's project directory).

    Globs can contain `{a,b}`. A leading `!` removes files that earlier globs selected.

    With `ignore`, the globs are literal directory names, filtered by the first ignore file that exists (see
    `nyl.units.ignoring`). A private checkout always contains that file, but the key includes it only if it is selected.
    """

    globs: tuple[str, ...]
    source: str = ""
    ignore: tuple[str, ...] = ()
    follow_symlinks: bool = False
    """Allow symlinks in the part of a glob that precedes its first wildcard. Both links and targets are inputs."""
    discover: Callable[[DeclaredSource, DeclaredSource], DiscoveredInputs] | None = field(default=None, compare=False)
    """Finds more inputs in `source`. Receives that source and the project's, and must not run any tool.

    It also runs in `nyl validate`, where references are unresolved.
    """
    submodules: bool = False
    """Allow submodules as inputs. Their commits become part of the key."""


@dataclass(frozen=True)
class Inputs:
    """A unit's inputs. A unit gets a clone of each source, or if it is `private`, only these files from it.

    A private unit without sources, files or a fingerprint gets an empty directory. With `execution_only`, verification,
    inspection and teardown receive no source fields, so they work even if those sources are no longer available.
    """

    sources: tuple[SourceField, ...] = ()
    files: tuple[InputFiles, ...] = ()
    fingerprint: tuple[str, ...] | None = None
    """A command whose output is added to the execution key."""
    private: bool = False
    requires_commit: bool = False
    execution_only: bool = False

    @property
    def needs_checkout(self) -> bool:
        """Whether anything is checked out for the unit."""
        return not self.private or bool(self.sources or self.files or self.fingerprint)

    @property
    def afterwards(self) -> "Inputs":
        """The inputs of verification, inspection and teardown."""
        if self.execution_only:
            return replace(self, sources=(), files=())
        files = []
        for selection in self.files:
            needs_discovery = self.private or selection.source
            files.append(selection if needs_discovery else replace(selection, discover=None))
        return replace(self, files=tuple(files))
