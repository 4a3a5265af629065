"""A pass becomes pending when a direct or indirect dependency executes after it."""

import pytest

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.engine.model.results import AttestationStatus
from nyl.engine.model.traits import DriverTraits, presumed_traits
from nyl.engine.rules.promotions.attestation_status import (
    attestations_data,
    declared_attestation_reports,
    environment_attestation_reports,
    unit_attestation_reports,
)
from nyl.engine.rules.promotions.attestations import Dependencies, UnitAttestations, merge_results, upstream_runs
from nyl.engine.rules.runs.deployment import needs_write, settle
from nyl.state.model.attestations import (
    ENVIRONMENT_SCOPE,
    Attestation,
    AttestationResult,
    Attestations,
    Subject,
    receipt_subject,
    receipts_digest,
)
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import EnvironmentRecord, Observation, ObservationType, Settled
from tests.engine.builders import (
    EARLIER,
    KEY,
    NOW,
    RUN,
    S,
    desired,
    failed,
    identity,
    observed,
    receipt,
    run_ref,
    snapshot,
)
from tests.engine.rules.tables import table, with_spec

PASS, FAIL = (Attestation(result, NOW, "driver") for result in (AttestationResult.PASS, AttestationResult.FAIL))
PASSED, FAILED, PENDING = AttestationStatus.PASS, AttestationStatus.FAIL, AttestationStatus.PENDING
SPEC = {"attestations": [{"name": "qa"}]}
NEEDS = {"db": [], "web": ["db"], "smoke": ["web", {"environment": "infra", "unit": "other"}], "other": []}
RECEIPTS = {name: observed(name, receipt()) for name in NEEDS}
SUBJECT = receipt_subject(RECEIPTS["smoke"])


def state(result=PASS, **fields):
    """Return a state in which `smoke` depends on `web`, and `web` on `db`."""
    units = ((with_spec(desired(name), dependsOn=needs), RECEIPTS[name]) for name, needs in NEEDS.items())
    return snapshot(*units, attestations={"smoke": Attestations(SUBJECT, {"qa": result}, **fields)})


def ran(**runs):
    """Return a checkpoint with a pass for each unit, from the given run."""
    found = {name: observed(name, receipt(run=run)) for name, run in runs.items()}
    return {
        name: Checkpoint(each, attestations=Attestations(receipt_subject(each), {"qa": PASS}))
        for name, each in found.items()
    }


def foreign(run, unit="smoke"):
    """Declare that a unit has a dependency in another environment, which last executed in `run`."""
    return {unit: Dependencies(NEEDS[unit][:1], {"infra/net": run})}


ADOPTED = replace(state(), evidence_refs={"run-2": run_ref("run-2")})
REMOVED = Checkpoint(observed("web", receipt(run=RUN)), removed=True)
KNOWS_NET = state(foreign_runs={"infra/net": EARLIER})


@table(
    "attestations, expected",
    {
        "no execution": (UnitAttestations(state(), {}), PASSED),
        "a direct dependency ran": (UnitAttestations(state(), ran(web=RUN)), PENDING),
        "an indirect dependency ran": (UnitAttestations(state(), ran(db=RUN)), PENDING),
        "an unrelated unit ran": (UnitAttestations(state(), ran(other=RUN)), PASSED),
        "a newly declared dependency ran": (
            UnitAttestations(state(), ran(other=RUN), declared={"smoke": Dependencies(["other"])}),
            PENDING,
        ),
        "a fail is not reset": (UnitAttestations(state(FAIL), ran(web=RUN)), FAILED),
        "the test ran after its dependency": (UnitAttestations(state(FAIL), ran(web=RUN, smoke=RUN)), PASSED),
        "the test ran without reporting": (
            UnitAttestations(state(), {"smoke": Checkpoint(observed("smoke", receipt(run=RUN)))}),
            PENDING,
        ),
        "a fail was attested after the imported pass": (UnitAttestations(state(FAIL), ran(smoke=EARLIER)), FAILED),
        "a dead run ran the dependency": (UnitAttestations(state(), ran(web="dead", smoke=RUN), ["dead"]), PASSED),
        "a dead run ran the test": (UnitAttestations(state(), ran(web=RUN, smoke="dead"), ["dead"]), PENDING),
        "a late pass from before the dependency": (UnitAttestations(ADOPTED, ran(web="run-3", smoke="run-2")), PENDING),
        "a late pass from after the dependency": (UnitAttestations(ADOPTED, ran(web="run-1", smoke="run-2")), PASSED),
        "a late pass whose dependency has no receipt": (
            UnitAttestations(ADOPTED, ran(smoke="run-2"), dropped=["web", "db"]),
            PASSED,
        ),
        "a stored pass of an adopted run": (
            UnitAttestations(replace(state(), evidence_refs={EARLIER: run_ref()}), ran(web="0-older-id")),
            PENDING,
        ),
        "a dependency without documents": (
            UnitAttestations(state(), {}, declared={"smoke": Dependencies(["new"])}),
            PASSED,
        ),
        "a dependency was removed": (UnitAttestations(state(), {"web": REMOVED}, dropped=["web"]), PASSED),
        "another environment is unchanged": (UnitAttestations(KNOWS_NET, {}, declared=foreign(EARLIER)), PASSED),
        "another environment ran": (UnitAttestations(KNOWS_NET, {}, declared=foreign(RUN)), PENDING),
        "another environment ran for a dependency": (
            UnitAttestations(KNOWS_NET, {}, declared=foreign(RUN, "web")),
            PENDING,
        ),
        "the test ran after another environment": (
            UnitAttestations(KNOWS_NET, ran(smoke=RUN), declared=foreign(RUN)),
            PASSED,
        ),
    },
)
def test_a_pass_lasts_until_a_dependency_executes(attestations, expected):
    written = {**attestations.snapshot.attestations, **attestations.changes()}
    reports = declared_attestation_reports(SPEC, attestations.document_of("smoke"), DriverTraits())
    assert [report.status for report in reports] == [expected]
    assert written["smoke"] == attestations.document_of("smoke")


