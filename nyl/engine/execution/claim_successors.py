"""Refuse the teardown of a unit that may only have been renamed.

Suppose that a commit removes `db` and adds `database`, without `movedFrom`. If both use the same Terraform state, even
at a new location, tearing down `db` would destroy the resources of `database`, its *successor*. A new unit is a
possible successor until it has a receipt, or a claim on a resource that has existed (an *established* claim).
"""

from collections.abc import Callable, Iterator, Mapping

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.claim_declarations import DeclaredClaims
from nyl.engine.execution.owner_index import OwnerIndex
from nyl.engine.rules import claim_conflicts
from nyl.engine.rules import claims as rules
from nyl.engine.rules.claims import Claimant, ClaimIndex
from nyl.engine.rules.successors import successor_error, unknown_claims_error, unproven_units
from nyl.state.model.documents import Claims, DesiredUnit

FindClaims = Callable[[Claimant], Claims | str]
"""Asks a declared unit's driver for its claims. Returns them, or the reason that they cannot be read."""


class SuccessorCheck:
    """Remembers what the drivers reported about new units, and checks teardowns against it."""

    def __init__(self, owners: OwnerIndex, declared: DeclaredClaims) -> None:
        self._owners = owners
        self._declared = declared
        # The keys of both are a new unit's environment, name and kind.
        self._claims_or_reason: dict[tuple[str, str, str], Claims | str] = {}
        self._ruled_out: set[tuple[str, str, str]] = set()

    def read_claims(self, leaving: DesiredUnit, namespace: object, source_commit: str, find: FindClaims) -> None:
        """Read and remember the claims of the possible successors of `leaving`, whose driver has `namespace`."""
        unit = self._owners.here[leaving.unit.name]
        may_have_resources = unit.claims is None or bool(rules.established(unit.claims))
        if not may_have_resources:
            return  # A successor has nothing to take over.
        for new in self._possible_successors(unit, leaving, source_commit):
            # Drivers with the same namespace, such as Terraform and OpenTofu, name their resources alike.
            is_comparable = new.claims is not None and new.namespace == namespace
            if is_comparable and new.declaration not in self._claims_or_reason:
                self._claims_or_reason[new.declaration] = find(new)

    def rule_out_empty_units(self, unit: Claimant, leaving: DesiredUnit, source_commit: str, find: FindClaims) -> None:
        """For a plan, stop treating a new unit as a possible successor if none of its resources exists yet.

        A reconcile runs `database` first, which shows whether it is `db` renamed. A plan runs nothing, so it would
        otherwise always refuse the teardown of `db`.
        """
        for new in self._possible_successors(unit, leaving, source_commit):
            can_find_claims = new.environment == leaving.unit.environment and new.claims is not None
            if not can_find_claims or new.declaration in self._ruled_out:
                continue
            found = find(new)
            if isinstance(found, Mapping) and found and not rules.established(found):
                self._ruled_out.add(new.declaration)

    def teardown_error(self, unit: Claimant, leaving: DesiredUnit, declared: ClaimIndex) -> NylError | None:
        """Return the error if one of the `declared` units may be the successor of `unit`, recorded as `leaving`."""
        declared_at_last_run = self._declared.at(leaving.source_commit)
        owners = self._owners.all()
        # 1. A new unit has not run yet, and has the same name or source, or claims that are unknown or were refused.
        not_ruled_out = [other for other in declared if other.declaration not in self._ruled_out]
        if error := successor_error(unit, declared_at_last_run, not_ruled_out, owners):
            return error
        # 2. The claims of a possible successor could not be read.
        for new in unproven_units(unit, declared_at_last_run, declared, owners):
            if new.environment != unit.environment:
                continue  # This job is not expected to have another environment's credentials.
            claims_or_reason = self._claims_or_reason.get(new.declaration)
            if isinstance(claims_or_reason, str):
                return unknown_claims_error(unit, new, claims_or_reason)
        # 3. A new unit's driver reported one of the leaving unit's resources.
        return claim_conflicts.teardown_error(unit, rules.established(unit.claims), self.with_read_claims(declared))

    def with_read_claims(self, declared: ClaimIndex) -> Iterator[Claimant]:
        """Yield the declared units for which `read_claims` found claims, with those claims."""
        if not self._claims_or_reason:
            return
        for unit in declared:
            claims = self._claims_or_reason.get(unit.declaration)
            if isinstance(claims, Mapping):
                yield replace(unit, claims=claims)

    def _possible_successors(self, unit: Claimant, leaving: DesiredUnit, source_commit: str) -> list[Claimant]:
        declared_at_last_run = self._declared.at(leaving.source_commit)
        # Leave out the units that only HEAD declares. Reading their claims would run their code, which this environment
        # does not trust yet.
        declared = self._declared.at(source_commit)
        return unproven_units(unit, declared_at_last_run, declared.values(), self._owners.all())
