"""Warn that a rollback has ended early, and that its first step remains in effect.

Suppose that `nyl rollback --unit cart` holds `cart`, and the user then presses Ctrl-C. The error describes only the
reconcile, which started no unit. The warning adds that `cart` is held, and how to finish or withdraw the rollback.
"""

from collections.abc import Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Clauses, CommandLine, Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.results import Report
from nyl.engine.rules.rollbacks.choice import RollbackSpec


def warn_if_ended_early(report: Report, warning: Diagnostic | None) -> Report:
    """Add the warning to a rollback's report, if an error has prevented the transition commit."""
    (section,) = report.environments
    has_error = any(each.severity is Severity.ERROR for each in report.all_diagnostics)
    if warning is None or section.written or not has_error:
        return report
    return replace(report, environments=(replace(section, diagnostics=(*section.diagnostics, warning)),))


def recorded_hold_warning(units: Sequence[str], finish: CommandLine) -> Diagnostic:
    """Warn that a rollback has held its units. `finish` repeats the rollback."""
    environment = finish.environment
    message = f"The rollback is unfinished, but its hold is recorded, so every reconcile skips {enumerated(units)}."
    fix = _finish_or_withdraw(finish, command("resume", environment, unit=units))
    return Diagnostic(Code.UNIT_HELD, message, fix, Severity.WARNING, environment)


def recorded_promotion_warning(rollback: RollbackSpec, replaced: str | None, finish: CommandLine) -> Diagnostic:
    """Warn that a rollback has recorded its promotion.

    `replaced` is the --state-revision of the version that was promoted before, or None if there was none.
    """
    assert rollback.promotion is not None
    message = (
        "The rollback is unfinished, but its promotion is recorded, so the next reconcile deploys the version of "
        f"commit {rollback.restored[:12]}."
    )
    withdraw = None
    if replaced is not None:
        withdraw = command(
            "promote",
            path=rollback.promotion.path,
            state_revision=replaced[:12],
            expect_sequence=str(rollback.sequence + 2),  # fail after a later promotion, which may be the fix
            allow_rejected=True,  # the rollback has rejected that version
            reason=REASON,
        )
    fix = _finish_or_withdraw(finish, withdraw)
    return Diagnostic(Code.PROMOTE_ROLLBACK, message, fix, Severity.WARNING, rollback.environment)


def _finish_or_withdraw(finish: CommandLine, withdraw: CommandLine | None) -> str:
    finishing = Sentence("to finish the rollback, run ", finish)
    return Clauses(finishing, Sentence("to withdraw it, run ", withdraw)) if withdraw else finishing
