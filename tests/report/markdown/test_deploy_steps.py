"""The steps that continue a waiting rollback."""

import pytest

from nyl.core.sentences import command
from nyl.core.structs import replace
from nyl.report.markdown.deploy_steps import result_steps
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.markdown.workflow_approvals import waiting_units
from nyl.report.markdown.workflow_choice import workflow_for

CONTEXT = MarkdownContext(
    workflows={"nyl-operate": "https://example.com/nyl-operate.yml"},
    operations=frozenset({"hold", "rollback", "deploy"}),
    rollback_range="abc..def",
)
DISK = [{"address": "aws_ebs_volume.disk", "action": "delete"}]
STATELESS = [{"address": "aws_instance.web", "action": "update"}, {"address": "terraform_data.a", "action": "replace"}]
VOLUME = {"resource": "pvc", "namespace": "web", "name": "uploads"}
CLAIM = [{"address": "PersistentVolumeClaim web/uploads", "action": "delete", "volume": VOLUME}]


def steps(unit, planned=(), context=CONTEXT):
    units = {"app": {"result": "awaiting-approval", **unit}}
    plans = {"app": {"action": "await-approval", "changeDigest": "sha256:1", "resources": planned}}
    return result_steps("prod", {"source": "abc", "units": units}, list(waiting_units(units, plans)), context, plans)


@pytest.mark.parametrize(
    ("unit", "planned", "is_offered"),
    [
        ({"cause": "unseen", "resources": DISK}, DISK, True),
        ({"cause": "destructive"}, (), True),
        ({"cause": "outside-plan", "resources": DISK}, STATELESS, True),
        ({"cause": "outside-plan", "resources": DISK}, DISK, False),
        ({"cause": "outside-plan", "resources": STATELESS}, (), False),
        ({"cause": "outside-plan"}, (), False),
        ({"cause": "destructive", "resources": STATELESS}, (), False),
        ({"cause": "unseen", "resources": DISK, "suspect": True}, DISK, False),
        ({"cause": "unseen", "resources": CLAIM, "kind": "KubernetesPublication"}, CLAIM, False),
    ],
)
def test_a_hold_is_offered_only_to_keep_the_resources_of_a_working_unit(unit, planned, is_offered):
    text = steps({"changeDigest": "sha256:1", **unit}, planned)
    assert ("`operation: hold`" in text, "`operation: deploy`" in text) == (is_offered, False)


@pytest.mark.parametrize(
    ("unit", "planned"),
    [({"cause": "unseen", "changeDigest": "sha256:1", "resources": CLAIM}, ()), ({"cause": "approval"}, CLAIM)],
)
def test_the_way_to_keep_a_volume_precedes_its_approval(unit, planned):
    _, _, rest = steps(unit, planned).partition("```sh\nkubectl -n web annotate pvc uploads ")
    assert "`operation: rollback`, `environment: prod`, `revision: abc..def`, `id: app=sha256:1`" in rest


def test_only_forms_that_cannot_expire_follow_a_warning_about_a_released_fix():
    unit = {"cause": "destructive", "changeDigest": "sha256:1"}
    assert "once a fix has been released" not in steps(unit)
    before, after = steps(unit, context=replace(CONTEXT, rollback_range="")).split("once a fix has been released")
    assert ("`operation: " in before, after.count("`operation: deploy`")) == (False, 2)


def test_the_hold_form_has_the_reason_that_identifies_a_rollback():
    assert "`unit: app`, `reason: rollback`" in steps({"cause": "destructive", "changeDigest": "sha256:1"})


def test_a_plan_that_may_vary_gets_a_complete_form_with_its_outline():
    text = steps({"cause": "outside-plan", "changeDigest": "sha256:1", "outlineDigest": "sha256:2"})
    _, _, rest = text.partition("If a value differs in each job")
    assert (
        "`operation: rollback`, `environment: prod`, `revision: abc..def`, `id: app=sha256:2`, `reason: <text>`" in rest
    )


@pytest.mark.parametrize(("digest", "is_explained"), [("<digest>", True), ("sha256:1", False)])
def test_a_form_without_its_digest_explains_where_to_find_it(digest, is_explained):
    teardown = replace(command("reconcile", "prod", allow_teardown_of="app"), digests=(f"app={digest}",))
    form = workflow_for(teardown, replace(CONTEXT, chosen_revisions={"prod": "abc"}))
    assert ("under the unit's planned change" in form) is is_explained
