"""Tell the reader of a remote state how to deploy its own change while the producer has failed or waits."""

from collections.abc import Iterable, Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Phrase, Sentence, command
from nyl.core.text import enumerated
from nyl.engine.model.results import Explanation, Result, UnitReport
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.resolution.producers import Unavailable
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.keys.input_changes import changed_inputs
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import UnitAddress


def blocked_reader_warnings(
    prepared: PreparedEnvironment, resolutions: Mapping[str, Resolution], ledger: Ledger, rows: Iterable[UnitReport]
) -> Iterator[Diagnostic]:
    """Warn about each changed unit that waits only for the producers of its remote states. --unit skips that wait."""
    for row in rows:
        if row.verdict is not Result.BLOCKED or row.unit not in prepared.units:
            continue
        producers = resolutions[row.unit].producers
        awaited = [address for address, found in producers.items() if isinstance(found, Unavailable)]
        are_inferred = set(awaited) <= set(prepared.units[row.unit].rendered.inferred)
        if awaited and are_inferred and _has_own_work(prepared, ledger, row.unit, awaited):
            yield _warning(prepared.name, row.unit, awaited)


def _has_own_work(prepared: PreparedEnvironment, ledger: Ledger, name: str, awaited: Iterable[UnitAddress]) -> bool:
    observed = ledger.observed_of(name)
    if observed is None or observed.receipt is None:
        # In a first deployment, the state that the unit reads does not exist yet.
        own = (ledger.observed_of(address.unit) for address in awaited if address.environment is None)
        return all(producer and producer.receipt for producer in own)
    unit = prepared.units[name]
    inputs = prepared.inputs[name].record
    recorded = ledger.desired_of(name)
    return changed_inputs(unit.driver, unit.rendered.spec, inputs, recorded, observed.receipt, {}) != Explanation()


def _warning(environment: str, unit: str, awaited: list[UnitAddress]) -> Diagnostic:
    # `nyl-reconcile` cannot select a unit, and would wait for the producer again.
    reapply = command("reconcile", environment, unit=unit, reapply=True, reason=REASON)
    run = Phrase(Sentence(command("reconcile", environment, unit=unit)), in_workflow=Sentence(reapply))
    return Diagnostic(
        Code.DEPENDENCY_UNAVAILABLE,
        f"unit {unit} has changed, but waits for {enumerated(awaited)}, whose Terraform state it reads",
        Sentence("to deploy it now with the outputs that the state already has, run ", run),
        Severity.WARNING,
        environment,
        unit,
    )
