"""Warn about a state whose local copy may be outdated, or whose Environment is no longer declared."""

from collections.abc import Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.manual import OUTAGE
from nyl.core.sentences import Sentence, command
from nyl.core.text import enumerated
from nyl.engine.prepare.state_owner import units_in_runs
from nyl.engine.prepare.states import States
from nyl.project.resources import StateLocation
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.store import StateStore


def offline_warnings(store: StateStore, snapshot: StateSnapshot) -> Iterator[Diagnostic]:
    """Warn that a local copy may lack later deployments, so nyl cannot stop a run that would undo them."""
    record = snapshot.environment_record
    if not store.access.is_local or record is None:
        return
    name = snapshot.environment
    yield Diagnostic(
        Code.STATE_OFFLINE,
        f"Before this command, the clone last saw {name} at commit {record.source_commit[:12]}. If a later commit was "
        "deployed, units that appear up to date may have its changes, and units that run may lose them.",
        "use the clone that has fetched most recently; to roll back a unit that appears up to date, reconcile with "
        f"`--source <commit> --unit <unit> --reapply --reason <text>`; see {OUTAGE}",
        Severity.WARNING,
        name,
    )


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
    units = sorted({unit for unit, document in documents if document.unit.uid})
    if not units:
        return None
    return Diagnostic(
        Code.ENVIRONMENT_UNKNOWN,
        f"Environment {name} is no longer declared, but its state still records units: {enumerated(units)}. "
        "They will be neither updated nor torn down.",
        Sentence(
            "restore the Environment and run ",
            command("teardown", name, all=True),
            " before you remove it; if you renamed it, run ",
            command("state move", "<new name>", from_environment=name),
        ),
        Severity.WARNING,
        name,
    )
