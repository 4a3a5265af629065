"""Resolve the fields with which a resource refers to a Git repository.

`repositoryRef` names a `GitRepository` of the project, and `repository` has the URLs. `resolve_repository` turns either
into a `RepositoryLocation`.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.text import suggest
lazy from nyl.git.config import comparable_url
lazy from nyl.git.refs import check_url

_OWN_REPOSITORY = ""
"""Identifies the project's repository when it has no URL."""


class RepositoryLocation(Struct, frozen=True):
    """A repository's fetch URL and optional push URL."""

    url: str
    publish_url: str | None = None

    @property
    def pushed_to(self) -> str:
        """The effective push URL."""
        return self.publish_url or self.url


class GitRepository(Struct, frozen=True):
    """A named repository of the project."""

    name: str
    repository: RepositoryLocation
    location: Location


def resolve_repository(
    value: Mapping[str, Any], repositories: Mapping[str, GitRepository], location: Location | None = None
) -> RepositoryLocation | None:
    """Resolve a mapping's `repositoryRef` or `repository` field. Return None if it has neither.

    Raises NYL-REPOSITORY-UNKNOWN, NYL-URL-REFUSED, or NYL-RESOURCE-INVALID if it has both.
    """
    prefix = f"{location}: " if location else ""
    reference = value.get("repositoryRef")
    inline = value.get("repository")
    if reference is not None and inline is not None:
        message = f"{prefix}`repositoryRef` and `repository` are mutually exclusive."
        raise NylError(Code.RESOURCE_INVALID, message, "remove one of the two fields", location=location)
    if reference is not None:
        return named_repository(str(reference["name"]), repositories, location)
    if inline is not None:
        return repository_location(inline, location)
    return None


def named_repository(
    name: str, repositories: Mapping[str, GitRepository], location: Location | None
) -> RepositoryLocation:
    """Look up a GitRepository by name. Raises NYL-REPOSITORY-UNKNOWN."""
    if name not in repositories:
        prefix = f"{location}: " if location else ""
        message = f"{prefix}`repositoryRef` refers to GitRepository {name}, which is not declared."
        fix = suggest(name, repositories, "GitRepository")
        raise NylError(Code.REPOSITORY_UNKNOWN, message, fix, location=location)
    return repositories[name].repository


def repository_location(value: Mapping[str, Any], location: Location | None) -> RepositoryLocation:
    """Read and validate `repoURL` and `publishURL`. Raises NYL-URL-REFUSED."""
    publish = value.get("publishURL")
    _check_url(value["repoURL"], location)
    if publish is not None:
        _check_url(publish, location)
    return RepositoryLocation(value["repoURL"], publish)


def spellings(repository: RepositoryLocation | None, own_url: str | None) -> frozenset[str]:
    """Return a repository's normalized fetch and push URLs. Two locations with a URL in common are the same repository.

    If `repository` is None, it is the project's repository, whose URL is `own_url`.
    """
    if repository is None:
        return frozenset({comparable_url(own_url) if own_url else _OWN_REPOSITORY})
    return frozenset(comparable_url(url) for url in (repository.url, repository.pushed_to))


def _check_url(url: str, location: Location | None) -> None:
    try:
        check_url(url)
    except NylError as error:
        raise error.at(location) from None
