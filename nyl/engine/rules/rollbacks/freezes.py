"""Decide whether a freeze stops a reconcile or a promotion, and word the messages about it.

Suppose that a person runs `nyl freeze -e prod`. Reconciles with changes and promotions then stop, unless they have
--ignore-freeze. A rollback always has that option. A promotion that has passed the freeze needs no second flag, so the
reconciles that deploy it pass too. A run that already has the lease finishes, and keeps the freeze in its transition.
"""

from collections.abc import Set

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import REASON, CommandLine, Phrase, Sentence, command, map_commands
from nyl.core.structs import replace
from nyl.state.model.documents import EnvironmentRecord, Freeze
from nyl.state.model.lease import Holder
from nyl.state.model.snapshot import Transition

_URGENT_CHANGE = Phrase(
    "an urgent change needs `--ignore-freeze` and `--reason`",
    in_workflow="an urgent change needs the operation `deploy` or `reapply`, or a promotion with `ignore-freeze`",
)


def deploys_passed_promotion(
    freeze: Freeze, record: EnvironmentRecord, sequence: int | None, commit: str, outdated: Set[str]
) -> bool:
    """Return whether a reconcile of `commit` deploys a promotion that was recorded during the freeze.

    `sequence` is the number of the newest promotion that the run applies, and `outdated` has the units that it must
    run. Once that promotion is deployed, it lets no later merge, drift repair or --reapply pass.
    """
    if sequence is None or sequence <= freeze.promotion_sequence:
        return False
    if sequence > (record.applied_promotion_sequence or 0):
        return True
    # An earlier run has deployed part of it, and has stopped at a failure or for an approval.
    return commit == record.source_commit and outdated <= set(record.undeployed_units or ())


def added_freeze(before: EnvironmentRecord | None, after: EnvironmentRecord | None) -> Freeze | None:
    """Return the freeze of the record `after`, if that is its only difference from `before`. Otherwise return None."""
    if before is None or after is None or before == after:
        return None
    return after.freeze if replace(before, freeze=after.freeze) == after else None


def with_freeze(transition: Transition, freeze: Freeze) -> Transition:
    """Keep a transition from overwriting a freeze that was stored after its run had read the state."""
    if transition.environment is None:
        return transition
    return replace(transition, environment=replace(transition.environment, freeze=freeze))


def running_deployment_warning(environment: str, holder: Holder) -> Diagnostic:
    """Warn that a new freeze does not stop the reconcile that has the lease."""
    message = f"Run {holder.run} by {holder.runner} started before the freeze, and may finish its deployment."
    hold = command("hold", environment, unit="<unit>", reason=REASON)
    fix = Sentence("to keep it from starting a unit, run ", hold)
    return Diagnostic(Code.LEASE_HELD, message, fix, Severity.WARNING, environment)


def ignoring_freeze(line: CommandLine) -> CommandLine:
    """Add the options with which a reconcile or a promotion passes a freeze."""
    return line.with_options(ignore_freeze=True, reason=REASON)


def with_fix_ignoring_freeze(repair: Diagnostic) -> Diagnostic:
    """Let the reconciles in a fix pass a freeze."""
    fix = map_commands(repair.fix, lambda line: ignoring_freeze(line) if line.name == "reconcile" else line)
    return replace(repair, fix=fix)


def freeze_warning(environment: str, freeze: Freeze) -> Diagnostic:
    """Warn that an environment is frozen."""
    fix = Sentence(_wait_or_unfreeze(environment), "; until then, a rollback still works, and ", _URGENT_CHANGE)
    return Diagnostic(Code.ENVIRONMENT_FROZEN, _describe(environment, freeze), fix, Severity.WARNING, environment)


def frozen_error(environment: str, freeze: Freeze, retry: CommandLine | Phrase, other_stops: str = "") -> NylError:
    """Build the error of a command that a freeze stops.

    `retry` is the command with every option that it lacks. If those also end a pause or drop a hotfix, `other_stops`
    describes them.
    """
    message = _describe(environment, freeze)
    urgent = "for an urgent change, run "
    if other_stops:
        message = f"{message}. {other_stops}"
        urgent = "to deploy an urgent change despite all of this, run "
    fix = Sentence(_wait_or_unfreeze(environment), "; ", urgent, retry)
    return NylError(Code.ENVIRONMENT_FROZEN, message, fix, environment=environment)


def frozen_again_error(environment: str, freeze: Freeze) -> NylError:
    """Build the error of a `nyl unfreeze` that would end a freeze which its user cannot have seen."""
    message = f"A new freeze began during this command, and stays. {_describe(environment, freeze)}"
    return NylError(Code.ENVIRONMENT_FROZEN, message, _wait_or_unfreeze(environment), environment=environment)


def _wait_or_unfreeze(environment: str) -> str:
    return Sentence("deploy after the freeze, or end it with ", command("unfreeze", environment))


def _describe(environment: str, freeze: Freeze) -> str:
    end = f" until {freeze.until.iso_seconds()}" if freeze.until else ""
    return f"{environment} is frozen{end}: {freeze.reason} (by {freeze.by})"
