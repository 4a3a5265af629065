"""Approvals: the arguments of --approve, what they bind to, and how waiting units are reported."""

import pytest

from nyl.core.diagnostics import NylError, Severity
from nyl.core.structs import replace
from nyl.engine.execution.reports.approval_warnings import approval_warnings
from nyl.engine.execution.scheduling.approvals import Approvable, bind_approvals, check_named
from nyl.engine.model.results import Result, UnitReport
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.engine.rules.plans.approvals import Approvals
from nyl.engine.rules.plans.permissions import Consent, Permission
from nyl.state.model.documents import DesiredUnit, LifecycleState
from tests.engine.builders import HOLD, KEY, OTHER_KEY, codes, desired
from tests.engine.rules.tables import STARTED, table

DIGEST = "sha256:" + "d" * 64
DB = Approvals({"db": None})
ALL = Approvals(everything=True)
WAITS = DecisionStatus.AWAITING_APPROVAL
LEAVING = desired("old", OTHER_KEY, lifecycle=LifecycleState.DELETING)


def among(
    status: DecisionStatus = WAITS, key: str | None = KEY, *leaving: DesiredUnit, digests: bool = True
) -> Approvable:
    """The unit `db` in its initial state, and units that leave."""
    resolutions = {
        "db": Resolution(Decision(status, "why", stop=Stop(Cause.DRIFTED, lifted_by=NeededOptions(reapply=True))), key)
    }
    return Approvable("dev", resolutions, {each.unit.name: each for each in leaving}, lambda _: digests)


@pytest.mark.parametrize("status", [WAITS, DecisionStatus.READY, DecisionStatus.CURRENT])
def test_an_approval_binds_to_the_key_at_first(status: DecisionStatus) -> None:
    assert bind_approvals(DB, among(status)).executions == {"db": Consent(KEY)}


def test_an_approval_of_a_change_binds_to_its_digest_and_the_key() -> None:
    bound = bind_approvals(Approvals({"db": DIGEST}), among(DecisionStatus.READY))
    assert bound.executions == {"db": Consent(KEY, DIGEST)}


def test_an_approval_of_a_unit_that_leaves_binds_to_its_incarnation() -> None:
    bound = bind_approvals(Approvals({"old": DIGEST}), among(WAITS, KEY, LEAVING))
    assert bound.teardowns == {"old": Consent(OTHER_KEY, DIGEST, "uid-old")}
    assert bound.executions == {}


def test_a_unit_that_changed_its_kind_is_approved_for_the_teardown_of_what_it_was() -> None:
    bound = bind_approvals(DB, among(DecisionStatus.BLOCKED, None, desired("db", lifecycle=LifecycleState.DELETING)))
    assert (bound.executions, bound.teardowns) == ({}, {"db": Consent(KEY, None, "uid-db")})
    assert bound.warnings == ()


@pytest.mark.parametrize(
    ("status", "reported", "fix"),
    [
        (DecisionStatus.BLOCKED, "only after its dependencies have run", "repeat this command"),
        (DecisionStatus.HELD, "does not lift the hold", "nyl resume -e dev --unit db"),
        (DecisionStatus.FAILED, "requires `nyl recover`", "nyl recover -e dev --unit db --retry --reason <text>"),
        (DecisionStatus.UNCERTAIN, "requires `nyl recover`", "nyl recover -e dev --unit db --retry --reason <text>"),
        (DecisionStatus.DRIFTED, "driftRepair: converge", "--unit db --reapply --reason <text>"),
    ],
)
def test_an_approval_that_cannot_make_its_unit_run_is_reported(status: DecisionStatus, reported: str, fix: str) -> None:
    bound = bind_approvals(DB, among(status, None if status is DecisionStatus.BLOCKED else KEY))
    (warning,) = bound.warnings
    assert (warning.code.value, warning.severity) == ("NYL-APPROVAL-INVALID", Severity.WARNING)
    assert reported in warning.message
    assert "why" not in warning.message  # the reason from the start of the run may be outdated
    assert fix in warning.fix
    assert bound.executions == {}


def test_an_approval_lifts_no_hold_of_a_unit_that_leaves() -> None:
    held = replace(LEAVING, lifecycle=LifecycleState.HELD, hold=HOLD)
    bound = bind_approvals(Approvals({"old": None}, everything=True), among(WAITS, KEY, held))
    assert bound.teardowns == {}
    assert "does not lift the hold" in bound.warnings[0].message


def test_everything_that_waits_is_approved_without_a_digest() -> None:
    bound = bind_approvals(ALL, among(WAITS, KEY, replace(LEAVING, resolved_spec={"approval": "manual"})))
    assert bound.executions == {"db": Consent(KEY)}
    assert bound.teardowns == {"old": Consent(OTHER_KEY, None, "uid-old")}


def test_a_teardown_that_needs_no_approval_is_not_approved_with_everything() -> None:
    assert bind_approvals(ALL, among(WAITS, KEY, LEAVING)).teardowns == {}


@pytest.mark.parametrize("unsafe", [True, False])
def test_a_unit_that_is_inspected_first_is_approved_with_everything_if_it_then_waits(unsafe: bool) -> None:
    decision = Decision(DecisionStatus.READY, "uncertain", inspecting=True, unsafe=unsafe)
    bound = bind_approvals(ALL, Approvable("dev", {"db": Resolution(decision, KEY)}))
    assert bound.executions == ({"db": Consent(KEY)} if unsafe else {})


