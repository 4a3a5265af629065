"""Word the warnings and errors about a rollback, and about the pause that it starts.

After a rollback of `prod` from v2 to v1, the next merge's job stops with `PausedRun`. Its fix, from `resume_step`,
advises merging a fix or a revert. A *step* is such a sentence of advice.

A `Sentence` is a `str` that remembers its parts, so that a report can reword them. A `Phrase` is a part with a default
text, which JSON uses. It may have another text `for_people`, and a third for a GitHub job, `in_workflow`.
"""

from collections.abc import Iterable, Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Clauses, CommandLine, Phrase, Sentence, command
from nyl.core.text import enumerated
from nyl.engine.rules.advice.repeat_commands import rollback_range
from nyl.engine.rules.executions.rollback_holds import is_rolled_back_unit
from nyl.project.resources import Environment, EnvironmentSource
from nyl.state.model.documents import DesiredUnit, Pause

# These phrases are public so that the report of a GitHub job can recognize and reword them.
APPROVE_JOB = Phrase("end the pause as that job's summary explains")
RERUN_JOBS = Phrase("choose `Re-run all jobs`")
"""How to plan again in a workflow. The report of a rollback rewords this, because a rollback must be started again."""


class PossibleFix(Struct, frozen=True):
    """A newer commit of the branch that changes some `units` of a rolled-back release, or that is invalid."""

    commit: str
    units: tuple[str, ...]
    is_valid: bool


class PausedRun(NylError):
    """Stops a reconcile that would deploy `commit` during a `pause`. `retry` is its command with --end-rollback."""

    def __init__(self, environment: Environment, pause: Pause, commit: str, retry: CommandLine) -> None:
        name = environment.name
        effect = "Its deployments are paused to keep that rollback, so this run made no changes there."
        # The summary of a stopped job explains how to end the pause only if the environment follows a branch.
        is_promoted = bool(environment.source.promotion_path)
        fix = planned_resume_step(environment, retry) if is_promoted else resume_step(environment, retry)
        super().__init__(Code.ENVIRONMENT_PAUSED, f"{describe_rollback(name, pause)} {effect}", fix, environment=name)
        self.pause = pause
        self.commit = commit


def pause_warning(environment: str, pause: Pause, fix: str) -> Diagnostic:
    """Warn that an environment is paused."""
    message = f"{describe_rollback(environment, pause)} Its deployments are paused."
    return Diagnostic(Code.ENVIRONMENT_PAUSED, message, fix, Severity.WARNING, environment)


def unfinished_warning(environment: Environment, pause: Pause, unrestored: Sequence[str]) -> Diagnostic:
    """Warn that a rollback has left units behind. The report's `Incident` has the command that finishes it."""
    name = environment.name
    message = (
        f"The rollback of {name} from {pause.removed_commit[:12]} to {pause.restored_commit[:12]} has not restored "
        f"{enumerated(unrestored)}. Its deployments are paused, and this status compares with the restored commit."
    )
    fix = f"finish the rollback, then {source_step(environment.source)}"
    return Diagnostic(Code.ENVIRONMENT_PAUSED, message, fix, Severity.WARNING, name)


def planned_pause_warning(environment: Environment, pause: Pause) -> Diagnostic:
    """Build the warning of a plan that would start a pause."""
    name = environment.name
    message = f"This plan rolls {name} back from {pause.removed_commit[:12]}. Applying it pauses later deployments."
    fix = f"after the rollback, {source_step(environment.source)}"
    return Diagnostic(Code.ENVIRONMENT_PAUSED, message, fix, Severity.WARNING, name)


def resumed_warning(
    environment: str, pause: Pause, recorded: Iterable[DesiredUnit], *, deployed: str | None = None
) -> Diagnostic:
    """Warn that a run ends a pause. To offer `nyl rollback` in the fix, pass the commit that the run has `deployed`."""
    # After a hotfix, or a rollback of only some units, no command restores what ran during the pause.
    has_other_commit = pause.current_commit != pause.restored_commit
    # The restored commit may have the bug of a unit that is held now, but resumed by the time that the command runs.
    has_rolled_back_unit = any(map(is_rolled_back_unit, recorded))
    how = "" if has_other_commit or has_rolled_back_unit else _how_to_roll_back(environment, pause, deployed)
    return Diagnostic(
        Code.ENVIRONMENT_RESUMED,
        f"{describe_rollback(environment, pause)} This run ends the rollback, and automatic deployments resume.",
        Sentence("if this commit is still broken, roll back again", how),
        Severity.WARNING,
        environment,
    )


