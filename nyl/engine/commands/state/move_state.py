"""`nyl state move`: move an environment's whole state to its configured location, or to its new name.

    -e prod --from URL                   `move_state` copies the state from the repository at URL.
    -e staging --from-environment test   `rename_environment` also rewrites the name in every document.

Both find the old state and call `operate_on`. That function takes the old state's lease, calls a method of `_StateMove`
with a snapshot of the state, and commits the change that the method returns. A state has two branches, *desired* and
*observed*, which its `location` names. Each has a *record* of that location and its history, in the file state.yaml.
"""

from collections.abc import Collection

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.results import Report
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import declared_environment
from nyl.engine.prepare.states.states import States
from nyl.engine.rules.recovery.import_decisions import runs_needed
from nyl.engine.run import state_operations
from nyl.engine.run.state_operations import Actor, DraftTransition, StateChange, StateOperation
from nyl.git.config import comparable_url
from nyl.git.project_remote import own_place
from nyl.git.refs import without_credentials
from nyl.git.remote.remotes import Remote
from nyl.project.repositories import RepositoryLocation, spellings
from nyl.project.resources import StateLocation
from nyl.state.admin.local import check_published
from nyl.state.admin.move import MoveCommit, copy_renamed, copy_state
from nyl.state.init import location_record
from nyl.state.model.commit_message import format_transition, with_trailers
from nyl.state.model.former_names import RENAMED
from nyl.state.model.renaming import Renaming
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage.writer import Committer
from nyl.state.store import StateStore


def move_state(workspace: Workspace, operation: StateOperation, url: str) -> Report:
    """Move an environment's state from the repository at `url` to its configured location.

    The history is copied first; then a marker at the old location redirects outdated runners. Running the command again
    completes an interrupted move. Raises NYL-STATE-MISSING if `url` has no such state, NYL-STATE-EXISTS if the
    destination has a different one, and the errors of `operate_on`.
    """
    environment = declared_environment(workspace, operation.environment)
    states = States(workspace)
    new_store = states.store(environment)
    old_store = _find_by_url(workspace, states, operation.environment, environment.state, url)
    _check_published(states, operation.environment, old_store)
    move = _StateMove(workspace, operation, old_store, new_store)
    return state_operations.operate_on(workspace, old_store, operation, move.relocate)


def rename_environment(workspace: Workspace, operation: StateOperation, old: str, url: str | None) -> Report:
    """Rename the state of the environment `old` to `operation.environment`.

    `url` is the repository that has the old state, and defaults to the new environment's state repository.
    Raises NYL-MOVE-INVALID and the errors of `move_state`.
    """
    environment = declared_environment(workspace, operation.environment)
    states = States(workspace)
    if old in workspace.worktree.environments:
        raise NylError(
            Code.MOVE_INVALID,
            f"Cannot rename environment {old} to {environment.name}: {old} is still declared.",
            f"remove the Environment {old}, or pass --unit to move individual units",
            environment=old,
            location=workspace.worktree.environments[old].location,
        )
    old_location = environment.state
    if url is not None and not _same_repository(workspace, old_location, url):
        old_location = replace(old_location, repository=RepositoryLocation(url))
    old_store = _find_by_old_name(states, old, old_location)
    _check_published(states, old, old_store)
    move = _StateMove(workspace, operation, old_store, states.store(environment))
    try:
        return state_operations.operate_on(workspace, old_store, replace(operation, environment=old), move.rename)
    except NylError as error:
        cause = error.diagnostic
        old_needs_recovery = cause.code in (Code.LEASE_BROKEN, Code.RUN_UNIMPORTED) and cause.environment == old
        if not old_needs_recovery:
            raise
        fix = Sentence(
            f"check out a revision that declares {old} and run ", command("recover", old), ", then repeat the rename"
        )
        raise NylError(cause.code, cause.message, fix, environment=old) from error


