"""Find the states whose Environment is no longer declared, and warn about the units that remain in them.

Suppose that the Environment `qa` is deleted without a teardown. Its state is still found if it has the default
location, whose refs contain the name, as in `refs/heads/nyl/qa/desired`.
"""

from collections.abc import Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.text import enumerated
from nyl.engine.prepare.states.owner import units_in_runs
from nyl.engine.prepare.states.states import States, default_locations_in
from nyl.git.local_refs import refs_below
from nyl.git.project_remote import remote_name
from nyl.project.resources import Environment, StateLocation
from nyl.state.model.snapshot import StateSnapshot


def undeclared_states(states: States) -> dict[str, StateLocation]:
    """List this project's undeclared states, by environment name. Deleted and moved states are omitted.

    With --local, only the states that the clone has already fetched are considered. If the remote cannot be read,
    those are returned without checking which project they belong to.
    """
    states.batch_all()  # one fetch for all states
    try:
        candidates = _undeclared_in_clone(states) if states.workspace.is_local else undeclared_locations(states)
    except NylError:
        return _undeclared_in_clone(states)
    return {name: location for name, location in candidates.items() if not _is_gone_or_foreign(states, name, location)}


def undeclared_locations(states: States) -> dict[str, StateLocation]:
    """List the remote's default locations that no Environment uses, without reading the states there."""
    declared = states.workspace.worktree.declared
    return _without_declared(states.default_locations(), declared)


def _undeclared_in_clone(states: States) -> dict[str, StateLocation]:
    repository = states.workspace.repository
    declared = states.workspace.worktree.declared
    remote = remote_name(repository)
    branches = refs_below(repository, f"refs/remotes/{remote}/nyl" if remote else "refs/heads/nyl")
    tips = {f"refs/heads/nyl/{branch}": commit for branch, commit in branches.items()}
    found: dict[str, StateLocation] = {}
    for name, location in _without_declared(default_locations_in(tips), declared).items():
        documents = states.open_remote_at(name, location).access.documents  # Opening does not contact the remote.
        if documents.has_state(tips[location.desired_ref]):  # The state was neither deleted nor moved.
            found[name] = location
    return found


def _without_declared(
    locations: Mapping[str, StateLocation], declared: Mapping[str, Environment]
) -> dict[str, StateLocation]:
    used_refs = {environment.state.desired_ref for environment in declared.values()}
    undeclared = {name: location for name, location in locations.items() if name not in declared}
    return {name: location for name, location in undeclared.items() if location.desired_ref not in used_refs}


def _is_gone_or_foreign(states: States, name: str, location: StateLocation) -> bool:
    try:
        states.snapshot_at(name, location)
    except NylError as error:
        return error.diagnostic.code in (Code.STATE_MISSING, Code.STATE_MOVED, Code.STATE_FOREIGN)
    return False


def undeclared_warnings(states: States, locations: Mapping[str, StateLocation]) -> Iterator[Diagnostic]:
    """Warn about each of these undeclared environments whose state records units."""
    for name, location in sorted(locations.items()):
        try:
            snapshot = states.snapshot_at(name, location)
        except NylError:
            continue  # for example, the state was deleted or moved, or belongs to another project
        if warning := abandoned_warning(snapshot):
            yield warning


def abandoned_warning(snapshot: StateSnapshot) -> Diagnostic | None:
    """Return the warning for a state without a declaration, or None if it records no units."""
    name = snapshot.environment
    documents = (*units_in_runs(snapshot).items(), *snapshot.desired.items())
    # A unit without a `uid` never ran or was torn down, so it has no resources.
    units = sorted({unit for unit, document in documents if document.unit.uid})
    if not units:
        return None
    message = (
        f"Environment {name} is no longer declared, but its state still records units: {enumerated(units)}. "
        "They will be neither updated nor torn down."
    )
    teardown = command("teardown", name, all=True)
    move = command("state move", "<new name>", from_environment=name)
    fix = Sentence("restore the Environment and run ", teardown, " before you remove it; if you renamed it, run ", move)
    return Diagnostic(Code.ENVIRONMENT_UNKNOWN, message, fix, Severity.WARNING, name)
