"""Set up the teardown that a person requests with `nyl teardown`, in the same way for the command and for its plan.

For `nyl teardown -e dev --unit db`, the caller takes these steps:

1. `requested_units` checks that nyl's state has `db`.
2. `findings_for_request` describes the leaving units. With --all, it reads from the source which ones must be kept.
3. `checks_for_request` collects the options and lookups that can stop a teardown.
4. `decide_requests` returns the edits that record the *request* in the desired document of `db`.
5. With --all, `hold_undeployed_units` returns the edits that hold the units that never ran.

Each step reads the *ledger*, the run's working copy of nyl's state, and the caller applies the edits to it.
"""

from collections.abc import Set
from functools import partial

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import with_article
from nyl.engine.execution.scheduling.records import RunFacts
from nyl.engine.model.selectors import no_such_unit
from nyl.engine.prepare.history.recorded_units import RecordedUnits
from nyl.engine.prepare.states.states import States
from nyl.engine.removal.consumers.other_environments import OtherEnvironments
from nyl.engine.removal.evidence.requested_checks import commits_for_exclusions, find_protected_units
from nyl.engine.removal.teardowns.checks import NoDeclaredConsumers, TeardownChecks, exclusion_check
from nyl.engine.removal.teardowns.findings import RemovalFindings, recorded_drivers
from nyl.engine.removal.teardowns.marking import mark_for_request
from nyl.engine.removal.teardowns.runner import TeardownRunner
from nyl.engine.rules.executions.holds import DeclaredKinds, hold_unrecorded_unit
from nyl.engine.rules.removal.lifecycle import declared_kinds_in
from nyl.engine.rules.removal.requested_teardowns import TeardownOptions, unknown_units
from nyl.engine.rules.removal.teardown import TeardownPermissions
from nyl.engine.rules.runs.ledger import Edits, Ledger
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


def findings_for_request(
    facts: RunFacts, ledger: Ledger, environment: Environment, recorded: RecordedUnits, options: TeardownOptions
) -> RemovalFindings:
    """Describe the units that `nyl teardown` removes. With --all, this reads the source, and may raise NylError."""
    workspace = recorded.workspace
    drivers = recorded_drivers(workspace, environment.name)
    declared_kinds = declared_kinds_in(ledger.documents)
    if not options.everything:
        return RemovalFindings(facts, drivers, declared_kinds)
    # --all skips `db` if its `deletionPolicy` is Retain. It also skips a script that has a *twin*, which is another
    # unit that stays and appears to manage the same resources.
    protected = find_protected_units(workspace, environment, ledger, drivers, recorded.source_commit)
    # A twin stops only the teardown of an undeclared unit, so the scripts with a twin must not count as declared.
    declared_without_twin = {name: kind for name, kind in declared_kinds.items() if name not in protected.twins}
    deletion_policies = protected.policies  # `drivers` uses them to decide whether a unit is torn down or retained.
    drivers = replace(drivers, policies=deletion_policies)
    return RemovalFindings(facts, drivers, declared_without_twin, similar_units=protected.twins)


def checks_for_request(
    states: States,
    environment: Environment,
    ledger: Ledger,
    permissions: TeardownPermissions,
    runner: TeardownRunner | None,
) -> TeardownChecks:
    """Return what can stop a requested teardown. A plan has no `runner`."""
    workspace = states.workspace
    environments = workspace.worktree.environments
    find_commits = partial(commits_for_exclusions, workspace, environment, ledger)
    return TeardownChecks(
        permissions=permissions,
        review=None,  # The command has neither --plan nor a source commit that a newer one could supersede.
        other_environments=OtherEnvironments(states, environment.name, environments, is_dry_run=runner is None),
        declared_consumers=NoDeclaredConsumers(),  # The command finds consumers in nyl's state, not in the source.
        check_exclusions=exclusion_check(workspace, environment, find_commits),
        preview=runner.preview if runner else None,
    )


def decide_requests(removals: RemovalFindings, ledger: Ledger, units: Set[str], options: TeardownOptions) -> Edits:
    """Return the edits that record a request for each of `units` that is in the state.

    Raises NYL-TEARDOWN-UNSUPPORTED if a unit would be torn down but has no teardown.
    """
    edited = {}
    for name in sorted(units & ledger.documents.keys()):
        document = mark_for_request(ledger, name, options, removals.drivers, removals.similar_units.get(name))
        needs_teardown = document.deletion is not None and document.deletion.intent is DeletionIntent.TEARDOWN
        # --unit asks for a teardown whatever the deletion policy is, even if the unit's driver cannot tear it down.
        if needs_teardown and not removals.drivers.tears_down(document):
            raise _unsupported(ledger.snapshot.environment, name, document.unit.kind)
        if document != ledger.desired_of(name):  # A repeated request writes nothing.
            edited[name] = document
    return Edits(edited)


def hold_undeployed_units(ledger: Ledger, requested: TeardownRequested) -> Edits:
    """Return the edits that hold the environment's units that never ran, so that no later run creates them."""
    record = ledger.snapshot.environment_record
    if record is None:
        return Edits()
    hold = Hold(requested.by, requested.at, requested.reason)
    unknown_kinds = DeclaredKinds(record.source_commit, kinds={})  # The state has only the names of these units.
    held = {}
    for name in record.ownership:  # the units that the last reconcile declared
        is_deleted_by_this_run = name in ledger.dropped
        if ledger.desired_of(name) is None and not is_deleted_by_this_run:
            held[name] = hold_unrecorded_unit(ledger.snapshot.environment, name, hold, unknown_kinds)
    return Edits(held)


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
