"""Resolve an environment: compare each unit with the recorded state, and decide whether it runs or leaves.

Suppose that a commit edits `db`, whose output `app` reads, and removes `cache`. `resolve_environment` finds that `db`
is ready, `app` is blocked and `cache` is leaving. The `Resolver` that it returns has the decisions on `db` and
`app`. The caller's `lifecycle`, which runs teardowns, learns about `cache`. Both write to the ledger.

Some execution keys include a *fingerprint*: the result of a unit's `fingerprint` command, or of rendering its
manifests. `slots` are the checkouts in which such commands run.
"""

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING

from nyl.core.structs import replace
from nyl.engine.execution.record_changes import would_store_document
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.promotions import Promotions
from nyl.engine.prepare.rename_history import RenameHistory
from nyl.engine.prepare.slot_pool import SlotPool
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.removal.readers import declared_readers
from nyl.engine.removal.removal_checks import check_removals
from nyl.engine.removal.teardowns import LifecycleWork
from nyl.engine.removal.twins import record_twins
from nyl.engine.resolution.foreign_producers import ForeignProducers
from nyl.engine.resolution.forks import Forks
from nyl.engine.resolution.former_units import recall_former_units
from nyl.engine.resolution.ledger_loading import load_ledger
from nyl.engine.resolution.producers import UpstreamOutcome
from nyl.engine.resolution.resolver import Resolver, SourceFacts
from nyl.engine.rules.decision import DecisionStatus
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.run_rules import RunRules
from nyl.engine.rules.teardown_order import ProducersByUnit
from nyl.engine.run.own_inputs import OwnInputs, own_inputs
from nyl.state.model.snapshot import StateSnapshot

if TYPE_CHECKING:
    from nyl.engine.execution.rotations import Rotations

_WAITS_FOR_OPERATOR = (DecisionStatus.HELD, DecisionStatus.FAILED, DecisionStatus.UNCERTAIN)


def resolve_environment(
    invocation: Invocation,
    prepared: PreparedEnvironment,
    snapshot: StateSnapshot,
    lifecycle: LifecycleWork,
    *,
    rules: RunRules,
    slots: SlotPool | None,
    preceding: Mapping[str, UpstreamOutcome] | None = None,
    own: OwnInputs | None = None,
    rotations: "Rotations | None" = None,
) -> Resolver:
    """Resolve every declared unit, and prepare `lifecycle` to decide on the leaving ones. This changes `lifecycle`.

    `preceding` has the outcomes of the environments that the command ran or planned earlier. A failure there blocks the
    consumers here. `own` evaluates each unit's own inputs, such as its files, as opposed to its producers' outputs.
    `rotations` finds changed secrets. Without `slots`, fingerprint commands are skipped, and rendered manifests come
    only from the cache.
    """
    workspace = invocation.workspace
    states = invocation.states
    units = prepared.units

    # 1. Build the ledger from the state and the results of dead runs.
    rename_history = RenameHistory(workspace, prepared.name, prepared.source)
    store = states.store(prepared.environment)
    ledger = load_ledger(store, snapshot, units, workspace.clock.now(), rename_history)
    # `forks` tells whether the source commit is older than a deployed one (a rollback), or has diverged (a hotfix).
    forks = Forks(workspace, prepared, store, ledger)
    foreign_producers = ForeignProducers(states, workspace.worktree.declared, preceding or {}, prepared.source)
    # A rollback or hotfix may still declare a unit that nyl has since forgotten, or moved to another environment.
    # Recall its record, so that it does not run as a new unit.
    former_units = recall_former_units(prepared, ledger, store, forks, foreign_producers, rules.reapplied)

    # 2. Check the leaving units, and mark them for deletion in the ledger.
    _check_and_mark_leaving(workspace, prepared, lifecycle, ledger, forks, rename_history)

    # 3. Resolve the declared units. Creating the resolver does that.
    own = own or own_inputs(invocation, prepared, slots, Promotions.of(prepared, snapshot.promotions))
    if slots is not None:
        own.inputs.evaluate_ahead(units.values(), invocation.slot_count)  # Run the fingerprints concurrently.
    # These facts can keep a declared unit from running, as when a newer commit has already deployed it.
    source = SourceFacts(
        commit=prepared.source.commit,
        is_older=forks.is_older,
        is_diverged=forks.is_diverged,
        exclusions=_excluded_units(prepared),
        former_units=former_units,
        # Returns whether this commit changes the desired document of a unit that does not need to run.
        would_store_document=partial(would_store_document, prepared, ledger),
    )
    resolver = Resolver(
        units=units,
        order=prepared.order,
        inputs=own.inputs,  # returns a unit's files and fingerprint
        complete=own.complete,  # lets the driver complete a spec, for example by rendering a chart
        promotions=own.promotions,
        foreign=foreign_producers,
        ledger=ledger,
        # In a preview, failed and uncertain units run again without `nyl recover`.
        rules=replace(rules, retries=prepared.environment.is_preview),
        source=source,
        rotated=rotations.redeployed_keys if rotations else None,  # returns the changed secrets that make a unit run
    )

    # 4. Make the teardown of `cache` wait if it is a producer of a declared unit, or if such a unit's files name it.
    find_producers = partial(_declared_producers, prepared, resolver, is_dry_run=lifecycle.is_dry_run)
    find_readers = partial(declared_readers, workspace, prepared)
    lifecycle.use_declarations(find_producers, find_readers)
    # It also waits if Terragrunt excludes it.
    commits = partial(_commits_with_teardown_exclusions, workspace, prepared, ledger)
    lifecycle.obey_exclusions(workspace, prepared.environment, commits)
    return resolver


