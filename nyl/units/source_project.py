"""Access to the project at a unit's source commit, for kinds that render its resources."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from nyl.core.cache import Cache
from nyl.core.clock import Clock, SystemClock
from nyl.project.files.trees import WholeTree
from nyl.project.loading.discovery import Project

if TYPE_CHECKING:  # most projects render no manifests
    from nyl.kubernetes.declared.session import RenderSession
    from nyl.kubernetes.model.index import Index, OwnerPlace
    from nyl.kubernetes.model.resources import DeploymentTarget, Publication
    from nyl.kubernetes.publication.branch import PublishedFolder
    from nyl.kubernetes.publication.branch_push import CommitAuthor


@dataclass(frozen=True)
class Incarnation:
    """The result of looking up a unit's incarnation in its environment's state."""

    exists: bool
    """Also true if the state cannot be read, because the unit may still exist."""
    unit: str | None = None
    obstacle: str | None = None
    """The error that prevented the lookup, if any."""
    fix: str = ""
    """The fix for `obstacle`."""
    environment: str | None = None
    """The unit's current environment, if known."""


@dataclass(frozen=True)
class SourceProject:
    """A lazily loaded project at one commit. Every accessor can raise NylError."""

    open_project: Callable[[], Project]
    """Returns the project, which is parsed only once."""

    open_session: Callable[[], RenderSession]
    """Returns the shared render session. The creator of the SourceProject closes it."""

    open_publication: Callable[[Publication], PublishedFolder]
    """Reads a target's published tree again on every call."""

    open_tree: Callable[[], WholeTree]

    cache: Cache

    own_url: str | None
    """The URL of the project's repository without credentials, if it has one."""

    committer: Callable[[], CommitAuthor]
    """Returns the commit identity and time. Raises NYL-COMMIT-IDENTITY-MISSING."""

    incarnation: Callable[[Index], Incarnation]
    """Looks up the unit that an index records as its owner."""

    state_of: Callable[[str], OwnerPlace | None] = lambda _: None
    """Returns an environment's state location, or None if it has no URL that is valid on every machine."""

    exclusively: Callable[[Publication], AbstractContextManager[object]] = nullcontext
    """Locks a target's branch against pushes by other units in this process."""

    check_project: Callable[[DeploymentTarget, PublishedFolder], None] = lambda _target, _published: None
    """Raises NYL-TREE-FOREIGN if another project published the tree."""
    clock: Clock = SystemClock()

    checked_out: Callable[[], SourceProject | None] = lambda: None
    """Returns the project at the working tree's commit, which can be newer than a promoted or recorded source."""

    peek_publication: Callable[[Publication], PublishedFolder | None] = lambda _: None
    """Returns a target's published tree as the command first read it, or None if it is not available quickly."""

    @cached_property
    def session(self) -> RenderSession:
        """The render session for the source commit."""
        return self.open_session()

    @cached_property
    def tree(self) -> WholeTree:
        """All files of the source commit."""
        return self.open_tree()

    @property
    def project(self) -> Project:
        """The project's declarations."""
        return self.open_project()
