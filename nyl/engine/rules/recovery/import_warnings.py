"""Warn about a dead run's result that nyl does not import as it is, and suggest the `nyl recover` that resolves it.

Suppose that a run deployed `db` and was killed, and that `db` was edited before the next run. `entry` is the dead run's
record of `db`, and `decision.fate` is what the import makes of it: `db` is uncertain if that execution had effects.
"""

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Sentence, command
from nyl.engine.rules.recovery.dead_run_entries import DeadRunEntry
from nyl.engine.rules.recovery.import_decisions import ImportDecision, ImportOutcome
from nyl.state.model.documents import Work


def superseded_warning(environment: str, entry: DeadRunEntry, decision: ImportDecision) -> Diagnostic:
    """Warn that a unit's inputs have changed since a dead run recorded its result."""
    uncertain = decision.fate is ImportOutcome.UNCERTAIN
    outcome = "the execution had effects, so the unit is uncertain" if uncertain else "the result no longer applies"
    fix = "no action is needed; the unit runs with its current inputs"
    accept = command("recover", environment, unit=entry.unit, accept=entry.run, reason=REASON)
    if uncertain and entry.is_local:  # The dead run used --local.
        fix = Sentence("merge the commit that the local run deployed, then adopt its result with ", accept)
    elif uncertain:  # A recovery policy "converges" if the unit is safe to repeat.
        fix = Sentence(
            "check the execution's effects; a unit whose recovery policy converges reruns automatically, otherwise "
            "adopt the result with ",
            accept,
            ", or use --retry instead of --accept to run it again",
        )
    return Diagnostic(
        Code.RUN_SUPERSEDED,
        f"run {entry.run} recorded a result for unit {entry.unit} with inputs that have since changed; {outcome}",
        fix,
        Severity.WARNING,
        environment,
        entry.unit,
    )


def late_warning(environment: str, entry: DeadRunEntry) -> Diagnostic:
    """Warn that a run that seemed dead has recorded a result after another run marked the unit as uncertain."""
    fix = Sentence("allow a retry with ", command("recover", environment, unit=entry.unit, retry=True, reason=REASON))
    if entry.is_receipt:
        accept = command("recover", environment, unit=entry.unit, accept=entry.run, reason=REASON)
        fix = Sentence("accept its result with ", accept, ", or ", fix)
    what = "teardown" if entry.work is Work.TEARDOWN else "execution"
    return Diagnostic(
        Code.RUN_LATE_CHECKPOINT,
        f"run {entry.run} recorded {_describe_result(entry)} of unit {entry.unit} after the unit was marked "
        "uncertain; it is kept as evidence and is not applied automatically",
        Sentence(f"check the effects of the {what}, then ", fix),
        Severity.WARNING,
        environment,
        entry.unit,
    )


def _describe_result(entry: DeadRunEntry) -> str:
    if entry.is_receipt:
        return "a successful execution"
    if entry.checkpoint is not None and entry.checkpoint.observed.condition is not None:
        return "a failure"
    return "the removal" if entry.checkpoint is not None and entry.checkpoint.removed else "an unfinished teardown"
