"""Claims: the native resources, such as a Terraform state, that only one unit may manage."""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from nyl.project.loading.discovery import Project
from nyl.units.driver import Driver

if TYPE_CHECKING:
    from nyl.units.source_tree import SourceTree

ABSENT = ""
"""The instance id of a resource that does not exist yet, or that has no id."""
_WITH_SERIAL = re.compile(r"(.+), serial (\d{1,20})")


def with_serial(instance: str, serial: int) -> str:
    """Add a counter that increases with each change, so that nyl stops a unit that finds an older copy."""
    return f"{instance}, serial {serial}"


def split_serial(instance: str | None) -> tuple[str | None, int | None]:
    """Return the instance id and the serial of a `with_serial` value. Other values have no serial."""
    match = _WITH_SERIAL.fullmatch(instance) if isinstance(instance, str) else None
    return (match[1], int(match[2])) if match else (instance, None)


@dataclass(frozen=True)
class ClaimSource:
    """The source from which a driver determines claims."""

    paths: Mapping[str, tuple[SourceTree, str]]
    """The tree and root-relative path of each source field, by pointer. Fields that need a fetch may be missing."""
    project: Callable[[], Project]
    project_directory: Callable[[], tuple[SourceTree, str]] | None = None
    """Returns the source commit's tree and the root-relative path of the project directory."""


class ClaimsResources(Driver, Protocol):
    """A driver whose units own native resources. It can refine its claims at run time with `context.claim`."""

    def claims(self, spec: Mapping[str, Any], source: ClaimSource) -> Sequence[str] | None:
        """Name the resources that a unit manages, or return None if they are only known at run time.

        `spec` may contain unresolved references. Names are stored and shown, so they must not contain credentials.
        A name that ends with `/` includes every name that starts with it.
        """
