"""Repairing drift: which observations count, and which go."""

import pytest

from nyl.core.structs import replace
from nyl.engine.model.results import Result, UnitReport, UnitState
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.rules.executions.drift import drift_of, drift_repair_of, drift_warnings, outdated_observations
from nyl.project.resources import DriftRepair, StateLocation
from nyl.state.model.documents import Observation, ObservationType, ObservedUnit
from nyl.state.model.snapshot import StateSnapshot
from tests.engine.builders import (
    EARLIER,
    KEY,
    NOW,
    OTHER_KEY,
    RUN,
    desired,
    environment,
    identity,
    observed,
    receipt,
    snapshot,
)

KNOWN = observed(receipt=receipt())
RENEWED = observed(receipt=receipt(run=RUN))


def observation(status: str = "drifted", key: str = KEY, detail: str = "the table is gone") -> Observation:
    return Observation(identity("db"), ObservationType.DRIFT, status, EARLIER, NOW, key, detail)


def state(found: Observation | None, known: ObservedUnit = KNOWN) -> StateSnapshot:
    observations = {"db": {found.type: found}} if found else {}
    return snapshot((desired(), known), observations=observations)


@pytest.mark.parametrize(
    ("latest", "found", "drift"),
    [
        (KNOWN, observation(), "the table is gone"),
        (KNOWN, observation(detail=""), "drifted"),
        (KNOWN, observation("clean"), None),
        (KNOWN, None, None),
        (None, observation(), None),
        (observed(), observation(), None),
        (KNOWN, observation(key=OTHER_KEY), None),
        (RENEWED, observation(), None),
        (KNOWN, replace(observation(), unit=replace(identity("db"), uid="another")), None),
    ],
    ids=["drifted", "no detail", "clean", "none", "gone", "no receipt", "another key", "renewed", "another uid"],
)
def test_an_observation_counts_for_the_receipt_that_was_verified(
    latest: ObservedUnit | None, found: Observation | None, drift: str | None
) -> None:
    assert drift_of(latest, state(found)) == drift


def test_a_new_receipt_removes_every_observation_of_the_unit() -> None:
    health = Observation(identity("db"), ObservationType.HEALTH, "healthy", EARLIER, NOW, KEY)
    known = replace(state(observation()), observations={"db": {each.type: each for each in (observation(), health)}})
    assert outdated_observations(known, {"db": RENEWED}) == {
        "db": {ObservationType.DRIFT: None, ObservationType.HEALTH: None}
    }


def test_a_condition_next_to_the_receipt_keeps_its_observations() -> None:
    assert outdated_observations(state(observation()), {"db": KNOWN}) == {}


def test_units_without_observations_have_none_to_lose() -> None:
    assert outdated_observations(state(None), {"db": RENEWED}) == {}


@pytest.mark.parametrize(
    ("verdict", "stop", "options"),
    [
        (UnitState.DRIFTED, None, ""),
        (
            Result.DRIFTED,
            Stop(Cause.DRIFTED, lifted_by=NeededOptions(reapply=True)),
            " --unit db --reapply --reason <text>",
        ),
    ],
)
def test_a_drifted_unit_is_reported_with_what_repairs_it(verdict, stop, options) -> None:
    (warning,) = drift_warnings("dev", [UnitReport("db", "Command", verdict, detail="it is gone", stop=stop)])
    assert warning.code.value == "NYL-UNIT-DRIFTED"
    assert "drifted: it is gone" in warning.message
    assert f"`nyl reconcile -e dev{options}`" in warning.fix


def test_other_units_are_not_reported_as_drifted() -> None:
    assert drift_warnings("dev", [UnitReport("db", "Command", Result.CURRENT)]) == ()


@pytest.mark.parametrize(
    ("declared", "repair"),
    [
        (environment("staging", drift_repair=None), DriftRepair.CONVERGE),
        (environment("pre-prod", drift_repair=None), DriftRepair.CONVERGE),
        (environment("prd-eu", drift_repair=None), DriftRepair.KEEP),
        (environment("eu", {"stage": "production"}, drift_repair=None), DriftRepair.KEEP),
        (environment("prod", drift_repair=DriftRepair.CONVERGE), DriftRepair.CONVERGE),
        (environment("prod", drift_repair=DriftRepair.MANUAL), DriftRepair.MANUAL),
        (environment("fix-prod", drift_repair=None, state=StateLocation.of_preview("fix-prod")), DriftRepair.CONVERGE),
    ],
)
def test_only_production_keeps_drift_by_default(declared, repair) -> None:
    assert drift_repair_of(declared) is repair
