"""Recognize a past run whose commit has a version that `nyl rollback --unit` has undone.

Suppose that these runs succeeded, and that `mailer` was rolled back at v3 and resumed at v6:

    commit    mailer in the source    mailer deployed
    v1        good                    good
    v2        broken                  broken
    v3        broken                  broken, then good (held)
    v4        broken                  good (held)
    v5        fixed                   good (held)
    v6        fixed                   fixed

A rollback of the environment to v2, v3 or v4 would deploy the bug again. One to v1 or v5 would not.
"""

from collections.abc import Iterable, Set
from itertools import chain, pairwise

from nyl.engine.rules.executions.rollback_holds import is_rolled_back_unit, restored_commit
from nyl.state.model.documents import DesiredUnit

_Documents = Iterable[DesiredUnit | None]


def may_have_undone_version(
    past: DesiredUnit,
    present_key: str | None,
    *,
    was_waiting: bool,
    earlier: _Documents,
    later: _Documents,
    recent_commits: Set[str],
) -> bool:
    """Return whether a run's commit may have a version of a unit that was rolled back.

    * `past` is the unit's document after that run, and `present_key` is None if the unit has since been removed.
    * `was_waiting` means that the run did not deploy the unit's change, for example because of --unit.
    * `earlier` and `later` have the documents of the other runs, newest first, and are read only if necessary.
    * `recent_commits` are the commits of nyl's state from that run on.
    """
    if past.hold is None and was_waiting:  # Only a hold records the key of a change that waits.
        return any(map(is_rolled_back_unit, later))
    pending = past.hold.pending if past.hold else None
    if pending is None and past.execution_key == present_key:
        return False
    since = [*later, past]
    if pending is None:
        return _was_undone(past.execution_key, since) or any(_undoes(each, past, recent_commits) for each in since)
    # A new key proves no fix, because an output that the unit reads changes it too. Deploying that key does.
    deployed_keys = {present_key, *(each.execution_key for each in since if each)}
    may_lack_fix = is_rolled_back_unit(past) and pending.execution_key not in deployed_keys
    return may_lack_fix or _was_undone(pending.execution_key, chain(since, earlier))


def _undoes(later: DesiredUnit | None, past: DesiredUnit, recent_commits: Set[str]) -> bool:
    """Return whether `later` was rolled back to a version from before `past`."""
    if later is None or not is_rolled_back_unit(later):
        return False
    return restored_commit(later) not in recent_commits and later.execution_key != past.execution_key


def _was_undone(key: str | None, documents: _Documents) -> bool:
    """Return whether a unit had this execution key just before one of its rollbacks."""
    replaced = (older for newer, older in pairwise(documents) if is_rolled_back_unit(newer))
    return any(each.execution_key == key for each in replaced if each and not is_rolled_back_unit(each))
