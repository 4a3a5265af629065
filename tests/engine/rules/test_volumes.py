"""A rollback waits before it removes a volume, and explains how to keep it."""

import shlex

import pytest

from nyl.engine.model.results import Action, UnitReport
from nyl.engine.model.stops import Cause, GrantedOptions, Stop
from nyl.engine.rules.next_steps import execution_step
from nyl.engine.rules.permissions import Consent, Permission, check_change
from nyl.engine.rules.volumes import keep_commands, planned_volume_warnings, removal_warnings
from nyl.units.outcomes import Planned, ResourceAction, ResourceChange, Volume
from tests.engine.builders import KEY

CLAIM = ResourceChange("PersistentVolumeClaim web/data", ResourceAction.DELETE, volume=Volume("pvc", "data", "web"))
SETTINGS = ResourceChange("ConfigMap web/settings", ResourceAction.DELETE)
ROLLBACK = Permission(keeps_volumes=True)


@pytest.mark.parametrize(
    ("change", "permission", "cause"),
    [
        (CLAIM, ROLLBACK, Cause.NO_DESTROY),
        (SETTINGS, ROLLBACK, None),
        (CLAIM, Permission(lists_removals=True), None),
        (CLAIM, Permission(keeps_volumes=True, consents=(Consent(KEY),)), Cause.NO_DESTROY),
        (CLAIM, Permission(keeps_volumes=True, consents=(Consent(KEY, KEY),)), None),
    ],
)
def test_only_a_rollback_needs_a_digest_and_only_for_a_volume(change, permission, cause):
    stop = check_change(Planned("", KEY, resources=(change,)), permission)
    assert permission.needs_plan
    assert (stop and stop.cause) == cause


def test_the_fix_annotates_before_it_approves_and_offers_a_revert_instead_of_a_hold():
    stop = check_change(Planned("", KEY, resources=(CLAIM,)), ROLLBACK)
    fix = execution_step("prod", "web", stop, KEY, [CLAIM])
    assert fix.index("kubectl -n web annotate pvc data ") < fix.index(f"--approve web={KEY}") < fix.index("revert")
    assert "hold" not in fix


@pytest.mark.parametrize("is_suspect", [False, True])
def test_other_deletions_offer_a_revert_with_or_without_a_hold(is_suspect):
    stop = Stop(Cause.NO_DESTROY, "", GrantedOptions(approval=True, has_plan=True), is_suspect=is_suspect)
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
