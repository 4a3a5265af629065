"""Build the transition that stores a ledger, for a reconcile, a teardown or the import of a dead run."""

from collections.abc import Mapping, Sequence

from nyl.core.clock import Instant
from nyl.engine.execution.scheduling.records import RunFacts, new_artifacts
from nyl.engine.model.results import UnitReport
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.rules.runs.ledger_changes import consumed_refs, written_documents
from nyl.engine.run.commit_messages import RunDescription, headline, trailers
from nyl.state.model.commit_message import INTERRUPTED_AT
from nyl.state.model.lease import needs_import
from nyl.state.model.snapshot import Transition


def ledger_transition(
    ledger: Ledger,
    facts: RunFacts,
    units: Sequence[UnitReport],
    body: Mapping[str, object],
    runner: str,
    evaluated_at: Instant,
) -> Transition:
    """Return the transition that writes a ledger. The commit's headline counts `units`, and `body` is its summary."""
    desired, observed = written_documents(ledger)
    remaining_results = {name: result for name, result in ledger.results.items() if not result.removed}
    described = RunDescription(facts.operation, facts.environment, facts.run, facts.source_commit, runner, evaluated_at)
    all_trailers = trailers(described)
    dead_run_starts = [ref.record.started_at for ref in ledger.takeover.runs.values() if needs_import(ref)]
    if dead_run_starts:
        # The previous state ended when the first dead run started, and must not count as settled for any longer.
        all_trailers[INTERRUPTED_AT] = min(dead_run_starts).iso_seconds()
    return Transition(
        headline(facts.operation, facts.environment, units),
        body,
        all_trailers,
        desired=desired,
        observed=observed,
        artifacts=new_artifacts(remaining_results),
        attestations=ledger.attestations.changes(),
        # If a person has broken a dead run's lease, commit that fact even if no document changes.
        announces=bool(ledger.takeover.breaks),
        consumes=consumed_refs(ledger, facts.run),  # the dead runs' refs to delete, or to keep for a recovery
    )
