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

An Atlantis project is a module's directory, with the workflow that plans and applies it. For this one,
`read_projects` yields a `RootDeployment` (one way to apply a root module) with the workspace `prod` and the variable
file `app/prod.tfvars`. Steps are parsed and never run, so the effect of `./fetch-secrets.sh` is unknown. The deployment
therefore has a `question`: a problem that disables the generated unit until the user has reviewed it.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any

from nyl.adoption.terraform.layouts.atlantis_steps import REPOSITORY_ROOT, StepEffects, checked_list, checked_mapping
from nyl.adoption.terraform.layouts.deployments import AtlantisProject, RootDeployment, question
from nyl.adoption.terraform.review import AdoptionProblem

FILE_NAMES = ("atlantis.yaml", "atlantis.yml")
_UNIT_KINDS = {"opentofu": "OpenTofu", "terraform": "Terraform"}
_EXACT_VERSION = re.compile(r"\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?")  # `1.9.0` or `1.9.0-rc1`, but not `~> 1.9`
_VALID_WORKSPACE = re.compile(r"(?!-|\.+$)[A-Za-z0-9._~&+=:@-]+")  # `prod-eu`, but not `-x`, `..` or `$ENV`


def read_projects(
    document: Any, directories: Sequence[str], files: Mapping[str, frozenset[str]]
) -> Iterator[RootDeployment]:
    """Yield a deployment for each project in one of the root module `directories`. Its environment is not yet set.

    `document` is the parsed `atlantis.yaml`. `files` has the repository's variable files and backend files, with the
    names that each sets: `{"app/prod.tfvars": {"region"}}`. Raises TypeError or ValueError for an unexpected structure.
    """
    workflows = checked_mapping(checked_mapping(document).get("workflows"))
    for project in map(checked_mapping, checked_list(checked_mapping(document).get("projects"))):
        pattern = posixpath.normpath(f"/{project.get('dir', '.')}").lstrip("/")  # `./app/` is `app`, and `.` is empty
        for directory in directories:
            # `fnmatchcase` lets `*` match a slash, so `envs/*` would otherwise match `envs/dev/app`.
            has_matching_depth = "**" in pattern or pattern.count("/") == directory.count("/")
            if directory == pattern or (has_matching_depth and fnmatchcase(directory, pattern)):
                yield _deployment(project, directory, workflows, files)


def lists_all_projects(document: Any) -> bool:
    """Return whether Atlantis ignores the modules that the file does not list."""
    mode = checked_mapping(checked_mapping(document).get("autodiscover")).get("mode")
    return bool(checked_mapping(document).get("projects")) and mode != "enabled"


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
        "DIR": posixpath.join(REPOSITORY_ROOT, directory),
        "REPO_REL_DIR": directory or ".",
        "ATLANTIS_TERRAFORM_VERSION": version,
    }
    effects = StepEffects(directory, names_by_file, shell_variables)
    workflow_name = project.get("workflow")
    workflow = checked_mapping(workflows.get(workflow_name or "default"))
    for phase, default_steps in (("plan", ["init", "plan"]), ("apply", [])):  # A default apply has no options.
        for step in checked_list(checked_mapping(workflow.get(phase)).get("steps")) or default_steps:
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
    depends_on = tuple(map(str, checked_list(project.get("depends_on"))))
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
    project: Mapping[str, Any], workflows: Mapping[str, Any], effects: StepEffects, version: str
) -> Iterator[AdoptionProblem]:
    """Yield what the user should review. All problems except an inexact version disable the unit."""
    fix = "set the equivalent spec.varFiles, spec.variables, spec.backendFiles, spec.backend and spec.env"
    workflow = project.get("workflow")
    if workflow not in (None, "default", *workflows):
        yield question(f"Which arguments does the workflow {workflow} pass? It is defined on the Atlantis server.", fix)
    if effects.unknown:
        steps = "; ".join(dict.fromkeys(effects.unknown)).replace(REPOSITORY_ROOT, "")
        yield question(f"What does the unit need in place of this part of the Atlantis workflow: {steps}?", fix)
    workspace = effects.selected_workspace or effects.shell_variables["WORKSPACE"]
    # The built-in `plan` step selects the workspace. `run: terraform plan` does not, so the state may be in `default`.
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
