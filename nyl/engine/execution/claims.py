"""Check a unit's claims against those recorded in all environments, before it executes or is torn down.

A unit is checked twice. `request` checks the claims that follow from its source, before its start is recorded.
`confirm` checks the claims that its driver finds at run time, before the first effect. Before a teardown, `establish`
also reads the claims of new units, which may have taken over the resources under another name.

A script's spec lists its claims, so they can also change while nothing runs. `claim_warnings` reports those changes.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from contextlib import suppress
from functools import cache, cached_property, partial
from threading import Lock
from typing import TYPE_CHECKING

from msgspec import Struct, field

from nyl._moved import renamed
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.structs import replace
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.recorded_units import RecordedUnits, as_checked
from nyl.engine.prepare.states import ReadState, States
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.prepare.validation import claim_namespace, declared_claimants, has_claims, static_claims
from nyl.engine.rules import claims as rules
from nyl.engine.rules.claims import Claimant, ClaimIndex, Declarations
from nyl.engine.rules.decision import DecisionStatus
from nyl.engine.rules.ledger import Ledger
from nyl.project.units import SCRIPT_KIND, RenderedUnit
from nyl.state.model.documents import Claims, DeletionReason, DesiredUnit, ObservedUnit, Work
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.claims import ABSENT, ClaimSource
from nyl.units.driver import Capability
from nyl.units.outcomes import FailureCategory

if TYPE_CHECKING:
    from nyl.engine.resolution.resolver import Resolver

_PLANNED = (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL)

FindClaims = Callable[[Claimant], Claims | str]
"""Returns a declared unit's claims with their instance ids, or the reason that they cannot be read."""


class Request(Struct, frozen=True):
    """One unit's claims during an execution or teardown."""

    unit: Claimant
    """The unit with the claims that it had before."""
    work: Work
    wanted: Claims
    declared: ClaimIndex = field(default_factory=ClaimIndex)
    """The declarations that were checked with it."""
    confirmed: bool = False
    """Whether the driver reported `wanted` at run time."""
    error: NylError | None = None
    source_commit: str = ""

    @property
    def reserved(self) -> Claims | None:
        """The claims to store in the start record, so that they survive a killed run."""
        if self.unit.claims is None and self.unit.applied:
            return None
        if self.error is not None:
            return self.unit.claims or {}
        return {**self.wanted, **rules.established(self.unit.claims)}

    def with_owner(self, observed: ObservedUnit) -> ObservedUnit:
        """Add the resource's owner to the condition of a unit whose claim was refused."""
        if self.error is None or observed.condition is None:
            return observed
        return replace(observed, condition=replace(observed.condition, owner=self.error.diagnostic.related))


