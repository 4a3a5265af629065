"""Deploy the secrets that have changed in the SOPS file, and warn about the rest. See docs/guide/secrets.md.

Suppose that `db` and `web` use the secret `db.password`, and a commit changes its value. That is a *rotation*. It does
not change the execution key, because it must not repeat a *one-off* script, which may be unsafe to run twice. Instead,
`old_secrets.py` compares the file with the receipts, and decides which units run again and which wait. A warning lists
the units that keep an old value, with the --reapply command that updates them.

A run uses `check_file` to reject an outdated file, `redeployed_keys` and `reason_to_wait` to decide on a unit,
`with_versions` to complete a receipt, and `warnings` for its report. `nyl plan` and `nyl status` use `plan_warnings`.
None of these methods depends on an earlier call to another.

The file is normally that of the checkout. The plan of a pull request reads it from the *commit under review* instead.

If `prod` was rolled back, or has a hotfix from --source, it stays at a *kept commit*. The warning's command then
specifies that commit, so that it deploys the secret and no other change.
"""

from collections.abc import Collection, Container, Iterable, Mapping
from datetime import timedelta

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.engine.execution.secrets.old_secrets import OldSecrets, is_driver_secret
from nyl.engine.execution.secrets.rotation_warnings import PendingRotation, is_one_off
from nyl.engine.model.stops import Cause
from nyl.engine.model.unit_graph import reachable
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.environments.secrets_files import SecretsFile, recorded_keys
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.advice.run_options import RunOptions, with_run_options
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.executions.forward_only import forward_only_commit
from nyl.engine.rules.executions.rollback_holds import has_restored_version, is_rolled_back_unit
from nyl.engine.rules.executions.rotations import OldSecret, Response, obstacles
from nyl.engine.rules.rollbacks.freezes import with_fix_ignoring_freeze
from nyl.engine.rules.rollbacks.kept_versions import (
    KeptVersion,
    deployed_version,
    frozen_version,
    kept_version,
    with_kept_version,
)
from nyl.engine.rules.runs.deployment import failed_executions
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import is_forward_only
from nyl.state.model.documents import Condition, ConditionState, LifecycleState, ObservedUnit, Receipt
from nyl.state.model.snapshot import StateSnapshot

_REMINDER_PERIOD = timedelta(days=30)
"""This long after the file's last edit, a rotation counts as reported, even if no receipt records a warning.

This ends the reminder about a one-off script in an environment that deploys nothing.
"""


