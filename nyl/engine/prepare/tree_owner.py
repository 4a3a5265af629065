"""Reject changes to a published tree that belongs to a unit or to another project.

A unit incarnation protects its tree until it is removed, and is assumed to exist if its state cannot be read. See
docs/kubernetes/publishing.md.
"""

import posixpath
from collections.abc import Iterable
from pathlib import Path

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.engine.prepare.project_identity import Conflict, ProjectOwnership, RecordedOwner
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.states import States
from nyl.engine.prepare.workspace import Workspace
from nyl.git.config import comparable_url, is_relative, shared_url
from nyl.git.history import last_change
from nyl.git.remote.local import EmbeddedRemote
from nyl.git.repository import own_place, project_url
from nyl.kubernetes.inputs.sources import RESERVED
from nyl.kubernetes.model.index import Index, OwnerPlace
from nyl.kubernetes.model.layout import INDEX_PATH
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.project.config import FILE_NAME
from nyl.project.resources import Environment, ProjectIdentity, StateLocation, spellings
from nyl.state.model.documents import Data
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.source_project import Incarnation

_DECLARE = "restore the Environment until that unit is torn down or dropped with `nyl state forget`"
_HAND_OVER = (
    "tear that unit down from its project, or publish to another pathPrefix; if that project no longer publishes the "
    "tree, take it over by setting `owner` to null in its _nyl/index.json on the branch"
)


def owner_place(workspace: Workspace, location: StateLocation) -> OwnerPlace | None:
    """Return a state's location for a tree index, or None if its repository URL is missing or relative."""
    url = location.repository.url if location.repository else project_url(workspace.repository)
    if url is None or is_relative(url):
        return None
    return OwnerPlace(shared_url(url), location.desired_ref, location.path)


def check_unowned(workspace: Workspace, published: PublishedFolder) -> None:
    """Raise NYL-TREE-OWNED for a tree whose unit exists, or may exist because its state cannot be read."""
    index = published.index
    owner = index.owner if index else None
    if index is None or owner is None:
        return

    found = find_owner(workspace, index)
    if not found.exists:
        return
    environment = found.environment or owner.environment
    unit = f"unit {environment}/{found.unit}" if found.unit else f"a unit of environment {environment}"
    why = f", which may still exist: {found.obstacle}" if found.obstacle else ""
    raise NylError(
        Code.TREE_OWNED,
        f"The tree in {published.place.prefix or 'the root'} on {published.place} is owned by {unit}{why}.",
        found.way_out or Sentence("publish it with ", command("reconcile", environment, unit=found.unit)),
    )


def find_owner(workspace: Workspace, index: Index) -> Incarnation:
    """Look up a tree's owner in the current states of the project's environments, including unrecorded runs.

    An environment without state has no incarnations. If the state was never at the location in the index, the owner
    belongs to another project and is assumed to exist.
    """
    owner = index.owner
    if owner is None:
        return Incarnation(False)
    environments = workspace.worktree.environments
    snapshots: dict[str, StateSnapshot | None] = {}
    try:
        # A unit keeps its uid when it moves to another environment or its environment is renamed.
        for name in sorted(environments, key=lambda candidate: candidate != owner.environment):
            snapshot = snapshots[name] = _snapshot(workspace, environments[name])
            if snapshot and (unit := incarnation_in(snapshot, owner.uid)):
                return Incarnation(True, unit, environment=name)
        renamed = (name for name, state in snapshots.items() if state and _had_name(state, owner.environment))
        declared = environments.get(owner.environment) or environments.get(next(renamed, ""))
        if declared is None:
            return Incarnation(
                True, None, f"Environment {owner.environment} was not found in the working tree", _DECLARE
            )
        foreign = _why_foreign(workspace, index, declared, snapshots[declared.name])
    except NylError as error:
        return Incarnation(True, None, error.diagnostic.message.rstrip("."), error.diagnostic.fix)
    return Incarnation(True, None, foreign, _HAND_OVER) if foreign else Incarnation(False)


def incarnation_in(snapshot: StateSnapshot, uid: str) -> str | None:
    """Return the name of the unit with this uid in the state or its runs, if any."""
    for documents in (snapshot.desired, *(run.desired for run in snapshot.runs.values())):
        for name, document in documents.items():
            if document.unit.uid == uid:
                return name
    return None


def is_state_location(place: OwnerPlace, workspace: Workspace, location: StateLocation) -> bool:
    """Return whether `place` is the state's location, comparing normalized URLs."""
    urls = spellings(location.repository, own_place(workspace.repository))
    ref_and_path = (location.desired_ref, location.path)
    return comparable_url(place.repository) in urls and (place.ref, place.path) == ref_and_path


def was_state_location(place: OwnerPlace, events: Iterable[Data]) -> bool:
    """Return whether the state's events record a move from `place`."""
    former = (event["from"] for event in events if isinstance(event.get("from"), dict))
    return any(
        isinstance(location.get("repository"), str)
        and comparable_url(location["repository"]) == comparable_url(place.repository)
        and (location.get("desiredRef"), location.get("path", "")) == (place.ref, place.path)
        for location in former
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
    file = folder.resolve() / INDEX_PATH
    root = workspace.root.resolve()
    head = workspace.head_files
    is_own = bool(head and file.is_relative_to(root) and head.entry(file.relative_to(root).as_posix()))
    conflict = ProjectOwnership(workspace, offline=offline).conflict(_owner(workspace, index, in_own_repository=is_own))
    if conflict is not None:
        raise _foreign(str(folder), target, conflict)


def _snapshot(workspace: Workspace, declared: Environment) -> StateSnapshot | None:
    try:
        return States(workspace).store(declared).read()
    except NylError as error:
        if error.diagnostic.code is Code.STATE_MISSING:
            return None
        raise


def _had_name(snapshot: StateSnapshot, name: str) -> bool:
    return any(event.get("event") == "renamed" and event.get("environment") == name for event in snapshot.record.events)


def _why_foreign(
    workspace: Workspace, index: Index, declared: Environment, snapshot: StateSnapshot | None
) -> str | None:
    """Return why the owner may be in another project's state, or None if this is its state."""
    place = index.owner.place if index.owner else None
    if place is None:
        # The index was written by an older nyl or from a repository without a URL.
        if index.commit is not None and SourceRemote(workspace).has_commit(index.commit):
            return None
        return (
            "the tree's index has no state location, and its source commit was not found in this repository or its "
            "remote"
        )
    if is_state_location(place, workspace, declared.state) or (
        snapshot and was_state_location(place, snapshot.record.events)
    ):
        return None
    return f"its state is in {place}, which is not the state of this project's Environment {declared.name}"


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
