"""List the steps that a repository's own workflows run, with the values of `env` and `inputs` filled in.

Suppose that a job calls `./.github/actions/tools` with `version: 1.9.8`, and that this action passes
`${{ inputs.version }}` to `opentofu/setup-opentofu`. The job has one `WorkflowStep`, for that action with `1.9.8`.

nyl's own workflows and actions are left out, and so are files that are not valid YAML. Other expressions, such as
`${{ matrix.version }}`, remain as they are.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.project.scaffold.existing_workflows import as_mapping, load_workflow, steps_of, value_at
from nyl.project.scaffold.generated_files import WORKFLOWS
from nyl.project.scaffold.installed_tools import SETUP_ACTION
from nyl.project.scaffold.workflow_check import LOCAL_ACTION

_NYL_FILES = (*WORKFLOWS, f"{posixpath.dirname(SETUP_ACTION)}/", f"{posixpath.normpath(LOCAL_ACTION)}/")
_EXPRESSION = re.compile(r"\$\{\{\s*((?:env|inputs)\.[\w-]+)\s*\}\}", re.IGNORECASE)
_SHELL_VARIABLE = re.compile(r"\$\{?(\w+)\}?")
_Values = Mapping[str, str]
"""The known values by their expression in lower case, such as `env.version`. GitHub ignores the case."""


class WorkflowStep(Struct, frozen=True):
    """A script, or the call of another repository's action or reusable workflow."""

    action: str
    """In lower case and without `@REF`, such as `opentofu/setup-opentofu`. Empty for a script."""
    inputs: Mapping[str, str]
    script: str


def steps_by_job(files: Mapping[str, bytes]) -> Iterator[list[WorkflowStep]]:
    """Yield the steps of each job, including those of the local actions and workflows that it calls."""
    documents = {path: load_workflow(content) for path, content in files.items() if not path.startswith(_NYL_FILES)}
    workflows = {path: each for path, each in documents.items() if posixpath.dirname(path) == ".github/workflows"}
    called = {_local_file(job, documents) for workflow in workflows.values() for job in _jobs(workflow)}
    for path, workflow in workflows.items():
        # A called workflow is read with its callers' inputs, which replace its defaults.
        if path not in called:
            values = _with_env(_default_inputs(workflow), workflow)
            yield from (list(_job_steps(job, values, documents)) for job in _jobs(workflow))


def _job_steps(job: Any, values: _Values, documents: Mapping[str, Any]) -> Iterator[WorkflowStep]:
    job_values = _with_env(values, job)
    # A job that calls a reusable workflow has `uses` and `with`, like a step.
    for step in steps_of(job) or [job]:
        step_values = _with_env(job_values, step)
        inputs = _filled_mapping(value_at(step, "with"), step_values)
        path = _local_file(step, documents)
        if path is None:
            action = _text(step, "uses").partition("@")[0].lower()
            yield WorkflowStep(action, inputs, _filled_script(_text(step, "run"), step_values))
            continue
        called = documents[path]
        passed = {f"inputs.{name}": value for name, value in inputs.items()}
        called_values = _with_env({**step_values, **_default_inputs(called), **passed}, called)
        others = {name: document for name, document in documents.items() if name != path}  # ends a cycle of calls
        for called_job in _jobs(called):
            yield from _job_steps(called_job, called_values, others)


def _jobs(document: Any) -> list[Any]:
    """Return a workflow's jobs, or an action's `runs`, which has `steps` too."""
    return list(as_mapping(value_at(document, "jobs")).values()) or [value_at(document, "runs")]


def _local_file(step: Any, documents: Mapping[str, Any]) -> str | None:
    """Return the file of the workflow or action that a step calls, if it is among `documents`."""
    path = posixpath.normpath(_text(step, "uses"))
    return next((file for file in (path, f"{path}/action.yml", f"{path}/action.yaml") if file in documents), None)


def _default_inputs(document: Any) -> _Values:
    triggers = as_mapping(value_at(document, "on")).values()
    declarations = (as_mapping(value_at(owner, "inputs")) for owner in (document, *triggers))
    return {f"inputs.{name.lower()}": _text(each, "default") for named in declarations for name, each in named.items()}


def _with_env(values: _Values, scope: Any) -> _Values:
    """Add the `env` of a workflow, job or step."""
    variables = _filled_mapping(value_at(scope, "env"), values)
    return {**values, **{f"env.{name}": value for name, value in variables.items()}}


def _filled_mapping(mapping: Any, values: _Values) -> dict[str, str]:
    return {name.lower(): _filled(_text(mapping, name), values) for name in as_mapping(mapping)}


def _filled_script(script: str, values: _Values) -> str:
    """Fill in the expressions, and the variables that the shell would, such as `${VERSION}`."""
    return _SHELL_VARIABLE.sub(lambda match: values.get(f"env.{match[1].lower()}", match[0]), _filled(script, values))


def _filled(text: str, values: _Values) -> str:
    return _EXPRESSION.sub(lambda match: values.get(match[1].lower(), match[0]), text)


def _text(mapping: Any, key: str) -> str:
    value = value_at(mapping, key)
    return value if isinstance(value, str) else ""
