"""The facts that the oracle receives. They come from Git, OpenTofu's state and the text that GitHub displays."""

from collections.abc import Mapping
from dataclasses import dataclass, field

ENVIRONMENTS = ("dev", "prod")
DRIFTED = "manual"
"""The value of a resource that someone has changed outside nyl."""

Resources = Mapping[str, str]
"""The value of each resource, such as `{"app": "v1", "volume_a": "type0"}`."""
Changes = Mapping[str, str | None]
"""New values. A deleted resource has None."""


def difference(old: Resources, new: Resources) -> Changes:
    return {name: new.get(name) for name in sorted({*old, *new}) if old.get(name) != new.get(name)}


@dataclass(frozen=True)
class Commit:
    """A commit of `main`, whose history is linear, or a pull request's merge commit."""

    sha: str
    subject: str
    resources: Resources
    parent: "Commit | None" = None

    @property
    def changes(self) -> Changes:
        return difference(self.parent.resources if self.parent else {}, self.resources)

    @property
    def failing(self) -> list[str]:
        """The resources whose deployment fails."""
        return [name for name, value in self.resources.items() if value.endswith("-failing")]

    def is_after(self, other: "Commit") -> bool:
        return self.parent is not None and (self.parent.sha == other.sha or self.parent.is_after(other))


@dataclass(frozen=True)
class Snapshot:
    """What exists in an environment."""

    resources: Resources
    volume_ids: Mapping[str, str]

    @property
    def has_drift(self) -> bool:
        return DRIFTED in self.resources.values() or "role" not in self.resources


@dataclass(frozen=True)
class Deployment:
    """A job that was allowed to change an environment, or that changed it."""

    environment: str
    commit: Commit
    after: Snapshot
    is_chosen: bool = False
    """Whether a person entered the commit in a form."""
    report: str = ""
    review: str = ""
    """The plan that the required reviewer approved."""
    advice: str = ""
    """The report that made a person start the run for this environment."""
    approves: bool = False
    """Whether that person entered digests or allowed teardowns."""
    is_deliberate: bool = False
    """Whether that person wants `main` deployed in spite of any rollback."""
    overtaken: frozenset[str] = frozenset()
    """The environments that other runs have changed or rolled back since this run started."""
    planned: Resources = field(default_factory=dict)
    """The resources when the run started."""
