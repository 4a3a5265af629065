"""Set up a requested teardown, in the same way for `nyl teardown` and for its plan."""

from collections.abc import Set
from functools import partial

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.core.text import with_article
from nyl.engine.model.selectors import no_such_unit
from nyl.engine.prepare.recorded_units import RecordedUnits
from nyl.engine.removal.requested_checks import check_decommission, current_commits
from nyl.engine.removal.teardowns import LifecycleWork
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.requested_teardowns import TeardownIntent, unknown_units
from nyl.project.resources import Environment
from nyl.state.model.documents import DeletionIntent


def requested_units(ledger: Ledger, named: frozenset[str] | None) -> frozenset[str]:
    """Return the `named` units, or all recorded ones for None. Raises NYL-UNIT-UNKNOWN."""
    recorded = ledger.recorded
    if named is None:
        return frozenset(recorded)
    # A killed teardown may have removed a unit already. Repeating its command must not fail for that unit.
    unknown = unknown_units(named - ledger.takeover.removed, recorded)
    if unknown:
        raise no_such_unit(ledger.snapshot.environment, unknown[0], recorded)
    return named


def apply_protections(
    lifecycle: LifecycleWork, ledger: Ledger, environment: Environment, recorded: RecordedUnits, intent: TeardownIntent
) -> None:
    """Make a teardown obey the protections that only the source declares. Raises NylError."""
    workspace = recorded.workspace
    lifecycle.obey_exclusions(workspace, environment, partial(current_commits, workspace, environment, ledger))
    if intent.everything:
        # The state lacks a Retain that was committed after the last reconcile.
        check_decommission(workspace, environment, ledger, lifecycle.kinds, recorded.source_commit)
        # A script with a surviving twin gets no request. It counts as removed from the source instead.
        lifecycle.disown(ledger.look_alikes)


def request_teardown(lifecycle: LifecycleWork, ledger: Ledger, units: Set[str], intent: TeardownIntent) -> None:
    """Add a teardown request to the units' documents in the ledger. Raises NYL-TEARDOWN-UNSUPPORTED."""
    requested = lifecycle.record_requests(ledger, units & ledger.recorded.keys(), intent)
    for name, document in requested.items():
        needs_teardown = document.deletion is not None and document.deletion.intent is DeletionIntent.TEARDOWN
        # A request overrides the deletion policy, so it would even send a unit without a teardown to its driver.
        if needs_teardown and not lifecycle.kinds.tears_down(document):
            raise _unsupported(ledger.snapshot.environment, name, document.unit.kind)


def _unsupported(environment: str, unit: str, kind: str) -> NylError:
    return NylError(
        Code.TEARDOWN_UNSUPPORTED,
        f"Unit {unit} of {environment}, {with_article(kind)}, cannot be torn down.",
        Sentence(
            "if its kind supports teardown, configure that and reconcile first; otherwise remove its declaration to "
            "release it, or run ",
            command("state forget", environment, unit=unit),
            " after you have removed it",
        ),
        environment=environment,
        unit=unit,
    )
