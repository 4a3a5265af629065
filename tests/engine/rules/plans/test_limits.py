"""Which guard against a loss of data a reconcile gets, and when the guard needs no plan."""

from nyl.engine.model.requests import Confirmation, ReconcileRequest, Selection
from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.ceilings import Ceiling
from nyl.engine.rules.plans.limits import loss_guard
from nyl.engine.rules.plans.permissions import Consent, LossGuard, Permission
from nyl.engine.rules.plans.volumes import VolumeGuard
from tests.engine.builders import KEY
from tests.engine.rules.tables import CONFIRMATION_GUARD, NO_DESTROY_GUARD, table


@table(
    "options, expected",
    {
        "--yes": ({}, None),
        "a terminal": ({"confirmation": Confirmation()}, CONFIRMATION_GUARD),
        "a job": ({"lacks_consent": True}, LossGuard(Cause.UNCONFIRMED, VolumeGuard.ALL, defers_to_approval=True)),
        "--no-destroy --yes": ({"no_destroy": True}, NO_DESTROY_GUARD),
        "--no-destroy": (
            {"no_destroy": True, "lacks_consent": True},
            LossGuard(Cause.NO_DESTROY, VolumeGuard.UNPROTECTED, is_from_option=True),
        ),
        "a rollback": (
            {"no_destroy": True, "is_rollback_command": True},
            LossGuard(Cause.NO_DESTROY, VolumeGuard.ALL, allows_moves=True),
        ),
    },
)
def test_only_consent_leaves_a_reconcile_unguarded(options, expected):
    request = ReconcileRequest(Selection(("prod",)), **options)
    assert loss_guard(request, has_source=False, has_promoted_rollback=False) == expected


@table(
    "limits, expected",
    {
        "no other limit": ({}, True),
        "an approval by name": ({"consents": (Consent(KEY),)}, True),
        "an approved digest": ({"consents": (Consent(KEY, KEY),)}, False),
        "a reviewed plan": ({"ceiling": Ceiling(digest=KEY)}, False),
        "--shown, which also limits actions": ({"destruction_needs_showing": True}, False),
        "--local": ({"known_states": frozenset()}, False),
    },
)
def test_a_plan_without_losses_needs_a_check_only_for_another_limit(limits, expected):
    assert Permission(loss_guard=CONFIRMATION_GUARD, **limits).stops_only_losses is expected


def test_only_a_rollback_moves_a_volume():
    rollback = LossGuard(Cause.NO_DESTROY, VolumeGuard.ALL, allows_moves=True)
    allowed = [Permission(loss_guard=guard).allows_moves for guard in (None, CONFIRMATION_GUARD, rollback)]
    assert allowed == [False, False, True]
