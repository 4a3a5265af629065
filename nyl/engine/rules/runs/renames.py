"""Find the units that were renamed, so that they keep their records and resources.

Suppose that the state has `db`, and the source commit has `store` with `movedFrom: db` instead. `find_renames` returns
`{"db": "store"}`. Without that match, `db` would be *leaving*: a run would tear it down, and then create `store`.

A run may also have renamed `db` and died before it recorded that. Its run ref then says `store`, while the unit's
*stored name* is still `db`. Both have the same `uid`, the ID that a unit gets when it first starts.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Set

from nyl.core.diagnostics import Problems
from nyl.core.sentences import Sentence, command
from nyl.engine.rules.recovery.dead_run_entries import inherited_entries
from nyl.engine.rules.removal.declarations import spared_since
from nyl.engine.rules.removal.lifecycle import abandon_command, is_requested_or_started
from nyl.project.templating.units import move_error
from nyl.project.units import RenderedUnit, moved_from
from nyl.state.model.documents import ConditionState, DesiredUnit, LifecycleState, ObservedUnit
from nyl.state.model.former_names import former_names as names_in_record
from nyl.state.model.snapshot import RunRef, StateSnapshot

NamesInHistory = Callable[[DesiredUnit], Set[str] | None]
"""Returns a recorded unit's names in the source history, or None if that is unavailable."""


def find_renames(
    units: Mapping[str, RenderedUnit],
    state: StateSnapshot,
    dead: Mapping[str, RunRef],
    history: NamesInHistory | None = None,
) -> dict[str, str]:
    """Map old to new names for the renames that are not recorded yet. Raises NYL-MOVE-INVALID.

    `units` is the ownership set. `dead` has the dead runs, with each unit translated to its stored name (`db`).
    """
    desired, observed = _documents_with_dead_runs(state, dead)
    leaving = {name: document for name, document in desired.items() if name not in units}
    if not leaving:
        return {}
    # A unit can be renamed to a name that has no record, or whose record has no result to lose.
    free_names = {name for name in units if name not in desired or is_replaceable(desired[name], observed.get(name))}

    # 1. Match by `movedFrom`.
    untranslated_runs = [state.runs[run] for run in dead]  # the same runs, but they still say `store`
    stored_name_of = _stored_names_of_dead_run_units(untranslated_runs, desired)
    moves = list[tuple[str, str]]()
    for name, unit in units.items():
        moves += [(old, name) for old in _declared_old_names(unit, leaving, stored_name_of.get(name))]

    # 2. Match the rest by their former names. If the rename to `store` is reverted, `db` has no `movedFrom`, but the
    # record of `store` shows that it was called `db`.
    unmatched_new = [units[name] for name in sorted(free_names - {new for _, new in moves})]
    unmatched_old = sorted(leaving.keys() - {old for old, _ in moves})
    previous_units = state.environment_record.ownership if state.environment_record else ()
    for old in unmatched_old:
        matches = _units_sharing_a_name(leaving[old], unmatched_new, previous_units, history)
        moves += [(old, unit.name) for unit in matches]

    # 3. Reject the matches that are ambiguous or cannot be applied.
    problems = Problems()
    for old, name in moves:
        problem = _ambiguity(old, name, moves, state.environment)
        if problem is None:
            problem = _obstacle(units[name], desired[old], occupied=name not in free_names)
        if problem is not None:
            problems.add(move_error(units[name], old, *problem).about(environment=state.environment))
    problems.raise_any()
    return dict(moves)


