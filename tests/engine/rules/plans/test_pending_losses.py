"""Which changes of a pull request's JSON plan `--shown` approves."""

import pytest

from nyl.engine.model.results import Action, EnvironmentReport, PendingDestructions, Report, ReportKind, UnitReport
from nyl.engine.prepare.environments.plan_files import read_shown_files
from nyl.engine.rules.plans.permissions import SeenPlan
from nyl.report.documents import json_text, report_document
from nyl.units.outcomes import ResourceAction, ResourceChange, Volume
from tests.engine.builders import KEY

OLD = ResourceChange("disk.old", ResourceAction.DELETE)
NEW = ResourceChange("disk.new", ResourceAction.DELETE)
RELEASE = ResourceChange("terraform_data.release", ResourceAction.REPLACE)
CLAIM = ResourceChange("PersistentVolumeClaim web/data", ResourceAction.DELETE, volume=Volume("pvc", "data"))
SETTINGS = ResourceChange("ConfigMap web/settings", ResourceAction.DELETE)
ALL = (OLD, NEW, RELEASE)
TREE = {"kind": "KubernetesPublication", "resources": (CLAIM, SETTINGS)}
UNLISTED = {"kind": "Topics", "resources": None, "destructions": ("topic",)}
TEARDOWN = {"verdict": Action.TEARDOWN, "resources": None}


def pending(*changes):
    return {"pending": PendingDestructions(changes, "base")}


def approved(tmp_path, fields, **section):
    row = UnitReport(
        **{"unit": "db", "kind": "OpenTofu", "verdict": Action.EXECUTE, "resources": ALL, "change_digest": KEY} | fields
    )
    report = Report(ReportKind.PLAN, (EnvironmentReport("dev", (row,), **section),))
    file = tmp_path / "plan.json"
    file.write_text(json_text(report_document(report)))
    [consent] = read_shown_files([file]).consents["dev"]["db"]
    return consent


CASES = {
    "its own losses": ({}, SeenPlan(KEY, ALL)),
    "the base's unit": ({"on_base": True}, SeenPlan(None, (RELEASE,))),
    "an uncompared unit": ({"is_uncompared": True}, SeenPlan(None, (RELEASE,))),
    "one loss of each": (pending(OLD), SeenPlan(None, (NEW, RELEASE))),
    "the base's unit without a loss": ({"on_base": True, "resources": (RELEASE,)}, SeenPlan(KEY, (RELEASE,))),
    "its own teardown": (TEARDOWN, SeenPlan(KEY, teardown=True)),
    "the base's teardown": (TEARDOWN | {"on_base": True}, SeenPlan()),
    "the base's volume": (TREE | pending(CLAIM, SETTINGS), SeenPlan(None, (SETTINGS,))),
    "the base's ConfigMap": (TREE | pending(SETTINGS), SeenPlan(KEY, (CLAIM, SETTINGS))),
    "its own unlisted loss": (UNLISTED, SeenPlan(KEY)),
    "the base's unlisted loss": (UNLISTED | {"on_base": True}, SeenPlan()),
}


@pytest.mark.parametrize(("fields", "consent"), CASES.values(), ids=CASES)
def test_a_merge_approves_only_its_own_losses(tmp_path, fields, consent):
    assert approved(tmp_path, fields) == consent


def test_a_merge_approves_no_loss_in_a_promoted_environment(tmp_path):
    assert approved(tmp_path, {}, awaits_promotion=True) == SeenPlan(None, (RELEASE,))
