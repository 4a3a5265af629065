"""Check in Git's history whether the units that the source commit lacks were removed on purpose.

Suppose that `db` is *leaving*: it is in nyl's state, but not in the source commit. The commit's author may not want a
teardown, so before the run deletes anything, `check_removals` returns edits to the desired document of `db`:

| Case | Result |
| --- | --- |
| The file of `db` no longer parses, or is encrypted | The run fails |
| The last declaration of `db` has Retain, even if it was never deployed | `db` gets Retain |
| The source commit is a rollback, and a later commit gives `db` Retain | `db` gets Retain |
| The source commit is a rollback, and `db` has `forwardOnly`, as a migration may | `db` is *spared* |
| The source commit is a rollback, and `db` is a script whose work no teardown undoes | `db` is spared |
| The source commit is a hotfix that branched off before `db` was added | `db` is spared |
| Otherwise | `db` gets the policy of its last declaration |

A spared unit becomes a tombstone, but keeps its deletion policy. The tombstone remembers the *declaring commit*, the
last deployed commit that declared the unit. If a later run finds that a commit since then has removed `db` on purpose,
`db` leaves after all.

The *ledger* is the run's working copy of nyl's state, and `prepared` is the environment as the source commit declares
it. The *checkout* is the commit in which nyl was started. In a rollback, it is newer than the source commit.
"""

from collections.abc import Collection, Mapping

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.engine.model.traits import traits_of
from nyl.engine.model.unit_graph import reachable
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.sources import as_squashed
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.commits.spared_units import kept_warning
from nyl.engine.rules.executions.forward_only import forward_only_commit
from nyl.engine.rules.executions.older_scripts import may_be_migration
from nyl.engine.rules.removal.declarations import RecordedDrivers, can_change_policy, policy_of, spared_since
from nyl.engine.rules.removal.lifecycle import is_tombstone, mark_retained
from nyl.engine.rules.resources.attempts import may_exist, producers_of
from nyl.engine.rules.runs.ledger import Edits, Ledger
from nyl.engine.source_commit.forks import Forks
from nyl.project.units import DeletionPolicy, is_forward_only
from nyl.state.model.documents import DesiredUnit, LifecycleState
lazy from nyl.engine.removal.evidence.checkout_declarations import enabled_in_checkout, retained_in_checkout
lazy from nyl.engine.removal.evidence.removal_evidence import deletion_policies


class CheckedRemovals(Struct, frozen=True):
    """What Git's history says about the leaving units."""

    edits: Edits = Edits()
    """Give them their last declared deletion policies, and make tombstones of the spared ones."""
    warnings: tuple[Diagnostic, ...] = ()
    """About the spared units."""
    rolled_back: frozenset[str] = frozenset()
    """The units that leave only because of a rollback: the checkout is newer than the source, and enables them."""


def check_removals(
    prepared: PreparedEnvironment, ledger: Ledger, workspace: Workspace, forks: Forks | None
) -> CheckedRemovals:
    """Check the leaving units. Raises NylError if a declaration or the history that decides about one is unreadable.

    `forks` finds out whether the source commit is a hotfix or a rollback. If it is None, no unit is spared.
    """
    stored = ledger.documents
    leaving = _undecided_leaving_units(prepared, ledger, forks)
    if not leaving:
        return CheckedRemovals()
    drivers = RecordedDrivers(workspace.recorded_driver)
    policies = _last_declared_policies(workspace, prepared, ledger, leaving.values())
    leaving = {name: drivers.with_policy(document, policies[name]) for name, document in leaving.items()}
    # An earlier run may have spared a unit. It is in `leaving` only if a commit has since removed it on purpose, so it
    # must not be spared a second time.
    candidates = [name for name in leaving if not is_tombstone(stored[name])]
    spared = []
    if forks is not None:
        sparing = _Sparing(prepared.source.commit, ledger, forks, drivers, leaving)
        spared = [name for name in candidates if sparing.should_spare(leaving[name])]

    updated = dict(leaving)
    warnings = []
    for name in spared:
        declaring_commit = _declaring_commit(ledger, leaving[name])
        updated[name] = mark_retained(leaving[name], spared_since=declaring_commit)  # makes it a tombstone
        # Warn only if the unit has a teardown, because otherwise the user has nothing to decide. If a unit of another
        # kind takes its name, do not warn either, because nyl then releases the tombstone immediately.
        if drivers.tears_down(leaving[name]) and name not in prepared.kinds:
            warnings.append(kept_warning(prepared.name, name, prepared.source.commit, declaring_commit))

    edited = {name: document for name, document in updated.items() if document != stored[name]}
    rolled_back = enabled_in_checkout(workspace, prepared.environment, _committed_source(prepared), leaving.values())
    return CheckedRemovals(Edits(edited), tuple(warnings), rolled_back)


