"""The verdict reports each kind of violation."""

import pytest

from tests.scenarios.routine.cases import Change
from tests.scenarios.routine.verdicts import Resource, Verdict

SMALL = {"disk.main": Resource("1", "small")}
LARGE = {"disk.main": Resource("1", "large")}
REPLACED = {"disk.main": Resource("2", "large")}

RESIZE = Change("resize", gains={"disk.main": "large"})
KNOWN_STOP = Change("resize", gains={"disk.main": "large"}, known_stop="it reads a removed key")
UNSET = Change("unset", loses={"disk.main": "small"})
DELETE = Change("delete", destroys=frozenset({"disk.main"}))

DELETION = "> - `store` in `dev`, `prod`: `disk.main` will be destroyed"
REPLACEMENT = "> - `prod/store`: `disk.main` must be replaced"
WAITS = "warning NYL-APPROVAL-MISSING (store)"
WILL_WAIT = "| `store` | OpenTofu | **run later** | | changes to resources not shown here wait for approval |"

OUTDATED = "not deployed: disk.main"
UNANNOUNCED = "the pull request did not announce the stop"


@pytest.mark.parametrize(
    "verdict",
    [
        Verdict(RESIZE, SMALL, LARGE),
        Verdict(UNSET, SMALL, LARGE),
        Verdict(DELETE, SMALL, {}, plan=DELETION),
        Verdict(Change("docs"), SMALL, SMALL),
        Verdict(Change("rename", gains={"disk.data": "small"}), SMALL, {"disk.data": SMALL["disk.main"]}),
        Verdict(KNOWN_STOP, SMALL, SMALL, plan=WILL_WAIT, failure=WAITS),
        Verdict(Change("late", known_stop="its plan is outdated", is_unforeseeable=True), SMALL, SMALL, failure=WAITS),
        Verdict(RESIZE, SMALL, REPLACED, report=REPLACEMENT, inherited=DELETE.destroys),
    ],
)
def test_an_intended_effect_or_a_known_stop_holds(verdict):
    assert list(verdict.violations()) == []


@pytest.mark.parametrize(
    ("verdict", "violation"),
    [
        (Verdict(RESIZE, SMALL, SMALL), OUTDATED),
        (Verdict(RESIZE, LARGE, LARGE), OUTDATED),
        (Verdict(UNSET, SMALL, SMALL), OUTDATED),
        (Verdict(UNSET, LARGE, LARGE), OUTDATED),
        (Verdict(DELETE, SMALL, SMALL, plan=DELETION), OUTDATED),
        (Verdict(RESIZE, SMALL, SMALL, plan=WILL_WAIT, failure=WAITS), OUTDATED),
        (Verdict(RESIZE, SMALL, LARGE, failure=WAITS), "not deployed: a job failed"),
        (Verdict(KNOWN_STOP, SMALL, SMALL), UNANNOUNCED),
        (Verdict(KNOWN_STOP, SMALL, SMALL, report=WILL_WAIT, failure=WAITS), UNANNOUNCED),
        (Verdict(KNOWN_STOP, SMALL, SMALL, plan=WILL_WAIT.replace("store", "app"), failure=WAITS), UNANNOUNCED),
        (Verdict(KNOWN_STOP, SMALL, SMALL, plan=WILL_WAIT, failure="error NYL-UNIT-FAILED (store)"), UNANNOUNCED),
        (Verdict(KNOWN_STOP, SMALL, LARGE), "deployed in spite of `known_stop`"),
        (Verdict(RESIZE, SMALL, LARGE, plan=DELETION), "false destruction: disk.main"),
        (Verdict(RESIZE, SMALL, LARGE, report="> - `store`: `disk.main` was deleted"), "false destruction: disk.main"),
        (Verdict(RESIZE, SMALL, REPLACED, plan=REPLACEMENT), "unintended destruction: disk.main"),
        (Verdict(DELETE, SMALL, {}), "unseen destruction: disk.main"),
        (Verdict(Change("docs"), SMALL, LARGE), "production changed"),
        (Verdict(RESIZE, SMALL, LARGE, plan="approve it or enable auto-merge"), "needs a review, but destroys nothing"),
    ],
)
def test_the_violation_is_reported(verdict, violation):
    assert violation in list(verdict.violations())
