"""Deployed and removed units in memory, for the tests of teardowns."""

from typing import Any

from nyl.core.structs import replace
from nyl.engine.execution.records import RunFacts
from nyl.engine.removal.teardowns import LifecycleWork
from nyl.engine.rules.teardown import TeardownPermissions
from nyl.project.units import RenderedUnit
from nyl.units.outcomes import Removed
from tests.engine.builders import RUN, Estate, S, unit

ALLOWED = TeardownPermissions(allow_teardown=True)
FACTS = RunFacts("dev", RUN, S, S, S)
REMOVED = Removed()


def removable(name: str, *needs: str, **spec: object) -> RenderedUnit:
    named = {"dependsOn": list(needs)} if needs else {}
    return unit(name, *needs, teardown=[f"./{name}.sh", "remove"], **named, **spec)  # type: ignore[arg-type]


def left(*units: RenderedUnit, stay: tuple[RenderedUnit, ...] = ()) -> Estate:
    """Units that ran and that source no longer declares."""
    estate = Estate(*units, *stay)
    estate.run()
    return estate.declare(*stay)


def deployed(*units: RenderedUnit) -> Estate:
    return left(stay=units)


def work_of(estate: Estate, permissions: TeardownPermissions = ALLOWED, **fields: Any) -> LifecycleWork:
    return replace(estate.lifecycle(FACTS, permissions, lambda *_: REMOVED, deletes=True), **fields)