def test_another_environment_sees_the_runs_of_indirect_dependencies():
    current = {name: observed(name, receipt(run=name, dependency_runs={})) for name in ("db", "smoke", "other")}
    stored = replace(state(), observed=RECEIPTS | current)
    assert upstream_runs(stored, "smoke") == {"dev/smoke": "smoke", "dev/db": "db"}
    assert upstream_runs(replace(stored, observed={}), "smoke") == {}


@table(
    "subject, new, is_recorded",
    {
        "a repeated pass": (SUBJECT, replace(PASS, at=Instant(0)), False),
        "a fail after a pass": (SUBJECT, FAIL, True),
        "a pass of a newer receipt": (replace(SUBJECT, run=RUN), PASS, True),
    },
)
def test_only_a_new_result_is_recorded(subject, new, is_recorded):
    merged = merge_results(Attestations(SUBJECT, {"qa": PASS}), subject, {"qa": new})
    assert merged == (Attestations(subject, {"qa": new}) if is_recorded else None)


@table(
    "known, status, since",
    {
        "unchanged": (RECEIPTS["db"], PASSED, Instant(0)),
        "executed again": (observed(receipt=receipt(run=RUN)), PENDING, NOW),
        "failed": (observed("db", receipt(), failed()), PENDING, None),
    },
)
def test_an_environments_pass_and_soak_time_belong_to_its_receipts(known, status, since):
    record = EnvironmentRecord("dev", S, ("db",), {})
    attested = Attestations(Subject(receipts=receipts_digest(RECEIPTS, ("db",))), {"qa": PASS})
    stored = snapshot((desired(), known), environment_record=record, attestations={ENVIRONMENT_SCOPE: attested})
    settled = settle(record, stored.observed, settle(record, RECEIPTS, None, Instant(0)), NOW)
    assert [report.status for report in environment_attestation_reports(stored, ("qa",))] == [status]
    assert (settled and settled.since) == since


def test_a_unit_without_a_result_can_be_checked_after_its_dependency():
    untested = replace(state(), attestations={})
    declared = {"smoke": Dependencies(["web"], attests=True)}
    assert UnitAttestations(untested, {}, declared=declared).later_dependency("smoke") is None
    checked = UnitAttestations(untested, ran(db=RUN), declared=declared, rechecked={"smoke": {"qa": PASS}})
    assert checked.later_dependency("smoke") == "db"
    assert checked.changes()["smoke"] == Attestations(SUBJECT, {"qa": PASS})


OUTDATED = replace(state(), attestations={"smoke": Attestations(replace(SUBJECT, run="older"), {"qa": PASS})})
UNTESTED = replace(state(), attestations={})
ATTESTS = {"smoke": Dependencies(["web"], attests=True)}


@table(
    "attestations, changes",
    {
        "nothing ran": (UnitAttestations(state(), {}), {}),
        "a document of an earlier receipt": (UnitAttestations(OUTDATED, {}), {}),
        "that document after a run": (
            UnitAttestations(OUTDATED, {"smoke": Checkpoint(observed("smoke", receipt(run=RUN)))}),
            {"smoke": None},
        ),
        "no result yet": (UnitAttestations(UNTESTED, {}, declared=ATTESTS), {}),
        "no result, but a run in another environment": (
            UnitAttestations(UNTESTED, {}, declared={"smoke": Dependencies((), {"infra/net": RUN}, attests=True)}),
            {"smoke": Attestations(SUBJECT, {}, foreign_runs={"infra/net": RUN})},
        ),
        "no attestations are declared": (UnitAttestations(UNTESTED, {}, declared=foreign(RUN)), {}),
        "no receipt": (
            UnitAttestations(UNTESTED, {}, declared=ATTESTS, dropped=["smoke"], rechecked={"smoke": {"qa": PASS}}),
            {},
        ),
    },
)
def test_only_a_document_that_matters_is_written(attestations, changes):
    assert attestations.changes() == changes


