"""Verifying receipts: which receipts are verified, and how findings are recorded and reported."""

from typing import Any

import pytest

from nyl.core.structs import replace
from nyl.engine.commands.verify.reports import DriftedUnit, failed_check_warnings, verify_drift_warning
from nyl.engine.commands.verify.results import (
    ReceiptVerification,
    changed_attestations,
    changed_observations,
    is_receipt_unchanged,
    to_observations,
    verify_headline,
    verify_summary,
    why_unverified,
)
from nyl.engine.model.results import Finding
from nyl.engine.rules.promotions.attestations import driver_results
from nyl.project.resources import DriftRepair
from nyl.project.units import ApprovalBinding, ApprovalPolicy
from nyl.state.model.attestations import Attestations, receipt_subject
from nyl.state.model.documents import DesiredUnit, LifecycleState, ObservationType, ObservedUnit
from nyl.units.outcomes import Failed, FailureCategory, Verified, VerifyOutcome
from tests.engine.builders import (
    HOLD,
    KEY,
    NOW,
    OTHER_KEY,
    RUN,
    desired,
    failed,
    observed,
    receipt,
    snapshot,
    uncertain,
)

KNOWN = observed(receipt=receipt())
HELD = desired(lifecycle=LifecycleState.HELD, hold=HOLD)
BROKEN = Failed(FailureCategory.EXECUTION, False, "check.sh ended with exit code 7")


def look(outcome: VerifyOutcome) -> ReceiptVerification:
    return ReceiptVerification(desired(), receipt(), outcome, NOW)


@pytest.mark.parametrize(
    ("document", "known", "why"),
    [
        (desired(), KNOWN, None),
        (HELD, KNOWN, None),
        (desired(), None, "it has no receipt"),
        (desired(), observed(), "it has no receipt"),
        (desired(), observed("db", receipt(), failed()), "it is failed"),
        (desired(), observed("db", receipt(), uncertain()), "it is uncertain"),
        (desired(key=OTHER_KEY), KNOWN, "out of date"),
        (desired(lifecycle=LifecycleState.DELETING), KNOWN, "it is deleting"),
        (desired(lifecycle=LifecycleState.RETAINED), KNOWN, "it is retained"),
    ],
)
def test_only_current_receipts_are_verified(document: DesiredUnit, known: ObservedUnit | None, why: str | None) -> None:
    found = why_unverified(document, known, can_verify=True)
    assert found is None if why is None else found is not None and why in found


def test_a_kind_that_cannot_verify_is_not_queried() -> None:
    assert why_unverified(desired(), KNOWN, can_verify=False) == "it is a Command that does not support verification"


def test_drift_health_and_attestations_are_observations_of_the_receipt() -> None:
    found = to_observations(look(Verified(True, "gone", "degraded", {"sbom": "abc"})), RUN)
    assert {what: (each.status, each.detail) for what, each in found.items()} == {
        ObservationType.DRIFT: ("drifted", "gone"),
        ObservationType.HEALTH: ("degraded", ""),
        ObservationType.ATTESTATIONS: ("reported", ""),
    }
    assert {each.execution_key for each in found.values()} == {KEY}
    assert found[ObservationType.ATTESTATIONS].data == {"sbom": "abc"}


@pytest.mark.parametrize(("recorded", "changes"), [({"healthy": "pass"}, [{}]), ({"healthy": "fail"}, []), ({}, [])])
def test_a_driver_revokes_only_a_pass(recorded, changes) -> None:
    document = replace(desired(), spec={"attestations": [{"name": "healthy"}]})
    check = ReceiptVerification(document, receipt(), Verified(False, revoked=["healthy"]), NOW)
    stored = Attestations(receipt_subject(KNOWN), driver_results(recorded, NOW))
    changed = changed_attestations([check], snapshot(attestations={"db": stored}))
    assert [each.results for each in changed.values()] == changes


def test_findings_that_a_driver_does_not_report_are_not_recorded() -> None:
    assert set(to_observations(look(Verified(False)), RUN)) == {ObservationType.DRIFT}
    assert to_observations(look(BROKEN), RUN) == {}


def test_the_same_finding_at_another_time_is_not_a_change() -> None:
    found = to_observations(look(Verified(True, "gone")), RUN)
    known = {what: replace(each, run="another", at=NOW) for what, each in found.items()}
    assert changed_observations(found, known) == {}
    assert changed_observations(found, {}) == found


@pytest.mark.parametrize("field", [{"status": "clean"}, {"detail": "other"}, {"execution_key": OTHER_KEY}])
def test_another_finding_is_a_change(field: dict[str, Any]) -> None:
    found = to_observations(look(Verified(True, "gone")), RUN)
    assert changed_observations(found, {what: replace(each, **field) for what, each in found.items()}) == found


