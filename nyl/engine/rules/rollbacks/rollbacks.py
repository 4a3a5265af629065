"""Derive the commands that return an environment to its last complete deployment, an earlier run without a failure.

Suppose that v1 was deployed completely, and a unit fails in v2. The report then has an `Incident`, whose `attempted`
commit is v2. `with_rollback` adds the commands that restore v1, here for an environment that receives promotions:

    nyl promote PATH --revision v1 --reason rollback
    nyl reconcile -e prod --no-destroy

`with_shortcut` then adds the equivalent `nyl rollback`. None of these commands approves anything. A teardown, a change
that needs approval and a Terraform plan that destroys a resource all wait, and the reconcile prints how to allow them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.core.sentences import CommandLine, command
from nyl.core.structs import replace
from nyl.engine.model.results import Deployment, Incident
from nyl.engine.rules.advice.next_steps import ROLLBACK_REASON
from nyl.engine.rules.advice.repeat_commands import rollback_range
from nyl.engine.rules.promotions.versions import Version
from nyl.engine.rules.rollbacks.pauses import Ancestry
from nyl.project.resources import Environment
from nyl.state.model.promotions import PromotionRecord


class RollbackTarget(Struct, frozen=True):
    """A complete deployment, with its units and the promotion that it used from each PromotionPath."""

    deployment: Deployment
    units: frozenset[str]
    promotions: Mapping[str, PromotionRecord] = {}
    later_promotions: tuple[PromotionRecord, ...] = ()
    """Each path's record after each later `nyl promote`."""
    is_worktree: bool = False
    """Whether it deployed uncommitted files, which --source cannot select."""
    only: tuple[str, ...] = ()
    """The values for --unit, if restoring every unit would also deploy changes that earlier runs have left out."""


def with_rollback(
    incident: Incident,
    target: RollbackTarget,
    environment: Environment,
    promoted: Mapping[str, PromotionRecord],
    retried: Sequence[str],
) -> Incident:
    """Add the target to an incident, with the commands that restore it and the `nyl plan` that previews them.

    `promoted` has each path's current record. `retried` are the failed units that need `nyl recover --retry`.
    No commands are added if the target is the failed version, was rejected by a rollback, or had uncommitted files.
    """
    name = environment.name
    commit = target.deployment.source_commit
    incident = replace(incident, last_complete=target.deployment)
    to_restore = list(_promotions_to_restore(target, promoted))
    # There is nothing to restore if the target is the failed version, unless a rollback to it has not finished.
    is_failed_version = commit == incident.attempted and not to_restore
    has_nothing_to_restore = is_failed_version and not incident.is_unfinished
    # If the failed promotion was itself a rollback, the target is the bad version that it was meant to replace.
    is_rejected = any(promoted[record.path].rollback for record in to_restore)
    if has_nothing_to_restore or is_rejected or target.is_worktree:
        return incident

    *promotions, reconcile = restoring_steps(target, environment, promoted, incident.attempted)
    retries = [command("recover", name, unit=unit, retry=True, reason=ROLLBACK_REASON) for unit in retried]
    # The retries follow the promotions, so that a refused promotion cannot let the failed version run again.
    steps = (*promotions, *retries, reconcile)
    if incident.needs_import:
        # A killed run's results are not in the state yet. Without this first step, the units that it finished would be
        # imported with other inputs, and become uncertain.
        steps = (command("recover", name), *steps)
    plan_command = _plan_command(name, promotions, _source_option(target, environment))
    if plan_command:
        plan_command = plan_command.with_options(unit=target.only)
    return replace(incident, rollback=steps, review=plan_command, retried=tuple(retried))


def with_shortcut(incident: Incident, environment: str, ancestry: Ancestry, *, changes_unit: bool) -> Incident:
    """Add the `nyl rollback` that restores an incident's last complete deployment, unless that command would refuse.

    `changes_unit` is true if a unit must run again to restore that deployment.
    """
    # `nyl rollback` starts with a plan. `review` is the `nyl plan` command, which is None for several promotions.
    if incident.last_complete is None or incident.review is None:
        return incident
    # `nyl rollback` refuses a plan that changes no unit, unless it finishes an earlier rollback.
    if not (changes_unit or incident.is_unfinished):
        return incident
    commit = incident.last_complete.source_commit
    # It also refuses a commit that is not an ancestor, such as a hotfix that was squashed into the branch.
    if commit != incident.attempted and not ancestry.is_older(commit, incident.attempted):
        return incident
    revision = rollback_range(commit, incident.attempted)
    return replace(incident, shortcut=command("rollback", environment, revision=revision))


def restoring_steps(
    target: RollbackTarget, environment: Environment, promoted: Mapping[str, PromotionRecord], replaced: str
) -> tuple[CommandLine, ...]:
    """Return the promotions that restore a target's versions, and then the reconcile that replaces `replaced`."""
    promotions = [_promotion(record, target.later_promotions) for record in _promotions_to_restore(target, promoted)]
    source = _source_option(target, environment)
    reconcile = command("reconcile", environment.name, source=source, unit=target.only, no_destroy=True)
    is_plain_reconcile = not (promotions or source)
    if is_plain_reconcile and not _was_promoted(replaced, target, promoted):
        # The replaced commit is a hotfix, which a reconcile of the promoted version would stop to keep.
        reconcile = reconcile.with_options(drop_hotfix=replaced[:12])
    return (*promotions, reconcile)


def _was_promoted(commit: str, target: RollbackTarget, promoted: Mapping[str, PromotionRecord]) -> bool:
    return any(record.source_commit == commit for record in (*promoted.values(), *target.later_promotions))


def _promotions_to_restore(
    target: RollbackTarget, promoted: Mapping[str, PromotionRecord]
) -> Iterator[PromotionRecord]:
    """Yield the target's record of each path that now has another commit or other values."""
    for path, current in sorted(promoted.items()):
        record = target.promotions.get(path)
        if record is not None and Version.of(record) != Version.of(current):
            yield record


def _promotion(record: PromotionRecord, later: Iterable[PromotionRecord]) -> CommandLine:
    # --revision selects a commit's newest promotion. If that may have other values, select the exact state instead.
    same_commit = (each for each in later if (each.path, each.source_commit) == (record.path, record.source_commit))
    if any(Version.of(each) != Version.of(record) for each in same_commit):
        return command(
            "promote", path=record.path, state_revision=record.state.desired_commit[:12], reason=ROLLBACK_REASON
        )
    return command("promote", path=record.path, revision=record.source_commit[:12], reason=ROLLBACK_REASON)


def _source_option(target: RollbackTarget, environment: Environment) -> str | None:
    """Return the value for --source, unless the restored promotion selects the commit."""
    commit = target.deployment.source_commit
    record = target.promotions.get(environment.source.promotion_path or "")
    if record is not None and record.source_commit == commit:
        return None
    # The ID is not abbreviated, because a shallow clone can fetch a commit only by its full ID.
    return commit


def _plan_command(environment: str, promotions: list[CommandLine], source: str | None) -> CommandLine | None:
    """Return the `nyl plan` for a rollback, or None if it has several promotions. A plan can assume only one."""
    if not promotions:
        return command("plan", environment, source=source)
    if len(promotions) > 1:
        return None
    (promotion,) = promotions
    return command(
        "plan",
        environment,
        source=source,
        promote=promotion.values("path"),
        revision=promotion.values("revision"),
        state_revision=promotion.values("state-revision"),
    )
