"""Search an environment's past runs for the version that a rollback restores.

Suppose that prod has deployed v1, v2 and then an edit of the README. The edit changed no execution key, so it counts as
v2, and `previous_run` returns the run of v1. The search also skips the versions that were rolled back earlier.

`choice.py` then asks whether restoring that run could surprise the user: `was_reverted` and
`undoes_several_versions`. If so, the user must pass --revision.

An environment receives promotions along PromotionPaths. Each run has one `PromotionRecord` per path, and the records
are numbered by their `sequence`.

Only the last 500 commits of each state branch are searched. If a unit's inputs change with every commit, every merge
counts as a release. After deployments with --unit, a rollback leaves out the units whose changes were never selected.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from itertools import dropwhile, takewhile
from typing import Protocol

from nyl.core.clock import Instant
from nyl.engine.rules.promotions.versions import Version
from nyl.engine.rules.rollbacks.pauses import Ancestry, is_rolled_back
from nyl.engine.rules.rollbacks.rollbacks import RollbackTarget
from nyl.state.model.documents import Pause
from nyl.state.model.promotions import PromotionRecord


class PastRun(Protocol):
    """A recorded reconcile. Its methods read the state's history."""

    commit: str
    at: Instant
    pause: Pause | None
    """The environment's pause after the run, if a rollback with --source was in effect."""

    def execution_keys(self) -> Mapping[str, str]:
        """Return each unit's execution key after the run."""

    def promotions(self) -> Mapping[str, PromotionRecord]:
        """Return each PromotionPath's record at the time of the run."""

    def restored_units(self) -> Sequence[str]:
        """Return the units that were rolled back with --unit at the time of the run."""

    def resumed_units(self) -> Sequence[str]:
        """Return the units that are no longer held, and that the run's commit may return to a rolled-back version."""

    def executed_without_failure(self) -> bool:
        """Return whether the run executed units, and none failed."""

    def has_deployed(self, units: Set[str]) -> bool:
        """Return whether the run left these units deployed, and no failure."""

    def target(self) -> RollbackTarget:
        """Return the run's commit, units and promotions, from which the commands that restore it are built."""


class History(Protocol):
    """An environment's runs, which are read only as far back as a search needs."""

    def runs(self) -> Iterator[PastRun]:
        """Yield the runs, newest first. Each call yields the same objects."""

    def last_run_had_unchanged_inputs(self) -> bool:
        """Return whether the last units to run had unchanged inputs, as for a repair or a rotated secret."""


def previous_run(history: History, ancestry: Ancestry) -> PastRun | None:
    """Return the run that deployed the previous version, or None if no earlier run can be restored."""
    latest = next(history.runs(), None)
    return next(_restorable_runs(history, ancestry, latest), None)


def broken_unit(history: History, run: PastRun) -> str | None:
    """Return the only unit that has changed since `run`, or None if it is unclear which unit to roll back.

    If several have changed, one of the changes may be a fix. So is a revert, whose rollback would restore the bug.
    """
    latest = next(history.runs())
    before, after = run.execution_keys(), latest.execution_keys()
    changed = {unit for unit, _key in before.items() ^ after.items()}
    if len(changed) != 1:
        return None
    (unit,) = changed
    if unit in latest.restored_units() or unit not in before.keys() & after.keys():
        return None
    earlier_keys = (each.execution_keys().get(unit) for each in dropwhile(lambda each: each is not run, history.runs()))
    is_revert = next((key for key in earlier_keys if key != before[unit]), None) == after[unit]
    return None if is_revert else unit


def commit_before(history: History, ancestry: Ancestry, commit: str, run: PastRun | None) -> str | None:
    """Return the commit to which a further rollback could go from `commit`, whose execution keys are those of `run`."""
    candidates = (each.commit for each in _restorable_runs(history, ancestry, run))
    return next((candidate for candidate in candidates if ancestry.is_older(candidate, commit)), None)


