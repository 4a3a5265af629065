"""The model of the source repository: what each commit declares, and the resources that it asks for.

A unit is identified by its first name, even after a rename:

    image     An idempotent Command. Its output is read by `bucket` and `db`.
    bucket    An idempotent Command with a teardown.
    account   A Command with a teardown. Neither step is idempotent.
    cache     Like `bucket`, but without inputs, and not declared at first.
    db        An OpenTofu unit. `task` is updated in place; its other resources are replaced when they change.

Two `deny` policies check the plans of `db`. Neither is declared at first:

    values     Forbids writing a value that starts with a certain number, such as version 2 of `task`.
    deletions  Forbids deleting or replacing a resource.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from functools import cached_property
from typing import NamedTuple

NOT_IDEMPOTENT = "account"
POLICIES = ("values", "deletions")


class Address(NamedTuple):
    """A resource. A Command has one, with an empty name."""

    unit: str
    resource: str = ""

    def __str__(self) -> str:
        return ".".join(filter(None, self))

    @property
    def updates_in_place(self) -> bool:
        return self.resource in ("", "task")


@dataclass(frozen=True)
class Unit:
    """A declaration. `names` ends with the current name. A new `generation` replaces resources of `db`."""

    names: tuple[str, ...]
    version: int = 1
    generation: int = 1
    replica: bool = False
    enabled: bool = True
    retain: bool = False
    filter: str = ""
    labeled: bool = True


@dataclass(frozen=True)
class Policy:
    """A declaration. With `selective`, it checks only a `labeled` unit. `values` forbids the number `forbidden`."""

    forbidden: int = 2
    selective: bool = False


Declaration = Unit | Policy
Declarations = Mapping[str, Declaration]
Units = Mapping[str, Unit]

CHANGES: dict[str, Callable[[Unit], Unit | None]] = {
    "add": lambda unit: unit,
    "remove": lambda unit: unit if unit.filter else None,
    "edit": lambda unit: replace(unit, version=unit.version + 1),
    "upgrade": lambda unit: replace(unit, generation=unit.generation + 1),
    "scale": lambda unit: replace(unit, replica=not unit.replica),
    "disable": lambda unit: replace(unit, enabled=False),
    "enable": lambda unit: replace(unit, enabled=True),
    "retain": lambda unit: replace(unit, retain=True),
    "unretain": lambda unit: replace(unit, retain=False),
    "rename": lambda unit: replace(unit, names=(*unit.names, f"{unit.names[0]}-{len(unit.names) + 1}")),
    "encrypt": lambda unit: replace(unit, filter="binary"),
    "encode": lambda unit: replace(unit, filter="text"),
    "unfilter": lambda unit: replace(unit, filter=""),
    "relabel": lambda unit: replace(unit, labeled=not unit.labeled),
}
POLICY_CHANGES: dict[str, Callable[[Policy], Policy | None]] = {
    "add": lambda policy: policy,
    "remove": lambda policy: None,
    "edit": lambda policy: replace(policy, forbidden=policy.forbidden + 1),
    "narrow": lambda policy: replace(policy, selective=True),
    "widen": lambda policy: replace(policy, selective=False),
}


@dataclass(frozen=True, eq=False)
class Commit:
    """A commit with its Git ID."""

    id: str
    declarations: Declarations
    parents: tuple[Commit, ...] = ()

    @cached_property
    def units(self) -> Units:
        return {name: each for name, each in self.declarations.items() if isinstance(each, Unit)}

    @cached_property
    def policies(self) -> Mapping[str, Policy]:
        return {name: each for name, each in self.declarations.items() if isinstance(each, Policy)}

    def ancestors(self) -> set[Commit]:
        """This commit and all that it contains."""
        return {self}.union(*(parent.ancestors() for parent in self.parents))

    def first_parents(self) -> list[Commit]:
        """The branch's commits, newest first."""
        return [self, *(self.parents[0].first_parents() if self.parents else ())]

    def last_declaration(self, name: str) -> Declaration | None:
        """The newest declaration up to this commit. After a merge, follow the side that removed it."""
        if name in self.declarations or not self.parents:
            return self.declarations.get(name)
        side = next((parent for parent in self.parents if name not in parent.declarations), self.parents[0])
        return side.last_declaration(name)

    def retains(self, unit: str) -> bool:
        declaration = self.last_declaration(unit)
        return declaration is not None and declaration.retain

    def deploys(self, unit: str) -> bool:
        return unit in self.units and self.units[unit].enabled

    def tears_down(self, unit: str) -> bool:
        return not (self.deploys(unit) or self.retains(unit) or unit in self.filtered)

    @property
    def filtered(self) -> list[str]:
        """The units whose declarations nyl cannot read."""
        return [name for name, unit in self.units.items() if unit.filter]

    def resources(self) -> dict[Address, str]:
        """The resources that this commit asks for, with their values."""
        image = self.units["image"]
        return {
            address: value
            for name, unit in self.units.items()
            if unit.enabled
            for address, value in _resources(name, unit, image)
        }

    def destroys(self, address: Address, value: str) -> bool:
        """Whether this commit asks to delete or replace a resource that has this value."""
        if address.unit in self.filtered or not self.deploys(address.unit):
            return self.tears_down(address.unit)
        wanted = self.resources().get(address)
        return wanted is None or (wanted != value and not address.updates_in_place)


def _resources(name: str, unit: Unit, image: Unit) -> Iterator[tuple[Address, str]]:
    reference = f"{image.generation}.{image.version}"
    if name == "db":
        yield Address(name, "task"), f"{unit.version}/{reference}"
        yield Address(name, "server"), str(image.generation)
        for resource in ("disk", "replica") if unit.replica else ("disk",):
            yield Address(name, resource), str(unit.generation)
    else:
        yield Address(name), {"image": reference, "bucket": f"{unit.version}/{reference}"}.get(name, str(unit.version))


def changed(commit: Commit, changes: str) -> Declarations:
    """The declarations after changes such as "retain db, disable db". "add" restores the last declaration."""
    declarations = dict(commit.declarations)
    for change in changes.split(", "):
        verb, name = change.split()
        verbs, first = (POLICY_CHANGES, Policy()) if name in POLICIES else (CHANGES, Unit((name,)))
        if verb == "add":
            declarations.setdefault(name, commit.last_declaration(name) or first)
        if name in declarations and (declaration := verbs[verb](declarations.pop(name))):
            declarations[name] = declaration
    return declarations


class ConflictError(Exception):
    """Both sides of a merge changed the same thing."""


def merged(base: Declarations, ours: Declarations, theirs: Declarations) -> Declarations | None:
    """A three-way merge, field by field, or None after a conflict."""
    try:
        result = {name: _merged_fields(base.get(name), ours.get(name), theirs.get(name)) for name in {**ours, **theirs}}
    except ConflictError:
        return None
    return {name: declaration for name, declaration in result.items() if declaration}


def _merged_fields(
    base: Declaration | None, ours: Declaration | None, theirs: Declaration | None
) -> Declaration | None:
    if base and ours and theirs:
        sides = [asdict(side) for side in (base, ours, theirs)]
        return type(base)(**{name: _merged_value(*(side[name] for side in sides)) for name in sides[0]})
    return _merged_value(base, ours, theirs)


def _merged_value(base, ours, theirs):
    if ours == base:
        return theirs
    if theirs in (base, ours):
        return ours
    raise ConflictError


def unit_of(name: str) -> str:
    """The first name of a unit that may have been renamed."""
    return name.partition("-")[0]
