"""A rollback waits before it removes a volume, and explains how to keep it."""

import shlex

import pytest

from nyl.core.structs import replace
from nyl.engine.model.requests import ReconcileRequest, Selection
from nyl.engine.model.results import Action, UnitReport
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.model.traits import Losses
from nyl.engine.rules.advice.next_steps import execution_step
from nyl.engine.rules.plans.limits import loss_guard
from nyl.engine.rules.plans.permissions import Consent, LossGuard, Permission
from nyl.engine.rules.plans.stops import check_change
from nyl.engine.rules.plans.volumes import (
    VolumeGuard,
    deploys_promoted_rollback,
    keep_commands,
    loss_text,
    planned_volume_warnings,
    removal_warnings,
    volume_guard,
)
from nyl.units.outcomes import Planned, ResourceAction, ResourceChange, Volume
from tests.engine.builders import KEY
from tests.engine.promotion.records import promoted
from tests.engine.rules.tables import NO_DESTROY_GUARD, table

CLAIM = ResourceChange("PersistentVolumeClaim web/data", ResourceAction.DELETE, volume=Volume("pvc", "data", "web"))
SETTINGS = ResourceChange("ConfigMap web/settings", ResourceAction.DELETE)
PROTECTED = ResourceChange(CLAIM.address, CLAIM.action, volume=Volume("pvc", "data", "web", is_protected=True))
RECONCILE = Permission(loss_guard=LossGuard(Cause.NO_DESTROY, VolumeGuard.UNPROTECTED), losses=Losses.VOLUMES)
ROLLBACK = Permission(loss_guard=LossGuard(Cause.NO_DESTROY, VolumeGuard.ALL), losses=Losses.VOLUMES)


@pytest.mark.parametrize(
    ("change", "permission", "cause"),
    [
        (CLAIM, ROLLBACK, Cause.NO_DESTROY),
        (SETTINGS, ROLLBACK, None),
        (PROTECTED, ROLLBACK, Cause.NO_DESTROY),
        (CLAIM, RECONCILE, Cause.NO_DESTROY),
        (PROTECTED, RECONCILE, None),
        (CLAIM, Permission(loss_guard=NO_DESTROY_GUARD, losses=Losses.VOLUMES), None),
        (CLAIM, replace(ROLLBACK, consents=(Consent(KEY),)), Cause.NO_DESTROY),
        (CLAIM, replace(ROLLBACK, consents=(Consent(KEY, KEY),)), None),
    ],
)
def test_only_a_guarded_volume_needs_a_digest(change, permission, cause):
    stop = check_change(Planned("", KEY, resources=(change,)), permission)
    assert permission.needs_plan
    assert (stop and stop.cause) == cause


@pytest.mark.parametrize(
    ("options", "has_source", "has_promoted_rollback", "guard"),
    [
        ({"no_destroy": True, "is_rollback_command": True}, False, False, VolumeGuard.ALL),
        ({"no_destroy": True}, True, False, VolumeGuard.UNPROTECTED),
        ({"no_destroy": True}, False, True, VolumeGuard.UNPROTECTED),
        ({"no_destroy": True}, False, False, VolumeGuard.NONE),
        ({}, True, True, VolumeGuard.NONE),
    ],
)
def test_no_destroy_guards_volumes_unless_it_deploys_a_release(options, has_source, has_promoted_rollback, guard):
    request = ReconcileRequest(Selection(("prod",)), **options)
    assert volume_guard(request, has_source=has_source, has_promoted_rollback=has_promoted_rollback) is guard


@table(
    "path, released, applied, expected",
    {
        "the newest promotion": ("values", 1, 2, True),
        "values that have not run": ("values", 3, 1, True),
        "values before the fix": ("values", 3, 2, False),
        "the source commit": ("source", 3, 3, True),
    },
)
def test_a_rollback_of_values_ends_with_a_release_on_another_path(path, released, applied, expected):
    rollback = replace(promoted("v1", "a", rollback=True), path=path, sequence=2)
    release = replace(promoted("v3", "b"), path="other", sequence=released)
    assert deploys_promoted_rollback([rollback, release], "source", applied) is expected


@pytest.mark.parametrize(("is_rollback_command", "has_source"), [(False, False), (False, True), (True, True)])
def test_a_terraform_stop_names_the_option_only_in_a_reconcile(is_rollback_command, has_source):
    request = ReconcileRequest(Selection(("prod",)), no_destroy=True, is_rollback_command=is_rollback_command)
    guard = loss_guard(request, has_source=has_source, has_promoted_rollback=False)
    planned = Planned("", KEY, resources=(ResourceChange("aws_s3_bucket.logs", ResourceAction.DELETE),))
    stop = check_change(planned, Permission(loss_guard=guard))
    assert ("--no-destroy" in stop.text) is not is_rollback_command


def test_the_reason_admits_that_a_kind_is_unknown():
    volume = Volume("backendconfig.cloud.google.com", "web", is_unknown_kind=True)
    unknown = ResourceChange("BackendConfig web", ResourceAction.DELETE, volume=volume)
    assert "nyl does not know whether the kind backendconfig.cloud.google.com can" in loss_text([CLAIM, unknown])
    assert loss_text([CLAIM]).endswith("which can lose data")


def test_the_fix_annotates_before_it_approves_and_offers_a_revert_instead_of_a_hold():
    stop = check_change(Planned("", KEY, resources=(CLAIM,)), ROLLBACK)
    fix = execution_step("prod", "web", stop, KEY, [CLAIM])
    assert fix.index("kubectl -n web annotate pvc data ") < fix.index(f"--approve web={KEY}") < fix.index("revert")
    assert "hold" not in fix


@pytest.mark.parametrize("is_suspect", [False, True])
def test_other_deletions_offer_a_revert_with_or_without_a_hold(is_suspect):
    stop = Stop(Cause.NO_DESTROY, "", NeededOptions(approval=True, has_plan=True), is_suspect=is_suspect)
    fix = execution_step("prod", "infra", stop, KEY)
    assert ("merge a revert" in fix, "nyl hold" in fix) == (True, not is_suspect)


def test_objects_of_one_type_share_a_quoted_command():
    changes = [ResourceChange(name, ResourceAction.DELETE, volume=Volume("crd", name)) for name in ("a", "b; c'")]
    (line,) = keep_commands([*changes, SETTINGS])
    assert shlex.split(line)[:5] == ["kubectl", "annotate", "crd", "a", "b; c'"]


def test_a_plan_warns_only_about_volumes():
    units = [UnitReport(each.address, "", Action.EXECUTE, resources=(each,)) for each in (CLAIM, SETTINGS)]
    assert [warning.unit for warning in planned_volume_warnings("prod", units)] == [CLAIM.address]


def test_a_result_lists_only_removals_and_starts_with_volumes():
    update = ResourceChange("Service web/web", ResourceAction.UPDATE)
    (warning,) = removal_warnings("prod", "web", [SETTINGS, update, CLAIM])
    assert f"removed {CLAIM.address}, {SETTINGS.address} from" in warning.message
    assert not list(removal_warnings("prod", "web", [update]))
