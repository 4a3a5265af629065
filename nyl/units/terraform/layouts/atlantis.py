"""Read the projects of `atlantis.yaml`, so that `nyl discover` can generate units that pass the same arguments.

An Atlantis *project* is a module's directory with a *workflow*, the steps that plan and apply it. For a project with
`dir: app`, the step `plan: {extra_args: [-var-file=prod.tfvars]}` gives a deployment whose `var_files` has
`app/prod.tfvars`.

`_deployment` passes each step to `_Arguments`, which parses its commands without running them. What it cannot
translate, such as `run: ./fetch-secrets.sh`, becomes a question for the user in `_problems`.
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
_EXACT_VERSION = re.compile(r"\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?")
_VALID_WORKSPACE = re.compile(r"(?!-|\.+$)[A-Za-z0-9._~&+=:@-]+")
_SHELL_VARIABLE = re.compile(r"\$(?:\{(\w+)\}|(\w+))")
_ALLOWED_VARIABLE_NAME = re.compile(r"(?!NYL_|TF_(?!VAR_))[A-Za-z_]\w*")
"""Matches the `env` names that are copied to the unit: none with `NYL_` or `TF_` in front, except `TF_VAR_`."""
_TERRAFORM_PROGRAM = re.compile(r"(terraform|tofu)[\d.]*")  # such as `terraform1.5.7`
_READ_ONLY_PROGRAMS = {
    "echo",
    "printf",
    "ls",
    "pwd",
    "cat",
    "grep",
    "tflint",
    "tfsec",
    "checkov",
    "trivy",
    "infracost",
    "conftest",
}
_IGNORED_SUBCOMMANDS = {"fmt", "validate", "show", "version", "output", "get", "providers", "apply"}
"""The subcommands that need no equivalent in the unit, unless they have `-var` or `-var-file`."""
_IGNORED_OPTIONS = {
    *("input", "no-color", "upgrade", "reconfigure", "lock", "lock-timeout", "lockfile", "out", "parallelism"),
    *("refresh", "compact-warnings", "detailed-exitcode", "get"),
}
_OPTIONS_WITH_VALUE = ("var", "var-file", "backend-config", "out", "lock-timeout", "parallelism")
_ROOT = "/\0"
"""Stands for the repository's absolute path in `$DIR`. No real path contains a NUL, so it cannot be confused."""


def read_projects(
    document: Any, directories: Sequence[str], files: Mapping[str, frozenset[str]]
) -> Iterator[RootDeployment]:
    """Yield a deployment, without an environment, for each project in one of the directories.

    `files` maps each variable file and backend file to the names that it sets, such as `app/prod.tfvars` to `region`.
    Raises TypeError or ValueError for an unexpected structure.
    """
    workflows = _mapping(_mapping(document).get("workflows"))
    for project in map(_mapping, _list(_mapping(document).get("projects"))):
        pattern = posixpath.normpath(f"/{project.get('dir', '.')}").lstrip("/")
        for directory in directories:
            # `fnmatchcase` lets `*` match a slash, so `envs/*` would otherwise match `envs/dev/app`.
            has_matching_depth = "**" in pattern or pattern.count("/") == directory.count("/")
            if directory == pattern or (has_matching_depth and fnmatchcase(directory, pattern)):
                yield _deployment(project, directory, workflows, files)


def lists_all_projects(document: Any) -> bool:
    """Return whether Atlantis ignores the modules that the file does not list."""
    mode = _mapping(_mapping(document).get("autodiscover")).get("mode")
    return bool(_mapping(document).get("projects")) and mode != "enabled"


