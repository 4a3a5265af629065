"""Warn about consumers that stay current although their producer was torn down and created again.

A consumer without `rerun: true` stays current while its producer's outputs are the same. For example, a migration is
skipped if its new, empty database has the same host. See docs/guide/outputs.md.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.text import enumerated
from nyl.engine.prepare.units.units import CheckedUnit, needs_approval_to_rerun
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.keys.execution_key import rerun_dependencies
from nyl.engine.rules.resources.attempts import declared_producers
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import UnitAddress

_RUNS_ANYWAY = (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL)


def recreation_warnings(
    units: Mapping[str, CheckedUnit], resolutions: Mapping[str, Resolution], ledger: Ledger
) -> Iterator[Diagnostic]:
    """Yield one warning for each producer that this run created again, and whose consumers have not run since."""
    created = {name for name in ledger.results if _is_created(name, ledger)}
    consumers = defaultdict[str, list[CheckedUnit]](list)
    for name, unit in units.items():
        if resolutions[name].status in _RUNS_ANYWAY:
            continue
        for producer in created.intersection(unit.needs):
            if _ran_against_former(unit, producer, ledger):
                consumers[producer].append(unit)
    for producer in sorted(consumers):
        yield _warning(ledger.snapshot.environment, producer, consumers[producer])


def _is_created(name: str, ledger: Ledger) -> bool:
    """Return whether the run records the first receipt of an incarnation."""
    before = ledger.snapshot.observed.get(name)
    after = ledger.observed_of(name)
    if after is None or after.receipt is None:
        return False
    if before is None or before.receipt is None:
        return True
    return before.unit.uid != after.unit.uid


def _ran_against_former(consumer: CheckedUnit, producer: str, ledger: Ledger) -> bool:
    """Return whether a consumer last ran against the producer's former incarnation, and will not run again."""
    environment = ledger.snapshot.environment
    address = UnitAddress(producer)
    recorded = ledger.snapshot.desired.get(consumer.name)
    if recorded is None or not _keeps_receipt(consumer.name, ledger):
        return False
    rerun_after = (each.seen_from(environment) for each in rerun_dependencies(consumer.rendered.spec))
    if address in rerun_after or address in consumer.rendered.followed:
        # With `rerun: true`, `decide_rerun` runs the consumer again.
        return False
    # A consumer that has only now been made to depend on a new unit has lost nothing.
    used = (UnitAddress(each.unit, each.environment).seen_from(environment) for each in declared_producers(recorded))
    return address in used


def _keeps_receipt(name: str, ledger: Ledger) -> bool:
    """Return whether a unit had a receipt before this run, and still has the same one."""
    before = ledger.snapshot.observed.get(name)
    if before is None or before.receipt is None:
        return False
    after = ledger.observed_of(name)
    return after is not None and after.receipt == before.receipt


def _warning(environment: str, producer: str, consumers: list[CheckedUnit]) -> Diagnostic:
    names = [unit.name for unit in consumers]
    unsafe = [unit.name for unit in consumers if needs_approval_to_rerun(unit)]
    reapply = command("reconcile", environment, unit=names, reapply=True, reason=REASON, approve=unsafe)
    return Diagnostic(
        Code.PRODUCER_RECREATED,
        f"unit {producer} was created again, but these consumers have not run since: {enumerated(names)}",
        Sentence(
            "if that work must be repeated, run ",
            reapply,
            f"; to repeat it whenever {producer} runs, add `{{unit: {producer}, rerun: true}}` to `spec.dependsOn`",
        ),
        Severity.WARNING,
        environment,
        producer,
    )
