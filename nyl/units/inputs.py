"""The types with which a driver declares the files that a unit reads. nyl hashes them into the execution key.

A *source* is a commit from which a unit reads: the source commit, or the one that a `SourceField` refers to. For the
spec `source: {path: modules/db, revision: v2}`, a driver's `inputs` method could return:

    Inputs(
        sources=(SourceField("/source", "modules/db", revision="v2"),),
        files=(InputFiles(("modules/db/**",), source="/source"),),
    )

If the files refer to further files, such as Terraform's local modules, nyl calls `InputFiles.discover`, and adds the
`DiscoveredInputs` that it returns.
"""

import posixpath
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.units.source_tree import SourceTree


def literal_glob(path: str) -> str:
    """Escape the wildcard characters in a path."""
    return re.sub(r"[\\*?\[]", r"\\\g<0>", path)


@dataclass(frozen=True)
class SourceField:
    """A spec field that refers to a path in the source commit or in another revision.

    `pointer` is the field's JSON Pointer. `repository` is a URL and `repository_ref` the name of a GitRepository; the
    default is the project's repository. Without `revision`, the field reads the source commit. `commit` pins
    `revision` to one of its commits.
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


class Exclusion(Struct, frozen=True):
    """A setting in a unit's own files that forbids executing it."""

    setting: str
    """Such as "the `exclude` block at root.hcl:3"."""
    includes_dependencies: bool = False
    """Whether it also excludes the unit's direct dependencies."""
    is_certain: bool = True
    """False if only the unit's tool can evaluate the setting's condition. nyl then does not hold the unit."""


@dataclass(frozen=True)
class DiscoveredInputs:
    """Existing files, from the repository root, to add to a unit's execution key and checkout."""

    required: frozenset[str] = frozenset()
    """Files that the unit reads. A Git LFS pointer is an error, as is a submodule without `InputFiles.submodules`."""
    possible: frozenset[str] = frozenset()
    """Files that the unit may read. A submodule or Git LFS pointer among them is skipped with a warning."""
    full_checkout: bool = False
    """Check out whole commits, even if `Inputs.private` is set."""
    warnings: tuple[Diagnostic, ...] = ()
    unused: frozenset[str] = frozenset()
    """Declared files that cannot affect the unit. They are checked out, but left out of the execution key."""
    has_outside_inputs: bool = False
    """Whether the unit's plan also reads data that is not in the commit, such as another unit's state."""
    exclusion: Exclusion | None = None
    """If set, the unit is held whenever it would run."""


def checkout_only(files: frozenset[str], tree: SourceTree) -> DiscoveredInputs:
    """Return inputs that are checked out, but left out of the execution key."""
    # A submodule is checked out only if it is `required`.
    return DiscoveredInputs(required=files.intersection(tree.entries.submodules), possible=files, unused=files)


@dataclass(frozen=True)
class InputFiles:
    """The files in one source that are part of the execution key."""

    globs: tuple[str, ...]
    """Globs can contain `{a,b}`. A leading `!` removes files that earlier globs selected."""
    source: str = ""
    """The pointer of a `SourceField`, or '' for the project directory in the source commit."""
    ignore: tuple[str, ...] = ()
    """Paths of ignore files such as `.dockerignore`. If set, `globs` are literal directory names.

    The first ignore file that exists filters those directories. It is always checked out, but is part of the execution
    key only if it is among the selected files.
    """
    follow_symlinks: bool = False
    """Allow symlinks in the part of a glob that precedes its first wildcard. Both links and targets are inputs."""
    discover: Callable[[DeclaredSource, DeclaredSource], DiscoveredInputs] | None = field(default=None, compare=False)
    """Finds more inputs in `source`. Its arguments are that source and the source commit. It must not run any tool.

    It also runs in `nyl validate`, where references are unresolved.
    """
    submodules: bool = False
    """Allow submodules as inputs. Their commits become part of the key."""


@dataclass(frozen=True)
class Inputs:
    """The sources and files that a unit reads."""

    sources: tuple[SourceField, ...] = ()
    files: tuple[InputFiles, ...] = ()
    fingerprint: tuple[str, ...] | None = None
    """A command whose output is added to the execution key."""
    private: bool = False
    """Check out only `files` instead of whole commits. A unit without any inputs then gets an empty directory."""
    requires_commit: bool = False
    """Reject a run from a snapshot of the working tree."""
    execution_only: bool = False
    """Omit `sources` and `files` in verification, inspection and teardown, which then work if a source is deleted."""

    @property
    def needs_checkout(self) -> bool:
        """Whether anything is checked out for the unit."""
        checks_out_whole_commits = not self.private
        return checks_out_whole_commits or bool(self.sources or self.files or self.fingerprint)

    @property
    def afterwards(self) -> Inputs:
        """The inputs of the operations that follow an execution: verification, inspection and teardown."""
        if self.execution_only:
            return replace(self, sources=(), files=())
        files = []
        for selection in self.files:
            # Without `private`, the whole source commit is checked out. `discover` then cannot add a file from it, and
            # could only block a teardown by failing.
            needs_discovery = self.private or selection.source
            files.append(selection if needs_discovery else replace(selection, discover=None))
        return replace(self, files=tuple(files))