def _how_to_roll_back(environment: str, pause: Pause, deployed: str | None) -> Phrase:
    """Return the end of the advice to roll back again: " with <command>", or "" in a workflow."""
    restored = pause.restored_commit[:12]
    reconcile = command("reconcile", environment, source=restored, no_destroy=True)
    if not deployed:
        return Phrase(f" with {reconcile}", in_workflow="")
    rollback = command("rollback", environment, revision=rollback_range(restored, deployed))
    return Phrase(f" with {reconcile}", for_people=f" with {rollback}", in_workflow="")


def overtaken_error(environment: str, planned_against: str, deployed: str) -> NylError:
    """Build the error of a rollback that was approved too late, after another commit had been `deployed`."""
    return NylError(
        Code.SOURCE_SUPERSEDED,
        f"{environment} was at commit {planned_against[:12]} when this run was planned, but {deployed[:12]} has been "
        "deployed since. This run made no changes.",
        Sentence("if you still want to replace that commit, ", RERUN_JOBS, " and review the new plan"),
        environment=environment,
    )


def outdated_end_error(environment: str, commit: str, newer: PossibleFix, retry: CommandLine) -> NylError:
    """Build the error of a run that would end a rollback with `commit`. `retry` has --end-rollback."""
    reason = f"changes {enumerated(newer.units)}" if newer.is_valid else "is invalid"
    chosen = command("reconcile", environment, source=commit[:12], unit=retry.values("unit"), no_destroy=True)
    return NylError(
        Code.SOURCE_SUPERSEDED,
        f"{commit[:12]} may lack the fix for the rollback of {environment}, because the newer commit "
        f"{newer.commit[:12]} {reason}. This run made no changes there.",
        Clauses(
            Sentence("run `git pull`, then ", retry, " (in CI, run the newest commit's job)"),
            Sentence("if this commit has the fix, run ", chosen),
        ),
        environment=environment,
    )


def source_step(source: EnvironmentSource) -> str:
    """Advise getting a fix or a revert into the environment's source: its promotion path, pinned commit or branch."""
    if source.promotion_path:
        return "promote a fix or a revert"
    if source.commit:
        return "pin a fix or a revert in `source.commit`"
    return "merge a fix or a revert"


def resume_step(environment: Environment, retry: CommandLine | None = None) -> str:
    """Return how to end a pause. For an environment that follows a branch, the step reads:

    In a terminal:   merge a fix or a revert, then run `nyl reconcile -e prod --end-rollback`
    In a workflow:   merge a fix or a revert; if its job stops, end the pause as that job's summary explains

    `retry` replaces that command.
    """
    step = source_step(environment.source)
    if environment.source.promotion_path:
        return f"{step}, and deploy that promotion"
    approval = Sentence("; if its job stops, ", APPROVE_JOB)
    reconcile = retry or command("reconcile", environment.name, end_rollback=True)
    return Sentence(step, Phrase(Sentence(", then run ", reconcile), in_workflow=approval))


def planned_resume_step(environment: Environment, reconcile: CommandLine) -> str:
    """Like `resume_step`, but always show `reconcile`, the command that names the pause.

    A workflow's report turns that command into the inputs of `nyl-approve`. The team can then start that workflow
    right after the merge, instead of waiting for a reviewer to approve a job that stops.
    """
    if environment.source.promotion_path:
        return Sentence(resume_step(environment), "; to deploy the version that was rolled back, run ", reconcile)
    return Sentence(source_step(environment.source), ", then run ", reconcile)


def describe_rollback(environment: str, pause: Pause) -> str:
    """Say who rolled an environment back, when, and between which commits."""
    commits = f"from {pause.removed_commit[:12]} to {pause.restored_commit[:12]}"
    return f"{environment} was rolled back {commits} by {pause.by} at {pause.at.iso_seconds()}."
