"""The cause that is stored for an execution, and the names that go with it."""

from pathlib import Path

from nyl.core.structs import replace
from nyl.engine.model.results import Explanation
from nyl.engine.model.run_causes import RunCause, Trigger
from nyl.engine.rules.executions.decision import Decision, DecisionStatus, decide, decide_variables
from nyl.engine.rules.executions.triggers import interrupted_trigger, with_changes
from nyl.state.model.documents import InputRecord
from nyl.units.driver import RecoveryPolicy
from tests.engine.builders import KEY, OTHER_KEY, desired, failed, observed, receipt, uncertain
from tests.engine.rules.tables import deleting, table, with_spec

INPUTS = Trigger(RunCause.INPUTS)
TREE = replace(desired().unit, kind="KubernetesPublication")


@table(
    "before, cause",
    {
        "a new unit": (None, RunCause.FIRST_DEPLOYMENT),
        "another key": (observed(receipt=receipt(OTHER_KEY)), RunCause.INPUTS),
        "a failure": (observed(condition=failed(retryable=True)), RunCause.RETRY),
        "an uncertain outcome": (observed(condition=uncertain()), RunCause.UNCERTAIN),
    },
)
def test_a_dead_run_gets_the_cause_that_it_would_have_stored(before, cause):
    assert decide(KEY, 1, before, RecoveryPolicy.CONVERGE).trigger == Trigger(cause)
    assert interrupted_trigger(desired(), before) == Trigger(cause)


def test_with_the_same_key_only_a_dead_runs_teardown_is_known():
    assert interrupted_trigger(desired(), observed(receipt=receipt())) is None
    assert interrupted_trigger(deleting(), observed(receipt=receipt())) == Trigger(RunCause.TEARDOWN)


def test_a_new_behavior_version_is_not_a_change_of_inputs():
    decision = decide(KEY, 2, observed(receipt=receipt(OTHER_KEY)), RecoveryPolicy.CONVERGE)
    assert decision.trigger == Trigger(RunCause.DRIVER_VERSION)


def test_a_variable_with_a_new_value_is_named():
    decision = decide_variables(Decision(DecisionStatus.CURRENT), ["TF_VAR_size"])
    assert decision.trigger == Trigger(RunCause.VARIABLE, ("~TF_VAR_size",))


@table(
    "started, expected",
    {
        "a fingerprint": (desired(inputs=InputRecord(fingerprint=KEY)), Trigger(RunCause.FINGERPRINT)),
        "a tree's files": (desired(unit=TREE, inputs=InputRecord(fingerprint=KEY)), Trigger(RunCause.MANIFESTS)),
        "a variable": (desired(inputs=InputRecord(variables=("REGION",))), Trigger(RunCause.VARIABLE, ("+REGION",))),
        "a dependency": (
            with_spec(desired(), dependsOn=[{"unit": "net", "rerun": True, "executionKey": KEY}]),
            Trigger(RunCause.DEPENDENCY, ("+net",)),
        ),
        "no known difference": (desired(), INPUTS),
    },
)
def test_without_a_changed_field_or_file_the_other_input_is_the_cause(started, expected):
    assert with_changes(INPUTS, Explanation(), started, desired()) == expected


def test_a_changed_file_takes_precedence_over_the_fingerprint():
    started = desired(inputs=InputRecord(fingerprint=KEY))
    assert with_changes(INPUTS, Explanation(files=("~a.py",)), started, desired()).changed == ("~a.py",)


def test_the_manual_lists_every_cause():
    page = Path(__file__).parents[4].joinpath("docs/reference/causes.md").read_text().partition("## Why a unit ran")[2]
    assert [cause for cause in RunCause if f"| `{cause}` |" not in page] == []


def test_a_field_that_the_driver_adds_is_named():
    changes = Explanation(fields=("~/releases/shop~1web/image",))
    assert with_changes(INPUTS, changes, desired(), desired()).changed == ('~spec.releases["shop/web"].image',)
