"""Describe what a unit may apply, according to the run's options and approvals.

Suppose that a person reviews a plan that resizes `db`, and runs `nyl reconcile --plan plan.json --approve db=DIGEST`.
The `Permission` of `db` then has the reviewed plan as its `ceiling`, and the approval among its `consents`. The run
plans `db` again, and `stops.py` checks that fresh plan, `planned`, against the permission.

An approval *by digest* has one of two digests. The change digest covers the whole plan. The outline digest covers only
the execution key, addresses, actions and attribute names.
"""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from nyl.core.canonical import keyed_digest
from nyl.core.structs import replace
from nyl.engine.model.stops import Cause
from nyl.engine.model.traits import Losses
from nyl.engine.rules.plans.ceilings import Ceiling
from nyl.engine.rules.plans.volumes import VolumeGuard
from nyl.units.outcomes import Planned, ResourceChange
lazy from nyl.engine.model.policies import PolicyResult


class Consent(Struct, frozen=True):
    """A unit's approval, from --approve."""

    key: str
    """The unit's execution key at the start of the run, or "" if it is not known."""
    digest: str | None = None
    """The digest of the approved plan, if one was given."""
    uid: str | None = None
    """For a teardown, the ID of the incarnation to tear down."""
    by_person: bool = True
    """False if CI copied the digest from a plan. The approval then cannot override a failed policy."""
    covers_any_key: bool = False
    """Whether the approval is valid for any key. With --plan, a unit can be approved before its key is known."""


class SeenPlan(Struct, frozen=True):
    """A unit's plan from a file passed to --shown. A person has already seen it, for example in a pull request."""

    digest: str | None = None
    resources: tuple[ResourceChange, ...] = ()
    teardown: bool = False


SeenPlans = Mapping[str, Mapping[str, Sequence[SeenPlan]]]
"""The plans that a person has seen, by environment and unit."""


class LossGuard(Struct, frozen=True):
    """Makes a plan that can lose data wait for an approval by digest."""

    cause: Cause
    """The cause of the stop: NO_DESTROY for --no-destroy and rollbacks, and otherwise UNCONFIRMED."""
    volumes: VolumeGuard
    """The Kubernetes volumes whose removal counts as a loss."""
    is_from_option: bool = False
    """Whether the stop may name --no-destroy. The user has not typed it for `nyl rollback` or a confirmation."""
    defers_to_approval: bool = False
    """Whether a unit with `spec.approval` is exempt, so that a job's `--approve db` satisfies `when: destructive`."""
    allows_moves: bool = False
    """Whether an approved plan may move a volume to another Application. A rollback cannot do that in two steps."""

    @property
    def is_no_destroy(self) -> bool:
        """Whether the run has --no-destroy, which `nyl rollback` implies."""
        return self.cause is Cause.NO_DESTROY


