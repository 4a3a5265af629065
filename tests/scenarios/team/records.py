"""The facts that the oracle receives. They come from Git, OpenTofu's state and the text that GitHub displays."""

from collections.abc import Mapping
from dataclasses import dataclass, field

ENVIRONMENTS = ("dev", "prod")
DRIFTED = "manual"
"""The value of a resource that someone has changed outside nyl."""
PATCH = "patch"
"""The resource that a hotfix changes."""

Resources = Mapping[str, str]
"""The value of each resource, such as `{"app": "v1", "volume_a": "type0"}`."""
Changes = Mapping[str, str | None]
"""New values. A deleted resource has None."""


def difference(old: Resources, new: Resources) -> Changes:
    return {name: new.get(name) for name in sorted({*old, *new}) if old.get(name) != new.get(name)}


@dataclass(frozen=True)
class Commit:
    """A commit of `main`, whose history is linear, a hotfix, or a pull request's merge commit."""

    sha: str
    subject: str
    resources: Resources
    parent: Commit | None = None
    token: str = ""
    """The secret. It is not a resource, because a rollback must not restore it."""
    trees: str = ""
    """The IDs of the units' directories. An edit can run a unit without changing a resource."""
    is_hotfix: bool = False

    @property
    def base(self) -> Commit:
        """The commit of `main` that a hotfix branches from, or else this commit."""
        return self.parent.base if self.is_hotfix else self

    @property
    def changes(self) -> Changes:
        return difference(self.parent.resources if self.parent else {}, self.resources)

    @property
    def failing(self) -> list[str]:
        """The resources whose deployment fails."""
        return [name for name, value in self.resources.items() if value.endswith("-failing")]

    def is_after(self, other: Commit) -> bool:
        return self.parent is not None and (self.parent.sha == other.sha or self.parent.is_after(other))


@dataclass(frozen=True)
class Snapshot:
    """What exists in an environment."""

    resources: Resources
    volume_ids: Mapping[str, str]
    token: str = ""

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
    """Whether a person entered the commit in a form, or requested a rollback."""
    is_undo: bool = False
    """Whether nyl chose the commit for a rollback."""
    is_repair: bool = False
    """Whether a person only wants to correct drift, deploy a secret or run a unit again."""
    is_automatic: bool = False
    """Whether nobody started or reviewed the job."""
    report: str = ""
    promotion: str = ""
    """The summary of the promotion that the job deploys."""
    promotion_advice: str = ""
    """The report that made a person start that promotion."""
    review: str = ""
    """The plan that the required reviewer approved."""
    advice: str = ""
    """The report that made a person start the run for this environment."""
    approves: bool = False
    """Whether that person entered digests or allowed teardowns."""
    is_deliberate: bool = False
    """Whether that person wants `main` deployed in spite of any rollback."""
    planned: Resources = field(default_factory=dict)
    """The resources when the run started."""
