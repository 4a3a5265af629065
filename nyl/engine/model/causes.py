"""How advice, reports and workflows treat each cause of a stop.

For example, `cause_traits(Cause.UNSEEN).is_unreviewed` is true, so the advised command replaces the run's --shown with
--unit. Every `Cause` has a row in `CAUSES`, so that a new cause requires a decision on each trait.

A freeze, a pause, an earlier stage's rollback and an unmerged hotfix stop a whole run before any unit starts. They are
therefore errors with a `Code`, and have no row. `PauseChange.check` in `run/pauses.py` raises them in their order of
precedence, and `PauseChange.stops_release` says whether any of them applies. `run/assessment.py` has all such guards.
"""

from collections.abc import Mapping

from msgspec import Struct

from nyl.core.codes import Code
from nyl.engine.model.stops import Cause


class CauseTraits(Struct, frozen=True, kw_only=True):
    """The properties of one cause."""

    workflow_approves: bool = False
    """Whether an approval in the workflow `nyl-approve` lifts the stop."""
    from_approval_setting: bool = False
    """Whether the unit's `spec.approval` causes the stop."""
    is_unreviewed: bool = False
    """Whether the change is missing from the plans that were reviewed, such as those passed to --plan or --shown."""
    may_be_destruction: bool = False
    """Whether a destruction in an ordinary deployment can be the reason. Advice then covers keeping the resource."""
    stops_unchanged_unit: bool = False
    """Whether the stop concerns the repeat of a current unit, and thus ends if a producer changes the unit's inputs."""
    keeps_newer_version: bool = False
    """Whether the unit goes back only if a person names it. Neither --approve-all nor a job's reviewer approves it."""
    is_failure: bool = False
    """Whether the unit's last attempt is recorded as failed."""
    may_be_reverted: bool = False
    """Whether the unit may have applied part of a change. The advice differs once a commit has reverted that."""
    prevents_requested_teardown: bool = False
    """Whether a row with this cause in the plan of `nyl teardown` means that the command keeps the unit."""
    is_in_heading: bool = False
    """Whether the unit's heading in a terminal already states the cause, as in "will run once approved"."""


CAUSES: Mapping[Cause, CauseTraits] = {
    # A check stops the unit before it makes its change.
    Cause.APPROVAL: CauseTraits(workflow_approves=True, from_approval_setting=True, is_in_heading=True),
    Cause.DESTRUCTIVE: CauseTraits(workflow_approves=True, from_approval_setting=True, may_be_destruction=True),
    Cause.DIGEST_REQUIRED: CauseTraits(workflow_approves=True, from_approval_setting=True),
    Cause.INPUTS_DIFFER: CauseTraits(workflow_approves=True),
    Cause.PLAN_DIFFERS: CauseTraits(workflow_approves=True),
    Cause.LOCAL_RUN: CauseTraits(),
    Cause.UNSAFE_RERUN: CauseTraits(workflow_approves=True, stops_unchanged_unit=True),
    Cause.OLDER_SCRIPT: CauseTraits(workflow_approves=True, keeps_newer_version=True),
    Cause.OLDER_SECRET: CauseTraits(workflow_approves=True, keeps_newer_version=True),
    Cause.REPAIRED: CauseTraits(workflow_approves=True),
    Cause.OUTSIDE_PLAN: CauseTraits(workflow_approves=True, is_unreviewed=True, may_be_destruction=True),
    Cause.UNSEEN: CauseTraits(workflow_approves=True, is_unreviewed=True, may_be_destruction=True),
    Cause.NO_DESTROY: CauseTraits(workflow_approves=True),
    Cause.UNCONFIRMED: CauseTraits(),
    Cause.OUTDATED_CLONE: CauseTraits(),
    Cause.POLICY_WAIVER: CauseTraits(workflow_approves=True),
    Cause.NEWER_COMMIT: CauseTraits(is_in_heading=True),
    # The unit itself has a problem, or is held.
    Cause.POLICY_DENIED: CauseTraits(is_failure=True),
    Cause.FAILED: CauseTraits(is_failure=True, may_be_reverted=True),
    Cause.UNCERTAIN: CauseTraits(may_be_reverted=True),
    Cause.HELD: CauseTraits(),
    Cause.DRIFTED: CauseTraits(stops_unchanged_unit=True),
    # The unit is blocked, and cannot start.
    Cause.PRODUCER: CauseTraits(),
    Cause.ATTESTATION: CauseTraits(),
    Cause.PROMOTION: CauseTraits(),
    Cause.ROTATION: CauseTraits(),
    Cause.FORMER_INCARNATION: CauseTraits(),
    Cause.RUN_STOPPED: CauseTraits(),
    Cause.ERROR: CauseTraits(),
    # The unit's teardown cannot start or finish.
    Cause.TEARDOWN_NOT_ALLOWED: CauseTraits(workflow_approves=True),
    Cause.SHARED_RESOURCES: CauseTraits(),
    Cause.NEVER_SUCCEEDED: CauseTraits(prevents_requested_teardown=True),
    Cause.INTERRUPTED: CauseTraits(),
    Cause.IN_USE: CauseTraits(prevents_requested_teardown=True),
    # A removed producer is approved together with its consumer, so that one run tears both down.
    Cause.LEAVING_CONSUMER: CauseTraits(workflow_approves=True),
    Cause.TEARDOWN_WAIT: CauseTraits(),
    Cause.INCOMPLETE_TEARDOWN: CauseTraits(),
}

STOPPED_ENVIRONMENT_CODES = frozenset({Code.ENVIRONMENT_FROZEN, Code.ENVIRONMENT_PAUSED, Code.STAGE_ROLLED_BACK})
"""The codes that say that a person has stopped an environment's deployments, with a freeze or a rollback.

A comment shows them as alerts, and the status page shows their messages in full.
"""


def cause_traits(cause: str | None) -> CauseTraits:
    """Return the traits of a `Cause`, or of its name in a JSON document. None and an unknown name have no traits."""
    if cause is None or cause not in CAUSES:
        return CauseTraits()
    return CAUSES[Cause(cause)]
