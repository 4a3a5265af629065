"""A hold stops only a change that could overtake it: in stages, in promotions, and in a rollback's exit code."""

import shlex

import pytest

from tests.scenarios.action.staged_releases import PROMOTED, release
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import from_unit, resource

FIRST = "Validate and plan"


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host, reviewed=("prod",))


def live(world, environment):
    return [(world.tmp / f"{name}-{environment}").read_text().strip() for name in ("mailer", "portal")]


def services(world, **prod):
    world.environment().environment("prod", **prod)
    return release(release(world, "mailer", "1"), "portal", "1")


def staged(world):
    services(world).nyl("init", "--github")
    world.initialise("dev", "prod").reconcile("-e", "dev", "-e", "prod")
    return world


def promoted(world):
    path = {"from": {"environment": "dev"}, "to": {"environment": "prod"}, "evidence": "published"}
    services(world, source=PROMOTED).write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    world.initialise("dev", "prod").reconcile("-e", "dev")
    world.nyl("promote", "release")
    world.reconcile("-e", "prod")
    return world


def hold(world, environment):
    world.nyl("hold", "-e", environment, "--unit", "mailer", "--reason", "Incident")


def hold_as_rollback(world):
    hold(world, "dev")
    fields = rf"\1at: '2020-01-01T00:00:00Z'\1restores: '{world.state('desired')}'"
    world.edit_state("desired/units/mailer.yaml", r"(\n +)at: .*", fields)


def printed(result, start):
    """Return the arguments of the printed commands that begin with `start`."""
    texts = (text for each in result.diagnostics for text in each["fix"].split("`"))
    return [shlex.split(text)[1:] for text in texts if text.startswith(start)]


def test_a_held_change_stops_the_stages_until_the_later_one_holds_it_too(world, github):
    hold(staged(world), "dev")
    release(world, "portal", "2").commit(push=False)
    assert (github.merge(), live(world, "prod")) == (True, ["1", "2"]), github.log

    release(release(world, "mailer", "2"), "portal", "3")
    assert github.propose(), github.log
    assert "Deployments stop at `dev`" in github.api.comments[-1].body
    assert (github.merge(), live(world, "prod")) == (False, ["1", "2"]), github.log
    assert "`operation: hold`, `environment: prod`, `unit: mailer`" in github.api.comments[-1].body

    assert github.dispatch("nyl-operate", operation="hold", environment="prod", unit="mailer", reason="Incident")
    assert (github.dispatch("nyl-reconcile"), live(world, "prod")) == (True, ["1", "3"]), github.log


@pytest.mark.parametrize(
    ("stages", "stops"), [(["dev", "prod"], False), pytest.param(["dev"], True, marks=pytest.mark.long)]
)
def test_a_plan_predicts_a_stop_at_a_rollback_only_if_a_later_stage_lacks_the_release(world, github, stages, stops):
    release(staged(world), "mailer", "2").commit()
    world.reconcile(*(argument for name in stages for argument in ("-e", name)))
    world.nyl("rollback", "-e", "dev", "--unit", "mailer", "--yes")
    release(world, "portal", "2")
    assert github.propose(), github.log
    assert ("Deployments stop at `dev`" in github.api.comments[-1].body) is stops


@pytest.mark.long
def test_a_hold_in_the_last_stage_passes_and_then_asks_no_reviewer(world, github):
    hold(staged(world), "prod")
    release(world, "mailer", "2")
    assert github.propose(), github.log
    assert (github.merge(), live(world, "prod")) == (True, ["1", "1"]), github.log
    assert "keeps `mailer` from being deployed to `prod`" in github.api.comments[-1].body

    world.write("README.md", "Unrelated\n").commit(push=False)
    assert (github.merge(), github.started) == (True, [FIRST]), github.log


@pytest.mark.long
def test_a_failed_test_does_not_pass_the_stage_behind_a_hold(world, github):
    staged(world)
    script = """echo '{"smoke": "fail"}' > "$NYL_ATTESTATIONS" """
    world.unit("mailer", script=script, idempotent=True, attestations=[{"name": "smoke"}]).commit()
    world.reconcile("-e", "dev", exits=3)
    hold(world, "dev")
    release(world, "portal", "2").commit(push=False)
    assert (github.merge(), live(world, "prod")) == (False, ["1", "1"]), github.log


