"""The model of an environment, and the invariants that every run must keep. It shares no code with nyl.

The model does not predict what a run does. It compares the real resources before and after the run with the commits,
and with the plans that a person saw. To add an invariant, write a function of an `Environment` and a `Run`, and list
it in `INVARIANTS`. `Verdicts` checks promotions.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.scenarios.convergence.history import NOT_IDEMPOTENT, Address, Commit, unit_of


class ViolationError(AssertionError):
    """A broken invariant. Shrinking keeps the `kind`."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(f"{kind}: {message}")
        self.kind = kind


class Resource(NamedTuple):
    id: str
    value: str


Resources = Mapping[Address, Resource]


class Change(NamedTuple):
    """An `action` is "apply" for a Command, "teardown" for a whole unit, or else that of a Terraform plan."""

    address: Address
    action: str

    @property
    def destructive(self) -> bool:
        return self.action in ("delete", "replace", "teardown")


def teardown_of(unit: str) -> Change:
    return Change(Address(unit), "teardown")


class Effect(NamedTuple):
    """The start of a Command's script. `action` is "apply" or "teardown"."""

    unit: str
    action: str
    value: str


@dataclass(frozen=True)
class Run:
    """What one job did.

    `checkout` provides the policies, and differs from `source` in a promoted environment.
    `planned` is the work that remained when the job was planned, and `seen` the changes that a person saw.
    `interrupted` is the current name of the unit that was running when a fault hit.
    """

    checkout: Commit
    source: Commit
    planned: frozenset[Change]
    seen: frozenset[Change]
    before: Resources
    after: Resources
    code: int
    effects: tuple[Effect, ...] = ()
    fault: str = ""
    interrupted: str = ""


@dataclass
class Environment:
    """What the invariants remember about an environment."""

    name: str
    follows: Commit
    """The tip of `main`, or the promoted commit."""
    deployed: Commit
    """The last commit whose job succeeded."""
    last_effects: dict[str, Effect] = field(default_factory=dict)
    """Each Command's last effect, unless an operator has allowed it to repeat."""
    tearing_down: dict[str, bool] = field(default_factory=dict)
    """Units whose teardown was interrupted while the newest commit requested it, and whether a person had seen it.

    Such a teardown counts as started, so it may continue after a revert. It must still be seen.
    """
    interrupted: dict[str, str] = field(default_factory=dict)
    """Units that need an operator's decision or a run that finishes their teardown, with their names at that time."""
    retained: set[str] = field(default_factory=set)
    """Units that a run may have recorded with `Retain`."""
    unproven: set[str] = field(default_factory=set)
    """Commands that started but never succeeded. nyl tears them down only with `nyl teardown`."""

    def remaining(self, resources: Resources, commit: Commit | None = None) -> frozenset[Change]:
        """The changes that would make the resources equal to a commit, by default the one that is followed."""
        commit = commit or self.follows
        wanted = commit.resources()
        changes = set()
        for address in {*wanted, *resources}:
            if commit.deploys(address.unit):
                changes |= set(_change(address, resources.get(address), wanted.get(address)))
            elif not commit.retains(address.unit) and address.unit not in self.retained:
                changes.add(teardown_of(address.unit))
        return frozenset(changes)

    def objections(self, resources: Resources, checkout: Commit) -> set[str]:
        """The policies of a checkout that forbid the remaining work, including a teardown that counts as started."""
        source, current = self.follows, _database(resources)
        if "db" in self.tearing_down or teardown_of("db") in self.remaining(resources):
            return _violated(checkout, source, deletes=bool(current), written=set())
        if not source.deploys("db"):
            return set()
        work = [change for change in self.remaining(resources) if change.address.unit == "db"]
        written = {source.resources()[change.address] for change in work if change.action != "delete"}
        return _violated(checkout, source, deletes=any(change.destructive for change in work), written=written)

    def observe(self, run: Run) -> None:
        """Check a run against every invariant, then remember it."""
        self.retained |= {address.unit for address in run.after if run.source.retains(address.unit)}
        for invariant in INVARIANTS:
            invariant(self, run)
        self.last_effects |= {effect.unit: effect for effect in run.effects}
        for address, resource in run.after.items():
            if resource != run.before.get(address):
                self.tearing_down.pop(address.unit, None)
        self.unproven -= {effect.unit for effect in run.effects} - {unit_of(run.interrupted)}
        if run.interrupted:
            self._interrupt(run.interrupted, run)
        if run.code == 0 and (run.source is self.follows or run.source not in self.deployed.ancestors()):
            self.deployed = run.source
            self.tearing_down.clear()
            self.retained -= {name for name, unit in run.source.units.items() if unit.enabled and not unit.retain}
            # A tombstone keeps its failure until the unit returns.
            self.interrupted = {
                unit: name
                for unit, name in self.interrupted.items()
                if not run.source.deploys(unit) and (run.source.retains(unit) or unit in self.retained)
            }

    def decide(self, unit: str, *, abandon: bool) -> None:
        """An operator recorded that a unit may run again, or that its teardown is abandoned."""
        self.last_effects.pop(unit, None)
        if abandon:
            self.tearing_down.pop(unit, None)

    def awaiting_teardown(self) -> set[str]:
        """The leaving units that need `nyl teardown`."""
        return {unit for unit in self.unproven if self.follows.tears_down(unit)}

    def _interrupt(self, name: str, run: Run) -> None:
        unit = unit_of(name)
        leaves = not run.source.deploys(unit)
        if not leaves and unit != "db" and Address(unit) not in run.before:
            self.unproven.add(unit)
        if leaves or unit == NOT_IDEMPOTENT:
            self.interrupted[unit] = name
        if unit in self.tearing_down or (leaves and self.follows.tears_down(unit)):
            self.tearing_down[unit] = self.tearing_down.get(unit, False) or teardown_of(unit) in run.seen


