"""Find the Terraform and Terragrunt modules of a working tree, for `nyl discover`.

`nyl discover envs/dev` searches only that directory. `find_modules` still reads the root modules of the whole
repository, so that the inferred environments are the same for any searched directory.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path, PurePosixPath

from msgspec import Struct

from nyl.adoption.terraform.layouts.deployments import RootFacts
from nyl.adoption.terraform.layouts.reading import read_root
from nyl.adoption.terraform.review import AdoptionProblem
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.repository.worktree_sources import worktree_source_tree
from nyl.project.parsing.template_tags import has_template_tags
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.terragrunt.directories import stack_directories
from nyl.units.terraform.discovery import Role, classify_modules, source_files

_ROOT_ROLES = (Role.ROOT, Role.AMBIGUOUS, Role.TERRAGRUNT_UNIT)


class FoundModules(Struct, frozen=True):
    """The modules of the working tree, by directory."""

    tree: SourceTree
    roles: Mapping[str, Role]
    """How each module in the repository is used, such as a root or a child module."""
    roots: Sequence[RootFacts]
    searched: Sequence[str]
    """The modules in the searched directory."""
    terragrunt: Sequence[str]
    """The Terragrunt units in the searched directory."""
    stacks: Sequence[str]
    """The Terragrunt stacks in the searched directory."""
    failures: Mapping[str, AdoptionProblem]
    """The root modules that could not be read."""


def find_modules(workspace: Workspace, directory: Path) -> FoundModules:
    """Classify the working tree's modules, and read the root modules. `directory` is the one to search."""
    tree = worktree_source_tree(workspace)
    roles = classify_modules(tree)
    searched_directory = directory.relative_to(workspace.root.resolve())
    failures: dict[str, AdoptionProblem] = {}
    roots = []
    terragrunt = [path for path, role in roles.items() if role is Role.TERRAGRUNT_UNIT]
    for path, role in roles.items():
        if skip_reason(path, role, covered=()):
            continue
        with recording_failure(path, failures):
            roots.append(RootFacts(path, is_terragrunt=True) if path in terragrunt else read_root(tree, path))
    stacks = stack_directories(source_files(tree))

    def searched(paths: Iterable[str]) -> list[str]:
        return [path for path in paths if PurePosixPath(path).is_relative_to(searched_directory)]

    return FoundModules(tree, roles, roots, searched(roles), searched(terragrunt), searched(stacks), failures)


@contextmanager
def recording_failure(directory: str, failures: dict[str, AdoptionProblem]) -> Iterator[None]:
    """Record an unexpected error as the module's failure. A NylError concerns the whole command, so it is raised."""
    try:
        yield
    except NylError:
        raise
    except Exception as error:
        failures[directory] = generation_failure(f"The analysis failed with {type(error).__name__}: {error}.")


def generation_failure(reason: str) -> AdoptionProblem:
    """Return the warning for a module that is skipped because of an error."""
    return AdoptionProblem(f"Skipped, because nyl cannot generate a valid unit. {reason}", "declare the unit manually")


def skip_reason(directory: str, role: Role, covered: Collection[str]) -> str | None:
    """Return why a module gets no new unit, or None. `covered` has the directories that already have a unit."""
    if directory in covered:
        return "covered"
    if role not in _ROOT_ROLES:
        return role.value
    is_in_git_directory = ".git" in directory.casefold().split("/")
    if is_in_git_directory or has_template_tags(directory) or "\\" in directory or not directory.isprintable():
        return "unsupported-path"
    return None
