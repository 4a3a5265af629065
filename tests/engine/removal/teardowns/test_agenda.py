"""Which teardowns may start, step by step as the scheduler asks for them."""

from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.agenda import AnyOutcome, Ended, Unblocked
from nyl.engine.model.results import LeavingEffect
from nyl.engine.model.teardown_blockers import Consumer
from nyl.engine.removal.teardowns import requests
from nyl.engine.removal.teardowns.agenda import TeardownAgenda
from nyl.engine.removal.teardowns.checks import exclusion_check
from nyl.engine.removal.teardowns.coordinator import DeletionCoordinator
from nyl.engine.removal.teardowns.previews import Sharing
from nyl.engine.rules.plans.permissions import Permission
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.engine.rules.plans.stops import LimitExceeded
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.removal.lifecycle import is_in_progress
from nyl.engine.rules.removal.teardown import TeardownPermissions, TeardownStatus
from nyl.engine.rules.runs.ledger import Edits
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import Attempts, Deletion, DeletionIntent, DeletionReason, LifecycleState, Work
from nyl.units.outcomes import Failed, FailureCategory, Waiting
from tests.engine.builders import COMMAND, HOLD, KEY, NOW, Estate, desired, failed, observed, unit
from tests.engine.removal.estates import ALLOWED, FACTS, REMOVED, agenda, deployed, left, removable, requested
from tests.engine.rules.tables import STARTED, deleting, table, with_identity, with_spec

OVERRIDING = replace(ALLOWED, allow_dependents=True)
FAIL_FAST = replace(ALLOWED, fail_fast=True)
SHOP = Consumer("shop", "prod")
HELD = NylError(Code.UNIT_HELD, "It is excluded.", "remove the exclusion")


def finish(queue: TeardownAgenda, name: str, outcome: AnyOutcome = REMOVED) -> Unblocked:
    started = queue.begin(name)
    queue.ledger.apply(Edits({name: started.document}))
    queue.ledger.apply(Edits(results={name: queue.checkpoint(Ended(started, outcome, NOW, NOW, 0))}))
    return queue.advance(name)


def statuses(queue: TeardownAgenda) -> dict[str, str]:
    return {name: decision.status.value for name, decision in queue.record.decisions.items()}


def pair(**spec: Any) -> Estate:
    """Return two removed units. `top` uses `base`, which has `spec`."""
    return left(removable("base", **spec), removable("top", "base"))


def with_manual_approval(estate: Estate, name: str) -> Estate:
    return estate.record(with_spec(estate.state.desired[name], approval="manual"))


def test_a_producer_starts_as_soon_as_its_consumer_is_removed() -> None:
    queue = agenda(pair())
    assert queue.ready(()) == ["top"]
    assert queue.record.having(TeardownStatus.AFTER_CONSUMERS) == ("base",)
    assert finish(queue, "top") == Unblocked(["base"])


def test_each_agenda_keeps_its_own_decisions() -> None:
    shared = agenda(pair())
    queue = TeardownAgenda(
        DeletionCoordinator(shared.coordinator.removals, shared.coordinator.checks, shared.ledger), shared.runner
    )
    assert (queue.ready(()), statuses(shared)) == (["top"], {})


def test_a_producer_that_is_not_named_is_neither_decided_nor_started() -> None:
    queue = agenda(pair(), only=frozenset({"top"}))
    assert (queue.ready(()), statuses(queue)) == (["top"], {"top": "ready"})
    assert finish(queue, "top") == Unblocked()


def test_a_named_producer_starts_after_its_named_consumer() -> None:
    queue = agenda(pair(), only=frozenset({"top", "base"}))
    queue.ready(())
    assert finish(queue, "top").ready == ["base"]


def test_a_producer_is_retained_only_after_the_next_push() -> None:
    queue = agenda(pair(deletionPolicy="Retain"))
    queue.ready(())
    assert (list(finish(queue, "top").deferred), queue.record.retained) == (["base"], {})
    assert queue.advance("base") == Unblocked()
    assert list(queue.record.retained) == ["base"]


