"""Which claims stop an execution or a teardown."""

from nyl.core.codes import Code
from nyl.core.structs import replace
from nyl.engine.rules.resources.attempts import with_attempts, without_start
from nyl.engine.rules.resources.claim_conflicts import (
    adoption_error,
    duplicate_error,
    execution_error,
    is_new_to,
    preview_adoption_error,
    teardown_error,
)
from nyl.engine.rules.resources.claim_continuity import continuity_error
from nyl.engine.rules.resources.claims import (
    Claimant,
    ClaimIndex,
    recorded_owner,
    script_claims,
    shared_resource,
    without_dropped_claims,
)
from nyl.engine.rules.resources.successors import successor_error, unproven_units
from nyl.project.resources import UNITS
from nyl.units.claims import ABSENT, with_serial
from tests.engine.builders import OTHER_KEY, desired, failed, observed, receipt, unit
from tests.engine.rules.tables import table, with_spec

CLAIMED, CHANGED = Code.RESOURCE_CLAIMED, Code.RESOURCE_CHANGED
STATE, ELSEWHERE, RESERVED = {"s3://a": "one"}, {"s3://b": "two"}, {"s3://a": ABSENT}


def declared(name, claims=None, environment="dev", **fields):
    return Claimant(environment, name, UNITS, "OpenTofu", claims, **fields)


def attempted(name, claims, **fields):
    return declared(name, claims, uid=f"uid-{name}", **fields)


def applied(name, claims=STATE, **fields):
    return attempted(name, claims, applied=True, **fields)


def code(error):
    return error and error.diagnostic.code


@table(
    "ours, theirs, shared",
    {
        "the same location": (RESERVED, STATE, True),
        "another location": (STATE, ELSEWHERE, False),
        "inside a directory": ({"git:apps/": ABSENT}, {"git:apps/web": ABSENT}, True),
        "a common prefix": ({"git:apps": ABSENT}, {"git:apps2": ABSENT}, False),
        "another directory": ({"git:apps/": ABSENT}, {"git:jobs/": ABSENT}, False),
        "a copy with the same lineage": (STATE, {"s3://b": with_serial("one", 4)}, True),
        "two states that do not exist": (RESERVED, {"s3://b": ABSENT}, False),
        "unknown claims": (None, STATE, False),
    },
)
def test_claims_overlap_by_location_or_lineage(ours, theirs, shared):
    assert bool(shared_resource(ours, theirs)) is bool(shared_resource(theirs, ours)) is shared


@table(
    "unit, owner, expected",
    {
        "another unit owns it": (declared("db"), applied("old"), CLAIMED),
        "another unit only attempted it": (declared("db"), attempted("old", RESERVED), CLAIMED),
        "its namesake in another environment owns it": (declared("db"), applied("db", environment="prod"), CLAIMED),
        "an earlier incarnation owns it": (attempted("db", {}), replace(applied("db"), uid="earlier"), CLAIMED),
        "the other unit has another state": (declared("db"), applied("old", ELSEWHERE), None),
        "its own record": (declared("db"), applied("db"), None),
        "its own declaration": (applied("db"), declared("db", STATE), None),
        "its own record under a former name": (applied("db"), replace(applied("db"), name="old"), None),
        "applied, and another unit attempted it": (applied("db"), attempted("copy", RESERVED), None),
        "applied, and another unit found it": (applied("db"), attempted("copy", STATE), CLAIMED),
        "applied, and so did another unit": (applied("db"), applied("copy", RESERVED), CLAIMED),
        "applied elsewhere": (applied("db", ELSEWHERE), attempted("copy", RESERVED), CLAIMED),
        "both only attempted it": (attempted("db", STATE), attempted("copy", RESERVED), CLAIMED),
    },
)
def test_a_unit_does_not_run_on_another_units_resource(unit, owner, expected):
    assert code(execution_error(unit, STATE, [owner])) is expected


@table(
    "unit, found, expected",
    {
        "an existing state": (attempted("db", RESERVED), STATE, CLAIMED),
        "an empty location": (attempted("db", RESERVED), RESERVED, None),
        "the state that it applied": (applied("db"), STATE, None),
    },
)
def test_a_unit_does_not_adopt_a_resource_that_another_unit_declares(unit, found, expected):
    assert code(adoption_error(unit, found, [declared("other", RESERVED)])) is expected


@table(
    "user, expected",
    {
        "declared by another unit": (declared("new", RESERVED), CLAIMED),
        "migrated to another unit": (applied("new", {"s3://b": "one"}), CLAIMED),
        "unrelated": (applied("new", ELSEWHERE), None),
        "its own record": (applied("db"), None),
    },
)
def test_a_teardown_spares_a_resource_that_another_unit_uses(user, expected):
    assert code(teardown_error(applied("db"), STATE, [user])) is expected


def test_a_unit_that_changes_its_kind_is_told_to_retain_the_resources_and_not_to_destroy_them():
    old = replace(applied("db"), kind="Terraform")
    fix = teardown_error(old, STATE, [declared("db", STATE)]).diagnostic.fix
    assert fix.startswith("to change the kind, deploy `deletionPolicy: Retain` with the old kind first")
    assert "destroy" not in fix


