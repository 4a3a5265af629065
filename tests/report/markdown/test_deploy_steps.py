"""The steps that continue a waiting rollback."""

import pytest

from nyl.report.markdown.budget import MarkdownContext
from nyl.report.markdown.deploy_steps import result_steps
from nyl.report.markdown.workflow_approvals import waiting_units

CONTEXT = MarkdownContext(
    workflows={"nyl-operate": "https://example.com/nyl-operate.yml"},
    operations=frozenset({"hold", "rollback", "deploy"}),
    is_rollback=True,
)
DISK = [{"address": "aws_ebs_volume.disk", "action": "delete"}]
STATELESS = [{"address": "aws_instance.web", "action": "update"}, {"address": "terraform_data.a", "action": "replace"}]
VOLUME = {"resource": "pvc", "namespace": "web", "name": "uploads"}
CLAIM = [{"address": "PersistentVolumeClaim web/uploads", "action": "delete", "volume": VOLUME}]


def steps(unit, planned=()):
    units = {"app": {"result": "awaiting-approval", **unit}}
    plans = {"app": {"action": "await-approval", "changeDigest": "sha256:1", "resources": planned}}
    return result_steps("prod", {"source": "abc", "units": units}, list(waiting_units(units, plans)), CONTEXT, plans)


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
    assert "`operation: rollback`, `environment: prod`, `revision: abc`, `id: app=sha256:1`" in rest
