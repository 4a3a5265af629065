"""Set up a requested teardown, in the same way for `nyl teardown` and for its plan.

For `nyl teardown -e dev --unit db`, the caller takes these steps:

1. `requested_units` checks that nyl's state has `db`.
2. `apply_protections` looks in the source for reasons not to destroy it.
3. `request_teardown` adds the request to its document in the ledger.
4. With --all instead of --unit, `hold_undeployed_units` also holds the units that never ran.

`lifecycle` is the part of the run that later decides and executes the teardowns.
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
from nyl.engine.rules.ledger import Edits, Ledger
from nyl.engine.rules.requested_teardowns import TeardownOptions, unknown_units
from nyl.project.resources import Environment
from nyl.state.model.documents import DeletionIntent, Hold, TeardownRequested


def requested_units(ledger: Ledger, named: frozenset[str] | None) -> frozenset[str]:
    """Return the `named` units, or all recorded ones for None. Raises NYL-UNIT-UNKNOWN."""
    recorded = ledger.documents
    if named is None:
        return frozenset(recorded)
    # A killed teardown may have removed a unit already. Repeating its command must not fail for that unit.
    torn_down_by_dead_runs = ledger.takeover.removed
    unknown = unknown_units(named - torn_down_by_dead_runs, recorded)
    if unknown:
        raise no_such_unit(ledger.snapshot.environment, unknown[0], recorded)
    return named


def apply_protections(
    lifecycle: LifecycleWork,
    ledger: Ledger,
    environment: Environment,
    recorded: RecordedUnits,
    options: TeardownOptions,
) -> None:
    """Tell `lifecycle` which units the source protects from this teardown. Raises NylError."""
    workspace = recorded.workspace
    # A Terragrunt `exclude` block stops any teardown of its unit.
    lifecycle.obey_exclusions(workspace, environment, partial(commits_for_exclusions, workspace, environment, ledger))
    if not options.everything:
        return
    # --all also skips `db` if it has Retain, or if it is a script that shares its resources with a unit that stays.
    record_protected_units(workspace, environment, ledger, lifecycle.kinds, recorded.source_commit)
    scripts_with_shared_resources = ledger.look_alikes  # filled by the call above
    # Treat those scripts as no longer declared, because the teardown of a removed script stops for shared resources.
    lifecycle.disown(scripts_with_shared_resources)


def request_teardown(lifecycle: LifecycleWork, ledger: Ledger, units: Set[str], options: TeardownOptions) -> None:
    """Add a teardown request to the units' documents in the ledger. Raises NYL-TEARDOWN-UNSUPPORTED."""
    requested = lifecycle.record_requests(ledger, units & ledger.documents.keys(), options)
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
    unknown_kinds = DeclaredKinds(record.source_commit, kinds={})  # The state has only the names of these units.
    for name in record.ownership:
        is_deleted_by_this_run = name in ledger.dropped
        if ledger.desired_of(name) is None and not is_deleted_by_this_run:
            ledger.apply(Edits({name: hold_unrecorded_unit(ledger.snapshot.environment, name, hold, unknown_kinds)}))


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
