"""Reject changes to a tree that belongs to a unit or to another project."""

import posixpath
from pathlib import Path

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.context.project_identity import Conflict, ProjectOwnership, RecordedOwner
from nyl.engine.context.workspace import Workspace
from nyl.git.ancestry import last_change
from nyl.git.remote.embedded import EmbeddedRemote
from nyl.kubernetes.inputs.provenance import RESERVED
from nyl.kubernetes.model.index import Index
from nyl.kubernetes.model.layout import INDEX_PATH
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.project.config import FILE_NAME
from nyl.project.identity import ProjectIdentity


def check_unowned(workspace: Workspace, published: PublishedFolder) -> None:
    """Raise NYL-TREE-OWNED for a tree whose unit exists, or may exist because its state cannot be read."""
    index = published.index
    owner = index.owner if index else None
    if index is None or owner is None:
        return
    from nyl.engine.context.incarnations import find_owner

    found = find_owner(workspace, index)
    if not found.exists:
        return
    environment = found.environment or owner.environment
    unit = f"unit {environment}/{found.unit}" if found.unit else f"a unit of environment {environment}"
    why = f", which may still exist: {found.obstacle}" if found.obstacle else ""
    option = f" --unit {found.unit}" if found.unit else ""
    raise NylError(
        Code.TREE_OWNED,
        f"The tree in {published.place.prefix or 'the root'} on {published.place} is owned by {unit}{why}.",
        found.way_out or f"publish it with `nyl reconcile -e {environment}{option}`",
    )


def check_published_project(
    workspace: Workspace, target: DeploymentTarget, published: PublishedFolder, *, offline: bool = False
) -> None:
    """Raise NYL-TREE-FOREIGN if another project published the tree."""
    index = published.index
    if index is None:
        return
    is_own = index.publication.repository is None and target.publication.repository is None
    conflict = ProjectOwnership(workspace, offline=offline).conflict(_owner(workspace, index, in_own_repository=is_own))
    if conflict is not None and not _was_handed_over(published, index):
        raise _foreign(f"{published.place.prefix or 'the root'} on {published.place}", target, conflict)


def check_output_project(
    workspace: Workspace, target: DeploymentTarget, folder: Path, index: Index, *, offline: bool
) -> None:
    """Raise NYL-TREE-FOREIGN if another project rendered the tree in an output directory."""
    file, root, head = folder.resolve() / INDEX_PATH, workspace.root.resolve(), workspace.head_files
    is_own = bool(head and file.is_relative_to(root) and head.entry(file.relative_to(root).as_posix()))
    conflict = ProjectOwnership(workspace, offline=offline).conflict(_owner(workspace, index, in_own_repository=is_own))
    if conflict is not None:
        raise _foreign(str(folder), target, conflict)


def _owner(workspace: Workspace, index: Index, *, in_own_repository: bool) -> RecordedOwner:
    # An index without a `project` field still lists the project's nyl.toml among its inputs.
    files = (path for path in index.inputs if posixpath.basename(path) == FILE_NAME and not path.startswith(RESERVED))
    return RecordedOwner(
        index.project or ProjectIdentity(min(map(posixpath.dirname, files), default=workspace.project_folder)),
        (index.commit,) if index.commit else (),
        in_own_repository,
        lambda project: index.target in project.kubernetes.target_names(),
    )


def _was_handed_over(published: PublishedFolder, index: Index) -> bool:
    """Return whether the last change to the index manually set `owner` to null, which releases a unit's tree."""
    if index.owner is not None or published.commit is None:
        return False
    file = posixpath.join(published.place.prefix, INDEX_PATH)
    refs = published.place.refs
    commit = last_change(EmbeddedRemote(refs.repository) if published.is_cached else refs, published.commit, file)
    if commit is None or refs.repository.checked("log", "-1", "--format=%(trailers:key=Nyl-Version)", commit).strip():
        return False
    parent = refs.repository.resolve(f"{commit}^")
    before = published.at(parent) if parent else None
    return bool(before and before.index and before.index.owner)


def _foreign(place: str, target: DeploymentTarget, conflict: Conflict) -> NylError:
    return NylError(
        Code.TREE_FOREIGN,
        f"The tree in {place} belongs to {conflict.owner}, not to {conflict.own}.",
        f"give DeploymentTarget {target.name} another `spec.publication.pathPrefix`; {conflict.transfer}",
        location=target.location,
    )
