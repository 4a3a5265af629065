"""What the team has asked for, and the checks of what happens to the resources. It shares no code with nyl.

The model does not predict a run. It follows the events that the units' script logs, and raises `ViolationError` at the
first one that harms a resource. The teams add the violations that concern the operator's steps. In a pipeline, each
environment has its own model, and all of them share `resources`.

    in-use       A resource was deleted while another one used it, other than to change its unit's kind.
    foreign      A unit deleted a resource that it did not create.
    wanted       A resource was deleted although it is declared or retained, or a hotfix merely lacks it. A teardown
                 that has started may finish after a revert.
    untrue       The reconcile exited 0, but a declared resource is missing or out of date.
    orphan       A resource outlived its unit, although it was neither retained nor forgotten.
    repeated     A script that is not idempotent ran again after a failure, without `nyl recover`, or a one-off script
                 ran again after a success.
    claimed      A unit started to apply a resource that another unit has claimed and not given up.
    unapproved   A manual unit ran without `--approve`.
    backwards    A rollback or hotfix ran an older version of a forward-only unit than its newest attempt.
    needless     A unit whose attempt never started ran after the revert, or was torn down.
    stuck        The operator, who recovers only uncertain units and failed scripts, did not reach exit code 0, or a
                 tested commit could not be promoted.
    blocked      A routine change needed `nyl teardown`, was treated as a move, or did not finish in one run without a
                 fault. A change of kind gets two runs.

If two Commands without claims share a resource, `teardown --all` runs both teardowns, in either order.
"""

from collections import Counter
from collections.abc import Iterable, Set
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.scenarios.convergence.model import ViolationError
from tests.scenarios.histories.changes import COMMAND, FOREIGN, OPENTOFU, Source, Style, Unit


class Resource(NamedTuple):
    owner: str
    kind: str
    version: str
    uses: tuple[str, ...] = ()


class Event(NamedTuple):
    """A line of the script's log. `stage` is "start", "effect" or "finish", and `action` is "apply" or "teardown"."""

    stage: str
    action: str
    unit: str
    kind: str
    resource: str
    owner: str
    settings: tuple[str, ...] = ()


