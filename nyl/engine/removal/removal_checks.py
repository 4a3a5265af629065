"""Decide what a reconcile does with the recorded units that its source commit lacks.

Suppose that `db` is in nyl's state, but missing from the source commit. Its author may not want a teardown, so
`check_removals` updates its desired document in the ledger first:

| Case | Result |
| --- | --- |
| Its file no longer parses, or is encrypted | An error from `removal_evidence.py` |
| Its newest declaration has Retain, even in a commit that the environment skipped | It gets Retain |
| The source commit is a rollback, and a Retain was merged since | It gets Retain |
| The source commit is a hotfix that branched off before `db` was added | It is *spared* |
| Otherwise | It gets the policy of its newest declaration |

A spared unit becomes a tombstone with an unchanged policy, until a commit declares or removes it.

Two commits from nyl's state matter. The *deployed commit* is that of the environment's last reconcile. A unit's
*declaring commit* is the last deployed one that is known to have declared it.
"""

from collections.abc import Collection

from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.sources import as_squashed
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.removal.checkout_declarations import enabled_in_checkout, retained_in_checkout
from nyl.engine.removal.removal_evidence import deletion_policies
from nyl.engine.resolution.forks import Forks
from nyl.engine.rules.attempts import may_exist
from nyl.engine.rules.declarations import RecordedKinds, can_change_policy, policy_of, spared_since
from nyl.engine.rules.forward_only import forward_only_commit
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.lifecycle import is_tombstone, mark_retained
from nyl.engine.rules.spared_units import kept_warning
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DesiredUnit, LifecycleState


def check_removals(
    prepared: PreparedEnvironment, ledger: Ledger, workspace: Workspace, branches: Forks | None = None
) -> tuple[Diagnostic, ...]:
    """Update the leaving units in `ledger.desired`, and return the warnings about the spared ones.

    `branches` tells from the Git history whether the source commit is a hotfix or a rollback. Without it, no unit is
    spared. Also sets `ledger.rolled_back`. Raises the errors of `deletion_policies`.
    """
    tombstones = {name for name, document in ledger.recorded.items() if is_tombstone(document)}
    leaving = _leaving_units(prepared, ledger, branches)
    if not leaving:
        return ()
    drivers = RecordedKinds(workspace.recorded_driver)
    policies = _newest_policies(workspace, prepared, ledger, leaving.values())
    warnings = []
    for name, document in leaving.items():
        updated = drivers.with_policy(document, policies[name])
        # If a leaving unit was a tombstone, this commit has really removed it, so it is not spared a second time.
        may_spare = name not in tombstones
        if may_spare and branches is not None and _should_spare(prepared, ledger, branches, drivers, updated):
            declaring_commit = _declaring_commit(ledger, updated)
            updated = mark_retained(updated, spared_since=declaring_commit)  # makes it a tombstone
            # Skip the warning if the unit has no teardown, because the user then has nothing to decide. Also skip it if
            # the source commit declares the name with another kind, because nyl then releases the tombstone at once.
            if drivers.tears_down(document) and name not in prepared.kinds:
                warnings.append(kept_warning(prepared.name, name, prepared.source.commit, declaring_commit))
        if updated != ledger.desired_of(name):
            ledger.desired[name] = updated
    # If the checkout is ahead of the source commit and has `db`, no one removed it: it leaves because of a rollback.
    source = _source_or_snapshot_base(prepared)
    ledger.rolled_back = enabled_in_checkout(workspace, prepared.environment, source, leaving.values())
    return tuple(warnings)


def _leaving_units(prepared: PreparedEnvironment, ledger: Ledger, branches: Forks | None) -> dict[str, DesiredUnit]:
    """Return the units that the source commit lacks, and whose deletion policy it can still change."""
    leaving = {}
    for name, document in ledger.recorded.items():
        is_declared = prepared.kinds.get(name) == (document.unit.api_version, document.unit.kind)
        if is_declared or ledger.is_held(name):
            continue
        # The policy is final once a teardown is requested or has started, and for a tombstone that is not spared.
        if not can_change_policy(document):
            continue
        declaring_commit = spared_since(document)  # None unless an earlier run spared the unit
        if declaring_commit is None:
            leaving[name] = document
        elif branches is not None and branches.removes(document, declaring_commit):
            # The source commit descends from the declaring one, or its own branch has removed the unit. The tombstone
            # therefore leaves like an active unit.
            leaving[name] = replace(document, lifecycle=LifecycleState.ACTIVE)
    return leaving


def _newest_policies(
    workspace: Workspace, prepared: PreparedEnvironment, ledger: Ledger, documents: Collection[DesiredUnit]
) -> dict[str, DeletionPolicy]:
    """Return the policies of leaving units by name, from the source commit's history and from the checkout's."""
    # A pull request is read as one commit. A squash merge would drop a Retain that only its intermediate commits have.
    commit = as_squashed(workspace, prepared.source)
    policies = deletion_policies(workspace, prepared.environment, commit, documents, deployed_commit(ledger))
    retained = retained_in_checkout(workspace, prepared.environment, _source_or_snapshot_base(prepared), documents)
    return policies | dict.fromkeys(retained, DeletionPolicy.RETAIN)


def _should_spare(
    prepared: PreparedEnvironment, ledger: Ledger, branches: Forks, drivers: RecordedKinds, document: DesiredUnit
) -> bool:
    """Return whether a leaving unit is spared.

    A hotfix spares the units that its own branch has not removed, such as one that was added after the branch point.
    A rollback to an ancestor spares only the units with `forwardOnly`, such as a migration.
    """
    observed = ledger.observed_of(document.unit.name)
    # A retained unit is kept anyway, and one that never started has nothing to lose.
    if policy_of(document.resolved_spec) is DeletionPolicy.RETAIN or not may_exist(document, observed):
        return False
    # A run at this commit has already marked the unit as deleting. Deciding again would fetch history for nothing.
    if document.deletion is not None and deployed_commit(ledger) == prepared.source.commit:
        return False
    driver = drivers.driver_of(document.unit)
    # A leaving unit has no declared spec, so only its recorded one can set `forwardOnly`.
    is_forward_only = forward_only_commit(spec={}, recorded=document, observed=observed, driver=driver) is not None
    return branches.keeps(document, _declaring_commit(ledger, document), is_forward_only=is_forward_only)


def _declaring_commit(ledger: Ledger, document: DesiredUnit) -> str:
    last_run = ledger.snapshot.environment_record
    # Suppose that commit A last changed `db`, B removed it, and C restored it unchanged and was deployed. Prefer C to A
    # (`document.source_commit`), because a search from A would mistake B for the present removal.
    if last_run is not None and document.deletion is None and document.unit.name in last_run.ownership:
        return last_run.source_commit
    return document.source_commit


def deployed_commit(ledger: Ledger) -> str | None:
    """Return the source commit of the environment's last reconcile."""
    record = ledger.snapshot.environment_record
    return record.source_commit if record else None


def _source_or_snapshot_base(prepared: PreparedEnvironment) -> str | None:
    """Return the source commit, or the commit that a snapshot of the working tree is based on."""
    source = prepared.source
    return source.snapshot.base if source.snapshot else source.commit
