"""Read the projects of `atlantis.yaml`, so that `nyl discover` can generate units that pass the same arguments.

    projects:
      - {dir: app, workspace: prod, workflow: custom}
    workflows:
      custom:
        plan:
          steps:
            - run: ./fetch-secrets.sh
            - init
            - plan: {extra_args: [-var-file=$WORKSPACE.tfvars]}

Here, a *project* is Atlantis's term: a module's directory, with the *workflow* that plans and applies it. For this one,
`read_projects` yields a `RootDeployment` (one way to apply a root module) with the workspace `prod` and the variable
file `app/prod.tfvars`. Steps are parsed and never run, so the effect of `./fetch-secrets.sh` is unknown. The deployment
therefore has a `question`: a problem that disables the generated unit until the user has reviewed it.
"""

import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

from nyl.project.parsing.envelopes import has_template_tags
from nyl.units.terraform.layouts.deployments import AtlantisProject, RootDeployment, question
from nyl.units.terraform.review import AdoptionProblem

FILE_NAMES = ("atlantis.yaml", "atlantis.yml")
_UNIT_KINDS = {"opentofu": "OpenTofu", "terraform": "Terraform"}
_EXACT_VERSION = re.compile(r"\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?")  # `1.9.0` or `1.9.0-rc1`, but not `~> 1.9`
_VALID_WORKSPACE = re.compile(r"(?!-|\.+$)[A-Za-z0-9._~&+=:@-]+")  # `prod-eu`, but not `-x`, `..` or `$ENV`
_SHELL_VARIABLE = re.compile(r"\$(?:\{(\w+)\}|(\w+))")  # `${NAME}` or `$NAME`
_ALLOWED_ENV_NAME = re.compile(r"(?!NYL_|TF_(?!VAR_))[A-Za-z_]\w*")  # no `NYL_*` or `TF_*`, except `TF_VAR_*`
_TERRAFORM_PROGRAM = re.compile(r"(terraform|tofu)[\d.]*")  # such as `terraform1.5.7`
_REPOSITORY_ROOT = "/\0"
"""Stands for the repository's unknown path on the Atlantis server, with which `$DIR` starts. No real path has a NUL."""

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


def read_projects(
    document: Any, directories: Sequence[str], files: Mapping[str, frozenset[str]]
) -> Iterator[RootDeployment]:
    """Yield a deployment for each project in one of the root module `directories`. Its environment is not yet set.

    `document` is the parsed `atlantis.yaml`. `files` has the repository's variable files and backend files, with the
    names that each sets: `{"app/prod.tfvars": {"region"}}`. Raises TypeError or ValueError for an unexpected structure.
    """
    workflows = _mapping(_mapping(document).get("workflows"))
    for project in map(_mapping, _list(_mapping(document).get("projects"))):
        pattern = posixpath.normpath(f"/{project.get('dir', '.')}").lstrip("/")  # `./app/` is `app`, and `.` is empty
        for directory in directories:
            # `fnmatchcase` lets `*` match a slash, so `envs/*` would otherwise match `envs/dev/app`.
            has_matching_depth = "**" in pattern or pattern.count("/") == directory.count("/")
            if directory == pattern or (has_matching_depth and fnmatchcase(directory, pattern)):
                yield _deployment(project, directory, workflows, files)


def lists_all_projects(document: Any) -> bool:
    """Return whether Atlantis ignores the modules that the file does not list."""
    mode = _mapping(_mapping(document).get("autodiscover")).get("mode")
    return bool(_mapping(document).get("projects")) and mode != "enabled"


def _deployment(
    project: Mapping[str, Any],
    directory: str,
    workflows: Mapping[str, Any],
    names_by_file: Mapping[str, frozenset[str]],
) -> RootDeployment:
    """Translate a project's fields, and the effects of its workflow's steps, into the fields of a unit."""
    name = str(project.get("name") or "")
    project_workspace = str(project.get("workspace") or "default")
    version = str(project.get("terraform_version") or "").removeprefix("v")
    # The variables that steps can refer to.
    shell_variables = {
        "WORKSPACE": project_workspace,
        "PROJECT_NAME": name,
        "DIR": posixpath.join(_REPOSITORY_ROOT, directory),
        "REPO_REL_DIR": directory or ".",
        "ATLANTIS_TERRAFORM_VERSION": version,
    }
    effects = _StepEffects(directory, names_by_file, shell_variables)
    workflow_name = project.get("workflow")
    workflow = _mapping(workflows.get(workflow_name or "default"))
    for stage, default_steps in (("plan", ["init", "plan"]), ("apply", [])):
        for step in _list(_mapping(workflow.get(stage)).get("steps")) or default_steps:
            effects.add_step(step)
    workspace = effects.selected_workspace or project_workspace
    spec = {
        "version": version if _EXACT_VERSION.fullmatch(version) else None,
        "workspace": workspace if _VALID_WORKSPACE.fullmatch(workspace) else None,
        "backend": effects.backend,
        "variables": effects.variables,
        "env": {"values": effects.env} if effects.env else None,
    }
    # The units' dependencies are later derived from these two fields.
    depends_on = tuple(map(str, _list(project.get("depends_on"))))
    order_group = int(project.get("execution_order_group") or 0)
    return RootDeployment(
        directory,
        var_files=tuple(effects.var_files),
        backend_files=tuple(effects.backend_files),
        settings={key: value for key, value in spec.items() if value},
        kind=_UNIT_KINDS.get(str(project.get("terraform_distribution"))),
        problems=tuple(_problems(project, workflows, effects, version)),
        project=AtlantisProject(name, depends_on, order_group, has_workflow=workflow_name in workflows),
    )