def _find_by_url(
    workspace: Workspace, states: States, environment: str, configured: StateLocation, url: str
) -> StateStore:
    """Find the state in the repository at `url`, on the configured or the default refs."""
    repository = RepositoryLocation(url)
    configured_refs = replace(configured, repository=None)
    candidates = list(dict.fromkeys((configured_refs, StateLocation.usual(environment))))
    if _same_repository(workspace, configured, url):
        candidates.remove(configured_refs)  # That is the destination.
    for location in candidates:
        store = states.open_remote_at(environment, replace(location, repository=repository))
        fetched_tips = [store.access.fetch_tips().at(ref) for ref in store.refs.state]
        initialized_tips = [tip for tip in fetched_tips if tip and store.access.documents.state_record(tip)]
        if len(initialized_tips) == len(fetched_tips):
            return store
    refs = " or ".join(f"{location.desired_ref} and {location.observed_ref}" for location in candidates)
    raise NylError(
        Code.STATE_MISSING,
        f"{without_credentials(url)} has no state of {environment} on {refs or 'any ref other than the destination'}.",
        "pass the URL of the repository that currently stores the state; `git ls-remote <url>` lists its refs",
        environment=environment,
    )


def _same_repository(workspace: Workspace, configured: StateLocation, url: str) -> bool:
    return comparable_url(url) in spellings(configured.repository, own_place(workspace.repository))


def _check_published(states: States, environment: str, old_store: StateStore) -> None:
    """Raise NYL-STATE-UNPUBLISHED if the move would leave the unpublished results of --local runs behind.

    Those results can be in two places: the cached clone of a separate state repository, or the project's own clone.
    """
    in_project_repository = states.open_remote_at(environment, replace(old_store.refs.location, repository=None))
    for store in (old_store, in_project_repository):
        # A state without a remote has no local copy.
        if isinstance(store.access.remote, Remote):
            check_published(store.access)


class _StateMove:
    """Moves or renames a whole state.

    The old location keeps a *marker*: the field `moved` in state.yaml, which stops the runners that still use it.
    """

    def __init__(
        self, workspace: Workspace, operation: StateOperation, old_store: StateStore, new_store: StateStore
    ) -> None:
        self._workspace = workspace
        self._operation = operation
        self._old_store = old_store
        self._new_store = new_store

    def relocate(self, snapshot: StateSnapshot, actor: Actor) -> StateChange:
        """Push the state to its new location, and return the change that writes the marker at the old one."""
        old_address = _address(self._old_store)
        new_address = _address(self._new_store)
        event = {"event": "moved", "from": old_address, "at": actor.at.iso(), "by": str(actor.identity)}
        record = snapshot.record
        new_record = replace(record, location=location_record(self._new_store.access), events=(*record.events, event))
        trailers = state_operations.trailers_of(self._workspace, self._operation, actor)
        trailers = with_trailers(trailers, snapshot.desired_commit, snapshot.observed_commit)
        headline = f"nyl: state move {snapshot.environment}"
        summary = {"movedFrom": old_address}
        message = format_transition(headline, summary, trailers)
        move_commit = MoveCommit(new_record, message, Committer(actor.identity, actor.at))
        new_tips = copy_state(self._old_store.access, self._new_store.access, snapshot, move_commit)
        return self._marker_change(snapshot, actor, new_address, new_tips)

    def rename(self, snapshot: StateSnapshot, actor: Actor) -> StateChange:
        """Rewrite the documents in place if the location is unchanged; otherwise copy them and leave a marker."""
        check_no_late_results(snapshot, snapshot.observed)
        change = self._renaming_change(snapshot, actor)
        if self._old_store.refs.location == self._new_store.access.refs.location:
            return change
        transition = state_operations.with_commit_message(self._workspace, self._operation, change, actor)
        committer = Committer(actor.identity, actor.at)
        new_tips = copy_renamed(self._old_store.access, self._new_store.access, snapshot, transition, committer)
        new_address = {"environment": self._operation.environment, **_address(self._new_store)}
        marker = self._marker_change(snapshot, actor, new_address, new_tips)
        return replace(marker, details={**change.details, **marker.details})

    def _renaming_change(self, snapshot: StateSnapshot, actor: Actor) -> StateChange:
        old_name = snapshot.environment
        new_name = self._operation.environment
        new_access = self._new_store.access
        # Put the new environment's name into every unit's documents.
        renamed = Renaming(old_name, environments=dict.fromkeys(snapshot.desired, new_name)).snapshot(snapshot)
        old_address = _address(self._old_store)
        state_record = snapshot.record  # state.yaml, with the location and its history
        environment_record = snapshot.environment_record  # desired/environment.yaml, with the source commit
        event = {
            "event": RENAMED,
            "environment": old_name,
            "from": old_address,
            "at": actor.at.iso(),
            "by": str(actor.identity),
        }
        names = {"fromEnvironment": old_name, "toEnvironment": new_name}
        events = (*state_record.events, event)
        return StateChange(
            DraftTransition(
                desired=renamed.desired,
                observed=renamed.observed,
                summary=names,
                record=replace(state_record, environment=new_name, location=location_record(new_access), events=events),
                environment=replace(environment_record, environment=new_name) if environment_record else None,
                observations=renamed.observations,
            ),
            details=names,
        )

    def _marker_change(
        self, snapshot: StateSnapshot, actor: Actor, new_address: dict[str, str], new_tips: dict[str, str]
    ) -> StateChange:
        """Return the change that points the old state to its new address. `new_tips` has each new ref's commit."""
        refs = self._new_store.refs
        marker = {"to": new_address, "at": actor.at.iso(), "by": str(actor.identity)}
        return StateChange(
            DraftTransition(summary={"movedTo": new_address}, record=replace(snapshot.record, moved=marker)),
            details={
                "movedTo": new_address,
                "newDesired": new_tips[refs.desired],
                "newObserved": new_tips[refs.observed],
            },
        )