class ClaimGuard:
    """Reads state only if a unit with claims may start. Safe to use from the threads that run units."""

    def __init__(self, states: States, units: RecordedUnits) -> None:
        self._states = states
        self._units = units
        self._lock = Lock()
        self._local: dict[str, Claimant] = {}
        self._ever_local = ClaimIndex()
        """Every value that `_local` has had. It only narrows the search."""
        self._unfinished: list[Claimant] = []
        self._declarations: dict[str, Declarations] = {}
        self._indexes: dict[tuple[str, Work], ClaimIndex] = {}
        self._found: dict[tuple[str, str, str], Claims | str] = {}
        """The results of `FindClaims`, by declaration."""
        self._running_first: set[tuple[str, str, str]] = set()
        """The new units that a plan assumes to have run before its teardowns, by declaration."""
        self._own_units = cache(self._render_own_units)
        self.requests: dict[str, Request] = {}

    @renamed(drivers="units")
    def preload(self, units: Iterable[CheckedUnit], source_commit: str) -> None:
        """Read other environments' claims now if a unit has claims, so that `request` does not wait for a fetch."""
        if any(has_claims(unit.driver, unit.rendered.spec) for unit in units):
            with self._lock, suppress(NylError):  # `request` reports the error for its unit
                self._declared(source_commit, Work.EXECUTION)
                self._foreign()

    def establish(self, leaving: Iterable[DesiredUnit], ledger: Ledger, source_commit: str, find: FindClaims) -> None:
        """Read the claims of the new units that may use a leaving unit's resources. Call it while no unit runs."""
        for document in leaving:
            driver = self._units.workspace.recorded_driver(document.unit)
            if _is_explicit(document) or document.unit.kind == SCRIPT_KIND or not has_claims(driver):
                continue
            with self._lock, suppress(NylError):  # `request` reports the error for its unit
                self._load(ledger)
                unit = self._local[document.unit.name]
                if not rules.established(unit.claims) and unit.claims is not None:
                    # It never had a resource that a new unit could have taken over.
                    continue
                # Units that only HEAD declares are left out, because their code is not trusted here yet.
                before = self._declared_at(document.source_commit)
                declared = self._declared_at(source_commit)
                for new in rules.unproven_units(unit, before, declared.values(), self._owners()):
                    comparable = new.claims is not None and new.namespace == claim_namespace(driver)
                    if comparable and new.declaration not in self._found:
                        self._found[new.declaration] = find(new)

    def request(
        self, document: DesiredUnit, work: Work, ledger: Ledger, source_commit: str, found: Claims | None = None
    ) -> Request | None:
        """Check and reserve a unit's static claims, and those `found` by a probe. Return None if it declares none."""
        identity = document.unit
        if not has_claims(self._units.workspace.recorded_driver(identity), document.spec):
            return None
        with self._lock:
            self._load(ledger)
            new = Claimant(identity.environment, identity.name, identity.kind, {}, identity.uid)
            unit = self._local.get(identity.name, new)
            if self._is_preview:
                # Only stored claims show that a probe has passed, not those derived from the source.
                recorded = ledger.desired_of(identity.name)
                stored = recorded.claims if recorded else None
                unit = replace(unit, claims={**(stored or {}), **rules.established(unit.claims)})
            request = Request(unit, work, {}, source_commit=source_commit)
            try:
                wanted = {**(_document_claims(self._units, document) or {}), **dict.fromkeys(found or (), ABSENT)}
                declared = self._declared(source_commit, work)
                if work is Work.TEARDOWN and _is_explicit(document):
                    # A declaration that the same request retired will not use the resource again.
                    declared = ClaimIndex(other for other in declared if not _ends_with(other, document, ledger))
                request = replace(request, wanted=wanted, declared=declared)
                error = self._conflict(request) or self._possible_successor(request, document)
                error = error or rules.preview_adoption_error(unit, found or {})
            except NylError as failure:
                error = failure.about(environment=identity.environment, unit=identity.name)
            request = replace(request, error=error)
            self.requests[identity.name] = request
            self._set_local(replace(request.unit, claims=request.reserved))
            return request

    def script_problem(self, unit: RenderedUnit, ledger: Ledger, source_commit: str) -> NylError | Diagnostic | None:
        """Check a declared script's claims without reserving them. Return a conflict, or else any warning."""
        with self._lock:
            self._load(ledger)
            recorded = self._local.get(unit.name) or Claimant(self._units.environment, unit.name, unit.kind, {})
            recorded = replace(recorded, location=unit.location)
            wanted = rules.named_claims(unit.spec)
            declared = self._declared(source_commit, Work.EXECUTION)
            added = {name: ABSENT for name in wanted if name not in rules.established(recorded.claims)}
            return (
                self._conflict(Request(recorded, Work.EXECUTION, wanted, declared, source_commit=source_commit))
                or rules.duplicate_error(replace(recorded, claims=added), declared.candidates(added))
                or rules.dropped_claims_warning(recorded, self._unclaimed(recorded, declared, source_commit))
            )

    def preview_teardown(self, document: DesiredUnit, ledger: Ledger, source_commit: str, find: FindClaims) -> None:
        """Like `request`, for a plan. A new unit without resources cannot continue this one, and will run before it."""
        request = self.request(document, Work.TEARDOWN, ledger, source_commit)
        if request is None or request.error is None:
            return
        before = self._declared_at(document.source_commit)
        declared = self._declared_at(source_commit)
        for new in rules.unproven_units(request.unit, before, declared.values(), self._owners()):
            is_comparable = new.environment == document.unit.environment and new.claims is not None
            if is_comparable and new.declaration not in self._running_first:
                found = find(new)
                if isinstance(found, Mapping) and found and not rules.established(found):
                    self._running_first.add(new.declaration)
        self._set_local(request.unit)
        self.request(document, Work.TEARDOWN, ledger, source_commit)

    def confirm(self, name: str, found: Claims) -> NylError | None:
        """Check and record the resources and instance ids that a unit's driver found."""
        with self._lock:
            before = self.requests[name]
            request = replace(before, wanted=dict(found), confirmed=True)
            if not before.confirmed:
                error = self._run_time_error(request, found)
                if error is not None:
                    self.requests[name] = replace(request, confirmed=False, error=error)
                    self._set_local(request.unit)
                    return error
            self.requests[name] = request
            self._set_local(replace(request.unit, claims=request.wanted))
            return None

    def _run_time_error(self, request: Request, found: Claims) -> NylError | None:
        """Check the first claims that a driver reports, before its first effect."""
        self._reread_competitors(request)
        error = self._conflict(request) or rules.continuity_error(request.unit, found)
        if self._is_preview and request.work is Work.TEARDOWN:
            # Removing a preview must not destroy resources that existed before it.
            return error or rules.preview_adoption_error(request.unit, found)
        return error

    def is_owned_elsewhere(self, name: str) -> bool:
        """Return whether a preview's unit never used its requested resources, or others have recorded all of them."""
        request = self.requests[name]
        if rules.is_new_to(request.unit, request.wanted):
            return True
        owners = [unit for units in self._foreign() for unit in units if rules.established(unit.claims)]

        def has_owner(claims: Claims) -> bool:
            return any(rules.shared_resource(claims, owner.claims) for owner in owners)

        used = rules.established(request.unit.claims)
        return has_owner(request.wanted) and all(has_owner({name: instance}) for name, instance in used.items())

    @property
    def _is_preview(self) -> bool:
        environment = self._units.workspace.worktree.environments.get(self._units.environment)
        return environment is not None and environment.is_preview

    @cached_property
    def _others(self) -> dict[str, ClaimIndex | NylError]:
        return dict(_other_environments(self._states, self._units.environment))

    def _set_local(self, unit: Claimant) -> None:
        self._local[unit.name] = unit
        self._ever_local.add(unit)

    def _load(self, ledger: Ledger) -> None:
        """Synchronize with the ledger, from which units disappear as they are torn down or released."""
        for name in self._local.keys() & ledger.dropped:
            del self._local[name]
        for name, document in ledger.recorded.items():
            if name not in self._local and document.unit.uid is not None:
                self._set_local(_recorded_claimant(self._units, document, ledger.observed_of(name)))
        pending = set(ledger.takeover.pending)
        unfinished = _unfinished_claimants(self._units, ledger.snapshot) if pending else ()
        self._unfinished = [unit for unit in unfinished if unit.name in pending]

    def _foreign(self) -> list[ClaimIndex]:
        return [units for units in self._others.values() if isinstance(units, ClaimIndex)]

    def _possible_owners(self, claims: Claims) -> list[Claimant]:
        names = dict.fromkeys(unit.name for unit in self._ever_local.candidates(claims))
        local = (self._local[name] for name in names if name in self._local)
        return [*local, *self._unfinished, *(unit for units in self._foreign() for unit in units.candidates(claims))]

    def _conflict(self, request: Request) -> NylError | None:
        for environment, found in self._others.items():
            if isinstance(found, NylError):
                # That environment may own the resource.
                return rules.unreadable_error(request.unit, environment, found)
        unit = request.unit
        wanted = request.wanted
        owners = self._possible_owners(wanted)
        declared = request.declared.candidates(wanted)
        if request.work is Work.EXECUTION:
            owners = [self._as_declared(owner, request) for owner in owners]
            error = rules.execution_error(unit, wanted, owners, in_preview=self._is_preview)
            return error or rules.adoption_error(unit, wanted, declared)
        if unit.is_script:
            declared = [other for other in declared if not self._is_later_name(other, request)]
        # A unit that was just refused this resource may be the leaving unit under a new name.
        refused = (other for other in self.requests.values() if other.error and other.work is Work.EXECUTION)
        attempted = (replace(other.unit, claims=other.wanted) for other in refused)
        users = (*owners, *declared, *attempted, *self._new_units(request))
        return rules.teardown_error(unit, wanted, users, in_preview=self._is_preview)

    def _as_declared(self, owner: Claimant, request: Request) -> Claimant:
        """Take from another script of this environment the claims that the run's source no longer gives it."""
        if not owner.is_script or owner.environment != self._units.environment or request.unit.is_same_unit(owner):
            return owner
        return rules.without_dropped_claims(owner, self._own_units(request.source_commit))

    def _render_own_units(self, commit: str) -> Mapping[str, RenderedUnit]:
        """Render all units of this environment, which can be a preview. Other lookups omit those without claims."""
        project = self._units.workspace.partial_project_at(commit)
        environment = project.environments.get(self._units.environment)
        return project.render_adding(environment, Problems()).units if environment else {}

    def _is_later_name(self, declared: Claimant, request: Request) -> bool:
        """Return whether a declaration is the same unit after a rename that this environment has not reached yet."""
        is_rename = declared.environment == request.unit.environment and request.unit.name in declared.former_names
        return is_rename and declared.declaration not in self._declared_at(request.source_commit)

    def _unclaimed(self, recorded: Claimant, declared: ClaimIndex, commit: str) -> list[str]:
        """Return the claims of a recorded script that no declaration has any longer."""
        elsewhere = (unit.claims for unit in declared.candidates(recorded.claims or {}))
        own = (rules.named_claims(unit.spec) for unit in self._own_units(commit).values() if unit.kind == SCRIPT_KIND)
        claimed = {name: ABSENT for claims in (*elsewhere, *own) for name in claims or ()}
        return [name for name in recorded.claims or () if not rules.shared_resource({name: ABSENT}, claimed)]

    def _new_units(self, request: Request) -> Iterator[Claimant]:
        """Yield the declared units with the claims that `establish` found for them."""
        if not self._found:
            return
        for unit in request.declared:
            claims = self._found.get(unit.declaration)
            if isinstance(claims, Mapping):
                yield replace(unit, claims=claims)

    def _owners(self) -> list[Claimant]:
        return [*self._local.values(), *self._unfinished, *(unit for units in self._foreign() for unit in units)]

    def _possible_successor(self, request: Request, document: DesiredUnit) -> NylError | None:
        """Find a new unit that has not run yet and may continue a leaving unit, possibly on a migrated state."""
        if request.work is not Work.TEARDOWN or _is_explicit(document):
            return None
        unit = request.unit
        before = self._declared_at(document.source_commit)
        owners = self._owners()
        unproven = [new for new in request.declared if new.declaration not in self._running_first]
        if error := rules.successor_error(unit, before, unproven, owners):
            return error
        for new in rules.unproven_units(unit, before, request.declared, owners):
            cause = self._found.get(new.declaration)
            # This job is not expected to have another environment's credentials.
            if isinstance(cause, str) and new.environment == unit.environment:
                return rules.unknown_claims_error(unit, new, cause)
        return rules.teardown_error(unit, rules.established(unit.claims), self._new_units(request))

    def _reread_competitors(self, request: Request) -> None:
        """Reread environments that may take the same resource, now that this unit's start record is visible to them.

        Of two runs that start concurrently, at least one therefore sees the other.
        """
        is_new = not request.wanted.keys() <= rules.established(request.unit.claims).keys()
        if request.unit.is_script and is_new and self._others:
            # A script has no state lock to fall back on, and another run may use a commit that is unknown here.
            self._states.invalidate()
            self._others = dict(_other_environments(self._states, self._units.environment))
            return
        candidates = request.declared.candidates(request.wanted)
        competing = {unit.environment for unit in candidates if rules.shared_resource(request.wanted, unit.claims)}
        for name in competing & self._others.keys() & self._units.workspace.worktree.declared.keys():
            self._others[name] = _environment_claimants(self._states, name)

    def _declared(self, source_commit: str, work: Work) -> ClaimIndex:
        """Return the declarations at the source commit and at HEAD.

        An execution ignores its own environment at HEAD, where the same unit may have another name or kind.
        """
        if (source_commit, work) not in self._indexes:
            self._indexes[source_commit, work] = ClaimIndex(self._declared_units(source_commit, work))
        return self._indexes[source_commit, work]

    def _declared_units(self, source_commit: str, work: Work) -> Iterator[Claimant]:
        head = self._units.workspace.head or source_commit
        yield from self._declared_at(source_commit).values()
        if head == source_commit:
            return
        for unit in self._declared_at(head).values():
            if work is Work.TEARDOWN or unit.environment != self._units.environment:
                yield unit

    def _declared_at(self, commit: str) -> Declarations:
        if commit not in self._declarations:
            self._declarations[commit] = {}
            workspace = self._units.workspace
            # `nyl teardown` must work from state alone, even if the source is invalid or unavailable.
            with suppress(NylError):
                if commit not in workspace.declared_claims:
                    project = workspace.project_at(commit)
                    content = workspace.content(commit)
                    tree = partial(content.source_tree, workspace.objects, workspace.cache)
                    units = declared_claimants(project, content.folder, tree, workspace.driver_of)
                    workspace.declared_claims[commit] = {unit.declaration: unit for unit in units}
                self._declarations[commit] = workspace.declared_claims[commit]
        return self._declarations[commit]