def _restorable_runs(history: History, ancestry: Ancestry, replaced: PastRun | None) -> Iterator[PastRun]:
    """Yield the runs that deployed other execution keys than `replaced`, except those that were rolled back."""
    replaced_keys = replaced.execution_keys() if replaced else {}
    # The runs come newest first, so these collect the pauses and promotions of the rollbacks that may have undone each.
    pauses: dict[str, Pause] = {}
    rollbacks: dict[int, PromotionRecord] = {}
    later: PastRun | None = None
    for run in history.runs():
        # A rollback of some units is no release, so the run before it counts as the same version.
        if later is not None and later.execution_keys() == replaced_keys and _rolls_back_units(later, run):
            replaced_keys = run.execution_keys()
        later = run
        if run.pause is not None:
            pauses[run.pause.run] = run.pause
        rollbacks |= {record.sequence: record for record in rollback_promotions(run.promotions().values())}
        # After a resume without a fix, the units' rollback is still part of the deployed release.
        if replaced is not None and _rolls_back_units(run, replaced):
            continue
        if any(is_rolled_back(run.commit, pause, ancestry) for pause in pauses.values()):
            continue
        if any(_was_undone_by(run, record, ancestry) for record in rollbacks.values()):
            continue
        differing_keys = replaced_keys.items() ^ run.execution_keys().items()
        changed = {unit for unit, _key in differing_keys}
        # Check only the changed units. Otherwise, an unrelated unit that awaits approval would rule out good versions.
        if changed and run.has_deployed(changed):
            yield run


def _rolls_back_units(run: PastRun, previous: PastRun) -> bool:
    return bool(run.restored_units()) and _version_id(run) == _version_id(previous)


def _was_undone_by(run: PastRun, rollback: PromotionRecord, ancestry: Ancestry) -> bool:
    """Return whether a run deployed a promotion that the later promotion `rollback` undid."""
    record = run.promotions().get(rollback.path)
    if record is None:
        return False
    # If promotion 7 repeats promotion 4, its `restores` is 4, and it undoes 5 and 6. If it repeats none, it undoes the
    # promotions of newer commits.
    if rollback.restores is None:
        return ancestry.is_older(rollback.source_commit, record.source_commit)
    return rollback.restores < record.sequence < rollback.sequence


def was_reverted(history: History, run: PastRun) -> bool:
    """Return whether the last version reverted `run`: the versions were A, B, A, and `run` deployed B."""
    # If `run` was a rollback, A is the bad version, which was deployed again. That is not a revert.
    if run.pause is not None or rollback_promotions(run.promotions().values()):
        return False
    run_and_earlier = dropwhile(lambda each: each is not run, history.runs())
    earlier_keys = (each.execution_keys() for each in run_and_earlier)
    keys_before_run = next((keys for keys in earlier_keys if keys != run.execution_keys()), None)
    latest = next(history.runs())
    return keys_before_run == latest.execution_keys()


def undoes_several_versions(history: History, run: PastRun) -> bool:
    """Return whether restoring `run` undoes more than one successful version and one failed version."""
    later_runs = list(takewhile(lambda each: each is not run, history.runs()))
    successful_versions = {_version_id(each) for each in later_runs if each.executed_without_failure()}
    if len(successful_versions) > 1:
        return True
    # While one unit keeps failing, no run is successful, although each deploys the other units. So also compare the
    # execution keys after each version's last run. Two sets are allowed: the successful version's and the failed one's.
    final_keys = {_version_id(each): frozenset(each.execution_keys().items()) for each in reversed(later_runs)}
    return len(set(final_keys.values())) > 2


def _version_id(run: PastRun) -> tuple[str, frozenset[int]]:
    """Identify the version that a run deployed, by its commit and its promotions."""
    return run.commit, frozenset(record.sequence for record in run.promotions().values())


def rollback_promotions(records: Iterable[PromotionRecord]) -> list[PromotionRecord]:
    """Return the promotions that undo a deployed version, as by promoting v1 while v2 is deployed.

    `record.rollback` is not enough, because it is also true if v2 is promoted again only to cancel an undeployed v3.
    `record.undoes_deployment` excludes that case.
    """
    return [record for record in records if record.undoes_deployment]


def used_promotions(run: PastRun, records: Iterable[PromotionRecord]) -> bool:
    """Return whether a run had the same commit and values as each record, on that record's path."""
    used = {path: Version.of(record) for path, record in run.promotions().items()}
    return all(used.get(record.path) == Version.of(record) for record in records)