def test_a_producer_is_decided_again_as_soon_as_its_consumer_is_retained() -> None:
    estate = left(removable("root"), removable("base", "root", deletionPolicy="Retain"), removable("top", "base"))
    queue = agenda(estate)
    queue.ready(())
    finish(queue, "top")
    assert (queue.advance("base"), statuses(queue)["root"]) == (Unblocked(), "has-dependents")


def test_a_producer_stays_behind_a_consumer_whose_teardown_failed() -> None:
    queue = agenda(pair(), FAIL_FAST)
    queue.ready(())
    assert finish(queue, "top", Failed(FailureCategory.EXECUTION, False, "it failed")) == Unblocked()
    assert statuses(queue) == {"top": "failed", "base": "behind"}


def test_an_unblocked_producer_is_checked_for_other_dependents() -> None:
    estate = pair()
    estate.users["base"] = (SHOP,)
    queue = agenda(estate)
    queue.ready(())
    assert (finish(queue, "top"), statuses(queue)["base"]) == (Unblocked(), "has-dependents")


@pytest.mark.parametrize(("users", "stops"), [((), True), ((SHOP,), False)])
def test_fail_fast_stops_only_at_an_approval_that_would_start_a_teardown(users: Any, stops: bool) -> None:
    estate = with_manual_approval(pair(), "base")
    estate.users["base"] = users
    queue = agenda(estate, FAIL_FAST)
    assert queue.ready(()) == ([] if stops else ["top"])


@pytest.mark.parametrize(("users", "stops"), [((), True), ((SHOP,), False)])
def test_fail_fast_stops_when_a_finished_consumer_leaves_a_producer_unapproved(users: Any, stops: bool) -> None:
    estate = with_manual_approval(pair(), "base")
    queue = agenda(estate)
    queue.ready(())
    queue._permissions = FAIL_FAST
    estate.users["base"] = users
    assert finish(queue, "top").stops is stops


def test_a_producer_whose_files_were_not_loaded_is_left_to_the_next_round() -> None:
    queue = agenda(pair())
    queue.coordinator.decide_and_apply()
    queue.ledger.finish_removal("top")
    assert (queue.advance("top").ready, queue.ready(())) == ([], ["base"])


def test_allow_teardown_of_permits_only_the_named_unit() -> None:
    queue = agenda(left(removable("a"), removable("b")), TeardownPermissions(allow_teardown_of=frozenset({"b"})))
    assert queue.ready(()) == ["b"]


@table(
    "limit, is_started",
    {
        "a limit": (Permission(), True),
        "a limit that stops every plan": (Permission(destruction_needs_showing=True, is_teardown=True), False),
    },
)
def test_a_teardown_that_can_only_plan_is_not_recorded_as_started(limit: Permission, is_started: bool) -> None:
    queue = agenda(left(removable("a")), review=lambda *_: ReviewDecision(limit=limit))
    queue.ready(())
    assert is_in_progress(queue.begin("a").document) is is_started


def test_a_teardown_whose_plan_was_stopped_does_not_start_again() -> None:
    queue = agenda(left(removable("a")))
    queue.ledger.note_unapproved_plan("a", LimitExceeded(KEY, "it was not reviewed"))
    assert (queue.ready(()), statuses(queue)) == ([], {"a": "unapproved"})


@table(
    "was_started, has_effects, is_failed",
    {
        "before its first effect": (False, False, False),
        "after its first effect": (False, True, True),
        "after an earlier start": (True, False, True),
    },
)
def test_a_failed_teardown_stays_pending_unless_it_started(
    was_started: bool, has_effects: bool, is_failed: bool
) -> None:
    estate = left(removable("a"))
    if was_started:
        estate.record(replace(estate.state.desired["a"], lifecycle=LifecycleState.DELETING, deletion=STARTED))
    queue = agenda(estate)
    queue.ready(())
    finish(queue, "a", Failed(FailureCategory.EXECUTION, False, "it failed", started=has_effects))
    assert is_in_progress(queue.ledger.documents["a"]) is is_failed
    assert (queue.ledger.results["a"].observed.condition is not None) is is_failed


