"""The facts from which a rollback is chosen, read from a state history in memory."""

import pytest

from nyl.core.structs import replace
from nyl.engine.commands.incidents.deployment_history import DeploymentHistory
from nyl.engine.commands.incidents.past_releases import PastReleases
from nyl.state.model.commit_message import SOURCE_COMMIT
from nyl.state.model.documents import EnvironmentRecord
from tests.engine.builders import desired, observed, receipt
from tests.engine.promotion.histories import PATHS, History


def releases(*runs):
    """Record runs such as `executed:a`, which are the result of `web` and its key. `db` and `cdn` never resolve."""
    history = History()
    record = EnvironmentRecord("dev", "v1", ("cdn", "db", "web"), {})
    history.snapshot = replace(history.snapshot, environment_record=record)
    for result, key in (run.split(":") for run in runs):
        documents = {PATHS.desired("web"): desired("web", key), PATHS.desired("db"): desired("db", None)}
        receipts = {PATHS.observed("web"): observed("web", receipt=receipt(key))}
        if result == "failed":
            receipts = {}
        summary = {"units": {"web": {"result": result}}}
        history.write("reconcile", documents | {PATHS.environment: record}, receipts, summary, {SOURCE_COMMIT: "v1"})
    return PastReleases(DeploymentHistory(history.states, None, None))


@pytest.mark.parametrize(
    ("runs", "expected"),
    [
        ("", False),
        ("executed:a", False),
        ("failed:", False),
        ("failed: executed:a", False),
        ("executed:a failed:b", False),
        ("executed:a failed:a", True),
        ("executed:a executed:b current:b", False),
        ("executed:a executed:a current:a", True),
    ],
)
def test_a_repair_runs_units_whose_keys_are_unchanged(runs, expected):
    assert releases(*runs.split()).last_run_had_unchanged_inputs() is expected


@pytest.mark.parametrize("result", ["executed", "current", "failed"])
def test_a_release_executes_a_unit_successfully(result):
    assert next(releases(f"{result}:a").runs()).executed_without_failure() is (result == "executed")


def test_an_unresolved_unit_has_no_key():
    assert next(releases("executed:a").runs()).execution_keys() == {"web": "a"}
