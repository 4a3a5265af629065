"""Reject changes to a published tree that belongs to a unit or to another project.

A *tree* is the directory of Kubernetes manifests that nyl renders for a DeploymentTarget, such as `prod/` on the branch
`deploy`. Its *index*, `_nyl/index.json`, records the project that wrote it. If a unit publishes the tree, the index
also records that unit as its *owner*: the unit's environment, its uid, and the location of its state.

* `check_not_owned_by_unit` stops `nyl publish-tree` from changing a unit's tree. `find_owner` looks for that unit.
* `check_published_project` stops a project from changing another project's tree on a branch.
* `check_output_project` does the same for the output directory of `nyl render-tree`.

See docs/kubernetes/publishing.md.
"""

import posixpath
from collections.abc import Iterable, Mapping
from pathlib import Path

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.engine.prepare.repository.project_identity import Conflict, ProjectOwnership, RecordedOwner
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.git.config import comparable_url, is_relative, shared_url
from nyl.git.deepening import last_change
from nyl.git.project_remote import own_place, project_url
from nyl.git.remote.local import EmbeddedRemote
from nyl.git.updates import RefStore
from nyl.kubernetes.inputs.sources import RESERVED
from nyl.kubernetes.model.index import Index, OwnerPlace
from nyl.kubernetes.model.layout import INDEX_PATH
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.project.config import FILE_NAME
from nyl.project.repositories import spellings
from nyl.project.resources import Environment, ProjectIdentity, StateLocation
from nyl.state.model.documents import Data
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.source_project import Incarnation

_RESTORE_ENVIRONMENT_FIX = "restore the Environment until that unit is torn down or dropped with `nyl state forget`"
_OTHER_PROJECT_FIX = (
    "tear that unit down from its project, or publish to another pathPrefix; if that project no longer publishes the "
    "tree, take it over by setting `owner` to null in its _nyl/index.json on the branch"
)


def owner_place(workspace: Workspace, location: StateLocation) -> OwnerPlace | None:
    """Return a state's location for a tree index, or None if its repository URL is missing or relative."""
    url = location.repository.url if location.repository else project_url(workspace.repository)
    if url is None or is_relative(url):
        return None
    return OwnerPlace(shared_url(url), location.desired_ref, location.path)


def check_not_owned_by_unit(workspace: Workspace, published: PublishedFolder) -> None:
    """Raise NYL-TREE-OWNED for a tree whose unit exists, or may exist because its state cannot be read."""
    index = published.index
    owner = index.owner if index else None
    if index is None or owner is None:
        return

    lookup = find_owner(workspace, index)
    if not lookup.exists:
        return
    environment = lookup.environment or owner.environment
    unit = f"unit {environment}/{lookup.unit}" if lookup.unit else f"a unit of environment {environment}"
    uncertainty = f", which may still exist: {lookup.obstacle}" if lookup.obstacle else ""
    raise NylError(
        Code.TREE_OWNED,
        f"The tree in {_describe_location(published)} is owned by {unit}{uncertainty}.",
        lookup.fix or Sentence("publish it with ", command("reconcile", environment, unit=lookup.unit)),
    )


