"""Detect a state branch that lost commits, by comparing it with the other branch.

Every transition records the tips that it read and the results that it wrote, so this works in a clone that has never
seen the state. Only local commits are read unless the branches appear to disagree.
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
from nyl.state.model.paths import StatePaths, StateRefs
from nyl.state.storage.reader import DocumentReader, StateDocuments

RECENT_COMMITS = 200
"""How far an ordinary read searches a shared branch for the environment's last transition."""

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
        """Identifies the transition on both branches, even after a rewrite has changed the commit IDs in messages."""
        return self.trailers.get(RUN_ID), _COMMIT_ID.sub("", self.message)


class _Branch(Struct, frozen=True):
    ref: str
    commits: tuple[str, ...]
    """The commits from the tip back to `last`."""
    last_transition: _Commit
    """The environment's last transition."""
    other_tip: str | None
    """The other branch's tip at the time of `last`."""

    @property
    def tip(self) -> str:
        return self.commits[0]


class Disagreement(Struct, frozen=True):
    """The branch `behind` lacks commits that the branch `ahead` refers to in a transition of `run`."""

    behind: str
    ahead: str
    run: str
    matching: str | None
    """The commit on `ahead` that belongs to the last transition on `behind`, if it is known."""


class BranchComparison(Struct, frozen=True):
    """Compares one environment's desired and observed branches."""

    repository: Repository
    documents: DocumentReader
    refs: StateRefs
    paths: StatePaths

    def disagreement(
        self, desired: str, observed: str, fetch_history: Callable[[], bool], limit: int | None
    ) -> Disagreement | None:
        """Return the evidence that one branch lost commits, if there is any.

        `fetch_history` completes a shallow clone's state history, and returns whether any of it was missing.
        """
        if desired == observed:
            return None
        found = self._compare(desired, observed, limit, fetch_history)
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
        """Return the branch that is behind and the one that is ahead."""
        desired = self._branch(self.refs.desired, desired_tip, READ_OBSERVED, limit)
        observed = self._branch(self.refs.observed, observed_tip, READ_DESIRED, limit)
        if desired is None or observed is None:
            return None
        if desired.last_transition.key == observed.last_transition.key:
            return None
        for behind, ahead in ((observed, desired), (desired, observed)):
            if ahead.other_tip in behind.commits:
                # The last transition is on one branch only. That is correct if it had nothing to write to the other.
                return (behind, ahead) if self._lacks_results(desired, observed, ahead) else None
        if desired.other_tip or observed.other_tip:
            fetch_history()
        return self._compare_ancestry(desired, observed)

    def _compare_ancestry(self, desired: _Branch, observed: _Branch) -> tuple[_Branch, _Branch] | None:
        losses = [
            (behind, ahead)
            for behind, ahead in ((observed, desired), (desired, observed))
            if ahead.other_tip and not is_ancestor(self.repository, ahead.other_tip, [behind.tip])
        ]
        # If neither branch has what the other read, both were rewritten together and their commit IDs changed.
        if len(losses) != 1:
            return None
        behind, ahead = losses[0]
        if self._has_outdated_ids(behind, ahead):
            return (behind, ahead) if self._lacks_results(desired, observed, ahead) else None
        return behind, ahead

    def _matching_commit(self, behind: _Branch, ahead: _Branch) -> str | None:
        for commit in self._walk(ahead.last_transition.oid):
            if commit.key == behind.last_transition.key:
                return commit.oid
        return behind.other_tip

    def _has_outdated_ids(self, behind: _Branch, ahead: _Branch) -> bool:
        """Check whether the last transition that both branches have names different commits on each.

        `git filter-repo` rewrites one branch after the other, so the first one keeps the old IDs of the second.
        """
        messages = {commit.key: commit.message for commit in self._walk(behind.last_transition.oid)}
        for commit in self._walk(ahead.last_transition.oid):
            if commit.key in messages:
                return commit.message != messages[commit.key]
        return False

    def _branch(self, ref: str, tip: str, read_trailer: str, limit: int | None) -> _Branch | None:
        """Find the environment's last transition. None if it is out of reach or the branch was edited since."""
        commits = []
        for commit in islice(self._walk(tip), limit):
            commits.append(commit.oid)
            if ENVIRONMENT not in commit.trailers:
                return None
            if commit.trailers[ENVIRONMENT] == self.refs.environment and self._may_change_state(commit):
                return _Branch(ref, tuple(commits), last_transition=commit, other_tip=commit.trailers.get(read_trailer))
        return None

    def _may_change_state(self, commit: _Commit) -> bool:
        """Rule out an environment of the same name that another project stores in a different directory."""
        path = self.paths.path
        find = self.documents.find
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
        """Check whether the other branch's documents contradict the last transition on `later`."""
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
    desired = state.desired.get(unit)
    observed = state.observed.get(unit)
    match entry.get("result"):
        case "executed" | "recovered":
            return True
        case "imported":
            return observed is None or observed.receipt is None or observed.receipt.run != entry.get("run")
        case "failed" | "uncertain":
            # A teardown can fail before it starts, which records no condition.
            is_active = desired is not None and desired.unit.uid is not None and desired.deletion is None
            return is_active and (observed is None or observed.condition is None)
    return False


def _is_lost_from_desired(state: StateDocuments, unit: str, entry: Mapping[str, Any]) -> bool:
    desired = state.desired.get(unit)
    if entry.get("result") in _REMOVALS:
        return desired is not None and desired.unit.uid is not None
    return entry.get("result") == "executed" and (desired is None or desired.execution_key != entry.get("executionKey"))
