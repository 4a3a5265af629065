"""Decide what a hold stops: only a change that could overtake it.

Suppose that `mailer` is held in staging, and a commit changes `portal`. That commit may go on to prod. If it also
changes `mailer`, prod would deploy a version that staging has never run, so the change would *overtake* the hold. Such
a commit may go on only if prod holds `mailer` too, or only takes its value.

`overtaken_in` is that rule. Its callers differ in which environments come *later*:

    A workflow's job    those of the run's later stages             action/stages/stage_facts.py
    `nyl promote`       the path's target                           engine/promotion/search.py
    `nyl reconcile`     those that have yet to deploy the change    engine/commands/deploy/hold_exits.py

Only a unit with a pending change needs the rule. A failure or a manual repair counts as one, because the unit then does
not run the version that its commit declares.
"""

from collections.abc import Collection, Iterable, Mapping
from enum import Enum, auto

from nyl.core.sentences import REASON, CommandLine, command
from nyl.engine.model.results import AttestationStatus
from nyl.engine.rules.executions.rollback_holds import has_restored_version, is_rolled_back_unit
from nyl.engine.rules.promotions.attestation_status import unit_attestation_reports
from nyl.engine.rules.removal.lifecycle import is_tombstone
from nyl.engine.rules.resources.attempts import has_attempt
from nyl.project.loading.discovery import Project
from nyl.state.model.attestations import declared_names
from nyl.state.model.documents import DesiredUnit, ObservedUnit
from nyl.state.model.snapshot import StateSnapshot


class UnitUse(Enum):
    """What an environment does with a unit that is held in another one."""

    HOLDS = auto()
    DEPLOYS = auto()
    TAKES_VALUE = auto()
    """It does not select the unit, but receives one of its values by a reference or a promotion."""
    NONE = auto()


Overtaken = Mapping[str, Mapping[str, UnitUse]]
"""Held unit -> the result of `overtaken_in`. A unit that nothing could overtake is omitted."""


def overtaken_in(uses: Mapping[str, UnitUse], later: Collection[str]) -> dict[str, UnitUse]:
    """Return the `later` environments in which a held unit's pending change could overtake the hold.

    `uses` has those environments, and any others that the unit's changes normally reach.
    """
    # If no environment knows the unit, they may run the same service under another name, such as `mailer-prod`.
    is_known = any(use is not UnitUse.NONE for use in uses.values())
    overtaking = UnitUse.DEPLOYS if is_known else UnitUse.NONE
    return {name: uses[name] for name in later if uses[name] is overtaking}


def unit_use(unit: str, held_in: str, project: Project, environment: str, state: StateSnapshot | None) -> UnitUse:
    """Return what `environment` does with a unit of the environment `held_in`. `state` is None if it has none."""
    documents = state.desired if state else {}
    document = documents.get(unit)
    if document is not None and document.hold is not None:
        return UnitUse.HOLDS
    # A unit that only the state has is about to be torn down, which is a change too.
    is_recorded = document is not None and not is_tombstone(document)
    if is_recorded or any(each.name == unit for each in project.selected(project.environments[environment])):
        return UnitUse.DEPLOYS
    paths = (path for path in project.paths_to(environment) if path.from_environment == held_in)
    promoted = {selector.unit for path in paths for selector in path.values.values()}
    origins = (origin for each in documents.values() for origin in each.provenance.values())
    referenced = {origin.unit for origin in origins if origin.environment == held_in}
    return UnitUse.TAKES_VALUE if unit in promoted | referenced else UnitUse.NONE


def overtaken_holds(
    pending: Iterable[str],
    held_in: str,
    project: Project,
    states: Mapping[str, StateSnapshot | None],
    later: Collection[str],
) -> Overtaken:
    """Apply `overtaken_in` to each held unit with a `pending` change. `states` has the environments of its `uses`."""
    overtaken = {}
    for unit in pending:
        uses = {name: unit_use(unit, held_in, project, name, state) for name, state in states.items()}
        if found := overtaken_in(uses, later):
            overtaken[unit] = found
    return overtaken


def holds_to_add(overtaken: Overtaken) -> list[CommandLine]:
    """Return the commands that let the other changes pass.

    There are none if an environment does not know its unit, because a hold there would protect nothing.
    """
    if any(UnitUse.NONE in uses.values() for uses in overtaken.values()):
        return []
    return [command("hold", name, unit=unit, reason=REASON) for unit, uses in overtaken.items() for name in uses]


def runs_held_version(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether a held unit runs its stored version, without a failure, manual repair or unfinished rollback."""
    if document.hold is None or document.deletion is not None or is_tombstone(document):
        return False
    if observed is None or observed.receipt is None:
        return False
    if observed.condition is not None or observed.repair is not None or has_attempt(document, observed):
        return False
    # A rollback writes its hold before it runs the unit.
    if is_rolled_back_unit(document) and not has_restored_version(document, observed):
        return False
    return observed.receipt.execution_key == document.execution_key


def has_unmet_test(snapshot: StateSnapshot, unit: str) -> bool:
    """Return whether a test of a unit has failed, or is one that a reconcile would have to repeat."""
    document = snapshot.desired.get(unit)
    if document is None or not declared_names(document.spec):  # Undeclared results are only for display.
        return False
    return any(
        report.status is AttestationStatus.FAIL or (report.status is not AttestationStatus.PASS and not report.external)
        for report in unit_attestation_reports(snapshot, unit)
    )