def find_owner(workspace: Workspace, index: Index) -> Incarnation:
    """Look for a tree's owner in the states and run refs of the project's environments.

    The returned `Incarnation` describes one of three outcomes:

    * The owner was found. `unit` and `environment` are its current names.
    * The owner was removed. `exists` is false.
    * The owner is assumed to exist, because a state cannot be read, its Environment is no longer declared, or it may
      belong to another project. `obstacle` is that reason.
    """
    owner = index.owner
    if owner is None:
        return Incarnation(exists=False)
    environments = workspace.worktree.environments
    snapshots: dict[str, StateSnapshot | None] = {}
    try:
        # A unit keeps its uid when it moves to another environment or its environment is renamed.
        recorded_first = sorted(environments, key=lambda name: name != owner.environment)
        for name in recorded_first:
            snapshot = _state_if_any(workspace, environments[name])
            if snapshot and (unit := incarnation_in(snapshot, owner.uid)):
                return Incarnation(exists=True, unit=unit, environment=name)
            snapshots[name] = snapshot

        # No state has the unit. That proves its removal only if one of these states is the one that it was in.
        current_name = _current_name(owner.environment, snapshots)
        if current_name is None:
            obstacle = f"Environment {owner.environment} was not found in the working tree"
            return Incarnation(exists=True, obstacle=obstacle, fix=_RESTORE_ENVIRONMENT_FIX)
        why_foreign = _why_foreign(workspace, index, environments[current_name], snapshots[current_name])
    except NylError as error:
        return Incarnation(exists=True, obstacle=error.diagnostic.message.rstrip("."), fix=error.diagnostic.fix)
    if why_foreign:
        return Incarnation(exists=True, obstacle=why_foreign, fix=_OTHER_PROJECT_FIX)
    return Incarnation(exists=False)


def incarnation_in(snapshot: StateSnapshot, uid: str) -> str | None:
    """Return the name of the unit with this uid in the state or its runs, if any."""
    for documents in (snapshot.desired, *(run.desired for run in snapshot.runs.values())):
        for name, document in documents.items():
            if document.unit.uid == uid:
                return name
    return None


def is_state_location(recorded: OwnerPlace, workspace: Workspace, location: StateLocation) -> bool:
    """Return whether the state location that an index has recorded equals `location`. URLs are normalized first."""
    urls = spellings(location.repository, own_place(workspace.repository))
    ref_and_path = (location.desired_ref, location.path)
    return comparable_url(recorded.repository) in urls and (recorded.ref, recorded.path) == ref_and_path


def was_state_location(recorded: OwnerPlace, events: Iterable[Data]) -> bool:
    """Return whether the state's events record a move from the location that an index has recorded."""
    former = (event["from"] for event in events if isinstance(event.get("from"), dict))
    return any(
        isinstance(location.get("repository"), str)
        and comparable_url(location["repository"]) == comparable_url(recorded.repository)
        and (location.get("desiredRef"), location.get("path", "")) == (recorded.ref, recorded.path)
        for location in former
    )


def check_published_project(
    workspace: Workspace, target: DeploymentTarget, published: PublishedFolder, *, offline: bool = False
) -> None:
    """Raise NYL-TREE-FOREIGN if another project published the tree. With `offline`, no source commit is fetched."""
    index = published.index
    if index is None:
        return
    # A `repository` of None is the project's repository.
    in_project_repository = index.publication.repository is None and target.publication.repository is None
    publisher = _recorded_project(workspace, index, in_project_repository=in_project_repository)
    conflict = ProjectOwnership(workspace, offline=offline).conflict(publisher)
    if conflict is not None and not _was_owner_cleared(published, index):
        raise _foreign_tree_error(_describe_location(published), target, conflict)


def check_output_project(
    workspace: Workspace, target: DeploymentTarget, folder: Path, index: Index, *, offline: bool
) -> None:
    """Raise NYL-TREE-FOREIGN if another project rendered the tree in an output directory."""
    # A committed output directory is in the project's repository, so only the projects' directories can differ.
    is_committed = _is_in_head(workspace, folder.resolve() / INDEX_PATH)
    renderer = _recorded_project(workspace, index, in_project_repository=is_committed)
    conflict = ProjectOwnership(workspace, offline=offline).conflict(renderer)
    if conflict is not None:
        raise _foreign_tree_error(str(folder), target, conflict)


def _is_in_head(workspace: Workspace, file: Path) -> bool:
    root = workspace.root.resolve()
    head = workspace.head_files
    if not head or not file.is_relative_to(root):
        return False
    return bool(head.entry(file.relative_to(root).as_posix()))


