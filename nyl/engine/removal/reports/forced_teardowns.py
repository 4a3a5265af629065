"""Warn that `nyl teardown --unit db` destroys `db` although it has Retain, or a declared unit still uses it."""

from collections.abc import Iterable, Iterator, Sequence, Set

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Sentence, command
from nyl.engine.model.unit_graph import dependents_of
from nyl.engine.removal.consumers.local_producers import ledger_producers
from nyl.engine.removal.teardowns.deletion_marks import may_be_recreated
from nyl.engine.rules.removal.declarations import policy_of
from nyl.engine.rules.removal.lifecycle import declared_kinds_in, is_in_progress
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DesiredUnit


def request_warnings(ledger: Ledger, named: Set[str]) -> Iterator[Diagnostic]:
    """Yield the warnings for the `named` units. The ledger must already record that their teardown was requested."""
    consumers = dependents_of(ledger_producers(ledger))
    declared = declared_kinds_in(ledger.documents)  # the units that were declared at the last reconcile
    for name in sorted(named):
        document = ledger.desired_of(name)
        # Skip a unit that is not deployed, or whose teardown has already started.
        if document is None or document.unit.uid is None or is_in_progress(document):
            continue
        objections = []
        # If `db` is created again afterwards, its consumers do not stop the teardown: they wait for the new `db`.
        if may_be_recreated(document, declared):
            remaining_consumers = sorted((consumers[name] & declared.keys()) - named)
            if remaining_consumers:
                objections.append(f"is still used by {', '.join(remaining_consumers)}")
        if policy_of(document.resolved_spec) is DeletionPolicy.RETAIN:
            objections.append("has `deletionPolicy: Retain`")
        if objections:
            yield _forced_teardown_warning(ledger, name, document, objections, is_declared=name in declared)


def _forced_teardown_warning(
    ledger: Ledger, name: str, document: DesiredUnit, objections: Sequence[str], *, is_declared: bool
) -> Diagnostic:
    environment = ledger.snapshot.environment
    if ledger.is_held(name):
        effect = f"unit {name} of {environment} will be destroyed after you resume it"
        abandon = command("recover", environment, unit=name, abandon_teardown=True, reason=REASON)
        fix: str = Sentence("to keep it, cancel the request with ", abandon)
    else:
        effect = f"`nyl teardown` destroys unit {name} of {environment}"
        fix = _how_to_recreate(document, is_declared=is_declared)
    message = f"{effect}, although it {' and '.join(objections)}"
    return Diagnostic(Code.TEARDOWN_FORCED, message, fix, Severity.WARNING, environment, name)


def _how_to_recreate(document: DesiredUnit, *, is_declared: bool) -> str:
    environment = document.unit.environment
    steps: list[object] = [] if is_declared else ["declare it and "]
    steps.append("run ")
    if document.deletion is not None and document.deletion.hold:
        steps += [command("resume", environment, unit=document.unit.name), " and "]
    return Sentence("to create it again afterwards, without its data, ", *steps, command("reconcile", environment))


def without_rejected(warnings: Iterable[Diagnostic], rejected: Set[str]) -> list[Diagnostic]:
    """Omit the `request_warnings` of the teardowns that cannot start, or that a policy denied."""
    return [each for each in warnings if each.code is not Code.TEARDOWN_FORCED or each.unit not in rejected]
