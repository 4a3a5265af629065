"""Describe the resources that a unit claims, and find those that two units share.

Two units on one Terraform state would destroy each other's resources, so each unit records its `Claims`. They map a
resource's name, such as a state's location, to one of three values:

    "lineage 4f2a, serial 5"   It exists. The *instance id*, here the lineage, stays the same if the state moves. The
                               optional *serial* increases with each change.
    UNKNOWN_ID, which is None  It has existed, but its id is unknown: a script or an older nyl release claimed it.
    ABSENT, which is ""        It is only reserved: it does not exist yet, or its driver reports no id.

A claim with one of the first two values is *established*. A name that ends with `/` also claims every name that starts
with it. A *script* is a Command unit, which lists its claims in `spec.claims`. Other units get theirs from the driver.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.sentences import CommandLine, command
from nyl.core.structs import replace
from nyl.engine.model.traits import DriverTraits, traits_of
from nyl.engine.rules.resources.attempts import last_success, may_exist
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import Claims, Data, DesiredUnit, ObservedUnit
from nyl.units.outcomes import FailureCategory
lazy from nyl.units.claims import ABSENT, split_serial

UNKNOWN_ID = None
_EARLIER_REFUSAL = re.compile(r", but unit (\S+) owns it")
"""Up to 0.2.0, nyl stored a refused claim's owner only in this sentence."""


class Claimant(Struct, frozen=True):
    """A unit and its claims: either a *declaration* in a commit, or a unit that is recorded in the state."""

    environment: str
    name: str
    api_version: str
    kind: str
    claims: Claims | None
    """None if they are only known at run time."""
    uid: str | None = None
    """None for a declaration."""
    applied: bool = False
    """Whether the unit has a receipt."""
    location: Location | None = None
    sources: frozenset[str] = frozenset()
    """The path and content digest of each source directory of a declaration, such as its Terraform module."""
    had_conflict: bool = False
    """Whether an ownership check stopped the unit's last recorded attempt."""
    namespace: object = None
    """The driver's `claims` method. Drivers that share it, such as Terraform and OpenTofu, name resources alike."""
    former_names: tuple[str, ...] = ()
    """A declaration's `movedFrom`."""

    def __str__(self) -> str:
        return self.address + (f" ({self.location})" if self.location else "")

    @property
    def address(self) -> str:
        """The unit as `environment/unit`."""
        return f"{self.environment}/{self.name}"

    @property
    def traits(self) -> DriverTraits:
        """The traits of the unit's kind."""
        return traits_of(self)

    @property
    def declaration(self) -> tuple[str, str, str]:
        """The key of the unit's declaration: its environment, name and kind."""
        return self.environment, self.name, self.kind

    @property
    def has_had_resources(self) -> bool:
        """Whether the unit has a receipt or an established claim."""
        return self.applied or bool(established(self.claims))

    def is_same_unit(self, other: Claimant) -> bool:
        """Compare recorded units by uid, which survives a rename, and declarations by address and kind."""
        if self.uid and other.uid:
            return self.uid == other.uid
        return self.declaration == other.declaration


Declarations = Mapping[tuple[str, str, str], Claimant]
"""A commit's units by `Claimant.declaration`."""


def established(claims: Claims | None) -> dict[str, str | None]:
    """Return the claims on resources that are known to have existed."""
    return {resource: instance for resource, instance in (claims or {}).items() if instance != ABSENT}


def instance_ids(claims: Claims | None) -> dict[str, str | None]:
    """Return the claims without their serials."""
    return {resource: split_serial(instance)[0] for resource, instance in (claims or {}).items()}


def shared_resource(ours: Claims | None, theirs: Claims | None) -> str | None:
    """Describe the first resource that both sets of claims include, by its name or by its instance id."""
    for resource, instance in instance_ids(ours).items():
        for other, other_instance in instance_ids(theirs).items():
            if _includes(resource, other) or _includes(other, resource):
                return resource
            if instance and instance == other_instance:
                return f"{resource}, which has the same {instance} as {other}"
    return None


