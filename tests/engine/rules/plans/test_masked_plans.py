"""Masking never makes two changes equal for a guard."""

import json
from random import Random
from types import SimpleNamespace

import pytest

from nyl.core.masking import RunnerValues, tool_masker
from nyl.core.structs import replace
from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, UnitReport
from nyl.engine.planning.pending_destructions import shared_destructions
from nyl.engine.rules.plans.ceilings import Ceiling, destructions_and_invocations
from nyl.engine.rules.plans.comment_approvals import Commit, Destruction, approved_destructions
from nyl.engine.rules.plans.permissions import Consent, Permission, SeenPlan
from nyl.engine.rules.plans.reviewed_plan import ShownUnit
from nyl.engine.rules.plans.stops import check_change
from nyl.report.markdown.grouping import change_key
from nyl.report.markdown.shown_changes import read_shown, replacement_targets, shown_line
from nyl.report.markdown.visible_destructions import destructions_named_in
from nyl.units.outcomes import Planned, ResourceAction, ResourceChange
from nyl.units.public_outcomes import masked, public_plan
from nyl.units.terraform.changes import read_plan

WORDS = ("payments", "shipping", "invoices")
ACTIONS = ("create", "update", "delete", "delete create")
SOURCES = ("public", "secret", "sensitive", "github", "token", "variable")
SECRET = dict.fromkeys(WORDS, "secret")


def entry(key, actions="delete", attribute="size", value="large"):
    before = None if actions == "create" else {"id": "1"}
    after = None if actions == "delete" else {"id": "1", attribute: value}
    return {"address": f'disk.data["{key}"]', "change": {"actions": actions.split(), "before": before, "after": after}}


def published(*entries, hidden=SECRET, kind="OpenTofu"):
    """Return a plan as the guards receive it. `hidden` gives the reason for which each word is masked."""
    words = {source: [word for word in hidden if hidden[word] == source] for source in SOURCES}
    masker = tool_masker(words["secret"], {f"{word}_TOKEN": word for word in words["token"]}, words["github"], ())
    masker.hide(*words["sensitive"])
    runner = RunnerValues({f"TF_VAR_{word}": word for word in words["variable"]}, secrets=words["github"])
    document = {"terraform_version": "1.11.5", "resource_changes": entries}
    change = read_plan(document, destroy=False, mask=masker.secrets.mask).change
    plan = Planned("", change.digest, change.destructions, change.resources, None, change.values)
    return masked(
        public_plan(SimpleNamespace(kind=kind), replace(plan, outline=change.outline), masker, runner), masker
    )


def row(plan):
    return UnitReport("db", "OpenTofu", Action.EXECUTE, resources=plan.resources, resource_values=plan.values)


def by_comment(reviewed, fresh, **facts):
    """Return the permission from a merged comment, after another commit has changed the unit's inputs."""
    report = Report(ReportKind.PLAN, (EnvironmentReport("dev", (row(reviewed),)),))
    record = read_shown(shown_line(report, "head", [("dev", "db", ShownUnit.of(row(reviewed)))]))
    comments = [replace(record.environments["dev"].comment_on("db", 1), **facts)] if record else []
    targets = replacement_targets(fresh.resources, fresh.values)
    wanted = Destruction(
        ShownUnit(resources=destructions_and_invocations(fresh.resources)),
        frozenset(),
        targets=targets,
        kind="OpenTofu",
    )
    approval = approved_destructions(wanted, [Commit("merge", 0)], [], lambda _: comments)
    return Permission(consents=(approval.changes.consent,), destruction_needs_showing=True)


def stopped_by(reviewed, fresh):
    ceiling = Ceiling(reviewed.digest, reviewed.resources, values=reviewed.values)
    guards = {
        "plan": Permission(ceiling),
        "unattended": Permission(replace(ceiling, ignores_values=True)),
        "forecast": Permission(replace(ceiling, digest=None)),
        "forecast without values": Permission(Ceiling(resources=reviewed.resources)),
        "assumed input": Permission(replace(ceiling, digest=None, ignores_updates=True)),
        "comment": by_comment(reviewed, fresh),
    }
    return {name for name, permission in guards.items() if check_change(fresh, permission)}


def similar_plans(random):
    """Return a plan, and one that differs in the key, action, attribute or value of one resource."""
    choices = ((*WORDS, "web", "api"), ACTIONS, (*WORDS, "size", "zone"), WORDS)
    first = [list(map(random.choice, choices)) for _ in range(random.randint(1, 2))]
    edited = list(first[0])
    part = random.randrange(len(choices))
    edited[part] = random.choice(choices[part])
    second = [*first[random.randint(0, 1) :], edited]
    return [list({each[0]: entry(*each) for each in plan}.values()) for plan in (first, second)]


@pytest.mark.parametrize("kind", ["OpenTofu", "KubernetesPublication"])
def test_a_change_that_would_wait_without_masking_still_waits(kind):
    random = Random(kind)
    for _ in range(200):
        plans = similar_plans(random)
        sources = random.choice([random.choices(SOURCES, k=2), ["secret"]])
        hidden = {word: random.choice(sources) for word in WORDS}
        plain = [published(*plan, hidden={}) for plan in plans]
        reviewed, fresh = (published(*plan, hidden=hidden, kind=kind) for plan in plans)

        assert stopped_by(*plain) <= stopped_by(reviewed, fresh), (plans, hidden)
        assert not stopped_by(fresh, fresh), (plans, hidden)
        pending = shared_destructions(fresh.resources, reviewed.resources)
        assert len(pending) >= len(shared_destructions(plain[1].resources, plain[0].resources))


