"""Choose the commit for a repair: correcting drift, deploying a rotated secret, or the operation `reapply`.

Suppose that v1 is promoted, and a person deploys a hotfix with `--source`. A plain reconcile would repair a drifted
database, but also return every other unit to v1. A repair therefore uses the hotfix, or after a rollback, its commit.
"""

from collections.abc import Mapping

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import Sentence
from nyl.core.structs import replace
from nyl.engine.rules.advice.run_options import RunOptions, with_run_options
from nyl.project.resources import Environment
from nyl.state.model.documents import DesiredUnit, SourceOverride
from nyl.state.model.snapshot import StateSnapshot


class KeptVersion(Struct, frozen=True):
    """A commit that a person has deployed instead of the environment's source."""

    commit: str
    is_paused: bool
    is_complete: bool
    """Whether it applies to every unit. Otherwise, a repair must select its unit."""
    is_frozen_release: bool = False
    """Whether it is an ordinary release, which stays deployed only because of a freeze."""


def kept_version(
    environment: Environment, override: SourceOverride | None, unit: DesiredUnit | None = None
) -> KeptVersion | None:
    """Return the version from which a repair runs, or None if it uses the environment's source."""
    if override is None:
        return None
    pause = override.pause
    if pause is not None:
        if pause.current_commit is not None:
            return KeptVersion(pause.current_commit, is_paused=True, is_complete=True)
        commit = unit.source_commit if unit else pause.restored_commit
        return KeptVersion(commit, is_paused=True, is_complete=False)
    # A pipeline may skip the run of a squashed hotfix, which has no changes. Its record can then outlast its commit.
    if not environment.source.promotion_path:
        return None
    # The units that --unit left out would get a version that was never promoted.
    if override.partial:
        return None
    # 0.7.0 did not record `partial`, so its commit is known to be deployed only for the units that ran from it.
    is_complete = override.partial is not None
    has_run = unit is not None and unit.source_commit == override.source_commit
    if is_complete or has_run:
        return KeptVersion(override.source_commit, is_paused=False, is_complete=is_complete)
    return None


def deployed_version(environment: Environment, override: SourceOverride) -> KeptVersion:
    """Return the version from which a repair runs, if the caller knows that the environment's source would undo it."""
    hotfix = KeptVersion(override.source_commit, is_paused=False, is_complete=override.partial is False)
    return kept_version(environment, override) or hotfix


def frozen_version(snapshot: StateSnapshot, source_commit: str) -> KeptVersion | None:
    """Return the release from which a repair runs during a freeze, or None if `source_commit` has no other changes."""
    settled = snapshot.settled
    if settled is None:  # Each unit runs from its own commit, as after an urgent change with --unit.
        return KeptVersion(source_commit, is_paused=False, is_complete=False, is_frozen_release=True)
    if settled.source_commit == source_commit:
        return None
    return KeptVersion(settled.source_commit, is_paused=False, is_complete=True, is_frozen_release=True)


def kept_hotfix(environment: Environment, override: SourceOverride | None) -> str | None:
    """Return the commit that repairs keep in an environment that is not paused."""
    kept = kept_version(environment, override)
    return None if kept is None or kept.is_paused else kept.commit


def keeping_version(
    repair: Diagnostic, environment: Environment, override: SourceOverride | None, recorded: Mapping[str, DesiredUnit]
) -> Diagnostic:
    """Make the commands in a fix use the kept version, if there is one."""
    kept = kept_version(environment, override, recorded.get(repair.unit or ""))
    return repair if kept is None else with_kept_version(repair, environment.name, kept)


def with_kept_version(repair: Diagnostic, environment: str, kept: KeptVersion) -> Diagnostic:
    """Make the commands in a fix use a kept version."""
    commit = kept.commit[:12]
    options = RunOptions(commit, has_units=not kept.is_complete, no_destroy=kept.is_paused)
    [changed] = with_run_options([repair], environment, options)
    # A pause and a freeze have their own alerts.
    if kept.is_paused or kept.is_frozen_release or changed.fix == repair.fix:
        return changed
    return replace(changed, fix=Sentence(changed.fix, f"; this keeps the hotfix {commit}"))


def keeping_step(environment: Environment) -> str:
    """Return how to add a hotfix to an environment's source."""
    if environment.source.promotion_path:
        return "merge and promote it"
    return "merge and pin it" if environment.source.commit else "merge it"
