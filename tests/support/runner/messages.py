"""Encodes a workflow's job as the message that GitHub sends to its runner."""

import re
from collections.abc import Mapping
from typing import Any
from uuid import uuid4

_STRING, _MAPPING, _EXPRESSION, _BOOLEAN, _NUMBER = 0, 2, 3, 5, 6
"""The types of template tokens."""
_ARRAY, _DICTIONARY = 1, 2
"""The types of context data."""

_BRACES = re.compile(r"\$\{\{((?:'[^']*'|.)*?)\}\}", re.DOTALL)
_STATUS_FUNCTION = re.compile(r"\b(success|failure|always|cancelled)\(")
_SCRIPT_INPUTS = {"run": "script", "shell": "shell", "working-directory": "workingDirectory"}
_STEP_FIELDS = {
    "name": "displayNameToken",
    "env": "environment",
    "continue-on-error": "continueOnError",
    "timeout-minutes": "timeoutInMinutes",
}


def job_message(
    workflow: Mapping[str, Any], name: str, contexts: Mapping[str, Any], secrets: Mapping[str, str], services: str
) -> dict[str, Any]:
    """Return the request to run a job. `secrets` includes GITHUB_TOKEN, and `services` is the URL to report to."""
    job = workflow["jobs"][name]
    assert "defaults" not in {*workflow, *job}, "`defaults` is not encoded"
    hidden = {**secrets, "system.github.token": secrets["GITHUB_TOKEN"]}
    shown = {
        "system.github.job": name,
        "system.github.launch_endpoint": services,
        "system.github.results_endpoint": services,
        "RunService.FixEmbeddedIssues": "true",  # Without it, a composite action's annotations are dropped.
    }
    endpoint = {
        "name": "SystemVssConnection",
        "url": f"{services}/",
        "authorization": {"scheme": "OAuth", "parameters": {"AccessToken": uuid4().hex}},
        "data": {"ResultsServiceUrl": f"{services}/"},
    }
    return {
        "messageType": "RunnerJobRequest",  # With the older protocol, a failed connection makes it probe github.com.
        "plan": {"planId": str(uuid4()), "planType": "actions", "version": 12},
        "timeline": {"id": str(uuid4())},
        "jobId": str(uuid4()),
        "jobName": name,
        "jobDisplayName": name,
        "requestId": 1,
        "resources": {"endpoints": [endpoint]},
        "variables": {key: {"value": value, "isSecret": key in hidden} for key, value in (shown | hidden).items()},
        "contextData": {key: _context(value) for key, value in {"vars": {}, "strategy": {}, **contexts}.items()},
        "environmentVariables": [_template(workflow.get("env", {})), _template(job.get("env", {}))],
        "jobOutputs": _template(job.get("outputs", {})),
        "steps": [_step(step, step.get("id", f"__step_{index}")) for index, step in enumerate(job["steps"])],
    }


def _step(step: Mapping[str, Any], name: str) -> dict[str, Any]:
    script = {field: step[key] for key, field in _SCRIPT_INPUTS.items() if key in step}
    return {
        "type": "action",
        "id": str(uuid4()),
        "name": name,
        "contextName": name,
        "reference": _reference(step.get("uses")),
        "inputs": _template(step.get("with", script)),
        "condition": _condition(step.get("if", "success()")),
        **{field: _template(step[key]) for key, field in _STEP_FIELDS.items() if key in step},
    }


def _reference(uses: str | None) -> dict[str, str]:
    if uses is None:
        return {"type": "script"}
    if uses.startswith("./"):
        return {"type": "repository", "repositoryType": "self", "path": uses}
    name, path, ref = re.fullmatch(r"([^/]+/[^/@]+)/?([^@]*)@(.+)", uses).groups()
    return {"type": "repository", "repositoryType": "GitHub", "name": name, "path": path, "ref": ref}


def _condition(text: str) -> str:
    expression = _BRACES.sub(r"\1", text)
    if _STATUS_FUNCTION.search(expression):
        return expression
    return f"success() && ({expression})"


def _template(value: Any) -> dict[str, Any]:
    """Encode part of a workflow file."""
    if isinstance(value, Mapping):
        pairs = [{"Key": _template(key), "Value": _template(each)} for key, each in value.items()]
        return {"type": _MAPPING, "map": pairs}
    if isinstance(value, bool):
        return {"type": _BOOLEAN, "bool": value}
    if isinstance(value, int | float):
        return {"type": _NUMBER, "num": value}
    if _BRACES.search(value):
        return {"type": _EXPRESSION, "expr": _expression(value)}
    return {"type": _STRING, "lit": value}


def _expression(text: str) -> str:
    """Convert a string to one expression. For example, `a-${{ b }}` becomes `format('a-{0}', b)`."""
    parts = _BRACES.split(text)
    literals = parts[::2]
    expressions = [each.strip() for each in parts[1::2]]
    if literals == ["", ""]:
        return expressions[0]
    first, *rest = (re.sub(r"['{}]", r"\g<0>\g<0>", literal) for literal in literals)
    pattern = first + "".join(f"{{{index}}}{literal}" for index, literal in enumerate(rest))
    return f"format('{pattern}', {', '.join(expressions)})"


def _context(value: object) -> object:
    """Encode the value of a context, such as `github` or `inputs`."""
    if isinstance(value, Mapping):
        return {"t": _DICTIONARY, "d": [{"k": key, "v": _context(each)} for key, each in value.items()]}
    if isinstance(value, list):
        return {"t": _ARRAY, "a": [_context(each) for each in value]}
    return value