def claim_warnings(
    states: States, prepared: PreparedEnvironment, resolver: "Resolver", only: Set[str] | None, *, planning: bool
) -> list[Diagnostic]:
    """Warn about the scripts that drop a claim, and about the conflicts that no execution or plan step will report."""
    ledger = resolver.ledger
    warnings = []
    repository = states.store(prepared.environment).access.repository
    # The run's own guard must not load the ledger before the results of dead runs are imported.
    guard = ClaimGuard(states, RecordedUnits(states.workspace, prepared.name, repository))
    for name, unit in prepared.units.items():
        spec = unit.rendered.spec
        resolution = resolver.resolutions[name]
        is_skipped = resolution.is_skipped or (only is not None and name not in only)
        if is_skipped or not (unit.is_script and "claims" in spec):
            continue
        document = ledger.desired_of(name)
        if document is not None and _is_explicit(document):
            continue  # its teardown deletes the resources of its recorded claims
        recorded = rules.script_claims(document, ledger.observed_of(name)) if document else {}
        is_current = resolution.status is DecisionStatus.CURRENT
        if recorded.keys() == set(spec["claims"]) and (is_current or not planning):
            continue
        is_planned = resolution.status in _PLANNED and Capability.PLAN in unit.driver.capabilities(spec)
        is_checked_later = is_planned if planning else not is_current
        problem = guard.script_problem(unit.rendered, ledger, prepared.source.commit)
        if isinstance(problem, Diagnostic):
            warnings.append(problem)
        elif problem is not None and not is_checked_later:
            warnings.append(replace(problem.diagnostic, severity=Severity.WARNING))
    return warnings