def is_replaceable(desired: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether a record has no result to lose: the unit never started, or has only failed."""
    if observed is None:
        return desired.unit.uid is None
    condition = observed.condition
    return observed.receipt is None and (condition is None or condition.state is ConditionState.FAILED)


def _documents_with_dead_runs(
    state: StateSnapshot, dead: Mapping[str, RunRef]
) -> tuple[dict[str, DesiredUnit], dict[str, ObservedUnit | None]]:
    """Return the state's desired and observed documents, with the dead runs' newest ones on top."""
    desired = dict(state.desired)
    observed = dict[str, ObservedUnit | None](state.observed)
    # `breaks` only explains how a run ended, which does not matter here.
    for name, entries_newest_first in inherited_entries(dead, breaks=()).items():
        newest = entries_newest_first[0]
        if newest.document is not None:
            desired[name] = newest.document
            observed[name] = newest.checkpoint.observed if newest.checkpoint else None
    return desired, observed


def _stored_names_of_dead_run_units(
    runs: Iterable[RunRef], desired: Mapping[str, DesiredUnit]
) -> dict[str, str | None]:
    """Map the names that dead runs used to the stored names: `{"store": "db"}` if such a run renamed `db`."""
    name_by_uid = {doc.unit.uid: name for name, doc in desired.items()}
    return {name: name_by_uid.get(doc.unit.uid) for run in runs for name, doc in run.desired.items()}


def _declared_old_names(unit: RenderedUnit, leaving: Mapping[str, DesiredUnit], stored_name: str | None) -> list[str]:
    """Return the leaving units that a unit's `movedFrom` lists, or else the unit that a dead run renamed to it."""
    names_in_moved_from = dict.fromkeys(unit.former_names)
    listed = [old for old in names_in_moved_from if old in leaving]
    if listed:
        # A unit that never started has no resources, so it must not make the rename ambiguous. If no listed unit has
        # started, any of them will do.
        started = [old for old in listed if leaving[old].unit.uid]
        return started or [listed[-1]]
    # A rename that a dead run started is completed even if `movedFrom` has been removed since.
    if stored_name is not None and stored_name in leaving:
        return [stored_name]
    return []


def _units_sharing_a_name(
    document: DesiredUnit, new: Iterable[RenderedUnit], previous_units: Collection[str], history: NamesInHistory | None
) -> list[RenderedUnit]:
    """Return the `new` units that have, or have had, one of the names of the leaving unit `document`.

    A new unit's former names are those in its `movedFrom`. The leaving unit's record lists its past renames and its
    last `movedFrom`. If none of those names matches, the source history is searched.
    """
    candidates = [unit for unit in new if _may_be_renamed_to(document, unit, previous_units)]
    if not candidates or document.unit.uid is None:
        return []

    def candidates_with(names: Iterable[str]) -> list[RenderedUnit]:
        return [unit for unit in candidates if {unit.name, *unit.former_names}.intersection(names)]

    if found := candidates_with(names_in_record(document)):
        return found
    # If the unit is a tombstone (RETAINED), a commit has usually removed it, so it was not renamed. The exception has
    # `spared_since`. It became a tombstone only because a deployed hotfix branched off before the unit was added.
    was_removed_by_commit = document.lifecycle is LifecycleState.RETAINED and spared_since(document) is None
    if history is None or was_removed_by_commit:
        return []
    # If the environment skipped the commit that had the `movedFrom`, only the source history reveals the rename.
    return candidates_with(history(document) or ())


def _may_be_renamed_to(document: DesiredUnit, unit: RenderedUnit, previous_units: Collection[str]) -> bool:
    """Return whether `unit` may be the leaving unit `document`. `previous_units` is the recorded ownership set."""
    if (unit.api_version, unit.kind) != (document.unit.api_version, document.unit.kind):
        return False
    if unit.name not in previous_units:
        return True
    # Suppose that `store` is leaving, and the environment already had `db`. They are separate units, unless a rename
    # may connect them: `db` has a `movedFrom`, or `store` has `movedFrom: db`.
    return bool(unit.former_names) or unit.name in moved_from(document.spec)


def _ambiguity(old: str, new: str, moves: Iterable[tuple[str, str]], environment: str) -> tuple[str, str] | None:
    """Return the problem and its fix if another of the `moves` has the same old or new name."""
    for other_old, other_new in moves:
        if other_old == old and other_new != new:
            return f"unit {other_new} also has one of its former names", f"add `movedFrom: {old}` to one of the two"
        if other_new == new and other_old != old:
            return (
                f"the state of {environment} also records {other_old}, which may be the same unit",
                Sentence(
                    "set `spec.movedFrom` to only one of them, run ",
                    command("reconcile", environment),
                    " without --allow-teardown, and drop the other with ",
                    command("state forget", environment, unit="<name>"),
                ),
            )
    return None


def _obstacle(unit: RenderedUnit, previous: DesiredUnit, *, occupied: bool) -> tuple[str, str] | None:
    """Return the problem that prevents a rename, and its fix. `occupied` is whether the new name has already run."""
    old = previous.unit
    forget = Sentence(
        "remove `spec.movedFrom`, run ",
        command("reconcile", old.environment),
        f" without --allow-teardown, and drop {old.name} with ",
        command("state forget", old.environment, unit=old.name),
        ", which keeps its resources",
    )
    if is_requested_or_started(previous):
        finish = command("teardown", old.environment, unit=old.name)
        return (
            f"the teardown of {old.name} has been requested or started",
            Sentence("to keep the unit, run ", abandon_command(old), "; or finish the teardown with ", finish),
        )
    if old.uid is not None and (old.api_version, old.kind) != (unit.api_version, unit.kind):
        return (
            f"{old.name} has kind {old.kind} ({old.api_version}), not {unit.kind} ({unit.api_version})",
            Sentence(f"keep kind {old.kind} for the rename; or ", forget),
        )
    if occupied:
        return f"the state of {old.environment} records both, and {unit.name} has already run", forget
    return None
