"""What may exist of a unit is its last success, plus every attempt that has started since."""

from nyl.core.structs import replace
from nyl.engine.rules.resources.attempts import (
    applied_states,
    attempts_of,
    for_teardown,
    has_attempt,
    inherit_attempts,
    is_reverted,
    is_unproven,
    last_success,
    may_exist,
    predates_empty_secret_check,
    producers_of,
    teardown_inputs,
    with_attempts,
    with_known_attempts,
    with_teardown_copy,
    without_attempts,
    without_start,
    without_void_attempts,
)
from nyl.state.model.documents import AbandonedTeardown, Work
from tests.engine.builders import KEY, NOW, OTHER_KEY, RUN, desired, failed, observed, provenance, receipt, uncertain
from tests.engine.rules.tables import OMISSION, REPAIR, UNSTARTED, table, with_identity, with_spec

V1 = with_spec(desired(), dependsOn=["one"], teardown=["drop", "1"])
V2 = with_spec(desired(key=OTHER_KEY), dependsOn=["two"], teardown=["drop", "2"])
V3 = with_spec(desired(key="sha256:" + "8" * 64), dependsOn=["three"], teardown=["drop", "2"])

APPLIED = observed(receipt=receipt())
"""Version 1 succeeded. This is also the record after `recover --retry`."""
UPDATED = observed(receipt=receipt(OTHER_KEY, run=RUN))
FAILED = replace(APPLIED, condition=failed(key=OTHER_KEY))
STOPPED = replace(APPLIED, condition=UNSTARTED)
NEVER_APPLIED = observed(condition=failed())
NEVER_STARTED = observed(condition=UNSTARTED)
REFUSED = observed(condition=replace(failed(), category="ownership"))

FIRST = with_attempts(V1, None, None)
SECOND = with_attempts(V2, V1, APPLIED)
THIRD = with_attempts(V3, SECOND, FAILED)
UNSTARTED_FIRST = without_start(FIRST, None, None)
UNCLAIMED = replace(V1, claims={})


@table(
    "document, known, attempted, exists",
    {
        "succeeded": (V1, APPLIED, False, True),
        "first run killed": (FIRST, None, True, True),
        "first run failed": (FIRST, NEVER_APPLIED, True, True),
        "first run succeeded": (FIRST, APPLIED, False, True),
        "first run stopped before its first effect": (UNSTARTED_FIRST, NEVER_STARTED, False, False),
        "repaired but never started": (UNSTARTED_FIRST, observed(repair=REPAIR), False, True),
        "update failed": (SECOND, FAILED, True, True),
        "update killed or cleared for a retry": (SECOND, APPLIED, True, True),
        "update succeeded": (SECOND, UPDATED, False, True),
        "the same key succeeded in a later run": (SECOND, observed(receipt=receipt(run=RUN)), False, True),
        "update stopped before its first effect": (without_start(SECOND, V1, APPLIED), STOPPED, False, True),
        "an unstarted attempt erases no earlier one": (without_start(THIRD, SECOND, FAILED), STOPPED, True, True),
        "nor an earlier first run": (
            without_start(with_attempts(V2, FIRST, NEVER_APPLIED), FIRST, NEVER_APPLIED),
            NEVER_STARTED,
            True,
            True,
        ),
        "recover --unchanged": (without_attempts(SECOND, FAILED), APPLIED, False, True),
        "abandoned teardown": (
            V1,
            observed(receipt=receipt(abandoned_teardown=AbandonedTeardown("alice", NOW, "keep"))),
            True,
            True,
        ),
        "failed teardown": (V1, replace(APPLIED, condition=replace(failed(), work=Work.TEARDOWN)), False, True),
        "torn down and held": (with_identity(FIRST, uid=None), None, False, False),
        "earlier release: failed": (V2, FAILED, True, True),
        "earlier release: uncertain": (V2, replace(APPLIED, condition=uncertain()), True, True),
        "earlier release: no result": (V1, None, True, True),
        "earlier release: cleared for a retry": (UNCLAIMED, observed(), True, True),
        "earlier release: failed without claims": (UNCLAIMED, NEVER_APPLIED, True, True),
        "earlier release: only refused": (UNCLAIMED, REFUSED, False, False),
        "earlier release: refused after a claim passed": (replace(V1, claims={"state": ""}), REFUSED, True, True),
        "earlier release: refused after using a claim": (UNCLAIMED, replace(REFUSED, claims={"state": ""}), True, True),
        "earlier release: refused after a success": (UNCLAIMED, replace(REFUSED, receipt=receipt()), True, True),
    },
)
def test_only_a_started_attempt_outdates_the_receipt(document, known, attempted, exists):
    assert (has_attempt(document, known), may_exist(document, known)) == (attempted, exists)


