"""Name the units that last ran with a secret that has since changed in the SOPS file. See docs/guide/secrets.md.

Secrets are not part of the execution key, because a rotation must not repeat a one-off script. Instead, each receipt
records the versions of the unit's secrets, which are compared with the file.
"""

from collections.abc import Collection, Iterator, Mapping
from datetime import timedelta

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.secrets_files import SecretsFile, recorded_keys
from nyl.engine.prepare.units import CheckedUnit, needs_approval_to_rerun, recovery_policy
from nyl.engine.resolution.resolver import Resolution
from nyl.engine.rules.decision import DecisionStatus, forward_only_commit
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.next_steps import RunOptions, with_run_options
from nyl.state.model.documents import ObservedUnit, Receipt
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.admission import secret_keys
from nyl.units.driver import RecoveryPolicy

_REMINDER = timedelta(days=30)
"""How long after the file's last edit a one-off script is named, in an environment that deploys nothing."""


class Rotations:
    """Compares one environment's SOPS file with the state that a plan or a run has started from."""

    def __init__(self, invocation: Invocation, prepared: PreparedEnvironment, snapshot: StateSnapshot) -> None:
        self._workspace = invocation.workspace
        self._prepared = prepared
        self._snapshot = snapshot
        self._proposed = _proposed_commit(invocation, prepared)
        self._file = SecretsFile(self._workspace, prepared.name, self._proposed)
        self._keys = {name: keys for name, unit in prepared.units.items() if (keys := _requested_keys(unit))}
        # Read now, so that no file or fetch can come between a unit's execution and its receipt.
        self._current = self._file.current
        self._unrecorded_versions = self._versions_in_source_commits()
        self._initially_rotated = self._rotated({name: snapshot.observed.get(name) for name in self._keys})

    def check_file(self) -> list[Diagnostic]:
        """Raise NYL-SECRET-OUTDATED if the checkout would deploy replaced secrets. Return the warnings about it."""
        # A leaving unit needs its secrets for the teardown.
        keys = recorded_keys(self._snapshot, self._snapshot.desired).union(*self._keys.values())
        if self._proposed or not keys:
            return []
        source = self._prepared.source
        self._file.check_source(source, keys)
        self._file.check_deployed(self._snapshot.observed.values(), keys)
        # A late CI job may finish with the deployed values. A rollback has no newer job that would follow it.
        may_roll_back = bool(source.override or (source.promotion and source.promotion.rollback))
        warnings = self._file.check_upstream(keys, stops=may_roll_back)
        if source.snapshot is None:  # --worktree requests the uncommitted changes
            warnings += self._file.uncommitted_warnings()
        return warnings

    def plan_warnings(
        self, resolutions: Mapping[str, Resolution], ledger: Ledger, reapplied: Collection[str]
    ) -> list[Diagnostic]:
        """Return a plan's warnings. A plan deploys nothing, so an outdated file does not stop it."""
        try:
            about_file = self.check_file()
        except NylError as error:
            if error.diagnostic.code is not Code.SECRET_OUTDATED:
                raise
            # The rotation warning would advise deploying the outdated values.
            return [replace(error.diagnostic, severity=Severity.WARNING)]
        return [*about_file, *self.warnings(resolutions, ledger, reapplied)]

    def with_versions(self, unit: str, receipt: Receipt) -> Receipt:
        """Add the versions of a unit's secrets to its new receipt, and those that other units have yet to receive."""
        current = self._current
        pending = {key for name, keys in self._initially_rotated.items() if name != unit for key in keys}
        versions = current.versions(self._keys.get(unit, ()))
        return replace(receipt, secret_versions=versions, reported_rotations=current.versions(pending))

    def warnings(
        self, resolutions: Mapping[str, Resolution], ledger: Ledger, reapplied: Collection[str] = ()
    ) -> tuple[Diagnostic, ...]:
        """Return one warning for all units that keep an old value, if there are any."""
        units = self._prepared.units
        others = self._keys.keys() - reapplied
        idle = [name for name in others if _may_stay(units[name], resolutions[name], ledger)]
        rotated = self._rotated({name: ledger.observed_of(name) for name in idle})
        named = {name: keys for name in rotated if (keys := set(self._worth_naming(units[name], rotated[name])))}
        if not named:
            return ()
        source = self._prepared.source
        options = RunOptions(source.override, bool(source.worktree))
        return with_run_options([self._warning(named)], self._prepared.name, options)

    def _rotated(self, observed: Mapping[str, ObservedUnit | None]) -> dict[str, set[str]]:
        """Return the keys whose versions differ from those of each unit's receipt."""
        rotated = {}
        for name, document in observed.items():
            if document is None or document.receipt is None:
                continue
            deployed = document.receipt.secret_versions or self._unrecorded_versions.get(name, {})
            current = self._current.versions(self._keys[name] & deployed.keys())
            rotated[name] = {key for key, version in current.items() if version != deployed[key]}
        return rotated

    def _versions_in_source_commits(self) -> dict[str, dict[str, str]]:
        """Return the versions for the units whose receipts have none, such as those of earlier releases."""
        commits = {}
        for name in self._keys.keys() & self._snapshot.desired.keys() & self._snapshot.observed.keys():
            receipt = self._snapshot.observed[name].receipt
            if receipt is not None and not receipt.secret_versions:
                commits[name] = self._snapshot.desired[name].source_commit
        self._file.fetch(commits.values())
        return {name: self._file.at(commit).versions(self._keys[name]) for name, commit in commits.items()}

    def _worth_naming(self, unit: CheckedUnit, keys: set[str]) -> Iterator[str]:
        for key in keys:
            # The branch under review is behind. It does not undo the rotation.
            if self._proposed and key in self._file.replaced_keys(self._prepared.source):
                continue
            # A driver's own secret, such as a registry's password, is rarely part of the unit's result.
            may_never_rerun = _is_one_off(unit) or key not in unit.rendered.secrets.values()
            if not (may_never_rerun and self._was_reported(key)):
                yield key

    def _was_reported(self, key: str) -> bool:
        """Return whether an earlier deployment has reported a key's rotation, or the reminder has expired."""
        current = self._current
        if current.modified and self._workspace.clock.now() - current.modified > _REMINDER:
            return True
        version = current.versions([key])[key]
        receipts = (each.receipt for each in self._snapshot.observed.values() if each.receipt)
        return any(receipt.reported_rotations.get(key) == version for receipt in receipts)

    def _warning(self, rotated: Mapping[str, set[str]]) -> Diagnostic:
        environment = self._prepared.name
        units = [self._prepared.units[name] for name in self._prepared.order if name in rotated]
        names = [unit.name for unit in units]
        reapply = command(
            "reconcile",
            environment,
            unit=names,
            reapply=True,
            reason="rotation",
            approve=[unit.name for unit in units if _is_approved_by_name(unit)],
            local=self._workspace.is_local,
        )
        fix = Sentence("after the merge, run " if self._proposed else "run ", reapply)
        if one_offs := [unit.name for unit in units if _is_one_off(unit)]:
            fix = Sentence(fix, f"; first check that it is safe to repeat {enumerated(one_offs)}")
        # Versions have no order, and someone may have deployed a rotation before merging it.
        fix = Sentence(fix, "; if the deployed value is the newer one, merge it instead")
        keys = enumerated(sorted(set[str]().union(*rotated.values())))
        message = f"{self._file.name} has a different value for {keys} than these units last ran with: "
        message += enumerated(names)
        return Diagnostic(Code.SECRET_ROTATED, message, fix, Severity.WARNING, environment)


