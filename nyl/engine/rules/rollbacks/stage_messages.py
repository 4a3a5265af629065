"""Word the errors and warnings of a run that an earlier stage stops.

After a rollback of `staging`, the run of `prod` fails with `stage_rollback_error`, and its plan has
`stage_rollback_warning`. Both advise ending that rollback first, and then give the command that deploys `prod` anyway.
"""

from collections.abc import Sequence, Set

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import REASON, Clauses, CommandLine, Phrase, Sentence, command, listed
from nyl.core.structs import replace
from nyl.engine.rules.plans.limits import RunLimits
from nyl.engine.rules.rollbacks.stage_rollbacks import RolledBackUnit, StageRollback
lazy from nyl.engine.rules.rollbacks.pause_messages import describe_rollback


class StageStop(Struct, frozen=True):
    """An earlier stage's rollback that stops a run."""

    rollback: StageRollback
    newer_commit: str | None = None
    """If the rollback has ended, a commit that has its fix. The run is then a late job for an older one."""


def describe_stage_stops(stops: Sequence[StageStop]) -> str:
    """Say who rolled back what, and that the run's commit may have that release."""
    rollbacks = " ".join(dict.fromkeys(map(_describe, stops)))
    return f"{rollbacks} This commit may still have the release that was rolled back."


def stage_rollback_error(
    environment: str, stops: Sequence[StageStop], anyway: CommandLine, other_stops: str
) -> NylError:
    """Build the error of a stopped run. `anyway` is the command that deploys despite `stops` and any `other_stops`."""
    message = f"{describe_stage_stops(stops)} To keep it out of {environment}, this run made no changes there."
    if other_stops:
        message = f"{message} {other_stops}"
    return NylError(Code.STAGE_ROLLED_BACK, message, _fix(environment, stops, anyway), environment=environment)


def stage_rollback_warning(environment: str, stops: Sequence[StageStop], anyway: CommandLine) -> Diagnostic:
    """Build the warning of a plan whose run would stop."""
    has_ended = all(stop.newer_commit for stop in stops)
    until = "" if has_ended else " until that rollback ends"
    message = f"{describe_stage_stops(stops)} Its deployment to {environment} stops{until}."
    return Diagnostic(Code.STAGE_ROLLED_BACK, message, _fix(environment, stops, anyway), Severity.WARNING, environment)


def unchecked_stage_warning(environment: str, stage: str, error: NylError) -> Diagnostic:
    """Warn that an earlier stage is unreadable. Its outage must not stop production."""
    cause = error.diagnostic
    message = f"Cannot check whether {stage} has rolled this release back: {cause.message}"
    return Diagnostic(cause.code, message, cause.fix, Severity.WARNING, environment)


def unfinished_stage_objection(environment: str, limits: RunLimits, changing: Set[str]) -> Diagnostic | None:
    """Object to a run that has `changing` units, if the same command has not finished an earlier stage."""
    stage = limits.unfinished_stage
    if stage is None or not changing:
        return None
    alone = command("reconcile", environment, unit=sorted(limits.only or ()))
    message = f"{environment} was not deployed, because the earlier stage {stage} has not finished this commit."
    fix = Sentence(f"finish {stage}, and repeat this command; to deploy {environment} first, run ", alone)
    return Diagnostic(Code.STAGE_UNFINISHED, message, fix, environment=environment)


def _describe(stop: StageStop) -> str:
    rollback = stop.rollback
    if isinstance(rollback, RolledBackUnit):
        hold = rollback.hold
        description = f"{rollback.unit} was rolled back in {rollback.stage} by {hold.by} at {hold.at.iso_seconds()}."
    else:
        description = describe_rollback(rollback.stage, rollback.pause)
    if stop.newer_commit is None:
        return description
    return f"{description} That rollback has ended, and {stop.newer_commit[:12]} is newer than this commit."


def _fix(environment: str, stops: Sequence[StageStop], anyway: CommandLine) -> str:
    current = [stop.rollback for stop in stops if stop.newer_commit is None]
    if current:
        ending = Sentence("merge a fix or a revert, then ", Clauses(*map(_ending_step, current)))
    else:
        ending = Sentence(Phrase("pull, and deploy the newer commit", in_workflow="let the newer commit's run deploy"))
    # No input of a workflow takes a merge past an earlier stage's rollback.
    despite = Phrase(Sentence(f"; to deploy this commit to {environment} anyway, run ", anyway), in_workflow="")
    return Sentence(ending, _holding_step(environment, current), despite)


def _holding_step(environment: str, rollbacks: Sequence[StageRollback]) -> str:
    """Advise holding the rolled-back units here too, unless a whole stage is rolled back."""
    units = [each.unit for each in rollbacks if isinstance(each, RolledBackUnit)]
    if not units or len(units) < len(rollbacks):
        return ""
    holds = listed(command("hold", environment, unit=unit, reason=REASON) for unit in sorted(set(units)))
    return Sentence("; to deploy the other changes until then, first run ", holds)


def _ending_step(rollback: StageRollback) -> Sentence:
    stage = rollback.stage
    if isinstance(rollback, RolledBackUnit):
        return Sentence("run ", command("resume", stage, unit=rollback.unit), f", and deploy {stage}")
    ending = replace(command("reconcile", stage, end_rollback=True), ended_pause=rollback.pause.run)
    return Sentence("run ", ending)
