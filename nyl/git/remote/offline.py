"""An offline view of a remote's branches and tags."""

import os
from collections.abc import Sequence

from nyl.git.ref_files import list_refs
from nyl.git.remote.embedded import EmbeddedRemote
from nyl.git.remote.remotes import FETCHED, Remote
from nyl.git.updates import matching

_BRANCHES = "refs/heads/"


class Offline(EmbeddedRemote):
    """Prefers local refs to previously fetched ones. A mirror's local refs serve other purposes and are ignored."""

    def __init__(self, original: Remote, *, is_mirror: bool) -> None:
        super().__init__(original.repository)
        self._original = original
        self._is_mirror = is_mirror

    @property
    def description(self) -> str:
        """The remote's URL, marked as an offline view."""
        return f"the offline copy of {self._original.description}"

    def list(self, *patterns: str) -> dict[str, str]:
        """Return the matching refs that are known locally."""
        own, tracked, fetched = self._known_refs(patterns)
        return fetched | tracked | own

    def tips(self, patterns: Sequence[str]) -> Sequence[str]:
        """Return every known commit of the matching refs, both local and fetched."""
        own, tracked, fetched = self._known_refs(patterns)
        return tuple(dict.fromkeys([*(fetched | tracked | own).values(), *tracked.values(), *fetched.values()]))

    def remote_default(self) -> str | None:
        """Return the full name of the remote's default branch, as recorded by `git clone`."""
        tracked = self._original.tracking_ref(f"{_BRANCHES}HEAD")
        if tracked is None:
            return None
        result = self.repository.git("symbolic-ref", "--quiet", tracked)
        branch = os.fsdecode(result.stdout).strip().removeprefix(tracked.removesuffix("HEAD"))
        return _BRANCHES + branch if result.code == 0 else None

    def _known_refs(self, patterns: Sequence[str]) -> tuple[dict[str, str], dict[str, str], dict[str, str]]:
        """Return the matching local, remote-tracking and fetched refs, by their names on the remote."""
        tracking = self._original.tracking_ref(_BRANCHES) or ""
        tracked, fetched = {}, {}
        for ref, commit in list_refs(self.repository, *filter(None, (f"{FETCHED}/", tracking))).items():
            if ref.startswith(FETCHED):
                name = ref.removeprefix(f"{FETCHED}/").partition("/")[2]
                if name not in fetched or ref == self._original.kept_ref(name):
                    fetched[name] = commit
            elif ref != f"{tracking}HEAD":
                tracked[_BRANCHES + ref.removeprefix(tracking)] = commit
        own = {} if self._is_mirror else super().list(*patterns)
        return own, matching(tracked, patterns), matching(fetched, patterns)
