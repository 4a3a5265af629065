"""The settled states that an environment's history contains, with their ends, drift and results."""

from nyl.core.structs import replace
from nyl.engine.promotion.states import Drift, declared_attestations
from nyl.state.model.commit_message import ENVIRONMENT, INTERRUPTED_AT, READ_OBSERVED, RUN_ID, SOURCE_COMMIT
from nyl.state.model.coordination import RunState
from tests.engine.builders import failed, receipt, run_ref
from tests.engine.promotion.histories import PATHS, History, hour, unit
from tests.engine.rules.tables import table

SMOKE = unit(attestations=[{"name": "smoke"}])


def deployed(**units):
    """`v1` settles in hour 1."""
    return History().deploy("v1", **units)


def rewritten(history, trailers=None, **fields):
    """Write the environment's record again, as an operation other than a complete reconcile does."""
    record = replace(history.snapshot.environment_record, **fields)
    history.snapshot = replace(history.snapshot, environment_record=record)
    return history.write("hold", {PATHS.environment: record}, trailers=trailers)


def announced(history, operation="attest", trailers=None, **entry):
    """Record a `fail` of `v1` only in a commit message."""
    entry = {"name": "qa", "at": hour(history.hours + 1).iso()} | entry
    summary = {"attestation": {key: value for key, value in entry.items() if value}}
    return history.write(operation, observed={}, summary=summary, trailers={SOURCE_COMMIT: "v1"} | (trailers or {}))


def oldest(history):
    return list(history.states)[-1]


@table(
    "history, states, current",
    {
        "never reconciled": (History(), [], None),
        "two commits": (deployed().deploy("v2"), ["d02", "d01"], "d02"),
        "an incomplete run": (deployed().deploy("v2", settles=False), ["d01"], None),
        "settled after an incomplete run": (History().deploy("v1", settles=False).deploy("v1"), ["d02"], "d02"),
        "another operation": (rewritten(deployed()), ["d01"], "d01"),
        "an earlier release kept `settled`": (rewritten(deployed(), source_commit="v2"), ["d01"], None),
        "a commit without a run": (deployed().deploy("v2", trailers={RUN_ID: None}), ["d01"], None),
        "a failure since": (deployed().observe("web", condition=failed()), ["d01"], None),
        "no observed commit": (
            deployed(web=SMOKE).deploy("v2", web=SMOKE, trailers={READ_OBSERVED: "lost"}),
            ["d01"],
            None,
        ),
    },
)
def test_only_a_complete_reconcile_adds_a_state(history, states, current):
    found = history.states
    assert [state.desired_commit for state in found] == states
    assert (found.current and found.current.desired_commit) == current


def test_a_state_has_the_observed_commit_that_its_run_wrote_or_read():
    states = deployed(web=SMOKE).attest("pass").deploy("v2", web=SMOKE).deploy("v3").states
    assert [states.named(commit).observed_commit for commit in ("d01", "d03", "d04")] == ["o01", "o02", "o04"]
    assert states.named("unknown") is None


@table(
    "history, end",
    {
        "current": (deployed().attest("pass"), None),
        "a new receipt": (deployed().attest("pass").deploy("v2"), 3),
        "a failure": (deployed().observe("web", condition=failed()), 2),
        "a receipt of another unit": (deployed().observe("docs", receipt=receipt()), None),
        "the same receipt": (deployed().observe("web", extra={"note": 1}), None),
        "a failure that another unit already had": (
            History().observe("old", condition=failed()).deploy("v1").observe("old", condition=failed(retryable=True)),
            None,
        ),
        "a killed run": (deployed().observe("web", {INTERRUPTED_AT: hour(1.5).iso()}, condition=failed()), 1.5),
        "drift": (deployed().verify("drifted"), 2),
        "drift that was cleared": (deployed().verify("drifted", "clean"), None),
    },
)
def test_a_state_ends_with_its_receipts_or_with_lasting_drift(history, end):
    assert oldest(history).ended_at == (end and hour(end))


@table(
    "history, periods",
    {
        "clean": (deployed().verify("clean"), []),
        "found twice": (deployed().verify("drifted", "drifted"), [(2, None)]),
        "cleared twice": (deployed().verify("drifted", "clean", "clean"), [(2, 3)]),
        "found again": (deployed().verify("drifted", "clean", "drifted"), [(2, 3), (4, None)]),
        "after the state's end": (deployed().deploy("v2").verify("drifted"), []),
        "no observation": (deployed().write("verify", observed={}), []),
    },
)
def test_each_period_of_drift_is_listed_once(history, periods):
    assert oldest(history).drifts == tuple(Drift(hour(found), end and hour(end)) for found, end in periods)


def test_a_state_inherits_only_the_drift_of_the_same_receipts():
    history = deployed(web=SMOKE).verify("drifted", "clean").deploy("v2", web=SMOKE)
    assert history.states.current.drifts == (Drift(hour(2), hour(3)),)
    assert history.verify("drifted").deploy("v3").states.current.drifts == ()


@table(
    "state, started, until",
    {
        "a live run": (RunState.RUNNING, {}, 2),
        "a dead run with a start": (RunState.FINISHED, None, 2),
        "a dead run without one": (RunState.FINISHED, {}, 3),
    },
)
def test_a_run_that_may_have_changed_something_stops_the_soak_time(state, started, until):
    history = deployed()
    run = run_ref(state=state, started=started)
    history.snapshot = replace(
        history.snapshot, runs={"run": replace(run, record=replace(run.record, started_at=hour(2)))}
    )
    assert history.states.current.soaked_until(hour(3)) == hour(until)


def test_a_state_has_only_the_documents_of_its_own_units():
    history = deployed(old=SMOKE).deploy("v2")
    state = history.states.current
    assert (state.desired("old"), state.observed("old"), state.artifact("old", "image")) == (None, None, None)
    assert (state.artifact("web", "image"), state.artifact("web", "other")) == ({"digest": "v2"}, None)
    assert state.desired("web") == history.snapshot.desired["web"]
    assert state.declared == declared_attestations(history.snapshot) == {"": ("qa",)}


def test_the_declared_attestations_are_those_of_the_stored_units():
    snapshot = deployed(web=SMOKE).snapshot
    assert declared_attestations(snapshot) == {"": ("qa",), "web": ("smoke",)}
    assert declared_attestations(replace(snapshot, desired={})) == {"": ("qa",)}
    assert declared_attestations(History().snapshot) == {}


def test_the_results_of_an_earlier_receipt_do_not_count():
    history = deployed().attest("pass", "smoke", "web").deploy("v2")
    assert [list(state.results) for state in history.states] == [[], ["web"]]


@table(
    "history, status",
    {
        "without a result": (announced(deployed()), "fail"),
        "after a pass": (announced(deployed().attest("pass")), "fail"),
        "before a pass": (announced(deployed()).attest("pass"), "pass"),
        "of another commit": (announced(deployed(), trailers={SOURCE_COMMIT: "v0"}), "pending"),
        "of no commit": (announced(deployed(), trailers={SOURCE_COMMIT: None}), "pending"),
        "of a unit": (announced(deployed(), unit="web"), "pending"),
        "of another environment": (announced(deployed(), trailers={ENVIRONMENT: "prod"}), "pending"),
        "of another project": (announced(deployed(), directory="other"), "pending"),
        "without a time": (announced(deployed(), at=None), "pending"),
        "in another operation": (announced(deployed(), "verify"), "pending"),
    },
)
def test_a_failure_in_a_commit_message_applies_only_to_its_own_subject(history, status):
    assert [report.status for report in history.states.current.attestations[""]] == [status]