class Permission(Struct, frozen=True):
    """What a unit may apply. The default permits any plan, and each option or setting adds an independent limit."""

    ceiling: Ceiling = Ceiling()
    """From --plan: the reviewed plan, which the fresh one must not exceed."""
    consents: tuple[Consent | SeenPlan, ...] = ()
    """The unit's approval and its plans from --shown. The properties `approval` and `shown` return them separately."""
    destruction_needs_approval: bool = False
    """From the unit's `when: destructive`: a plan that may destroy a resource waits for an approval."""
    destruction_needs_showing: bool = False
    """From --shown: a plan waits if it has a teardown, destruction or one-time operation that no shown plan has."""
    losses_need_showing: bool = False
    """From the GitHub Action: each change that can lose data needs a shown plan, or a digest from a person."""
    is_teardown: bool = False
    """Whether the work is a teardown. It matters only for `destruction_needs_showing`."""
    loss_guard: LossGuard | None = None
    """From --no-destroy, `nyl rollback` or `confirm` in nyl.toml: a loss of data needs an approval by digest."""
    losses: Losses = Losses.RESOURCES
    """Which of the unit's changes can lose data. It matters only for `losses_need_showing` and `loss_guard`."""
    known_states: frozenset[str] | None = None
    """From --local: the versions of Terraform's state that this clone has recorded.

    With any other version, a colleague may have added resources, so losing one needs an approval by digest.
    """
    unknown_state_stops_all: bool = False
    """From --local without --source: if the state is not among `known_states`, any resource change needs a digest."""

    @property
    def approval(self) -> Consent | None:
        """The approval from --approve."""
        return next((consent for consent in self.consents if isinstance(consent, Consent)), None)

    @property
    def approved_digest(self) -> str | None:
        """The digest passed to --approve."""
        return self.approval.digest if self.approval else None

    @property
    def shown(self) -> list[SeenPlan]:
        """The plans from --shown."""
        return [consent for consent in self.consents if isinstance(consent, SeenPlan)]

    @property
    def needs_plan(self) -> bool:
        """Whether nyl must check the unit's plan. If the only limit is an approved digest, the driver checks that."""
        guards = (
            self.destruction_needs_approval,
            self.destruction_needs_showing,
            self.losses_need_showing,
            self.loss_guard is not None,
        )
        return self.ceiling != Ceiling() or any(guards) or self.known_states is not None

    @property
    def stops_only_losses(self) -> bool:
        """Whether the permission allows every plan that deletes and replaces nothing."""
        return self.approved_digest is None and not replace(self, loss_guard=None).needs_plan

    @property
    def allows_moves(self) -> bool:
        """Whether an approval of the `guarded_volumes` also lets a publication move them to another Application."""
        return self.loss_guard is not None and self.loss_guard.allows_moves

    @property
    def lists_removals(self) -> bool:
        """Whether to report the Kubernetes objects that the unit removes, as --no-destroy does."""
        # Rollbacks use --no-destroy, and most of them remove some Kubernetes object. Removals are therefore only
        # reported, except for the guarded volumes.
        return self.loss_guard is not None and self.loss_guard.is_no_destroy and self.losses is Losses.VOLUMES

    @property
    def is_unseen_teardown(self) -> bool:
        """Whether this is a teardown that --shown will stop, whatever its plan turns out to be."""
        # If a shown plan has a digest, the teardown's plan may turn out to have the same digest.
        may_have_been_shown = any(seen.teardown or seen.digest for seen in self.shown)
        return self.is_teardown and self.destruction_needs_showing and not may_have_been_shown

    def guarded_volumes(self, planned: Planned) -> list[ResourceChange]:
        """Return the removals of Kubernetes volumes that need an approval by digest."""
        if self.loss_guard is None:
            return []
        return self.loss_guard.volumes.stopped(planned.resources or ())

    def waives_policies(self, planned: Planned, policies: Sequence[PolicyResult] = ()) -> bool:
        """Return whether a person has approved this plan by digest, which overrides its failed policies."""
        return self.with_change_digest(planned, policies).is_approved_by_person(planned)

    def is_approved_by_person(self, planned: Planned) -> bool:
        """Return whether the approval has this plan's change digest, and CI has not copied that from a plan."""
        approval = self.approval
        return approval is not None and approval.by_person and approval.digest == planned.digest

    def with_change_digest(self, planned: Planned, policies: Sequence[PolicyResult]) -> Permission:
        """Replace this plan's outline digest with its change digest, so that checks compare only that one."""
        outline = outline_digest(planned, policies)
        consents = (replace(each, digest=planned.digest) if each.digest == outline else each for each in self.consents)
        return replace(self, consents=tuple(consents))

    def is_by_outline(self, permitted: Planned) -> bool:
        """Return whether a permitted plan was approved only by its outline, for the audit record."""
        return self.approved_digest not in (None, permitted.digest)


def outline_digest(planned: Planned, policies: Sequence[PolicyResult] = ()) -> str:
    """Return the digest that approves a plan with any values, or "" if its driver reports no outline."""
    if not planned.outline:
        return ""
    # Include the failed policies, so that the approval does not also cover values that fail another policy.
    waived = sorted({each.name for each in policies if each.needs_waiver})
    return keyed_digest(planned.outline, " ".join(waived))


def with_approval(approval: Consent | None, limit: Permission | None) -> Permission:
    """Add a unit's approval to the permission `limit`, or to the default permission if `limit` is None."""
    permission = limit or Permission()
    return replace(permission, consents=(*permission.consents, approval)) if approval else permission
