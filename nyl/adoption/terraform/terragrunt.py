"""Describe a Terragrunt unit as a root module for `nyl discover`.

For a directory such as `live/prod/app` with a `terragrunt.hcl`, `TerragruntRoot` finds the states that it reads, the
environment variables that it needs, and the problems that a person must review. Terragrunt itself does not run, so the
evaluated strings can contain two markers: `ANY` for unknown text, and `CLONE` for the repository's absolute path.

`self.config` has the evaluated Terragrunt files, and `self.module` is the Terraform module that they run.
`config.blocks(...)` returns a pair for each block: its location, and a function `get` that evaluates an attribute.
`config.reads.sought` has the paths in the repository that those files look up, whether or not they exist.

An `AdoptionProblem` with `disables` makes `nyl discover` generate the unit as disabled. The others only warn.
"""

import glob
import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from nyl.adoption.terraform.credentials import credential_variables
from nyl.adoption.terraform.review import AdoptionProblem, review_ignored_files, review_requirements
from nyl.adoption.terraform.variable_reviews import LIST_IN_SETTINGS
from nyl.core.diagnostics import Location
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.terragrunt.config import strings
from nyl.units.terraform.analysis.terragrunt.exclusions import find_exclusion
from nyl.units.terraform.analysis.terragrunt.state import ALWAYS_PASSED, SET_VALUE, unset_state_variables
from nyl.units.terraform.analysis.values import ANY, CLONE
from nyl.units.terraform.discovery import PROGRAMS, SAMPLES, detect_kind
from nyl.units.terraform.terragrunt import checks
from nyl.units.terraform.terragrunt.wrapped_module import WrappedModule

TERRAGRUNT_STATE = "Terragrunt unit "
"""The prefix of `TerragruntRoot.state`."""
_GET_ENV_HINT = (
    f"for GitHub's values, {LIST_IN_SETTINGS}, and run `nyl update github` if nyl's workflows exist; "
    "a rollback does not restore an exported value, so put a version or an image tag in spec.env.values"
)
_PROVIDER = re.compile(r'\b(?:provider|backend)\s+"([\w-]+)"')
_FUNCTION_SERVICES = {"get_aws_": "aws", "sops_": "sops"}
_SET_ON_RUNNER = re.compile(
    r"USER|LOGNAME|PWD|SHELL|TF_(DATA_DIR|IN_AUTOMATION|INPUT)|CI|(GITHUB|RUNNER)_(?!TOKEN$)\w+"
)
"""Variables that a shell, nyl or GitHub's runner sets."""


