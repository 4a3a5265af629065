"""Plan a tree update: the file changes and the resulting index.

A source that became unreadable does not count as deleted, so its manifests are kept.
"""

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.kubernetes.inputs.sources import RESERVED
from nyl.kubernetes.model.index import Index, IndexOwner, IndexPublication, same_tree
from nyl.kubernetes.model.layout import INDEX_PATH
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.model.tree import DesiredFiles, ExistingFiles, RenderedTree, TreeChanges, tree_changes
from nyl.kubernetes.publication.applications import ReadFiles, TreeFiles
from nyl.kubernetes.publication.removals import namespace_errors, outliving_files
from nyl.project.unreadable import Unreadable, UnreadableCause

_LOCKED = re.compile(r"^@git/.*?@[0-9a-f]{40,64}/")
_KINDS = frozenset({"Release", "ApplicationGroup"})


class TreeUpdate(Struct, frozen=True):
    """A planned update. `place` describes the destination in messages."""

    place: str
    target: str
    changes: TreeChanges
    index: Index
    """The resulting index. The existing index is reused if the tree is unchanged."""
    writes_index: bool
    unreadable: tuple[NylError, ...] = ()
    """Errors for missing source directories, or for removals that an unreadable declaration may have caused."""
    kept: tuple[str, ...] = ()
    """Files whose objects this update removes from the cluster, but that stay until their delete hooks have run."""
    losses: tuple[NylError, ...] = ()
    """Errors for changes that would delete or take over objects that stay in this tree or another target's."""

    @property
    def is_empty(self) -> bool:
        """Whether both the files and the index are unchanged."""
        return self.changes.is_empty and not self.writes_index

    def check(self, *, force: bool) -> None:
        """Raise the errors that prevent the update. `force` lifts only NYL-TREE-EDITED."""
        problems = Problems()
        for error in (*self.unreadable, *self.losses):
            problems.add(error)
        if self.changes.edits and not force:
            problems.add(_edited_error(self))
        if self.changes.obstacles:
            problems.add(_unowned_error(self))
        problems.raise_any()


def tree_update(
    tree: RenderedTree,
    found: Index | None,
    present: ExistingFiles,
    place: str,
    owner: IndexOwner | None = None,
    read: ReadFiles = lambda paths: {},
) -> TreeUpdate:
    """Plan an update from the existing index `found`, whose files `read` returns.

    Raises NYL-TREE-FOREIGN if the index belongs to another target.
    """
    target = tree.target
    if found is not None and found.target != target.name:
        raise foreign_tree(place, found.target, target)
    owned = found.files if found else {}
    new = TreeFiles.rendered(tree)
    old = TreeFiles(owned.keys(), read, found.publication.prefix if found else "")
    outliving = outliving_files(old, new)
    kept = {path: digest for path, digest in (found.kept if found else {}).items() if path in present.digests}
    # An Application that syncs a kept directory again must find only its own files there.
    reclaimed = {path: present.digests[path] for path in kept if new.owner(path)}
    changes = tree_changes(_desired_files(tree, outliving), {**owned, **reclaimed}, present)
    kept = {path: kept[path] for path in kept.keys() - reclaimed} | {path: owned[path] for path in outliving}
    index = replace(_index(tree, changes, owner), kept=kept)
    if found is not None:
        index = replace(
            index, last_applications=_last_applications(found, old, new), unconfirmed=_unconfirmed(found, old, new)
        )
    is_same = found is not None and same_tree(found, index)
    leaving = (*changes.removed, *outliving)
    unreadable = tree.missing_sources or tuple(_unreadable_removals(tree, found, leaving) if found else ())
    result = found if found and is_same else index
    losses = tuple(namespace_errors(old, new))
    return TreeUpdate(place, target.name, changes, result, not is_same, unreadable, tuple(sorted(outliving)), losses)


def foreign_tree(place: str, owner: str, target: DeploymentTarget) -> NylError:
    """Return the error for a directory that contains another target's tree."""
    return NylError(
        Code.TREE_FOREIGN,
        f"Cannot write DeploymentTarget {target.name} ({target.location}): {place} belongs to DeploymentTarget "
        f"{owner}, according to its {INDEX_PATH}.",
        f"set a separate `spec.publication.pathPrefix` for {target.name}; if {owner} was renamed, remove its tree "
        "first",
        location=target.location,
    )


