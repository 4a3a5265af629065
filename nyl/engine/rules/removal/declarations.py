"""Decide whether a removed unit is torn down, retained or released, from its deletion policy and its driver.

Suppose that one commit gives `db` the `deletionPolicy` Retain, and the next deletes its file. If the environment
skipped the first commit, nyl's state still has the default policy, Teardown. The policy therefore comes from the unit's
newest declarations in the source history. There can be several, because each merged branch can have its own.

1. `decide_policy` reduces their policies to one, here Retain.
2. `RecordedDrivers.with_policy` writes that policy into the unit's desired document.
3. `RecordedDrivers.leaving_effect` combines it with what the unit's driver can do. Here, `db` becomes a tombstone.

`RecordedDrivers` also tells whether a unit's failed or interrupted work is safe to repeat, which is its
`RecoveryPolicy`.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import cast

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.rules.keys.execution_key import defines_field
from nyl.engine.rules.removal.lifecycle import is_requested_or_started, is_tombstone
from nyl.project.units import DeletionPolicy, is_forward_only
from nyl.state.model.documents import Data, DeletionIntent, DeletionReason, DesiredUnit, LifecycleState, UnitIdentity
from nyl.units.driver import Capability, Driver, RecoveryPolicy, TearsDown
from nyl.units.registry import INSTALL_DRIVER, missing_driver_message

_FIELD = "deletionPolicy"

type PolicyOrUnknown = DeletionPolicy | None
"""A deletion policy, or None if it is unknown because its declaration cannot be rendered."""


def decide_policy(
    newest: Mapping[str, PolicyOrUnknown],
    recorded: Sequence[tuple[str, PolicyOrUnknown]],
    teardown_supersedes: Callable[[str, str], bool],
) -> PolicyOrUnknown:
    """Return a unit's deletion policy. Retain wins over an unknown policy, and that wins over Teardown.

    `newest` has the policies of the newest declarations, by commit. `recorded` has the `(commit, policy)` pairs from
    nyl's state. A Retain or an unknown policy is ignored if someone has since changed it to a Teardown in `newest`.
    `teardown_supersedes(R, T)` returns whether that is so for the policy at commit R and the Teardown at commit T:

        T descends from R                 yes
        R descends from T                 no, because the Retain is newer, as in a rollback to T
        R and T are on separate branches  only if the unit already had Retain where the branches forked
    """
    teardown_commits = [commit for commit, policy in newest.items() if policy is DeletionPolicy.TEARDOWN]
    in_force = set[PolicyOrUnknown]()
    for commit, policy in (*newest.items(), *recorded):
        if policy is DeletionPolicy.TEARDOWN:
            continue
        is_superseded = any(teardown_supersedes(commit, later) for later in teardown_commits)
        if not is_superseded:
            in_force.add(policy)
    if DeletionPolicy.RETAIN in in_force:
        return DeletionPolicy.RETAIN
    is_unknown = None in in_force
    return None if is_unknown else DeletionPolicy.TEARDOWN


class RecordedDrivers(Struct, frozen=True):
    """Looks up the drivers of the units in nyl's state, to find how each unit is removed or recovered."""

    driver_of: Callable[[UnitIdentity], Driver | None]
    """Returns None if the driver is not installed."""
    policies: Mapping[str, DeletionPolicy] = {}
    """Unit's uid -> the policy of a newer declaration, which overrides the recorded one in `nyl teardown --all`."""
    is_preview: bool = False
    """In a preview, every unit counts as safe to repeat (`RecoveryPolicy.CONVERGE`), regardless of its driver."""

    def with_policy(self, document: DesiredUnit, policy: DeletionPolicy) -> DesiredUnit:
        """Return the document with this deletion policy, unless it is too late to change it (`can_change_policy`)."""
        return _replace_policy(document, policy, tears_down=self.tears_down(document))

    def with_newest_policy(self, document: DesiredUnit) -> DesiredUnit:
        """Return the document with the unit's policy from `policies`, or unchanged if that has none for it."""
        uid = document.unit.uid or ""
        return self.with_policy(document, self.policies[uid]) if uid in self.policies else document

    def tears_down(self, document: DesiredUnit) -> bool:
        """Return whether the unit's driver is able to tear it down. A missing driver is assumed to be able."""
        driver = self.driver_of(document.unit)
        return driver is None or Capability.TEARDOWN in driver.capabilities(document.resolved_spec)

    def leaving_effect(self, document: DesiredUnit) -> LeavingEffect:
        """Return whether a leaving unit is torn down, kept as a tombstone, or released."""
        document = self.with_newest_policy(document)
        has_retain = policy_of(document.resolved_spec) is DeletionPolicy.RETAIN
        deletion = document.deletion
        if deletion is None:
            destroys_resources = not has_retain and self.tears_down(document)
        else:
            destroys_resources = deletion.intent is DeletionIntent.TEARDOWN
        if destroys_resources:
            return LeavingEffect.TEARDOWN
        # In `nyl teardown --all` (DECOMMISSION), no tombstone is recorded, even for a unit with Retain.
        if deletion is not None and deletion.reason is DeletionReason.DECOMMISSION:
            return LeavingEffect.RELEASE
        if has_retain:
            return LeavingEffect.RETAIN
        # If the unit has `forwardOnly`, it is retained, because nyl needs its receipt to refuse running it at an older
        # commit. This does not apply if the driver defines a field of the same name for its own purpose.
        if is_forward_only(document.spec) and not defines_field(self.driver_of(document.unit), "forwardOnly"):
            return LeavingEffect.RETAIN
        return LeavingEffect.RELEASE

    def reports_digest(self, document: DesiredUnit) -> bool:
        """Return whether the unit's driver is installed and reports change digests."""
        driver = self.driver_of(document.unit)
        return driver is not None and Capability.DIGEST in driver.capabilities(document.resolved_spec)

    def teardown_recovery(self, document: DesiredUnit) -> RecoveryPolicy:
        """Return the recovery policy for a failed or uncertain teardown. Raises NYL-KIND-UNKNOWN."""
        driver = self._driver(document)
        if Capability.TEARDOWN not in driver.capabilities(document.resolved_spec):
            return RecoveryPolicy.MANUAL
        if self.is_preview:
            return RecoveryPolicy.CONVERGE
        return cast(TearsDown, driver).teardown_recovery(document.resolved_spec)

    def recovery(self, document: DesiredUnit) -> RecoveryPolicy:
        """Return the recovery policy for an uncertain execution. Raises NYL-KIND-UNKNOWN."""
        if self.is_preview:
            return RecoveryPolicy.CONVERGE
        return self._driver(document).recovery(document.resolved_spec)

    def _driver(self, document: DesiredUnit) -> Driver:
        driver = self.driver_of(document.unit)
        unit = document.unit
        if driver is None:
            raise NylError(
                Code.KIND_UNKNOWN,
                f"Cannot tear down unit {unit.name}: {missing_driver_message(unit.kind, unit.api_version)}.",
                Sentence(
                    f"{INSTALL_DRIVER}; or, to keep its resources, remove its declaration, reconcile, and run ",
                    command("state forget", unit.environment, unit=unit.name),
                ),
                environment=unit.environment,
                unit=unit.name,
            )
        return driver


