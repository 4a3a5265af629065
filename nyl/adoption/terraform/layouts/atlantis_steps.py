"""Find what the steps of an Atlantis workflow pass to Terraform, without running them.

plan: {extra_args: [-var-file=prod.tfvars]}    adds the file to `StepEffects.var_files`
run: terraform workspace select prod           sets `selected_workspace`
run: ./fetch-secrets.sh                        is added to `unknown`, for the user to review
"""

import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from nyl.project.parsing.template_tags import has_template_tags

_SHELL_VARIABLE = re.compile(r"\$(?:\{(\w+)\}|(\w+))")  # `${NAME}` or `$NAME`
_ALLOWED_ENV_NAME = re.compile(r"(?!NYL_|TF_(?!VAR_))[A-Za-z_]\w*")  # no `NYL_*` or `TF_*`, except `TF_VAR_*`
_TERRAFORM_PROGRAM = re.compile(r"(terraform|tofu)[\d.]*")  # such as `terraform1.5.7`
REPOSITORY_ROOT = "/\0"
"""Stands for the repository's unknown path on the Atlantis server. No real path has a NUL."""

# A unit does not have to reproduce these programs, Terraform subcommands, and options of `init` and `plan`.
_READ_ONLY_PROGRAMS = {
    *("echo", "printf", "ls", "pwd", "cat", "grep"),
    *("tflint", "tfsec", "checkov", "trivy", "infracost", "conftest"),
}
_IGNORED_SUBCOMMANDS = {"fmt", "validate", "show", "version", "output", "get", "providers", "apply"}
"""Includes `apply`, because the unit applies its own plan."""
_IGNORED_OPTIONS = {
    *("input", "no-color", "upgrade", "reconfigure", "lock", "lock-timeout", "lockfile", "out", "parallelism"),
    *("refresh", "compact-warnings", "detailed-exitcode", "get"),
}

_OPTIONS_WITH_VALUE = ("var", "var-file", "backend-config", "out", "lock-timeout", "parallelism")
"""Their value can be the next argument, as in `-var-file prod.tfvars`."""


@dataclass
class StepEffects:
    """What a workflow's steps pass to Terraform. Call `add_step` for each step in order, and then read the fields."""

    directory: str
    names_by_file: Mapping[str, frozenset[str]]
    """The repository's variable and backend files, with the names that each sets: `{"app/a.tfvars": {"region"}}`."""
    shell_variables: dict[str, str]
    """The values of `$NAME` in commands. The caller supplies `WORKSPACE`, and `DIR`, a path under `REPOSITORY_ROOT`."""
    selected_workspace: str | None = None
    var_files: list[str] = field(default_factory=list)
    backend_files: list[str] = field(default_factory=list)
    variables: dict[str, str] = field(default_factory=dict)  # from `-var`
    backend: dict[str, str] = field(default_factory=dict)  # from `-backend-config`
    env: dict[str, str] = field(default_factory=dict)  # from `env` steps
    unknown: list[str] = field(default_factory=list)
    """The steps, commands and options whose effect could not be determined."""

    def add_step(self, step: Any) -> None:
        """Record a step, which is a name such as `init`, or a mapping such as `{run: ./fetch-secrets.sh}`."""
        body_by_name = {step: None} if isinstance(step, str) else checked_mapping(step)
        for name, body in body_by_name.items():
            if name in ("init", "plan"):
                # Atlantis joins the arguments and passes them to a shell.
                extra_args = " ".join(map(str, checked_list(checked_mapping(body).get("extra_args"))))
                self._add_script(f"terraform {name} {extra_args}")
                if name == "plan":
                    self._add_built_in_plan()
            elif name == "run":
                self._add_script(str(body.get("command") if isinstance(body, Mapping) else body))
            elif name == "env":
                self._add_env_step(checked_mapping(body))
            elif name not in ("apply", "show", "policy_check"):
                self.unknown.append(name)

    def _add_built_in_plan(self) -> None:
        """Do as Atlantis's own `plan` step does: select the workspace, and pass `env/WORKSPACE.tfvars` if it exists."""
        self.selected_workspace = self.shell_variables["WORKSPACE"]
        path = f"env/{self.selected_workspace}.tfvars"
        if posixpath.join(self.directory, path) in self.names_by_file:
            self._add_file(path, self.var_files, self.variables)

    def _add_env_step(self, step: Mapping[str, Any]) -> None:
        """Record `env: {name: AWS_REGION, value: eu-west-1}`, both for the unit and for later steps."""
        name = str(step.get("name"))
        value = step.get("value")  # None if a `command` computes the value
        if name in ("TF_IN_AUTOMATION", "TF_INPUT"):
            return  # nyl sets these itself.
        is_literal = isinstance(value, str) and not has_template_tags(value)  # a unit would evaluate template tags
        if is_literal and _ALLOWED_ENV_NAME.fullmatch(name):
            self.shell_variables[name] = self.env[name] = str(value)
        else:
            self.unknown.append(f"env {name}")

    def _add_script(self, script: str) -> None:
        """Expand the known shell variables, leave the others as they are, and record each command."""
        expanded = _SHELL_VARIABLE.sub(lambda match: self.shell_variables.get(match[1] or match[2], match[0]), script)
        for line in expanded.replace("\\\n", " ").splitlines():  # a trailing backslash continues a line
            try:
                commands = _split_commands(line)
            except ValueError:  # an unclosed quote
                self.unknown.append(line.strip())
                continue
            for command in commands:
                self._add_command(command)

    def _add_command(self, command: Sequence[str]) -> None:
        program, *arguments = command
        is_terraform = _TERRAFORM_PROGRAM.fullmatch(posixpath.basename(program))
        if not is_terraform:
            if not _is_harmless(program, arguments):
                self.unknown.append(" ".join(command))
            return
        subcommand = arguments[0] if arguments else None
        operands = _operands(arguments)
        selects_workspace = operands[:2] in (["workspace", "select"], ["workspace", "new"]) and len(operands) > 2
        passes_variables = any("-var" in word for word in arguments)  # as in `terraform apply -var-file=prod.tfvars`
        if subcommand in ("init", "plan"):
            self._add_options(iter(arguments[1:]))
        elif selects_workspace:
            self.selected_workspace = operands[2]
        elif passes_variables or subcommand not in _IGNORED_SUBCOMMANDS:
            self.unknown.append(" ".join(command))

    def _add_options(self, arguments: Iterator[str]) -> None:
        """Record the options of `init` or `plan`. `-backend-config` takes either a file or `NAME=VALUE`."""
        for argument in arguments:
            option, has_value, value = argument.lstrip("-").partition("=")
            if not has_value and option in _OPTIONS_WITH_VALUE:
                value = next(arguments, "")
            if option == "var-file":
                self._add_file(value, self.var_files, self.variables)
            elif option == "backend-config" and "=" not in value:
                self._add_file(value, self.backend_files, self.backend)
            elif option in ("var", "backend-config") and _is_literal_assignment(value):
                name, _, text = value.partition("=")
                assignments = self.variables if option == "var" else self.backend
                assignments[name] = text
            elif option not in _IGNORED_OPTIONS:
                self.unknown.append(f"-{option} {value}".strip())

    def _add_file(self, argument: str, passed_files: list[str], assignments: dict[str, str]) -> None:
        """Record a variable file or backend file. It overrides the earlier files and `NAME=VALUE` assignments."""
        # In `app`, both `prod.tfvars` and `$DIR/prod.tfvars` become `app/prod.tfvars`.
        absolute_path = posixpath.normpath(posixpath.join(REPOSITORY_ROOT, self.directory, argument))
        path = absolute_path.removeprefix(f"{REPOSITORY_ROOT}/")
        if path not in self.names_by_file:
            self.unknown.append(f"{argument}, which is not a readable file in the repository")
            return
        if path in passed_files:
            passed_files.remove(path)
        passed_files.append(path)
        # In `-var a=1 -var-file=f`, the file's `a` wins. In a unit, `variables` would win, so `a` must be dropped.
        for name in self.names_by_file[path]:
            assignments.pop(name, None)


