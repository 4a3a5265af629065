"""Report why a unit that `nyl discover` generates could fail, or behave differently from a manual run in a clone.

For example, a manual run loads a Git-ignored `terraform.tfvars`, which a unit's clean checkout lacks.
`review_ignored_files` yields an `AdoptionProblem` for that file, and the unit is generated as disabled.

`review_module` checks a module's syntax, backend and credentials. Its `RootModule` describes the module as the unit
would run it. At the end, `review_warnings` merges the problems of all modules into the warnings that the user sees.

`tree` has the repository's files without those that Git ignores. `worktree` is the user's clone, which has them all.
"""

import posixpath
from collections.abc import Iterable, Iterator
from pathlib import Path

from msgspec import Struct

from nyl.adoption.terraform.credentials import provisioners, unauthenticated_providers
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, Severity
from nyl.core.sentences import Sentence, command
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import SUFFIXES, Module, read_backend_files
from nyl.units.terraform.analysis.values import is_known
from nyl.units.terraform.discovery import SAMPLES
from nyl.units.terraform.plugin_cache import LOCK_FILE
from nyl.units.terraform.root_module import RootModule
from nyl.units.terraform.state_names import required_settings

_CONFIGURED_BY_VARIABLES = ("cloud", "remote", "http", "pg", "kubernetes", "consul")
"""Backends whose location can come from environment variables."""
_AUTOLOADED = (*SUFFIXES, "/terraform.tfvars", "/terraform.tfvars.json", ".auto.tfvars", ".auto.tfvars.json")
"""The path endings of the files that Terraform loads from a module's directory without any option."""
_MAX_LISTED = 5
REGENERATE = Sentence("delete the unit and run ", command("discover"), " again")


class AdoptionProblem(Struct, frozen=True):
    """A problem that the user should review before nyl takes over a module."""

    problem: str
    fix: str
    disables: bool = False
    """Whether the unit is generated as disabled, because a run could change the wrong resources."""
    location: Location | None = None
    hint: str = ""
    """General advice, which is printed only with the first warning that has it."""


def review_module(tree: SourceTree, root: RootModule) -> Iterator[AdoptionProblem]:
    """Yield the problems of one module, regardless of other units."""
    directory = root.module.directory
    yield from _review_files(tree, root)
    if SAMPLES.intersection(directory.split("/")):
        yield AdoptionProblem(
            "The module appears to be an example or a template.", "check that it should be deployed", disables=True
        )
    if not root.module.syntax_errors:
        yield from _review_backend(root)
    yield from review_requirements(root)


def _review_files(tree: SourceTree, root: RootModule) -> Iterator[AdoptionProblem]:
    """Report the files that cannot be parsed, and the symlinks that lead to no file."""
    fix = Sentence("correct the file, ", REGENERATE)
    invalid = [error for module in root.modules for error in module.syntax_errors]
    data_files = (*root.var_files, posixpath.join(root.module.directory, LOCK_FILE))
    module_files = [path for module in root.modules for path in module.files]
    for path in (*module_files, *data_files):
        exists = bool(tree.mode(path))  # also true for a broken symlink
        if exists and not tree.is_file(path):
            yield AdoptionProblem(f"The symlink {path} does not lead to a file in the repository.", fix, disables=True)
        elif path in data_files and tree.is_file(path) and read_backend_files(tree, [path]) is None:
            invalid.append(Location(path))  # the parser for backend files also reads variable and lock files
    yield from (
        AdoptionProblem(f"Cannot parse {location}.", fix, disables=True, location=location) for location in invalid
    )


def _review_backend(root: RootModule) -> Iterator[AdoptionProblem]:
    """Report a Terraform state that would be lost with the temporary checkout, or whose location is unknown."""
    if root.keeps_state_in_checkout and root.module.backend is None:
        fix = "if it is a root module, set spec.backendType and spec.backend to the location of its existing state"
        yield AdoptionProblem("The module has no backend block.", fix, disables=True)
    elif root.keeps_state_in_checkout:
        fix = "set spec.backend.path (workspace_dir for workspaces) to the absolute path of the existing state"
        yield AdoptionProblem("The local backend has a relative path, but units run in a temporary checkout.", fix)
    elif root.state is None:
        missing = [] if root.backend_type in _CONFIGURED_BY_VARIABLES else _missing_backend_settings(root)
        if missing:
            question = f"Which {' and '.join(missing)} do you pass to `init` for the {root.backend_type} backend?"
            fix = "add your -backend-config settings to spec.backend or spec.backendFiles"
            yield AdoptionProblem(question, fix, disables=True)
            return
        fix = "add your -backend-config settings to spec.backend, or the backend's variables to spec.env"
        yield AdoptionProblem("Cannot determine the state location from the backend block.", fix)


