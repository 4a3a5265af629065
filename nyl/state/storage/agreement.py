"""Detect that an environment's desired or observed branch has lost commits, by comparing the two.

Suppose that runs 1 and 2 each wrote a transition commit to both branches, and someone then reset `observed`:

    desired     D1 -- D2    "ahead": a trailer of D2 says that run 2 read O1, and its message lists `db` as executed
    observed    O1          "behind": O2, with the new receipt of `db`, is lost

The commits have all the evidence, so this works in a clone that has never seen the state. Only local commits are read
unless the branches appear to disagree. `BranchComparison.disagreement` is the entry point.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from itertools import islice
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.git.history import is_ancestor
from nyl.git.repository import Repository
from nyl.git.shallow import boundary
from nyl.state.model.commit_message import (
    ENVIRONMENT,
    READ_DESIRED,
    READ_OBSERVED,
    RUN_ID,
    parse_transition,
    unit_results,
)
from nyl.state.model.paths import StatePaths
from nyl.state.model.refs import StateRefs
from nyl.state.storage.reader import DocumentReader, StateDocuments

RECENT_COMMITS = 200
"""The `limit` that callers normally pass to `BranchComparison.disagreement`."""

_REMOVALS = ("removed", "released", "forgotten")
_COMMIT_ID = re.compile(r"\b[0-9a-f]{7,64}\b")


class _Commit(Struct, frozen=True):
    oid: str
    parent: str | None
    """None if the commit has no parent, or a shallow clone lacks it."""
    message: str
    trailers: Mapping[str, str]

    @property
    def key(self) -> tuple[str | None, str]:
        """A value that is equal for a transition's two commits, even if a rewrite changed the IDs in a message."""
        return self.trailers.get(RUN_ID), _COMMIT_ID.sub("", self.message)


class _Branch(Struct, frozen=True):
    ref: str
    commits: tuple[str, ...]
    """The commits from the tip back to `last_transition`. Other environments may have written the newer ones."""
    last_transition: _Commit
    read_from_other: str | None
    """The tip of the other branch that `last_transition` read, according to its trailer."""

    @property
    def tip(self) -> str:
        return self.commits[0]


class Disagreement(Struct, frozen=True):
    """The branch `behind` lacks commits that the branch `ahead` refers to in a transition of `run`."""

    behind: str
    ahead: str
    run: str
    matching: str | None
    """The commit to which `ahead` can be reset so that the branches agree again, if it is known."""


