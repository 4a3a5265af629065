"""Check and reserve a unit's claims, so that the unit neither uses nor destroys another unit's resources.

Suppose that `dev/db` is about to apply the Terraform state `db.tfstate`. Its claim is checked twice:

1. Before the unit starts, `request` derives the claim from the unit's files, and *reserves* it. Claims map each
   resource to an id, and a reservation has the placeholder `ABSENT` as its id: `{"db.tfstate": ABSENT}`.
2. Before the first effect, the driver reads the real id, and passes `{"db.tfstate": "7f3a"}` to `confirm`. A claim with
   a real id is *established*. While the Terraform state does not exist, the id stays `ABSENT`.

A unit *owns* a resource if nyl's state records the unit's claim. A unit *declares* a resource if the unit's files name
it in the source commit or in HEAD, the checked-out commit, which another environment may be about to deploy.

Work                  Is refused if                                                     Checked by
An execution          another unit owns the resource                                    execution_error
An execution          it would adopt an existing resource that another unit declares    adoption_error
A teardown            another unit owns, declares or has requested the resource         claim_conflicts.teardown_error
A teardown            a new unit may be this unit under another name, its *successor*   SuccessorCheck.teardown_error
Either                an established resource is now missing, or is an older copy       continuity_error
Either, in a preview  the resource exists, and the preview did not create it            preview_adoption_error

A `Claimant` is a unit with its claims. A *script* is a Command unit, which lists its claims in `spec.claims`.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from threading import Lock

from msgspec import Struct, field

from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.structs import replace
from nyl.engine.execution.claims.declarations import DeclaredClaims
from nyl.engine.execution.claims.owner_index import OwnerIndex
from nyl.engine.execution.claims.successors import FindClaims, SuccessorCheck
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.history.recorded_units import RecordedUnits
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.resources import claims as rules
from nyl.engine.rules.resources.claims import Claimant, ClaimIndex
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import Claims, DeletionReason, DesiredUnit, ObservedUnit, Work
lazy from nyl.engine.execution.claims.owners import claims_from_source
lazy from nyl.engine.prepare.units.declared_claims import claim_namespace, has_claims
lazy from nyl.engine.rules.resources import claim_conflicts, claim_continuity
lazy from nyl.units.claims import ABSENT


class Request(Struct, frozen=True):
    """A unit's request to use resources for one execution or teardown, and the guard's answer."""

    unit: Claimant
    """The unit, with the claims that it had before this request. Its `claims` are None if nyl does not know them."""
    work: Work
    wanted: Claims
    """The claims that it is about to use."""
    declared: ClaimIndex = field(default_factory=ClaimIndex)
    """The units that the source commit and HEAD declare, with their claims."""
    confirmed: bool = False
    """Whether `confirm` has replaced `wanted` with the claims that the driver found."""
    error: NylError | None = None
    """Why the claims were refused. The unit must then have no effect."""
    source_commit: str = ""

    @property
    def reserved(self) -> Claims | None:
        """The claims to store in the start record, so that they survive a killed run."""
        if self.unit.claims is None and self.unit.applied:
            # An older nyl deployed the unit without recording claims. A reservation would mark its resources as new,
            # and nyl would then accept an empty Terraform state instead of reporting that the resources are gone.
            return None
        if self.error is not None:
            return self.unit.claims or {}  # A refused claim must not block the resource's owner.
        # Established claims take precedence, so that they keep their ids.
        return {**self.wanted, **rules.established(self.unit.claims)}

    def with_owner_in_condition(self, observed: ObservedUnit) -> ObservedUnit:
        """If the claims were refused, add the resource's owner, such as `prod/db`, to the unit's condition."""
        if self.error is None or observed.condition is None:
            return observed
        return replace(observed, condition=replace(observed.condition, owner=self.error.diagnostic.related))


class ClaimGuard:
    """Checks the claims of one environment's units. The threads that run them share one guard."""

    def __init__(self, states: States, units: RecordedUnits) -> None:
        self._workspace = units.workspace
        self._environment = units.environment
        self._recorded_units = units
        self._lock = Lock()
        self._owners = OwnerIndex(states, units)
        self._declarations = DeclaredClaims(units.workspace, units.environment)
        self._successors = SuccessorCheck(self._owners, self._declarations)
        self.requests: dict[str, Request] = {}

    def preload(self, units: Iterable[CheckedUnit], source_commit: str) -> None:
        """If a unit has claims, cache those of the other environments, so that `request` does not wait for a fetch."""
        if any(has_claims(unit.driver, unit.rendered.spec) for unit in units):
            with self._lock, suppress(NylError):  # `request` reports the error for its unit
                self._declarations.at_source_or_head(source_commit, Work.EXECUTION)
                self._owners.in_other_environments()

    def request(
        self, document: DesiredUnit, work: Work, ledger: Ledger, source_commit: str, found: Claims | None = None
    ) -> Request | None:
        """Check and reserve a unit's claims. Return None if it has none. A refused request has an `error`.

        `found` is for a preview, whose caller first *probes* the unit: its driver reads the claims' real ids.
        """
        identity = document.unit
        if not has_claims(self._workspace.recorded_driver(identity), document.spec):
            return None
        probed = found or {}
        with self._lock:
            self._owners.update_from_ledger(ledger)
            request = Request(self._unit_before_request(document, ledger), work, wanted={}, source_commit=source_commit)
            try:
                from_files = claims_from_source(self._recorded_units, document) or {}
                # Only `confirm` establishes a claim, so a probed resource gets the placeholder id even if it exists.
                wanted = {**from_files, **dict.fromkeys(probed, ABSENT)}
                declared = self._declarations_for_request(document, work, ledger, source_commit)
                request = replace(request, wanted=wanted, declared=declared)
                error = self._error_before_start(request, document, probed)
            except NylError as failure:
                # Claims that cannot be checked stop this unit, but not the others.
                error = failure.about(environment=identity.environment, unit=identity.name)
            request = replace(request, error=error)
            self.requests[identity.name] = request
            # Reserve the claims, so that a second unit of this run that wants the same resource is refused.
            self._owners.update(replace(request.unit, claims=request.reserved))
            return request

    def confirm(self, name: str, found: Claims) -> NylError | None:
        """Check and record the claims that a unit's driver found. If they are refused, store and return the error."""
        with self._lock:
            is_first_report = not self.requests[name].confirmed
            request = replace(self.requests[name], wanted=dict(found), confirmed=True)
            # Later reports follow the unit's own changes. They are not checked, as a refusal would stop it halfway.
            if is_first_report:
                error = self._error_in_first_report(request, found)
                if error is not None:
                    self.requests[name] = replace(request, confirmed=False, error=error)
                    self._owners.update(request.unit)  # undoes the reservation
                    return error
            self.requests[name] = request
            self._owners.update(replace(request.unit, claims=request.wanted))
            return None

    def has_unreadable_state(self) -> bool:
        """Return whether another environment's state cannot be read, so that every request is refused unchecked."""
        return any(isinstance(state, NylError) for state in self._owners.by_other_environment.values())

    def can_release(self, name: str) -> bool:
        """Return whether nyl may forget a preview's unit after its teardown was refused.

        Suppose that the teardown wanted `db.tfstate`, which `prod/db` owns. Forgetting the unit is safe, unless the
        unit has also applied a resource that no other environment owns, because no teardown would ever destroy it.
        """
        request = self.requests[name]
        if claim_conflicts.is_new_to(request.unit, request.wanted):
            return True  # The unit never used the resources.
        other_owners = [unit for unit in self._owners.in_other_environments() if rules.established(unit.claims)]

        def has_owner(claims: Claims) -> bool:
            return any(rules.shared_resource(claims, owner.claims) for owner in other_owners)

        applied_resources = rules.established(request.unit.claims)
        if not has_owner(request.wanted):
            return False
        return all(has_owner({resource: resource_id}) for resource, resource_id in applied_resources.items())

    def has_static_claims(self, unit: RenderedUnit, source_commit: str) -> bool:
        """Return whether a unit's claims are known from the commit, without the outputs of other units."""
        with self._lock:
            declaration = self._declarations.units_at(source_commit).get((self._environment, unit.name, unit.kind))
        return declaration is not None and declaration.claims is not None

    def script_problem(self, unit: RenderedUnit, ledger: Ledger, source_commit: str) -> NylError | Diagnostic | None:
        """Check a script's claims without reserving them. Return a conflict, or warn if its spec has lost a claim."""
        with self._lock:
            self._owners.update_from_ledger(ledger)
            without_claims = Claimant(self._environment, unit.name, unit.api_version, unit.kind, claims={})
            recorded = self._owners.in_this_environment.get(unit.name, without_claims)
            script = replace(recorded, location=unit.location)
            wanted = rules.named_claims(unit.spec)
            declared = self._declarations.at_source_or_head(source_commit, Work.EXECUTION)
            request = Request(script, Work.EXECUTION, wanted, declared, source_commit=source_commit)
            if error := self._conflict_error(request):
                return error
            # No owner conflicts with the script, but another unit may declare a claim that the script adds.
            added_claims = {name: ABSENT for name in wanted if name not in rules.established(script.claims)}
            with_added_claims = replace(script, claims=added_claims)
            if error := claim_conflicts.duplicate_error(with_added_claims, declared.candidates(added_claims)):
                return error
            dropped = self._declarations.dropped_claims(script, source_commit)
            return claim_conflicts.dropped_claims_warning(script, dropped)

    def read_claims_of_new_units(
        self, leaving: Iterable[DesiredUnit], ledger: Ledger, source_commit: str, ask_driver: FindClaims
    ) -> None:
        """Ask the drivers of new units for their claims, before the removed units in `leaving` are torn down.

        Suppose that a commit removes `db` and adds `database`. `_successors` stores the claims of `database`. If both
        units use one Terraform state, a later `request` refuses the teardown of `db`. Call this while no unit runs.
        """
        for document in leaving:
            driver = self._workspace.recorded_driver(document.unit)
            if is_requested_teardown(document):
                continue  # The operator asked for this teardown, so the unit was not merely renamed.
            if traits_of(document.unit).declares_claims or not has_claims(driver):
                continue  # Only a driver that finds its resources at run time can find them under another name.
            with self._lock, suppress(NylError):  # `request` reports the error for its unit
                self._owners.update_from_ledger(ledger)
                unit = self._owners.in_this_environment[document.unit.name]
                deployed_at = document.source_commit
                self._successors.read_claims(unit, deployed_at, claim_namespace(driver), source_commit, ask_driver)

    def plan_teardown(
        self, document: DesiredUnit, ledger: Ledger, source_commit: str, ask_driver: FindClaims
    ) -> Request | None:
        """Call `request` for a teardown that is only planned. If it is refused, rule out successors and try again."""
        request = self.request(document, Work.TEARDOWN, ledger, source_commit)
        if request is None or request.error is None:
            return request
        # A new unit counts as a possible successor until it has run, but a plan runs no unit. So ask the drivers which
        # new units have no resources yet. `_successors` remembers those units, and the second request ignores them.
        self._successors.rule_out_empty_units(request.unit, document.source_commit, source_commit, ask_driver)
        self._owners.update(request.unit)  # undoes the first request
        return self.request(document, Work.TEARDOWN, ledger, source_commit)

    def _unit_before_request(self, document: DesiredUnit, ledger: Ledger) -> Claimant:
        identity = document.unit
        without_claims = Claimant(
            identity.environment, identity.name, identity.api_version, identity.kind, claims={}, uid=identity.uid
        )
        unit = self._owners.in_this_environment.get(identity.name, without_claims)
        if not self._is_preview:
            return unit
        # If a preview's unit has reserved `db.tfstate`, nyl assumes that the unit created it, and later destroys it.
        # That is safe for a reservation in the ledger, because a probe found the resource empty. `unit` may also have
        # reservations that were only derived from its files. Drop those, because they may name an existing database.
        stored = ledger.desired_of(identity.name)
        stored_claims = stored.claims if stored else None
        return replace(unit, claims={**(stored_claims or {}), **rules.established(unit.claims)})

    def _declarations_for_request(self, document: DesiredUnit, work: Work, ledger: Ledger, commit: str) -> ClaimIndex:
        declared = self._declarations.at_source_or_head(commit, work)
        if work is Work.TEARDOWN and is_requested_teardown(document):
            # A declared unit that the same command has already torn down will not use the resource again.
            return ClaimIndex(other for other in declared if not _is_torn_down_with(other, document, ledger))
        return declared

    def _error_before_start(self, request: Request, document: DesiredUnit, probed: Claims) -> NylError | None:
        if error := self._conflict_error(request):
            if is_requested_teardown(document) and self._is_conflict_gone_at_head(request):
                return claim_conflicts.with_reconcile_fix(request.unit, error)
            return error
        may_be_renamed = request.work is Work.TEARDOWN and not is_requested_teardown(document)
        deployed_at = document.source_commit
        if may_be_renamed and (error := self._successors.teardown_error(request.unit, deployed_at, request.declared)):
            return error
        return claim_conflicts.preview_adoption_error(request.unit, probed)

    def _is_conflict_gone_at_head(self, request: Request) -> bool:
        """Return whether a teardown's conflict will end once this environment deploys HEAD.

        Suppose that HEAD moves `db` from dev to prod, and an operator tears down `prod/db`. If prod's source commit is
        older, that commit still declares `dev/db` instead of `prod/db`, so the teardown conflicts with `dev/db`.
        """
        head = self._workspace.head or request.source_commit
        is_declared = self._declarations.is_declared
        if not is_declared(request.unit, head) or is_declared(request.unit, request.source_commit):
            return False
        request_at_head = replace(request, declared=ClaimIndex(self._declarations.units_at(head).values()))
        return self._conflict_error(request_at_head) is None

    def _error_in_first_report(self, request: Request, found: Claims) -> NylError | None:
        """Check that no other unit uses the `found` resources, and that the unit's established ones still exist."""
        self._owners.fetch_competing_environments(request.unit, request.wanted, request.declared)
        error = self._conflict_error(request) or claim_continuity.continuity_error(request.unit, found)
        if self._is_preview and request.work is Work.TEARDOWN:
            return error or claim_conflicts.preview_adoption_error(request.unit, found)
        return error

    def _conflict_error(self, request: Request) -> NylError | None:
        for environment, state in self._owners.by_other_environment.items():
            if isinstance(state, NylError):
                return claim_conflicts.unreadable_error(request.unit, environment, state)  # The owner may be there.
        owners = self._owners.possible_owners(request.wanted)
        declared = request.declared.candidates(request.wanted)
        if request.work is Work.EXECUTION:
            return self._execution_conflict(request, owners, declared)
        return self._teardown_conflict(request, owners, declared)

    def _execution_conflict(
        self, request: Request, owners: list[Claimant], declared: list[Claimant]
    ) -> NylError | None:
        owners = [self._without_dropped_claims(owner, request) for owner in owners]
        declared_for_advice = self._declarations.units_at(request.source_commit)
        error = claim_conflicts.execution_error(
            request.unit, request.wanted, owners, in_preview=self._is_preview, declared=declared_for_advice
        )
        return error or claim_conflicts.adoption_error(request.unit, request.wanted, declared)

    def _teardown_conflict(self, request: Request, owners: list[Claimant], declared: list[Claimant]) -> NylError | None:
        if request.unit.traits.declares_claims:
            declared = [other for other in declared if not self._is_renamed_at_head(other, request)]
        new_units = self._successors.new_units_with_claims(request.declared)  # from `read_claims_of_new_units`
        users = (*owners, *declared, *self._refused_units(), *new_units)
        return claim_conflicts.teardown_error(request.unit, request.wanted, users, in_preview=self._is_preview)

    def _refused_units(self) -> Iterator[Claimant]:
        """Yield each unit whose execution this run refused, with the claims that the unit wanted."""
        for request in self.requests.values():
            if request.error and request.work is Work.EXECUTION:
                yield replace(request.unit, claims=request.wanted)

    def _without_dropped_claims(self, owner: Claimant, request: Request) -> Claimant:
        """If `owner` is another script of this environment, keep only the claims that its spec still lists.

        Otherwise two scripts that swap their resources would block each other.
        """
        is_script_here = owner.traits.declares_claims and owner.environment == self._environment
        if not is_script_here or request.unit.is_same_unit(owner):
            return owner
        return rules.without_dropped_claims(owner, self._declarations.rendered_units(request.source_commit))

    def _is_renamed_at_head(self, other: Claimant, request: Request) -> bool:
        """Return whether `other` is the requesting unit itself, renamed at HEAD but not yet in the source commit."""
        is_rename = other.environment == request.unit.environment and request.unit.name in other.former_names
        return is_rename and not self._declarations.is_declared(other, request.source_commit)

    @property
    def _is_preview(self) -> bool:
        environment = self._workspace.worktree.environments.get(self._environment)
        return environment is not None and environment.is_preview


def is_requested_teardown(document: DesiredUnit) -> bool:
    """Return whether a command such as `nyl teardown` requested the teardown. Removing a unit's file does not count."""
    return document.deletion is not None and document.deletion.requested is not None


def _is_torn_down_with(other: Claimant, leaving: DesiredUnit, ledger: Ledger) -> bool:
    """Return whether the command that tears down `leaving` has already torn down `other`, as --all does."""
    if other.environment != ledger.snapshot.environment:
        return False
    document = ledger.desired_of(other.name)
    if document is None:
        return False
    # A torn-down unit has no uid. After --hold or --all, it also has a hold, so that no run creates the unit again.
    is_deployed = bool(document.unit.uid)
    if is_deployed or document.hold is None:
        return False
    deletion = leaving.deletion
    if deletion is None or deletion.requested is None:
        return False
    tears_down_all = deletion.reason is DeletionReason.DECOMMISSION
    is_held_by_same_command = document.hold.at == deletion.requested.at  # A command gives both the same timestamp.
    return tears_down_all or is_held_by_same_command
