"""Find the units that last ran with a secret that has since changed in the SOPS file. See docs/guide/secrets.md.

Suppose that `db` and `web` use the secret with the *key* `db.password`, and a commit changes its value. That is a
*rotation*. It does not change the execution key, because it must not repeat a *one-off* script, which may be unsafe to
run twice. Instead, each receipt records the *version* of each secret, which is part of the random initialization vector
that SOPS stores with the value. If the file has another version, the unit has an `OldSecret`.

With `secrets.redeploy` in nyl.toml, `db` and `web` then run again. If `db` cannot, for example because it is held, it
is an *obstacle*. `web` does not run either, because it would receive a password that `db` never sets. A warning lists
the units that keep an old value, with the --reapply command that updates them.

A run uses `check_file` to reject an outdated file, `redeployed_keys` to decide on a unit, `with_versions` to complete a
receipt, and `warnings` for its report. `nyl plan` and `nyl status` use `plan_warnings`. None of these methods depends
on an earlier call to another.

The file is normally that of the checkout. The plan of a pull request reads it from the *commit under review* instead.

If `prod` was rolled back, or is promoted and has a hotfix from --source, it stays at a *kept commit*. The --reapply
command then specifies that commit, so that it deploys the secret and no other change.

The receipts of earlier nyl releases have no versions. nyl then *assumes* those of the file in the unit's source commit.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from datetime import timedelta
from functools import cached_property

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.engine.execution.rotation_warnings import PendingRotation, is_one_off
from nyl.engine.model.unit_graph import reachable
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.secrets_files import SecretsFile, recorded_keys
from nyl.engine.prepare.units import CheckedUnit, recovery_policy
from nyl.engine.resolution.resolver import Resolution
from nyl.engine.rules.decision import DecisionStatus
from nyl.engine.rules.deployment import failed_executions
from nyl.engine.rules.forward_only import forward_only_commit
from nyl.engine.rules.kept_versions import keeping_version, kept_version
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.rotations import OldSecret, Response, obstacles, withheld_keys
from nyl.engine.rules.run_options import RunOptions, with_run_options
from nyl.project.resources import EnvironmentSource
from nyl.project.units import IMAGE_KIND, is_forward_only
from nyl.state.model.documents import Condition, ConditionState, LifecycleState, ObservedUnit, Receipt
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.driver import RecoveryPolicy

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
        self._commit_under_review = _find_commit_under_review(invocation, prepared)
        self._file = SecretsFile(self._workspace, prepared.name, self._commit_under_review)
        self._keys_by_unit = {name: keys for name, unit in prepared.units.items() if (keys := unit.requested_secrets)}
        # Read the file now, so that no read or fetch is needed between a unit's execution and its receipt.
        self._current_file = self._file.current
        self._assumed_versions = self._versions_in_source_commits()
        """Unit -> key -> version, for the units whose receipts record no versions."""
        self._old_at_start = self._old_secrets_of(self._keys_by_unit, snapshot.observed.get)
        self._redeploys = self._workspace.config.secrets.redeploy

    def check_file(self) -> list[Diagnostic]:
        """Raise NYL-SECRET-OUTDATED if the checkout would deploy replaced secrets. Return the warnings about it."""
        # Include the keys in the state, because a removed unit needs its secrets for the teardown.
        keys = recorded_keys(self._state, self._state.desired).union(*self._keys_by_unit.values())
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
    ) -> list[Diagnostic]:
        """Return a plan's warnings. A plan deploys nothing, so an outdated file does not stop it."""
        try:
            about_file = self.check_file()
        except NylError as error:
            if error.diagnostic.code is not Code.SECRET_OUTDATED:
                raise
            # The rotation warning would advise deploying the outdated values.
            return [replace(error.diagnostic, severity=Severity.WARNING)]
        return [*about_file, *self.warnings(resolutions, ledger, reapplied, is_status=is_status)]

    def redeployed_keys(self, unit: str, observed: ObservedUnit | None) -> tuple[str, ...]:
        """Return the rotated secrets for which `secrets.redeploy` runs a unit again."""
        if not self._redeploys or unit not in self._keys_by_unit:
            return ()
        return tuple(each.key for each in self._old_secrets(unit, observed) if self._can_redeploy(each))

    def with_versions(self, unit: str, receipt: Receipt) -> Receipt:
        """Add the versions of a unit's secrets to its new receipt.

        Suppose that `web` runs while `db` keeps the old password, which the run warns about. The receipt of `web` then
        lists that rotation in `reported_rotations`, from which `_was_reported` later knows about the warning.
        """
        current = self._current_file
        old_in_other_units = {each.key for each in self._old_at_start if each.unit != unit}
        versions = current.versions(self._keys_by_unit.get(unit, ()))
        return replace(receipt, secret_versions=versions, reported_rotations=current.versions(old_in_other_units))

    def warnings(
        self,
        resolutions: Mapping[str, Resolution],
        ledger: Ledger,
        reapplied: Collection[str] = (),
        *,
        is_status: bool = False,
    ) -> tuple[Diagnostic, ...]:
        """Warn about the units that keep an old value, except for the `reapplied` ones."""
        units_with_secrets = [
            name for name in self._prepared.order if name in self._keys_by_unit and name not in reapplied
        ]
        old_secrets = self._old_secrets_of(units_with_secrets, ledger.observed_of)
        # `secrets.redeploy` updates some of these units. The others may need --reapply.
        redeployed = [each for each in old_secrets if self._redeploys and self._can_redeploy(each)]
        redeployed_units = {each.unit for each in redeployed}
        not_redeployed = [each for each in old_secrets if each.unit not in redeployed_units]

        # Of the others, advise it only for those that may not run without it, and for which it runs no older code.
        stays_at_kept_commit = self._stays_at_kept_commit(is_status=is_status)
        needs_reapply = _needs_reapply_at_kept_commit if stays_at_kept_commit else _needs_reapply
        units = self._prepared.units
        to_reapply = [
            each for each in not_redeployed if needs_reapply(units[each.unit], resolutions[each.unit], ledger)
        ]
        warnings = self._reapply_warnings(to_reapply, _failed_units(resolutions, ledger))
        # Merging a pull request does not deploy a promoted environment, so `secrets.redeploy` is not enough there.
        if redeployed and self._commit_under_review and self._prepared.environment.source.promotion_path:
            warnings.append(self._pending_rotation(redeployed).promoted_warning())
        return self._with_source_options(warnings, stays_at_kept_commit=stays_at_kept_commit)

    def _stays_at_kept_commit(self, *, is_status: bool) -> bool:
        """Return whether all units are at a kept commit, and stay there after this command."""
        # The state's `override` records the rollback or hotfix. It `is_complete` if the commit applies to every unit.
        kept = kept_version(self._prepared.environment, self._state.override)
        if kept is None or not kept.is_complete:
            return False
        # `nyl status` and a pull request's plan leave the kept commit in place. An ordinary plan or run replaces it
        # with its own source commit.
        return is_status or self._commit_under_review is not None

    def _reapply_warnings(self, secrets: list[OldSecret], failures: Mapping[str, Condition]) -> list[Diagnostic]:
        to_report = [each for each in secrets if self._needs_warning(each, failures)]
        if not to_report:
            return []
        related = self._related_failures({each.key for each in to_report}, failures)
        rotation = self._pending_rotation(to_report)
        return [rotation.reapply_warning(related, can_redeploy=any(map(self._can_redeploy, to_report)))]

    def _with_source_options(self, warnings: list[Diagnostic], *, stays_at_kept_commit: bool) -> tuple[Diagnostic, ...]:
        """Add options such as `--source HOTFIX` to the fixes, so that they deploy the secret but no other commit."""
        if stays_at_kept_commit:
            environment = self._prepared.environment
            state = self._state
            return tuple(keeping_version(each, environment, state.override, state.desired) for each in warnings)
        # Otherwise, the fixes select the same source as this command.
        source = self._prepared.source
        options = RunOptions(source.override, bool(source.worktree), no_destroy=source.is_promoted_rollback)
        return with_run_options(warnings, self._prepared.name, options)

    def _old_secrets_of(
        self, units: Iterable[str], observed_of: Callable[[str], ObservedUnit | None]
    ) -> list[OldSecret]:
        return [secret for name in units for secret in self._old_secrets(name, observed_of(name))]

    def _old_secrets(self, name: str, observed: ObservedUnit | None) -> Iterator[OldSecret]:
        """Yield the versions in a unit's receipt that the file has replaced."""
        if observed is None or observed.receipt is None:
            return
        in_receipt = observed.receipt.secret_versions
        deployed = in_receipt or self._assumed_versions.get(name, {})
        in_file = self._current_file.versions(self._keys_by_unit[name] & deployed.keys())
        for key, version in in_file.items():
            if version != deployed[key]:
                response = self._response(self._prepared.units[name], key, is_version_assumed=not in_receipt)
                yield OldSecret(name, key, deployed[key], response)

    def _response(self, unit: CheckedUnit, key: str, *, is_version_assumed: bool) -> Response:
        """Classify how a unit responds to the rotation of one key. The last three responses can be obstacles.

        * RUNS: The unit can run again with the new value.
        * IGNORES: It needs the secret only while it runs.
        * HELD: It has a hold.
        * UNSAFE: It may have stored the old value, but is not safe to repeat.
        * UNKNOWN: It could run, but its old version is only assumed, so it may already have the new value.
        """
        # A driver's own secret, such as a registry's password, is rarely part of the unit's result.
        if _is_driver_secret(unit, key):
            return Response.IGNORES
        desired = self._state.desired.get(unit.name)
        if desired is not None and desired.hold is not None:
            return Response.HELD
        # An image build needs the secret only while it runs, and so does a migration, which has `forwardOnly: true`.
        if unit.rendered.kind == IMAGE_KIND:
            return Response.IGNORES
        is_safe_to_repeat = recovery_policy(unit, unit.rendered.spec) is RecoveryPolicy.CONVERGE
        if not is_safe_to_repeat:
            return Response.IGNORES if is_forward_only(unit.rendered.spec) else Response.UNSAFE
        # An assumed version is that of the unit's source commit, but the unit received the secrets of the checkout.
        # The two are certain to be the same only if the environment runs HEAD, which is the default source.
        runs_head = self._prepared.environment.source == EnvironmentSource()
        if is_version_assumed and not runs_head:
            return Response.UNKNOWN
        return Response.RUNS

    def _can_redeploy(self, secret: OldSecret) -> bool:
        return secret.response is Response.RUNS and secret.key not in self._keys_not_redeployed

    @cached_property
    def _keys_not_redeployed(self) -> set[str]:
        """The keys whose rotation runs no unit, because of an obstacle or `_unmerged_keys`.

        They are decided once, so that a run does not change its mind after some units have received the new value.
        """
        return withheld_keys(self._old_at_start, self._unmerged_keys)

    @cached_property
    def _unmerged_keys(self) -> set[str]:
        """The keys whose value in the file is not the newest one of the source commit or the default branch.

        For example, the checkout is a feature branch with a new password, while the environment deploys `main`.
        """
        keys = set[str]().union(*self._keys_by_unit.values())
        return keys - self._file.merged_keys(self._prepared.source, keys)

    def _versions_in_source_commits(self) -> dict[str, dict[str, str]]:
        """For each unit whose receipt has no versions, as in earlier releases, return those of its source commit."""
        commits = {}
        for name in self._keys_by_unit.keys() & self._state.desired.keys() & self._state.observed.keys():
            receipt = self._state.observed[name].receipt
            if receipt is not None and not receipt.secret_versions:
                commits[name] = self._state.desired[name].source_commit
        self._file.fetch(commits.values())
        return {name: self._file.at(commit).versions(self._keys_by_unit[name]) for name, commit in commits.items()}

    def _needs_warning(self, secret: OldSecret, failed: Collection[str]) -> bool:
        """Return whether to warn about an old secret.

        Most units are listed until they have run again. A unit that may never run again is listed only until
        `_was_reported` is true, unless its old secret affects other units.
        """
        # The pull request branched off before a rotation, so its file has the older value. Merging it keeps the newer
        # value, so there is nothing to warn about.
        if self._commit_under_review and secret.key in self._file.replaced_keys(self._prepared.source):
            return False
        unit = self._prepared.units[secret.unit]
        may_never_rerun = is_one_off(unit) or _is_driver_secret(unit, secret.key)
        if may_never_rerun and self._was_reported(secret.key):
            return self._affects_other_units(secret, failed)
        return True

    def _affects_other_units(self, secret: OldSecret, failed: Collection[str]) -> bool:
        """Return whether a unit's old secret keeps other units from being redeployed, or may have made one fail."""
        if self._redeploys and secret in obstacles(self._old_at_start):
            return True
        if secret.response is not Response.UNSAFE:
            return False
        # Suppose that the script `db` still has the old password. `web` had it too, and has failed with the new one.
        old_in_failed_units = {(each.key, each.version) for each in self._old_at_start if each.unit in failed}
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
        readers = {name for name, requested in self._keys_by_unit.items() if requested & keys}
        related: dict[str, Condition] = {}
        for name, condition in failures.items():
            unit_and_dependencies = reachable(name, lambda each: units[each].needs)
            if unit_and_dependencies & readers:
                related[name] = condition
        return related

    def _pending_rotation(self, secrets: list[OldSecret]) -> PendingRotation:
        keys = {each.key for each in secrets}
        return PendingRotation(
            self._prepared,
            self._file.name,
            tuple(secrets),
            is_proposed=self._commit_under_review is not None,
            is_local=self._workspace.is_local,
            redeploys=self._redeploys,
            obstacles=tuple(each for each in obstacles(self._old_at_start) if each.key in keys),
            unmerged=frozenset(keys & self._unmerged_keys),
        )