def _split_commands(line: str) -> list[list[str]]:
    """Split `ls -l && pwd` into `[["ls", "-l"], ["pwd"]]`. Raises ValueError for an unclosed quote."""
    lexer = shlex.shlex(line, posix=True, punctuation_chars=";&|")
    lexer.whitespace_split = True
    commands: list[list[str]] = [[]]
    for word in lexer:
        is_separator = word and not word.strip(";&|")
        if is_separator:
            commands.append([])
        else:
            commands[-1].append(word)
    return [command for command in commands if command]


def _is_harmless(program: str, arguments: Sequence[str]) -> bool:
    """Return whether a command only reads files, or only deletes `.terraform`, which `init` creates again."""
    if program == "rm":
        return all(path.rstrip("/") in (".terraform", "./.terraform") for path in _operands(arguments))
    is_redirected = any(">" in word for word in arguments)
    return program in _READ_ONLY_PROGRAMS and not is_redirected


def _operands(arguments: Sequence[str]) -> list[str]:
    return [word for word in arguments if not word.startswith("-")]


def _is_literal_assignment(assignment: str) -> bool:
    """Return whether a unit can copy `NAME=VALUE` as a string: `region=eu`, but not `region=$REGION` or `ids=[1]`."""
    _, has_value, value = assignment.partition("=")
    needs_shell = re.search(r"[$`\0]", assignment)  # A NUL comes from `$DIR`; see `REPOSITORY_ROOT`.
    if not has_value or needs_shell or has_template_tags(assignment):
        return False
    return not value.startswith(("[", "{"))


def checked_mapping(value: Any) -> Mapping[str, Any]:
    """Return a YAML mapping, or {} for None. Raises TypeError for any other value."""
    if not isinstance(value, Mapping | None):
        raise TypeError(f"expected a mapping, found {value!r}")
    return value or {}


def checked_list(value: Any) -> Sequence[Any]:
    """Return a YAML list, or [] for None. Raises TypeError for any other value."""
    if not isinstance(value, list | None):
        raise TypeError(f"expected a list, found {value!r}")
    return value or []
