"""Choose the version that `nyl rollback` restores, and the commands that restore it.

Suppose that prod has deployed v1, then v2, and v2 is broken:

    nyl rollback -e prod                     restores v1, the previous version (see `history.py`)
    nyl rollback -e prod                     repeats that rollback to finish any remaining work, and goes no further
    nyl rollback -e prod --revision v0       restores v0
    nyl rollback -e prod --revision v1..v2   restores v1, but *expires* once a v3 is deployed or promoted

The commands that nyl prints use the last form, so that running one late does not undo a fix. Without --revision, nyl
refuses whenever it is unclear which version the user wants. Messages call a deployed version a "release".

A rollback consists of ordinary commands, its *steps*. If prod deploys a branch, the only step is
`nyl reconcile --source v1`. That run records a `Pause`, which has the removed commit v2 and the restored commit v1.

If prod receives its versions by promotion, the steps are `nyl promote --revision v1` and `nyl reconcile`. Promotions
arrive along PromotionPaths, or *paths*. One path may supply the source commit, and the others supply only values, such
as an image. Each promotion has a `PromotionRecord` with a `sequence` number, and is *pending* until it is deployed.

Start at `choose`. `planned_rollbacks.py` has the checks that follow it.
"""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from nyl.core.canonical import canonical_json
from nyl.core.clock import Instant
from nyl.core.diagnostics import NylError
from nyl.core.sentences import CommandLine, Phrase, Sentence, command
from nyl.core.text import enumerated
from nyl.engine.model.requests import PromotionChoice, Restoration
from nyl.engine.model.results import Incident
from nyl.engine.rules.advice.next_steps import ROLLBACK_REASON
from nyl.engine.rules.advice.repeat_commands import rollback_range, with_expiring_promotions
from nyl.engine.rules.recovery.steps import import_step
from nyl.engine.rules.rollbacks.advice import (
    cancellation_advice,
    other_units_advice,
    pick_commit_advice,
    refusal,
    rollback_command,
    run_steps,
    unit_rollback_advice,
)
from nyl.engine.rules.rollbacks.history import (
    History,
    PastRun,
    broken_unit,
    commit_before,
    previous_run,
    rollback_promotions,
    undoes_several_versions,
    used_promotions,
    was_reverted,
)
from nyl.engine.rules.rollbacks.pauses import Ancestry, SourcePosition
from nyl.engine.rules.rollbacks.rollbacks import restoring_steps
from nyl.project.resources import Environment
from nyl.state.model.lease import Holder
from nyl.state.model.promotions import PromotionRecord
from nyl.state.storage.errors import held_lease_fix


class Situation(Struct, frozen=True):
    """The facts about an environment from which a rollback is chosen."""

    environment: Environment
    position: SourcePosition
    """The deployed `commit`, with an `override` if --source selected it, and a `pause` after a rollback."""
    history: History
    ancestry: Ancestry
    promotions: Mapping[str, PromotionRecord] = {}
    """The current record of each declared path."""
    sequence: int = 0
    """The sequence of the newest promotion."""
    applied_sequence: int = 0
    """The sequence of the newest promotion that a reconcile has used."""
    incident: Incident | None = None
    """The failed deployment or unfinished rollback that `nyl status` reports, if any.

    If v2 failed after v1 was deployed, `attempted` is v2, `last_complete` is the deployment of v1, and `rollback` has
    the commands that restore v1.
    """
    running: Holder | None = None
    """The run that has the lease, which may have been killed."""
    interrupted: frozenset[str] = frozenset()
    """The commits of the dead runs whose results are not imported yet."""

    @property
    def pending(self) -> list[PromotionRecord]:
        """The promotions that await deployment. Those from before a rollback with --source do not count."""
        pause = self.position.pause
        last_handled = max(self.applied_sequence, pause.promotion_sequence if pause else 0)
        return [record for record in self.promotions.values() if record.sequence > last_handled]

    @property
    def has_pending_release(self) -> bool:
        """Whether a new version is promoted and not deployed yet. A promotion of an earlier one does not count."""
        return any(not record.rollback for record in self.pending)