def _missing_backend_settings(root: RootModule) -> list[str]:
    """Return the settings that the backend type requires and that have no known value, such as `key` for `s3`."""
    return [
        name for name in required_settings(root.backend_type or "") if not is_known(root.backend_settings.get(name))
    ]


def review_requirements(root: RootModule) -> Iterator[AdoptionProblem]:
    """Yield what a module may lack when it runs, such as credentials."""
    for provider in unauthenticated_providers(root.modules):
        if provider == "github":
            fix = "if it needs one, add GITHUB_TOKEN to spec.env.secrets, or to spec.env.optional for the job's token"
            yield AdoptionProblem("GITHUB_TOKEN is not passed to the github provider automatically.", fix)
        else:
            fix = "list them in spec.env.optional or spec.env.secrets"
            yield AdoptionProblem(f"Does the {provider} provider read credentials from environment variables?", fix)
    if any(map(_runs_program, root.modules)):
        fix = "list the variables that the program reads in spec.env"
        yield AdoptionProblem("The module runs a local program, which receives only the variables in spec.env.", fix)
    if archive := next(root.unprepared_archives(), None):
        problem = "`archive_file` packs a directory from a clean checkout, without the files that your jobs build."
        fix = "if they build or install files there, add `prepare: cd DIR && BUILD_COMMAND` under spec"
        yield AdoptionProblem(problem, f"{fix}, and list the module and DIR in spec.files", location=archive)
    if root.may_run_remotely:
        problem = "A remote run uses the workspace's variables, and cannot save nyl's plan with a VCS connection."
        fix = "for remote runs, remove the workspace's VCS connection"
        if root.backend_type == "remote":
            fix += ", and replace the remote backend, which cannot save their plans, with a cloud block"
        yield AdoptionProblem(problem, f"{fix}; for local execution, set spec.variables or export TF_VAR_<name>")


def _runs_program(module: Module) -> bool:
    has_external = any(block.labels[:1] == ("external",) for block in module.of_type("data"))
    return has_external or "local-exec" in provisioners(module)


def review_ignored_files(
    tree: SourceTree, worktree: Path, directory: str, others: Iterable[str] = ()
) -> Iterator[AdoptionProblem]:
    """Report files that a manual run loads but that are missing from a unit's checkout.

    `others` are further paths that the unit reads, from the repository root.
    """
    autoloaded = [path.name for path in (worktree / directory).glob("[!.]*") if str(path).endswith(_AUTOLOADED)]
    # The path from the module, which the message shows -> the path from the repository root.
    paths = {name: posixpath.join(directory, name) for name in autoloaded}
    paths |= {posixpath.relpath(f"/{path}", f"/{directory}"): tree.resolve(path).path or "" for path in others}
    ignored = sorted(name for name, path in paths.items() if path and _is_untracked(tree, path))
    if ignored:
        fix = "commit the files, or move their values to spec.variables and spec.env.secrets"
        if not set(ignored).issubset(autoloaded):
            fix = f"build or download them with spec.prepare, and list its inputs in spec.files; otherwise {fix}"
        yield AdoptionProblem(f"The unit cannot read files that Git ignores: {', '.join(ignored)}.", fix, disables=True)
    lock = posixpath.join(directory, LOCK_FILE)
    if (worktree / lock).is_file() and lock not in tree.entries:
        yield AdoptionProblem(f"Git ignores {LOCK_FILE}, so the unit may use newer providers.", "commit the file")


def _is_untracked(tree: SourceTree, path: str) -> bool:
    """Return whether a path is neither in `tree` nor inside a submodule, whose files `tree` does not list."""
    return path not in tree.entries and not tree.submodules_above(path)


def review_warnings(reviews: Iterable[tuple[str, AdoptionProblem]]) -> tuple[Diagnostic, ...]:
    """Turn (directory, problem) pairs into one warning per problem, which hundreds of modules can share."""
    by_problem: dict[str, dict[str, AdoptionProblem]] = {}
    for directory, review in reviews:
        by_problem.setdefault(review.problem, {}).setdefault(directory or ".", review)
    warnings = []
    printed_hints = set[str]()
    for by_directory in by_problem.values():
        (directory, review), *others = by_directory.items()
        message = review.problem + (" The unit is disabled." if review.disables else "")
        if others:
            more = f" and {len(others) - _MAX_LISTED} more" if len(others) > _MAX_LISTED else ""
            message += f"\nAlso in {', '.join(path for path, _ in others[:_MAX_LISTED])}{more}."
        location = review.location or Location(directory)
        fix = review.fix
        if review.hint and review.hint not in printed_hints:
            fix = Sentence(fix, "; ", review.hint)
            printed_hints.add(review.hint)
        warnings.append(Diagnostic(Code.MODULE_REVIEW, message, fix, Severity.WARNING, location=location))
    return tuple(warnings)
