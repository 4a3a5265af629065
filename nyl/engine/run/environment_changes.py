"""Preview added and removed environments."""

from collections.abc import Iterable, Iterator
from contextlib import suppress

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.core.wording import enumerated
from nyl.engine.context.states import States
from nyl.project.resources import Environment
from nyl.state.model.coordination import stored_location
from nyl.state.model.documents import StateRecord
from nyl.state.model.snapshot import StateSnapshot


def state_or_empty(states: States, environment: Environment) -> tuple[StateSnapshot, tuple[Diagnostic, ...]]:
    """Read an environment's state, or return an empty one and a warning if it is not initialized."""
    store, name = states.store(environment), environment.name
    try:
        snapshot = store.read(cached=True)
    except NylError as error:
        if error.diagnostic.code is not Code.STATE_MISSING:
            raise
        message = f"{error.diagnostic.message} This preview uses an empty state."
        record = StateRecord(name, states.workspace.clock.now(), "", stored_location(environment.state))
        warning = replace(error.diagnostic, message=message, severity=Severity.WARNING)
        return StateSnapshot(name, "", "", record), (warning,)
    store.check_project(snapshot)
    return snapshot, ()


def removed_environment_warnings(states: States, deployed: Iterable[str]) -> Iterator[Diagnostic]:
    """Warn about environments that have recorded units but no declaration.

    A state outside the default refs is found only if HEAD's parent or a `deployed` commit in this clone declares it.
    """
    workspace, locations = states.workspace, {}
    with suppress(NylError):  # the environments' own plans report an unavailable remote
        locations = states.undeclared_locations()
    for commit in filter(None, map(workspace.objects.resolve, (*sorted(deployed), "HEAD^"))):
        with suppress(NylError):
            locations |= {name: before.state for name, before in workspace.project_at(commit).environments.items()}
    for name in sorted(locations.keys() - workspace.worktree.environments.keys()):
        try:
            store = states.unchecked_at(name, locations[name])
            snapshot = store.read(cached=True)
            store.check_project(snapshot)
        except NylError:
            continue  # for example, the state was deleted or moved, or belongs to another project
        if units := sorted(unit for unit, document in snapshot.desired.items() if document.unit.uid):
            yield Diagnostic(
                Code.ENVIRONMENT_UNKNOWN,
                f"Environment {name} is no longer declared, but its state still records units: {enumerated(units)}. "
                "They will be neither updated nor torn down.",
                f"restore the Environment and run `nyl teardown -e {name} --all` before you remove it; "
                f"if you renamed it, run `nyl state move -e <new name> --from-environment {name}`",
                Severity.WARNING,
                name,
            )