@dataclass
class _Arguments:
    """Collects the effect of a workflow's steps."""

    directory: str
    files: Mapping[str, frozenset[str]]
    shell: dict[str, str]
    """The variables that steps can refer to."""
    workspace: str | None = None
    """The workspace that a step selected, if any. The built-in `plan` step selects the project's `workspace`."""
    var_files: list[str] = field(default_factory=list)
    backend_files: list[str] = field(default_factory=list)
    variables: dict[str, str] = field(default_factory=dict)
    backend: dict[str, str] = field(default_factory=dict)
    env: dict[str, str] = field(default_factory=dict)
    unknown: list[str] = field(default_factory=list)
    """The steps and arguments whose effect could not be determined."""

    def add_step(self, step: Any) -> None:
        for name, body in ({step: None} if isinstance(step, str) else _mapping(step)).items():
            if name in ("init", "plan"):
                # Atlantis joins the arguments and passes them to a shell.
                text = " ".join(map(str, _list(_mapping(body).get("extra_args"))))
                self._add_script(f"terraform {name} {text}")
                if name == "plan":
                    self._add_built_in_plan()
            elif name == "run":
                self._add_script(str(body.get("command") if isinstance(body, Mapping) else body))
            elif name == "env":
                self._add_variable(_mapping(body))
            elif name not in ("apply", "show", "policy_check"):
                self.unknown.append(name)

    def _add_built_in_plan(self) -> None:
        """Do as Atlantis's own `plan` step does: select the workspace, and pass `env/WORKSPACE.tfvars` if it exists."""
        self.workspace = self.shell["WORKSPACE"]
        path = f"env/{self.workspace}.tfvars"
        if posixpath.join(self.directory, path) in self.files:
            self._add_file(path, self.var_files, self.variables)

    def _add_variable(self, step: Mapping[str, Any]) -> None:
        name = str(step.get("name"))
        value = step.get("value")
        if name in ("TF_IN_AUTOMATION", "TF_INPUT"):
            return
        is_literal = isinstance(value, str) and not has_template_tags(value)
        if is_literal and _ALLOWED_VARIABLE_NAME.fullmatch(name):
            self.shell[name] = self.env[name] = str(value)
        else:
            self.unknown.append(f"env {name}")

    def _add_script(self, script: str) -> None:
        expanded = _SHELL_VARIABLE.sub(lambda match: self.shell.get(match[1] or match[2], match[0]), script)
        for line in expanded.replace("\\\n", " ").splitlines():
            lexer = shlex.shlex(line, posix=True, punctuation_chars=";&|")
            lexer.whitespace_split = True
            commands: list[list[str]] = [[]]
            try:
                for word in lexer:
                    is_separator = word and not word.strip(";&|")
                    if is_separator:
                        commands.append([])
                    else:
                        commands[-1].append(word)
            except ValueError:  # an unclosed quote
                self.unknown.append(line.strip())
                continue
            for command in filter(None, commands):
                self._add_command(command)

    def _add_command(self, command: Sequence[str]) -> None:
        """Record the effect of one command. Any that is neither understood nor harmless is added to `unknown`."""
        program, *arguments = command
        operands = [word for word in arguments if not word.startswith("-")]
        if not _TERRAFORM_PROGRAM.fullmatch(posixpath.basename(program)):
            only_names_cache = all(word.rstrip("/") in (".terraform", "./.terraform") for word in operands)
            is_cleanup = program == "rm" and only_names_cache
            is_redirected = any(">" in word for word in arguments)
            is_read_only = program in _READ_ONLY_PROGRAMS and not is_redirected
            if not (is_cleanup or is_read_only):
                self.unknown.append(" ".join(command))
        elif arguments[:1] in (["init"], ["plan"]):
            self._add_options(iter(arguments[1:]))
        elif operands[:2] in (["workspace", "select"], ["workspace", "new"]) and operands[2:]:
            self.workspace = operands[2]
        elif not _IGNORED_SUBCOMMANDS.intersection(arguments[:1]) or any("-var" in word for word in arguments):
            self.unknown.append(" ".join(command))

    def _add_options(self, arguments: Iterator[str]) -> None:
        """Record the options of `init` or `plan`, such as `-var region=eu` or `-backend-config=prod.hcl`."""
        for argument in arguments:
            option, has_value, value = argument.lstrip("-").partition("=")
            if not has_value and option in _OPTIONS_WITH_VALUE:
                value = next(arguments, "")
            name, is_pair, text = value.partition("=")
            is_literal = not re.search(r"[$`\0]", value) and not has_template_tags(value)
            is_list_or_map = text.startswith(("[", "{"))
            if option == "var-file":
                self._add_file(value, self.var_files, self.variables)
            elif option == "backend-config" and not is_pair:
                self._add_file(value, self.backend_files, self.backend)
            elif option in ("var", "backend-config") and is_pair and is_literal and not is_list_or_map:
                (self.variables if option == "var" else self.backend)[name] = text
            elif option not in _IGNORED_OPTIONS:
                self.unknown.append(f"-{option} {value}".strip())

    def _add_file(self, argument: str, paths: list[str], values: dict[str, str]) -> None:
        """Move a file to the end of `paths`, and drop the earlier `values` that it overrides."""
        located = posixpath.normpath(posixpath.join(_ROOT, self.directory, argument))
        path = located.removeprefix(f"{_ROOT}/")
        if path not in self.files:
            self.unknown.append(f"{argument}, which is not a readable file in the repository")
            return
        paths[:] = [*(other for other in paths if other != path), path]
        # In `-var a=1 -var-file=f`, the file's `a` wins. In a unit, `variables` would win, so `a` must be dropped.
        for name in self.files[path]:
            values.pop(name, None)


