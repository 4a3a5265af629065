"""Parse --approve, and decide whether an approval authorizes an execution or teardown.

Suppose that `db` has `approval: manual`, and a person passes `--approve prod/db=DIGEST`:

1. `approvals_by_environment` parses the options into `Approvals`.
2. When the run starts, it stores each approval in a `Consent`, with the unit's execution key at that time.
3. Before `db` starts, `missing_approval` checks that the `Consent` still applies. If not, it returns a `Stop`, which
   is the reason that a unit does not proceed.

The digest is compared later, when the unit's plan exists; see `stops.py` and docs/guide/approvals.md.
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct

from nyl.core.canonical import is_digest
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Clauses, phrased
from nyl.engine.model.selectors import unit_option
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.rules.plans.permissions import Consent
from nyl.engine.rules.plans.stops import plan_differs
from nyl.project.units import ApprovalBinding, ApprovalPolicy

COPIED_DIGESTS = "NYL_COPIED_DIGESTS"
"""The variable that lists the units, as `ENV/UNIT`, whose approved digest CI copied from a plan."""
MANUAL_APPROVAL = Stop(Cause.APPROVAL, "it needs an approval (approval: manual)", NeededOptions(approval=True))


class ApprovalSubject(Struct, frozen=True):
    """An execution or teardown that may require approval."""

    key: str
    """The unit's execution key."""
    uid: str | None = None
    """The ID of the incarnation to tear down, or None for an execution."""
    policy: ApprovalPolicy | None = None
    """The unit's `spec.approval`."""
    unapproved_digest: str | None = None
    """Set once this run has planned a change other than the approved one. It is the new change's digest."""
    repaired: bool = False
    """Whether `nyl exec` changed the unit, so that the approval must include a digest."""


class Approvals(Struct, frozen=True):
    """One environment's approvals. `everything` is --approve-all."""

    digests: Mapping[str, str | None] = {}
    """Unit -> the reviewed change's digest, if one was given."""
    everything: bool = False
    copied: frozenset[str] = frozenset()
    """The units whose digest CI copied from a plan. No person entered it, so it cannot override a failed policy."""

    @property
    def any(self) -> bool:
        """Whether any approval was given."""
        return self.everything or bool(self.digests)

    @property
    def named_by_person(self) -> frozenset[str]:
        """The units that a person has approved with `--approve UNIT`, without a digest."""
        return frozenset(unit for unit, digest in self.digests.items() if digest is None) - self.copied

    def without_digest(self, declared: Iterable[str]) -> frozenset[str]:
        """Return the units that are approved without a digest: by name, or all `declared` ones with --approve-all."""
        approved = declared if self.everything else self.digests
        return frozenset(unit for unit in approved if self.digests.get(unit) is None)


def approvals_by_environment(
    arguments: Sequence[str], environments: Sequence[str], *, everything: bool = False, copied: str = ""
) -> dict[str, Approvals]:
    """Group approvals by environment. `copied` is the value of NYL_COPIED_DIGESTS.

    Raises NYL-APPROVAL-INVALID for malformed or conflicting digests, and NYL-USAGE for an ambiguous or unselected
    environment.
    """
    digests_by_environment: dict[str, dict[str, str | None]] = {name: {} for name in environments}
    for argument in arguments:
        name, equals_sign, digest = argument.partition("=")
        environment, unit = unit_option(name, environments)
        digests = digests_by_environment[environment]
        if not equals_sign:
            digests.setdefault(unit, None)  # keep the digest of an earlier `--approve db=DIGEST`
            continue
        if not is_digest(digest):
            raise _malformed(argument, name, digest)
        if digests.get(unit) not in (None, digest):
            raise _two_digests(environment, unit)
        digests[unit] = digest

    copied_addresses = copied.split()
    approvals = {}
    for environment, digests in digests_by_environment.items():
        copied_units = frozenset(unit for unit in digests if f"{environment}/{unit}" in copied_addresses)
        approvals[environment] = Approvals(digests, everything, copied_units)
    return approvals