MODULE, OTHER_MODULE = frozenset({"modules/db"}), frozenset({"modules/web"})
COPY = declared("new", ELSEWHERE, sources=MODULE)
UNRELATED = replace(COPY, sources=OTHER_MODULE)


@table(
    "new, owners, expected",
    {
        "the same module": (COPY, [], CLAIMED),
        "another module": (UNRELATED, [], None),
        "a backend that cannot be resolved": (replace(UNRELATED, claims=None), [], CLAIMED),
        "the same name in another environment": (replace(UNRELATED, name="db", environment="prod"), [], CLAIMED),
        "a namesake without sources": (declared("db", ELSEWHERE, "prod"), [], None),
        "its claim was refused": (UNRELATED, [attempted("new", {}, had_conflict=True)], CLAIMED),
        "another module that failed": (UNRELATED, [attempted("new", {})], None),
        "the same module, failed before it found a state": (COPY, [attempted("new", {"s3://b": ABSENT})], CLAIMED),
        "the same module, with its own state": (COPY, [attempted("new", ELSEWHERE)], None),
        "the same module, applied": (COPY, [applied("new", {})], None),
        "applied here and declared elsewhere": (replace(COPY, environment="prod"), [applied("new", ELSEWHERE)], None),
        "declared when the leaving unit last ran": (replace(COPY, name="sibling"), [], None),
    },
)
def test_a_teardown_waits_for_a_new_unit_that_may_use_its_state(new, owners, expected):
    leaving = applied("db")
    before = {each.declaration: each for each in (declared("db", sources=MODULE), declared("sibling"))}
    assert code(successor_error(leaving, before, [new], [leaving, *owners])) is expected


def test_a_leaving_unit_is_not_its_own_successor():
    assert successor_error(applied("db"), {}, [declared("db")], []) is None


SERIAL = {"s3://a": with_serial("one", 5)}


@table(
    "unit, found, expected",
    {
        "the same state": (applied("db"), STATE, None),
        "migrated with its lineage": (applied("db"), {"s3://b": "one"}, None),
        "another backend": (applied("db"), ELSEWHERE, CHANGED),
        "an empty backend": (applied("db"), {"s3://b": ABSENT}, CHANGED),
        "the state is missing": (applied("db"), RESERVED, CHANGED),
        "another lineage": (applied("db"), {"s3://a": "two"}, CHANGED),
        "a failed apply's state is missing": (attempted("db", STATE), RESERVED, CHANGED),
        "it never had a state": (attempted("db", RESERVED), ELSEWHERE, None),
        "a new unit": (declared("db"), RESERVED, None),
        "the same serial": (applied("db", SERIAL), SERIAL, None),
        "a manual apply raised the serial": (applied("db", SERIAL), {"s3://a": with_serial("one", 6)}, None),
        "a restored backup": (applied("db", SERIAL), {"s3://a": with_serial("one", 4)}, CHANGED),
        "earlier release: no serial": (applied("db"), SERIAL, None),
        "earlier release: no lineage": (applied("db", {"s3://a": None}), STATE, None),
        "earlier release: no lineage, moved": (applied("db", {"s3://a": None}), ELSEWHERE, CHANGED),
        "earlier release: no claims": (applied("db", None), STATE, None),
        "earlier release: no claims, state missing": (applied("db", None), RESERVED, CHANGED),
        "after state forget --claims": (applied("db", {}), RESERVED, None),
    },
)
def test_a_unit_stops_unless_it_finds_the_state_that_it_applied(unit, found, expected):
    assert code(continuity_error(unit, found)) is expected


def test_environments_that_share_a_resource_are_advised_to_keep_it():
    for environment in ("dev", "prod"):
        fix = duplicate_error(declared("a", STATE), [declared("b", STATE, environment)]).diagnostic.fix
        assert ("from only one of them" in fix) == (environment == "prod")


def test_a_refused_execution_identifies_the_owner():
    assert execution_error(declared("db"), STATE, [applied("old")]).diagnostic.related == "dev/old"


@table(
    "category, reason, owner, expected",
    {
        "recorded": ("ownership", "refused", "dev/old", "dev/old"),
        "an earlier release": ("ownership", "Unit dev/db claims x, but unit dev/old owns it", None, "dev/old"),
        "another refusal": ("ownership", "Units dev/db and dev/old both claim x", None, None),
        "a tool's output": ("execution", "x, but unit dev/old owns it", None, None),
    },
)
def test_a_stored_refusal_identifies_the_owner(category, reason, owner, expected):
    condition = replace(failed(), category=category, reason=reason, owner=owner)
    assert recorded_owner(observed(condition=condition)) == expected


@table("known", {"never ran": None, "no condition": observed()})
def test_a_unit_that_was_not_refused_has_no_recorded_owner(known):
    assert recorded_owner(known) is None