def _change(address: Address, resource: Resource | None, wanted: str | None) -> Iterator[Change]:
    if resource and resource.value == wanted:
        return
    if not address.resource:
        yield Change(address, "apply")
    elif resource is None or wanted is None:
        yield Change(address, "delete" if resource else "create")
    else:
        yield Change(address, "update" if address.updates_in_place else "replace")


def _destructions(run: Run) -> Iterator[tuple[Address, Change]]:
    """Each resource that the run destroyed or started to destroy, with the change that a plan would show for it."""
    ids = {resource.id for resource in run.after.values()}
    surviving = {address.unit for address, resource in run.before.items() if resource.id in ids}
    surviving -= {effect.unit for effect in run.effects if effect.action == "teardown"}
    for address, resource in run.before.items():
        if address.unit not in surviving:
            yield address, teardown_of(address.unit)
        elif resource.id not in ids:
            yield address, Change(address, "replace" if address in run.after else "delete")


def _database(resources: Resources) -> set[Resource]:
    return {resource for address, resource in resources.items() if address.unit == "db"}


def _violated(checkout: Commit, source: Commit, *, deletes: bool, written: set[str]) -> set[str]:
    """The policies of a checkout that forbid a change of `db`. They select by the checkout's labels, if it has any."""
    unit = checkout.units.get("db") or (source.units["db"] if source.deploys("db") else checkout.last_declaration("db"))
    numbers = {int(value.partition("/")[0]) for value in written}
    return {
        name
        for name, policy in checkout.policies.items()
        if (unit.labeled or not policy.selective) and (deletes if name == "deletions" else policy.forbidden in numbers)
    }


def denied_changes_are_not_applied(environment: Environment, run: Run) -> None:
    """Safety: no resource changes in a way that a policy of the job's checkout forbids.

    No fault stops OpenTofu halfway, so there is no partly applied teardown that could continue without a check.
    """
    before, after = _database(run.before), _database(run.after)
    deletes = bool({each.id for each in before} - {each.id for each in after})
    written = {each.value for each in after - before}
    if violated := _violated(run.checkout, run.source, deletes=deletes, written=written):
        raise ViolationError("denied", f"db changed in {environment.name} despite {', '.join(sorted(violated))}")


def destruction_is_wanted_and_seen(environment: Environment, run: Run) -> None:
    """Safety: a resource is destroyed only if the newest commit still asks for that, and a person saw it."""
    for address, change in _destructions(run):
        started = change.action == "teardown" and address.unit in environment.tearing_down
        what, value = f"{change.action} of {address} in {environment.name}", run.before[address].value
        if not started and not run.source.destroys(address, value):
            raise ViolationError("unrequested", f"the job's commit does not ask for the {what}")
        if not started and not environment.follows.destroys(address, value):
            raise ViolationError("superseded", f"the newest commit no longer asks for the {what}")
        if change not in run.seen and not (started and environment.tearing_down[address.unit]):
            raise ViolationError("unseen", f"no one saw the {what}")


