"""While one team handles an incident in `cart`, another keeps merging, reviewing and submitting forms for `mail`."""

import re

import pytest

from tests.compatibility.snapshot import FIXTURE
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import STEP, summary
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import pipeline

pytestmark = pytest.mark.long

REGIONS = ("prod-eu", "prod-us")
REFS = ["main", "hotfix"]


@pytest.fixture
def github(world):
    """Each region has a reviewer, who approves every job."""
    with serve_git_host(world) as host:
        yield Hosting(host, reviewed=REGIONS)


def release(world, unit, version, **spec):
    return world.unit(unit, script=f"echo {version} > {world.tmp}/{unit}-$NYL_ENVIRONMENT", idempotent=True, **spec)


def live(world, unit, environments=REGIONS):
    return [(world.tmp / f"{unit}-{name}").read_text().strip() for name in environments]


def deploy(world, environments, *options):
    for name in environments:
        world.reconcile("-e", name, *options)


def start(world, environments, workflows="current"):
    """Deploy v1 of both units, and return its commit."""
    for name in environments:
        world.environment(name, protectedRefs=REFS)
    release(release(world, "cart", "v1"), "mail", "v1")
    if workflows == "current":
        world.nyl("init", "--github")
    else:
        choices = "".join(f"          - {name}\n" for name in REGIONS)
        for file in (FIXTURE / workflows / "workflows").iterdir():
            # The forms list the environments of the fixture's project.
            text = file.read_text().replace("          - production\n", choices)
            world.write(f".github/workflows/{file.name}", text)
    deploy(world.initialise(*environments), environments)
    return world.git("rev-parse", "HEAD")


def push_hotfix(world):
    world.git("switch", "-c", "hotfix")
    hotfix = release(world, "cart", "patched").commit(branch="hotfix")
    world.git("switch", "main")
    return hotfix


def operate(github, operation, environment, **form):
    return github.dispatch("nyl-operate", operation=operation, environment=environment, reason="Outage", **form)


def approval_forms(text):
    """Return the forms for `nyl-approve` that a report prints."""
    printed = (inputs for workflow, _, inputs in STEP.findall(text) if workflow == "nyl-approve")
    return [dict(re.findall(r"`(\w+): ([^`]+)`", inputs)) for inputs in printed]


def summaries_of_last_run(github):
    return "".join(step.summary for job in github.jobs[-len(github.started) :] for step in job.steps)


def keep_working(world, github, environment):
    """Do everything that the other team ordinarily does to get `mail` deployed. Each run must stop."""
    release(world, "mail", "v2")
    assert github.propose(), github.log
    assert not github.merge()
    assert environment in github.gates
    assert not github.dispatch("nyl-approve", environment=environment)
    assert not github.rerun()
    assert not github.dispatch("nyl-approve", environment=environment, digests="mail", teardown="true")
    assert not github.dispatch("nyl-reconcile")


@pytest.mark.parametrize("workflows", ["current", "0.14.0"])
def test_a_rollback_outlasts_another_teams_work_and_one_form_deploys_the_fix(world, github, workflows):
    start(world, ("staging", *REGIONS), workflows)
    release(world, "cart", "broken").commit()
    deploy(world, ("staging", *REGIONS))
    for name in REGIONS:
        assert operate(github, "rollback", name), github.log

    keep_working(world, github, "prod-eu")
    assert set(live(world, "cart")) == {"v1"}
    stopped = approval_forms(summaries_of_last_run(github))

    release(world, "cart", "fixed")
    github.api.comments.clear()
    assert github.propose(), github.log
    comments = "".join(each.body for each in github.api.comments)
    planned = approval_forms(comments)
    [digests] = {form["digests"] for form in (*planned, *stopped)}
    assert ({form["environment"] for form in planned}, digests.count("pause:")) == (set(REGIONS), len(REGIONS))

    # The merge's run stops, and one more run deploys the fix.
    assert not github.merge()
    assert github.dispatch("nyl-approve", **planned[0]), github.log
    assert sorted(github.gates) == list(REGIONS)
    assert (set(live(world, "cart")), set(live(world, "mail"))) == ({"fixed"}, {"v2"})

    release(world, "mail", "v3").commit(push=False)
    assert (github.merge(), set(live(world, "mail"))) == (True, {"v3"}), github.log


def test_one_form_ends_the_pauses_of_several_stages(world, github):
    environments = ("staging", "prod-eu")
    good = start(world, environments)
    release(world, "cart", "broken").commit()
    deploy(world, environments)
    deploy(world, environments, "--source", good)

    release(world, "cart", "fixed").commit(push=False)
    assert (github.merge(), github.gates) == (False, ["staging"])
    assert "also ends the same release's rollback in `prod-eu`" in summary(github)
    [form] = approval_forms(summary(github))
    assert (github.dispatch("nyl-approve", **form), live(world, "cart", environments)) == (True, ["fixed", "fixed"])