def test_an_unfinished_teardown_keeps_the_artifacts_of_an_imported_result() -> None:
    estate = left(removable("a"))
    queue = agenda(estate)
    queue.ledger.apply(Edits(results={"a": Checkpoint(estate.state.observed["a"], {"report": {}})}))
    queue.ready(())
    finish(queue, "a", Waiting("published"))
    assert queue.ledger.results["a"].artifacts == {"report": {}}


def test_a_unit_that_never_ran_is_dropped_without_a_teardown() -> None:
    queue = agenda(Estate().record(with_spec(desired(attempts=Attempts()), teardown=["true"])))
    assert (queue.ready(()), queue.record.never_ran, queue.record.released) == ([], {"db"}, {})


def test_a_started_teardown_continues_without_a_receipt_and_despite_dependents() -> None:
    estate = Estate().record(with_spec(replace(deleting(STARTED), attempts=Attempts()), teardown=["true"]))
    estate.users["db"] = (SHOP,)
    assert agenda(estate).ready(()) == ["db"]


@pytest.mark.parametrize(("retries", "status"), [(False, "unrequested"), (True, "ready")])
def test_only_a_preview_tears_down_a_script_that_never_succeeded(retries: bool, status: str) -> None:
    estate = Estate().record(with_spec(desired(), teardown=["true"]), observed(condition=failed()))
    queue = agenda(estate, drivers=RecordedDrivers(lambda _: COMMAND, is_preview=retries))
    assert queue.coordinator.decide_and_apply()["db"].status.value == status


@table(
    "spec, is_held, status",
    {
        "a teardown": ({}, False, "broken"),
        "a held unit": ({}, True, "held"),
        "a retained unit": ({"deletionPolicy": "Retain"}, False, "retain"),
    },
)
def test_only_a_teardown_needs_the_driver(spec: Any, is_held: bool, status: str) -> None:
    estate = left(removable("a", **spec))
    queue = agenda(estate.hold("a") if is_held else estate, drivers=RecordedDrivers(lambda _: None))
    assert queue.coordinator.decide_and_apply()["a"].status.value == status


@pytest.mark.parametrize("is_declared", [False, True])
def test_a_started_teardown_says_how_to_keep_a_unit_that_is_declared_again(is_declared: bool) -> None:
    estate = deployed(removable("a")) if is_declared else left(removable("a"))
    estate.record(replace(estate.state.desired["a"], lifecycle=LifecycleState.DELETING, deletion=STARTED))
    assert ("--abandon-teardown" in agenda(estate).coordinator.decide_and_apply()["a"].reason) is is_declared


def test_a_unit_that_returns_loses_only_the_condition_of_its_teardown() -> None:
    estate = left(removable("a"), removable("b"))
    estate.run()
    estate.record(replace(estate.state.observed["a"], condition=replace(failed(), work=Work.TEARDOWN)))
    estate.record(deleting(name="c")).declare(removable("a"), removable("b"), removable("c"))
    results = agenda(estate).ledger.results
    assert {name: each.observed.condition for name, each in results.items()} == {"a": None}


@pytest.mark.parametrize(("deletes", "names"), [(True, ["a"]), (False, [])])
def test_a_run_of_named_units_has_no_leaving_units(deletes: bool, names: list[str]) -> None:
    estate = left(removable("a"), stay=(unit("b"),))
    estate.run()
    assert list(estate.removals(FACTS, deletes=deletes).leaving_units(estate.ledger())) == names


def test_a_decommission_treats_a_held_twin_as_no_longer_declared(monkeypatch) -> None:
    estate = deployed(removable("a"), removable("b")).hold("a").hold("b")
    monkeypatch.setattr(requests, "recorded_drivers", lambda *_: RecordedDrivers(lambda _: COMMAND))
    monkeypatch.setattr(requests, "find_protected_units", lambda *_: SimpleNamespace(policies={}, twins={"a": None}))
    source = SimpleNamespace(name="dev", workspace=None, source_commit=None)
    removals = requests.findings_for_request(FACTS, estate.ledger(), source, source, SimpleNamespace(everything=True))
    assert list(removals.leaving_units(estate.ledger())) == ["a"]


