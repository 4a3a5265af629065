"""The limits that a command's options put on one environment's run, or on the plan of one.

For example, `nyl reconcile --unit db --no-destroy` may execute only `db`, and must not lose its data without an
approval. `run/reviews.py` applies the limits to each unit.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from nyl.engine.model.requests import ReconcileRequest
from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.permissions import LossGuard, SeenPlan
from nyl.engine.rules.plans.reviewed_plan import ReviewedPlan
from nyl.engine.rules.plans.volumes import VolumeGuard, volume_guard


class RunLimits(Struct, frozen=True, kw_only=True):
    """What a run may do without a further approval. The defaults are those of a reconcile without options."""

    only: frozenset[str] | None = None
    """From --unit: the selected units, or None for all. A run with --unit deletes nothing."""
    is_leaving_only: bool = False
    """From --leaving, or in a second pass for waiting teardowns: the run handles only the leaving units."""

    plan: ReviewedPlan | None = None
    """From --plan: only the work in this plan may be done."""
    plan_file: Path | None = None
    shown: Mapping[str, Sequence[SeenPlan]] | None = None
    """From --shown: the destructive changes that a person has seen, by unit. Empty allows none, and None allows all."""
    shown_files: tuple[Path, ...] = ()
    seen_losses: Mapping[str, Sequence[SeenPlan]] | None = None
    """From the GitHub Action: replaces `shown` for executions, and limits only their changes that can lose data."""
    loss_guard: LossGuard | None = None
    """From --no-destroy, `nyl rollback` or `confirm` in nyl.toml: a loss of data needs an approval by digest."""

    unfinished_stage: str | None = None
    """An earlier stage that the same command has not finished. The run may then change no unit."""

    is_local: bool = False
    """Whether the command has --local."""
    uses_state_copy: bool = False
    """Whether nyl's state is a copy that may be outdated. It is with --local, unless the repository has no remote."""
    has_source: bool = False
    """Whether the run has --source. Undoing newer deployments may then be its purpose, as in a rollback."""

    @property
    def executable_units(self) -> frozenset[str] | None:
        """The units that the run may execute, or None for all."""
        if self.is_leaving_only:
            return frozenset()
        return self.only

    @property
    def may_undo_deployments(self) -> bool:
        """Whether the run could unintentionally undo a deployment that its copy of the state lacks."""
        return self.uses_state_copy and not self.has_source

    @property
    def needs_reviews(self) -> bool:
        """Whether a limit can stop a selected unit, or restrict its plan."""
        guards = (self.plan, self.shown, self.seen_losses, self.loss_guard)
        return self.uses_state_copy or any(guard is not None for guard in guards)


def loss_guard(request: ReconcileRequest, *, has_source: bool, has_promoted_rollback: bool) -> LossGuard | None:
    """Return how a reconcile guards data, or None if it does not. `has_source` is true for a run with --source."""
    if request.confirmation is not None:
        # A person at a terminal is asked about the losses at which a rollback stops.
        return LossGuard(Cause.UNCONFIRMED, VolumeGuard.ALL)
    if not request.no_destroy:
        return LossGuard(Cause.UNCONFIRMED, VolumeGuard.ALL, defers_to_approval=True) if request.lacks_consent else None
    volumes = volume_guard(request, has_source=has_source, has_promoted_rollback=has_promoted_rollback)
    guards_rollback = volumes is not VolumeGuard.NONE
    # Otherwise, adding --no-destroy to a job would let it delete a volume at which it stops without that option.
    if not guards_rollback and request.lacks_consent:
        volumes = VolumeGuard.UNPROTECTED
    return LossGuard(
        Cause.NO_DESTROY, volumes, is_from_option=not request.is_rollback_command, allows_moves=guards_rollback
    )
