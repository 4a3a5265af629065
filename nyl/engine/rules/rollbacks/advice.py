"""Build the error with which a rollback is refused, and the fixes that such errors share."""

from collections.abc import Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import CommandLine, Sentence, command

_ANY_COMMIT = "<commit>"


# Errors and advice


def refusal(environment: str, why: str, fix: str) -> NylError:
    """Build NYL-ROLLBACK-REFUSED, whose message gives the reason `why`."""
    return NylError(Code.ROLLBACK_REFUSED, f"{environment} was not rolled back: {why}.", fix, environment=environment)


def run_steps(steps: Sequence[CommandLine]) -> str:
    """Return the advice to run some commands in order."""
    first, *others = steps
    return Sentence("run ", first, *(Sentence(", then ", step) for step in others))


def unit_rollback_advice(environment: str, broken: str | None = None) -> str:
    """Advise --unit, because the previous commit contains a bug. `broken` is the unit to roll back, if it is known."""
    rollback = command("rollback", environment, unit=broken or "<unit>")
    return Sentence("run ", rollback, "" if broken else " for each broken unit")


def other_units_advice(environment: str, commit: str) -> str:
    """Advise restoring `commit` unit by unit, because it contains the bug of a unit that the refusal names."""
    rollback = command("rollback", environment, unit="<unit>", revision=commit)
    return Sentence("run ", rollback, " for each other unit that you want to restore")


def cancellation_advice(cancellations: Sequence[CommandLine]) -> str:
    """Advise cancelling the pending promotion with the given commands."""
    return Sentence("to cancel the pending promotion and keep the live version, ", run_steps(cancellations))


def pick_commit_advice(environment: str) -> str:
    """Advise looking up a good commit in the history, and rolling back to it."""
    history = command("history", environment)
    return Sentence("find a good commit with ", history, ", then run ", rollback_command(environment, _ANY_COMMIT))


def rollback_command(environment: str, revision: str | None) -> CommandLine:
    """Return the `nyl rollback` that restores `revision`, or the previous version for None."""
    # A shallow clone can fetch a commit only by its full ID.
    return command("rollback", environment, revision=revision)