def test_a_repeated_request_writes_nothing() -> None:
    estate = deployed(removable("a"))
    estate.record(requested(estate, ["a"]).ledger.changed_documents["a"])
    assert requested(estate, ["a"]).ledger.changed_documents == {}


# Dependents


def test_a_unit_that_was_refused_for_its_dependents_stays_refused_until_it_is_held() -> None:
    estate = left(removable("a"))
    estate.users["a"] = (SHOP,)
    queue = agenda(estate)
    queue.ready(())
    assert queue.coordinator.decide_and_apply()["a"].status is TeardownStatus.HAS_DEPENDENTS
    queue.ledger.receive_holds({"a": HOLD})
    assert queue.coordinator.decide_and_apply()["a"].status is TeardownStatus.HELD


@table(
    "consumer, status",
    {
        "a declared unit": (removable("top", "base"), "ready"),
        "a tombstone": (removable("top", "base", deletionPolicy="Retain"), "has-dependents"),
    },
)
def test_a_replacement_waits_for_tombstones_but_not_for_declared_consumers(consumer: Any, status: str) -> None:
    estate = deployed(removable("base"), consumer)
    if status != "ready":
        estate.declare(removable("base")).run()
    queue = requested(estate, ["base"])
    queue.coordinator.dry_run()
    assert statuses(queue) == {"base": status}


@table(
    "fields, uid, status",
    {
        "an active unit": ({}, "uid-top", "has-dependents"),
        "a tombstone with only a receipt": ({"lifecycle": LifecycleState.RETAINED}, "uid-top", "ready"),
        "a unit without an incarnation": ({}, None, "ready"),
    },
)
def test_only_a_consumer_with_resources_stops_a_teardown(fields: Any, uid: str | None, status: str) -> None:
    estate = left(removable("base"), unit("top", "base", dependsOn=["base"]))
    estate.record(with_identity(replace(estate.state.desired["top"], **fields), uid=uid))
    queue = agenda(estate if fields else estate.declare(unit("top")))
    queue.coordinator.dry_run()
    assert statuses(queue) == {"base": status}


@pytest.mark.parametrize(("reader", "status"), [("web", "has-dependents"), ("a", "ready")])
def test_a_terragrunt_file_stops_a_teardown_unless_its_own_unit_leaves(reader: str, status: str) -> None:
    in_source = SimpleNamespace(producers=dict, readers=lambda *_: [Consumer(reader, directory="a")])
    queue = agenda(left(removable("a")), declared_consumers=in_source)
    queue.coordinator.dry_run()
    assert statuses(queue) == {"a": status}


def test_an_override_is_recorded_only_for_a_teardown_with_dependents_that_starts() -> None:
    estate = with_manual_approval(left(removable("a"), removable("b"), removable("c")), "b")
    estate.users = {"a": (SHOP,), "b": (SHOP,)}
    queue = agenda(estate, OVERRIDING)
    assert (queue.ready(()), queue.record.overridden_consumers) == (["a", "c"], {"a": ("prod/shop",)})


@table(
    "permissions, expected",
    {
        "by default": (ALLOWED, {"top": "has-producers", "base": "has-dependents", "root": "has-dependents"}),
        "with --allow-dependents": (OVERRIDING, {"top": "has-producers", "base": "ready", "root": "behind"}),
    },
)
def test_tearing_down_everything_spares_the_producers_of_a_retained_unit(permissions: Any, expected: Any) -> None:
    estate = deployed(removable("root"), removable("base", "root"), removable("top", "base", deletionPolicy="Retain"))
    queue = requested(estate, permissions=permissions)
    queue.coordinator.decide_and_apply()
    assert statuses(queue) == expected