def _replace_policy(document: DesiredUnit, policy: DeletionPolicy, *, tears_down: bool) -> DesiredUnit:
    """Return the document with this deletion policy, which also applies to its pending deletion."""
    if policy is policy_of(document.resolved_spec) or not can_change_policy(document):
        return document
    deletion = document.deletion
    if deletion is not None:
        destroys = tears_down and policy is DeletionPolicy.TEARDOWN
        deletion = replace(deletion, intent=DeletionIntent.TEARDOWN if destroys else DeletionIntent.RETAIN)
    spec = {**document.spec, _FIELD: policy.value}
    resolved = {**document.resolved_spec, _FIELD: policy.value}
    return replace(document, spec=spec, resolved_spec=resolved, deletion=deletion)


def policy_of(spec: Data) -> DeletionPolicy:
    """Return a spec's deletion policy. Teardown is the default, and releases a unit that cannot be torn down."""
    return DeletionPolicy.RETAIN if spec.get(_FIELD) == DeletionPolicy.RETAIN else DeletionPolicy.TEARDOWN


def spared_since(document: DesiredUnit) -> str | None:
    """If a unit is a tombstone only because a hotfix lacks it, return the last deployed commit that declared it.

    Suppose that a hotfix branches off before `db` was added. The hotfix lacks `db`, but no commit has removed `db`, so
    nyl *spares* it: `db` is kept as a tombstone, whose deletion policy a later commit can still change.
    """
    # Ignore the stored field unless the unit is a tombstone without Retain, because nyl 0.3.0 never clears the field.
    if not is_tombstone(document) or policy_of(document.resolved_spec) is DeletionPolicy.RETAIN:
        return None
    return document.spared_since


def can_change_policy(document: DesiredUnit) -> bool:
    """Return whether a new declaration can still change a recorded unit's deletion policy.

    It is too late if the unit is not deployed, if its teardown was requested or has started, or if it is a tombstone.
    The exception is a tombstone that a hotfix has only spared.
    """
    state_without_hold = document.hold.before if document.hold else document.lifecycle
    is_permanent_tombstone = state_without_hold is LifecycleState.RETAINED and spared_since(document) is None
    has_incarnation = document.unit.uid is not None  # A unit has no uid if it has never run, or was torn down.
    return has_incarnation and not is_permanent_tombstone and not is_requested_or_started(document)