def _state_if_any(workspace: Workspace, declared: Environment) -> StateSnapshot | None:
    try:
        return States(workspace).store(declared).read()
    except NylError as error:
        if error.diagnostic.code is Code.STATE_MISSING:
            return None
        raise


def _current_name(recorded_name: str, snapshots: Mapping[str, StateSnapshot | None]) -> str | None:
    """Return the name that an environment has after any renames, or None if it is not among `snapshots`."""
    if recorded_name in snapshots:
        return recorded_name
    for name, snapshot in snapshots.items():
        if snapshot and _had_name(snapshot, recorded_name):
            return name
    return None


def _had_name(snapshot: StateSnapshot, name: str) -> bool:
    return any(event.get("event") == "renamed" and event.get("environment") == name for event in snapshot.record.events)


def _why_foreign(
    workspace: Workspace, index: Index, declared: Environment, snapshot: StateSnapshot | None
) -> str | None:
    """Return why the owner may be in another project's state, or None if its state is that of `declared`."""
    owner_state = index.owner.place if index.owner else None
    if owner_state is None:
        # The index was written by an older nyl or from a repository without a URL.
        if index.commit is not None and SourceRemote(workspace).has_commit(index.commit):
            return None
        return (
            "the tree's index has no state location, and its source commit was not found in this repository or its "
            "remote"
        )
    if is_state_location(owner_state, workspace, declared.state):
        return None
    if snapshot and was_state_location(owner_state, snapshot.record.events):
        return None
    return f"its state is in {owner_state}, which is not the state of this project's Environment {declared.name}"


def _recorded_project(workspace: Workspace, index: Index, *, in_project_repository: bool) -> RecordedOwner:
    """Describe the project that wrote an index, so that it can be compared with the workspace's project."""
    # An index without a `project` field still lists the project's nyl.toml among its inputs. If it lists several, the
    # first directory in sort order is used. Keys that start with `RESERVED` are not paths.
    input_files = (key for key in index.inputs if not key.startswith(RESERVED))
    directories = (posixpath.dirname(path) for path in input_files if posixpath.basename(path) == FILE_NAME)
    return RecordedOwner(
        project=index.project or ProjectIdentity(min(directories, default=workspace.project_folder)),
        commits=(index.commit,) if index.commit else (),
        in_own_repository=in_project_repository,
        is_declared_by=lambda project: index.target in project.kubernetes.target_names(),
    )


def _was_owner_cleared(published: PublishedFolder, index: Index) -> bool:
    """Return whether a person set `owner` to null in the index's last change, so that any project may take the tree."""
    if index.owner is not None or published.commit is None:
        return False
    index_file = posixpath.join(published.place.prefix, INDEX_PATH)
    refs = published.place.refs
    # For a branch from an earlier fetch, `EmbeddedRemote` reads the history without contacting the remote.
    history_source: RefStore = EmbeddedRemote(refs.repository) if published.is_cached else refs
    commit = last_change(history_source, published.commit, index_file)
    if commit is None:
        return False
    # nyl adds this trailer to the commits that it publishes.
    nyl_trailer = refs.repository.checked("log", "-1", "--format=%(trailers:key=Nyl-Version)", commit).strip()
    if nyl_trailer:
        return False
    parent = refs.repository.resolve(f"{commit}^")
    before = published.at(parent) if parent else None
    return bool(before and before.index and before.index.owner)


def _describe_location(published: PublishedFolder) -> str:
    return f"{published.place.prefix or 'the root'} on {published.place}"


def _foreign_tree_error(location: str, target: DeploymentTarget, conflict: Conflict) -> NylError:
    return NylError(
        Code.TREE_FOREIGN,
        f"The tree in {location} belongs to {conflict.owner}, not to {conflict.own}.",
        f"give DeploymentTarget {target.name} another `spec.publication.pathPrefix`; {conflict.transfer}",
        location=target.location,
    )