def _malformed(text: str, name: str, digest: str) -> NylError:
    return NylError(
        Code.APPROVAL_INVALID,
        f"The approval {text} has an invalid digest: expected `sha256:` and 64 hexadecimal digits, got "
        f"{digest or 'nothing'}.",
        f"copy the full digest that `nyl plan` shows for {name}, or omit `=<digest>`",
    )


def _two_digests(environment: str, unit: str) -> NylError:
    return NylError(
        Code.APPROVAL_INVALID,
        f"Unit {unit} is approved for two different changes.",
        "pass only the digest of the reviewed change",
        environment=environment,
        unit=unit,
    )


def missing_approval(subject: ApprovalSubject, approval: Consent | None, need: Stop | None) -> Stop | None:
    """Return why the subject awaits approval, or None if it may proceed.

    `need` is the reason that the subject requires an approval, such as `MANUAL_APPROVAL`, or None if it requires none.
    """
    if subject.unapproved_digest is not None:
        return plan_differs(subject.unapproved_digest)
    if approval is None:
        return need
    # An approval with a digest limits the unit to that change, even if the unit requires no approval.
    if need is None and approval.digest is None:
        return None
    if not _covers_inputs(approval, subject):
        return _inputs_differ_stop(need)
    if approval.digest is not None:
        return None
    # The approval covers the inputs, but has no digest. That is enough, unless `nyl exec` or the policy requires one.
    if subject.repaired:
        return need  # After `nyl exec`, the caller's `need` is the stop that asks for a digest.
    if subject.policy is not None and subject.policy.require_digest:
        text = "its approval must include the digest of a reviewed change (requireDigest: true)"
        return approval_stop(Cause.DIGEST_REQUIRED, text)
    return None


def approval_covers(subject: ApprovalSubject, approval: Consent | None) -> bool:
    """Return whether an approval is valid for the subject, whether or not the subject requires one."""
    return missing_approval(subject, approval, need=MANUAL_APPROVAL) is None


def _covers_inputs(approval: Consent, subject: ApprovalSubject) -> bool:
    # With --plan, a unit that waits for a producer can be approved before its execution key is known. The plan file
    # then limits its inputs.
    if approval.covers_any_key:
        return True
    return (approval.key, approval.uid) == (subject.key, subject.uid)


def _inputs_differ_stop(need: Stop | None) -> Stop:
    requirement = need.text if need else "the approval is limited to one change"
    changed = phrased(
        text="its execution key changed during the run, so the approval no longer applies",
        for_people="its inputs changed during the run, so the approval no longer applies",
    )
    return approval_stop(Cause.INPUTS_DIFFER, Clauses(requirement, changed))


def is_stricter(policy: ApprovalPolicy | None, other: ApprovalPolicy | None) -> bool:
    """Return whether `policy` stops an execution that `other` allows, as by adding `requireDigest: true`.

    `bind: plan` makes an approval valid for one change digest, not for an execution key. That is checked once the plan
    exists. `requireDigest` also makes the person enter the digest.
    """
    if policy is None:
        return False
    if other is None:
        return True
    covers_more_changes = other.destructive_only and not policy.destructive_only
    adds_plan = policy.bind is ApprovalBinding.PLAN and other.bind is not ApprovalBinding.PLAN
    adds_digest = policy.require_digest and not other.require_digest
    return covers_more_changes or adds_plan or adds_digest


def approval_stop(cause: Cause, text: str) -> Stop:
    """Return a stop that the user can end with --approve."""
    return Stop(cause, text, NeededOptions(approval=True))


def approve_option(unit: str, policy: ApprovalPolicy | None = None, digest: str | None = None) -> str:
    """Format the --approve option, with a digest placeholder if the unit has `approval.bind: plan`."""
    if digest is None and policy is not None and policy.bind is ApprovalBinding.PLAN:
        digest = "<digest>"
    return f"--approve {unit}" + (f"={digest}" if digest else "")