class RollbackSpec(Struct, frozen=True, rename="camel"):
    """A rollback from the commit `deployed` to `restored`: an optional promotion, then a reconcile. Plans store it."""

    environment: str
    deployed: str
    sequence: int
    """The sequence of the newest promotion when the rollback was chosen."""
    restored: str
    source: str | None = None
    """The value of --source, unless a promotion selects the commit."""
    units: tuple[str, ...] = ()
    promotion: PromotionChoice | None = None
    is_repeat: bool = False
    """Whether the last rollback restores the same commit, so that this one only finishes it."""
    restoration: Restoration | None = None
    """Set with --unit. The environment then stays at `deployed`, and `restored` is the commit of the units' version."""
    undone: str | None = None
    """With --unit, the commit from which the units are deployed now."""
    undone_keys: Mapping[str, str] = {}
    """With --unit, their execution keys. Another key may be that of the fix."""

    @property
    def replaced(self) -> str:
        """The commit whose version the rollback undoes."""
        return self.undone or self.deployed

    @property
    def revision(self) -> str:
        """The value of --revision that continues this rollback, and expires with the next version."""
        return rollback_range(self.restored, self.replaced)


class RollbackChoice(Struct, frozen=True):
    """A rollback, with the facts that a person needs to confirm it."""

    rollback: RollbackSpec
    steps: tuple[CommandLine, ...]
    """The `nyl promote` command, if one is needed, and the `nyl reconcile` command."""
    deployed_at: Instant | None
    restored_at: Instant | None
    earlier: str | None
    """For a repeated rollback, the commit of the version before the restored one."""
    used_promotions: Mapping[str, PromotionRecord] = {}
    """Each path's record in the restored deployment."""

    @property
    def further_revision(self) -> str:
        """The value of --revision that goes back to `earlier`, once this rollback has run."""
        return rollback_range(self.earlier, self.rollback.restored)


# Step 1: choose the rollback


def choose(situation: Situation, revision: str | None, undone: str | None = None) -> RollbackChoice:
    """Return the rollback to the commit `revision`, or else to the previous version. Raises NYL-ROLLBACK-REFUSED.

    For `--revision GOOD..BAD`, `revision` is the commit GOOD, and `undone` is BAD, whose ID may be abbreviated.
    """
    name = situation.environment.name
    deployed = _deployed_commit(situation)
    last_restored = _commit_of_last_rollback(situation, deployed)
    if undone is not None:
        _check_unexpired(situation, revision or last_restored, undone)
    cancellations = _promotion_cancellations(situation)
    commit = _commit_to_restore(situation, revision, last_restored, cancellations)
    # Restoring the same commit as the last rollback, with or without --revision, only finishes that rollback.
    is_repeat = commit == last_restored

    # Find the steps. `with_expiring_promotions` makes each `nyl promote` fail if another promotion comes first.
    run = _run_to_restore(situation, commit, is_repeat=is_repeat)
    if run is not None and (resumed := run.resumed_units()):
        raise _undone_version_error(name, commit, resumed, other_units_advice(name, commit))
    steps = with_expiring_promotions(_restoring_commands(situation, commit, run), situation.sequence)
    *promotions, reconcile = steps

    _check_recovered(situation, commit, promotions)
    # With v2 deployed and v3 pending, `--revision v2` would only cancel the promotion of v3. `nyl promote` does that.
    only_cancels_promotions = bool(cancellations) and commit == deployed and promotions == cancellations
    if only_cancels_promotions and not is_repeat:
        raise refusal(name, f"it already runs {commit[:12]}", cancellation_advice(cancellations))
    if len(promotions) > 1:
        fix = run_steps([*promotions, rollback_command(name, rollback_range(commit, deployed))])
        raise refusal(name, "several PromotionPaths have changed, and a plan can assume only one promotion", fix)

    # Take the rollback's fields from the options of its steps.
    rollback = RollbackSpec(
        environment=name,
        deployed=deployed,
        sequence=situation.sequence,
        restored=commit,
        source=_option(reconcile, "source"),
        units=tuple(reconcile.values("unit")),
        promotion=_promotion_choice(promotions[0]) if promotions else None,
        is_repeat=is_repeat,
    )
    latest = next(situation.history.runs(), None)
    earlier = commit_before(situation.history, situation.ancestry, commit, run or latest) if is_repeat else None
    deployed_at = latest.at if latest else None
    restored_at = run.at if run else None
    return RollbackChoice(rollback, steps, deployed_at, restored_at, earlier, run.promotions() if run else {})


