"""Apply the guards of a run to a resolved environment. `nyl reconcile` and `nyl plan` both use the result.

Suppose that `production` is frozen, and a commit changes `db`:

    assessment = assess(invocation, source, resolved, limits, slots, author="alice", is_plan=False)
    assessment.check(request)    # a run raises NYL-ENVIRONMENT-FROZEN
    assessment.plan_warnings()   # a plan warns about the freeze
    assessment.apply_reviews()   # both limit what `db` may change

A *guard* stops or limits a run that would do harm. `assess` only reads, and changes no unit's status. To add a guard,
see "Add a guard" in CONTRIBUTING.md.

Two guards raise in a plan too, because an outdated commit has no useful plan: `check_source`, which comes before the
units are resolved, and `check_tip`.
"""

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.engine.execution.claims.warnings import claim_warnings
from nyl.engine.model.requests import ReconcileRequest
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.units.slot_pool import SlotPool
from nyl.engine.removal.teardowns.checks import ReviewDeletion
from nyl.engine.rules.plans.limits import RunLimits
from nyl.engine.rules.rollbacks.hotfixes import unplanned_removal
from nyl.engine.rules.rollbacks.stage_messages import unfinished_stage_objection
from nyl.engine.run.newer_tip import check_tip
from nyl.engine.run.pauses import PauseChange, pause_change, replaced_commit
from nyl.engine.run.resolving import ResolvedEnvironment
from nyl.engine.run.reviews import Reviews, apply_reviews, reviews_of
from nyl.engine.source_commit.source_checks import SourceFindings


class Assessment(Struct, frozen=True, kw_only=True):
    """What the guards have found about a run that has not started yet."""

    source: SourceFindings
    resolved: ResolvedEnvironment
    pausing: PauseChange
    """The freeze, the rollbacks and the hotfixes that the run meets. One error names all of them."""
    objections: tuple[Diagnostic, ...]
    """The other reasons that the run must not start. A run fails with the first, and a plan warns about each."""
    reviews: Reviews
    """The limits on each unit, if the run starts."""
    warnings: tuple[Diagnostic, ...]
    """The warnings of both a run and a plan, other than those of `source`."""

    def check(self, request: ReconcileRequest) -> None:
        """Raise NylError if the run must not start."""
        # The environment's own stops come first, because they would remain once an earlier stage has finished.
        self._check_pausing(request)
        if self.objections:
            first = self.objections[0]
            raise NylError(first.code, first.message, first.fix, environment=first.environment, unit=first.unit)

    def plan_warnings(self) -> tuple[Diagnostic, ...]:
        """Return the warnings of a plan, which include what would stop the run."""
        # The alert about a lost hotfix replaces the warning that the source may have reworked it.
        source_warnings = self.source.other_warnings if self.pausing.hotfixes.lost else self.source.warnings
        return (
            *source_warnings,
            *self.resolved.removals.warnings,
            *self.warnings,
            *self.pausing.plan_alerts(self.resolved.prepared, self.reviews.limits.only),
            *(replace(objection, severity=Severity.WARNING) for objection in self.objections),
        )

    def apply_reviews(self) -> ReviewDeletion | None:
        """Limit the executions of the resolver, which lets no unit start before this call.

        Return the review of deletions, or None if the run has no limits.
        """
        return apply_reviews(self.reviews, self.resolved.resolver)

    def _check_pausing(self, request: ReconcileRequest) -> None:
        prepared = self.resolved.prepared
        resolver = self.resolved.resolver
        rotations = self.resolved.rotations
        try:
            self.pausing.check(prepared, request)
        except NylError as error:
            # A leaked password must be replaceable without deploying the changes that are stopped.
            if rotations is not None and self.pausing.stops_release(prepared):
                error.warnings = rotations.warnings(resolver.resolutions, resolver.ledger, is_stopped=True)
            raise


def assess(
    invocation: Invocation,
    source: SourceFindings,
    resolved: ResolvedEnvironment,
    limits: RunLimits,
    slots: SlotPool | None,
    *,
    author: str,
    is_plan: bool,
) -> Assessment:
    """Apply every guard. Raises NYL-SOURCE-SUPERSEDED if a newer commit of the branch undoes the run's work.

    `source` is the result of `check_source`. `slots` are the checkouts in which fingerprint commands run, and `author`
    is the person whom a new pause records.
    """
    states = invocation.states
    prepared = resolved.prepared
    own = resolved.own_inputs
    resolver = resolved.resolver
    removals = resolved.removals

    claims = claim_warnings(states, prepared, resolver, limits.only, planning=is_plan)
    tip = check_tip(invocation, own, resolver, removals, slots, limits)
    tip_warnings = tip.warnings if tip else ()
    pausing = pause_change(states, own, resolver, removals, limits, tip, author)
    replaced = replaced_commit(resolver.ledger.snapshot, limits.only)
    removed_hotfix = replaced if source.ended_override else None

    objections = (
        unfinished_stage_objection(prepared.name, limits, pausing.changing),
        unplanned_removal(prepared.environment, limits.plan, removed_hotfix, deployed=pausing.before.commit),
    )
    return Assessment(
        source=source,
        resolved=resolved,
        pausing=pausing,
        objections=tuple(each for each in objections if each is not None),
        reviews=reviews_of(invocation.workspace, own, resolver, removals.drivers, limits, tip),
        warnings=(*claims, *tip_warnings, *pausing.warnings(prepared)),
    )