def test_a_run_in_another_environment_that_the_receipt_followed_outdates_nothing():
    followed = observed("smoke", receipt(dependency_runs={"infra/net": RUN}))
    stored = replace(state(), observed=RECEIPTS | {"smoke": followed})
    assert UnitAttestations(stored, {}, declared=foreign(RUN)).later_dependency("smoke") is None


def test_a_new_result_ends_only_its_own_wait_for_a_retest():
    stored = Attestations(SUBJECT, {"qa": FAIL}, outdated={"qa": "db", "load": "db"})
    assert merge_results(stored, SUBJECT, {"qa": FAIL}) == replace(stored, outdated={"load": "db"})


def test_only_a_pending_result_names_the_dependency_that_outdated_it():
    spec = {"attestations": [{"name": "qa"}, {"name": "load"}, {"name": "review", "from": "external"}]}
    reports = declared_attestation_reports(
        spec, Attestations(SUBJECT, {"qa": FAIL}, outdated={"qa": "db", "load": "db"}), DriverTraits()
    )
    assert attestations_data(reports) == {
        "qa": {"result": "fail", "at": NOW.iso(), "source": "driver"},
        "load": {"result": "pending", "reason": "db ran after its pass"},
        "review": {"result": "pending"},
    }
    assert [report.name for report in reports if report.external] == ["review"]


@pytest.mark.parametrize(
    ("kind", "step", "expected"),
    [("Command", {}, False), ("Command", {"verify": "true"}, True), ("OpenTofu", {}, True)],
)
def test_a_script_is_verified_only_by_its_own_step(kind, step, expected):
    reports = declared_attestation_reports(SPEC | step, None, presumed_traits(kind))
    assert [report.verifiable for report in reports] == [expected]


def test_a_unit_shows_its_declared_results_or_else_those_of_its_driver():
    reported = Observation(
        identity("smoke"), ObservationType.ATTESTATIONS, "", EARLIER, NOW, KEY, data={"load": "fail", "odd": "maybe"}
    )
    stored = replace(state(), observations={"smoke": {ObservationType.ATTESTATIONS: reported}})
    declared = replace(stored, desired={"smoke": with_spec(desired("smoke"), **SPEC)})
    assert [(each.name, each.status) for each in unit_attestation_reports(declared, "smoke")] == [("qa", PASSED)]
    assert [(each.name, each.status) for each in unit_attestation_reports(stored, "smoke")] == [("load", FAILED)]
    assert unit_attestation_reports(stored, "unknown") == ()


def test_an_environment_shows_the_attestations_of_its_record():
    record = EnvironmentRecord("dev", S, (), {"spec": {"attestations": ["qa"]}})
    assert [each.name for each in environment_attestation_reports(snapshot(environment_record=record))] == ["qa"]
    assert environment_attestation_reports(snapshot()) == ()
    assert [each.status for each in environment_attestation_reports(snapshot(), ("qa",))] == [PENDING]


RECORD = EnvironmentRecord("dev", S, (), {})
SETTLED = replace(RECORD, settled=Settled(S, KEY, NOW))
PROMOTED = replace(RECORD, applied_promotion_sequence=1)


@table(
    "stored, record, run, expected",
    {
        "a first record": (None, RECORD, "", False),
        "a first record that settles": (None, RECORD, "settles", True),
        "a first record with a promotion": (None, PROMOTED, "", True),
        "unchanged": (SETTLED, SETTLED, "settles writes", False),
        "another commit": (RECORD, replace(RECORD, source_commit="other"), "", False),
        "another commit that settles": (RECORD, replace(RECORD, source_commit="other"), "settles", True),
        "newly settled": (RECORD, SETTLED, "", True),
        "no longer settled": (SETTLED, RECORD, "", False),
        "no longer settled after a change": (SETTLED, RECORD, "writes", True),
        "a new promotion": (RECORD, PROMOTED, "", True),
        "units have yet to run": (PROMOTED, replace(PROMOTED, undeployed_units=("db",)), "", True),
    },
)
def test_the_record_is_written_only_for_a_change_that_promotions_read(stored, record, run, expected):
    assert needs_write(stored, record, settles="settles" in run, writes="writes" in run) is expected