class Rotations:
    """Compares one environment's SOPS file with the state that a plan or a run has started from."""

    def __init__(self, invocation: Invocation, prepared: PreparedEnvironment, snapshot: StateSnapshot) -> None:
        self._workspace = invocation.workspace
        self._prepared = prepared
        self._state = snapshot
        self._is_frozen = snapshot.freeze_at(self._workspace.clock.now()) is not None
        self._commit_under_review = _find_commit_under_review(invocation, prepared)
        self._file = SecretsFile(self._workspace, prepared.name, self._commit_under_review)
        self._redeploys = self._workspace.config.secrets.redeploy
        # Read the file now, so that no read or fetch is needed between a unit's execution and its receipt.
        self._current_file = self._file.current
        self._old = OldSecrets(self._file, prepared, snapshot, redeploys=self._redeploys)
        self._merged_keys = self._find_merged_keys()

    def check_file(self) -> list[Diagnostic]:
        """Raise NYL-SECRET-OUTDATED if the checkout would deploy replaced secrets. Return the warnings about it."""
        # Include the keys in the state, because a removed unit needs its secrets for the teardown.
        keys = recorded_keys(self._state, self._state.desired) | self._old.keys
        if self._commit_under_review or not keys:
            return []
        source = self._prepared.source
        self._file.check_source(source, keys)
        self._file.check_deployed(self._state.observed.values(), keys)
        warnings = self._file.upstream_warnings(keys)
        if source.snapshot is None:  # With --worktree, which sets `snapshot`, uncommitted changes are intended.
            warnings += self._file.uncommitted_warnings()
        return warnings

    def plan_warnings(
        self,
        resolutions: Mapping[str, Resolution],
        ledger: Ledger,
        reapplied: Collection[str] = (),
        *,
        is_status: bool = False,
        is_stopped: bool = False,
    ) -> list[Diagnostic]:
        """Return a plan's warnings. A plan deploys nothing, so an outdated file does not stop it."""
        try:
            about_file = self.check_file()
        except NylError as error:
            if error.diagnostic.code is not Code.SECRET_OUTDATED:
                raise
            # The rotation warning would advise deploying the outdated values.
            return [replace(error.diagnostic, severity=Severity.WARNING)]
        return [*about_file, *self.warnings(resolutions, ledger, reapplied, is_status=is_status, is_stopped=is_stopped)]

    def redeployed_keys(self, unit: str, observed: ObservedUnit | None) -> tuple[str, ...]:
        """Return the rotated secrets for which `secrets.redeploy` runs a unit again."""
        if unit not in self._old.keys_by_unit:
            return ()
        return tuple(each.key for each in self._old.of_unit(unit, observed) if self._old.is_redeployed(each))

    def replaces_secret(self, unit: str) -> bool:
        """Return whether a run would give a unit a rotated secret without --reapply."""
        return any(self._old.is_redeployed(each) for each in self._old.at_start if each.unit == unit)

    def redeployed_with(self, units: Iterable[str]) -> set[str]:
        """Return the units that must get a rotated secret so that some `units` can run, including any of those.

        A unit waits for a dependency that has an old password. Once that has the new one, its other users need it too.
        """
        redeployed = [each for each in self._old.at_start if self._old.is_redeployed(each)]

        def related(unit: str) -> set[str]:
            keys = {each.key for each in redeployed if each.unit == unit}
            return {*self._prepared.units[unit].needs, *(each.unit for each in redeployed if each.key in keys)}

        involved = {name for unit in units for name in reachable(unit, related)}
        return involved.intersection(each.unit for each in redeployed)

    def reason_to_wait(self, unit: str, ledger: Ledger, reapplied: Container[str]) -> str | None:
        """Return why a unit must not run with the file's secrets, or None if it may."""
        # A reviewer must see the unit's changes, so a pull request's plan only has the warning.
        if self._commit_under_review:
            return None
        for cause in self._old.causes_to_wait(unit, ledger, reapplied):
            if cause.unit == unit:
                return f"it would lose a value of {cause.key} that may have been deployed by hand"
            if self._old.may_be_newer(cause):
                return f"{cause.unit} has another value of {cause.key}, which may have been deployed by hand"
            return f"it would get the new value of {cause.key}, but {cause.unit} would keep the old one"
        return None

    def with_versions(self, unit: str, receipt: Receipt) -> Receipt:
        """Add the versions of a unit's secrets to its new receipt.

        Suppose that `web` runs while `db` keeps the old password, which the run warns about. The receipt of `web` then
        lists that rotation in `reported_rotations`, from which `_was_reported` later knows about the warning.
        """
        current = self._current_file
        old_in_other_units = {each.key for each in self._old.at_start if each.unit != unit}
        versions = current.versions(self._old.keys_by_unit.get(unit, ()))
        merged = tuple(key for key in versions if key in self._merged_keys)
        reported = current.versions(old_in_other_units)
        return replace(receipt, secret_versions=versions, merged_secrets=merged, reported_rotations=reported)

    def warnings(
        self,
        resolutions: Mapping[str, Resolution],
        ledger: Ledger,
        reapplied: Collection[str] = (),
        *,
        is_status: bool = False,
        is_stopped: bool = False,
    ) -> tuple[Diagnostic, ...]:
        """Warn about the units that keep an old value, except for the `reapplied` ones.

        `is_stopped` is whether a freeze, a pause or an unmerged hotfix stops the reconcile of the source commit.
        """
        kept = self._kept_version(is_status=is_status, is_stopped=is_stopped)
        units_with_secrets = [
            name for name in self._prepared.order if name in self._old.keys_by_unit and name not in reapplied
        ]
        old_secrets = self._old.of_units(units_with_secrets, ledger.observed_of)
        # A reconcile updates some of these units, unless it would need one commit for each. Others may need --reapply.
        has_one_commit = kept is None or kept.is_complete
        redeployed = [each for each in old_secrets if has_one_commit and self._old.is_redeployed(each)]
        redeployed_units = {each.unit for each in redeployed}
        not_redeployed = [each for each in old_secrets if each.unit not in redeployed_units]

        # At a kept commit, the source's changes are not deployed, so no unit waits with them.
        waiting = set() if kept else self._waiting_units(units_with_secrets, resolutions, ledger)
        warnings = self._reapply_warnings(not_redeployed, waiting, resolutions, ledger, kept)
        if kept:
            units = self._prepared.units
            # The kept commit may skip a forward-only unit, which no command would then remove from the warning.
            if pending := [each for each in redeployed if not is_forward_only(units[each.unit].rendered.spec)]:
                warnings.append(self._pending_rotation(pending, kept).reconcile_warning())
        elif redeployed and self._commit_under_review and self._prepared.environment.source.promotion_path:
            warnings.append(self._pending_rotation(redeployed, kept).promoted_warning())
        if self._is_frozen:
            warnings = list(map(with_fix_ignoring_freeze, warnings))
        return self._with_source_options(warnings, kept)

    def _reapply_warnings(
        self,
        secrets: list[OldSecret],
        waiting: Collection[str],
        resolutions: Mapping[str, Resolution],
        ledger: Ledger,
        kept: KeptVersion | None,
    ) -> list[Diagnostic]:
        """Advise --reapply for the units that may not run without it, and for which it runs no older code."""
        failures = _failed_units(resolutions, ledger)
        awaited = {cause for name in waiting for cause in self._old.causes_to_wait(name, ledger, reapplied=())}
        to_report = []
        for secret in secrets:
            unit = self._prepared.units[secret.unit]
            if kept:
                is_advised = _needs_reapply_at_kept_commit(unit, ledger)
            else:
                is_advised = unit.name in waiting or _needs_reapply(unit, resolutions[unit.name], ledger)
            stops_release = unit.name in waiting or secret in awaited
            if is_advised and self._needs_warning(secret, failures, stops_release=stops_release):
                to_report.append(secret)
        if not to_report:
            return []
        related = self._related_failures({each.key for each in to_report}, failures)
        return [self._pending_rotation(to_report, kept).reapply_warning(related, waiting)]

    def _kept_version(self, *, is_status: bool, is_stopped: bool) -> KeptVersion | None:
        """Return the rollback, hotfix or frozen release that stays deployed after this command, if any."""
        environment = self._prepared.environment
        override = self._state.override
        if override is None and self._is_frozen and is_stopped:
            return frozen_version(self._state, self._prepared.source.commit)
        if override is None:
            # An interrupted run has ended the override, but may not have reached the hotfix's units.
            return KeptVersion(self._prepared.source.commit, is_paused=False, is_complete=False) if is_stopped else None
        if is_stopped:
            return deployed_version(environment, override)
        # `nyl status` and a pull request's plan leave the kept commit in place. An ordinary plan or run replaces it
        # with its own source commit.
        if is_status or self._commit_under_review:
            return kept_version(environment, override)
        return None

    def _waiting_units(self, units: list[str], resolutions: Mapping[str, Resolution], ledger: Ledger) -> set[str]:
        """Return the units that wait because of a secret, or will do so after the commit under review is merged."""
        names = resolutions.keys() & units
        if self._commit_under_review:
            ready = (name for name in names if resolutions[name].status is DecisionStatus.READY)
            return {name for name in ready if any(self._old.causes_to_wait(name, ledger, reapplied=()))}
        stops = {name: resolutions[name].decision.stop for name in names}
        return {name for name, stop in stops.items() if stop is not None and stop.cause is Cause.ROTATION}

    def _with_source_options(self, warnings: list[Diagnostic], kept: KeptVersion | None) -> tuple[Diagnostic, ...]:
        """Add options such as `--source HOTFIX` to the fixes, so that they deploy the secret but no other commit."""
        if kept is not None:
            return tuple(with_kept_version(each, self._prepared.name, kept) for each in warnings)
        # Otherwise, the fixes select the same source as this command.
        source = self._prepared.source
        options = RunOptions(source.override, bool(source.worktree), no_destroy=source.is_promoted_rollback)
        return with_run_options(warnings, self._prepared.name, options)

    def _find_merged_keys(self) -> set[str]:
        if self._commit_under_review or not self._old.keys:
            return set()
        return self._file.keys_without_override(self._prepared.source, self._old.keys)

    def _needs_warning(self, secret: OldSecret, failed: Collection[str], *, stops_release: bool) -> bool:
        """Return whether to warn about an old secret.

        Most units are listed until they have run again. A unit that may never run again is listed only until
        `_was_reported` is true, unless its old secret affects other units.
        """
        # The pull request branched off before a rotation, so its file has the older value. Merging it keeps the newer
        # value, so there is nothing to warn about.
        if self._commit_under_review and secret.key in self._file.replaced_keys(self._prepared.source):
            return False
        unit = self._prepared.units[secret.unit]
        may_never_rerun = is_one_off(unit) or is_driver_secret(unit, secret.key)
        if may_never_rerun and self._was_reported(secret.key):
            return stops_release or self._affects_other_units(secret, failed)
        return True

    def _affects_other_units(self, secret: OldSecret, failed: Collection[str]) -> bool:
        """Return whether a unit's old secret keeps other units from being redeployed, or may have made one fail."""
        if self._redeploys and secret in obstacles(self._old.at_start):
            return True
        if secret.response is not Response.UNSAFE:
            return False
        # Suppose that the script `db` still has the old password. `web` had it too, and has failed with the new one.
        old_in_failed_units = {(each.key, each.version) for each in self._old.at_start if each.unit in failed}
        return (secret.key, secret.version) in old_in_failed_units

    def _was_reported(self, key: str) -> bool:
        """Return whether an earlier deployment has reported a key's rotation, or the reminder has expired."""
        current = self._current_file
        if current.modified and self._workspace.clock.now() - current.modified > _REMINDER_PERIOD:
            return True
        version = current.versions([key])[key]
        receipts = (each.receipt for each in self._state.observed.values() if each.receipt)
        return any(receipt.reported_rotations.get(key) == version for receipt in receipts)

    def _related_failures(self, keys: set[str], failures: Mapping[str, Condition]) -> dict[str, Condition]:
        """Return the failures of the units that use these keys, and of their dependents."""
        units = self._prepared.units
        readers = {name for name, requested in self._old.keys_by_unit.items() if requested & keys}
        related: dict[str, Condition] = {}
        for name, condition in failures.items():
            unit_and_dependencies = reachable(name, lambda each: units[each].needs)
            if unit_and_dependencies & readers:
                related[name] = condition
        return related

    def _pending_rotation(self, secrets: list[OldSecret], kept: KeptVersion | None) -> PendingRotation:
        keys = {each.key for each in secrets}
        commits = {}
        if kept is not None and not kept.is_complete:
            commits = {name: document.source_commit[:12] for name, document in self._state.desired.items()}
        return PendingRotation(
            self._prepared,
            self._file.name,
            tuple(secrets),
            is_proposed=self._commit_under_review is not None,
            is_local=self._workspace.is_local,
            redeploys=self._redeploys,
            obstacles=tuple(each for each in obstacles(self._old.at_start) if each.key in keys),
            unmerged=frozenset(keys & self._old.unmerged_keys),
            deployed_by_hand=frozenset(each.key for each in secrets if self._old.may_be_newer(each)),
            commits=commits,
            rolled_back=frozenset(name for name, each in self._state.desired.items() if is_rolled_back_unit(each)),
        )


