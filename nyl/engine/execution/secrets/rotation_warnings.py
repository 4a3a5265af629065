"""Build the warning for a *rotation*: a secret has a new value in the SOPS file, but units last ran with the old one.

`rotations.py` finds those units and creates a `PendingRotation`. In the simplest case, NYL-SECRET-ROTATED reads:

    secrets/prod.yaml has a different value for db.password than these units last ran with: db
    run `nyl reconcile -e prod --unit db --reapply --reason rotation`

The fix has up to three parts: the steps that must come first, the commands, and then cautions.

Unless `secrets.redeploy` is false, a reconcile deploys a rotation, so the warning says why it did not.
"""

from collections.abc import Collection, Iterator, Mapping
from itertools import groupby

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import CommandLine, Sentence, command, listed
from nyl.core.text import enumerated
from nyl.engine.model.unit_graph import reachable
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.units.units import CheckedUnit, needs_approval_to_rerun, recovery_policy
from nyl.engine.rules.executions.rotations import OldSecret, Response
from nyl.engine.rules.recovery.steps import import_step, units_with_rejected_state
from nyl.state.model.documents import Condition
from nyl.units.driver import RecoveryPolicy

_REASON = "rotation"
_OBSTACLES = {
    Response.HELD: "is held",
    Response.UNSAFE: "is not safe to repeat",
    Response.UNKNOWN: "last ran before nyl recorded the versions of its secrets",
}


