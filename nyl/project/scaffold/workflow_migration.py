"""Convert the edits of an earlier release's workflows to settings."""

import json
import re
import tomllib
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from nyl.core.diagnostics import NylError
from nyl.project.config import load_config
from nyl.project.github_settings import GitHubSettings
from nyl.project.scaffold.existing_workflows import (
    _at,
    _has_command_input,
    _jobs,
    _load,
    _mapping,
    _steps,
    _workflow_steps,
)

_SECRET_OR_VARIABLE = re.compile(r"\$\{\{\s*(secrets|vars)\.(\w+)\s*\}\}")
_SETUP = "./.github/actions/nyl-setup"

# The `env` entries, actions and step names that earlier releases generated. The user has added any others.
_GENERATED_VARIABLES = (
    "PROJECT",
    "STAGES",
    "COMMENT_KEY",
    "AWAITING",
    "OPERATION",
    "ENVIRONMENT",
    "UNIT",
    "REASON",
    "AUTHOR",
)
_GENERATED_ACTIONS = ("actions/checkout", "actions/upload-artifact", "actions/download-artifact", _SETUP)
_OPERATION_STEPS = ("Operate", "Run the operation")
_GENERATED_STEPS = (
    *_OPERATION_STEPS,
    "List the environments",
    "List what waits for an approval",
    "Compare with what was approved",
    "Check the number of stages",
)


def carry_over(files: Mapping[str, bytes], config: bytes) -> tuple[bytes, tuple[str, ...]]:
    """Add the settings of an earlier release's workflows to `config`, the content of nyl.toml.

    For example, `runs-on: self-hosted` becomes `runner = "self-hosted"`. Return the new content, and a description of
    each edit that is lost. An existing [github] section is the user's decision and is not changed.
    """
    workflows = {Path(path).name: _load(content) for path, content in files.items()}
    lost = [f"{name}: {edit}" for name, workflow in workflows.items() for edit in _edits_without_setting(workflow)]
    settings, lost_values = _settings(workflows)
    lost += lost_values
    lines = []
    for key, value in settings.items():
        line = f"{key} = {json.dumps(value, ensure_ascii=False)}"
        try:
            load_config(f"[github]\n{line}".encode())
            lines.append(line)
        except NylError:
            lost.append(line)
    if lines:
        section = tomllib.loads(config.decode("utf-8-sig")).get("github")
        if section is None:
            config = _with_github_section(config, lines)
        else:
            for line in lines:
                is_already_set = tomllib.loads(line).items() <= section.items()
                if not is_already_set:
                    lost.append(line)
    return config, tuple(dict.fromkeys(lost))


def _with_github_section(config: bytes, lines: list[str]) -> bytes:
    newline = "\r\n" if b"\r\n" in config else "\n"
    if config and not config.endswith(b"\n"):
        config += newline.encode()
    blank_line = [""] if config else []
    return config + newline.join([*blank_line, "[github]", *lines, ""]).encode()


def _settings(workflows: Mapping[str, Any]) -> tuple[dict[str, Any], list[str]]:
    """Return the settings that differ from the defaults, and a description of each value that fits no setting."""
    defaults = GitHubSettings()
    jobs = [job for workflow in workflows.values() for job in _jobs(workflow) if _steps(job)]
    stages = str(_at(workflows, "nyl-reconcile.yml", "env", "STAGES") or "").splitlines()
    plan_environments = _at(workflows, "nyl-plan.yml", "jobs", "plan", "strategy", "matrix", "environment")
    schedules = _at(workflows, "nyl-verify.yml", "on", "schedule")
    if not isinstance(schedules, list):
        schedules = []
    nyl_steps = [step for job in jobs for step in _steps(job) if _has_command_input(step)]
    # Each of these becomes a setting only if all its occurrences have the same literal value.
    candidates = {
        "runner": [_at(job, "runs-on") for job in jobs],
        "python": [_at(step, "with", "python-version") for step in nyl_steps],
        "verify_schedule": [_at(schedule, "cron") for schedule in schedules],
    }
    settings: dict[str, Any] = {"stages": [" ".join(line.split()) for line in stages if line.strip()]}
    lost = []
    for key, values in candidates.items():
        distinct = list(dict.fromkeys(json.dumps(value) for value in values if value))
        if len(distinct) == 1 and "${{" not in distinct[0]:
            settings[key] = json.loads(distinct[0])
        elif distinct:
            lost.append(f"{key}: {', '.join(distinct)}")
    settings["separate_plans"] = plan_environments not in (None, [""])
    passed, lost_variables = _secrets_and_variables(workflows)
    settings |= passed
    default_values = {
        "stages": list(defaults.stages),
        "runner": "ubuntu-latest",
        "verify_schedule": defaults.verify_schedule,
    }
    changed = {key: value for key, value in settings.items() if value and value != default_values.get(key)}
    return changed, lost + lost_variables


def _secrets_and_variables(workflows: Mapping[str, Any]) -> tuple[dict[str, list[str]], list[str]]:
    """Return the settings `secrets` and `variables`, and a description of each `env` entry that fits neither.

    For example, `TOKEN: ${{ secrets.API_TOKEN }}` becomes the secret `TOKEN=API_TOKEN`.
    """
    values: dict[str, set[str]] = defaultdict(set)
    for workflow in workflows.values():
        steps = filter(_runs_nyl_or_setup, _workflow_steps(workflow))
        for scope in (workflow, *_jobs(workflow), *steps):
            for name, value in _mapping(_at(scope, "env")).items():
                is_generated = name in _GENERATED_VARIABLES or value == "${{ github.token }}"
                if _SECRET_OR_VARIABLE.search(str(value)) or not is_generated:
                    # Normalize the spaces, so that equal expressions count as one value.
                    values[name].add(_SECRET_OR_VARIABLE.sub(r"${{ \1.\2 }}", str(value)))
    passed: dict[str, list[str]] = {"secrets": [], "variables": []}
    lost = []
    for name, (value, *others) in values.items():
        if not others and (match := _SECRET_OR_VARIABLE.fullmatch(value)):
            context, github_name = match.groups()
            entry = name if name.upper() == github_name.upper() else f"{name}={github_name}"
            passed["secrets" if context == "secrets" else "variables"].append(entry)
        else:
            lost.append(f"env {name}: " + ("differs between jobs" if others else "not a secret or variable of GitHub"))
    return passed, lost


def _runs_nyl_or_setup(step: Any) -> bool:
    """Return whether this is one of the steps with which an earlier release installed or ran nyl."""
    return _has_command_input(step) or _at(step, "uses") == _SETUP or _at(step, "name") in _OPERATION_STEPS


def _edits_without_setting(workflow: Any) -> Iterator[str]:
    """Describe the user's edits that nyl.toml cannot express, such as an added step."""
    if workflow is None:
        yield "the whole file, which is not valid YAML"
    for job in _jobs(workflow):
        yield from (f"`{key}` of a job" for key in ("container", "services") if _at(job, key))
        for step in _steps(job):
            uses = str(_at(step, "uses") or "").partition("@")[0]
            is_generated = uses in _GENERATED_ACTIONS or _at(step, "name") in _GENERATED_STEPS
            if not is_generated and not _has_command_input(step):
                yield f"the step `{_at(step, 'name') or uses or ' '.join(str(_at(step, 'run')).split()[:4])}`"
            elif uses == "actions/checkout":
                added_inputs = (key for key in _mapping(_at(step, "with")) if key != "persist-credentials")
                yield from (f"`{key}` of checkout" for key in added_inputs)
