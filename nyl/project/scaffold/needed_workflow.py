"""Describe the generated job that calls the workflow in `github.needs`, and check that it is up to date.

With `needs = "ci.yml"` under `[github]` in nyl.toml, deployments wait for ci.yml. A job in nyl-reconcile calls it, and
must grant it the permissions that it requests. So must nyl-approve, which calls nyl-reconcile. If ci.yml requests a new
permission, `call_errors` reports that these workflows must be generated again.

`files` has the YAML files under `.github`, by path.
"""

from collections.abc import Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError
from nyl.project.loading.discovery import Project
from nyl.project.scaffold.existing_workflows import approve_job_permissions, called_needed_workflow, generation_options
from nyl.project.scaffold.team_workflows import called_permissions, missing_permissions
from nyl.project.scaffold.workflow_templates import NEEDED_JOB, RECONCILE_WORKFLOW, NeededWorkflow


def needed_workflow(files: Mapping[str, bytes], project: Project) -> NeededWorkflow | None:
    """Return the call to generate, or None without `github.needs`. Raises NYL-WORKFLOW-NEEDS with all problems."""
    name = project.config.github.needs
    if name is None:
        return None
    permissions = called_permissions(files, name, Location(project.config.file))
    # If an environment receives promotions, nyl-approve skips ci.yml, which tests the branch and not that version.
    promoted = sorted(key for key, environment in project.environments.items() if environment.source.promotion_path)
    return NeededWorkflow(name, permissions, tuple(promoted))


def call_errors(files: Mapping[str, bytes], project: Project) -> tuple[Diagnostic, ...]:
    """Return the reasons why a merge would start no deployment, or would not wait for `github.needs`."""
    reconcile = files.get(RECONCILE_WORKFLOW)
    if reconcile is None:
        return ()
    has_call = NEEDED_JOB.encode() in reconcile
    if not (project.config.github.needs or has_call):
        return ()
    is_for_another_project = generation_options(files).directory != (project.folder or ".")
    if is_for_another_project:
        return ()
    try:
        needed = needed_workflow(files, project)
    except NylError as error:
        return tuple(error.diagnostics)
    reason = _outdated_reason(needed, called_needed_workflow(files), approve_job_permissions(files))
    if reason is None:
        return ()
    fix = "run `nyl update github` and commit the result"
    return (Diagnostic(Code.WORKFLOW_NEEDS, reason, fix, location=Location(RECONCILE_WORKFLOW)),)


def _outdated_reason(
    needed: NeededWorkflow | None, generated: NeededWorkflow | None, approve_grants: Mapping[str, str] | None
) -> str | None:
    """Compare the call that the project needs with the one in nyl-reconcile, and with nyl-approve's permissions."""
    if needed is None:
        return f"nyl-reconcile still calls {generated.name}, but `github.needs` is not set." if generated else None
    if generated is None or generated.name != needed.name:
        return f"nyl-reconcile does not call {needed.name} yet, so deployments would not wait for it."
    approval_lacks_some = approve_grants is not None and missing_permissions(needed.permissions, approve_grants)
    if generated.permissions != needed.permissions or approval_lacks_some:
        return f"The permissions of {needed.name} differ from those that nyl-reconcile and nyl-approve pass to it."
    if generated.promoted != needed.promoted:
        return f"nyl-reconcile has an outdated list of the promoted environments, whose approvals skip {needed.name}."
    return None