def _is_explicit(document: DesiredUnit) -> bool:
    return document.deletion is not None and document.deletion.requested is not None


def _document_claims(units: RecordedUnits, document: DesiredUnit) -> Claims | None:
    """Determine claims from a desired document's resolved spec and source commits. Raises NylError."""
    workspace = units.workspace
    driver = workspace.recorded_driver(document.unit)
    if driver is None or not has_claims(driver, document.spec):
        return {}
    unit = as_checked(document, driver, workspace)
    paths = units.source_paths(document, unit)
    source = ClaimSource(paths, partial(units.project, document), partial(units.project_directory, document))
    return static_claims(unit.rendered, driver, source)


def _ends_with(declared: Claimant, leaving: DesiredUnit, ledger: Ledger) -> bool:
    """Return whether the request to tear down `leaving` also retired a declared unit, as `teardown --all` does."""
    if declared.environment != ledger.snapshot.environment:
        return False
    document = ledger.desired_of(declared.name)
    # A retired unit is held and has no incarnation.
    if document is None or document.hold is None or document.unit.uid:
        return False
    deletion = leaving.deletion
    if not (deletion and deletion.requested):
        return False
    return deletion.reason is DeletionReason.DECOMMISSION or document.hold.at == deletion.requested.at


def _other_environments(states: States, own: str) -> Mapping[str, ClaimIndex | NylError]:
    """Read the claims of every other environment, including those on default refs that are no longer declared."""
    project = states.workspace.worktree
    found = dict[str, ReadState | NylError]()
    declared = project.declared
    if own in project.environments and project.environments[own].is_preview:
        from nyl.engine.prepare.previews import states_outside_checkout

        found = states_outside_checkout(states, own)
    found |= states.read_all(declared[name] for name in sorted(declared.keys() - {own}))
    for name, location in states.undeclared_locations().items():
        try:
            store = states.unchecked_at(name, location)
            found[name] = store, store.read(cached=True)
        except NylError as error:
            # Other errors mean that the branch holds no usable state, for example because the state was moved.
            if error.diagnostic.code is Code.REMOTE_UNAVAILABLE:
                found[name] = error
    return {name: _claimants(states, found.get(name)) for name in sorted(found.keys() | declared.keys() - {own})}


