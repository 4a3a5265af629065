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

    def kind_of(self, unit: Unit) -> str:
        if not unit.resource:
            return COMMAND
        if unit.other_kind:
            return OPENTOFU if self.kind == COMMAND else COMMAND
        return self.kind


STYLES = {
    "idempotent": Style(),
    "once": Style(idempotent=False),
    "ordered": Style(depends_on=True),
    "tofu": Style(OPENTOFU),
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


def _replace_db(name: str, like: Unit | None = None, **values: object) -> Source:
    return edit(add(remove(BASE, "db"), name, like, **values), "app", uses=(name,))


@dataclass(frozen=True)
class Change:
    """The commits of a change, and the units with work to do, which a fault can hit.

    Without a fault, a routine change must finish in `runs` runs. The others are mistakes, which nyl may stop.
    """

    commits: tuple[Source, ...]
    targets: tuple[str, ...]
    routine: bool
    runs: int = 1


def _routine(targets: str, *commits: Source, runs: int = 1) -> Change:
    return Change(commits, tuple(targets.split()), routine=True, runs=runs)


def _mistake(targets: str, *commits: Source) -> Change:
    return Change(commits, tuple(targets.split()), routine=False)


_RETAINED_DB = edit(BASE, "db", retain=True)

CHANGES = {
    "edit-producer": _routine("db", edit(BASE, "db", version=2)),
    "edit-consumer": _routine("app", edit(BASE, "app", version=2)),
    "add-unit": _routine("cache", add(BASE, "cache")),
    "add-producer": _routine("cache app", edit(add(BASE, "cache"), "app", uses=("db", "cache"))),
    "remove-unit": _routine("cdn", remove(BASE, "cdn")),
    "remove-producer": _routine("app db", remove(BASE, "db")),
    "remove-chain": _routine("app db", remove(BASE, "db", "app", "check")),
    "switch-producer": _routine("db2 app db", _replace_db("db2")),
    "rename-and-edit": _routine("store", _replace_db("store", BASE["db"], moved_from="db", version=2)),
    "retain-and-remove": _routine("app", _RETAINED_DB, remove(BASE, "db", "app")),
    # The new kind starts in the run after the old kind's teardown.
    "change-kind": _routine("db", edit(BASE, "db", other_kind=True), runs=2),
    "migrate": _routine("db app", edit(edit(BASE, "db", version=2, forward_only=True), "app", version=2)),
    "rename-unannounced": _mistake("store db", _replace_db("store", BASE["db"])),
    "copy-unit": _mistake("reports", add(BASE, "reports", BASE["db"], owner="reports")),
    "copy-that-succeeds": _mistake("reports", add(BASE, "reports", BASE["db"])),
    "point-at-foreign": _mistake("cdn", edit(BASE, "cdn", resource=FOREIGN.resource)),
    "add-broken-unit": _mistake("reports", add(BASE, "reports", FOREIGN, owner="reports", broken=True)),
    "move-unannounced": _mistake("cdn", edit(BASE, "cdn", environment="core")),
    "remove-under-retained": _mistake("app key", _RETAINED_DB, remove(BASE, "key", "db", "app")),
}