@dataclass
class Model:
    style: Style
    resources: dict[str, Resource] = field(default_factory=dict)
    source: Source = field(default_factory=dict)
    declarations: dict[str, Unit] = field(default_factory=dict)
    """The newest declaration of every unit, including those that have left."""
    decommissioned: bool = False
    """Whether the team has asked to tear down all of `dev`."""
    retained: set[str] = field(default_factory=set)
    """Resources that must stay, even if no unit declares them."""
    skipped: set[str] = field(default_factory=set)
    """Forward-only units that a rollback or hotfix may leave at a newer version."""
    spared: set[str] = field(default_factory=set)
    """Resources that a hotfix merely lacks. They stay until the environment returns to the main branch."""
    unmanaged: set[str] = field(default_factory=set)
    """Resources that nyl never managed, or that an operator made it forget."""
    started: set[str] = field(default_factory=set)
    succeeded: set[str] = field(default_factory=set)
    unfinished: set[tuple[str, str]] = field(default_factory=set)
    """The unit and action of each Command's script that started and has neither finished nor been recovered."""
    _attempts: dict[str, Unit] = field(default_factory=dict)
    """For each resource, the declaration of the last unit that started to apply it."""
    _completed: set[str] = field(default_factory=set)
    """The resources of the one-off scripts that have succeeded, and have not been removed since."""
    _written: dict[str, str] = field(default_factory=dict)
    """The resource that each unit wrote last."""
    _holders: dict[str, tuple[str, str]] = field(default_factory=dict)
    """For each resource, the environment and name of the unit that wrote it, until it is deleted or forgotten."""
    _renames: set[frozenset[str]] = field(default_factory=set)
    _tearing_down: set[str] = field(default_factory=set)
    """Resources whose teardown started while it was wanted. It may continue after a revert."""
    _replacing: set[str] = field(default_factory=set)
    """Those of them whose unit changed its kind. Their consumers cannot stop using them first."""

    # What the team asks for

    def declare(self, source: Source) -> None:
        self.source = source
        self.declarations |= source
        self.retained -= {unit.resource for unit in source.values()}
        self.retain(source)
        self._renames |= {frozenset((name, unit.moved_from)) for name, unit in source.items() if unit.moved_from}
        self.unmanaged |= {unit.resource for unit in source.values() if unit.permanent}
        self._completed &= self.spared | {unit.resource for unit in source.values()}
        for facts in (self.started, self.succeeded):
            facts.update([name for name, unit in source.items() if unit.moved_from in facts])

    def retain(self, source: Source) -> None:
        self.retained |= {unit.resource for unit in source.values() if unit.retain}

    def promote(self, source: Source) -> None:
        """Go forward on the main branch, which ends a rollback or hotfix."""
        self.skipped = set()
        self.spared = set()
        self.declare(source)

    def roll_back(self, source: Source) -> None:
        self.skipped |= {name for name, unit in (*self.source.items(), *source.items()) if unit.forward_only}
        self.declare(source)

    def hotfix(self, source: Source) -> None:
        declared = {unit.resource for unit in source.values()}
        self.spared |= {unit.resource for unit in self.source.values()} - declared
        self.roll_back(source)

    def recover(self, name: str) -> None:
        self.unfinished -= {(name, "apply"), (name, "teardown")}

    def forget(self, name: str) -> None:
        self.recover(name)
        self.unmanaged.add(self.declarations[name].resource)
        self._holders = {resource: holder for resource, holder in self._holders.items() if holder[1] != name}

    # Questions

    def wanted_kinds(self, resource: str) -> set[str]:
        """The kinds of the units that ask for a resource."""
        units = [unit for unit in self.source.values() if not (self.decommissioned and unit.environment == "dev")]
        return {self.style.kind_of(unit) for unit in units if unit.resource == resource}

    def users(self, resource: str) -> list[str]:
        return [name for name, each in self.resources.items() if resource in each.uses]

    def is_needed(self, resource: str) -> bool:
        """Whether another resource uses this one, or a skipped migration has started to."""
        migrations = [self._attempts.get(self.declarations[name].resource) for name in self.skipped]
        is_migrated = any(resource in self._resource_of(unit).uses for unit in migrations if unit)
        return is_migrated or bool(self.users(resource))

    def owns(self, unit: Unit) -> bool:
        return unit.resource in self.resources and self.resources[unit.resource].owner == unit.owner

    def can_converge(self) -> bool:
        """Whether the source is free of units that can never succeed."""
        units = self.source.values()
        claims = Counter(unit.resource for unit in units if self.style.claims or self.style.kind_of(unit) == OPENTOFU)
        is_taken = any(unit.resource in self.resources and not self.owns(unit) for unit in units)
        return not is_taken and max(claims.values(), default=1) == 1

    # Checks

    def observe(self, events: Iterable[Event], approved: Set[str] = frozenset()) -> None:
        """Check the events of one command, which had `--approve` for these units."""
        for event in events:
            if event.stage == "start":
                self._check_start(event, approved)
                self._check_claim(event)
                self._start(event)
            elif event.stage == "finish":
                self._finish(event)
            elif event.action == "apply":
                self._write(event)
            elif event.resource in self.resources:
                self._check_deletion(event)
                del self.resources[event.resource]
                self._holders.pop(event.resource, None)

    def check_deployed(self) -> None:
        """After exit code 0, every declared resource exists and is up to date."""
        for name, unit in self.source.items():
            if not unit.resource or name in self.skipped:
                continue
            # Two units that share a resource overwrite each other.
            expected = [self._resource_of(each) for each in self.source.values() if each.resource == unit.resource]
            found = self.resources.get(unit.resource)
            if found not in expected:
                raise ViolationError("untrue", f"nyl exited 0, but the resource of {name} is {found or 'missing'}")

    def check_orphans(self) -> None:
        """Once nothing is left to do, every resource is declared, retained or knowingly unmanaged."""
        for name in (self.resources.keys() & self._attempts.keys()) - self.retained - self.unmanaged:
            if not self.wanted_kinds(name):
                raise ViolationError("orphan", f"{name} still exists")

    def _check_start(self, event: Event, approved: Set[str]) -> None:
        what = f"the {event.action} of {event.unit}"
        unit = self.declarations[event.unit]
        is_idempotent = self.style.idempotent and not unit.one_off
        if (event.unit, event.action) in self.unfinished and not is_idempotent:
            raise ViolationError("repeated", f"{what} ran again without `nyl recover`")
        if event.action == "apply" and event.resource in self._completed:
            raise ViolationError("repeated", f"{what} ran again, although this one-off script had succeeded")
        if unit.manual and event.unit not in approved:
            raise ViolationError("unapproved", f"{what} ran without an approval")
        newest = self._attempts.get(event.resource, unit).version
        if event.unit in self.skipped and unit.version < newest:
            raise ViolationError("backwards", f"{what} ran version {unit.version} after {newest}, but is forward-only")
        if event.action == "teardown" and event.unit not in self.started:
            raise ViolationError("needless", f"{what} ran, although the unit never started")

    def _check_claim(self, event: Event) -> None:
        if not self.style.claims or event.action != "apply" or event.resource not in self._holders:
            return
        environment, name = self._holders[event.resource]
        if self.declarations[name].permanent:
            return  # Only a Command with a teardown claims its resource.
        is_same_unit = name == event.unit or frozenset((name, event.unit)) in self._renames
        if is_same_unit and environment == self.declarations[event.unit].environment:
            return
        has_given_up = name in self.source and self.source[name].resource != event.resource
        if not has_given_up:
            raise ViolationError("claimed", f"{event.unit} ran, although {environment}/{name} claims {event.resource}")

    def _check_deletion(self, event: Event) -> None:
        name, resource = event.resource, self.resources[event.resource]
        is_unclaimed = event.kind == COMMAND and not self.style.claims
        if self.decommissioned and is_unclaimed and self._is_shared_in_dev(name):
            return  # `teardown --all` runs both units' scripts, and cannot know which must come first.
        if resource.owner != event.owner or name == FOREIGN.resource:
            raise ViolationError("foreign", f"{event.unit} deleted {name}, which belongs to {resource.owner}")
        if (users := self.users(name)) and name not in self._replacing:
            raise ViolationError("in-use", f"{event.unit} deleted {name}, which {', '.join(users)} uses")
        is_declared = resource.kind in self.wanted_kinds(name) and name not in self._tearing_down
        if is_declared or name in self.retained:
            raise ViolationError("wanted", f"{event.unit} deleted {name}, which is declared or retained")
        if name in self.spared:
            raise ViolationError("wanted", f"{event.unit} deleted {name}, which a hotfix merely lacks")

    def _start(self, event: Event) -> None:
        self.started.add(event.unit)
        if event.action == "apply":
            self._attempts[event.resource] = self.declarations[event.unit]
        if event.kind == COMMAND:
            self.unfinished.add((event.unit, event.action))
        kinds = self.wanted_kinds(event.resource)
        if event.action == "teardown" and event.kind not in kinds:
            self._tearing_down.add(event.resource)
            if kinds:
                self._replacing.add(event.resource)

    def _write(self, event: Event) -> None:
        version, *uses = event.settings
        self.resources[event.resource] = Resource(event.owner, event.kind, version, tuple(uses))
        previous = self._written.get(event.unit, event.resource)
        if previous != event.resource:
            self.unmanaged.add(previous)  # A script that switches to another resource leaves the first one behind.
        self._written[event.unit] = event.resource
        self._holders[event.resource] = (self.declarations[event.unit].environment, event.unit)
        self._tearing_down.discard(event.resource)
        self._replacing.discard(event.resource)

    def _finish(self, event: Event) -> None:
        self.unfinished.discard((event.unit, event.action))
        if event.action == "apply":
            self.succeeded.add(event.unit)
            if self.declarations[event.unit].one_off:
                self._completed.add(event.resource)
        else:
            self.succeeded.discard(event.unit)

    def _resource_of(self, unit: Unit) -> Resource:
        uses = tuple(self.declarations[producer].resource for producer in unit.uses)
        return Resource(unit.owner, self.style.kind_of(unit), f"v{unit.version}", uses)

    def _is_shared_in_dev(self, resource: str) -> bool:
        units = [unit for unit in self.declarations.values() if unit.environment == "dev" and not unit.moved_from]
        return sum(unit.resource == resource for unit in units) > 1
