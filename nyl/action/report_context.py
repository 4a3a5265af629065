"""Collect the facts with which a Markdown report links to its workflow run and suggests workflows.

For example, a comment suggests the operation `deploy` of the workflow `nyl-operate` only if that file offers it.
The facts come from the runner's variables, the Action's inputs (`NYL_ACTION_*`) and the generated workflow files.
"""

import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from nyl.action.github_run import ACTION_COMMAND, open_workspace
from nyl.action.inputs import DEPLOY_OPERATION
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.core.system import surroundings
from nyl.github.context import GITHUB_COM, ActionsContext
from nyl.report.markdown.run_details import MarkdownContext
lazy from nyl.engine.rules.promotions.stages import environment_pipelines

ROLLBACK_RANGE = "NYL_ACTION_ROLLBACK_RANGE"
"""Set by the operation `rollback` to `GOOD..BAD`: the commit that it restores, and the one that it undoes."""
_WORKFLOW_NAMES = ("nyl-approve", "nyl-operate", "nyl-promote", "nyl-reconcile")
_INPUT = re.compile(r"\binputs\.([\w-]+)")
"""A use of a workflow input, as in `${{ inputs.skip }}`."""
_RELEASE_BRANCH = re.compile(r"github\.ref == 'refs/heads/((?:[^']|'')+)'")
"""A branch in a job's condition, as in `github.ref == 'refs/heads/release'`. A quote in the name is doubled."""
_OPTIONS = re.compile(r"^\s*options:(\s*\[[^\]]*|(?:\s+- [\w-]+.*)+)", re.MULTILINE)
"""The choices of a workflow's first `choice` input, written as `options: [hold, deploy]` or as a block list."""


def markdown_context(environ: Mapping[str, str]) -> MarkdownContext:
    """Return the details of the workflow run, which are empty outside GitHub Actions."""
    try:
        run = ActionsContext.from_environ(environ)
    except NylError:
        run = None
    if run is None or not run.repository:
        return MarkdownContext()
    head = base = base_branch = ""
    if pull_request := run.pull_request:
        head = pull_request.head_sha or ""
        base = pull_request.base_sha or ""
        base_branch = pull_request.base_ref or ""
    is_preview = environ.get(ACTION_COMMAND) == "preview"
    if is_preview:
        # The other workflows lack the previews' credentials, so a preview's fixes must not refer to them.
        workflows = GeneratedWorkflows(pages={}, inputs={}, operations=frozenset(), release_branches={})
    else:
        workflows = generated_workflows(run, environ)
    return MarkdownContext(
        head=head,
        base=base,
        full_report=run.run_url if run.run_id else "",
        base_branch=base_branch,
        approve_workflow=approve_workflow_url(environ),
        workflows=workflows.pages,
        operations=workflows.operations,
        workflow_inputs=workflows.inputs,
        branch=run.branch,
        release_branches=workflows.release_branches,
        is_preview_job=is_preview,
        chosen_revisions=_chosen_revisions(environ),
        repository_url=f"{run.server_url}/{run.repository}",
        pipelines=_pipelines(environ, reconcile_inputs=workflows.inputs.get("nyl-reconcile", ())),
        rollback_range=environ.get(ROLLBACK_RANGE, ""),
        rollback_units=tuple(environ.get("NYL_ACTION_UNIT", "").split()) if ROLLBACK_RANGE in environ else (),
    )


class GeneratedWorkflows(Struct, frozen=True):
    """The features of the workflows that nyl generated. The mappings' keys are workflows, such as `nyl-approve`."""

    pages: Mapping[str, str]
    """The URL of each workflow's page on GitHub."""
    inputs: Mapping[str, frozenset[str]]
    operations: frozenset[str]
    """The operations that a user can select when starting `nyl-operate`."""
    release_branches: Mapping[str, frozenset[str]]
    """The branches that each workflow runs from, in addition to the default branch."""


def generated_workflows(context: ActionsContext, environ: Mapping[str, str]) -> GeneratedWorkflows:
    """Read the generated workflows in the checkout, which the user may have edited. Missing files are skipped."""
    directory = Path(environ.get("GITHUB_WORKSPACE") or ".", ".github", "workflows")
    pages: dict[str, str] = {}
    inputs: dict[str, frozenset[str]] = {}
    branches: dict[str, frozenset[str]] = {}
    operations = frozenset[str]()
    for name in _WORKFLOW_NAMES:
        with suppress(OSError):
            text = (directory / f"{name}.yml").read_text(encoding="utf-8", errors="replace")
            pages[name] = f"{context.server_url}/{context.repository}/actions/workflows/{name}.yml"
            inputs[name] = frozenset(_INPUT.findall(text))
            listed = frozenset(branch.replace("''", "'") for branch in _RELEASE_BRANCH.findall(text))
            branches[name] = listed - {context.default_branch}
            if name == "nyl-operate" and (options := _OPTIONS.search(text)):
                operations = frozenset(re.findall(r"\w[\w-]*", options[1]))
    return GeneratedWorkflows(pages, inputs, operations, branches)


def approve_workflow_url(environ: Mapping[str, str]) -> str:
    """Return the page of the workflow in the Action's `approve-workflow` input, or '' if it is not set."""
    file = environ.get("NYL_ACTION_APPROVE_WORKFLOW", "").strip()
    if not file:
        return ""
    server = (environ.get("GITHUB_SERVER_URL") or GITHUB_COM).rstrip("/")
    return f"{server}/{environ.get('GITHUB_REPOSITORY', '')}/actions/workflows/{file}"


def _pipelines(environ: Mapping[str, str], reconcile_inputs: Collection[str]) -> Mapping[str, str]:
    """Map each environment to its key in `github.pipelines`, such as a team, if `nyl-reconcile` can choose one."""
    if "pipelines" not in reconcile_inputs:
        return {}
    try:
        return environment_pipelines(open_workspace(replace(surroundings(), environ=environ)).worktree)
    except NylError:
        return {}  # The report has the project's errors.


def _chosen_revisions(environ: Mapping[str, str]) -> dict[str, str]:
    """Map the environment to the revision that the operation `deploy` or `rollback` deploys, if one is running."""
    environment = environ.get("NYL_ACTION_ENVIRONMENT", "").strip()
    if ROLLBACK_RANGE in environ:
        restored, _, _undone = environ[ROLLBACK_RANGE].partition("..")
        return {environment: restored}
    if environ.get("NYL_ACTION_OPERATION_NAME", "").strip() != DEPLOY_OPERATION:
        return {}
    return {environment: environ.get("NYL_ACTION_REVISION", "").strip()}