def _is_driver_secret(unit: CheckedUnit, key: str) -> bool:
    """Return whether only the driver reads one of a unit's secrets, so that it is not in the unit's `env.secrets`."""
    return key not in unit.rendered.secrets.values()


def _find_commit_under_review(invocation: Invocation, prepared: PreparedEnvironment) -> str | None:
    """Return the commit under review. Once merged, its secrets also apply to environments that run another commit."""
    if prepared.source.is_proposal:
        return prepared.source.commit
    workspace = invocation.workspace
    if workspace.updated_merge:
        # The pull request's base branch has moved, so its plan uses this commit instead of HEAD.
        return workspace.updated_merge
    return workspace.head if invocation.base_branch else None  # only a pull request has a base branch


def _needs_reapply_at_kept_commit(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> bool:
    """Return whether to advise --reapply for a unit that stays at a kept commit.

    `resolution` compares the unit with the source commit, which is not being deployed. Even a unit that is ready will
    therefore not run automatically, and needs the advice.
    """
    recorded = ledger.snapshot.desired.get(unit.name)
    if recorded is None or recorded.hold is not None or recorded.lifecycle is not LifecycleState.ACTIVE:
        return False
    if is_forward_only(unit.rendered.spec):
        return _needs_reapply(unit, resolution, ledger)
    return True


def _needs_reapply(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> bool:
    """Return whether to advise --reapply for a unit.

    The advice is needed if the unit may not run otherwise. It is safe only if --reapply would repeat the deployed code.
    """
    # A rollback skips a unit with `forwardOnly: true`, such as a migration. --reapply would run its older code.
    if resolution.is_skipped:
        return False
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
