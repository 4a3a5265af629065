"""Find the units that last ran with another secret than the SOPS file has, and decide whether they may receive it.

Suppose that `db` sets the password with the *key* `db.password`, `web` depends on it and logs in, and a commit changes
the value. Each receipt records the *version* of each secret, which is part of the random initialization vector that
SOPS stores with the value. The file now has another version, so both units have an `OldSecret`.

| Situation | Without other work | With a release |
| --- | --- | --- |
| Both units can run again | both run | both run |
| One is an *obstacle*: it is held, or unsafe to repeat | neither runs | the other waits |
| The new value is not merged, or `secrets.redeploy` is false | neither runs | each waits for the other |
| The units' value was deployed *by hand*, and never merged | neither runs | both wait |

A unit that receives the key for the first time waits as `web` does. --reapply ends a wait.

The receipts of earlier nyl releases have no versions. nyl then *assumes* those of the file in the unit's source commit.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from functools import cache, cached_property

from nyl.engine.model.unit_graph import dependents_of, reachable
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.secrets_files import SecretsFile
from nyl.engine.prepare.units.units import CheckedUnit, recovery_policy
from nyl.engine.rules.executions.rollback_holds import has_restored_version, restored_commit
from nyl.engine.rules.executions.rotations import OldSecret, Response, left_behind, withheld_keys
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.resources import EnvironmentSource
from nyl.project.units import is_forward_only
from nyl.state.model.documents import ObservedUnit
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.driver import RecoveryPolicy


class OldSecrets:
    """Compares a SOPS file with the units' receipts. `snapshot` is the state that the command has started from."""

    def __init__(
        self, file: SecretsFile, prepared: PreparedEnvironment, snapshot: StateSnapshot, *, redeploys: bool
    ) -> None:
        self._file = file
        self._prepared = prepared
        self._state = snapshot
        self._redeploys = redeploys
        self._was_committed_since = cache(file.was_committed_since)
        self.keys_by_unit = {name: keys for name, unit in prepared.units.items() if (keys := unit.requested_secrets)}
        self.keys = set[str]().union(*self.keys_by_unit.values())
        self._assumed_versions = self._versions_in_source_commits()
        """Unit -> key -> version, for the units whose receipts record no versions."""
        self.at_start = self.of_units(self.keys_by_unit, snapshot.observed.get)

    def of_units(self, units: Iterable[str], observed_of: Callable[[str], ObservedUnit | None]) -> list[OldSecret]:
        """Return the old secrets of several units, in their order."""
        return [secret for name in units for secret in self.of_unit(name, observed_of(name))]

    def of_unit(self, name: str, observed: ObservedUnit | None) -> Iterator[OldSecret]:
        """Yield the versions in a unit's receipt that the file has replaced."""
        if observed is None or observed.receipt is None:
            return
        receipt = observed.receipt
        in_receipt = receipt.secret_versions
        deployed = in_receipt or self._assumed_versions.get(name, {})
        in_file = self._file.current.versions(self.keys_by_unit[name] & deployed.keys())
        for key, version in in_file.items():
            if version == deployed[key]:
                continue
            response = self._response(self._prepared.units[name], key, is_version_assumed=not in_receipt)
            unmerged_at = None if key in receipt.merged_secrets else receipt.started_at
            yield OldSecret(name, key, deployed[key], response, unmerged_at)

    def is_redeployed(self, secret: OldSecret) -> bool:
        """Return whether a reconcile runs a unit again to replace this secret."""
        is_repeatable = self._redeploys and secret.response is Response.RUNS
        return is_repeatable and secret.key not in self._keys_not_redeployed

    def may_be_newer(self, secret: OldSecret) -> bool:
        """Return whether a unit's value may have been deployed by hand, to replace the one that the file still has."""
        if secret.response is Response.IGNORES or self._prepared.environment.is_preview:
            return False
        if secret.unmerged_at is None:
            return False
        # The file's value is the newer one only if a commit has replaced the unit's value after the unit received it.
        # A new version alone proves nothing, because re-encrypting the file gives one to the replaced value too.
        return not self._was_committed_since(secret.key, secret.version, secret.unmerged_at)

    def causes_to_wait(self, unit: str, ledger: Ledger, reapplied: Container[str]) -> Iterator[OldSecret]:
        """Yield the old secrets for which a unit must not run. It waits for:

        * its own secret, if that may be newer than the file's;
        * a dependency's, which may set the password that the unit logs in with;
        * a dependent's that no reconcile replaces, because the unit may set the password that the dependent uses.

        Units without a dependency between them usually share an API token, which needs no order.
        """
        # A preview follows its branch, and `nyl preview up` has no --reapply.
        if unit not in self.keys_by_unit or self._prepared.environment.is_preview:
            return
        for cause in self._causes_before_first_use(unit, ledger):
            if unit not in reapplied or (cause.unit in reapplied and cause.unit in reachable(unit, self._needs)):
                yield cause
        for secret in self.of_unit(unit, ledger.observed_of(unit)):
            dependencies = self._related_secrets(unit, self._needs, ledger)
            if unit in reapplied:
                # If --reapply selects a dependency too, that unit may still await its approval.
                yield from left_behind(secret, (each for each in dependencies if each.unit in reapplied))
                continue
            if self.may_be_newer(secret):
                yield secret
            yield from left_behind(secret, dependencies)
            if secret.response is Response.RUNS and not self.is_redeployed(secret):
                yield from left_behind(secret, self._dependents_not_redeployed(unit, ledger))

    @cached_property
    def unmerged_keys(self) -> set[str]:
        """The keys whose value in the file is not the newest one of the source commit or the default branch.

        For example, the checkout is a feature branch with a new password, while the environment deploys `main`.
        """
        return self.keys - self._file.merged_keys(self._prepared.source, self.keys)

    def _causes_before_first_use(self, unit: str, ledger: Ledger) -> list[OldSecret]:
        """Return the other units' old secrets for the keys that a unit has not received yet.

        They are those of its dependencies, and any that may be newer than the file's.
        """
        receipt = ledger.receipt_of(unit)
        new_keys = self.keys_by_unit[unit].difference(receipt.secret_versions if receipt else ())
        if not new_keys:
            return []
        dependencies = self._related_secrets(unit, self._needs, ledger)
        others = self.of_units(sorted(self.keys_by_unit.keys() - {unit}), ledger.observed_of)
        in_use = (each for each in others if each.key in new_keys and each.response is not Response.IGNORES)
        causes = (each for each in in_use if each in dependencies or self.may_be_newer(each))
        return [each for each in causes if not self._was_skipped(each, ledger)]

    def _was_skipped(self, secret: OldSecret, ledger: Ledger) -> bool:
        """Return whether a user has left a one-off script out of a rotation, and so decided that it needs no new value.

        That is so if one of its dependencies or dependents has received the file's value since the script ran.
        """
        script = ledger.receipt_of(secret.unit)
        if secret.response is not Response.UNSAFE or script is None:
            return False
        version = self._file.current.versions([secret.key])[secret.key]
        related = reachable(secret.unit, self._needs) | reachable(secret.unit, self._dependents.__getitem__)
        for name in related:
            receipt = ledger.receipt_of(name)
            if receipt is None or receipt.secret_versions.get(secret.key) != version:
                continue
            # An image or a migration that the script depends on receives the value without waiting for the script.
            response = self._response(self._prepared.units[name], secret.key, is_version_assumed=False)
            if receipt.started_at > script.started_at and response is not Response.IGNORES:
                return True
        return False

    def _response(self, unit: CheckedUnit, key: str, *, is_version_assumed: bool) -> Response:
        """Classify how a unit responds to the rotation of one key. The last three responses can be obstacles.

        * RUNS: The unit can run again with the new value.
        * IGNORES: It needs the secret only while it runs.
        * HELD: It has a hold, other than that of a finished rollback.
        * UNSAFE: It may have stored the old value, but is not safe to repeat.
        * UNKNOWN: It could run, but its old version is only assumed, so it may already have the new value.
        """
        # A driver's own secret, such as a registry's password, is rarely part of the unit's result.
        if is_driver_secret(unit, key):
            return Response.IGNORES
        desired = self._state.desired.get(unit.name)
        # A rollback's hold pins the version, and not the secrets. A migration that it holds needs no new value.
        if restored_commit(desired) and is_forward_only(unit.rendered.spec):
            return Response.IGNORES
        is_restored = has_restored_version(desired, self._state.observed.get(unit.name))
        can_run_held = is_restored or unit.name in self._prepared.restoring
        if desired is not None and desired.hold is not None and not can_run_held:
            return Response.HELD
        # An image build needs the secret only while it runs, and so does a migration, which has `forwardOnly: true`.
        if not unit.traits.deploys_secrets:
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

    @cached_property
    def _keys_not_redeployed(self) -> set[str]:
        """The keys whose rotation runs no unit, because of an obstacle, or because the file's value may be outdated.

        They are decided once, so that a run does not change its mind after some units have received the new value.
        """
        return self._withheld_keys(self.at_start)

    def _withheld_keys(self, old: list[OldSecret]) -> set[str]:
        repeatable = (each for each in old if each.response is Response.RUNS)
        deployed_by_hand = {each.key for each in repeatable if self.may_be_newer(each)}
        return withheld_keys(old, self.unmerged_keys | deployed_by_hand)

    def _related_secrets(
        self, unit: str, neighbours: Callable[[str], Iterable[str]], ledger: Ledger
    ) -> list[OldSecret]:
        """Return the old secrets of a unit's direct and indirect `neighbours`."""
        related = (reachable(unit, neighbours) - {unit}) & self.keys_by_unit.keys()
        secrets = self.of_units(sorted(related), ledger.observed_of)
        # A rollback skips even an idempotent migration, and must not wait for it.
        return [each for each in secrets if not is_forward_only(self._prepared.units[each.unit].rendered.spec)]

    def _dependents_not_redeployed(self, unit: str, ledger: Ledger) -> list[OldSecret]:
        secrets = self._related_secrets(unit, self._dependents.__getitem__, ledger)
        if not (secrets and self._redeploys):
            return secrets
        # Use the present receipts. If a one-off script has just set the new password, its users must follow.
        withheld = self._withheld_keys(self.of_units(self.keys_by_unit, ledger.observed_of))
        return [each for each in secrets if each.key in withheld]

    def _needs(self, unit: str) -> Iterable[str]:
        return self._prepared.units[unit].needs

    @cached_property
    def _dependents(self) -> Mapping[str, set[str]]:
        return dependents_of({name: unit.needs for name, unit in self._prepared.units.items()})

    def _versions_in_source_commits(self) -> dict[str, dict[str, str]]:
        """For each unit whose receipt has no versions, as in earlier releases, return those of its source commit."""
        commits = {}
        for name in self.keys_by_unit.keys() & self._state.desired.keys() & self._state.observed.keys():
            receipt = self._state.observed[name].receipt
            if receipt is not None and not receipt.secret_versions:
                commits[name] = self._state.desired[name].source_commit
        self._file.fetch(commits.values())
        return {name: self._file.at(commit).versions(self.keys_by_unit[name]) for name, commit in commits.items()}


def is_driver_secret(unit: CheckedUnit, key: str) -> bool:
    """Return whether only the driver reads one of a unit's secrets, so that it is not in the unit's `env.secrets`."""
    return key not in unit.rendered.secrets.values()