class PendingRotation(Struct, frozen=True):
    """The old secrets that one warning lists, in the order of their units."""

    prepared: PreparedEnvironment
    file: str
    """The SOPS file's name."""
    secrets: tuple[OldSecret, ...]
    """Each has a unit, a secret's key such as `db.password`, and a `response`: whether the unit can run again."""
    is_proposed: bool
    """Whether the file is that of a commit under review."""
    is_local: bool
    """Whether the commands need --local."""
    redeploys: bool
    """The setting `secrets.redeploy`."""
    obstacles: tuple[OldSecret, ...]
    """The old secrets that `secrets.redeploy` would have to replace, but cannot. No unit is rerun for their keys."""
    unmerged: frozenset[str]
    """The keys whose value in the file is not the newest one of the source commit or the default branch."""
    deployed_by_hand: frozenset[str]
    """The keys whose deployed value may be newer than the file's."""
    commits: Mapping[str, str]
    """Unit -> its deployed commit, if a rollback or a hotfix covers only some units. Otherwise empty."""
    rolled_back: frozenset[str]
    """The units that a rollback holds. Resuming one would deploy its broken version."""

    def reapply_warning(self, failures: Mapping[str, Condition], waiting: Collection[str]) -> Diagnostic:
        """Return the warning for units that keep an old value.

        `failures` has the units that may have failed because of the new value. The `waiting` units have other work,
        which the rotation stops.
        """
        reapplied = self._with_failed_producers(failures)
        to_recover = [name for name, condition in failures.items() if not condition.retryable]
        fix = self._commands(reapplied, to_recover, failures, waiting)
        fix = self._with_earlier_steps(fix, failures)
        fix = self._with_cautions(fix, repeated=[*reapplied, *to_recover])
        fix = self._blocked_rollback_fix(waiting) or fix
        message = self._message
        if self.redeploys and (reasons := list(self._reasons_not_redeployed())):
            message += f". nyl does not redeploy them, because {' and '.join(reasons)}."
        return Diagnostic(Code.SECRET_ROTATED, message, fix, Severity.WARNING, self.prepared.name)

    def reconcile_warning(self) -> Diagnostic:
        """Advise the reconcile that deploys the rotation. The caller adds the commit of a rollback or a hotfix."""
        environment = self.prepared.name
        fix = Sentence(self._opening_words, command("reconcile", environment, local=self.is_local))
        return Diagnostic(Code.SECRET_ROTATED, self._message, fix, Severity.WARNING, environment)

    def promoted_warning(self) -> Diagnostic:
        """Warn that merging the rotation is not enough, because this environment is deployed by promotion."""
        environment = self.prepared.name
        fix = Sentence(
            self._opening_words, command("reconcile", environment), ", because a merge deploys no promoted environment"
        )
        return Diagnostic(Code.SECRET_ROTATED, self._message, fix, Severity.WARNING, environment)

    def _blocked_rollback_fix(self, waiting: Collection[str]) -> Sentence | None:
        """Advise resuming `db` if its hold blocks the rollback of `api`. Return None if no rollback is blocked.

        --reapply is no alternative, because a reconcile skips `api` until its rollback has finished.
        """
        environment = self.prepared.name
        obstacles = {each.unit for each in self.obstacles if each.response is Response.HELD}
        held = sorted(obstacles - self.rolled_back)
        restoring = {name for name in self.prepared.restoring if name in waiting}
        unfinished = restoring or obstacles & self.rolled_back
        if not any(self._has_dependency(name, other) for name in unfinished for other in held):
            return None
        # `nyl rollback` rewrites a reconcile to the command that continues it, with its revision and reason.
        finish = command("reconcile", environment)
        if not restoring:
            finish = command("rollback", environment, unit=sorted(unfinished))
        resume = command("resume", environment, unit=held)
        return Sentence("run ", resume, ", so that the units can get the new value, then roll back with ", finish)

    def _has_dependency(self, unit: str, other: str) -> bool:
        """Return whether either unit depends on the other, directly or indirectly."""
        units = self.prepared.units
        pairs = ((unit, other), (other, unit))
        return any(producer in reachable(consumer, lambda each: units[each].needs) for consumer, producer in pairs)

    def _commands(
        self, reapplied: list[str], to_recover: list[str], failures: Collection[str], waiting: Collection[str]
    ) -> Sentence:
        """List `nyl recover` for each unit that needs it, the reapply, and a plain reconcile if work remains."""
        environment = self.prepared.name
        recoveries = [command("recover", environment, unit=name, retry=True, reason=_REASON) for name in to_recover]
        fix = Sentence(self._opening_words, listed([*recoveries, *self._reapplies(reapplied)]))
        if self.commits:  # A plain reconcile would move all units to one commit.
            return fix
        if failures or waiting:
            fix = Sentence(fix, ", then ", command("reconcile", environment, local=self.is_local))
        if failures:
            fix = Sentence(fix, f", because {enumerated(failures)} may have failed with the new value")
        return fix

    def _with_earlier_steps(self, fix: Sentence, failures: Mapping[str, Condition]) -> Sentence:
        """Prepend the steps that must come first. The last one added is read first."""
        # If the backend rejected a failed unit's Terraform state, its new resources need a `terraform import`.
        if rejected := units_with_rejected_state(failures):
            fix = Sentence(f"first {import_step(rejected)}; then ", fix)
        if self.redeploys and self.unmerged:
            fix = Sentence("merge the new value into the default branch first; to deploy it without that, ", fix)
        obstacles = [each.unit for each in self.obstacles if each.response is Response.HELD]
        if unfinished := sorted(self.rolled_back.intersection(obstacles)):
            fix = Sentence(
                fix, ", then finish the rollback with ", command("rollback", self.prepared.name, unit=unfinished)
            )
        if held := [name for name in obstacles if name not in self.rolled_back]:
            resume = f"resume {enumerated(dict.fromkeys(held))} first, so that all units get the new value together"
            fix = Sentence(resume, "; otherwise, ", fix)
        if self.deployed_by_hand:
            fix = Sentence(f"unless {self.file} has the right value, set it and merge the change first; then ", fix)
        return fix

    def _with_cautions(self, fix: Sentence, repeated: list[str]) -> Sentence:
        """Append what to check before the commands run the `repeated` units again."""
        if one_offs := [name for name in dict.fromkeys(repeated) if is_one_off(self.prepared.units[name])]:
            fix = Sentence(fix, f"; first check that it is safe to repeat {enumerated(one_offs)}")
        return fix

    @property
    def _opening_words(self) -> str:
        return "after the merge, run " if self.is_proposed else "run "

    @property
    def _message(self) -> str:
        keys = enumerated(sorted({each.key for each in self.secrets}))
        units = enumerated(dict.fromkeys(each.unit for each in self.secrets))
        return f"{self.file} has a different value for {keys} than these units last ran with: {units}"

    def _reasons_not_redeployed(self) -> Iterator[str]:
        yield from dict.fromkeys(f"{each.unit} {_OBSTACLES[each.response]}" for each in self.obstacles)
        if self.deployed_by_hand:
            keys = enumerated(sorted(self.deployed_by_hand))
            yield f"their value of {keys} may be a newer one that was deployed by hand"
        if self.unmerged:
            keys = enumerated(sorted(self.unmerged))
            yield f"the value of {keys} is not the newest one of the source commit or the default branch"

    def _with_failed_producers(self, failed: Collection[str]) -> list[str]:
        """Return the units with an old value, and the failed ones that would block them."""
        units = self.prepared.units
        outdated = {each.unit for each in self.secrets}
        producers: set[str] = set()
        for name in outdated:
            producers.update(reachable(name, lambda each: units[each].needs))
        selected = outdated | producers.intersection(failed)
        return [name for name in self.prepared.order if name in selected]

    def _reapplies(self, units: list[str]) -> list[CommandLine]:
        return [self._reapply(list(names), commit) for commit, names in groupby(units, self.commits.get)]

    def _reapply(self, names: list[str], commit: str | None) -> CommandLine:
        approved = [name for name in names if _gets_approve_option(self.prepared.units[name])]
        return command(
            "reconcile",
            self.prepared.name,
            unit=names,
            reapply=True,
            reason=_REASON,
            approve=approved,
            source=commit,
            local=self.is_local,
        )


def is_one_off(unit: CheckedUnit) -> bool:
    """Return whether a unit is a script that may not be safe to repeat."""
    return unit.traits.runs_scripts and recovery_policy(unit, unit.rendered.spec) is not RecoveryPolicy.CONVERGE


def _gets_approve_option(unit: CheckedUnit) -> bool:
    # If a unit requires approval and has a plan, the command must not approve that plan before the user has seen it.
    needs_review = unit.rendered.approval is not None and unit.reports_digest
    return needs_approval_to_rerun(unit) and not needs_review
