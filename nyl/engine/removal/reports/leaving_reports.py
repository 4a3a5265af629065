"""List the units that leave an environment, and warn about them.

Suppose that a commit deletes the declaration of `db`. The run *marks* `db`, by recording in its desired document that
it is being deleted, and may then tear it down. The report must still list `db`, which takes three steps:

1. `recorded_before` returns the desired documents from just before the mark.
2. `find_leaving` picks `db` from them.
3. `leaving_warning` reports "prod no longer includes 1 unit".

The *ledger* is the run's working copy of nyl's state. A *dead run* is an earlier one that was killed, and whose results
this run has recovered. A `Phrase` has one wording for JSON and another for people.
"""

from collections.abc import Callable, Mapping, Set

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Clauses, Phrase, Sentence, command
from nyl.core.text import counted
from nyl.engine.model.results import Leaving, LeavingEffect, LeavingReason
from nyl.engine.removal.teardowns.marking import Marks
from nyl.engine.rules.removal.lifecycle import LifecycleChange
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import DesiredUnit, LifecycleState


def recorded_before(ledger: Ledger, marks: Marks) -> Mapping[str, DesiredUnit]:
    """Return the desired documents with the results of dead runs, but without this run's `marks`."""
    documents = dict(ledger.snapshot.desired)
    changed_by_dead_runs = ledger.takeover.touched
    newly_leaving = marks.having(LifecycleChange.LEFT)
    for name in changed_by_dead_runs.union(newly_leaving):
        # If the run has marked the unit, use the copy from before the mark. Otherwise, use the imported document.
        before_marking = marks.before.get(name)
        document = before_marking or ledger.desired_of(name)
        if document is not None:
            documents[name] = document
    for name in ledger.torn_down_by_dead_runs:
        documents.pop(name, None)
    return documents


def find_leaving(
    desired: Mapping[str, DesiredUnit],
    declared: Set[str],
    why: Callable[[str], LeavingReason],
    effect: Callable[[DesiredUnit], LeavingEffect],
) -> tuple[Leaving, ...]:
    """Return the deployed units of `desired` that are not `declared`, except tombstones and held units.

    Each entry says `why` the unit leaves, such as being disabled, and its `effect`: a teardown, a tombstone or a
    release.
    """
    leaving = []
    for name, document in sorted(desired.items()):
        is_deployed = document.unit.uid is not None
        if name in declared or not is_deployed:
            continue
        if document.lifecycle in (LifecycleState.ACTIVE, LifecycleState.DELETING):
            leaving.append(Leaving(name, why(name), effect(document)))
    return tuple(leaving)


def leaving_warning(
    environment: str, leaving: tuple[Leaving, ...], recorded: Mapping[str, DesiredUnit] | None = None
) -> Diagnostic:
    """Build the NYL-PLAN-UNITS-LEAVING warning. The documents in `recorded` show which teardowns were requested."""
    names = ", ".join(f"{entry.unit} ({entry.why})" for entry in leaving)
    count = Phrase(
        f"{len(leaving)} unit(s) leave the ownership set of {environment}",
        for_people=f"{environment} no longer includes {counted(len(leaving), 'unit')}",
    )
    return Diagnostic(
        Code.PLAN_UNITS_LEAVING,
        Sentence(count, f": {names}"),
        _leaving_fix(environment, leaving, recorded or {}),
        Severity.WARNING,
        environment=environment,
    )


def _leaving_fix(environment: str, leaving: tuple[Leaving, ...], recorded: Mapping[str, DesiredUnit]) -> str:
    """Advise restoring the units, but finishing any requested teardown, because restoring would not cancel it."""
    requested = []  # the units for which a person has run `nyl teardown`
    for entry in leaving:
        document = recorded.get(entry.unit)
        if document is not None and document.deletion and document.deletion.requested:
            requested.append(document.unit.name)
    restore = _advice_to_restore("other units" if requested else "units")
    if not requested:
        return restore
    finish = Sentence(
        f"the teardown of {', '.join(requested)} was requested, so run ",
        command("reconcile", environment),
        " to finish it if it is still pending",
    )
    if len(requested) == len(leaving):
        return finish
    return Clauses(finish, restore)


def _advice_to_restore(units: str) -> Sentence:
    for_json = (
        f"restore the {units} in source or in the unitSelector's labels if they should stay; "
        "pass --fail-on-leaving to plan to make removals fail a pipeline"
    )
    # Terminals, logs and comments omit --fail-on-leaving, because their readers have usually passed that option.
    for_people = (
        f"if you meant to remove the {units}, no edit is needed; otherwise restore their declarations or labels"
    )
    return Sentence(Phrase(for_json, for_people=for_people))
