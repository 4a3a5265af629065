"""Interpret the observations that `nyl verify` records. See docs/operations/drift.md."""

from collections.abc import Iterable, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, parts_of
from nyl.engine.model.results import Action, Result, UnitReport, UnitState
from nyl.engine.model.stops import DRIFT, Cause, NeededOptions, Stop
from nyl.engine.rules.advice.next_steps import execution_step
from nyl.state.model.documents import Observation, ObservationType, ObservedUnit
from nyl.state.model.snapshot import StateSnapshot

DRIFTED = "drifted"
CLEAN = "clean"


def drift_of(latest: ObservedUnit | None, snapshot: StateSnapshot) -> str | None:
    """Describe a unit's drift, or return None if none was observed."""
    observation = observation_of(ObservationType.DRIFT, latest, snapshot)
    return (observation.detail or DRIFTED) if observation and observation.status == DRIFTED else None


def health_of(latest: ObservedUnit | None, snapshot: StateSnapshot) -> str | None:
    """Return a unit's health, or None if none was observed."""
    observation = observation_of(ObservationType.HEALTH, latest, snapshot)
    return observation.status if observation else None


def observation_of(kind: ObservationType, latest: ObservedUnit | None, snapshot: StateSnapshot) -> Observation | None:
    """Return an observation of a unit's latest receipt.

    An observation applies only to the verified receipt. It is ignored if `latest`, the unit's current observed
    document, has a newer receipt from this run or an imported one.
    """
    if latest is None or latest.receipt is None:
        return None
    recorded = snapshot.observed.get(latest.unit.name)
    observation = snapshot.observations.get(latest.unit.name, {}).get(kind)
    if recorded is None or observation is None:
        return None
    verified = (observation.unit.uid, observation.execution_key)
    if recorded.receipt != latest.receipt or verified != (latest.unit.uid, latest.receipt.execution_key):
        return None
    return observation


def outdated_observations(
    snapshot: StateSnapshot, written: Mapping[str, ObservedUnit | None]
) -> dict[str, Mapping[ObservationType, Observation | None]]:
    """Return the observations to delete because their receipt is replaced, by unit.

    `written` contains the changed observed documents. None deletes a document along with its observations.
    """
    outdated: dict[str, Mapping[ObservationType, Observation | None]] = {}
    for unit, document in written.items():
        recorded = snapshot.observed.get(unit)
        observations = snapshot.observations.get(unit)
        if observations and recorded and document and document.receipt != recorded.receipt:
            outdated[unit] = dict.fromkeys(observations)
    return outdated


def drift_warnings(environment: str, units: Iterable[UnitReport]) -> tuple[Diagnostic, ...]:
    """Return an NYL-UNIT-DRIFTED warning for each unit that remains drifted."""
    return tuple(
        Diagnostic(Code.UNIT_DRIFTED, _message(unit), _fix(environment, unit), Severity.WARNING, environment, unit.unit)
        for unit in units
        if unit.verdict in (Result.DRIFTED, UnitState.DRIFTED) or unit.cause is Cause.DRIFTED
    )


def _message(unit: UnitReport) -> str:
    detail = unit.reason if unit.verdict is Action.BLOCKED else unit.detail
    return Sentence(f"unit {unit.unit} is ", "" if DRIFT in parts_of(detail) else f"{DRIFTED}: ", detail)


def _fix(environment: str, unit: UnitReport) -> str:
    stop = unit.stop or Stop(Cause.DRIFTED, lifted_by=NeededOptions())  # without a stop, the next reconcile repairs it
    return Sentence("to repair the drift, ", execution_step(environment, unit.unit, stop))
