"""Keep track of the units that own resources, in the environment that a run deploys and in all others.

In a run of `dev`, `dev/db` becomes an owner as soon as it reserves a Terraform state. The claims of `prod/db` come from
nyl's state for `prod`, which is read only when a check first needs it.
"""

from functools import cached_property

from nyl.core.diagnostics import NylError
from nyl.engine.execution.claim_owners import (
    fetch_owners,
    owners_in_other_environments,
    recorded_claimant,
    unfinished_claimants,
)
from nyl.engine.prepare.recorded_units import RecordedUnits
from nyl.engine.prepare.states import States
from nyl.engine.rules import claims as rules
from nyl.engine.rules.claims import Claimant, ClaimIndex
from nyl.engine.rules.ledger import Ledger
from nyl.state.model.documents import Claims


class OwnerIndex:
    """The recorded and started units of all environments, with their claims. The caller must lock it."""

    def __init__(self, states: States, units: RecordedUnits) -> None:
        self._states = states
        self._recorded_units = units
        self.here: dict[str, Claimant] = {}
        """This environment's units by name, with the claims that the run has reserved so far."""
        self._index_here = ClaimIndex()
        """Finds units by resource. Entries are never removed, so look up a match's present claims in `here`."""
        self._dead_run_units: list[Claimant] = []
        """The units that a dead run of this environment started, and whose results are not imported yet."""

    @cached_property
    def elsewhere(self) -> dict[str, ClaimIndex | NylError]:
        """The owners in each other environment, or the error that prevents reading its state."""
        return dict(owners_in_other_environments(self._states, self._recorded_units.environment))

    def update(self, unit: Claimant) -> None:
        """Set the claims of one of this environment's units."""
        self.here[unit.name] = unit
        self._index_here.add(unit)

    def sync_with(self, ledger: Ledger) -> None:
        """Forget the units that the run has torn down or released, and add the recorded ones that are still missing."""
        for name in self.here.keys() & ledger.dropped:
            del self.here[name]
        for name, document in ledger.recorded.items():
            if name not in self.here and document.unit.uid is not None:  # without a uid, it is not deployed
                self.update(recorded_claimant(self._recorded_units, document, ledger.observed_of(name)))
        not_imported = set(ledger.takeover.pending)
        unfinished = unfinished_claimants(self._recorded_units, ledger.snapshot) if not_imported else ()
        self._dead_run_units = [unit for unit in unfinished if unit.name in not_imported]

    def reread_competitors(self, unit: Claimant, wanted: Claims, declared: ClaimIndex) -> None:
        """Reread the environments that may take a `wanted` resource. Call it once the unit's start record is pushed.

        If two runs claim a resource at the same time, at least one of them then sees the other's start record.
        """
        wants_new_resource = bool(wanted.keys() - rules.established(unit.claims).keys())
        if unit.is_script and wants_new_resource and self.elsewhere:
            # Reread all environments, because another run may declare the claim in a commit that is unknown here.
            # Unlike Terraform, a script has no state lock that would stop the second run.
            self._states.invalidate()
            self.elsewhere = dict(owners_in_other_environments(self._states, self._recorded_units.environment))
            return
        candidates = declared.candidates(wanted)
        competitors = {other.environment for other in candidates if rules.shared_resource(wanted, other.claims)}
        declared_environments = self._recorded_units.workspace.worktree.declared.keys()
        for name in competitors & self.elsewhere.keys() & declared_environments:
            self.elsewhere[name] = fetch_owners(self._states, name)

    def all(self) -> list[Claimant]:
        """Return the owners in all environments whose state is readable."""
        return [*self.here.values(), *self._dead_run_units, *self.all_elsewhere()]

    def all_elsewhere(self) -> list[Claimant]:
        """Return the owners in the other environments whose state is readable."""
        return [unit for index in self._readable_indexes() for unit in index]

    def candidates(self, claims: Claims) -> list[Claimant]:
        """Like `all`, but use the indexes to leave out most of the units that have none of `claims`."""
        names = dict.fromkeys(unit.name for unit in self._index_here.candidates(claims))
        owners = [self.here[name] for name in names if name in self.here]
        owners += self._dead_run_units
        for index in self._readable_indexes():
            owners += index.candidates(claims)
        return owners

    def _readable_indexes(self) -> list[ClaimIndex]:
        return [index for index in self.elsewhere.values() if isinstance(index, ClaimIndex)]
