"""Run a *state operation*: a command that edits an environment's state without running a unit.

Suppose that `nyl attest` records a test result. It passes `operate` a function that returns a `StateChange` for the
current state. `operate` takes the lease, calls the function, commits the change and returns a report. If another writer
comes first, it calls the function again.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Any

from msgspec import Struct, field

import nyl
from nyl.core.clock import Instant
from nyl.core.diagnostics import Diagnostic
from nyl.core.ids import new_id
from nyl.core.sentences import CommandLine
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.repository.runners import runner_name
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.engine.rules.advice.repeat_commands import continuing_command, finish_rollback_command
from nyl.engine.rules.plans.approvers import Approver, approved_entry
from nyl.engine.run.commit_messages import format_headline
from nyl.engine.run.transaction import ATTEMPTS, Transaction, decide_and_write, moved_too_often
from nyl.git.config import Identity
from nyl.state.model import commit_message
from nyl.state.model.snapshot import Consumption, Landed, StateSnapshot, Transition
from nyl.state.storage.push import StateMoved
from nyl.state.store import StateStore
lazy from nyl.state.leasing.session import Session
lazy from nyl.state.leasing.signals import commit_without_lease


class StateOperation(Struct, frozen=True):
    """A request to change an environment's state. `name` appears in reports and commits."""

    name: str
    environment: str
    author: Identity | None = None
    wait_lease: timedelta | None = None
    reviewers: Approver | None = None
    """The people who approved the operation's CI job."""


class Actor(Struct, frozen=True):
    """The author, run id and time of a change."""

    identity: Identity
    run: str
    at: Instant


class DraftTransition(Transition, frozen=True):
    """A `Transition` with defaults for its headline and trailers, which `with_commit_message` adds later."""

    headline: str = ""
    summary: Mapping[str, object] = {}
    trailers: Mapping[str, str] = {}


class StateChange(Struct, frozen=True):
    """What an operation writes, and what it reports."""

    transition: Transition = field(default_factory=DraftTransition)
    headline_note: str = ""
    """The phrase in the parentheses of the commit's headline, such as `1 held`."""
    details: Mapping[str, Any] = {}
    """Report details in addition to the commits."""
    diagnostics: tuple[Diagnostic, ...] = ()
    continuation: CommandLine | None = None
    """The command to suggest next, if it is not a reconcile."""


Decide = Callable[[StateSnapshot, Actor], StateChange]
"""Returns the change for a snapshot, or raises NylError to write nothing."""


def operate(workspace: Workspace, operation: StateOperation, decide: Decide) -> Report:
    """Change the state of a declared environment.

    This needs three round trips to the remote: to take the lease, to confirm it and read the state, and to write.
    Raises NYL-COMMIT-IDENTITY-MISSING, lease errors and the errors of `decide`.
    """
    return operate_on(workspace, state_of(workspace, operation.environment), operation, decide)


def operate_on(workspace: Workspace, store: StateStore, operation: StateOperation, decide: Decide) -> Report:
    """Change a state as `operate` does, but in a `store` that the caller has opened."""
    identity = commit_identity(workspace, operation.author)
    transaction = Transaction(workspace, store, operation.name, identity, operation.wait_lease)
    with transaction.lease() as session:
        actor = Actor(identity, transaction.run, workspace.clock.now())

        def decide_change(snapshot: StateSnapshot) -> StateChange:
            transaction.check_cancelled()
            return _without_outdated_settled_mark(snapshot, decide(snapshot, actor))

        def write(change: StateChange) -> Report:
            transition = with_commit_message(workspace, operation, change, actor)
            # `decide` lists in `consumes` the refs of dead runs that its change makes obsolete. If the change is empty,
            # those refs are still needed, so clear the list.
            if transition.empty:
                transition = replace(transition, consumes=Consumption())
            landed = session.conclude(transition)  # One push writes, deletes those refs and releases the lease.
            return build_report(operation, session.snapshot, change, landed)

        return decide_and_write(session, decide_change, write)


