"""Refuse the teardown of a unit that may only have been renamed.

Suppose that a commit removes `db` and adds `database`, without `movedFrom`. If both use the same Terraform state, even
at a new location, tearing down `db` would destroy the resources of `database`, its *successor*. Any new unit is a
*possible successor* until it has a receipt, or a claim on a resource that has existed (an *established* claim).
"""

from collections.abc import Callable, Iterator, Mapping

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.claims.declarations import DeclaredClaims
from nyl.engine.execution.claims.owner_index import OwnerIndex
from nyl.engine.rules.resources import claims as rules
from nyl.engine.rules.resources.claims import Claimant, ClaimIndex
from nyl.state.model.documents import Claims
lazy from nyl.engine.rules.resources import claim_conflicts
lazy from nyl.engine.rules.resources.successors import successor_error, unknown_claims_error, unproven_units

FindClaims = Callable[[Claimant], Claims | str]
"""Asks a declared unit's driver for its claims. Returns them, or the reason that they cannot be read."""


class SuccessorCheck:
    """Asks the drivers of new units which resources they would use, and checks teardowns against their answers.

    `leaving` is `db`, which last ran at `last_commit`. A unit's `claims` are None if nyl cannot name its resources.
    """

    def __init__(self, owners: OwnerIndex, declared: DeclaredClaims) -> None:
        self._owners = owners
        self._declared = declared
        # The keys of both are a new unit's `declaration`: its environment, name and kind.
        self._claims_or_reason: dict[tuple[str, str, str], Claims | str] = {}
        self._ruled_out: set[tuple[str, str, str]] = set()

    def read_claims(
        self, leaving: Claimant, last_commit: str, namespace: object, source_commit: str, ask_driver: FindClaims
    ) -> None:
        """Remember the possible successors' claims, if their drivers name resources as `db`'s does (`namespace`)."""
        if leaving.claims is not None and not rules.established(leaving.claims):
            return  # None of its resources has existed, so a successor has nothing to take over.
        for new in self._possible_successors(leaving, last_commit, source_commit):
            is_comparable = new.claims is not None and new.namespace == namespace
            if is_comparable and new.declaration not in self._claims_or_reason:
                self._claims_or_reason[new.declaration] = ask_driver(new)

    def rule_out_empty_units(self, leaving: Claimant, last_commit: str, commit: str, ask_driver: FindClaims) -> None:
        """For a plan, rule out the possible successors in the source `commit` that have no resources yet.

        A reconcile runs `database` first, which shows whether it is `db` renamed. A plan runs nothing, so it would
        otherwise always refuse the teardown of `db`.
        """
        for new in self._possible_successors(leaving, last_commit, commit):
            can_ask = new.environment == leaving.environment and new.claims is not None
            if not can_ask or new.declaration in self._ruled_out:
                continue
            found = ask_driver(new)
            if isinstance(found, Mapping) and found and not rules.established(found):
                self._ruled_out.add(new.declaration)

    def teardown_error(self, leaving: Claimant, last_commit: str, declared: ClaimIndex) -> NylError | None:
        """Return the error if one of the `declared` units may be the successor of `leaving`."""
        old_units = self._declared.units_at(last_commit)
        owners = self._owners.all()
        # Refuse if a possible successor has the name or module of `db`, or if its claims are in doubt: they are known
        # only at run time, or stopped its last attempt. That is only a suspicion, so a plan may have ruled it out.
        not_ruled_out = [other for other in declared if other.declaration not in self._ruled_out]
        if error := successor_error(leaving, old_units, not_ruled_out, owners):
            return error
        # Refuse if `read_claims` failed for any possible successor.
        for new in unproven_units(leaving, old_units, declared, owners):
            if new.environment != leaving.environment:
                continue  # This job is not expected to have another environment's credentials.
            claims_or_reason = self._claims_or_reason.get(new.declaration)
            if isinstance(claims_or_reason, str):
                return unknown_claims_error(leaving, new, claims_or_reason)
        # Refuse if `read_claims` found that a new unit uses one of the resources of `db`.
        resources = rules.established(leaving.claims)
        return claim_conflicts.teardown_error(leaving, resources, self.new_units_with_claims(declared))

    def new_units_with_claims(self, declared: ClaimIndex) -> Iterator[Claimant]:
        """Yield the declared units for which `read_claims` found claims, with those claims."""
        if not self._claims_or_reason:
            return
        for unit in declared:
            claims = self._claims_or_reason.get(unit.declaration)
            if isinstance(claims, Mapping):
                yield replace(unit, claims=claims)

    def _possible_successors(self, leaving: Claimant, last_commit: str, source_commit: str) -> list[Claimant]:
        old_units = self._declared.units_at(last_commit)
        # Asking a driver runs the unit's code, and this environment trusts no commit newer than the one it deploys.
        trusted_units = self._declared.units_at(source_commit).values()
        return unproven_units(leaving, old_units, trusted_units, self._owners.all())