@pytest.mark.parametrize("deleted", [("payments", "shipping"), ("shipping",)])
def test_a_shown_deletion_does_not_approve_another_with_the_same_masked_address(deleted):
    fresh = published(*map(entry, deleted))
    stop = check_change(fresh, by_comment(published(entry("payments")), fresh))
    assert "covers a masked address only if the whole plan is unchanged" in stop.text


def test_a_masked_address_in_an_earlier_release_s_review_needs_its_digest():
    fresh = published(entry("payments"))
    old = (ResourceChange('disk.data["***"]', ResourceAction.DELETE),)
    assert check_change(fresh, Permission(consents=(SeenPlan(resources=old),), destruction_needs_showing=True))
    assert check_change(fresh, Permission(Ceiling(fresh.digest, old))) is None


def test_a_reviewed_creation_does_not_cover_another_with_the_same_masked_address():
    assert "plan" in stopped_by(*(published(entry(word, "create")) for word in WORDS[:2]))


def test_a_bot_s_merge_approves_no_masked_deletion():
    plan = published(entry("payments"))
    assert check_change(plan, by_comment(plan, plan, unconsented=frozenset(plan.resources)))


@pytest.mark.parametrize("source", ["public", "sensitive", "github", "variable"])
def test_the_remainder_of_a_plan_with_unique_addresses_is_covered(source):
    hidden = dict.fromkeys(WORDS, source)
    assert not stopped_by(published(*map(entry, WORDS), hidden=hidden), published(entry("payments"), hidden=hidden))


def test_a_key_from_a_sensitive_output_stops_the_same_plans_as_a_public_one():
    random = Random(0)
    keys = dict.fromkeys(WORDS, "sensitive")
    for _ in range(100):
        # A masked attribute name still needs an unchanged plan.
        plans = [plan for plan in similar_plans(random) if not any(map(has_masked_attribute, plan))]
        if len(plans) == 2:
            expected = stopped_by(*(published(*plan, hidden={}) for plan in plans))
            assert stopped_by(*(published(*plan, hidden=keys) for plan in plans)) == expected, plans


def has_masked_attribute(resource):
    return not set(WORDS).isdisjoint(resource["change"]["after"] or ())


@pytest.mark.parametrize(
    ("reviewed", "fresh", "waits"),
    [
        ([entry("payments", "update"), entry("shipping", "update")], [entry("shipping", "update")], False),
        ([entry("payments"), entry("web", "create")], [entry("payments")], False),
        ([entry("payments")], [entry("shipping")], True),
        ([entry("payments")], [entry("payments"), entry("shipping")], True),
        (
            [entry("payments", "update"), entry("shipping", "update")],
            [entry("payments", "update", "zone"), entry("shipping", "update")],
            True,
        ),
    ],
    ids=["fewer updates", "fewer other changes", "swapped deletion", "added deletion", "added attribute"],
)
def test_a_suffix_identifies_a_key_from_a_sensitive_output(reviewed, fresh, waits):
    plans = (published(*plan, hidden=dict.fromkeys(WORDS, "sensitive")) for plan in (reviewed, fresh))
    assert {"plan", "unattended"} & stopped_by(*plans) == ({"plan", "unattended"} if waits else set())


def test_a_waiting_deletion_stays_pending_if_only_one_of_the_plans_masks_its_key():
    plans = [published(entry("payments"), hidden=hidden).resources for hidden in ({}, {"payments": "sensitive"})]
    for proposed, at_base in (plans, plans[::-1]):
        assert shared_destructions(proposed, at_base) == proposed


def test_an_unattended_run_accepts_another_secret_value():
    plans = (published(entry("web", "update", value=word)) for word in WORDS[:2])
    assert stopped_by(*plans) == {"plan", "forecast"}


def test_asterisks_in_a_public_value_are_not_a_mask():
    banner = entry("web", "update", value="*** Welcome ***")
    assert not stopped_by(published(banner, entry("old")), published(banner))


def test_a_varying_plan_with_a_masked_address_offers_its_outline():
    reviewed, fresh = (published(entry("payments", "update", value=time)) for time in ("10:00", "10:05"))
    ceiling = Ceiling(reviewed.digest, reviewed.resources, values=reviewed.values)
    outline = check_change(fresh, Permission(ceiling)).outline_digest
    assert check_change(fresh, Permission(ceiling, (Consent("key", outline),))) is None


def test_only_the_plan_s_digest_depends_on_a_secret():
    plans = [published(entry(word, "update", word, word), entry("web", "update", value=word)) for word in WORDS]
    assert (
        len({json.dumps([plan.resources, plan.values], default=repr).replace(plan.digest, "") for plan in plans}) == 1
    )


def test_a_shortened_comment_shows_no_masked_address():
    plan = published(*map(entry, ("old", *WORDS)))
    assert destructions_named_in(plan.destructions[:2], row(plan)).resources == (plan.resources[1],)


def test_environments_with_masked_addresses_share_a_section():
    assert change_key(row(published(entry("payments")))) == change_key(row(published(entry("shipping"))))