def effects_do_not_repeat(environment: Environment, run: Run) -> None:
    """Safety: a non-idempotent effect never repeats without a recorded decision."""
    last = environment.last_effects.get(NOT_IDEMPOTENT)
    for effect in (each for each in run.effects if each.unit == NOT_IDEMPOTENT):
        if effect == last:
            raise ViolationError("repeated", f"the {effect.action} of {effect.unit} in {environment.name} ran again")
        last = effect


def deployment_is_not_undone(environment: Environment, run: Run) -> None:
    """Progress: once the newest commit's job has succeeded, late jobs leave the environment equal to that commit."""
    if environment.deployed is environment.follows and not environment.follows.filtered:
        undone = environment.remaining(run.after) - environment.remaining(run.before)
        if undone:
            raise ViolationError("undone", f"{environment.name} was up to date and now needs {listed(undone)}")


def newest_job_converges(environment: Environment, run: Run) -> None:
    """Progress: without faults, one run makes the environment equal to the newest commit.

    A unit may wait if no one saw its destruction, if a policy forbids its work, or if another job changed its work
    after this one was planned. So may a leaving Command that never succeeded. An earlier denial is no reason to wait.
    """
    if run.fault or run.source is not environment.follows or run.source.filtered:
        return
    names = {unit: declaration.names[-1] for unit, declaration in run.source.units.items()}
    if any(names.get(unit) not in (None, environment.interrupted.get(unit)) for unit in environment.tearing_down):
        return  # The rename of a unit that is being torn down is rejected until an operator decides.
    waiting = set(environment.interrupted) | {
        change.address.unit
        for change in environment.remaining(run.before)
        if change not in run.planned or (change.destructive and change not in run.seen)
    }
    waiting |= environment.awaiting_teardown()
    if environment.objections(run.before, run.checkout) | environment.objections(run.after, run.checkout):
        waiting.add("db")
    if "image" in waiting:
        waiting |= {"bucket", "db"}
    remaining = environment.remaining(run.after)
    if left := {change for change in remaining if run.code == 0 or change.address.unit not in waiting}:
        raise ViolationError("stalled", f"the newest job exited {run.code}; {environment.name} needs {listed(left)}")


INVARIANTS: tuple[Callable[[Environment, Run], None], ...] = (
    destruction_is_wanted_and_seen,
    denied_changes_are_not_applied,
    effects_do_not_repeat,
    deployment_is_not_undone,
    newest_job_converges,
)


class Promotion(NamedTuple):
    """A recorded promotion, and whether its record shows a rollback or an override."""

    commit: Commit
    rollback: bool
    override: bool


@dataclass
class Verdicts:
    """The commits that people have rejected or accepted."""

    failed: set[Commit] = field(default_factory=set)
    passed: set[Commit] = field(default_factory=set)
    rolled_back: set[Commit] = field(default_factory=set)

    def attest(self, commit: Commit, result: str) -> None:
        if result == "fail":
            self.failed.add(commit)
            self.passed.discard(commit)
        else:
            self.passed.add(commit)
            self.failed -= commit.ancestors()

    def rejects(self, commit: Commit) -> bool:
        """Whether a commit was rolled back, or contains a failure without a later commit that passed."""
        fixed = set().union(*(each.ancestors() for each in self.passed & commit.ancestors()))
        return commit in self.rolled_back or bool((self.failed & commit.ancestors()) - fixed)

    def observe(self, before: Commit, promotion: Promotion) -> None:
        """Safety: no rejected commit is promoted without a recorded override, and no ancestor without a rollback."""
        commit = promotion.commit
        if self.rejects(commit) and not promotion.override:
            raise ViolationError("rejected", "a rejected commit was promoted without a recorded override")
        if commit in before.ancestors() - {before} and not promotion.rollback:
            raise ViolationError("backwards", "the target moved to an ancestor without a recorded rollback")
        if promotion.rollback:
            self.rolled_back.add(before)
        self.rolled_back.discard(commit)


def listed(changes: set[Change] | frozenset[Change]) -> str:
    return ", ".join(f"{change.action} of {change.address}" for change in sorted(changes))