@pytest.mark.long
def test_a_later_stage_that_only_reads_the_unit_continues(world, github):
    for name in ("dev", "prod"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    reader = {"labels": {"in": "prod"}, "env": {"values": {"TAG": from_unit("mailer", "tag", "dev")}}}
    release(release(world, "mailer", "1", labels={"in": "dev"}, writes={"tag": "1"}), "portal", "1", **reader)
    world.nyl("init", "--github")
    world.initialise("dev", "prod").reconcile("-e", "dev", "-e", "prod")
    hold(world, "dev")
    release(release(world, "mailer", "2", labels={"in": "dev"}, writes={"tag": "2"}), "portal", "2", **reader)
    world.forget().commit(push=False)
    assert (github.merge(), world.ran()) == (True, ["portal"]), github.log


@pytest.mark.long
def test_an_operation_passes_an_earlier_hold_unless_it_would_deploy_the_held_change(world, github):
    hold(staged(world), "dev")
    release(world, "portal", "2").commit()
    world.reconcile("-e", "dev", exits=2)
    form = {"operation": "reapply", "environment": "prod", "reason": "Test"}
    assert github.dispatch("nyl-operate", unit="portal", **form), github.log
    release(world, "mailer", "2").commit()
    assert (github.dispatch("nyl-operate", unit="mailer", **form), live(world, "prod")) == (False, ["1", "2"])


def test_a_held_change_is_promoted_only_to_a_target_that_holds_it_too(world):
    hold(promoted(world), "dev")
    release(world, "portal", "2").commit()
    world.reconcile("-e", "dev", exits=2)
    world.nyl("promote", "release")

    release(release(world, "mailer", "2"), "portal", "3").commit()
    world.reconcile("-e", "dev", exits=2)
    [step] = printed(world.report("promote", "release", exits=2), "nyl hold")
    world.nyl(*step)
    world.nyl("promote", "release")
    world.reconcile("-e", "prod", exits=2)
    assert live(world, "prod") == ["1", "3"]

    resume = ("resume", "-e", "prod", "--unit", "mailer")
    [step] = printed(world.report(*resume, exits=2), "nyl promote")
    world.nyl("resume", "-e", "dev", "--unit", "mailer")
    world.reconcile("-e", "dev")
    world.nyl(*step)
    world.nyl(*resume)
    world.reconcile("-e", "prod")
    assert live(world, "prod") == ["2", "3"]


def test_a_held_removal_is_promoted_only_after_its_teardown(world):
    hold(promoted(world), "dev")
    world.remove("units/mailer.yaml").commit()
    world.reconcile("-e", "dev", "--allow-teardown", exits=2)

    assert printed(world.report("promote", "release", "--revision", "HEAD", exits=2), "nyl hold")

    world.nyl("resume", "-e", "dev", "--unit", "mailer")
    world.nyl("promote", "release", "--revision", "HEAD", exits=2)
    world.reconcile("-e", "dev", "--allow-teardown")
    world.nyl("promote", "release", "--revision", "HEAD")


@pytest.mark.long
def test_the_refusals_other_fix_promotes_the_held_change(world):
    hold(promoted(world), "dev")
    release(world, "mailer", "2").commit()
    world.reconcile("-e", "dev", exits=2)
    for step in printed(world.report("promote", "release", exits=2), "nyl re"):
        world.nyl(*step)
    world.nyl("promote", "release")
    world.reconcile("-e", "prod")
    assert live(world, "prod") == ["2", "1"]


@pytest.mark.long
def test_a_run_of_another_unit_does_not_hide_a_held_change_from_a_promotion(world):
    hold(promoted(world), "dev")
    release(release(world, "mailer", "2"), "portal", "2").commit()
    world.reconcile("-e", "dev", "--unit", "portal")
    world.nyl("promote", "release", "--revision", "HEAD", exits=2)


@pytest.mark.long
def test_the_job_of_a_promotion_passes_a_hold_in_its_target(world, github):
    hold(promoted(world), "prod")
    world.nyl("init", "--github")
    release(release(world, "mailer", "2"), "portal", "2").commit()
    world.reconcile("-e", "dev")
    assert (github.dispatch("nyl-promote", path="release"), live(world, "prod")) == (True, ["1", "2"]), github.log


@pytest.mark.parametrize("spec", [{}, pytest.param({"fingerprint": ["true"]}, marks=pytest.mark.long)])
def test_a_rollbacks_hold_exits_2_only_if_another_environment_would_deploy_its_change(world, spec):
    release(services(world), "mailer", "1", **spec).initialise("dev", "prod").reconcile("-e", "dev", "-e", "prod")
    hold_as_rollback(world)
    world.reconcile("-e", "dev")

    release(world, "mailer", "2", **spec).commit()
    world.reconcile("-e", "dev", exits=2)
    world.reconcile("-e", "prod", "--end-rollback")
    assert world.reconcile("-e", "dev").environment()["heldChanges"] == ["mailer"]

    release(world, "mailer", "3", **spec).commit()
    [step] = printed(world.reconcile("-e", "dev", exits=2), "nyl hold")
    world.nyl(*step)
    world.reconcile("-e", "dev")
