"""Deployed and removed units in memory, for the tests of teardowns."""

from collections.abc import Iterable
from typing import Any

from nyl.core.structs import replace
from nyl.engine.execution.scheduling.records import NO_SECRETS, RunFacts
from nyl.engine.removal.teardowns.agenda import TeardownAgenda
from nyl.engine.removal.teardowns.coordinator import DeletionCoordinator
from nyl.engine.removal.teardowns.findings import RemovalFindings
from nyl.engine.removal.teardowns.requests import decide_requests
from nyl.engine.rules.removal.requested_teardowns import TeardownOptions
from nyl.engine.rules.removal.teardown import TeardownPermissions
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import RenderedUnit
from nyl.units.outcomes import Removed
from tests.engine.builders import RUN, Estate, S, mark_leaving, unit
from tests.engine.rules.tables import REQUEST

ALLOWED = TeardownPermissions(allow_teardown=True)
FACTS = RunFacts("dev", RUN, S, S, S, NO_SECRETS)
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


def agenda(
    estate: Estate, permissions: TeardownPermissions = ALLOWED, only: Any = None, **fields: Any
) -> TeardownAgenda:
    """Return the teardowns of a reconcile. `fields` replace those of its removals, checks or runner."""
    ledger = estate.ledger()
    removals = mark_leaving(_with_fields(estate.removals(FACTS), fields), ledger)
    return _agenda(estate, removals, ledger, permissions, only, fields)


def requested(
    estate: Estate,
    names: Iterable[str] | None = None,
    permissions: TeardownPermissions = ALLOWED,
    ledger: Ledger | None = None,
    only: Any = None,
    **fields: Any,
) -> TeardownAgenda:
    """Return the teardowns of `nyl teardown` for some units, or with --all."""
    ledger = ledger or estate.ledger()
    removals = estate.removals(FACTS)
    options = TeardownOptions(REQUEST, everything=names is None)
    ledger.apply(decide_requests(removals, ledger, set(ledger.documents if names is None else names), options))
    return _agenda(estate, removals, ledger, permissions, only, fields)


def _agenda(
    estate: Estate, removals: RemovalFindings, ledger: Ledger, permissions: TeardownPermissions, only: Any, fields: Any
) -> TeardownAgenda:
    checks = _with_fields(estate.checks(permissions), fields)
    runner = _with_fields(estate.runner(lambda *_: REMOVED), fields)
    assert fields.keys() <= {*removals.__struct_fields__, *checks.__struct_fields__, *runner.__struct_fields__}
    return TeardownAgenda(DeletionCoordinator(removals, checks, ledger, only), runner)


def _with_fields(value: Any, fields: Any) -> Any:
    return replace(value, **{name: fields[name] for name in value.__struct_fields__ if name in fields})
