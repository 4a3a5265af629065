"""Convert the edits in an earlier release's workflows to the [github] section of nyl.toml.

Users configured those workflows by editing them, and `nyl update github` replaces them. `carry_over` keeps what it can:

| Edit | Becomes |
| --- | --- |
| `runs-on: self-hosted` in every job | `runner = "self-hosted"` |
| `TOKEN: ${{ secrets.API_TOKEN }}` in `env` | `secrets = ["TOKEN=API_TOKEN"]` |
| An added step, or a value that differs between jobs | A *lost* edit, which is described to the user |
"""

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
    all_steps,
    as_mapping,
    is_nyl_action_step,
    jobs_of,
    load_workflow,
    steps_of,
    value_at,
)

_SECRET_OR_VARIABLE = re.compile(r"\$\{\{\s*(secrets|vars)\.(\w+)\s*\}\}")
_SETUP = "./.github/actions/nyl-setup"

# The `env` entries, actions and step names that earlier releases generated. The user has added any others.
_GENERATED_VARIABLES = (
    *("PROJECT", "STAGES", "COMMENT_KEY", "AWAITING"),
    *("OPERATION", "ENVIRONMENT", "UNIT", "REASON", "AUTHOR"),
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
    """Return `config`, the content of nyl.toml, with the settings from `files`, and the descriptions of lost edits.

    An existing [github] section is the user's decision and is not changed.
    """
    workflows = {Path(path).name: load_workflow(content) for path, content in files.items()}
    lost = [f"{name}: {edit}" for name, workflow in workflows.items() for edit in _edits_without_setting(workflow)]
    settings, lost_values = _settings(workflows)
    lost += lost_values
    valid_lines = []
    for key, value in settings.items():
        line = f"{key} = {json.dumps(value, ensure_ascii=False)}"
        try:
            load_config(f"[github]\n{line}".encode())  # Raises if nyl.toml does not accept the value.
            valid_lines.append(line)
        except NylError:
            lost.append(line)
    if valid_lines:
        existing_section = tomllib.loads(config.decode("utf-8-sig")).get("github")
        if existing_section is None:
            config = _with_github_section(config, valid_lines)
        else:
            for line in valid_lines:
                is_already_set = tomllib.loads(line).items() <= existing_section.items()
                if not is_already_set:
                    lost.append(line)
    return config, tuple(dict.fromkeys(lost))


def _with_github_section(config: bytes, valid_lines: list[str]) -> bytes:
    newline = "\r\n" if b"\r\n" in config else "\n"
    if config and not config.endswith(b"\n"):
        config += newline.encode()
    blank_line = [""] if config else []
    return config + newline.join([*blank_line, "[github]", *valid_lines, ""]).encode()


def _settings(workflows: Mapping[str, Any]) -> tuple[dict[str, Any], list[str]]:
    """Return the settings that differ from the defaults, and a description of each value that fits no setting."""
    defaults = GitHubSettings()
    jobs = [job for workflow in workflows.values() for job in jobs_of(workflow) if steps_of(job)]
    stages = str(value_at(workflows, "nyl-reconcile.yml", "env", "STAGES") or "").splitlines()
    plan_environments = value_at(workflows, "nyl-plan.yml", "jobs", "plan", "strategy", "matrix", "environment")
    schedules = value_at(workflows, "nyl-verify.yml", "on", "schedule")
    if not isinstance(schedules, list):
        schedules = []
    nyl_steps = [step for job in jobs for step in steps_of(job) if is_nyl_action_step(step)]
    # Each of these becomes a setting only if all its occurrences have the same literal value.
    candidates = {
        "runner": [value_at(job, "runs-on") for job in jobs],
        "python": [value_at(step, "with", "python-version") for step in nyl_steps],
        "verify_schedule": [value_at(schedule, "cron") for schedule in schedules],
    }
    settings: dict[str, Any] = {"stages": [" ".join(line.split()) for line in stages if line.strip()]}
    lost = []
    for key, values in candidates.items():
        distinct = list(dict.fromkeys(json.dumps(value) for value in values if value))
        if len(distinct) == 1 and "${{" not in distinct[0]:
            settings[key] = json.loads(distinct[0])
        elif distinct:
            lost.append(f"{key}: {', '.join(distinct)}")
    # A matrix of `[""]` names no environment, so one job plans them all.
    settings["separate_plans"] = plan_environments not in (None, [""])
    env_settings, lost_variables = _secrets_and_variables(workflows)
    settings |= env_settings
    default_values = {
        "stages": list(defaults.stages),
        "runner": "ubuntu-latest",
        "verify_schedule": defaults.verify_schedule,
    }
    changed = {key: value for key, value in settings.items() if value and value != default_values.get(key)}
    return changed, lost + lost_variables


def _secrets_and_variables(workflows: Mapping[str, Any]) -> tuple[dict[str, list[str]], list[str]]:
    """Return the settings `secrets` and `variables`, and a description of each `env` entry that fits neither."""
    values: dict[str, set[str]] = defaultdict(set)
    for workflow in workflows.values():
        steps = filter(_runs_nyl_or_setup, all_steps(workflow))
        for scope in (workflow, *jobs_of(workflow), *steps):
            for name, value in as_mapping(value_at(scope, "env")).items():
                is_generated = name in _GENERATED_VARIABLES or value == "${{ github.token }}"
                # A user may have pointed a generated name at a secret or variable.
                if not is_generated or _SECRET_OR_VARIABLE.search(str(value)):
                    # Normalize the spaces, so that equal expressions count as one value.
                    values[name].add(_SECRET_OR_VARIABLE.sub(r"${{ \1.\2 }}", str(value)))
    settings: dict[str, list[str]] = {"secrets": [], "variables": []}
    lost = []
    for name, (value, *others) in values.items():
        if not others and (match := _SECRET_OR_VARIABLE.fullmatch(value)):
            context, github_name = match.groups()
            entry = name if name.upper() == github_name.upper() else f"{name}={github_name}"
            settings["secrets" if context == "secrets" else "variables"].append(entry)
        else:
            lost.append(f"env {name}: " + ("differs between jobs" if others else "not a secret or variable of GitHub"))
    return settings, lost


def _runs_nyl_or_setup(step: Any) -> bool:
    """Return whether this is one of the steps with which an earlier release installed or ran nyl."""
    return is_nyl_action_step(step) or value_at(step, "uses") == _SETUP or value_at(step, "name") in _OPERATION_STEPS


def _edits_without_setting(workflow: Any) -> Iterator[str]:
    """Describe the user's edits that nyl.toml cannot express, such as an added step."""
    if workflow is None:
        yield "the whole file, which is not valid YAML"
    for job in jobs_of(workflow):
        yield from (f"`{key}` of a job" for key in ("container", "services") if value_at(job, key))
        for step in steps_of(job):
            uses = str(value_at(step, "uses") or "").partition("@")[0]
            is_generated = uses in _GENERATED_ACTIONS or value_at(step, "name") in _GENERATED_STEPS
            if not is_generated and not is_nyl_action_step(step):
                yield f"the step `{value_at(step, 'name') or uses or ' '.join(str(value_at(step, 'run')).split()[:4])}`"
            elif uses == "actions/checkout":
                added_inputs = (key for key in as_mapping(value_at(step, "with")) if key != "persist-credentials")
                yield from (f"`{key}` of checkout" for key in added_inputs)