@pytest.mark.parametrize(
    ("document", "known", "there"),
    [
        (desired(), KNOWN, True),
        (None, KNOWN, False),
        (desired(), None, False),
        (desired(), observed(receipt=receipt(run=RUN)), False),
        (desired(), observed("db", receipt(), failed()), False),
        (desired(lifecycle=LifecycleState.DELETING), KNOWN, False),
    ],
    ids=["same", "document gone", "receipt gone", "newer receipt", "failed since", "deleting since"],
)
def test_findings_hold_while_their_receipt_is_there(
    document: DesiredUnit | None, known: ObservedUnit | None, there: bool
) -> None:
    assert is_receipt_unchanged(look(Verified(True)), document, known) is there


def test_headline_and_summary_report_what_was_found() -> None:
    units = (look(Verified(True, "gone")).report, replace(look(BROKEN).report, unit="web"))
    plain = replace(units[0], unit="x", verdict=Finding.UNVERIFIED)
    assert verify_headline("dev", (*units, plain)) == "nyl: verify dev (1 drifted, 1 error)"
    assert verify_summary((*units, plain)) == {
        "units": {
            "db": {"finding": "drifted", "detail": "gone"},
            "web": {"finding": "error", "detail": "check.sh ended with exit code 7"},
        }
    }
    assert verify_headline("dev", ()) == "nyl: verify dev"


@pytest.mark.parametrize(
    ("document", "safe", "repair", "reported", "fix"),
    [
        (desired(), True, DriftRepair.CONVERGE, "executes it again", "nyl reconcile -e dev`"),
        (desired(), False, DriftRepair.CONVERGE, "waits for an approval", "nyl reconcile -e dev --approve db`"),
        (desired(), True, DriftRepair.MANUAL, "automatic repair is disabled", "--unit db --reapply --reason <text>`"),
        (desired(), False, DriftRepair.MANUAL, "automatic repair is disabled", "--reason <text> --approve db`"),
        (desired(), True, DriftRepair.KEEP, "`driftRepair: converge`", "--unit db --reapply --reason <text>`"),
        (HELD, True, DriftRepair.CONVERGE, "it is held", "nyl resume -e dev --unit db"),
    ],
)
def test_the_warning_reports_what_the_next_reconcile_does(
    document: DesiredUnit, safe: bool, repair: DriftRepair, reported: str, fix: str
) -> None:
    warning = verify_drift_warning(DriftedUnit("dev", document, "gone", safe, repair))
    assert "unit db drifted: gone" in warning.message
    assert reported in warning.message
    assert fix in warning.fix


def test_the_warning_of_a_repaired_unit_reports_its_approval_regardless_of_other_drift() -> None:
    reviewed = ApprovalPolicy(ApprovalBinding.PLAN, require_digest=True)
    for repair in DriftRepair:
        warning = verify_drift_warning(
            DriftedUnit("dev", desired(), "gone", True, repair, reviewed, repaired=True, has_plan=True)
        )
        assert "it was repaired with nyl exec" in warning.message
        assert "manually and run `nyl verify -e dev` again" in warning.fix
        assert "--approve db=<digest>" in warning.fix


@pytest.mark.parametrize(("repair", "offers_hold"), [(DriftRepair.CONVERGE, True), (DriftRepair.MANUAL, False)])
def test_the_warning_offers_a_hold_only_if_drift_is_repaired_automatically(repair, offers_hold) -> None:
    warning = verify_drift_warning(DriftedUnit("dev", desired(), "gone", True, repair))
    assert warning.fix.startswith("to keep the change, add it to the code")
    assert ("hold" in warning.fix) is offers_hold
    assert ("unrelated commit" in warning.message) is offers_hold


def test_the_summary_names_the_failed_checks() -> None:
    row = replace(look(Verified(False)).report, failed_checks={"check.site": ["down"], "check.api": []})
    assert verify_summary([row]) == {"units": {"db": {"finding": "clean", "failedChecks": ["check.api", "check.site"]}}}


@pytest.mark.parametrize(
    ("outcome", "texts", "endings"),
    [
        (Verified(False), ["It is\n down", "slow"], [": It is down", ": slow"]),
        (Verified(False), [], [""]),
        (BROKEN, [], [" in an earlier verification, and could not run again"]),
    ],
)
def test_a_failed_check_has_a_warning_even_without_a_message(outcome, texts, endings) -> None:
    row = replace(look(outcome).report, failed_checks={"check.site": texts})
    messages = [each.message for each in failed_check_warnings("dev", row)]
    assert messages == [f"`check.site` of unit db failed{ending}" for ending in endings]
