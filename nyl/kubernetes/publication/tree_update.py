"""Plan the file changes that replace a DeploymentTarget's existing manifests (its tree) with newly rendered ones.

The tree's index, `_nyl/index.json`, lists the files that nyl owns. For example, after the Release `web` is deleted, the
update removes the files of `web` that the index lists.

Argo CD syncs each Release through a *child* Application, and the children through a parent Application, the *catalog*.
If `web` has delete hooks, Argo CD reads them from the branch while it deletes the Application. The update then leaves
the files of `web` on the branch, and the index lists them as *kept* instead of owned.
"""

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.kubernetes.model.index import Index, IndexOwner, IndexPublication, same_tree
from nyl.kubernetes.model.layout import INDEX_PATH
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.model.tree import DesiredFiles, ExistingFiles, RenderedTree, TreeChanges, tree_changes
from nyl.kubernetes.publication.accidental_removals import unreadable_removals
from nyl.kubernetes.publication.applications import ReadFiles, TreeFiles
from nyl.kubernetes.publication.namespaces import namespace_errors
from nyl.kubernetes.publication.removals import outliving_files


class TreeUpdate(Struct, frozen=True):
    """An update that `tree_update` has planned. Call `check` before writing it."""

    place: str
    """The destination, as described in messages."""
    target: str
    changes: TreeChanges
    index: Index  # the index after the update
    writes_index: bool
    unreadable: tuple[NylError, ...] = ()
    """Errors for an incomplete source: a missing directory, or an unreadable declaration that may explain a removal."""
    kept: tuple[str, ...] = ()
    """The newly kept files. `index.kept` also has the files that earlier updates kept."""
    errors: tuple[NylError, ...] = ()
    """Errors for deleting or taking over deployed objects. The checks against other targets replace only this field."""

    @property
    def is_empty(self) -> bool:
        """Whether both the files and the index are unchanged."""
        return self.changes.is_empty and not self.writes_index

    def check(self, *, force: bool) -> None:
        """Raise the errors that prevent the update. `force` only allows overwriting manual edits."""
        self.problems(force=force).raise_any()

    def problems(self, *, force: bool) -> Problems:
        """Return the errors that `check` raises."""
        problems = Problems()
        for error in (*self.unreadable, *self.errors):
            problems.add(error)
        if self.changes.edits and not force:
            problems.add(_edited_error(self))
        if self.changes.obstacles:
            problems.add(_unowned_error(self))
        return problems


def tree_update(
    tree: RenderedTree,
    found: Index | None,
    present: ExistingFiles,
    place: str,
    owner: IndexOwner | None,
    read: ReadFiles,
) -> TreeUpdate:
    """Plan the update that writes the rendered `tree`. Raises NYL-TREE-FOREIGN if another target owns the destination.

    `found` is the destination's existing index, if any. `present` lists its existing files, and `read` returns their
    contents. `owner` is the unit that publishes the tree, or None for a command such as `nyl publish-tree`.
    """
    target = tree.target
    if found is not None and found.target != target.name:
        raise foreign_tree(place, found.target, target)
    previously_owned = found.files if found else {}
    new_tree = TreeFiles.rendered(tree)
    old_tree = TreeFiles(previously_owned.keys(), read, found.publication.prefix if found else "")

    # Decide which files are written, removed or kept.
    newly_kept = {path: previously_owned[path] for path in outliving_files(old_tree, new_tree)}  # for delete hooks
    still_kept, owned_again = _split_kept_files(found, present, new_tree)
    changes = tree_changes(_desired_files(tree, set(newly_kept)), {**previously_owned, **owned_again}, present)

    # Build the index. If the tree is unchanged, reuse the existing index, even if the source commit is new.
    index = replace(_new_index(tree, changes, owner), kept=still_kept | newly_kept)
    writes_index = True
    if found is not None:
        index = replace(
            index,
            last_applications=_last_applications(found, old_tree, new_tree),
            unconfirmed=_unconfirmed_deletions(found, old_tree, new_tree),
        )
        if same_tree(found, index):
            index = found
            writes_index = False

    # Collect the errors that `TreeUpdate.check` raises.
    unreadable_errors = tree.missing_sources
    if found is not None and not unreadable_errors:
        unreadable_errors = tuple(unreadable_removals(tree, found, removed=(*changes.removed, *newly_kept)))
    in_use_errors = tuple(namespace_errors(old_tree, new_tree))  # for deleting a Namespace that is still in use
    kept_now = tuple(sorted(newly_kept))
    return TreeUpdate(place, target.name, changes, index, writes_index, unreadable_errors, kept_now, in_use_errors)


def _split_kept_files(
    index: Index | None, present: ExistingFiles, new: TreeFiles
) -> tuple[dict[str, str], dict[str, str]]:
    """Split the files that earlier updates kept into those that stay kept and those to own again, with digests."""
    still_kept, owned_again = {}, {}
    for path, digest in index.kept.items() if index else ():
        if path not in present.digests:
            continue  # A user has deleted the file.
        if new.application_syncing(path):
            # If `web` is added again, its Application would deploy the kept file. Own the file to remove or replace it.
            owned_again[path] = present.digests[path]
        else:
            still_kept[path] = digest
    return still_kept, owned_again


def _desired_files(tree: RenderedTree, newly_kept: set[str]) -> DesiredFiles:
    """Return the rendered files, and the files that the update must not remove although they are not rendered.

    A *state file*, such as `images.json`, supplies input values to Releases, and is unrelated to nyl's state:

    Who publishes the state file       Listed in           The update
    nyl, from a build's output         `files`             writes and owns it, even if the user published it before
    nyl, for a now disabled Release    `suspended_state`   preserves and still owns it
    the user                           `read_state`        preserves it, but does not own it
    """
    digests = {path: facts.sha256 for path, facts in tree.files.items()}
    state_files_and_gitkeeps = frozenset(path for path, facts in tree.files.items() if facts.identity is None)
    preserve_and_disown = tree.read_state | newly_kept
    preserve_and_own = tree.suspended_state
    return DesiredFiles(digests, state_files_and_gitkeeps, preserve_and_disown, preserve_and_own)


def _new_index(tree: RenderedTree, changes: TreeChanges, owner: IndexOwner | None) -> Index:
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
        # These records let the next run skip rendering unchanged Releases. That run trusts them only if a unit's
        # receipt has the index's digest, so they are omitted if no unit publishes the tree.
        releases=tree.records() if owner else {},
    )


def _last_applications(old_index: Index, old: TreeFiles, new: TreeFiles) -> tuple[str, ...]:
    """Return the children that the tree had before it became empty, or () if it still has children.

    Argo CD may still be deleting those Applications, so a later teardown waits for them.
    """
    # A tree has at most one catalog, so two files prove that there is a child. Only a single file needs to be parsed.
    has_children = len(new.application_files) > 1 or bool(new.children)
    if has_children:
        return ()
    return tuple(map(str, old.children)) or old_index.last_applications


def _unconfirmed_deletions(old_index: Index, old: TreeFiles, new: TreeFiles) -> tuple[str, ...]:
    """Return the Applications, removed now or earlier, that Argo CD deletes only after a person confirms."""
    if old.application_files == new.application_files:
        return old_index.unconfirmed
    unconfirmed = set(old_index.unconfirmed)
    for child in old.children:
        if child.file not in new.paths and old.needing_confirmation(child):
            unconfirmed.add(str(child))
    still_deployed = set(map(str, new.children))
    return tuple(sorted(unconfirmed - still_deployed))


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
