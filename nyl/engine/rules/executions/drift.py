"""Interpret the observations that `nyl verify` records. See docs/operations/drift.md."""

from collections.abc import Iterable, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Sentence, command, parts_of
from nyl.engine.model.results import Action, Result, UnitReport, UnitState
from nyl.engine.model.stops import DRIFT, Cause, NeededOptions, Stop
from nyl.project.resources import DriftRepair, Environment
from nyl.state.model.documents import Observation, ObservationType, ObservedUnit
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.terraform.environment_names import is_production
lazy from nyl.engine.rules.advice.next_steps import execution_step

DRIFTED = "drifted"
CLEAN = "clean"
KEEP_CHANGE = "to keep the change, add it to the code"
WHY_UNREPAIRED = {
    DriftRepair.MANUAL: "automatic repair is disabled (driftRepair: manual)",
    DriftRepair.KEEP: "a production environment keeps manual changes unless it sets `driftRepair: converge`",
}
"""The explanation for each setting with which a repair needs --reapply."""


def drift_repair_of(environment: Environment) -> DriftRepair:
    """Return the declared `driftRepair`, or else its default."""
    if environment.drift_repair is not None:
        return environment.drift_repair
    # A preview may be named after a branch, such as `fix-prod-login`.
    if not environment.is_preview and is_production(environment.name, environment.labels.get("stage")):
        return DriftRepair.KEEP
    return DriftRepair.CONVERGE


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


def kept_drift_warning(environment: str, unit: str, drift: str, repair: NeededOptions) -> Diagnostic:
    """Warn that production keeps a unit's drift. `repair` has the options that would repair it."""
    message = f"unit {unit} has {_drifted(drift)}; {WHY_UNREPAIRED[DriftRepair.KEEP]}"
    discard = execution_step(environment, unit, Stop(Cause.DRIFTED, lifted_by=repair))
    fix = Sentence(KEEP_CHANGE, "; to discard it, ", discard)
    return Diagnostic(Code.UNIT_DRIFTED, message, fix, Severity.WARNING, environment, unit)


def planned_revert_warning(environment: str, unit: str, drift: str) -> Diagnostic:
    """Warn that a plan may execute a drifted unit."""
    message = f"unit {unit} has {_drifted(drift)}; deploying it reverts the manual change, unless the code has it too"
    fix = Sentence(KEEP_CHANGE, " first, or run ", command("hold", environment, unit=unit, reason=REASON))
    return Diagnostic(Code.DRIFT_REVERTED, message, fix, Severity.WARNING, environment, unit)


def reverted_warning(environment: str, unit: str, drift: str) -> Diagnostic:
    """Warn that a run has executed a drifted unit for another reason than its drift."""
    message = f"unit {unit} had {_drifted(drift)}; this run has reverted the manual change, unless the code has it too"
    fix = "if you still need the change, add it to the code"
    return Diagnostic(Code.DRIFT_REVERTED, message, fix, Severity.WARNING, environment, unit)


def _drifted(drift: str) -> str:
    return DRIFTED if drift == DRIFTED else f"{DRIFTED} ({drift})"


def _message(unit: UnitReport) -> str:
    detail = unit.reason if unit.verdict is Action.BLOCKED else unit.detail
    return Sentence(f"unit {unit.unit} is ", "" if DRIFT in parts_of(detail) else f"{DRIFTED}: ", detail)


def _fix(environment: str, unit: UnitReport) -> str:
    stop = unit.stop or Stop(Cause.DRIFTED, lifted_by=NeededOptions())  # without a stop, the next reconcile repairs it
    return Sentence("to repair the drift, ", execution_step(environment, unit.unit, stop))