def _undecided_leaving_units(
    prepared: PreparedEnvironment, ledger: Ledger, forks: Forks | None
) -> dict[str, DesiredUnit]:
    """Return the leaving units, except those that are held or whose deletion policy is final."""
    leaving = {}
    for name, document in ledger.documents.items():
        is_declared = prepared.kinds.get(name) == (document.unit.api_version, document.unit.kind)
        if is_declared or ledger.is_held(name):
            continue
        # The policy is final once a teardown is requested or has started, and for a tombstone that is not spared.
        if not can_change_policy(document):
            continue
        declaring_commit = spared_since(document)  # None unless an earlier run spared the unit
        if declaring_commit is None:
            leaving[name] = document
        elif forks is not None and forks.removes(document, declaring_commit):
            # The source commit has removed the spared unit on purpose, so the unit now leaves as an active one would.
            leaving[name] = replace(document, lifecycle=LifecycleState.ACTIVE)
    return leaving


def _last_declared_policies(
    workspace: Workspace, prepared: PreparedEnvironment, ledger: Ledger, documents: Collection[DesiredUnit]
) -> dict[str, DeletionPolicy]:
    """Return the policies of leaving units by name, from the source commit's history and from the checkout's."""
    # Read a pull request as one commit, because a squash merge would lose a Retain in an intermediate commit.
    commit = as_squashed(workspace, prepared.source)
    policies = deletion_policies(workspace, prepared.environment, commit, documents, deployed_commit(ledger))
    retained = retained_in_checkout(workspace, prepared.environment, _committed_source(prepared), documents)
    return policies | dict.fromkeys(retained, DeletionPolicy.RETAIN)


class _Sparing(Struct, frozen=True):
    """Decides which of the `leaving` units a run of `source_commit` spares."""

    source_commit: str
    ledger: Ledger
    forks: Forks
    drivers: RecordedDrivers
    leaving: Mapping[str, DesiredUnit]

    def should_spare(self, document: DesiredUnit) -> bool:
        """Return whether a leaving unit is missing only because of a hotfix or a rollback, and must therefore stay."""
        observed = self.ledger.observed_of(document.unit.name)
        # A unit with Retain keeps its resources anyway, and a unit that never started has none.
        if policy_of(document.resolved_spec) is DeletionPolicy.RETAIN or not may_exist(document, observed):
            return False
        # If an earlier run of this commit started deleting the unit, keep that decision, which saves a fetch.
        if document.deletion is not None and deployed_commit(self.ledger) == self.source_commit:
            return False
        must_not_repeat = self._has_run_as_forward_only(document) or self._has_lasting_result(document)
        # A hotfix spares any unit that was added after it branched off. A rollback spares one that must not repeat.
        return self.forks.keeps(document, _declaring_commit(self.ledger, document), must_not_repeat=must_not_repeat)

    def _has_run_as_forward_only(self, document: DesiredUnit) -> bool:
        observed = self.ledger.observed_of(document.unit.name)
        driver = self.drivers.driver_of(document.unit)
        # A leaving unit has no declared spec, so only its recorded one can set `forwardOnly`.
        return forward_only_commit(spec={}, recorded=document, observed=observed, driver=driver) is not None

    def _has_lasting_result(self, document: DesiredUnit) -> bool:
        """Return whether a script may be a one-off whose work remains after its removal.

        Suppose that `seed` has filled `db`. If nyl forgot its receipt, `seed` would run again once a later commit
        declares it. That is right only if a teardown undoes the first run: that of `seed` itself, or that of `db`.
        """
        name = document.unit.name
        if not may_be_migration(traits_of(document.unit), document.spec) or self.ledger.receipt_of(name) is None:
            return False
        script_and_producers = reachable(name, self._leaving_producers)
        return not any(self._is_torn_down(self.leaving[each]) for each in script_and_producers)

    def _leaving_producers(self, consumer: str) -> list[str]:
        producers = producers_of(self.leaving[consumer], self.ledger.observed_of(consumer))
        local = (each.unit for each in producers if each.environment in (None, self.ledger.snapshot.environment))
        return [unit for unit in local if unit in self.leaving]

    def _is_torn_down(self, document: DesiredUnit) -> bool:
        is_kept = policy_of(document.resolved_spec) is DeletionPolicy.RETAIN or is_forward_only(document.spec)
        return self.drivers.tears_down(document) and not is_kept


def _declaring_commit(ledger: Ledger, document: DesiredUnit) -> str:
    """Return the last deployed commit that is known to declare a unit."""
    last_run = ledger.snapshot.environment_record
    # `document.source_commit` is the commit that last changed the unit, say A. Suppose that B removed the unit, and
    # that C restored it unchanged. If the last run deployed C, return C, because a search from A would find the
    # removal in B and mistake it for a new one.
    if last_run is not None and document.deletion is None and document.unit.name in last_run.ownership:
        return last_run.source_commit
    return document.source_commit


def deployed_commit(ledger: Ledger) -> str | None:
    """Return the source commit of the environment's last reconcile."""
    record = ledger.snapshot.environment_record
    return record.source_commit if record else None


def _committed_source(prepared: PreparedEnvironment) -> str | None:
    """Return the source commit, or with --worktree, the checked-out commit under the uncommitted changes."""
    source = prepared.source
    return source.snapshot.base if source.snapshot else source.commit