def test_a_kind_change_does_not_hide_a_consumer_that_keeps_its_resources() -> None:
    estate = deployed(removable("base"), removable("top", "base", deletionPolicy="Retain"))
    deletion = Deletion(DeletionReason.KIND_CHANGE, DeletionIntent.TEARDOWN)
    estate.record(replace(estate.state.desired["base"], lifecycle=LifecycleState.DELETING, deletion=deletion))
    queue = requested(estate, permissions=OVERRIDING)
    assert (queue.ready(()), queue.record.overridden_consumers) == (["base"], {"base": ("top",)})


def test_a_unit_without_a_teardown_protects_no_producer_when_everything_is_torn_down() -> None:
    queue = requested(deployed(removable("base"), unit("top", "base", dependsOn=["base"])))
    assert (queue.ready(()), list(queue.record.released)) == (["base"], ["top"])


def test_retained_units_protect_no_retained_producer() -> None:
    estate = deployed(removable("base", deletionPolicy="Retain"), removable("top", "base", deletionPolicy="Retain"))
    queue = requested(estate)
    queue.coordinator.decide_and_apply()
    assert statuses(queue) == {"top": "release", "base": "release"}


class OtherEnvironments:
    """The states of other environments: `shop` remains in prod, a preview uses `a`, and every unit uses prod/net."""

    def __init__(self, **users: tuple[Consumer, ...]) -> None:
        self._users = users

    def consumers(self, name: str) -> tuple[Consumer, ...]:
        return self._users.get(name, ())

    def previews(self, name: str) -> tuple[str, ...]:
        return ("pr-1",) if name == "a" else ()

    def remains(self, user: Consumer) -> bool:
        return user == SHOP

    def producers(self, *_: object) -> tuple[str, ...]:
        return ("prod/net",)

    def with_uid(self, producer: object) -> object:
        return producer


def test_a_preview_is_only_noted_and_a_remaining_consumer_can_only_be_overridden() -> None:
    estate = left(*map(removable, "abcd"))
    queue = agenda(estate, other_environments=OtherEnvironments(c=(SHOP,), d=(Consumer("leaving", "prod"),)))
    assert queue.ready(()) == ["a", "b"]
    assert (queue.record.previews, queue.record.used_elsewhere) == (
        {"a": ("pr-1",)},
        {"c"},
    )


def test_a_dry_run_notes_no_preview_for_a_teardown_that_cannot_start() -> None:
    queue = agenda(left(removable("a")), TeardownPermissions(), other_environments=OtherEnvironments())
    queue.coordinator.dry_run()
    assert queue.record.previews == {}


@pytest.mark.parametrize(("permissions", "status"), [(ALLOWED, "has-producers"), (OVERRIDING, "release")])
def test_a_retained_unit_stays_recorded_for_its_producer_in_another_environment(permissions: Any, status: str) -> None:
    estate = deployed(removable("a", deletionPolicy="Retain"))
    queue = requested(estate, permissions=permissions, other_environments=OtherEnvironments())
    assert queue.coordinator.decide_and_apply()["a"].status.value == status


class SharedWithItsBase:
    """A preview whose units, except `c`, name the resources of another environment."""

    def check_sharing(self, document: Any) -> Sharing:
        return Sharing() if document.unit.name == "c" else Sharing(release_warning=HELD.diagnostic)

    def warn(self, warning: object) -> None:
        pass


def test_a_preview_releases_shared_resources_instead_of_tearing_them_down() -> None:
    estate = left(removable("a"), removable("b", deletionPolicy="Retain"), removable("c"))
    queue = agenda(estate, preview=SharedWithItsBase())
    queue.coordinator.decide_and_apply()
    expected = {"a": LeavingEffect.RELEASE, "b": LeavingEffect.RETAIN, "c": LeavingEffect.TEARDOWN}
    assert queue.record.effects == expected


# Files, claims and exclusions