def read_rotations(
    invocation: Invocation, prepared: PreparedEnvironment, snapshot: StateSnapshot
) -> "Rotations | None":
    """Compare the SOPS file with the state. Return None for the other providers, whose rotations are invisible."""
    if not invocation.workspace.config.secrets.uses_sops:
        return None
    from nyl.engine.execution.rotations import Rotations

    return Rotations(invocation, prepared, snapshot)


def _check_and_mark_leaving(
    workspace: Workspace,
    prepared: PreparedEnvironment,
    lifecycle: LifecycleWork,
    ledger: Ledger,
    forks: Forks,
    rename_history: RenameHistory,
) -> None:
    # `cache` may be missing by accident, or its last declaration may have Retain. `check_removals` finds that in the
    # history, and updates the deletion policy in the ledger. It is skipped in a run with --unit, which deletes nothing,
    # and in a preview, whose branch is routinely rewritten.
    if lifecycle.deletes and not prepared.environment.is_preview:
        lifecycle.set_removal_warnings(check_removals(prepared, ledger, workspace, forks))
    # Tearing down a renamed or copied unit would destroy the resources of the new unit, its "twin".
    record_twins(workspace, prepared, ledger, rename_history)
    lifecycle.mark_leaving(ledger)


def _commits_with_teardown_exclusions(workspace: Workspace, prepared: PreparedEnvironment, ledger: Ledger) -> list[str]:
    """Return the commits whose Terragrunt exclusions stop a teardown."""
    # A rollback's commit lacks the newer units that it removes, so read their exclusions from the checked-out commit.
    if ledger.rolled_back and workspace.head is not None:
        return [prepared.source.commit, workspace.head]
    return [prepared.source.commit]


def _excluded_units(prepared: PreparedEnvironment) -> dict[str, str]:
    """Return the units that the source excludes from runs, as Terragrunt can, each with the responsible setting."""
    settings: dict[str, str] = {}
    for name, inputs in prepared.inputs.items():
        if inputs.exclusion is None or not inputs.exclusion.is_certain:
            continue
        settings[name] = inputs.exclusion.setting
        if inputs.exclusion.includes_dependencies:
            # The exclusion extends to the dependencies that the unit declares in this environment.
            for producer in prepared.units[name].required - prepared.units[name].foreign:
                settings.setdefault(producer.unit, inputs.exclusion.setting)
    return settings


def _declared_producers(prepared: PreparedEnvironment, resolver: Resolver, *, is_dry_run: bool) -> ProducersByUnit:
    """Return the declared producers of each unit that is deployed as declared, to replace its recorded producers.

    For example, once `app` has run without its reference to `cache`, it no longer stops the teardown of `cache`. A dry
    run assumes that the pending executions succeed.
    """
    producers = {}
    for name, resolution in resolver.resolutions.items():
        # The run will not deploy this unit, so the unit may still use its recorded producers.
        if resolution.is_skipped or resolution.status in _WAITS_FOR_OPERATOR:
            continue
        has_current_receipt = resolution.decision.readable
        if is_dry_run or has_current_receipt:
            producers[name] = prepared.units[name].needs  # all of its producers in this environment
    return producers