def _last_applications(found: Index, old: TreeFiles, new: TreeFiles) -> tuple[str, ...]:
    # A tree has at most one catalog, so most need not be parsed.
    if len(new.application_files) > 1 or new.children:
        return ()
    return tuple(map(str, old.children)) or found.last_applications


def _unconfirmed(found: Index, old: TreeFiles, new: TreeFiles) -> tuple[str, ...]:
    if old.application_files == new.application_files:
        return found.unconfirmed
    removed = (child for child in old.children if child.file not in new.paths)
    names = {*found.unconfirmed, *(str(child) for child in removed if old.needing_confirmation(child))}
    return tuple(sorted(names - set(map(str, new.children))))


def _desired_files(tree: RenderedTree, outliving: set[str]) -> DesiredFiles:
    digests = {path: facts.sha256 for path, facts in tree.files.items()}
    carried = frozenset(path for path, facts in tree.files.items() if facts.identity is None)
    return DesiredFiles(digests, carried, tree.read_state | outliving, tree.suspended_state)


def _index(tree: RenderedTree, changes: TreeChanges, owner: IndexOwner | None) -> Index:
    publication = tree.target.publication
    repository = publication.repository.url if publication.repository else None
    return Index(
        tree.target.name,
        tree.cluster.name,
        IndexPublication(repository, publication.revision, publication.prefix),
        changes.files,
        tree.inputs,
        tree.commit,
        owner,
        tree.project,
        # Only a unit has a receipt that can vouch for the records.
        releases=tree.records() if owner else {},
    )


def _unreadable_removals(tree: RenderedTree, index: Index, removed: Collection[str]) -> Iterator[NylError]:
    """Yield an error for each unreadable declaration that may be the source of manifests about to be removed."""
    if not removed:
        return
    before = _source_files(index.inputs)
    after = _source_files(tree.inputs)
    lost = before.keys() - after.keys()
    changed = {path for path, digest in before.items() if after.get(path) != digest}
    # Names are compared too, because the same commit may have moved the file.
    lost_names = set(map(posixpath.basename, lost))
    directories = {part for path in removed for part in path.split("/")[:-1]}

    def may_be_source(item: Unreadable) -> bool:
        file = item.location.file
        has_kind = not _KINDS.isdisjoint(item.kinds)
        if item.is_opaque:
            return any(map(item.covers, lost)) or (
                item.cause is UnreadableCause.LFS and posixpath.basename(file) in lost_names
            )
        if item.cause is UnreadableCause.ENVELOPE:
            return file in changed or (has_kind and not directories.isdisjoint(item.names))
        return has_kind and (file in lost or (file in changed and "ApplicationGroup" in item.kinds))

    for item in filter(may_be_source, tree.unreadable()):
        yield NylError(
            Code.DECLARATION_UNREADABLE,
            f"{item.location}: {item.problem}. It may declare manifests that DeploymentTarget {tree.target.name} would "
            f"remove: {enumerated(sorted(removed))}.",
            f"{item.fix}; to remove the manifests, delete the declaration",
            location=item.location,
        )


def _source_files(inputs: Mapping[str, str]) -> dict[str, str]:
    """Return the file entries of an index's inputs, keyed by repository path."""
    files = {_LOCKED.sub("", key): digest for key, digest in inputs.items()}
    return {path: digest for path, digest in files.items() if not path.startswith(RESERVED)}


def _edited_error(update: TreeUpdate) -> NylError:
    return NylError(
        Code.TREE_EDITED,
        f"Rendered files in {update.place} were modified outside nyl: {enumerated(update.changes.edits)}.",
        "move the changes to the source and revert these files, or pass --force to overwrite them",
    )


def _unowned_error(update: TreeUpdate) -> NylError:
    return NylError(
        Code.TREE_UNOWNED,
        f"The tree of {update.target} conflicts with files in {update.place} that nyl does not own: "
        f"{enumerated(update.changes.obstacles)}.",
        "move these files, rename the resources, or change the group's `spec.outputPath`; if nyl wrote the files, "
        f"restore the ownership index {INDEX_PATH}",
    )