def named_claims(spec: Data) -> Claims:
    """Return the claims in a script's spec."""
    return dict.fromkeys(spec.get("claims", ()), ABSENT)


def script_claims(document: DesiredUnit, observed: ObservedUnit | None) -> Claims:
    """Return a recorded script's claims. Those of its last success are established, and any others are only reserved.

    They are read from its recorded specs, because a user can edit `spec.claims` without running the script.
    """
    if not may_exist(document, observed):
        return {}
    succeeded = last_success(document, observed)
    applied = named_claims(succeeded.spec) if succeeded else {}
    return {**named_claims(document.spec), **dict.fromkeys(applied, UNKNOWN_ID)}


def without_dropped_claims(owner: Claimant, declared: Mapping[str, RenderedUnit]) -> Claimant:
    """Limit a recorded script to the claims that it still declares, so that two scripts can swap their resources."""
    unit = declared.get(owner.name)
    if unit is None or not (owner.traits.declares_claims and traits_of(unit).declares_claims):
        return owner
    kept = named_claims(unit.spec)
    return replace(owner, claims={name: instance for name, instance in (owner.claims or {}).items() if name in kept})


class ClaimIndex:
    """Finds the claimants that `shared_resource` can match, without comparing every pair."""

    def __init__(self, units: Iterable[Claimant] = ()) -> None:
        self._units: list[Claimant] = []
        self._by_resource = defaultdict[str, set[int]](set)
        self._by_directory = defaultdict[str, set[int]](set)
        self._by_instance = defaultdict[str | None, set[int]](set)
        for unit in units:
            self.add(unit)

    def __iter__(self) -> Iterator[Claimant]:
        return iter(self._units)

    def add(self, unit: Claimant) -> None:
        """Index a unit by its claims."""
        position = len(self._units)
        self._units.append(unit)
        for resource, instance in instance_ids(unit.claims).items():
            self._by_resource[resource].add(position)
            for directory in _directories(resource):
                self._by_directory[directory].add(position)
            if instance:
                self._by_instance[instance].add(position)

    def candidates(self, claims: Claims) -> list[Claimant]:
        """Return the units that may share a resource with `claims`, in the order they were added."""
        positions: set[int] = set()
        for resource, instance in instance_ids(claims).items():
            positions.update(self._by_resource[resource], self._by_directory[resource], self._by_instance[instance])
            positions.update(*(self._by_resource[directory] for directory in _directories(resource)))
        return [self._units[position] for position in sorted(positions)]


def recorded_owner(observed: ObservedUnit | None) -> str | None:
    """If a unit's last execution failed because another unit owns its resource, return that `environment/unit`."""
    condition = observed.condition if observed else None
    if condition is None or condition.category != FailureCategory.OWNERSHIP:
        return None
    if condition.owner is not None:
        return condition.owner
    match = _EARLIER_REFUSAL.search(condition.reason)
    return match[1] if match else None


def forget_command(unit: Claimant, *, claims: bool = False) -> CommandLine:
    """Return the command that makes nyl forget a unit, or only its `claims`."""
    return command("state forget", unit.environment, unit=unit.name, claims=claims)


def claim_error(unit: Claimant, message: str, fix: str, code: Code = Code.RESOURCE_CLAIMED) -> NylError:
    """Build an error about a unit's claims."""
    return NylError(code, message, fix, environment=unit.environment, unit=unit.name, location=unit.location)


def _includes(resource: str, other: str) -> bool:
    return resource == other or (resource.endswith("/") and other.startswith(resource))


def _directories(resource: str) -> list[str]:
    """Return the prefixes that also claim a resource: `a/` and `a/b/` for `a/b/c`."""
    return [resource[: index + 1] for index, character in enumerate(resource) if character == "/"]