@table(
    "document, known, producers",
    {
        "succeeded": (V1, APPLIED, "one"),
        "reads an output": (desired(provenance={"/values/id": provenance("net")}), APPLIED, "net"),
        "depends on another environment": (
            with_spec(V1, dependsOn=[{"environment": "infra", "unit": "net"}]),
            APPLIED,
            "infra/net",
        ),
        "first run failed": (FIRST, NEVER_APPLIED, "one"),
        "never started": (UNSTARTED_FIRST, NEVER_STARTED, ""),
        "never started, then failed": (with_attempts(V2, UNSTARTED_FIRST, NEVER_STARTED), NEVER_APPLIED, "two"),
        "switch failed": (SECOND, FAILED, "one two"),
        "two switches failed": (THIRD, FAILED, "one three two"),
        "switch succeeded": (SECOND, UPDATED, "two"),
        "switch stopped before its first effect": (without_start(SECOND, V1, APPLIED), STOPPED, "one"),
        "recover --unchanged": (without_attempts(THIRD, FAILED), APPLIED, "one"),
        "the current declaration replaces the receipt's": (
            V1,
            observed(receipt=receipt(provenance={"/values/id": provenance("net")})),
            "one",
        ),
        "earlier release: switch failed": (
            V2,
            replace(FAILED, receipt=receipt(provenance={"/values/id": provenance("net")})),
            "net two",
        ),
    },
)
def test_a_unit_uses_the_producers_of_its_last_success_and_later_attempts(document, known, producers):
    found = ("/".join(filter(None, (each.environment, each.unit))) for each in producers_of(document, known))
    assert sorted(found) == producers.split()


@table(
    "document, known, teardown, unproven",
    {
        "succeeded": (V1, APPLIED, V1, False),
        "update failed": (SECOND, FAILED, V1, False),
        "two updates failed": (THIRD, FAILED, V1, False),
        "update succeeded": (SECOND, UPDATED, V2, False),
        "never succeeded": (FIRST, NEVER_APPLIED, V1, True),
        "first run killed": (FIRST, None, V1, True),
        "earlier release: update failed": (V2, FAILED, V2, True),
        "OpenTofu: update failed": (with_identity(SECOND, kind="OpenTofu"), FAILED, V2, False),
        "OpenTofu: never succeeded": (with_identity(FIRST, kind="OpenTofu"), NEVER_APPLIED, V1, False),
    },
)
def test_a_script_is_torn_down_with_its_last_success(document, known, teardown, unproven):
    used = for_teardown(document, known)
    assert (used.resolved_spec, used.execution_key) == (teardown.resolved_spec, teardown.execution_key)
    assert is_unproven(document, known) is unproven


@table(
    "succeeded, newest",
    {
        "added": ({}, {"deletionPolicy": "Retain", "approval": "manual"}),
        "removed": ({"deletionPolicy": "Retain", "approval": "manual"}, {}),
    },
)
def test_a_teardown_has_the_newest_deletion_policy_and_approval(succeeded, newest):
    leaving = replace(with_attempts(with_spec(V2, **newest), with_spec(V1, **succeeded), APPLIED), deletion=OMISSION)
    used, expected = for_teardown(leaving, FAILED), with_spec(V1, **newest).spec
    assert (used.spec, used.resolved_spec, used.deletion) == (expected, expected, OMISSION)


@table(
    "document, differs",
    {
        "another command": (with_attempts(with_spec(V1, command=["new"]), V1, APPLIED), False),
        "another teardown": (SECOND, True),
        "other values": (with_attempts(with_spec(V1, values={"name": "new"}), V1, APPLIED), True),
        "another env": (with_attempts(with_spec(V1, env={"passthrough": ["REGION"]}), V1, APPLIED), True),
        "another teardown in an earlier attempt": (THIRD, True),
    },
)
def test_an_attempt_with_other_teardown_inputs_is_remembered(document, differs):
    assert attempts_of(document, FAILED).other_teardown is differs


@table(
    "document, known, cleared, attempted",
    {
        "failed": (V2, FAILED, APPLIED, True),
        "stopped before its first effect": (V1, STOPPED, APPLIED, False),
        "only refused": (UNCLAIMED, REFUSED, observed(), False),
        "no result": (V1, None, None, True),
    },
)
def test_clearing_an_earlier_releases_condition_keeps_what_it_showed(document, known, cleared, attempted):
    assert has_attempt(with_known_attempts(document, known), cleared) is attempted


@table("known, is_kept", {"failed": (FAILED, True), "succeeded": (UPDATED, False)})
def test_attempts_are_stored_until_a_newer_receipt(known, is_kept):
    assert without_void_attempts(SECOND, known) == (SECOND if is_kept else V2)


@table("claims, kept", {"a kind with claims": ({"state": ""}, {}), "a kind without": (None, None)})
def test_a_new_unit_that_never_started_keeps_its_uid_but_no_claim(claims, kept):
    document = without_start(replace(FIRST, claims=claims), UNSTARTED_FIRST, NEVER_STARTED)
    assert (document.unit, document.claims) == (V1.unit, kept)


