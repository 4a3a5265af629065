"""Warn when `nyl teardown --unit` destroys a unit that a reconcile would have kept.

Suppose that the declared unit `db` has Retain, and that `app` uses it. Either would stop a reconcile from tearing `db`
down, but a person who names the unit overrides both. The warning says so:

    `nyl teardown` destroys unit db of dev, although it is still used by app and has `deletionPolicy: Retain`

If `db` is no longer declared, naming it overrides only Retain, and `app` still stops the teardown.

The *ledger* is the run's working copy of nyl's state.
"""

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


def warnings_for_named_units(ledger: Ledger, named: Set[str]) -> Iterator[Diagnostic]:
    """Yield the warnings for the `named` units. The ledger must already record that their teardown was requested."""
    consumers = dependents_of(ledger_producers(ledger))
    declared = declared_kinds_in(ledger.documents)  # the units that were declared at the last reconcile
    for name in sorted(named):
        document = ledger.desired_of(name)
        # Skip a unit that is not deployed, or whose teardown has already started.
        if document is None or document.unit.uid is None or is_in_progress(document):
            continue
        objections = []
        # A declared `db` is created again afterwards, so its consumers do not stop the teardown.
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
    parts: list[object] = ["to create it again afterwards, without its data, "]
    if not is_declared:
        parts.append("declare it and ")
    parts.append("run ")
    is_held_afterwards = document.deletion is not None and document.deletion.hold
    if is_held_afterwards:
        parts += [command("resume", environment, unit=document.unit.name), " and "]
    return Sentence(*parts, command("reconcile", environment))


def without_rejected(warnings: Iterable[Diagnostic], rejected: Set[str]) -> list[Diagnostic]:
    """Drop the warnings about the `rejected` units, whose teardown nyl refused, for example because of a dependent."""
    return [each for each in warnings if each.code is not Code.TEARDOWN_FORCED or each.unit not in rejected]
