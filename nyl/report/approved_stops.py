"""Name a pause or a hotfix in the Action's input `approve`, which `nyl-approve` fills from its input `digests`.

Suppose that a job stops at a rollback's pause, and prints `digests: pause:01a2e61d-... db=sha256:...`. If someone
deploys a hotfix before a person submits that value, the approval does not cover the hotfix, and its job stops too.
"""

from collections.abc import Sequence

from msgspec import Struct

_PAUSE = "pause:"
_HOTFIX = "hotfix:"


class ApprovedStops(Struct, frozen=True):
    """The pauses that a person has agreed to end, and the hotfixes that they have agreed to remove."""

    pauses: tuple[str, ...] = ()
    """The IDs of the rollbacks' runs."""
    hotfixes: tuple[str, ...] = ()
    """Commit IDs, which may be abbreviated."""

    @classmethod
    def parse(cls, entries: Sequence[str]) -> ApprovedStops:
        """Read the entries of `approve`, and skip those that approve units."""
        pauses = (entry.removeprefix(_PAUSE) for entry in entries if entry.startswith(_PAUSE))
        hotfixes = (entry.removeprefix(_HOTFIX) for entry in entries if entry.startswith(_HOTFIX))
        return cls(tuple(pauses), tuple(hotfixes))

    def __or__(self, other: ApprovedStops) -> ApprovedStops:
        return ApprovedStops.parse(tuple(dict.fromkeys((*self.entries, *other.entries))))

    @property
    def entries(self) -> tuple[str, ...]:
        """The entries for `approve`."""
        return (*(f"{_PAUSE}{run}" for run in self.pauses), *(f"{_HOTFIX}{commit}" for commit in self.hotfixes))


def unit_approvals(entries: Sequence[str]) -> tuple[str, ...]:
    """Return the entries of `approve` that approve units."""
    return tuple(entry for entry in entries if not entry.startswith((_PAUSE, _HOTFIX)))
