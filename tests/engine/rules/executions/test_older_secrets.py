"""Which SOPS files stop a rollback, and what ends the wait."""

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.engine.model.results import Action, UnitReport
from nyl.engine.model.stops import Cause, Stop
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.engine.rules.executions.older_secrets import OlderFile, older_file, with_hidden_losses
from nyl.engine.rules.executions.run_rules import Candidate, RunRules, permit
from nyl.engine.rules.plans.permissions import Consent
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.project.sops_files import WHOLE_FILE, EncryptedValues
from nyl.units.outcomes import ResourceAction, ResourceChange
from tests.engine.builders import KEY, OTHER_KEY
from tests.engine.rules.tables import table

PASSWORD = OlderFile("s.yaml", ("password",))
UNKNOWN = OlderFile("s.yaml")
OLDER = Candidate(
    "db", KEY, Decision(DecisionStatus.READY), safe=True, drift=None, older_secrets=(PASSWORD,), review=ReviewDecision()
)


def file(time, **versions):
    """Each letter of a value is one version."""
    return EncryptedValues({key: frozenset(letters) for key, letters in versions.items()}, Instant(time))


FIRST = file(1, password="a", token="t")
ROTATED = file(2, password="b", token="t")


@table(
    ("source", "deployed", "expected"),
    {
        "a rotation": (FIRST, ROTATED, PASSWORD),
        "a rotation in the same second": (FIRST, file(1, password="b"), PASSWORD),
        "an added secret": (FIRST, file(2, password="a", token="t", added="x"), None),
        "a removed secret": (FIRST, file(2, token="t"), None),
        "an item that was added to a list": (FIRST, file(2, password="ab"), None),
        "an item that was removed from a list": (file(1, password="ab"), file(2, password="a"), None),
        "a hotfix that rotates it": (file(3, password="c", token="t"), ROTATED, None),
        "a hotfix that rotates another secret": (file(3, password="a", token="u"), ROTATED, PASSWORD),
        "unreadable keys": (FIRST, file(2, **{WHOLE_FILE: "bt"}), UNKNOWN),
        "unreadable keys of the same values": (FIRST, file(2, **{WHOLE_FILE: "at"}), None),
        "a file that was not encrypted": (FIRST, EncryptedValues(), None),
        "an unavailable commit": (FIRST, None, UNKNOWN),
    },
)
def test_only_an_earlier_value_of_a_shared_key_counts(source, deployed, expected) -> None:
    assert older_file("s.yaml", source, deployed, base=FIRST, supplied=()) == expected


def test_a_key_that_nyl_supplies_stays_current() -> None:
    assert older_file("s.yaml", FIRST, ROTATED, base=FIRST, supplied=["password"]) is None


@table(
    "rules",
    {
        "no approval": RunRules(),
        "another unit's approval": RunRules(allowed_to_go_back=frozenset({"web"})),
        "an approval that CI copied": RunRules(approved={"db": Consent(KEY, by_person=False)}),
        "an approval of other inputs": RunRules(approved={"db": Consent(OTHER_KEY)}),
        "--reapply": RunRules(reapplied=frozenset({"db"})),
    },
)
def test_an_older_secret_waits_while_the_consumers_continue(rules) -> None:
    decision = permit(OLDER, rules)
    assert (decision.stop.cause, decision.readable) == (Cause.OLDER_SECRET, True)


def test_the_consumers_wait_if_a_failure_has_outdated_the_receipt() -> None:
    assert not permit(replace(OLDER, attempted=True), RunRules()).readable


@table(
    "rules",
    {
        "its name": RunRules(allowed_to_go_back=frozenset({"db"})),
        "its digest": RunRules(approved={"db": Consent(KEY, digest=OTHER_KEY)}),
    },
)
def test_a_person_can_restore_an_older_secret(rules) -> None:
    assert permit(OLDER, rules).status is DecisionStatus.READY


@table(
    ("cause", "action", "is_named"),
    {
        "a deletion": (Cause.OLDER_SECRET, ResourceAction.DELETE, True),
        "an update": (Cause.OLDER_SECRET, ResourceAction.UPDATE, False),
        "another stop": (Cause.APPROVAL, ResourceAction.DELETE, False),
    },
)
def test_a_plan_names_the_loss_that_the_same_digest_approves(cause, action, is_named) -> None:
    changes = (ResourceChange("aws_db_instance.main", action),)
    row = UnitReport("db", "OpenTofu", Action.AWAIT_APPROVAL, stop=Stop(cause), resources=changes)
    assert ("aws_db_instance.main" in with_hidden_losses(row).reason) is is_named
