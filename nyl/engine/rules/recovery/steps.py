"""Advise on recovering a failed or uncertain unit, or an environment whose state is missing.

If `db` has failed in `prod`, `retry_command` returns `nyl recover -e prod --unit db --retry --reason <text>`. A *step*
is a sentence of advice, usually with such a command.
"""

from collections.abc import Iterable, Mapping, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import REASON, CommandLine, Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.rules.removal.lifecycle import is_decommissioned, is_interrupted
from nyl.state.model.documents import Condition
from nyl.state.model.snapshot import RunRef, StateSnapshot
from nyl.units.outcomes import FailureCategory


def retry_command(environment: str, unit: str) -> CommandLine:
    """Return the command that lets a failed or uncertain unit run again."""
    return command("recover", environment, unit=unit, retry=True, reason=REASON)


def unchanged_command(environment: str, unit: str) -> CommandLine:
    """Return the command that records that a unit's attempts since its receipt changed nothing."""
    return command("recover", environment, unit=unit, unchanged=True, reason=REASON)


def interrupted_teardown_of_all(snapshot: StateSnapshot, units: Iterable[str]) -> CommandLine | None:
    """Return `nyl teardown --all` if that command was interrupted at one of the units, or None.

    An interrupted run records only the teardowns that it has started, so a reconcile would leave the other units.
    """
    documents = (snapshot.desired[unit] for unit in units)
    if any(is_interrupted(document) and is_decommissioned(document) for document in documents):
        return command("teardown", snapshot.environment, all=True)
    return None


def teardown_of_all_by(run: RunRef) -> CommandLine | None:
    """Return `nyl teardown --all` if a dead run's start records show that it was that command, or None."""
    if run.record.operation == "teardown" and any(map(is_decommissioned, run.desired.values())):
        return command("teardown", run.record.environment, all=True)
    return None


def after_revert_step(environment: str, unit: str) -> str:
    """Return the advice for a unit whose change failed or was interrupted, and was then reverted."""
    return Sentence(
        "its change was reverted or never pushed, so check what the attempt did; "
        "if it changed nothing, keep the last result with ",
        unchanged_command(environment, unit),
        "; otherwise run ",
        retry_command(environment, unit),
        ", and the next reconcile runs the old version again",
    )


def units_with_rejected_state(conditions: Mapping[str, Condition]) -> tuple[str, ...]:
    """Return the units that failed because the backend rejected their Terraform state."""
    return tuple(name for name, condition in conditions.items() if condition.category == FailureCategory.BACKEND)


def import_step(units: Iterable[str]) -> str:
    """Advise `terraform import` before a retry, because Terraform created resources but could not save its state."""
    names = enumerated(f"`{unit}`" for unit in units)
    return f"import the resources that the error of {names} lists, or a later run creates them again"


def with_rename_step(problem: Diagnostic, removed: Sequence[str]) -> Diagnostic:
    """Advise `nyl state move` first if an environment has no state, because it may have been renamed.

    `removed` are the removed environments that still have units. After the usual fix, `nyl state init`, the next
    reconcile would run every unit again, and its results would block the move.
    """
    if problem.code is not Code.STATE_MISSING or problem.environment is None or not removed:
        return problem
    old = removed[0] if len(removed) == 1 else "<old name>"
    move = command("state move", problem.environment, from_environment=old)
    condition = f"if you renamed {' or '.join(removed)} to {problem.environment}"
    return replace(problem, fix=Sentence(condition, ", run ", move, "; otherwise, ", problem.fix))