def _proposed_commit(invocation: Invocation, prepared: PreparedEnvironment) -> str | None:
    """Return the commit under review. Once merged, its secrets also apply to environments that run another commit."""
    if prepared.source.is_proposal:
        return prepared.source.commit
    workspace = invocation.workspace
    return workspace.updated_merge or (workspace.head if invocation.base_branch else None)


def _requested_keys(unit: CheckedUnit) -> set[str]:
    return {*unit.rendered.secrets.values(), *secret_keys(unit.driver, unit.rendered.spec)}


def _may_stay(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> bool:
    """Return whether a unit may keep its receipt, and --reapply would repeat the version that is deployed."""
    # --reapply would run an older version of a forward-only unit that a rollback skips.
    if resolution.is_skipped:
        return False
    if resolution.status is DecisionStatus.BLOCKED:
        return not forward_only_commit(unit.rendered.spec, ledger.desired_of(unit.name), ledger.observed_of(unit.name))
    return resolution.status in (DecisionStatus.CURRENT, DecisionStatus.DRIFTED)


def _is_one_off(unit: CheckedUnit) -> bool:
    return unit.is_script and recovery_policy(unit, unit.rendered.spec) is not RecoveryPolicy.CONVERGE


def _is_approved_by_name(unit: CheckedUnit) -> bool:
    """A unit with an approval policy and a plan waits instead, because the reader has not seen that plan."""
    needs_review = unit.rendered.approval is not None and unit.reports_digest
    return needs_approval_to_rerun(unit) and not needs_review