class BranchComparison(Struct, frozen=True):
    """Compares one environment's desired and observed branches."""

    repository: Repository
    documents: DocumentReader
    refs: StateRefs
    paths: StatePaths

    def disagreement(
        self, desired: str, observed: str, fetch_history: Callable[[], bool], limit: int | None
    ) -> Disagreement | None:
        """Compare the branches at the given tips, and return None unless one of them has lost commits.

        Several environments can use the same branches, so this environment's last transition may not be at the tip.
        `limit` is the number of commits to search for it on each branch, or None for all.
        `fetch_history` completes a shallow clone's state history, and returns whether any of it was missing.
        """
        if desired == observed:
            return None
        found = self._compare(desired, observed, limit, fetch_history)
        # A shallow history can look like a loss. If the fetch adds commits, compare again.
        if found and fetch_history():
            found = self._compare(desired, observed, limit, fetch_history)
        if found is None:
            return None
        behind, ahead = found
        run = ahead.last_transition.trailers.get(RUN_ID, "")
        return Disagreement(behind.ref, ahead.ref, run, matching=self._matching_commit(behind, ahead))

    def _compare(
        self, desired_tip: str, observed_tip: str, limit: int | None, fetch_history: Callable[[], bool]
    ) -> tuple[_Branch, _Branch] | None:
        """Return the branch that is behind and the one that is ahead, or None if there is no evidence of a loss."""
        desired = self._branch(self.refs.desired, desired_tip, READ_OBSERVED, limit)
        observed = self._branch(self.refs.observed, observed_tip, READ_DESIRED, limit)
        if desired is None or observed is None:
            return None
        if desired.last_transition.key == observed.last_transition.key:
            return None
        # The last transitions differ, so try each branch in the role of `behind`. In the module's example, D2 read O1,
        # which is still the last transition of `observed`.
        for behind, ahead in ((observed, desired), (desired, observed)):
            has_no_transition_since_read = ahead.read_from_other in behind.commits
            if has_no_transition_since_read:
                # A transition may have nothing to write to the other branch, so only missing results prove a loss.
                return (behind, ahead) if self._lacks_results(desired, observed, ahead) else None
        # Look further back for the commits that were read. `is_ancestor` needs the whole history for that.
        if desired.read_from_other or observed.read_from_other:
            fetch_history()
        return self._compare_ancestry(desired, observed)

    def _compare_ancestry(self, desired: _Branch, observed: _Branch) -> tuple[_Branch, _Branch] | None:
        """Like `_compare`, but a branch is behind if its history lacks the commit that the other branch read."""
        losses = [
            (behind, ahead)
            for behind, ahead in ((observed, desired), (desired, observed))
            if ahead.read_from_other and not is_ancestor(self.repository, ahead.read_from_other, [behind.tip])
        ]
        # If neither branch has what the other read, both were rewritten together and their commit IDs changed.
        if len(losses) != 1:
            return None
        behind, ahead = losses[0]
        # A rewrite can also outdate the trailers of one branch only. The commit that seems lost then has a new ID.
        if self._has_outdated_ids(behind, ahead):
            return (behind, ahead) if self._lacks_results(desired, observed, ahead) else None
        return behind, ahead

    def _matching_commit(self, behind: _Branch, ahead: _Branch) -> str | None:
        """Return the commit of `ahead` that belongs to `behind`'s last transition, such as D1 for O1.

        If that transition wrote nothing to `ahead`, return the commit of `ahead` that the transition read.
        """
        for commit in self._walk(ahead.last_transition.oid):
            if commit.key == behind.last_transition.key:
                return commit.oid
        return behind.read_from_other

    def _has_outdated_ids(self, behind: _Branch, ahead: _Branch) -> bool:
        """Check whether the newest transition on both branches has different commit IDs in its two messages.

        `git filter-repo` rewrites one branch after the other, so the first one keeps the old IDs of the second.
        """
        messages = {commit.key: commit.message for commit in self._walk(behind.last_transition.oid)}
        for commit in self._walk(ahead.last_transition.oid):
            if commit.key in messages:
                return commit.message != messages[commit.key]
        return False

    def _branch(self, ref: str, tip: str, read_trailer: str, limit: int | None) -> _Branch | None:
        """Find the environment's last transition. Return None if it is out of reach or a manual commit follows it."""
        commits = []
        for commit in islice(self._walk(tip), limit):
            commits.append(commit.oid)
            if ENVIRONMENT not in commit.trailers:
                return None
            if commit.trailers[ENVIRONMENT] == self.refs.environment and self._may_change_state(commit):
                return _Branch(
                    ref, tuple(commits), last_transition=commit, read_from_other=commit.trailers.get(read_trailer)
                )
        return None

    def _may_change_state(self, commit: _Commit) -> bool:
        """Rule out an environment of the same name that another project stores in a different directory."""
        path = self.paths.path
        find = self.documents.object_id
        return not path or commit.parent is None or find(commit.oid, path) != find(commit.parent, path)

    def _walk(self, tip: str) -> Iterator[_Commit]:
        """Yield local first parents. Reading the objects directly needs no further Git process."""
        shallow = boundary(self.repository)
        oid: str | None = tip
        while oid is not None:
            header, _, message = self.documents.contents([oid])[oid].decode(errors="replace").partition("\n\n")
            parents = (line.removeprefix("parent ") for line in header.split("\n") if line.startswith("parent "))
            parent = None if oid in shallow else next(parents, None)
            yield _Commit(oid, parent, message, parse_transition(message, with_summary=False).trailers)
            oid = parent

    def _lacks_results(self, desired: _Branch, observed: _Branch, ahead: _Branch) -> bool:
        """Check whether the state is incomplete: a desired document, or a result that `ahead` lists, is missing."""
        try:
            state = self.documents.state(desired.tip, observed.tip)
        except NylError:
            return False  # the caller reports a corrupt document when it reads the state
        if state.record is None:
            return False
        is_lost = _is_lost_from_observed if ahead.ref == self.refs.desired else _is_lost_from_desired
        results = unit_results(ahead.last_transition.message)
        units_without_desired_document = state.observed.keys() - state.desired.keys()
        if units_without_desired_document:
            return True
        return any(is_lost(state, unit, entry) for unit, entry in results.items())


def _is_lost_from_observed(state: StateDocuments, unit: str, entry: Mapping[str, Any]) -> bool:
    """Check whether the observed branch lacks a unit's result. `entry` is from the desired branch's commit message."""
    desired = state.desired.get(unit)
    observed = state.observed.get(unit)
    match entry.get("result"):
        case "executed" | "recovered":
            # Both results come with a new receipt, so this transition must have written the observed branch too.
            return True
        case "imported":
            return observed is None or observed.receipt is None or observed.receipt.run != entry.get("run")
        case "failed" | "uncertain":
            # Expect a condition only of a unit that has a uid and is not being deleted. A teardown can fail before it
            # starts, which records no condition.
            needs_condition = desired is not None and desired.unit.uid is not None and desired.deletion is None
            return needs_condition and (observed is None or observed.condition is None)
    return False


def _is_lost_from_desired(state: StateDocuments, unit: str, entry: Mapping[str, Any]) -> bool:
    """Check whether the desired branch lacks a unit's change. `entry` is from the observed branch's commit message."""
    desired = state.desired.get(unit)
    if entry.get("result") in _REMOVALS:
        # The removal is lost if the unit still has an incarnation, which its uid identifies.
        return desired is not None and desired.unit.uid is not None
    return entry.get("result") == "executed" and (desired is None or desired.execution_key != entry.get("executionKey"))
