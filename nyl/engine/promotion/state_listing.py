"""`nyl get states`: list an environment's settled states."""

from itertools import islice

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.engine.context.states import state_of
from nyl.engine.context.workspace import Workspace
from nyl.engine.model.results import AttestationStatus
from nyl.engine.promotion.states import SettledStates


class ListedAttestation(Struct, frozen=True):
    """An attestation's last result in a state. `scope` is a unit name or `environment`."""

    scope: str
    name: str
    result: AttestationStatus
    at: Instant | None


class ListedState(Struct, frozen=True):
    """A settled state. Its age is measured from `since`."""

    environment: str
    desired_commit: str
    observed_commit: str
    run: str
    source_commit: str
    since: Instant
    age_seconds: int
    ended_at: Instant | None
    current: bool
    attestations: tuple[ListedAttestation, ...]


def list_states(workspace: Workspace, environment: str, limit: int) -> list[ListedState]:
    """List the latest states, newest first."""
    store = state_of(workspace, environment)
    states, now = SettledStates(store, store.read()), workspace.clock.now()
    return [
        ListedState(
            environment=environment,
            desired_commit=state.desired_commit,
            observed_commit=state.observed_commit,
            run=state.run,
            source_commit=state.settled.source_commit,
            since=state.settled.since,
            age_seconds=max(0, int((now - state.settled.since).total_seconds())),
            ended_at=state.ended_at,
            current=state is states.current,
            attestations=tuple(
                ListedAttestation(scope or "environment", report.name, report.status, report.at)
                for scope, reports in state.attestations.items()
                for report in reports
            ),
        )
        for state in islice(states, limit)
    ]