def _address(store: StateStore) -> dict[str, str]:
    """Return a state's location together with its repository, for markers, events and reports."""
    location = location_record(store.access)
    return {"repository": store.access.remote.description, **location}


def check_no_late_results(snapshot: StateSnapshot, units: Collection[str]) -> None:
    """Raise NYL-MOVE-INVALID if an uncertain unit has checkpoints, which cannot leave their environment.

    `snapshot.evidence_refs` has the dead runs that are kept so that `nyl recover --accept` can use their checkpoints.
    """
    name = snapshot.environment
    for unit in units:
        if runs_needed(snapshot.evidence_refs, {unit: snapshot.observed.get(unit)}):
            raise NylError(
                Code.MOVE_INVALID,
                f"Unit {unit} of {name} is uncertain and has a checkpoint that the move would lose.",
                Sentence(
                    "resolve it with ", command("recover", name, unit=unit), f" from a revision that declares {name}"
                ),
                environment=name,
                unit=unit,
            )


def _find_by_old_name(states: States, old_name: str, configured: StateLocation) -> StateStore:
    """Find a renamed environment's state on the configured refs, or on the default refs of its old name."""
    default_location = StateLocation.usual(old_name)
    with_default_branches = replace(
        configured, desired_ref=default_location.desired_ref, observed_ref=default_location.observed_ref
    )
    # This also resets the state's directory, and the prefix of its lease and run refs.
    with_all_defaults = replace(default_location, repository=configured.repository)
    candidates = dict.fromkeys((configured, with_default_branches, with_all_defaults))
    for location in candidates:
        store = states.open_remote_at(old_name, location)
        commit = store.access.fetch_tips().at(location.desired_ref)
        record = store.access.documents.state_record(commit) if commit else None
        if record is not None and record.environment == old_name:
            return store
    raise NylError(
        Code.STATE_MISSING,
        f"No state of {old_name} was found on {' or '.join(dict.fromkeys(each.desired_ref for each in candidates))}.",
        f"check the name, and keep `spec.state` as it was for {old_name} until the rename is complete",
        environment=old_name,
    )
