"""Find a newer `spec.source` than the checkout's."""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.workspace import Workspace
from nyl.git.merges import fetch_merge_base
from nyl.project.resources import EnvironmentSource


class CheckoutSource(Struct, frozen=True):
    """An environment's `spec.source` in the checkout. `promoted` maps each promotion path to its commit."""

    workspace: Workspace
    remote: SourceRemote
    environment: str
    declared: EnvironmentSource
    promoted: Mapping[str, str]

    def newer_on_branches(self, as_of: str | None) -> Iterator[tuple[str, str, str | None]]:
        """Yield `(ref, tip, pinned commit or None)` for each branch whose `spec.source` is newer than the checkout's.

        The default branch is searched first, and then the checkout's branch. The search ends at a tip that is checked
        out, because the checkout is then up to date.
        """
        head = self.workspace.head
        if head is None:
            return
        for ref in filter(None, (self.remote.default_pattern, self.remote.checkout_branch)):
            for tip in self.remote.current_tips(ref, as_of=as_of):
                if tip == head:
                    return
                newer = self._declared_at(tip)
                if newer is None or newer == self.declared:
                    continue
                # A checkout that edited the field itself differs from the branch on purpose, and is not outdated.
                base = fetch_merge_base(self.remote.refs, head, tip) or head
                if self._declared_at(base) == self.declared:
                    yield ref, tip, self._pinned_commit(newer)

    def is_pinned_upstream(self, commit: str) -> bool:
        """Return whether the default branch pins a commit, as far as that is known without a fetch."""
        for tip in self.remote.fetched_tips(["HEAD"]):
            if tip == self.workspace.head:
                continue
            source = self._declared_at(tip)
            if source is not None and self._pinned_commit(source) == commit:
                return True
        return False

    def _pinned_commit(self, source: EnvironmentSource) -> str | None:
        if source.promotion_path:
            return self.promoted.get(source.promotion_path)
        return source.commit

    def _declared_at(self, commit: str) -> EnvironmentSource | None:
        with suppress(NylError):
            for environment in self.workspace.environments_at(commit):
                if environment.name == self.environment:
                    return environment.source
        return None
