"""Which scripts wait before a rollback runs their older version, and what ends the wait."""

from nyl.core.structs import replace
from nyl.engine.model.stops import Cause
from nyl.engine.model.traits import presumed_traits
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.engine.rules.executions.older_scripts import may_be_migration, protected_version
from nyl.engine.rules.executions.run_rules import Candidate, RunRules, permit
from nyl.engine.rules.plans.approvals import Approvals
from nyl.engine.rules.plans.permissions import Consent
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.state.model.documents import Attempts
from tests.engine.builders import EARLIER, KEY, OTHER_KEY, desired, observed, receipt
from tests.engine.rules.tables import table

OLDER = Candidate(
    "db", KEY, Decision(DecisionStatus.READY), safe=False, drift=None, goes_back=True, review=ReviewDecision()
)
DEPLOYED = observed(receipt=receipt())
ATTEMPTED = Attempts(started=True, receipt_run=EARLIER, receipt_key=KEY)


def script(spec, **fields):
    document = desired(**fields)
    return replace(document, unit=replace(document.unit, kind="Command"), spec=spec)


@table(
    ("kind", "spec", "expected"),
    {
        "neither field": ("Command", {}, True),
        "not idempotent": ("Command", {"idempotent": False}, True),
        "idempotent": ("Command", {"idempotent": True}, False),
        "forward-only": ("Command", {"forwardOnly": True}, False),
        "not forward-only": ("Command", {"forwardOnly": False}, False),
        "not a script": ("Terraform", {}, False),
    },
)
def test_a_script_may_be_a_migration_unless_it_says_otherwise(kind, spec, expected) -> None:
    assert may_be_migration(presumed_traits(kind), spec) == expected


@table(
    ("spec", "recorded", "known", "expected"),
    {
        "neither commit has a field": ({}, script({}), DEPLOYED, True),
        "the restored commit has one": ({"idempotent": True}, script({}), DEPLOYED, False),
        "the deployed commit has one": ({}, script({"forwardOnly": False}), DEPLOYED, False),
        "it has never run": ({}, None, None, False),
        "a person has allowed its retry": ({}, script({}, attempts=ATTEMPTED), DEPLOYED, False),
    },
)
def test_only_the_deployed_version_of_an_undeclared_script_is_protected(spec, recorded, known, expected) -> None:
    assert (protected_version(spec, recorded, known) is not None) == expected


@table(
    "rules",
    {
        "no approval": RunRules(),
        "another script's approval": RunRules(allowed_to_go_back=frozenset({"web"})),
        "an approval that CI copied": RunRules(approved={"db": Consent(KEY, by_person=False)}),
        "an approval of other inputs": RunRules(approved={"db": Consent(OTHER_KEY)}),
    },
)
def test_an_older_script_waits_while_its_consumers_continue(rules) -> None:
    decision = permit(OLDER, rules)
    assert (decision.stop.cause, decision.readable) == (Cause.OLDER_SCRIPT, True)


@table(
    "rules",
    {
        "its name": RunRules(allowed_to_go_back=frozenset({"db"})),
        "its digest": RunRules(approved={"db": Consent(KEY, digest=OTHER_KEY)}),
        "--reapply": RunRules(reapplied=frozenset({"db"})),
    },
)
def test_a_person_can_run_an_older_script(rules) -> None:
    assert permit(OLDER, rules).status is DecisionStatus.READY


def test_neither_a_copied_approval_nor_approve_all_names_a_script() -> None:
    approvals = Approvals({"db": None, "web": None, "job": KEY}, everything=True, copied=frozenset({"web"}))
    assert approvals.named_by_person == {"db"}