@pytest.mark.parametrize(
    "status", [DecisionStatus.READY, DecisionStatus.CURRENT, DecisionStatus.BLOCKED, DecisionStatus.HELD]
)
def test_nothing_else_is_approved_with_everything(status: DecisionStatus) -> None:
    bound = bind_approvals(ALL, among(status))
    assert (bound.executions, bound.warnings) == ({}, ())


def test_a_started_teardown_is_not_approved_again_with_everything() -> None:
    started = replace(LEAVING, resolved_spec={"approval": "manual"}, deletion=STARTED)
    assert bind_approvals(ALL, among(WAITS, KEY, started)).teardowns == {}


def test_a_held_teardown_is_left_out_of_everything() -> None:
    held = replace(LEAVING, resolved_spec={"approval": "manual"}, lifecycle=LifecycleState.HELD, hold=HOLD)
    bound = bind_approvals(ALL, among(WAITS, KEY, held))
    assert (bound.teardowns, bound.warnings) == ({}, ())


@table(
    "fields, is_approved",
    {
        "when destructive": ({"limit": Permission(destruction_needs_approval=True)}, True),
        "another limit": ({"limit": Permission(destruction_needs_showing=True)}, False),
        "unsafe, but not inspected": ({"unsafe": True}, False),
    },
)
def test_a_ready_unit_is_approved_with_everything_if_its_plan_may_need_it(fields, is_approved):
    resolution = Resolution(Decision(DecisionStatus.READY, **fields), KEY)
    assert bool(bind_approvals(ALL, Approvable("dev", {"db": resolution})).executions) is is_approved


@table(
    "status, copied, waiting_in_plan, consent",
    {
        "planned to follow": (
            DecisionStatus.BLOCKED,
            {"db"},
            {"db"},
            Consent("", by_person=False, covers_any_key=True),
        ),
        "not in the plan": (DecisionStatus.BLOCKED, {"db"}, set(), None),
        "approved by a person": (DecisionStatus.BLOCKED, set(), {"db"}, None),
        "no longer blocked": (WAITS, {"db"}, {"db"}, Consent(KEY, by_person=False)),
    },
)
def test_only_a_reviewed_plan_approves_a_blocked_unit(status, copied, waiting_in_plan, consent):
    bound = bind_approvals(
        replace(DB, copied=frozenset(copied)), replace(among(status), waiting_in_plan=waiting_in_plan)
    )
    assert bound.executions.get("db") == consent


def test_a_unit_without_a_plan_digest_is_approved_by_its_key() -> None:
    assert bind_approvals(DB, among(digests=False)).executions == {"db": Consent(KEY)}


def test_an_explicit_digest_takes_precedence() -> None:
    bound = bind_approvals(Approvals({"db": DIGEST}, everything=True), among())
    assert bound.executions == {"db": Consent(KEY, DIGEST)}


@pytest.mark.parametrize(
    ("unit", "digest", "reported"),
    [
        ("dbx", None, "no such unit"),
        ("db", DIGEST, "does not produce a plan digest"),
        ("old", DIGEST, "does not produce a plan digest"),
    ],
)
def test_an_impossible_approval_is_rejected(unit: str, digest: str | None, reported: str) -> None:
    with pytest.raises(NylError, match=reported) as rejected:
        bind_approvals(Approvals({unit: digest}), among(WAITS, KEY, LEAVING, digests=False))
    assert codes(rejected.value) == ["NYL-APPROVAL-INVALID"]


def test_every_rejected_approval_is_reported() -> None:
    with pytest.raises(NylError) as rejected:
        bind_approvals(Approvals({"x": None, "y": None}), among())
    assert codes(rejected.value) == ["NYL-APPROVAL-INVALID", "NYL-APPROVAL-INVALID"]


def test_units_that_unit_leaves_out_cannot_be_approved() -> None:
    check_named("dev", DB, None)
    check_named("dev", DB, frozenset({"db", "web"}))
    with pytest.raises(NylError, match="--unit excludes it"):
        check_named("dev", DB, frozenset({"web"}))


def waiting(**grant) -> UnitReport:
    stop = Stop(Cause.APPROVAL, lifted_by=NeededOptions(approval=True, **grant))
    return UnitReport("db", "Command", Result.AWAITING_APPROVAL, detail="drifted", stop=stop)


@pytest.mark.parametrize(
    ("unit", "fix"),
    [
        (waiting(), "review the unit, then run `nyl reconcile -e dev --approve db`"),
        (waiting(has_plan=True), "`nyl plan -e dev --unit db`, then run `nyl reconcile -e dev --approve db=<digest>`"),
        (replace(waiting(has_plan=True), change_digest=DIGEST), "--approve db=<digest>`"),
        (replace(waiting(has_plan=True), change_digest=DIGEST, changes="plan"), f"--approve db={DIGEST}`"),
        (waiting(reapply=True), "`nyl reconcile -e dev --unit db --reapply --reason <text> --approve db`"),
    ],
)
def test_a_unit_that_waits_is_reported_with_the_command_that_approves_it(unit: UnitReport, fix: str) -> None:
    (warning,) = approval_warnings("dev", [unit, UnitReport("web", "Command", Result.CURRENT)])
    assert warning.code.value == "NYL-APPROVAL-MISSING"
    assert fix in warning.fix