def _claimants(states: States, state: ReadState | NylError | None) -> ClaimIndex | NylError:
    if not isinstance(state, tuple):
        return state or ClaimIndex()
    store, snapshot = state
    units = RecordedUnits(states.workspace, snapshot.environment, store.access.repository)
    stored = (
        _recorded_claimant(units, document, snapshot.observed.get(name)) for name, document in snapshot.desired.items()
    )
    return ClaimIndex([*stored, *_unfinished_claimants(units, snapshot)])


def _recorded_claimant(units: RecordedUnits, document: DesiredUnit, observed: ObservedUnit | None) -> Claimant:
    """Return a recorded unit's claims. Earlier versions stored none, so these are derived from its source."""
    unit = document.unit
    applied = observed is not None and observed.receipt is not None
    claims = observed.claims if observed and observed.claims else document.claims
    if unit.kind == SCRIPT_KIND:
        claims = rules.script_claims(document, observed)
    elif claims is None and unit.uid is not None:
        claims = _derive_claims(units, document)
        if claims and applied:
            claims = dict.fromkeys(claims)
    refused = bool(observed and observed.condition and observed.condition.category == FailureCategory.OWNERSHIP)
    return Claimant(unit.environment, unit.name, unit.kind, claims, unit.uid, applied, refused=refused)


def _derive_claims(units: RecordedUnits, document: DesiredUnit) -> Claims | None:
    with suppress(NylError):
        return _document_claims(units, document)
    # The recorded commit can be gone after a force-push. The recorded spec with today's files is the best evidence.
    with suppress(NylError):
        return _document_claims(replace(units, source=units.workspace.head), document)
    return None


def _unfinished_claimants(units: RecordedUnits, snapshot: StateSnapshot) -> Iterator[Claimant]:
    """Yield the units that a live or killed run has started but not yet recorded on the state refs."""
    for run in snapshot.runs.values():
        for name, document in run.desired.items():
            checkpoint = run.checkpoints.get(name)
            if checkpoint is None or not checkpoint.removed:
                yield _recorded_claimant(units, document, checkpoint.observed if checkpoint else None)


def _environment_claimants(states: States, name: str) -> ClaimIndex | NylError:
    """Fetch the current claims of a declared environment, or return the error that prevents it."""
    states.invalidate()
    return _claimants(states, states.read_all([states.workspace.worktree.environments[name]]).get(name))