def replaced_values(used: PromotionRecord, current: PromotionRecord) -> set[str]:
    """Return the names of the values in the record `used` that are different or missing in a later record."""
    current_values = {name: canonical_json(value) for name, value in current.plain_values.items()}
    return {name for name, value in used.plain_values.items() if canonical_json(value) != current_values.get(name)}


# Which commit to restore


def _deployed_commit(situation: Situation) -> str:
    return deployed_commit(situation.environment, situation.position.commit, situation.running)


def deployed_commit(environment: Environment, commit: str | None, running: Holder | None) -> str:
    """Return the deployed `commit`, or refuse if the environment cannot be rolled back at all."""
    name = environment.name
    if environment.is_preview:
        raise refusal(name, "it is a preview", "revert the change on its branch, and deploy the preview again")
    # Do not wait for the other run. It may deploy the fix, which the rollback would then undo.
    if running is not None:
        why = f"{running} is in progress and may deploy the fix. Its lease lasts until {running.deadline.iso_seconds()}"
        raise refusal(name, why, held_lease_fix(name, running, can_wait=False))
    if commit is None:
        raise refusal(name, "it has never been deployed", "check the environment's name")
    return commit


def _commit_of_last_rollback(situation: Situation, deployed: str) -> str | None:
    """Return the commit that the last rollback restores, or None if there is none or a new version has followed."""
    # The rollback has recorded its promotion, and stopped before the reconcile.
    if pending_rollbacks := rollback_promotions(situation.pending):
        return _commit_of_promotions(situation, pending_rollbacks, deployed)
    # The rollback has deployed its commit with --source, and paused the environment.
    pause = situation.position.pause
    if pause is not None and pause.restored_commit == deployed:
        return deployed
    if _rolled_back_without_pause(situation, deployed):
        return deployed
    return None


def _commit_of_promotions(situation: Situation, records: Sequence[PromotionRecord], deployed: str) -> str:
    """Return the commit to deploy with the promotions that a rollback has recorded."""
    path_of_source_commit = situation.environment.source.promotion_path
    for record in records:
        if record.path == path_of_source_commit:
            return record.source_commit
    # These paths supply only values, so take the commit of the last run that had those values.
    commits = (run.commit for run in situation.history.runs() if used_promotions(run, records))
    return next(commits, deployed)


def _rolled_back_without_pause(situation: Situation, deployed: str) -> bool:
    """Return whether the last deployment was a rollback that left no `Pause`, so that only the history shows it.

    There are two such cases: (a) promoting v1 after v2, and (b) returning with --source from a hotfix of v1 to v1.
    """
    # Without --source or a promotion, an older commit was pinned by a merge. That is a revert, and not a rollback.
    used_source_option = situation.position.override is not None
    if not used_source_option and not situation.promotions:
        return False
    # From the newest run backwards, skip those with the present promotions and commit. The first other run decides.
    for run in situation.history.runs():
        used = run.promotions()
        promoted_since = [record for path, record in situation.promotions.items() if used.get(path) != record]
        deployed_since = [record for record in promoted_since if record not in situation.pending]
        if deployed_since:  # (a) Promotions replaced this run's version. Did one of them go back?
            return bool(rollback_promotions(deployed_since))
        if run.commit != deployed:  # (b) Only the commit has changed since. Is the present one older?
            return situation.ancestry.is_older(deployed, run.commit)
    return False


