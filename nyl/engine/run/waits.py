"""Describe the blocked units that only wait for their producers, for plan and status."""

from collections.abc import Collection

from nyl.core.structs import replace
from nyl.engine.model.results import UnitReport
from nyl.engine.model.stops import ProducerWait
from nyl.engine.prepare.units import CheckedUnit, needs_approval_to_rerun
from nyl.engine.resolution.producers import Unavailable
from nyl.engine.resolution.resolver import Resolution
from nyl.engine.rules.execution_key import changed_inputs, rerun_dependencies
from nyl.engine.rules.retests import RetestMethod, has_own_result, retest_method
from nyl.engine.run.survey import Survey
from nyl.project.units import UnitAddress


def with_wait(survey: Survey, row: UnitReport, expected: Collection[UnitAddress] = ()) -> UnitReport:
    """Add the producers that a unit waits for or that are `expected` to run, and the changes of its own inputs."""
    prepared = survey.prepared
    ledger = survey.ledger
    unit = prepared.units[row.unit]
    observed = ledger.observed_of(row.unit)
    receipt = observed.receipt if observed else None
    producers = survey.resolutions[row.unit].producers
    awaited = [address for address, found in producers.items() if isinstance(found, Unavailable) or address in expected]
    read = {reference.producer.seen_from(prepared.name) for reference in unit.references}
    followed = {address.seen_from(prepared.name) for address in rerun_dependencies(unit.rendered.spec)}
    wait = ProducerWait(
        tuple(map(str, awaited)),
        tuple(str(address) for address in awaited if address in read),
        tuple(str(address) for address in awaited if address in followed),
        receipt is not None,
        repeats_test=_repeats_test(survey, unit),
    )
    inputs = prepared.inputs[row.unit].record
    promoted = survey.promotions.values(unit)
    changed = changed_inputs(unit.driver, unit.rendered.spec, inputs, ledger.desired_of(row.unit), receipt, promoted)
    return replace(row, wait=wait, changed=changed)


def _repeats_test(survey: Survey, unit: CheckedUnit) -> bool:
    """A unit waits only if a direct or indirect dependency runs, and that outdates the result of its test."""
    spec = unit.rendered.spec
    if not has_own_result(spec, survey.ledger.attestations.of(unit.name)):
        return False
    method = retest_method(spec, is_unattended=not needs_approval_to_rerun(unit), can_recheck=unit.can_recheck)
    return method is RetestMethod.EXECUTION


def only_waits(survey: Survey, name: str) -> bool:
    """Return whether a unit is blocked only because its producers have yet to run."""
    resolution = survey.resolutions[name]
    observed = survey.ledger.observed_of(name)
    awaited = [
        found.is_pending if address.environment else _has_work(survey.resolutions[address.unit])
        for address, found in resolution.producers.items()
        if isinstance(found, Unavailable)
    ]
    return bool(awaited) and all(awaited) and not (observed and observed.condition)


def _has_work(producer: Resolution) -> bool:
    return not producer.decision.readable or producer.retest is not None