class Claims:
    """The claims of a repository in which another environment owns the resources of `b`."""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.error: NylError | None = None

    def preload(self, units: Iterable[Any], commit: str) -> None:
        self.calls += [f"preload {each.name}" for each in units]

    def read_claims_of_new_units(self, documents: object, ledger: object, commit: str, find_claims: object) -> None:
        if find_claims is not None:
            self.calls.append("read_claims_of_new_units")

    def request(self, document: Any, *_: object) -> Claims | None:
        self.calls.append(f"request {document.unit.name}")
        if document.unit.name == "unclaimed":
            return None
        self.error = HELD if document.unit.name == "b" else None
        return self


def test_a_teardown_requests_its_claims_once_and_stops_if_they_are_refused() -> None:
    estate = left(*map(removable, "abc"))
    estate.missing["c"] = HELD
    claims = Claims()
    queue = agenda(estate, claims=claims)
    assert (queue.ready(()), statuses(queue)) == (["a"], {"a": "ready", "b": "broken", "c": "broken"})
    assert claims.calls == ["preload a", "preload b", "request a", "request b"]
    assert (queue.ready(()), claims.calls.count("request a")) == (["a"], 1)


def test_a_unit_without_claims_starts() -> None:
    assert agenda(left(removable("unclaimed")), claims=Claims()).ready(()) == ["unclaimed"]


def test_unrecorded_claims_are_found_before_they_are_requested() -> None:
    claims = Claims()
    agenda(left(removable("a")), claims=claims, find_claims=object()).ready(())
    assert claims.calls == ["preload a", "read_claims_of_new_units", "request a"]


def test_the_files_of_all_queued_teardowns_are_read_once_before_the_first_starts() -> None:
    estate = left(removable("root", deletionPolicy="Retain"), removable("base", "root"), removable("top", "base"))
    read = agenda(estate).runner.read
    calls = []
    queue = agenda(
        estate, read=lambda documents: calls.append([each.unit.name for each in documents]) or read(documents)
    )
    queue.ready(())
    queue.ready(())
    queue.ready({"top"})
    assert calls == [["top", "base"], []]


@pytest.mark.parametrize(("is_started", "expected"), [(False, ["a", "a"]), (True, [])])
def test_other_environments_are_read_only_before_a_teardown_starts(is_started: bool, expected: list[str]) -> None:
    estate = left(removable("a"))
    if is_started:
        estate.record(replace(estate.state.desired["a"], lifecycle=LifecycleState.DELETING, deletion=STARTED))
    calls = []
    other_environments = OtherEnvironments()
    other_environments.consumers = lambda name: calls.append(name) or ()
    agenda(estate, other_environments=other_environments).ready(())
    assert calls == expected


@table(
    "permissions, spec, expected",
    {
        "teardowns": (ALLOWED, {}, ["top", "base"]),
        "no permission": (TeardownPermissions(), {}, []),
        "a retained producer": (ALLOWED, {"deletionPolicy": "Retain"}, ["top"]),
    },
)
def test_exclusions_are_read_once_for_each_teardown_that_may_start(permissions: Any, spec: Any, expected: Any) -> None:
    calls = []
    queue = agenda(pair(**spec), permissions, check_exclusions=lambda each: calls.append(each.unit.name) or ())
    queue.coordinator.decide_and_apply()
    queue.coordinator.decide_and_apply()
    assert calls == expected


@table(
    "kind, terragrunt, is_preview, status",
    {
        "Terragrunt": ("OpenTofu", True, False, "broken"),
        "Terragrunt in a preview": ("OpenTofu", True, True, "ready"),
        "plain OpenTofu": ("OpenTofu", False, False, "ready"),
        "another kind": ("Command", True, False, "ready"),
    },
)
def test_only_a_deployed_terragrunt_unit_reads_exclusions(
    kind: str, terragrunt: bool, is_preview: bool, status: str
) -> None:
    def commits() -> list[str]:
        raise HELD

    estate = left(removable("a"))
    estate.record(with_identity(with_spec(estate.state.desired["a"], terragrunt=terragrunt), kind=kind))
    queue = agenda(estate, check_exclusions=exclusion_check(None, SimpleNamespace(is_preview=is_preview), commits))
    assert queue.coordinator.decide_and_apply()["a"].status.value == status