def _check_unexpired(situation: Situation, restored: str | None, bad_commit: str) -> None:
    """Refuse the range `restored..bad_commit` if another version, which may be the fix, is deployed or promoted."""
    name = situation.environment.name
    deployed = _deployed_commit(situation)
    # A run that fails before any unit starts does not record its commit as deployed, so check the incident too.
    attempted = situation.incident.attempted if situation.incident else deployed
    is_still_deployed = deployed == restored or deployed.startswith(bad_commit) or attempted.startswith(bad_commit)
    pending_commits = [record.source_commit for record in situation.pending if not record.rollback]
    possible_fixes = [commit for commit in pending_commits if not commit.startswith(bad_commit)]
    if not is_still_deployed:
        change = f"{deployed[:12]} is deployed now"
    elif possible_fixes:
        change = f"{possible_fixes[0][:12]} has been promoted"
    else:
        return
    fix = Sentence("if that version is broken too, run ", _next_rollback(situation, restored))
    raise refusal(name, f"this step has expired, because {change} and may be the fix", fix)


def _promotion_cancellations(situation: Situation) -> list[CommandLine]:
    """Return the commands that cancel the pending promotions. If v3 is pending, they promote the live v2 again."""
    # After a failure, the live version is the broken one, so do not offer to keep it.
    if not situation.has_pending_release or situation.incident is not None:
        return []
    latest = next(situation.history.runs(), None)
    if latest is None:
        return []
    *promotions, _ = restoring_steps(latest.target(), situation.environment, situation.promotions, latest.commit)
    return list(with_expiring_promotions(promotions, situation.sequence))


def _commit_to_restore(
    situation: Situation, revision: str | None, last_restored: str | None, cancellations: Sequence[CommandLine]
) -> str:
    """Return `revision` if given, or else the commit of the rollback to repeat, or else the previous version's.

    Suppose that v2 is deployed and a bad v3 is only promoted. Going back to v1 would undo the good v2, so every refusal
    here first suggests the `cancellations`, which cancel the promotion of v3.
    """
    try:
        commit = revision or last_restored or _previous_commit(situation)
        _check_ancestor(situation, _deployed_commit(situation), commit)
        if revision is None and situation.has_pending_release:
            raise _needs_revision_error(situation, "a promotion is not deployed yet", commit)
    except NylError as error:
        if not cancellations:
            raise
        problem = error.diagnostic
        choices = Sentence(cancellation_advice(cancellations), "; otherwise ", problem.fix)
        raise NylError(problem.code, problem.message, choices, environment=situation.environment.name) from error
    return commit


def _previous_commit(situation: Situation) -> str:
    """Return the commit of the previous version. Raises NylError if that is unclear."""
    incident = situation.incident
    # After a failure, use the commit that `nyl status` offers.
    if incident is not None and (commit := _offered_commit(incident)):
        later_commit_count = incident.undone  # The failed commit is one of them.
        changed_secrets = incident.rotated
        if later_commit_count > 1:
            raise _needs_revision_error(situation, "that would undo several releases", commit)
        if changed_secrets:
            why = "a secret has changed too, and a rollback keeps its new value"
            raise _needs_revision_error(situation, why, commit)
        return commit
    _check_recovered(situation, commit=None, promotions=())  # `choose` checks again once it has the commit.
    return _previous_commit_in_history(situation)


def _offered_commit(incident: Incident) -> str | None:
    """Return the commit that an incident's commands restore, or None if it has no commands."""
    deployment = incident.last_complete if incident.rollback else None
    return deployment.source_commit if deployment else None