def operate_without_lease(workspace: Workspace, store: StateStore, operation: StateOperation, decide: Decide) -> Report:
    """Change a state while another command has its lease. Raises the errors of `decide` and of reading and pushing.

    The change must consist of a commit message or a freeze. Any other change would end a run that has the lease.
    """
    actor = Actor(commit_identity(workspace, operation.author), new_id(), workspace.clock.now())
    for _ in range(ATTEMPTS):
        snapshot = store.read()
        store.check_project(snapshot)
        change = decide(snapshot, actor)
        if change.transition.empty:
            return build_report(operation, snapshot, change, Landed(desired=None, observed=None))
        transition = with_commit_message(workspace, operation, change, actor)
        with suppress(StateMoved):  # The lease's holder has written first, so decide on its result.
            landed = commit_without_lease(store.access, actor.identity, transition, snapshot)
            return build_report(operation, snapshot, change, landed)
    raise moved_too_often(operation.environment, ATTEMPTS)


def with_warning(report: Report, warning: Diagnostic) -> Report:
    """Add a warning to an operation's report."""
    (section,) = report.environments
    return replace(report, environments=(replace(section, diagnostics=(*section.diagnostics, warning)),))


def take_lease(workspace: Workspace, store: StateStore, operation: StateOperation, identity: Identity) -> Session:
    """Take the lease for an operation that does not use `operate`. The caller must end the session to release it."""
    return Transaction(workspace, store, operation.name, identity, operation.wait_lease).take()


def _without_outdated_settled_mark(snapshot: StateSnapshot, change: StateChange) -> StateChange:
    """If a change edits observed results, make it also remove an outdated `settled` mark from the environment's record.

    Suppose that dev was marked as settled, and then a unit failed. The mark stays in the record, but is ignored while
    the unit has a condition. If a command only cleared that condition, dev would count as settled without a reconcile.
    """
    transition = change.transition
    record = transition.environment or snapshot.environment_record
    if not transition.observed or record is None:
        return change
    has_mark = record.settled is not None
    was_settled_before_change = snapshot.settled is not None  # False if a condition outdates the mark.
    if was_settled_before_change or not has_mark:
        return change
    return replace(change, transition=replace(transition, environment=replace(record, settled=None)))


def build_report(operation: StateOperation, snapshot: StateSnapshot, change: StateChange, landed: Landed) -> Report:
    """Report the commits that were written and the change's details."""
    environment_report = replace(
        build_section(operation.environment, snapshot, landed),
        diagnostics=change.diagnostics,
        continuation=change.continuation or continuing_command(snapshot),
        started_rollback=finish_rollback_command(snapshot),
    )
    return Report(
        ReportKind.OPERATION,
        (environment_report,),
        operation=operation.name,
        details={**_written_commits(landed), **change.details},
    )


def build_section(environment: str, snapshot: StateSnapshot, landed: Landed) -> EnvironmentReport:
    """Return a report section that names the latest commits of the two state branches, `desired` and `observed`.

    `landed` has the commits that a transition has written. For an unchanged branch, the commit comes from `snapshot`.
    """
    return EnvironmentReport(
        environment,
        desired=landed.desired or snapshot.desired_commit,
        observed=landed.observed or snapshot.observed_commit,
        written=frozenset(_written_commits(landed)),
    )


def _written_commits(landed: Landed) -> dict[str, str]:
    commits = {"desired": landed.desired, "observed": landed.observed}
    return {name: commit for name, commit in commits.items() if commit is not None}


def with_commit_message(
    workspace: Workspace, operation: StateOperation, change: StateChange, actor: Actor
) -> Transition:
    """Return a change's transition with its headline, reviewers and trailers."""
    command_name = operation.name.replace("state-", "state ", 1)  # `state-move` is typed as `nyl state move`.
    subject = format_headline(command_name, operation.environment, change.headline_note)
    all_trailers = {**trailers_of(workspace, operation, actor), **change.transition.trailers}
    summary = {**change.transition.summary, **approved_entry(operation.reviewers)}
    return replace(change.transition, headline=subject, summary=summary, trailers=all_trailers)


def trailers_of(workspace: Workspace, operation: StateOperation, actor: Actor) -> dict[str, str]:
    """Return a state operation's commit trailers, in order. Unlike a run's, they have no source commit."""
    return {
        commit_message.OPERATION: operation.name,
        commit_message.RUN_ID: actor.run,
        commit_message.ENVIRONMENT: operation.environment,
        commit_message.RUNNER: runner_name(workspace.environ),
        commit_message.EVALUATED_AT: actor.at.iso_seconds(),
        commit_message.VERSION: nyl.__version__,
    }
