"""Set up a requested teardown, in the same way for `nyl teardown` and for its plan.

For `nyl teardown -e dev --unit db`, `requested_units` checks that `db` is recorded, `request_teardown` adds the request
to its document in the ledger, and `request_warnings` warns if `db` has Retain or is still in use.
"""

from collections.abc import Set
from functools import partial

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.core.text import with_article
from nyl.engine.model.selectors import no_such_unit
from nyl.engine.prepare.recorded_units import RecordedUnits
from nyl.engine.removal.requested_checks import commits_for_exclusions, record_protected_units
from nyl.engine.removal.teardowns import LifecycleWork
from nyl.engine.rules.holds import DeclaredKinds, hold_unrecorded_unit
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.requested_teardowns import TeardownOptions, unknown_units
from nyl.project.resources import Environment
from nyl.state.model.documents import DeletionIntent, Hold, TeardownRequested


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
    lifecycle: LifecycleWork, ledger: Ledger, environment: Environment, recorded: RecordedUnits, intent: TeardownOptions
) -> None:
    """Make a teardown obey the protections that only the source declares. Raises NylError."""
    workspace = recorded.workspace
    lifecycle.obey_exclusions(workspace, environment, partial(commits_for_exclusions, workspace, environment, ledger))
    if intent.everything:
        # The state lacks a Retain that was committed after the last reconcile.
        record_protected_units(workspace, environment, ledger, lifecycle.kinds, recorded.source_commit)
        # A script with a surviving twin gets no request. It counts as removed from the source instead.
        lifecycle.disown(ledger.look_alikes)


def request_teardown(lifecycle: LifecycleWork, ledger: Ledger, units: Set[str], intent: TeardownOptions) -> None:
    """Add a teardown request to the units' documents in the ledger. Raises NYL-TEARDOWN-UNSUPPORTED."""
    requested = lifecycle.record_requests(ledger, units & ledger.recorded.keys(), intent)
    for name, document in requested.items():
        needs_teardown = document.deletion is not None and document.deletion.intent is DeletionIntent.TEARDOWN
        # A request overrides the deletion policy, so it would even send a unit without a teardown to its driver.
        if needs_teardown and not lifecycle.kinds.tears_down(document):
            raise _unsupported(ledger.snapshot.environment, name, document.unit.kind)


def hold_undeployed_units(ledger: Ledger, requested: TeardownRequested) -> None:
    """Add holds to the ledger for the environment's units that never ran, so that no later run creates them."""
    record = ledger.snapshot.environment_record
    if record is None:
        return
    hold = Hold(requested.by, requested.at, requested.reason)
    declared = DeclaredKinds(record.source_commit, kinds={})
    for name in record.ownership:
        if ledger.desired_of(name) is None and name not in ledger.dropped:
            ledger.desired[name] = hold_unrecorded_unit(ledger.snapshot.environment, name, hold, declared)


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
