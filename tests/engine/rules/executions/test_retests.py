"""Which outdated tests a reconcile repeats."""

from nyl.engine.rules.executions.retests import RetestMethod, has_own_result, outdating_dependency, retest_method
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