def _find_commit_under_review(invocation: Invocation, prepared: PreparedEnvironment) -> str | None:
    """Return the commit under review. Once merged, its secrets also apply to environments that run another commit."""
    if prepared.source.is_proposal:
        return prepared.source.commit
    workspace = invocation.workspace
    if workspace.updated_merge:
        # The pull request's base branch has moved, so its plan uses this commit instead of HEAD.
        return workspace.updated_merge
    return workspace.head if invocation.base_branch else None  # only a pull request has a base branch


def _needs_reapply_at_kept_commit(unit: CheckedUnit, ledger: Ledger) -> bool:
    """Return whether to advise --reapply for a unit that stays at a kept commit.

    Its resolution compares it with the source commit, which is not being deployed. Even a unit that is ready will
    therefore not run automatically, and needs the advice.
    """
    recorded = ledger.snapshot.desired.get(unit.name)
    if has_restored_version(recorded, ledger.observed_of(unit.name)):
        return True
    if recorded is None or recorded.hold is not None or recorded.lifecycle is not LifecycleState.ACTIVE:
        return False
    # --reapply would run a migration's older code.
    return not is_forward_only(unit.rendered.spec)


def _needs_reapply(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> bool:
    """Return whether to advise --reapply for a unit.

    The advice is needed if the unit may not run otherwise. It is safe only if --reapply would repeat the deployed code.
    """
    # A rollback skips a unit with `forwardOnly: true`, such as a migration. --reapply would run its older code.
    if resolution.is_skipped:
        return False
    if has_restored_version(ledger.desired_of(unit.name), ledger.observed_of(unit.name)):
        return True  # --reapply repeats the restored version.
    if resolution.status is DecisionStatus.BLOCKED:
        # The unit waits for a producer. If it is forward-only and has run before, it may still turn out to be skipped.
        return not forward_only_commit(unit.rendered.spec, ledger.desired_of(unit.name), ledger.observed_of(unit.name))
    # A ready unit runs anyway. But if its `fingerprint` program was not run, it has no execution key, and is reported
    # as ready although it may be current.
    if resolution.status is DecisionStatus.READY:
        return resolution.key is None and not failed_executions(ledger, [unit.name])
    return resolution.status in (DecisionStatus.CURRENT, DecisionStatus.DRIFTED)


def _failed_units(resolutions: Mapping[str, Resolution], ledger: Ledger) -> dict[str, Condition]:
    """Return the failures that a retry could resolve. An uncertain unit needs a look at its effects instead."""
    conditions = failed_executions(ledger, (name for name, each in resolutions.items() if not each.is_skipped))
    return {name: condition for name, condition in conditions.items() if condition.state is ConditionState.FAILED}
