"""The units that every history starts with, and the changes that a team merges.

    key <- db <- app <- check        cdn

Each unit manages one resource, which uses the resources of the unit's producers. The smoke test `check` has neither a
resource nor a teardown. The resource `billing` belongs to another team.
"""

from collections.abc import Mapping
from dataclasses import dataclass, fields, replace

COMMAND = "Command"
OPENTOFU = "OpenTofu"


@dataclass(frozen=True)
class Unit:
    """A declaration. The unit tags its resource with `owner`, and fails if the resource has another owner."""

    resource: str
    owner: str
    uses: tuple[str, ...] = ()
    version: int = 1
    environment: str = "dev"
    moved_from: str = ""
    retain: bool = False
    manual: bool = False
    forward_only: bool = False
    other_kind: bool = False
    """Whether it is an OpenTofu unit among Commands, or the reverse."""
    broken: bool = False
    """Whether a typo stops it before its first effect."""
    permanent: bool = False
    """Whether it is a Command without a teardown, such as a build or a migration."""
    one_off: bool = False
    """Whether its script must succeed only once, in every style."""
    attests: bool = False
    """Whether it is a test that reports a pass, and has `rerun: true` on the units that it uses."""

    def __str__(self) -> str:
        names = [each.name for each in fields(self) if getattr(self, each.name) != each.default]
        return " ".join(f"{name}={getattr(self, name)}" for name in names)


Source = Mapping[str, Unit]


@dataclass(frozen=True)
class Style:
    """How a project writes its units. With `depends_on`, consumers do not read their producers' outputs."""

    kind: str = COMMAND
    idempotent: bool = True
    depends_on: bool = False
    claims: bool = False
    """Whether each Command with a teardown claims its resource."""

    def kind_of(self, unit: Unit) -> str:
        if unit.permanent or not unit.resource:
            return COMMAND
        if unit.other_kind:
            return OPENTOFU if self.kind == COMMAND else COMMAND
        return self.kind


STYLES = {
    "idempotent": Style(),
    "once": Style(idempotent=False),
    "ordered": Style(depends_on=True),
    "tofu": Style(OPENTOFU),
    "claimed": Style(claims=True),
}

BASE: Source = {
    "key": Unit("key", "key"),
    "db": Unit("db", "db", ("key",)),
    "app": Unit("app", "app", ("db",)),
    "check": Unit("", "", ("app",)),
    "cdn": Unit("cdn", "cdn"),
}
FOREIGN = Unit("billing", "finance")


def edit(source: Source, name: str, **values: object) -> Source:
    return {**source, name: replace(source[name], **values)}


def add(source: Source, name: str, like: Unit | None = None, **values: object) -> Source:
    """Add a consumer of `key`, or a copy of another unit."""
    return {**source, name: replace(like or Unit(name, name, ("key",)), **values)}


def remove(source: Source, *names: str) -> Source:
    """Remove units and the references to them."""
    return {
        name: replace(unit, uses=tuple(producer for producer in unit.uses if producer not in names))
        for name, unit in source.items()
        if name not in names
    }


def substitute(source: Source, old: str, new: str, like: Unit | None = None, **values: object) -> Source:
    """Replace a unit with another one, and point its consumers at that."""
    units = {
        name: replace(unit, uses=tuple(new if producer == old else producer for producer in unit.uses))
        for name, unit in source.items()
        if name != old
    }
    return add(units, new, like, **values)


@dataclass(frozen=True)
class Change:
    """The commits of a change, and the units with work to do, which a fault can hit.

    Without a fault, a routine change must finish in `runs` runs. The others are mistakes, which nyl may stop.
    """

    commits: tuple[Source, ...]
    targets: tuple[str, ...]
    routine: bool
    runs: int = 1
    kept: int = 0
    """The number of commits that a pipeline's rollback does not undo."""


def routine(targets: str, *commits: Source, runs: int = 1, kept: int = 0) -> Change:
    return Change(commits, tuple(targets.split()), routine=True, runs=runs, kept=kept)


def mistake(targets: str, *commits: Source) -> Change:
    return Change(commits, tuple(targets.split()), routine=False)


_RETAINED_DB = edit(BASE, "db", retain=True)

CHANGES = {
    "edit-producer": routine("db", edit(BASE, "db", version=2)),
    "edit-consumer": routine("app", edit(BASE, "app", version=2)),
    "add-unit": routine("cache", add(BASE, "cache")),
    "add-producer": routine("cache app", edit(add(BASE, "cache"), "app", uses=("db", "cache"))),
    "remove-unit": routine("cdn", remove(BASE, "cdn")),
    "remove-producer": routine("app db", remove(BASE, "db")),
    "remove-chain": routine("app db", remove(BASE, "db", "app", "check")),
    "switch-producer": routine("db2 app db", substitute(BASE, "db", "db2")),
    "rename-and-edit": routine("store", substitute(BASE, "db", "store", BASE["db"], moved_from="db", version=2)),
    "retain-and-remove": routine("app", _RETAINED_DB, remove(BASE, "db", "app")),
    # The new kind starts in the run after the old kind's teardown.
    "change-kind": routine("db", edit(BASE, "db", other_kind=True), runs=2),
    "migrate": routine("db app", edit(edit(BASE, "db", version=2, forward_only=True), "app", version=2)),
    "rename-unannounced": mistake("store db", substitute(BASE, "db", "store", BASE["db"])),
    "copy-unit": mistake("reports", add(BASE, "reports", BASE["db"], owner="reports")),
    "copy-that-succeeds": mistake("reports", add(BASE, "reports", BASE["db"])),
    "point-at-foreign": mistake("cdn", edit(BASE, "cdn", resource=FOREIGN.resource)),
    "add-broken-unit": mistake("reports", add(BASE, "reports", FOREIGN, owner="reports", broken=True)),
    "move-unannounced": mistake("cdn", edit(BASE, "cdn", environment="core")),
    "remove-under-retained": mistake("app key", _RETAINED_DB, remove(BASE, "key", "db", "app")),
}
