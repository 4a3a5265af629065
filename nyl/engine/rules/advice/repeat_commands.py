"""Build the commands that repeat or continue an environment's last reconcile, promotion or rollback.

Suppose that `prod` was rolled back to commit A with --source. A plain reconcile would stop at the pause, so
`continuing_command` returns `nyl reconcile -e prod --source A --no-destroy`. The functions read these parts of a state:

    pause.restored_commit   A, the commit to which the rollback returned
    pause.current_commit    The commit that all units run: A or a later hotfix. None after a rollback with --unit.
    override                The record of any run with --source. It is `partial` if --unit left changes undeployed.
    promotions              The newest promotion of each PromotionPath, such as `dev-to-prod`

An environment that gets its commit from promotions is rolled back by a new promotion, which has the flag `rollback`.
"""

from collections.abc import Sequence

from nyl.core.sentences import CommandLine, command
from nyl.core.structs import replace
from nyl.project.resources import Environment
from nyl.state.model.snapshot import StateSnapshot

_UNIT_OPTIONS = ("unit", "approve", "allow-teardown-of")
"""The options whose values can name a unit as `ENVIRONMENT/UNIT`."""


def for_one_environment(typed: CommandLine, environment: str, selected: Sequence[str]) -> CommandLine:
    """Limit a reconcile of the `selected` environments to one of them.

    A fix that added --end-rollback to `-e staging -e prod` would also end a rollback of `prod` that has no fix yet.
    """
    of_others = tuple(f"{name}/" for name in selected if name != environment)
    if not of_others:
        return typed

    def is_kept(option: str, value: str | None) -> bool:
        names_other_unit = option in _UNIT_OPTIONS and (value or "").startswith(of_others)
        return not names_other_unit and option not in ("selector", "group")

    limited = replace(
        typed, environments=(environment,), options=tuple(each for each in typed.options if is_kept(*each))
    )
    # Without any --unit, the command would run every unit.
    return typed if typed.has("unit") and not limited.has("unit") else limited


def redeploy_command(environment: Environment, snapshot: StateSnapshot) -> CommandLine | None:
    """Return the command that promotes the same commit again, or None if the environment's source is not promoted.

    Without --revision, `nyl promote` would select the newest commit that qualifies.
    """
    path = environment.source.promotion_path
    if not path:
        return None
    promotion = snapshot.promotions.get(path)
    return command("promote", path=path, revision=promotion.source_commit[:12] if promotion else None)


def is_rolled_back(snapshot: StateSnapshot) -> bool:
    """Return whether a rollback is in effect, with --source or as a promotion."""
    return snapshot.pause is not None or any(promotion.rollback for promotion in snapshot.promotions.values())


def continuing_command(snapshot: StateSnapshot) -> CommandLine:
    """Return the reconcile that continues the last one. After a rollback, --no-destroy protects the newer resources."""
    reconcile = command("reconcile", snapshot.environment)
    if pause := snapshot.pause:
        if pause.current_commit is not None:
            return reconcile.with_options(source=pause.current_commit, no_destroy=True)
        # The rollback had --unit. The state does not record which units it selected, so the user must fill them in.
        return reconcile.with_options(source=pause.restored_commit, unit="<unit>", no_destroy=True)
    if override := snapshot.override:
        return reconcile.with_options(source=override.source_commit, unit="<unit>" if override.partial else None)
    return reconcile.with_options(no_destroy=is_rolled_back(snapshot))


def rollback_range(restored: str | None, undone: str) -> str:
    """Return a range for `nyl rollback --revision`. It names the commit to undo, so it cannot undo a later fix.

        GOOD..BAD   restores GOOD, if BAD or GOOD is deployed
        ..BAD       undoes BAD, and lets the rollback choose the commit to restore
        A..A        deploys A again, if no other commit has replaced it

    `restored` is not abbreviated, because a shallow clone can fetch a commit only by its full ID.
    """
    return f"{restored or ''}..{undone[:12]}"


def with_expiring_promotions(steps: Sequence[CommandLine], sequence: int) -> tuple[CommandLine, ...]:
    """Make the `nyl promote` commands among `steps` fail if someone else promotes first, as that may be a fix.

    Promotions are numbered, and `sequence` is the number of the newest one. Each command expects the next number.
    """
    expiring = []
    for step in steps:
        if step.name == "promote":
            sequence += 1
            expiring.append(step.with_options(expect_sequence=str(sequence)))
        else:
            expiring.append(step)
    return tuple(expiring)


def finish_rollback_command(snapshot: StateSnapshot) -> CommandLine | None:
    """Return the command that finishes a started rollback of all units, or None if another version has followed.

    If the rollback to A failed in one unit, `prod` is already recorded at A. The command then has the range `A..A`.
    """
    pause = snapshot.pause
    if pause is not None and pause.current_commit == pause.restored_commit:
        revision = rollback_range(pause.restored_commit, pause.restored_commit)
        return command("rollback", snapshot.environment).with_options(revision=revision)
    return _finish_promoted_rollback_command(snapshot)


def _finish_promoted_rollback_command(snapshot: StateSnapshot) -> CommandLine | None:
    rollback = command("rollback", snapshot.environment)
    deployed = snapshot.environment_record
    if deployed is None or snapshot.override is not None:
        return None
    for promotion in snapshot.promotions.values():
        # A rollback that only cancels undeployed promotions has nothing to finish.
        if not promotion.undoes_deployment:
            continue
        awaits_reconcile = promotion.sequence > (deployed.applied_promotion_sequence or 0)
        if awaits_reconcile:
            # BAD is still deployed. The range is `..BAD`, because some paths promote only values, and no commit.
            return rollback.with_options(revision=rollback_range(None, deployed.source_commit))
        if promotion.source_commit == deployed.source_commit:  # A reconcile has started to restore A, so use `A..A`.
            return rollback.with_options(revision=rollback_range(deployed.source_commit, deployed.source_commit))
    return None
