"""Tell a person who has run `nyl resume` or `nyl unfreeze` what still stops an environment's deployments.

Each stop has its own command, and none ends another:

    a unit's hold        nyl resume --unit
    a freeze             nyl unfreeze
    a rollback's pause   nyl reconcile --end-rollback
"""

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, command
from nyl.engine.rules.executions.rollback_holds import rollback_hold, still_held_warning
from nyl.engine.rules.rollbacks.freezes import freeze_warning
from nyl.engine.rules.rollbacks.pause_messages import pause_warning, resume_step
from nyl.project.resources import Environment
from nyl.state.model.snapshot import StateSnapshot


def stops_after_resume(environment: Environment, snapshot: StateSnapshot, now: Instant) -> tuple[Diagnostic, ...]:
    """Warn about a freeze and a pause."""
    freeze = snapshot.freeze_at(now)
    frozen = (freeze_warning(environment.name, freeze),) if freeze else ()
    return (*frozen, *_pause_warnings(environment, snapshot))


def stops_after_unfreeze(environment: Environment, snapshot: StateSnapshot) -> tuple[Diagnostic, ...]:
    """Warn about a pause and each held unit."""
    held = sorted(unit for unit, document in snapshot.desired.items() if document.hold)
    return (*_pause_warnings(environment, snapshot), *(_hold_warning(snapshot, unit) for unit in held))


def _pause_warnings(environment: Environment, snapshot: StateSnapshot) -> tuple[Diagnostic, ...]:
    if snapshot.pause is None:
        return ()
    return (pause_warning(environment.name, snapshot.pause, resume_step(environment)),)


def _hold_warning(snapshot: StateSnapshot, unit: str) -> Diagnostic:
    environment = snapshot.environment
    if rollback := rollback_hold(snapshot, unit):  # Resuming before the fix would deploy the bug again.
        return still_held_warning(environment, unit, rollback)
    fix = Sentence("once it may change, lift the hold with ", command("resume", environment, unit=unit))
    return Diagnostic(Code.UNIT_HELD, f"{unit} is still held", fix, Severity.WARNING, environment, unit)
