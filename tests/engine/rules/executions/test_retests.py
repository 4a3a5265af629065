"""Which outdated and failed tests a reconcile repeats."""

from datetime import timedelta
from types import SimpleNamespace

from nyl.core.structs import replace
from nyl.engine.model.traits import DriverTraits
from nyl.engine.rules.executions.retests import (
    RetestMethod,
    has_own_result,
    outdating_dependency,
    retest_method,
    retriable_tests,
)
from nyl.engine.rules.executions.run_rules import RunRules
from nyl.engine.rules.promotions.attestations import merge_results
from nyl.state.model.attestations import Attestation, AttestationResult, Attestations, Subject
from tests.engine.builders import NOW
from tests.engine.rules.tables import table

FOLLOWS = {"dependsOn": [{"unit": "app", "rerun": True}]}
ORDERED = {"dependsOn": ["app"]}
TESTS = {"attestations": [{"name": "works"}, {"name": "qa", "from": "external"}]}
FAIL = Attestation(AttestationResult.FAIL, NOW, "driver")


@table(
    "spec, is_unattended, can_recheck, method",
    {
        "a safe unit that follows a dependency": (FOLLOWS, True, False, RetestMethod.EXECUTION),
        "a deployment that tests itself": (ORDERED, True, False, None),
        "a unit that needs an approval": (FOLLOWS, False, False, None),
        "a publication": (ORDERED, True, True, RetestMethod.RECHECK),
        "a publication that needs an approval": (FOLLOWS, False, True, RetestMethod.RECHECK),
        "a publication that follows a dependency": (FOLLOWS, True, True, RetestMethod.RECHECK),
    },
)
def test_a_test_is_repeated_only_in_a_safe_way(spec, is_unattended, can_recheck, method):
    assert retest_method(spec, is_unattended=is_unattended, can_recheck=can_recheck) is method


@table(
    "results, outdated, is_reported, dependency",
    {
        "no result": ({}, {}, False, None),
        "a current result": ({"works": FAIL}, {}, True, None),
        "an outdated pass": ({}, {"works": "db"}, True, "db"),
        "an outdated failure": ({"works": FAIL}, {"works": "db"}, True, "db"),
        "an external result": ({"qa": FAIL}, {"qa": "db"}, False, None),
        "a result that is no longer declared": ({}, {"old": "db"}, False, None),
    },
)
def test_only_the_drivers_own_results_are_repeated(results, outdated, is_reported, dependency):
    document = Attestations(Subject(), results, outdated=outdated)
    assert (has_own_result(TESTS, document), outdating_dependency(TESTS, document)) == (is_reported, dependency)


def test_a_failure_that_is_reported_again_is_no_longer_outdated():
    stored = Attestations(Subject(), {"works": FAIL}, outdated={"works": "db"})
    assert merge_results(stored, Subject(), {"works": FAIL}) == Attestations(Subject(), {"works": FAIL})


@table(
    "runs_scripts, spec, results, retriable",
    {
        "an idempotent script": (True, {}, {"works": FAIL}, ("works",)),
        "a pass": (True, {}, {"works": replace(FAIL, result=AttestationResult.PASS)}, ()),
        "no result": (True, {}, {}, ()),
        "a one-off script": (True, {"idempotent": False}, {"works": FAIL}, ()),
        "an approval": (True, {"approval": "manual"}, {"works": FAIL}, ()),
        "an external test": (True, {}, {"qa": FAIL}, ()),
        "a later verification": (True, {}, {"works": replace(FAIL, at=NOW + timedelta(hours=1))}, ()),
        "a health check": (False, {}, {"works": FAIL}, ()),
    },
)
def test_only_the_failure_of_a_safe_execution_can_be_retried(runs_scripts, spec, results, retriable):
    traits, receipt = DriverTraits(runs_scripts=runs_scripts), SimpleNamespace(finished_at=NOW)
    spec = TESTS | {"idempotent": True} | spec
    assert retriable_tests(traits, spec, Attestations(Subject(), results), receipt) == retriable


@table(
    "options, retries",
    {
        "an ordinary run": ({}, False),
        "--unit names it": ({"named": {"smoke"}}, True),
        "--unit names another": ({"named": {"app"}}, False),
        "a rollback selects it": ({"only": {"smoke"}}, False),
        "a re-run": ({"is_rerun": True}, True),
        "a re-run of other units": ({"is_rerun": True, "retested": {"app"}}, False),
        "a second pass": ({"is_rerun": True, "executed": {"smoke"}}, False),
    },
)
def test_a_failed_test_is_retried_once_for_each_request(options, retries):
    assert RunRules(**{"retested": None} | options).retries_test("smoke") is retries
