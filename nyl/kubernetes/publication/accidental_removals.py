"""Detect manifests that an update would remove only because nyl cannot read their declaration.

For example, a typo in the `apiVersion` of the Release `web` makes it seem deleted, and Argo CD would prune its objects.
A *tree* is a DeploymentTarget's rendered manifests. The existing tree's `index` lists the source files that it was
rendered from. A source file is *dropped* if the newly rendered `tree` does not use it.
"""

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.text import enumerated
from nyl.kubernetes.inputs.sources import RESERVED
from nyl.kubernetes.model.index import Index
from nyl.kubernetes.model.tree import RenderedTree
from nyl.project.unreadable import Unreadable, UnreadableCause

_REMOTE_PREFIX = re.compile(r"^@git/.*?@[0-9a-f]{40,64}/")
"""Matches `@git/<url>@<commit>/`, which precedes the path of another repository's file in an index's inputs."""
_DECLARING_KINDS = frozenset({"Release", "ApplicationGroup"})
"""The kinds of the source documents from which manifests are rendered."""


def unreadable_removals(tree: RenderedTree, index: Index, removed: Collection[str]) -> Iterator[NylError]:
    """Yield an error for each unreadable declaration that may be the source of manifests about to be removed."""
    if not removed:
        return
    old_sources = _source_files(index.inputs)
    new_sources = _source_files(tree.inputs)
    dropped_sources = old_sources.keys() - new_sources.keys()
    changed_or_dropped = {path for path, digest in old_sources.items() if new_sources.get(path) != digest}
    dropped_file_names = set(map(posixpath.basename, dropped_sources))
    # By default, directories are named after the group and the Release, as in `platform/web/`.
    removed_directory_names = {part for path in removed for part in path.split("/")[:-1]}

    def may_declare_removed(item: Unreadable) -> bool:
        file = item.location.file
        has_declaring_kind = not _DECLARING_KINDS.isdisjoint(item.kinds)
        if item.is_opaque:
            # Only the path is known, as for a symlink, a submodule or a Git LFS pointer.
            if any(map(item.covers, dropped_sources)):
                return True  # A former source file is at or under that path.
            # Compare file names too, because the commit that put the file into LFS may also have moved it.
            return item.cause is UnreadableCause.LFS and posixpath.basename(file) in dropped_file_names
        if item.cause is UnreadableCause.ENVELOPE:
            # The document's `apiVersion` or `kind` looks like a typo of one that nyl knows.
            if file in changed_or_dropped:
                return True
            # Its file may also have moved, so compare its name with the directories that lose files.
            return has_declaring_kind and not removed_directory_names.isdisjoint(item.names)
        # The document seems to belong to another tool, as a Release with `apiVersion: apps/v1` does.
        if not has_declaring_kind:
            return False
        if "ApplicationGroup" in item.kinds:
            return file in changed_or_dropped
        return file in dropped_sources

    for item in filter(may_declare_removed, tree.unreadable()):
        yield NylError(
            Code.DECLARATION_UNREADABLE,
            f"{item.location}: {item.problem}. It may declare manifests that DeploymentTarget {tree.target.name} would "
            f"remove: {enumerated(sorted(removed))}.",
            f"{item.fix}; to remove the manifests, delete the declaration",
            location=item.location,
        )


def _source_files(inputs: Mapping[str, str]) -> dict[str, str]:
    """Return the digest of each source file by its path. Skip other inputs, whose keys start with `@`."""
    files = {_REMOTE_PREFIX.sub("", key): digest for key, digest in inputs.items()}
    return {path: digest for path, digest in files.items() if not path.startswith(RESERVED)}