@table(
    "found, problem, remedy",
    {
        "an empty backend": ({"s3://b": ABSENT}, "is now configured for s3://b", "migrate the data"),
        "another state": (ELSEWHERE, "is now configured for s3://b", "check that the new location"),
        "the state is missing": (RESERVED, "it no longer exists", "restore it from a backup"),
    },
)
def test_a_missing_state_is_explained_by_what_the_unit_found(found, problem, remedy):
    diagnostic = continuity_error(applied("db"), found).diagnostic
    assert problem in diagnostic.message
    assert remedy in diagnostic.fix


@table(
    "in_preview, environment, hands_over",
    {
        "a preview and another environment": (True, "prod", False),
        "two units of a preview": (True, "dev", True),
        "two environments": (False, "prod", True),
    },
)
def test_a_preview_is_never_told_to_hand_over_another_environments_resource(in_preview, environment, hands_over):
    owners = [applied("old", environment=environment)]
    for error in (execution_error, teardown_error):
        fix = error(applied("db"), STATE, owners, in_preview=in_preview).diagnostic.fix
        assert ("hand the resources over" in fix) is hands_over


MOVE = "`nyl state move -e shared --from-environment dev --unit db`"
ARRIVING = declared("db", RESERVED, "shared")


@table(
    "new, is_move",
    {
        "the same name and kind": (ARRIVING, True),
        "another name": (replace(ARRIVING, name="other"), False),
        "another kind": (replace(ARRIVING, kind="Terraform"), False),
        "it has run there": (replace(ARRIVING, applied=True), False),
    },
)
def test_both_sides_of_a_move_get_its_steps(new, is_move):
    old = applied("db")
    for error in (execution_error(new, RESERVED, [old]), teardown_error(old, STATE, [new])):
        assert (MOVE in error.diagnostic.fix) is is_move


def test_a_unit_that_both_environments_select_is_not_moving():
    old = applied("db")
    assert MOVE not in execution_error(ARRIVING, RESERVED, [old], declared={old.declaration: old}).diagnostic.fix


@table(
    "claims, found, expected",
    {
        "an existing state": ({}, STATE, CLAIMED),
        "an empty state": ({}, RESERVED, None),
        "a state that was empty when it started": (RESERVED, STATE, None),
        "after it applied another state": (ELSEWHERE, STATE, None),
    },
)
def test_a_preview_does_not_adopt_existing_resources(claims, found, expected):
    assert code(preview_adoption_error(attempted("db", claims), found)) is expected


def test_a_unit_that_requests_nothing_is_new_to_nothing():
    assert not is_new_to(attempted("db", {}), {})


SCRIPT = replace(applied("db", {"x": None, "y": None}), kind="Command")
CLAIMS_X = with_spec(desired(), claims=["x"])
CLAIMS_Y = with_spec(desired(key=OTHER_KEY), claims=["y"])
SUCCEEDED = observed(receipt=receipt())


@table(
    "document, known, claims",
    {
        "succeeded": (CLAIMS_X, SUCCEEDED, {"x": None}),
        "only attempted": (CLAIMS_X, None, {"x": ABSENT}),
        "never started": (without_start(CLAIMS_X, None, None), None, {}),
        "attempted another claim": (with_attempts(CLAIMS_Y, CLAIMS_X, SUCCEEDED), SUCCEEDED, {"x": None, "y": ABSENT}),
    },
)
def test_a_script_claims_what_it_last_applied_and_attempted(document, known, claims):
    assert script_claims(document, known) == claims


@table(
    "owner, units, kept",
    {
        "one claim dropped": (SCRIPT, {"db": unit("db", claims=["x"])}, {"x"}),
        "no longer declared": (SCRIPT, {}, {"x", "y"}),
        "now another kind": (SCRIPT, {"db": replace(unit("db"), kind="OpenTofu")}, {"x", "y"}),
        "recorded as another kind": (applied("db"), {"db": unit("db")}, {"s3://a"}),
    },
)
def test_only_a_script_that_is_still_declared_drops_claims(owner, units, kept):
    assert without_dropped_claims(owner, units).claims.keys() == kept


def test_a_script_has_no_successor_and_is_none():
    assert unproven_units(SCRIPT, {}, [COPY], []) == []
    assert unproven_units(applied("old"), {}, [replace(COPY, kind="Command")], []) == []


def test_a_script_need_not_find_its_resources():
    assert continuity_error(SCRIPT, {"x": ABSENT}) is None


def test_a_leaving_units_own_refusal_does_not_make_a_successor():
    leaving = applied("db")
    renamed = replace(leaving, name="new", had_conflict=True)
    assert successor_error(leaving, {}, [UNRELATED], [renamed]) is None


@table(
    "claims, found",
    {
        "the same lineage": ({"s3://b": "one"}, ["db"]),
        "a directory": ({"s3://": ABSENT}, ["db"]),
        "a common prefix": ({"s3://ab": ABSENT}, []),
    },
)
def test_the_index_returns_only_units_that_may_share_a_resource(claims, found):
    index = ClaimIndex([applied("db"), attempted("web", {"git:web": ABSENT})])
    assert [each.name for each in index.candidates(claims)] == found
