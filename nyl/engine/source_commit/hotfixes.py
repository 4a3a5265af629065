"""Find the hotfixes that a run would remove.

Suppose that `db` last ran from the commit H, which a person deployed with --source, and that `main` now changes `db`
without containing H. `find_hotfixes` compares the two. If `main` misses an edit of H, the hotfix is *lost*.

The state's `override` shows that H is deployed, until a run without --source replaces that record. If such a run leaves
`db` at H, as with --unit or a hold, the record lists `db` in `hotfix_units` instead. An ordinary run finds neither.
"""

from collections.abc import Mapping, Set

from msgspec import Struct

from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.resources.attempts import has_attempt, may_exist
from nyl.engine.rules.rollbacks.hotfixes import LostHotfix, UnitOutcomes, lost_hotfixes
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.source_commit.positions import SourceAncestry
from nyl.state.model.documents import DesiredUnit, SourceOverride
from nyl.state.model.former_names import former_names
lazy from nyl.engine.source_commit.hotfix_comparison import HotfixComparison


class Hotfixes(Struct, frozen=True):
    """A run's effect on the deployed hotfixes."""

    lost: tuple[LostHotfix, ...] = ()
    protected: Mapping[str, str] = {}
    """Unit -> its hotfix's commit. A later run must check these units again, unless this one deploys them."""

    def remaining_units(self, recorded: Mapping[str, DesiredUnit]) -> tuple[str, ...]:
        """Return the units that still have their hotfix after the run, for `EnvironmentRecord.hotfix_units`."""
        commits = {name: document.source_commit for name, document in recorded.items()}
        return tuple(sorted(name for name, hotfix in self.protected.items() if commits.get(name) == hotfix))


def find_hotfixes(
    workspace: Workspace,
    prepared: PreparedEnvironment,
    ledger: Ledger,
    override: SourceOverride | None,
    *,
    work: Set[str],
    only: Set[str] | None,
) -> Hotfixes:
    """Compare the source with the hotfixes of the units that have `work`. `only` is None, or the units that may run."""
    record = ledger.snapshot.environment_record
    remembered = _current_names(ledger, record.hotfix_units if record else ())
    if (override is None and not remembered) or prepared.environment.allow_unprotected_source:
        return Hotfixes()
    started = {name: each for name, each in ledger.documents.items() if may_exist(each, ledger.observed_of(name))}
    commits = {name: document.source_commit for name, document in started.items()}
    if prepared.source.override is not None:  # A person has chosen this commit with --source.
        return Hotfixes(protected={name: commits[name] for name in remembered & commits.keys()})

    comparison = HotfixComparison(workspace, prepared, ledger.snapshot)
    ancestry = SourceAncestry(workspace, prepared.environment.source)
    unmerged = {}
    for name in sorted(work & commits.keys()):
        commit = commits[name]
        may_run_hotfix = name in remembered or _follows_ordinary_commit(commit, override, ancestry)
        if may_run_hotfix and not comparison.is_merged(commit):
            unmerged[name] = commit
    left_out = {name for name in work if ledger.is_held(name) or (only is not None and name not in only)}
    # Once a run has let a unit leave, its teardown has guards of its own.
    protected = {name: commit for name, commit in unmerged.items() if name in prepared.units or name in left_out}
    if _deploys_promoted_rollback(prepared, ledger, override):
        return Hotfixes(protected=protected)

    outcomes: dict[tuple[str, str], UnitOutcomes] = {}
    for name in unmerged.keys() - left_out:
        names = (name, *reversed(former_names(started[name])))
        outcomes[unmerged[name], name] = comparison.outcomes(names, unmerged[name])
    # The ownership set is that of the override's commit.
    new_units = (work & prepared.units.keys()) - left_out - _current_names(ledger, record.ownership if record else ())
    outcomes |= _outcomes_of_removals(comparison, override, new_units)
    unfinished = {name for name in unmerged if has_attempt(started[name], ledger.observed_of(name))}
    return Hotfixes(lost_hotfixes(outcomes, unfinished), protected)


def _outcomes_of_removals(
    comparison: HotfixComparison, override: SourceOverride | None, new_units: Set[str]
) -> dict[tuple[str, str], UnitOutcomes]:
    """Compare the units that the run would add, because the hotfix may have removed or disabled them."""
    if override is None or override.partial or not new_units:
        return {}
    hotfix = override.source_commit
    if comparison.is_merged(hotfix):
        return {}
    # Without the hotfix's commit, nothing suggests that it concerned a unit which it did not deploy.
    return {(hotfix, name): comparison.outcomes((name,), hotfix, is_removed=True) or {} for name in new_units}


def _current_names(ledger: Ledger, names: tuple[str, ...]) -> set[str]:
    return {ledger.renames.get(name, name) for name in names}


def _follows_ordinary_commit(commit: str, override: SourceOverride | None, ancestry: SourceAncestry) -> bool:
    """Return whether --source may have deployed a commit. A pinned source may go back from any other on purpose."""
    if override is None:
        return False
    ordinary = override.ordinary_commit
    return ordinary is None or not (commit == ordinary or ancestry.is_older(commit, ordinary))


def _deploys_promoted_rollback(prepared: PreparedEnvironment, ledger: Ledger, override: SourceOverride | None) -> bool:
    """Return whether the run starts or continues the rollback of a promotion, and no hotfix has followed that."""
    promotion = prepared.source.promotion
    if promotion is None or not promotion.rollback:
        return False
    record = ledger.snapshot.environment_record
    applied_sequence = record.applied_promotion_sequence if record else None
    return override is None or promotion.sequence > (applied_sequence or 0)
