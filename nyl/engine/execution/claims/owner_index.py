"""Keep track of the units that own resources, in the environment that a run deploys and in all others.

In a run of `dev`, `dev/db` becomes an owner as soon as it reserves a Terraform state. The claims of `prod/db` come from
nyl's state for `prod`, which is read only when a check first needs it.
"""

from functools import cached_property

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.history.recorded_units import RecordedUnits
from nyl.engine.prepare.states.states import States
from nyl.engine.rules.resources import claims as rules
from nyl.engine.rules.resources.claims import Claimant, ClaimIndex
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import Claims
lazy from nyl.engine.execution.claims import owners as claim_owners


class OwnerIndex:
    """The recorded and started units of all environments, with their claims. The caller must lock it."""

    def __init__(self, states: States, units: RecordedUnits) -> None:
        self._states = states
        self._recorded_units = units
        self.in_this_environment: dict[str, Claimant] = {}
        """This environment's units by name, with the claims that the run has reserved so far."""
        self._by_resource = ClaimIndex()
        """Finds units by resource. Entries are never removed, so look up a match's present claims in the dict above."""
        self._dead_run_units: list[Claimant] = []
        """The units that a dead run of this environment started, and whose results are not imported yet."""

    @cached_property
    def by_other_environment(self) -> dict[str, ClaimIndex | NylError]:
        """The owners in each other environment, or the error that prevents reading its state."""
        return dict(claim_owners.owners_in_other_environments(self._states, self._recorded_units.environment))

    def update(self, unit: Claimant) -> None:
        """Set the claims of one of this environment's units."""
        self.in_this_environment[unit.name] = unit
        self._by_resource.add(unit)

    def update_from_ledger(self, ledger: Ledger) -> None:
        """Forget the units that the run has torn down or released, and add the recorded ones that are still missing."""
        for name in self.in_this_environment.keys() & ledger.dropped:
            del self.in_this_environment[name]
        for name, document in ledger.documents.items():
            is_deployed = document.unit.uid is not None
            if is_deployed and name not in self.in_this_environment:
                self.update(claim_owners.recorded_claimant(self._recorded_units, document, ledger.observed_of(name)))
        not_imported = set(ledger.takeover.pending)  # units with a dead run's results that are yet to be imported
        unfinished = claim_owners.unfinished_claimants(self._recorded_units, ledger.snapshot) if not_imported else ()
        self._dead_run_units = [unit for unit in unfinished if unit.name in not_imported]

    def fetch_competing_environments(self, unit: Claimant, wanted: Claims, declared_units: ClaimIndex) -> None:
        """Reread the environments that may take a `wanted` resource. Call it once the unit's start record is pushed.

        If two runs claim a resource at the same time, at least one of them then sees the other's start record.
        `declared_units` has the claims that all environments declare, in the source commit and at HEAD.
        """
        wants_new_resource = bool(wanted.keys() - rules.established(unit.claims).keys())
        if unit.traits.declares_claims and wants_new_resource and self.by_other_environment:
            # Reread all environments, because another run may declare the claim in a commit that is unknown here.
            # Unlike Terraform, a script has no state lock that would stop the second run.
            self._states.invalidate()
            environment = self._recorded_units.environment
            self.by_other_environment = dict(claim_owners.owners_in_other_environments(self._states, environment))
            return
        candidates = declared_units.candidates(wanted)
        competitors = {other.environment for other in candidates if rules.shared_resource(wanted, other.claims)}
        declared_environments = self._recorded_units.workspace.worktree.declared.keys()
        for name in competitors & self.by_other_environment.keys() & declared_environments:
            self.by_other_environment[name] = claim_owners.fetch_owners(self._states, name)

    def all(self) -> list[Claimant]:
        """Return the owners in all environments whose state is readable."""
        return [*self.in_this_environment.values(), *self._dead_run_units, *self.in_other_environments()]

    def in_other_environments(self) -> list[Claimant]:
        """Return the owners in the other environments whose state is readable."""
        return [unit for index in self._readable_indexes() for unit in index]

    def possible_owners(self, claims: Claims) -> list[Claimant]:
        """Like `all`, but use the indexes to leave out most of the units that have none of `claims`."""
        names = dict.fromkeys(unit.name for unit in self._by_resource.candidates(claims))
        owners = [self.in_this_environment[name] for name in names if name in self.in_this_environment]
        owners += self._dead_run_units
        for index in self._readable_indexes():
            owners += index.candidates(claims)
        return owners

    def _readable_indexes(self) -> list[ClaimIndex]:
        return [index for index in self.by_other_environment.values() if isinstance(index, ClaimIndex)]