def _problems(
    project: Mapping[str, Any], workflows: Mapping[str, Any], effects: "_StepEffects", version: str
) -> Iterator[AdoptionProblem]:
    """Yield what the user should review. All problems except an inexact version disable the unit."""
    fix = "set the equivalent spec.varFiles, spec.variables, spec.backendFiles, spec.backend and spec.env"
    workflow = project.get("workflow")
    if workflow not in (None, "default", *workflows):
        yield question(f"Which arguments does the workflow {workflow} pass? It is defined on the Atlantis server.", fix)
    if effects.unknown:
        steps = "; ".join(dict.fromkeys(effects.unknown)).replace(_REPOSITORY_ROOT, "")
        yield question(f"What does the unit need in place of this part of the Atlantis workflow: {steps}?", fix)
    workspace = effects.selected_workspace or effects.shell_variables["WORKSPACE"]
    # With only `run: terraform plan`, nothing selects the project's workspace, so the state may be in `default`.
    is_never_selected = effects.selected_workspace is None and workspace != "default"
    if not _VALID_WORKSPACE.fullmatch(workspace) or is_never_selected:
        text = f"Is the state in the workspace {workspace}? The Atlantis workflow does not select it by that name."
        yield question(text, "set spec.workspace to the workspace that has the state")
    # `branch` is a regular expression, such as `/^release-/`. Both `/.*/` and `/.+/` match every branch.
    branch = project.get("branch")
    allows_main_branch = not branch or re.search(r"main|master|^/\.[*+]/$", str(branch))
    if not allows_main_branch:
        text = f"Which branch deploys the module? Atlantis applies it only for branches that match {branch}."
        yield question(text, "set spec.source.revision of the Environment to that branch")
    if version and not _EXACT_VERSION.fullmatch(version):
        yield AdoptionProblem(f"The terraform_version {version} is not an exact version.", "set spec.version")


@dataclass
class _StepEffects:
    """What a workflow's steps pass to Terraform. Call `add_step` for each step in order, and then read the fields."""

    directory: str
    names_by_file: Mapping[str, frozenset[str]]
    shell_variables: dict[str, str]
    """The values with which `$NAME` is expanded in commands."""
    selected_workspace: str | None = None
    var_files: list[str] = field(default_factory=list)
    backend_files: list[str] = field(default_factory=list)
    variables: dict[str, str] = field(default_factory=dict)
    backend: dict[str, str] = field(default_factory=dict)
    env: dict[str, str] = field(default_factory=dict)
    unknown: list[str] = field(default_factory=list)
    """The steps, commands and options whose effect could not be determined."""

    def add_step(self, step: Any) -> None:
        """Record a step, which is a name such as `init`, or a mapping such as `{run: ./fetch-secrets.sh}`."""
        body_by_name = {step: None} if isinstance(step, str) else _mapping(step)
        for name, body in body_by_name.items():
            if name in ("init", "plan"):
                # Atlantis joins the arguments and passes them to a shell.
                extra_args = " ".join(map(str, _list(_mapping(body).get("extra_args"))))
                self._add_script(f"terraform {name} {extra_args}")
                if name == "plan":
                    self._add_built_in_plan()
            elif name == "run":
                self._add_script(str(body.get("command") if isinstance(body, Mapping) else body))
            elif name == "env":
                self._add_env_step(_mapping(body))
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
        absolute_path = posixpath.normpath(posixpath.join(_REPOSITORY_ROOT, self.directory, argument))
        path = absolute_path.removeprefix(f"{_REPOSITORY_ROOT}/")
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
    needs_shell = re.search(r"[$`\0]", assignment)  # A NUL comes from `$DIR`; see `_REPOSITORY_ROOT`.
    if not has_value or needs_shell or has_template_tags(assignment):
        return False
    return not value.startswith(("[", "{"))


def _mapping(value: Any) -> Mapping[str, Any]:
    if not isinstance(value, Mapping | None):
        raise TypeError(f"expected a mapping, found {value!r}")
    return value or {}


def _list(value: Any) -> Sequence[Any]:
    if not isinstance(value, list | None):
        raise TypeError(f"expected a list, found {value!r}")
    return value or []