def _previous_commit_in_history(situation: Situation) -> str:
    """Return the previous version's commit, or refuse if restoring it is not clearly what the user wants."""
    name = situation.environment.name
    run = previous_run(situation.history, situation.ancestry)
    if run is None:
        raise refusal(name, "no earlier release was found", pick_commit_advice(name))
    # This comes before the refusals that advise --revision, which `choose` would then refuse for the same units.
    if resumed := run.resumed_units():
        fix = unit_rollback_advice(name, broken_unit(situation.history, run))
        raise _undone_version_error(name, run.commit, resumed, fix)
    if was_reverted(situation.history, run):
        why = "its last release was a revert, so a rollback would deploy the reverted change again"
        raise refusal(name, why, pick_commit_advice(name))
    _check_ancestor(situation, _deployed_commit(situation), run.commit)
    if situation.history.last_run_had_unchanged_inputs():
        why = "units have run again since its last release, and a rollback does not undo a rotation or a repair"
        raise _needs_revision_error(situation, why, run.commit)
    if undoes_several_versions(situation.history, run):
        raise _needs_revision_error(situation, "that would undo several releases", run.commit)
    return run.commit


def _check_ancestor(situation: Situation, deployed: str, commit: str) -> None:
    """Refuse a commit unless it is an ancestor of the deployed one, or of the one that the last rollback removed.

    Restoring another commit, such as a squashed hotfix, would start no pause, so any merge would undo the rollback.
    """
    name = situation.environment.name
    pause = situation.position.pause
    descendants = (deployed, pause.removed_commit) if pause else (deployed,)
    if commit == deployed or any(situation.ancestry.is_older(commit, each) for each in descendants):
        return
    deploy = command("reconcile", name, source=commit, no_destroy=True)
    fix = Sentence(pick_commit_advice(name), "; to deploy this commit without starting a pause, run ", deploy)
    raise refusal(name, f"{commit[:12]} is not an ancestor of the deployed commit {deployed[:12]}", fix)


# Which commands restore it


def _run_to_restore(situation: Situation, commit: str, *, is_repeat: bool) -> PastRun | None:
    """Return the past run of `commit` to restore. A commit can have several, with different promoted values."""
    required_promotions: list[PromotionRecord] = []
    if is_repeat:
        # A repeated rollback must find the run with the values that it has already promoted.
        required_promotions = rollback_promotions(situation.promotions.values())
    else:
        previous = previous_run(situation.history, situation.ancestry)
        if previous is not None and previous.commit == commit:
            return previous
    # Skip the runs of rollbacks, which do not show which units the original deployment had left out.
    runs = (run for run in situation.history.runs() if run.commit == commit and run.pause is None)
    return next((run for run in runs if used_promotions(run, required_promotions)), None)


def _restoring_commands(situation: Situation, commit: str, run: PastRun | None) -> tuple[CommandLine, ...]:
    """Return the commands that restore a commit: any promotions, and then the reconcile."""
    name = situation.environment.name
    incident = situation.incident
    if incident is not None and _offered_commit(incident) == commit:
        # Take the commands that `nyl status` offers, except `nyl recover`. `_check_recovered` asks the user to run it.
        return tuple(step for step in incident.rollback if step.name != "recover")
    if run is not None:
        target = run.target()
        if target.is_worktree:
            raise refusal(name, "that release was deployed from uncommitted files", pick_commit_advice(name))
        return restoring_steps(target, situation.environment, situation.promotions, _deployed_commit(situation))
    return _commands_without_run(situation, commit)


def _commands_without_run(situation: Situation, commit: str) -> tuple[CommandLine, ...]:
    """Return the commands that restore only the commit, if the history has no run of it, as for an old tag."""
    name = situation.environment.name
    source_path = situation.environment.source.promotion_path
    value_paths = situation.promotions.keys() - {source_path}
    if value_paths:
        why = f"no run of {commit[:12]} shows which promoted values to restore"
        raise refusal(name, why, pick_commit_advice(name))
    if not source_path:
        return (command("reconcile", name, source=commit, no_destroy=True),)
    reconcile = command("reconcile", name, no_destroy=True)
    if any(record.source_commit == commit for record in situation.promotions.values()):
        return (reconcile,)  # The commit is already promoted.
    return command("promote", path=source_path, revision=commit, reason=ROLLBACK_REASON), reconcile


