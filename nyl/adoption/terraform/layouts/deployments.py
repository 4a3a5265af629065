"""The result of the inference, and the facts that it is based on."""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from nyl.adoption.terraform.review import AdoptionProblem


class RootDeployment(Struct, frozen=True):
    """One way in which a repository applies a root module. Paths are relative to the repository root."""

    directory: str
    environment: str | None = None
    inferred_from: str = ""
    """What the environment was inferred from, such as `file names`."""
    pattern: str = ""
    """Equal for the deployments that form one unit."""
    var_files: tuple[str, ...] = ()
    backend_files: tuple[str, ...] = ()
    settings: Mapping[str, Any] = {}
    """Other fields of the unit's spec."""
    kind: str | None = None
    problems: tuple[AdoptionProblem, ...] = ()
    project: AtlantisProject | None = None
    needs_workspace: bool = False
    """Nothing else would give each of the module's environments its own state."""
    production_directory: str | None = None
    """The directory that appears to be production, although no environment is inferred from its name."""


class AtlantisProject(Struct, frozen=True):
    """A project's identity and order in `atlantis.yaml`."""

    name: str
    depends_on: tuple[str, ...] = ()
    group: int = 0
    has_workflow: bool = False


class RootFacts(Struct, frozen=True):
    """What a root module declares, before any argument is passed."""

    directory: str
    variables: frozenset[str] = frozenset()
    required: frozenset[str] = frozenset()
    """The variables that have no default and no value in an automatically loaded file."""
    has_backend: bool = True
    is_backend_complete: bool = True
    has_computed_backend: bool = False
    """The backend block uses variables, which OpenTofu allows."""
    hints: tuple[str, ...] = ()
    """Settings that can contain the environment's name, such as the state's key."""
    is_terragrunt: bool = False
    """Terragrunt supplies all arguments."""


class ArgumentFile(Struct, frozen=True):
    """A file that could be passed with `-var-file` or `-backend-config`."""

    path: str
    names: frozenset[str]
    """The variables or backend arguments that it sets."""
    module: str | None = None
    """The nearest module directory that contains it."""
    is_usable: bool = True
    """False if it cannot be parsed, or if its path cannot be written in a unit."""
    scope: str = ""
    """The nearest directory above it that has root modules at any depth."""


def question(text: str, fix: str) -> AdoptionProblem:
    """Return a problem that disables the unit until the user has answered it."""
    return AdoptionProblem(text, fix, True)