def test_the_form_for_one_release_keeps_the_rollback_of_another(world, github):
    environments = ("staging", "prod-eu")
    good = start(world, environments)
    broken = release(world, "cart", "broken").commit()
    deploy(world, environments)
    deploy(world, ["prod-eu"], "--source", good)
    release(world, "mail", "broken").commit()
    deploy(world, ["staging"])
    deploy(world, ["staging"], "--source", broken)

    release(world, "mail", "fixed").commit(push=False)
    assert not github.merge()
    [form] = approval_forms(summary(github))
    assert not github.dispatch("nyl-approve", **form)
    assert (live(world, "mail", ["staging"]), live(world, "cart", ["prod-eu"])) == (["fixed"], ["v1"])


def test_a_hotfix_outlasts_another_teams_work_until_one_form_names_it(world, github):
    start(world, REGIONS)
    deploy(world, REGIONS, "--source", push_hotfix(world))

    keep_working(world, github, "prod-eu")
    assert live(world, "cart") == ["patched", "patched"]

    form, *_ = approval_forms(summaries_of_last_run(github))
    assert (github.dispatch("nyl-approve", **form), live(world, "cart")) == (True, ["v1", "v1"]), github.log


def test_a_merged_hotfix_needs_no_form(world, github):
    start(world, REGIONS)
    deploy(world, REGIONS, "--source", push_hotfix(world))
    release(release(world, "cart", "patched"), "mail", "v2").commit(push=False)
    assert (github.merge(), live(world, "mail")) == (True, ["v2", "v2"]), github.log


def test_a_revert_that_changes_no_unit_needs_no_form(world, github):
    good = start(world, REGIONS)
    release(world, "cart", "broken").commit()
    deploy(world, REGIONS)
    deploy(world, REGIONS, "--source", good)

    release(world, "cart", "v1").commit(push=False)
    assert github.merge(), github.log
    release(world, "mail", "v2").commit(push=False)
    assert (github.merge(), live(world, "mail")) == (True, ["v2", "v2"]), github.log


def test_only_its_reviewer_lets_an_operation_reapply_a_forward_only_unit_during_a_pause(world, github):
    good = start(release(world, "migrate", "v1", forwardOnly=True), ["prod-eu"])
    release(release(world, "cart", "broken"), "migrate", "v2", forwardOnly=True).commit()
    deploy(world, ["prod-eu"])
    deploy(world, ["prod-eu"], "--source", good)
    world.forget()

    github.reviewed = ()
    assert (operate(github, "reapply", "prod-eu", unit="migrate"), world.ran()) == (False, [])
    github.reviewed = REGIONS
    assert (operate(github, "reapply", "prod-eu", unit="migrate"), world.ran()) == (True, ["migrate"]), github.log

    assert not github.dispatch("nyl-reconcile")
    assert live(world, "cart", ["prod-eu"]) == ["v1"]


# A promoted environment


def promote(github, **form):
    return github.dispatch("nyl-promote", path=pipeline.PATH, **form)


@pytest.fixture
def promoted(world, github):
    """Promote v1 from `dev` to `staging`, which has a reviewer."""
    github.reviewed = ("staging",)
    world.environment().environment("staging", source={"fromPromotion": {"path": pipeline.PATH}}, protectedRefs=REFS)
    release(release(pipeline.declare_path(world, values={}), "cart", "v1"), "mail", "v1").nyl("init", "--github")
    world.initialise("dev", "staging").reconcile()
    pipeline.promote(world)
    deploy(world, ["staging"])
    return world.git("rev-parse", "HEAD")


@pytest.mark.parametrize("is_false_alarm", [False, True])
def test_a_promoted_fix_or_a_named_entry_ends_a_pause_but_an_empty_form_does_not(
    world, github, promoted, is_false_alarm
):
    release(world, "cart", "v2").commit()
    world.reconcile()
    pipeline.promote(world)
    deploy(world, ["staging"])
    deploy(world, ["staging"], "--source", promoted)

    assert (github.dispatch("nyl-approve", environment="staging"), live(world, "cart", ["staging"])) == (False, ["v1"])

    if is_false_alarm:
        planned, form = approval_forms(summaries_of_last_run(github))
        assert planned == form
        assert (github.dispatch("nyl-approve", **form), live(world, "cart", ["staging"])) == (True, ["v2"]), github.log
    else:
        release(world, "cart", "fixed").commit()
        world.reconcile()
        assert (promote(github), live(world, "cart", ["staging"])) == (True, ["fixed"]), github.log
        assert not approval_forms(summaries_of_last_run(github))


def test_a_reviewed_promotion_keeps_a_hotfix_until_a_form_names_it(world, github, promoted):
    deploy(world, ["staging"], "--source", push_hotfix(world))
    release(world, "mail", "v2").commit()
    world.reconcile()

    assert (promote(github), live(world, "cart", ["staging"])) == (False, ["patched"])
    assert "after the promotion" in summaries_of_last_run(github)
    [form] = approval_forms(summary(github))
    assert github.dispatch("nyl-approve", **form), github.log
    assert (live(world, "cart", ["staging"]), live(world, "mail", ["staging"])) == (["v1"], ["v2"])