def _check_recovered(situation: Situation, commit: str | None, promotions: Sequence[CommandLine]) -> None:
    """Refuse if a person must first check the effects of a failed or dead run.

    For example, if the script `migrate` failed and is not safe to repeat, the advice is to check what it changed, run
    `nyl recover --unit migrate --retry`, and roll back again.

    `commit` and `promotions` are the rollback's commit and `nyl promote` steps. Before a commit is chosen, they are
    None and empty. Any dead run then needs `nyl recover`, and the suggested `nyl rollback` chooses the commit itself.
    """
    name = situation.environment.name
    incident = situation.incident
    manual_checks = _checks_after_failure(incident) if incident else []
    steps = []
    # A dead run of this same rollback needs no `nyl recover`, because a reconcile with the same inputs imports it.
    changes_inputs = bool(promotions) or any(dead_commit != commit for dead_commit in situation.interrupted)
    if situation.interrupted and changes_inputs:
        manual_checks.insert(0, "make sure that the interrupted run has stopped")
        steps.append(command("recover", name))
    if incident is not None and incident.retried:
        # Some failed units run again only after `nyl recover --retry`. Promote first, so that a refused promotion
        # cannot let the failed version run again.
        retries = [step for step in incident.rollback if step.has("retry")]
        steps += [*promotions, *retries]
    if not steps:
        return
    steps.append(rollback_command(name, rollback_range(commit, _deployed_commit(situation))))
    # A report on GitHub shows the `in_workflow` text. It omits the promotions, because the workflow `nyl-promote` also
    # deploys, which fails before the recovery.
    steps_without_promotions = [step for step in steps if step not in promotions]
    commands = Phrase(run_steps(steps), in_workflow=run_steps(steps_without_promotions))
    fix = Sentence("; ".join(manual_checks), "; ", commands)
    raise refusal(name, "a failed or interrupted run needs recovery first", fix)


def _checks_after_failure(incident: Incident) -> list[str]:
    """Return the manual steps that are needed before the failed units run again."""
    units_with_unsaved_terraform_state = incident.unrecorded
    units_unsafe_to_repeat = incident.retried
    has_rollback_run = incident.is_unfinished
    checks = []
    if units_with_unsaved_terraform_state:
        checks.append(import_step(units_with_unsaved_terraform_state))  # "import the resources that ..."
    if units_unsafe_to_repeat:
        if has_rollback_run:
            checks.append("if the failed unit is a migration, hold it with `nyl hold` instead of retrying it")
        checks.append(f"check what {enumerated(units_unsafe_to_repeat)} changed before failing")
    return checks


def _promotion_choice(line: CommandLine) -> PromotionChoice:
    (path,) = line.values("path")
    return PromotionChoice(path, _option(line, "revision"), _option(line, "state-revision"))


def _option(line: CommandLine, option: str) -> str | None:
    return next(iter(line.values(option)), None)


def _undone_version_error(environment: str, commit: str, resumed: Sequence[str], fix: str) -> NylError:
    """Build the refusal of a commit that would deploy the rolled-back version of units whose holds have ended."""
    why = f"{commit[:12]} may have the version of {enumerated(resumed)} that was rolled back"
    return refusal(environment, why, fix)


def _needs_revision_error(situation: Situation, why: str, commit: str) -> NylError:
    """Build the refusal that asks the user to confirm `commit` by passing --revision."""
    name = situation.environment.name
    check = Sentence("check ", command("history", name))
    return refusal(name, why, Sentence(check, "; to roll back anyway, run ", _next_rollback(situation, commit)))


def _next_rollback(situation: Situation, commit: str | None) -> CommandLine:
    """Return the `nyl rollback` command that restores `commit` in place of the version that is deployed now."""
    # A pending promotion would make a range expire immediately, so pass only the commit then.
    revision = commit if situation.has_pending_release else rollback_range(commit, _deployed_commit(situation))
    return rollback_command(situation.environment.name, revision)
