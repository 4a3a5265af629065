"""Detection of rewritten state history.

Private refs under refs/nyl-seen/ record the last tips seen and keep their objects reachable. They are optional: a clone
without them trusts the tips it fetches.
"""

import hashlib
from collections.abc import Mapping

from nyl.git.ancestry import is_ancestor, is_reachable
from nyl.git.objects import ObjectReader
from nyl.git.ref_files import refs_below
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.updates import RefStore
from nyl.state.model.refs import StateRefs
from nyl.state.storage.errors import diverged

_SEEN = "refs/nyl-seen"


class SeenRefs:
    """Remembers the state refs of one environment at one remote."""

    def __init__(self, repository: Repository, remote: RefStore, objects: ObjectReader, refs: StateRefs) -> None:
        self._repository = repository
        self._remote = remote
        self._objects = objects
        self._refs = refs
        remote_id = hashlib.sha256(remote.description.encode()).hexdigest()[:12]
        self._names = {ref: f"{_SEEN}/{refs.environment}/{remote_id}/{_short_hash(ref)}" for ref in refs.state}
        self._known: dict[str, str | None] = {}

    def check(self, now: Mapping[str, str]) -> None:
        """Compare the state refs with the last tips seen, and record the new tips.

        Raises NYL-STATE-DIVERGED if a ref was deleted or lost commits.
        """
        moved = {}
        for ref in self._refs.state:
            seen, commit = self._seen(ref), now.get(ref)
            if seen is not None and seen != commit and not (commit and self.contains(commit, seen)):
                raise diverged(self._refs, self._remote, ref, seen, commit)
            if commit is not None and commit != seen:
                moved[ref] = commit
        self.remember(moved)

    def seen(self) -> dict[str, str]:
        """Return the last tips seen, omitting refs that this clone has never seen."""
        tips = {ref: self._seen(ref) for ref in self._refs.state}
        return {ref: commit for ref, commit in tips.items() if commit is not None}

    def unknown(self) -> tuple[str, ...]:
        """Return the state refs that have no local commit to compare a fetched tip with."""
        unseen = [ref for ref in self._refs.state if self._seen(ref) is None and self._objects.resolve(ref) is None]
        known = self.last() if unseen else {}
        return tuple(ref for ref in unseen if ref not in known)

    def last(self) -> dict[str, str]:
        """Return the newest tips known without contacting the remote.

        Considers the tips seen for every environment that shares the refs, and Git's remote-tracking refs.
        """
        tips = self.seen()
        for newer in (*self._seen_for_others(), self._tracked()):
            if newer != tips and self._descends_from(newer, tips):
                tips.update(newer)
        return tips

    def _descends_from(self, newer: Mapping[str, str], older: Mapping[str, str]) -> bool:
        return all(
            ref not in older or is_ancestor(self._repository, older[ref], [commit]) for ref, commit in newer.items()
        )

    def _seen_for_others(self) -> list[dict[str, str]]:
        refs = {name.rpartition("/")[2]: ref for ref, name in self._names.items()}
        tips: dict[str, dict[str, str]] = {}
        for name, commit in self.memories().items():
            environment, _, short = name.removeprefix(f"{_SEEN}/").split("/")
            if environment != self._refs.environment:
                tips.setdefault(environment, {})[refs[short]] = commit
        return list(tips.values())

    def _tracked(self) -> dict[str, str]:
        if not isinstance(self._remote, Remote):
            return {}
        names = {ref: self._remote.tracking_ref(ref) for ref in self._refs.state}
        tips = {ref: self._objects.resolve(name) for ref, name in names.items() if name}
        return {ref: commit for ref, commit in tips.items() if commit is not None}

    def memories(self) -> dict[str, str]:
        """Return the private refs that track these state refs, for every environment that shares them."""
        suffixes = {name.partition(f"{_SEEN}/{self._refs.environment}/")[2] for name in self._names.values()}
        known = refs_below(self._repository, _SEEN)
        return {f"{_SEEN}/{name}": commit for name, commit in known.items() if name.partition("/")[2] in suffixes}

    def remember(self, commits: Mapping[str, str]) -> None:
        """Record state tips that were fetched or pushed."""
        lines = [f"update {self._names[ref]} {commit}\n" for ref, commit in commits.items() if ref in self._names]
        if not lines:
            return
        # Ignore failures, so that read-only commands work in a read-only repository.
        self._repository.git("update-ref", "--stdin", stdin="".join(lines).encode())
        self._known.update(commits)

    def contains(self, commit: str, ancestor: str) -> bool:
        """Check whether `ancestor` is in the history of `commit`, deepening a shallow clone if needed."""
        if commit == ancestor:
            return True
        tips = dict.fromkeys(self._refs.state, commit)
        return bool(is_reachable(self._repository, self._remote, ancestor, self._refs.state, tips))

    def _seen(self, ref: str) -> str | None:
        if ref not in self._known:
            self._known[ref] = self._objects.resolve(self._names[ref])
        return self._known[ref]


def _short_hash(ref: str) -> str:
    return hashlib.sha256(ref.encode()).hexdigest()[:12]