def test_the_last_success_does_not_nest_earlier_attempts():
    assert last_success(with_attempts(V3, SECOND, UPDATED), UPDATED) == V2
    assert last_success(THIRD, FAILED).execution_key == KEY


@table(
    "document, known, expected",
    {
        "deployed by 0.1.0": (V1, observed(receipt=receipt(nyl_version="0.1.0")), True),
        "deployed by 0.2.0": (V1, observed(receipt=receipt(nyl_version="0.2.0")), False),
        "only failed, under an earlier release": (V1, NEVER_APPLIED, True),
        "only failed, under this release": (FIRST, NEVER_APPLIED, False),
    },
)
def test_only_a_unit_of_an_earlier_release_may_have_run_with_an_empty_secret(document, known, expected):
    assert predates_empty_secret_check(document, known) is expected


@table(
    "key, known, expected",
    {
        "another version failed": (KEY, FAILED, True),
        "the failed version": (OTHER_KEY, FAILED, False),
        "a third version": (V3.execution_key, FAILED, False),
        "the same version failed": (KEY, replace(APPLIED, condition=failed()), False),
        "a teardown failed": (KEY, replace(FAILED, condition=replace(FAILED.condition, work=Work.TEARDOWN)), False),
        "nothing failed": (KEY, APPLIED, False),
        "never succeeded": (KEY, NEVER_APPLIED, False),
        "never ran": (KEY, None, False),
    },
)
def test_a_unit_is_reverted_if_it_returns_to_its_last_success_after_a_failure(key, known, expected):
    assert is_reverted(key, known) is expected


def test_empty_fields_are_no_teardown_inputs():
    assert teardown_inputs({"teardown": ["drop"], "values": {}, "command": ["create"]}) == {"teardown": ["drop"]}


def test_a_unit_without_documents_has_no_attempt():
    assert not has_attempt(None, None)


def test_a_killed_first_run_uses_its_producers_and_passed_the_secret_check():
    assert [each.unit for each in producers_of(FIRST, None)] == ["one"]
    assert not predates_empty_secret_check(FIRST, None)


def test_a_start_record_keeps_the_producers_that_were_resolved_for_it():
    resolved = replace(V2, attempts=FIRST.attempts)
    assert with_attempts(resolved, None, None).attempts.producers == FIRST.attempts.producers


def test_a_version_that_never_started_leaves_no_other_teardown():
    assert not with_attempts(V2, UNSTARTED_FIRST, NEVER_STARTED).attempts.other_teardown


def test_a_first_run_that_never_started_leaves_nothing():
    assert not may_exist(UNSTARTED_FIRST, None)
    assert without_void_attempts(FIRST, None) == FIRST


@table(
    "documents, teardowns",
    {
        "one attempt": ([V1], ["1"]),
        "another teardown": ([V1, V2], ["1", "2"]),
        "the same teardown again": ([V1, V2, V3], ["1", "2"]),
        "another kind": ([with_identity(V1, kind="OpenTofu")], []),
    },
)
def test_a_script_keeps_one_version_for_each_teardown(documents, teardowns):
    recorded = None
    for document in documents:
        recorded = with_teardown_copy(with_attempts(document, recorded, None), None)
    assert [each.spec["teardown"][1] for each in recorded.attempts.versions] == teardowns


def test_a_script_that_has_not_started_keeps_no_version():
    assert with_teardown_copy(V1, APPLIED) == V1


@table(
    "replaced, failure, attempted, condition",
    {
        "no record": (None, None, False, None),
        "a failure with the same inputs": (FIRST, NEVER_APPLIED, False, None),
        "a failure with other inputs": (V2, NEVER_APPLIED, True, failed()),
        "a killed run": (V2, None, True, None),
        "a failure cleared for a retry": (V2, observed(), True, None),
        "a success": (V2, UPDATED, False, None),
    },
)
def test_a_renamed_unit_inherits_the_attempts_under_its_new_name(replaced, failure, attempted, condition):
    document, known = inherit_attempts(V1, APPLIED, replaced, failure)
    assert (has_attempt(document, known), known) == (attempted, replace(APPLIED, condition=condition))


@table("known", {"no condition": observed(), "a receipt without a later attempt": STOPPED})
def test_no_attempts_are_stored_unless_a_condition_shows_them(known):
    assert with_known_attempts(V1, known) == V1


def test_a_state_version_is_unknown_after_an_attempt_or_a_repair():
    applied = replace(APPLIED, claims={"state": "serial 1"})
    assert applied_states(V1, applied) == {"serial 1"}
    assert not applied_states(with_attempts(V2, V1, applied), applied)
    assert not applied_states(V1, replace(applied, repair=REPAIR))
    assert not applied_states(None, None)
