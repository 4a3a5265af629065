"""Read the files of charts and kustomizations, following symlinks that stay inside the repository.

For example, if `charts/web/templates` is a symlink to `../shared`, `TreeReader.directory` returns the file
`charts/shared/pod.yaml` as `templates/pod.yaml` of the chart. Paths are relative to the repository root.
"""

import hashlib
import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, field

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.lfs import is_lfs_pointer
from nyl.git.trees import TreeEntry
from nyl.project.files.trees import WholeTree

_MAX_LINKS = 40
"""The number of symlinks that Linux follows in one path."""
_MAX_FILES = 20_000


@dataclass
class TreeReader:
    """Reads a repository's files and records each read, so that a cached render can be checked for changes.

    Symlinks are resolved only for paths that are not found directly. Resolving `a/b/c` also looks up `a` and `a/b`,
    and a vendored copy of the repository must contain every path that is looked up.

    Methods raise NYL-PATH-REFUSED for submodules and for symlinks that leave the repository.
    """

    tree: WholeTree
    sources: dict[str, str] = field(default_factory=dict)
    """The hex SHA-256 of each file that was read."""
    folders: set[str] = field(default_factory=set)
    """The directories that were listed, including missing ones."""
    links: dict[str, str] = field(default_factory=dict)
    """The target of each symlink that was followed. A path that is not a file has '', to detect a later symlink."""

    def listing(self, folder: str) -> dict[str, TreeEntry]:
        """Return the entries under a directory, without following symlinks."""
        self.folders.add(folder)
        return dict(self.tree.under(folder))

    def resolve(self, path: str) -> str:
        """Replace the symlinks in a path with their targets. The path need not exist."""
        resolved = ""
        remaining = path.split("/")
        followed: list[str] = []
        while remaining:
            part = remaining.pop(0)
            if part in ("", "."):
                continue
            if part == "..":
                if not resolved:
                    raise _link_error(followed[-1], "points outside the repository")
                resolved = posixpath.dirname(resolved)
                continue
            current = posixpath.join(resolved, part)
            target = self._look_up_link(current)
            if not target:
                resolved = current
                continue
            followed.append(current)
            if target.startswith("/"):
                raise _link_error(current, "has an absolute target")
            if len(followed) > _MAX_LINKS:
                raise _link_error(current, "is part of a loop")
            remaining[:0] = target.split("/")
        return resolved

    def file(self, path: str, title: str) -> bytes | None:
        """Read a file, or return None if it is missing or a directory. `title` is its chart or kustomization."""
        entry = self.tree.entry(path)
        if entry is None or not entry.is_regular:
            path = self.resolve(path)
            entry = self.tree.entry(path)
        return None if entry is None else self.files({path: entry}, title)[path]

    def files(self, entries: Mapping[str, TreeEntry], title: str) -> dict[str, bytes]:
        """Read the entries of a listing. See `read_regular_files`."""
        contents = read_regular_files(self.tree, entries, title)
        self.sources.update({path: hashlib.sha256(data).hexdigest() for path, data in contents.items()})
        return contents

    def directory(
        self, folder: str, entries: Mapping[str, TreeEntry], title: str, parents: tuple[str, ...] = ()
    ) -> dict[str, bytes]:
        """Read `entries`, the listing of `folder`, and return the contents by relative path. Symlinks become copies.

        `parents` are the symlinks that were followed to reach `folder`. Reaching one of them again is a loop.
        """
        prefix_length = len(folder) + 1 if folder else 0
        regular = self.files({path: entry for path, entry in entries.items() if not entry.is_symlink}, title)
        contents = {path[prefix_length:]: data for path, data in regular.items()}
        for link in (path for path, entry in entries.items() if entry.is_symlink):
            if link in parents:
                raise _link_error(link, "is part of a loop")
            target = self.resolve(link)
            if (data := self.file(target, title)) is not None:
                contents[link[prefix_length:]] = data
            elif listing := self.listing(target):
                inner = self.directory(target, listing, title, (*parents, link))
                contents.update({f"{link[prefix_length:]}/{path}": data for path, data in inner.items()})
            else:
                raise _link_error(link, f"points to {target}, which is missing or ignored by Git")
            if len(contents) > _MAX_FILES:
                raise _link_error(link, f"gives {title} more than {_MAX_FILES:,} files")
        return contents

    def _look_up_link(self, path: str) -> str:
        """Return a symlink's target, or '' for any other path, and record the lookup in `links`."""
        entry = self.tree.entry(path)
        if entry is not None and entry.is_submodule:
            message = f"{path} is a submodule, whose files are not read."
            raise NylError(Code.PATH_REFUSED, message, "replace it with regular files")
        if entry is None or entry.is_symlink:
            self.links[path] = self.tree.link_target(path) if entry else ""
        return self.links.get(path, "")


def read_regular_files(files: WholeTree, entries: Mapping[str, TreeEntry], title: str) -> dict[str, bytes]:
    """Read files, rejecting symlinks, submodules and Git LFS pointers."""
    for path, entry in entries.items():
        if not entry.is_regular:
            file_type = "a symlink" if entry.is_symlink else "a submodule"
            raise NylError(
                Code.PATH_REFUSED,
                f"{title} contains {path}, which is {file_type}.",
                "replace it with regular files, or remove it",
            )
    contents = files.read_many(entries)
    for path, data in contents.items():
        if is_lfs_pointer(data):
            raise NylError(
                Code.SOURCE_INPUT,
                f"{path} of {title} is a Git LFS pointer, not the file itself.",
                "commit the files without Git LFS",
            )
    return contents


def _link_error(link: str, problem: str) -> NylError:
    fix = "give it a relative target inside the repository, or replace it with a copy"
    return NylError(Code.PATH_REFUSED, f"the symlink {link} {problem}.", fix)
