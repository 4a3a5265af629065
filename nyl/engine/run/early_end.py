"""End a run without a transition commit, and tell the user where its results are.

Suppose that a run deploys `db` and is then cancelled. `end_early` releases the lease, and `EarlyEnd.diagnostics`
reports the cause with the next step:

| The result of `db` is | Next step |
| --- | --- |
| On the run ref | The next run imports it |
| Saved in a file or printed, because the push failed | `nyl recover` imports it |
| Not saved at all | The next run marks `db` as uncertain |
"""

import shlex
from collections.abc import Iterable, Set

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.sentences import CommandLine, Sentence, command
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.agenda import RunOutcome
from nyl.engine.model.results import Result
from nyl.state.leasing.saved_runs import SavedCopy
from nyl.state.leasing.session import Session

_SELF_EXPLANATORY = frozenset({Code.RUN_CANCELLED, Code.LEASE_LOST})
"""Errors whose messages already explain what happened to the results."""


def end_early(session: Session, environment: str, run_ref: str, outcome: RunOutcome) -> EarlyEnd:
    """Save the results on the run ref for the next run, and release the lease without a transition."""
    release_error: NylError | None = None
    try:
        session.cancel()
    except NylError as error:
        release_error = error
    return EarlyEnd(environment, run_ref, outcome, session.unrecorded, release_error, session.saved)


class EarlyEnd(Struct, frozen=True):
    """A run that stopped without a transition commit, and the diagnostics that explain it."""

    environment: str
    run_ref: str
    outcome: RunOutcome
    unrecorded: frozenset[str] = frozenset()
    """The units whose results could not be pushed."""
    release_error: NylError | None = None
    """The error from releasing the lease, if that failed too."""
    saved: SavedCopy | None = None
    """The local copy of a run that could not push. If it has no `files`, its `content` is printed instead."""
    continuation: CommandLine | None = None
    """The command that imports the results, if it is not a plain `nyl reconcile`."""

    @property
    def cause(self) -> NylError:
        """The error that stopped the run."""
        if self.outcome.interruption is not None:
            return self.outcome.interruption
        if not self.outcome.dispatched:
            return cancelled_before_start_error(self.environment)
        continuation = self.continuation or command("reconcile", self.environment)
        removed = {unit for unit, ended in self.outcome.ended.items() if ended.result is Result.REMOVED}
        return _cancelled_error(self.environment, _without_removed_units(continuation, removed))

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """The cause, the location of the results, and any results that could not be pushed."""
        causes = self.cause.diagnostics
        # Results that are not on the run ref get their own error and fix, in place of all the additions below.
        if self.unrecorded:
            return (*causes, *self._unrecorded_results_error.diagnostics)
        unit_results = self.outcome.ended
        if unit_results:
            causes = tuple(map(self._with_run_ref, causes))
        # All results were pushed, so a saved copy means that only the final push failed, which releases the lease.
        if self.saved is not None and self.saved.files:
            fix = Sentence("the lease may still be held; to release it, ", self._recover_advice)
            causes = tuple(replace(cause, fix=Sentence(cause.fix, "; ", fix)) for cause in causes)
        return (*causes, *self._release_problems(causes))

    def _release_problems(self, causes: Iterable[Diagnostic]) -> list[Diagnostic]:
        if self.release_error is None:
            return []
        # An outage that stopped the run also fails the release, and must not be reported twice.
        reported = {cause.code for cause in causes}
        return [problem for problem in self.release_error.diagnostics if problem.code not in reported]

    @property
    def _unrecorded_results_error(self) -> NylError:
        ran = ", ".join(f"{name} ({self.outcome.ended[name].result})" for name in sorted(self.unrecorded))
        message = f"These units of {self.environment} ran, but their results could not be recorded: {ran}."
        if self.saved is None:
            fix = Sentence(
                "save this output, because the next run will mark these units uncertain; use ",
                command("lease show", self.environment),
                " to check whether this run's lease must be broken",
            )
        elif self.saved.files:
            message += f" They are saved in {' and '.join(map(str, self.saved.files))}."
            fix = Sentence("fix the error above, then ", self._recover_advice)
        else:
            message += (
                f" They could not be saved in a file either, so here is its content:\n{self.saved.content.decode()}"
            )
            fix = Sentence("copy the JSON line to saved-run.json and fix the error above, then ", self._recover_advice)
        return NylError(Code.RESULTS_UNRECORDED, message, fix, environment=self.environment)

    @property
    def _recover_advice(self) -> str:
        assert self.saved is not None
        recover = command("recover", self.environment)
        file = "saved-run.json"
        if self.saved.files:
            # In GitHub Actions, the last file is normally the one that the job uploads.
            file = shlex.quote(str(self.saved.files[-1]))
        recover_from_file = recover.with_options(from_file=file)
        if self.saved.in_clone:
            return Sentence(
                "run ", recover, " in this clone, or copy the file and run ", recover_from_file, " in any other"
            )
        return Sentence("run ", recover_from_file)

    def _with_run_ref(self, diagnostic: Diagnostic) -> Diagnostic:
        if diagnostic.code in _SELF_EXPLANATORY:
            return diagnostic
        kept = f"The units' results are kept on {self.run_ref} for the next run to import."
        return replace(diagnostic, message=f"{diagnostic.message.rstrip()} {kept}")


def cancelled_before_start_error(environment: str) -> NylError:
    """Return NYL-RUN-CANCELLED for a run that started no unit."""
    return NylError(
        Code.RUN_CANCELLED,
        f"The run of {environment} was cancelled before it started a unit.",
        "run the command again",
        environment=environment,
    )


def state_edited_error(environment: str, continuation: CommandLine) -> NylError:
    """Return NYL-STATE-CONTENDED for a run whose transition would overwrite a person's edit of the state."""
    return NylError(
        Code.STATE_CONTENDED,
        f"Someone pushed to the state of {environment} during this run. To keep that edit, the run did not write to "
        "the state.",
        Sentence("run ", continuation, " to continue"),
        environment=environment,
    )


def _without_removed_units(continuation: CommandLine, removed: Set[str]) -> CommandLine:
    """Omit the finished units from `nyl teardown --unit`, which rejects a unit that is no longer in the state."""
    if continuation.name != "teardown" or not continuation.has("unit"):
        return continuation
    options = tuple((name, value) for name, value in continuation.options if name != "unit" or value not in removed)
    remaining = replace(continuation, options=options)
    return remaining if remaining.has("unit") else command("recover", continuation.environment)


def _cancelled_error(environment: str, continuation: CommandLine) -> NylError:
    """Return NYL-RUN-CANCELLED for a run that started units."""
    fix = Sentence("run ", continuation, " to import its results")
    if continuation.name == "teardown":  # It would also destroy the remaining units.
        recover = command("recover", environment)
        finish = Sentence("allow any retry that a warning requires, and run ", continuation)
        fix = Sentence("run ", recover, " to import its results; to continue the teardown, ", finish)
    message = f"The run of {environment} was cancelled; the results of finished units are kept on its run ref."
    return NylError(Code.RUN_CANCELLED, message, fix, environment=environment)
