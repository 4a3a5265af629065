"""Describe the blocked units that only wait for their producers, for `nyl plan` and `nyl status`.

Suppose that `db` has changed, and `app` reads its output. `only_waits` is true for `app`, which needs nothing but a run
of `db`. `with_wait` adds that to the report's row for `app`. Both read a `Survey`, which has every unit's status and,
in its `ledger`, nyl's state.
"""

from collections.abc import Collection

from nyl.core.structs import replace
from nyl.engine.model.results import UnitReport
from nyl.engine.model.stops import ProducerWait
from nyl.engine.prepare.units.units import CheckedUnit, needs_approval_to_rerun
from nyl.engine.resolution.producers import Unavailable
from nyl.engine.rules.executions.decision import rotation_reason
from nyl.engine.rules.executions.retests import RetestMethod, has_own_result, retest_method
from nyl.engine.rules.keys.execution_key import rerun_dependencies
from nyl.engine.rules.keys.input_changes import changed_inputs
from nyl.engine.rules.keys.variable_hashes import variables_reason
from nyl.engine.run.survey import Survey
from nyl.project.units import UnitAddress


def with_wait(survey: Survey, row: UnitReport, expected: Collection[UnitAddress] = ()) -> UnitReport:
    """Add to a unit's row the producers that it waits for, and the changes to its own spec and files.

    A plan passes the producers that it `expected` to run. They are listed even if they do not block the unit.
    """
    unit = survey.prepared.units[row.unit]
    observed = survey.ledger.observed_of(row.unit)
    receipt = observed.receipt if observed else None
    wait = _wait_of(survey, unit, expected, has_receipt=receipt is not None)
    inputs = survey.prepared.inputs[row.unit].record
    promoted = survey.promotions.values(unit)
    recorded = survey.ledger.desired_of(row.unit)
    reads = survey.resolutions[row.unit].changed_reads
    changed = changed_inputs(unit.driver, unit.rendered.spec, inputs, recorded, receipt, promoted, reads)
    if changed is not None and (rotated_secrets := survey.rotated_secrets(row.unit)):
        changed = replace(changed, other=(*changed.other, rotation_reason(rotated_secrets)))
    if changed is not None and survey.resolver and (variables := survey.resolver.changed_variables(row.unit)):
        changed = replace(changed, other=(*changed.other, variables_reason(variables)))
    return replace(row, wait=wait, changed=changed)


def _wait_of(
    survey: Survey, unit: CheckedUnit, expected: Collection[UnitAddress], *, has_receipt: bool
) -> ProducerWait:
    environment = survey.prepared.name
    producers = survey.resolutions[unit.name].producers
    unavailable = _unavailable_producers(survey, unit.name)
    awaited = [address for address in producers if address in unavailable or address in expected]
    read = {reference.producer.seen_from(environment) for reference in unit.references}
    # A unit also reads the `followed` units, whose resources it uses without a reference.
    read.update(unit.rendered.followed)
    rerun_with = {address.seen_from(environment) for address in rerun_dependencies(unit.rendered.spec)}
    awaited_reads = [address for address in awaited if address in read]
    awaited_reruns = [address for address in awaited if address in rerun_with]
    return ProducerWait(
        producers=tuple(map(str, awaited)),
        reads=tuple(map(str, awaited_reads)),
        reruns_with=tuple(map(str, awaited_reruns)),
        has_receipt=has_receipt,
        repeats_test=_repeats_test(survey, unit),
    )


def _repeats_test(survey: Survey, unit: CheckedUnit) -> bool:
    """Return whether a waiting unit will run again to repeat its test, even if its inputs stay the same.

    The unit waits because a direct or indirect dependency will run, which outdates the test's result.
    """
    spec = unit.rendered.spec
    # There is no test to repeat unless the unit's driver has reported an attestation.
    if not has_own_result(spec, survey.ledger.attestations.document_of(unit.name)):
        return False
    method = retest_method(spec, is_unattended=not needs_approval_to_rerun(unit), can_recheck=unit.can_recheck)
    return method is RetestMethod.EXECUTION


def only_waits(survey: Survey, name: str) -> bool:
    """Return whether a unit is blocked only because its producers have yet to run."""
    observed = survey.ledger.observed_of(name)
    # A failed or uncertain unit needs more than its producers.
    if observed is not None and observed.condition is not None:
        return False
    unavailable = _unavailable_producers(survey, name)
    if not unavailable:
        return False
    return all(_has_yet_to_run(survey, address, reason) for address, reason in unavailable.items())


def _unavailable_producers(survey: Survey, name: str) -> dict[UnitAddress, Unavailable]:
    producers = survey.resolutions[name].producers
    return {address: result for address, result in producers.items() if isinstance(result, Unavailable)}


def _has_yet_to_run(survey: Survey, address: UnitAddress, reason: Unavailable) -> bool:
    is_in_other_environment = bool(address.environment)
    if is_in_other_environment:
        return reason.is_pending
    producer = survey.resolutions[address.unit]
    has_current_receipt = producer.decision.readable
    must_repeat_test = producer.retest is not None
    return not has_current_receipt or must_repeat_test