def _deployment(
    project: Mapping[str, Any], directory: str, workflows: Mapping[str, Any], files: Mapping[str, frozenset[str]]
) -> RootDeployment:
    name = str(project.get("name") or "")
    workspace = str(project.get("workspace") or "default")
    version = str(project.get("terraform_version") or "").removeprefix("v")
    shell = {
        "WORKSPACE": workspace,
        "PROJECT_NAME": name,
        "DIR": posixpath.join(_ROOT, directory),
        "REPO_REL_DIR": directory or ".",
        "ATLANTIS_TERRAFORM_VERSION": version,
    }
    arguments = _Arguments(directory, files, shell)
    workflow = project.get("workflow")
    stages = _mapping(workflows.get(workflow or "default"))
    for stage, default_steps in (("plan", ["init", "plan"]), ("apply", [])):
        for step in _list(_mapping(stages.get(stage)).get("steps")) or default_steps:
            arguments.add_step(step)
    selected = arguments.workspace or workspace
    settings = {
        "version": version if _EXACT_VERSION.fullmatch(version) else None,
        "workspace": selected if _VALID_WORKSPACE.fullmatch(selected) else None,
        "backend": arguments.backend,
        "variables": arguments.variables,
        "env": {"values": arguments.env} if arguments.env else None,
    }
    depends_on = tuple(map(str, _list(project.get("depends_on"))))
    order_group = int(project.get("execution_order_group") or 0)
    return RootDeployment(
        directory,
        var_files=tuple(arguments.var_files),
        backend_files=tuple(arguments.backend_files),
        settings={field: value for field, value in settings.items() if value},
        kind={"opentofu": "OpenTofu", "terraform": "Terraform"}.get(str(project.get("terraform_distribution"))),
        problems=tuple(_problems(project, workflows, arguments, version)),
        project=AtlantisProject(name, depends_on, order_group, has_workflow=workflow in workflows),
    )


def _problems(
    project: Mapping[str, Any], workflows: Mapping[str, Any], arguments: _Arguments, version: str
) -> Iterator[AdoptionProblem]:
    fix = "set the equivalent spec.varFiles, spec.variables, spec.backendFiles, spec.backend and spec.env"
    workflow = project.get("workflow")
    workspace = arguments.workspace or arguments.shell["WORKSPACE"]
    if workflow not in (None, "default", *workflows):
        yield question(f"Which arguments does the workflow {workflow} pass? It is defined on the Atlantis server.", fix)
    if arguments.unknown:
        steps = "; ".join(dict.fromkeys(arguments.unknown)).replace(_ROOT, "")
        yield question(f"What does the unit need in place of this part of the Atlantis workflow: {steps}?", fix)
    is_never_selected = arguments.workspace is None and workspace != "default"
    if not _VALID_WORKSPACE.fullmatch(workspace) or is_never_selected:
        text = f"Is the state in the workspace {workspace}? The Atlantis workflow does not select it by that name."
        yield question(text, "set spec.workspace to the workspace that has the state")
    # `branch` is a regular expression. Ask only if it names neither main nor master, and is not `/.*/` or `/.+/`.
    if (branch := project.get("branch")) and not re.search(r"main|master|^/\.[*+]/$", str(branch)):
        text = f"Which branch deploys the module? Atlantis applies it only for branches that match {branch}."
        yield question(text, "set spec.source.revision of the Environment to that branch")
    if version and not _EXACT_VERSION.fullmatch(version):
        yield AdoptionProblem(f"The terraform_version {version} is not an exact version.", "set spec.version")


def _mapping(value: Any) -> Mapping[str, Any]:
    if not isinstance(value, Mapping | None):
        raise TypeError(f"expected a mapping, found {value!r}")
    return value or {}


def _list(value: Any) -> Sequence[Any]:
    if not isinstance(value, list | None):
        raise TypeError(f"expected a list, found {value!r}")
    return value or []