class TerragruntRoot(WrappedModule):
    """A Terragrunt unit with its local module.

    `directory` contains `terragrunt.hcl`, and `folder` contains nyl.toml.
    """

    def __init__(
        self, tree: SourceTree, directory: str, program: str, spec: Mapping[str, Any], folder: str = ""
    ) -> None:
        super().__init__(tree, directory, program, spec, folder)
        self.config.add_mentioned_files()
        self._program = program
        self._unset_state_variables = unset_state_variables(self.config, spec)
        """The environment variables that select the state, and that have no value in `spec.env.values`."""

    @property
    def remote_modules(self) -> list[tuple[Location, str]]:
        """The remote `source`, or the remote modules that the local one calls."""
        # `tfr:///acme/vpc/aws?version=1.0` is returned as `acme/vpc/aws`. A local or unknown source is skipped.
        sources = (source for source in self.config.sources if not source.startswith((CLONE, ANY)))
        own = [(Location(self.config.path), re.sub(r"^tfr:///?|\?.*", "", source)) for source in sources]
        return own + super().remote_modules

    @property
    def state(self) -> str:
        """A name for the state, such as `Terragrunt unit live/app`, because `dependency` blocks use the directory."""
        return _state_of(self.config.directory)

    def remote_states(self) -> Iterator[tuple[str, Location, str | None]]:
        """Yield the name and location of each block that reads a state, with that state, or None if it is unknown."""
        yield from super().remote_states()
        for each in self.config.enabled_dependencies:
            state = None if each.directory is None else _state_of(each.directory)
            yield f"dependency.{each.name}" if each.name else "dependencies.paths", each.location, state

    @property
    def variables(self) -> list[str]:
        """The entries of `env.optional` that the Terragrunt files need: credentials, and the variables they read."""
        config = self.config
        providers = self._providers_and_backends()
        read = config.variables | config.dependency_variables()
        # A variable that selects the state belongs in `env.values` instead; see `_state_problems`.
        wanted = read - ALWAYS_PASSED - set(self._unset_state_variables)
        valid_names = (name for name in wanted if name.isidentifier() and name.isascii())
        return credential_variables(providers) + sorted(valid_names)

    def _providers_and_backends(self) -> set[str]:
        """Return the names, such as `aws` or `s3`, that `remote_state`, `generate` blocks and function calls use."""
        config = self.config
        backend_type, _settings = config.backend
        names = {backend_type}
        for _, get in config.blocks("generate"):
            for text in strings(get("contents")):
                names.update(_PROVIDER.findall(text))
        for function in config.functions:
            names.update(name for part, name in _FUNCTION_SERVICES.items() if part in function)
        return names

    def ignored_files(self, worktree: Path) -> Iterator[AdoptionProblem]:
        """Report the files in the working tree that the unit or its module may read, but that Git ignores."""
        tree = self.config.reads.tree
        paths = [*self._looked_up_files(worktree), *self._looked_up_untracked_directories(worktree)]
        # The module's ignored paths count too. With a hook, a missing one is skipped, because the hook may create it.
        has_hooks = bool(self.config.blocks("terraform", "before_hook"))
        paths += [path for path in self.ignored_paths(worktree) if not has_hooks or (worktree / path).exists()]
        yield from review_ignored_files(tree, worktree, self.config.directory, paths)
        if self.module.directory != self.config.directory:
            # In the module's directory, report ignored files that disable the unit. This omits an ignored lock file.
            problems = review_ignored_files(tree, worktree, self.module.directory)
            yield from (problem for problem in problems if problem.disables)

    def _looked_up_files(self, worktree: Path) -> list[str]:
        """Return the working tree's files that match a path which the Terragrunt files look up."""
        # A file name that is entirely unknown would match every ignored file in its directory.
        with_known_name = (path for path in self.config.reads.sought if posixpath.basename(path).strip(ANY))
        patterns = (path.replace(ANY, "*") for path in with_known_name)
        search = partial(glob.iglob, root_dir=worktree, recursive=True)  # unlike Path.glob, it accepts any pattern
        found = (path for pattern in patterns for path in search(pattern))
        return [path for path in found if (worktree / path).is_file()]

    def _looked_up_untracked_directories(self, worktree: Path) -> Iterator[str]:
        """Yield the directories that the Terragrunt files look up, and that only the working tree has."""
        tree = self.config.reads.tree
        for path in self.config.reads.sought:
            # A directory such as `dist` is an input, unlike `.terraform` in a hook that deletes it.
            is_hidden = "/." in f"/{path}"
            if ANY in path or is_hidden or not (worktree / path).is_dir():
                continue
            resolved = tree.resolve(path).path or ""  # a path outside the repository counts as its root
            if not tree.is_directory(resolved):
                yield path

    def problems(self) -> Iterator[AdoptionProblem]:
        """Yield the problems that need a review."""
        config = self.config
        yield from self._reasons_not_to_deploy()
        for problem, fix in checks.config_problems(config, self._program):
            yield AdoptionProblem(f"The unit cannot run, because {problem}.", fix, disables=True)
        yield from self._input_problems()
        for location in sorted(config.unresolved_includes):
            problem = "Cannot find the file of an `include` block, so its backend and inputs are unknown."
            yield AdoptionProblem(problem, "correct the path, or commit the file", location=location)
        yield from self._state_problems()
        yield from review_requirements(self)

    def _reasons_not_to_deploy(self) -> Iterator[AdoptionProblem]:
        config = self.config
        if SAMPLES.intersection(config.directory.split("/")):
            problem = "The unit appears to be an example or a template."
            yield AdoptionProblem(problem, "check that it is deployed", disables=True)
        values_file = posixpath.join(config.directory, "terragrunt.values.hcl")
        if config.needs_values and not config.reads.tree.is_file(values_file):
            problem = "The unit needs `values` from a Terragrunt stack file."
            yield AdoptionProblem(problem, "keep it disabled", disables=True)
        if config.blocks("exclude") and find_exclusion(config):  # nyl obeys `exclude`, so the unit can stay enabled
            problem = "The unit does not run while the condition of its `exclude` block is true."
            yield AdoptionProblem(problem, "check that it should be deployed")
        if config.setting("skip"):
            problem = "`skip` may leave the unit out of `terragrunt run --all`."
            yield AdoptionProblem(problem, "check that it should be deployed", disables=True)

    def _input_problems(self) -> Iterator[AdoptionProblem]:
        config = self.config
        for location, get in config.blocks("terraform", "before_hook"):
            commands = set(strings(get("commands")))
            if checks.is_apply_only(commands) and any(".tfvars" in text for text in strings(get("execute"))):
                problem = f"The hook at {location} may write variables for `apply` that the plan lacks."
                yield AdoptionProblem(problem, "add `plan` to its `commands`", disables=True)
        if any(CLONE in text for _, get in config.blocks() for text in strings(get("inputs"))):
            problem = "nyl passes the absolute paths in `inputs` as relative ones, which may change resources once."
            yield AdoptionProblem(problem, "review the unit's first plan")

    def review_environment_variables(self, exported: Collection[str]) -> Iterator[AdoptionProblem]:
        """Report the variables for which `get_env` fails or uses a default. nyl's jobs set those in `exported`."""
        config = self.config
        env = self._spec.get("env", {})
        supplied = {*ALWAYS_PASSED, *exported, *env.get("values", ()), *env.get("secrets", ())}
        unsupplied = config.variables.difference(supplied, self._unset_state_variables)
        unset = {name for name in unsupplied if not _SET_ON_RUNNER.fullmatch(name)}
        fix = "pass them with spec.env.values or `github.secrets`"
        if names := ", ".join(sorted(unset & config.required_variables)):
            problem = f"`get_env` has no default for {names}, which nyl's jobs do not set."
            yield AdoptionProblem(problem, fix, hint=_GET_ENV_HINT)
        # With one problem per file, the variables of a file that many units include are printed once.
        for variables in config.variables_by_file.values():
            if names := ", ".join(sorted((unset & variables) - config.required_variables)):
                problem = f"`get_env` will use its default for {names}."
                yield AdoptionProblem(problem, f"if your jobs set any, {fix}", hint=_GET_ENV_HINT)

    def _state_problems(self) -> Iterator[AdoptionProblem]:
        # `get_env("STAGE")` and `get_env("STAGE", "dev")` need a value in the spec. `get_env("STAGE", "")` does not.
        needing_value = [name for name in self._unset_state_variables if name in self.config.nonempty_variables]
        if needing_value:
            subject = needing_value[0] if len(needing_value) == 1 else f"Each of {', '.join(needing_value)}"
            problem = f"{subject} selects the state, but nyl does not notice when it changes."
            values = ", ".join(f"{name}: VALUE" for name in needing_value)
            yield AdoptionProblem(problem, f"{SET_VALUE}: `values: {{{values}}}`", disables=True)
        for name in self._unset_state_variables:
            if name not in needing_value:
                # The generated `spec.env` omits the variable, so nyl stops the unit on a runner that has a value.
                problem = f"{name} selects the state, and the unit uses its empty default."
                yield AdoptionProblem(problem, f"if you use this variable, {SET_VALUE}")
        backend_type, settings = self.config.backend
        if backend_type == "local" and not str(settings.get("path")).startswith(("/", ANY)):
            fix = "use a remote backend or a path outside the repository in `remote_state`"
            problem = "The state is in the repository, but units run in a temporary checkout."
            yield AdoptionProblem(problem, fix, disables=True)


def terragrunt_kind(tree: SourceTree, directory: str, environ: Mapping[str, str]) -> str | None:
    """Return the unit kind, Terraform or OpenTofu, from `terraform_binary`, `TG_TF_PATH`, version or lock files."""
    # "tofu" is arbitrary: the Terragrunt files and the module's directory do not depend on the program.
    root = TerragruntRoot(tree, directory, "tofu", {})
    kind_by_program = {program: kind for kind, program in PROGRAMS.items()}
    _variable, program_in_environ = checks.program_in_variables(environ) or ("", "")
    program = checks.configured_program(root.config) or program_in_environ
    return kind_by_program.get(program) or detect_kind(tree, directory) or detect_kind(tree, root.module.directory)


def _state_of(directory: str) -> str:
    return TERRAGRUNT_STATE + directory
