"""`nyl freeze` and `nyl unfreeze`: store or remove the freeze in an environment's record.

Incidents often begin during a deployment, with another job waiting for the lease. If the lease is taken, `nyl freeze`
therefore writes without it. A run that has the lease adds the freeze to its own transition. Any other command decides
again, so a promotion that is not yet recorded stops.

`engine/rules/rollbacks/freezes.py` decides what a freeze stops.
"""

import re
from contextlib import suppress
from datetime import timedelta

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.structs import replace
from nyl.engine.commands.recovery.run_import import Imported, operate_after_import
from nyl.engine.model.results import Report
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import environment_named, state_of
from nyl.engine.rules.rollbacks.freezes import frozen_again_error, running_deployment_warning
from nyl.engine.rules.rollbacks.remaining_stops import stops_after_unfreeze
from nyl.engine.run.state_operations import (
    Actor,
    DraftTransition,
    StateChange,
    StateOperation,
    operate_without_lease,
    with_warning,
)
from nyl.state.model.commit_message import OPERATION, VERSION
from nyl.state.model.documents import Freeze
from nyl.state.model.former_names import environment_names
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage.errors import LeaseUnavailable
from nyl.state.storage.history import transitions

_FIRST_RELEASE_WITH_FREEZES = (0, 14)


def freeze(workspace: Workspace, operation: StateOperation, reason: str, until: Instant | timedelta | None) -> Report:
    """Freeze an environment, or replace the reason and the end of its freeze.

    Raises NYL-USAGE for a preview, an environment that was never deployed, or an end in the past, and the errors of
    `operate_after_import`.
    """
    name = operation.environment
    if environment_named(workspace, name).is_preview:
        raise _cannot_freeze(name, "it is a preview")

    def decide(snapshot: StateSnapshot, actor: Actor, _imported: Imported | None = None) -> StateChange:
        record = snapshot.environment_record
        if record is None:
            raise _cannot_freeze(name, "it has never been deployed")
        end = _end(name, until, actor.at)
        # A promotion that has passed the current freeze also passes its replacement.
        current = snapshot.freeze_at(actor.at)
        sequence = current.promotion_sequence if current else snapshot.promotion_sequence
        stored = Freeze(actor.identity.name, actor.at, reason, end, sequence)
        details = {"reason": reason, **({"until": end.iso_seconds()} if end else {})}
        return StateChange(
            DraftTransition(environment=replace(record, freeze=stored), summary=details),
            headline_note=f"frozen until {end.iso_seconds()}" if end else "frozen",
            details=details,
            diagnostics=_old_release_warnings(workspace, snapshot),
        )

    try:
        return operate_after_import(workspace, replace(operation, wait_lease=None), decide)
    except LeaseUnavailable as error:
        occupied = error
    holder = occupied.holder
    store = state_of(workspace, name)
    # A move would leave the freeze at the old location, and the first deployment has yet to write the record for it.
    if holder.operation == "state-move" or store.read(cached=True).environment_record is None:
        return operate_after_import(workspace, operation, decide)
    report = operate_without_lease(workspace, store, operation, decide)
    is_deploying = occupied.held and holder.operation == "reconcile"
    return with_warning(report, running_deployment_warning(name, holder)) if is_deploying else report


def unfreeze(workspace: Workspace, operation: StateOperation, reason: str) -> Report:
    """End an environment's freeze, if it has one.

    Raises NYL-ENVIRONMENT-FROZEN if a new freeze arrives meanwhile, and the errors of `operate_after_import`.
    """
    environment = environment_named(workspace, operation.environment)
    first_read: Freeze | None = None

    def decide(snapshot: StateSnapshot, actor: Actor, _imported: Imported) -> StateChange:
        nonlocal first_read
        record = snapshot.environment_record
        remaining = stops_after_unfreeze(environment, snapshot)
        current = snapshot.freeze_at(actor.at)
        if record is None or current is None:
            return StateChange(details={"outcome": "not frozen"}, diagnostics=remaining)
        # If another person freezes the environment during this command, `decide` is called again. Keep that freeze.
        first_read = first_read or current
        if current != first_read:
            raise frozen_again_error(environment.name, current)
        return StateChange(
            DraftTransition(environment=replace(record, freeze=None), summary={"reason": reason} if reason else {}),
            headline_note="unfrozen",
            details={"outcome": "unfrozen"},
            diagnostics=remaining,
        )

    return operate_after_import(workspace, operation, decide)


def _end(environment: str, until: Instant | timedelta | None, now: Instant) -> Instant | None:
    if until is None:
        return None
    end = now + until if isinstance(until, timedelta) else until
    if end <= now:
        message = f"The freeze would end at {end.iso_seconds()}, which is in the past."
        raise NylError(Code.USAGE, message, "pass a later time, or a duration such as 3d", environment=environment)
    return end


def _cannot_freeze(environment: str, cause: str) -> NylError:
    fix = Sentence("hold its units with ", command("hold", environment, unit="<unit>", reason=REASON))
    return NylError(Code.USAGE, f"Cannot freeze {environment}, because {cause}.", fix, environment=environment)


def _old_release_warnings(workspace: Workspace, snapshot: StateSnapshot) -> tuple[Diagnostic, ...]:
    """Warn if the last reconcile used a release that deploys during a freeze."""
    version = _version_of_last_reconcile(workspace, snapshot)
    if version is None or tuple(map(int, re.findall(r"\d+", version))) >= _FIRST_RELEASE_WITH_FREEZES:
        return ()
    message = f"The last reconcile of {snapshot.environment} used nyl {version}, which ignores a freeze and deploys."
    fix = "upgrade nyl on every runner and computer that deploys this environment"
    return (Diagnostic(Code.ENVIRONMENT_FROZEN, message, fix, Severity.WARNING, snapshot.environment),)


def _version_of_last_reconcile(workspace: Workspace, snapshot: StateSnapshot) -> str | None:
    access = state_of(workspace, snapshot.environment).access
    # A shallow clone may be unable to fetch the history, which must not prevent the freeze.
    with suppress(NylError):
        for entry in transitions(access, snapshot.desired_commit, environment_names(snapshot.record)):
            if entry.record.trailers.get(OPERATION) == "reconcile":
                return entry.record.trailers.get(VERSION)
    return None
