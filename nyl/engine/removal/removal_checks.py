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

Besides the source commit, three commits matter:

    deployed commit   the source commit of the environment's last reconcile
    recorded commit   `document.source_commit`, from which one unit was last changed
    checkout          HEAD, which can be newer than the source commit, as in a rollback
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
    prepared: PreparedEnvironment, ledger: Ledger, workspace: Workspace, forks: Forks | None = None
) -> tuple[Diagnostic, ...]:
    """Give each leaving unit in the ledger the deletion policy of its newest declaration.

    `forks` determines whether the source commit is a hotfix or a rollback. If it is given, this also spares units, and
    returns the warnings about them. `ledger.rolled_back` receives the units that leave only because of a rollback, and
    that the checkout still declares. Raises the errors of `deletion_policies`.
    """
    leaving = _leaving_units(prepared, ledger, forks)
    if not leaving:
        return ()
    kinds = RecordedKinds(workspace.recorded_driver)  # asks the drivers, for example whether a unit has a teardown
    policies = _newest_policies(workspace, prepared, ledger, leaving.values())
    warnings = []
    for name, document in leaving.items():
        updated = kinds.with_policy(document, policies[name])
        if forks is not None and (
            spared_since_commit := _declaring_commit_if_spared(prepared, ledger, forks, kinds, updated)
        ):
            updated = mark_retained(updated, spared_since_commit)  # makes it a tombstone
            # Skip the warning if the unit has no teardown, because the user then has nothing to decide. Also skip it if
            # the source commit declares the name with another kind, because nyl then releases the tombstone at once.
            if kinds.tears_down(document) and name not in prepared.kinds:
                warnings.append(kept_warning(prepared.name, name, prepared.source.commit, spared_since_commit))
        if updated != ledger.desired_of(name):
            ledger.desired[name] = updated
    ledger.rolled_back = enabled_in_checkout(
        workspace, prepared.environment, _source_or_snapshot_base(prepared), leaving.values()
    )
    return tuple(warnings)


def _leaving_units(prepared: PreparedEnvironment, ledger: Ledger, forks: Forks | None) -> dict[str, DesiredUnit]:
    """Return the units that the source commit lacks, and whose deletion policy it can still change."""
    leaving = {}
    for name, document in ledger.recorded.items():
        is_declared = prepared.kinds.get(name) == (document.unit.api_version, document.unit.kind)
        if is_declared or ledger.is_held(name):
            continue
        # The policy is final once a teardown is requested or has started, and for a tombstone that is not spared.
        if not can_change_policy(document):
            continue
        spared_since_commit = spared_since(document)
        if spared_since_commit is None:
            leaving[name] = document
        elif forks is not None and forks.removes(document, spared_since_commit):
            # An earlier run spared the unit. This commit descends from the one that declared it, or its own branch has
            # removed it. The unit therefore leaves like an active one.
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


def _declaring_commit_if_spared(
    prepared: PreparedEnvironment, ledger: Ledger, forks: Forks, kinds: RecordedKinds, document: DesiredUnit
) -> str | None:
    """Return the last deployed commit that declared a leaving unit, or None if the unit is not to be spared.

    A hotfix spares the units that its own branch has not removed, such as one that was added after the branch point.
    A rollback to an ancestor spares only the units with `forwardOnly`, such as a migration.
    """
    if not _can_be_spared(prepared, ledger, document):
        return None
    declared_at = _last_declaring_commit(ledger, document)
    observed = ledger.observed_of(document.unit.name)
    driver = kinds.driver_of(document.unit)
    # A leaving unit has no declared spec, so only its recorded one can set `forwardOnly`.
    is_forward_only = forward_only_commit(spec={}, recorded=document, observed=observed, driver=driver) is not None
    if forks.keeps(document, declared_at, is_forward_only=is_forward_only):
        return declared_at
    return None


def _can_be_spared(prepared: PreparedEnvironment, ledger: Ledger, document: DesiredUnit) -> bool:
    name = document.unit.name
    observed = ledger.observed_of(name)
    stored = ledger.desired_of(name)
    # `_leaving_units` passes on a tombstone only if the source commit has removed it, so it is not spared again.
    if stored is not None and is_tombstone(stored):
        return False
    # A retained unit is kept anyway, and one that never started has nothing to lose.
    if policy_of(document.resolved_spec) is DeletionPolicy.RETAIN or not may_exist(document, observed):
        return False
    # A run at this commit has already marked the unit as deleting. Deciding again would fetch history for nothing.
    is_already_decided = document.deletion is not None and deployed_commit(ledger) == prepared.source.commit
    return not is_already_decided


def _last_declaring_commit(ledger: Ledger, document: DesiredUnit) -> str:
    """Return the last deployed commit that is known to have declared a leaving unit."""
    last_run = ledger.snapshot.environment_record
    # Prefer the deployed commit if it had the unit. Suppose that the unit was removed after its recorded commit, and
    # restored unchanged. Compared with the recorded commit, that old removal could look like a current one.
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
