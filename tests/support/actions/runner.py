"""A runner of GitHub Actions, as far as the Action and the workflows need one.

It runs the steps of a composite action or of a workflow's job in their order: `run:` scripts in the shell and with the
files that the runner gives them, local actions by their steps, and other actions by stand-ins that report what they put
out. Nothing of nyl is replaced.
"""

import json
import os
import shutil
import subprocess
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import yaml

from scripts.action_digest import digest_of
from tests.support.actions.events import Event
from tests.support.actions.expressions import Contexts, Status
from tests.support.actions.files import RunnerFiles
from tests.support.actions.forked import finish_step, install_stub
from tests.support.actions.masks import job_secrets, unmasked
from tests.support.actions.steps import STAND_INS, Inputs, StandIn, StepRun, StepsRun
from tests.support.environment import nyl_executable
from tests.support.process.warm import release_forks, warm_forks

SECONDS = 120.0
ACTION = Path(__file__).parents[3]
"""The directory of this project's own action.yml."""
NO_API = "http://127.0.0.1:0"
"""The API's address unless a test serves one. No server can listen on port 0, so a request fails immediately."""

_ACTION_RUN = 'exec "$RUNNER_TEMP/nyl-program/nyl" action run 2>&1'
_READ_ONLY = ("wait", "status")
"""The Action's commands whose results no later step reads."""
_SHELLS = {
    None: ("bash", "-e"),
    "bash": ("bash", "--noprofile", "--norc", "-e", "-o", "pipefail"),
    "sh": ("sh", "-e"),
}


@dataclass
class _Scope:
    """What the steps of one action or job see."""

    values: dict[str, Any]
    env: dict[str, str]
    run: StepsRun = field(default_factory=StepsRun)
    cancelled: bool = False

    def contexts(self) -> Contexts:
        steps = {
            each.id: {"outputs": each.outputs, "outcome": each.outcome, "conclusion": each.conclusion}
            for each in self.run.steps
            if each.id
        }
        values = {**self.values, "steps": steps, "env": self.env}
        return Contexts(values, Status(self.run.failed, self.cancelled))


class ActionsRunner:
    """Runs steps in a workspace, for one event.

    `environ` is what the machine has. `actions` says where actions that are not stand-ins lie, by the name before `@`.
    Unless `installs`, the Action finds the nyl of the tests already installed.

    If `is_warm`, the Action forks the warm nyl process, and steps that only wait or show the status are skipped. That
    is several times faster. Scripts then need `nyl` on the machine's PATH. If `is_forked`, every step and script
    runs, and only `nyl action run` is a fork. A warm runner can use an installed `release` of nyl instead of this one.
    """

    def __init__(
        self,
        tmp: Path,
        workspace: Path,
        environ: Mapping[str, str],
        event: Event,
        *,
        actions: Mapping[str, Path] | None = None,
        stand_ins: Mapping[str, StandIn] | None = None,
        variables: Mapping[str, str] | None = None,
        installs: bool = False,
        is_warm: bool = False,
        is_forked: bool = False,
        release: Path | None = None,
    ) -> None:
        self.temp = tmp / "runner-temp"
        self.temp.mkdir(parents=True, exist_ok=True)
        self.workspace = workspace
        self.event = event
        self.actions = {"./": ACTION, ".": ACTION, **(actions or {})}
        defaults = {name: each for name, each in STAND_INS.items() if name not in (actions or {})}
        self.stand_ins = {**defaults, **(stand_ins or {})}
        self.installs = installs
        self.is_warm = is_warm
        self.is_forked = is_forked
        self._release = release
        self._machine = dict(environ)
        self._job_variables = dict(variables or {})
        """What the job sets, such as GITHUB_API_URL for a server of the test."""
        self._paths: list[str] = []
        self._exported: dict[str, str] = {}

    def run_action(self, folder: Path = ACTION, *, token: str = "", **inputs: str) -> StepsRun:
        """Runs a composite action. Inputs are named as in action.yml, with `_` for `-`."""
        given = {name.replace("_", "-"): value for name, value in inputs.items()}
        return self._composite(folder, given, {}, self.contexts(token))

    def run_job(
        self,
        workflow: Path,
        job: str,
        *,
        token: str = "",
        inputs: Mapping[str, str] | None = None,
        needs: Mapping[str, Any] | None = None,
        matrix: Mapping[str, Any] | None = None,
        secrets: Mapping[str, str] | None = None,
        variables: Mapping[str, str] | None = None,
    ) -> StepsRun:
        """Runs one job of a workflow; nothing of it where its `if:` does not hold."""
        document = load(workflow)
        reported = document["jobs"][job]
        values = self.contexts(token) | {
            "inputs": dict(inputs or {}),
            "needs": {name: {"result": "success", **each} for name, each in (needs or {}).items()},
            "matrix": dict(matrix or {}),
            "secrets": {"GITHUB_TOKEN": token, **(secrets or {})},
            "vars": dict(variables or {}),
            "job": {"status": "success"},
        }
        values["github"]["job"] = job
        scope = _Scope(values, {})
        for env in (document.get("env", {}), reported.get("env", {})):
            scope.env |= _filled(env, scope.contexts())
        if not scope.contexts().holds(reported.get("if")):
            return scope.run
        defaults = {**_shell_defaults(document), **_shell_defaults(reported)}
        for step in reported["steps"]:
            self._step({**defaults, **step} if "run" in step else step, scope)
        masked = list(job_secrets([document.get("env"), reported], values["secrets"]).values())
        masked += [each.data for step in scope.run.steps for each in step.log.commands if each.name == "add-mask"]
        scope.run.outputs = unmasked(_filled(reported.get("outputs", {}), scope.contexts()), masked)
        return scope.run

    def contexts(self, token: str) -> dict[str, Any]:
        """Return the `github` and `runner` contexts."""
        server = self._job_variables.get("GITHUB_SERVER_URL", "https://github.com")
        api = self._job_variables.get("GITHUB_API_URL", NO_API)
        github = self.event.context(server, api) | {"workspace": str(self.workspace), "token": token}
        runner = {"temp": str(self.temp), "os": "Linux", "arch": "X64", "tool_cache": str(self.temp / "tools")}
        return {"github": github, "runner": runner}

    def _composite(self, folder: Path, given: Inputs, env: Mapping[str, str], values: Mapping[str, Any]) -> StepsRun:
        if folder == ACTION and not (self.installs or self.is_warm):
            folder = self._action_without_sources()
        document = load(next(each for each in (folder / "action.yml", folder / "action.yaml") if each.exists()))
        declared: Mapping[str, Any] = document.get("inputs", {})
        unknown = set(given) - set(declared)
        assert not unknown, f"{folder.name}/action.yml has no input {', '.join(sorted(unknown))}"
        contexts = Contexts(values)
        inputs = {name: given.get(name, contexts.fill(str(each.get("default", "")))) for name, each in declared.items()}
        scope = _Scope(
            {**values, "inputs": inputs, "github": {**values["github"], "action_path": str(folder)}}, {**env}
        )
        for step in document["runs"]["steps"]:
            if not (self.is_warm and folder in (ACTION, self._release)) or step.get("run") == _ACTION_RUN:
                self._step(step, scope)
        outputs = {name: each["value"] for name, each in document.get("outputs", {}).items()}
        scope.run.outputs = _filled(outputs, scope.contexts())
        return scope.run

    def _action_without_sources(self) -> Path:
        """Copy the files that an installed action needs, so that each step need not hash the whole repository."""
        directory = self.temp / "action"
        (directory / "scripts").mkdir(parents=True, exist_ok=True)
        for name in ("action.yml", "scripts/action_digest.py"):
            shutil.copy(ACTION / name, directory / name)
        program = self.temp / f"nyl-{digest_of(directory)}" / "bin" / "nyl"
        if not program.exists():
            program.parent.mkdir(parents=True)
            if self.is_forked:
                install_stub(program, self.temp)
            else:
                program.symlink_to(nyl_executable())
        return directory

    def _step(self, step: Mapping[str, Any], scope: _Scope) -> None:
        contexts = scope.contexts()
        name = contexts.fill(str(step.get("name", "")))
        if not contexts.holds(step.get("if")):
            scope.run.steps.append(StepRun(step.get("id", ""), name, "skipped", "skipped"))
            return
        env = {**scope.env, **self._exported, **_filled(step.get("env", {}), contexts)}
        done = self._script(step, name, env, contexts) if "run" in step else self._uses(step, name, env, scope)
        if done.outcome == "failure" and contexts.fill(step.get("continue-on-error", "")) == "true":
            done.conclusion = "success"
        scope.run.steps.append(done)

    def _uses(self, step: Mapping[str, Any], name: str, env: Mapping[str, str], scope: _Scope) -> StepRun:
        action = str(step["uses"]).partition("@")[0]
        inputs = _filled(step.get("with", {}), scope.contexts())
        if action == "actions/upload-artifact" and not inputs.get("path"):  # The action requires this input.
            return StepRun(step.get("id", ""), name, "failure", "failure")
        if action in self.stand_ins:
            return StepRun(step.get("id", ""), name, "success", "success", self.stand_ins[action](inputs))
        assert action in self.actions, f"no stand-in for {action}"
        if self.is_warm and inputs.get("command") in _READ_ONLY and "require-stages-for" not in inputs:
            return StepRun(step.get("id", ""), name, "success", "success")
        inner = self._composite(self.actions[action], inputs, env, scope.values)
        outcome = "failure" if inner.failed else "success"
        lines = [line for each in inner.steps for line in each.lines]
        code = next((each.code for each in inner.steps if each.conclusion == "failure"), 0)
        summary = "".join(each.summary for each in inner.steps)
        return StepRun(step.get("id", ""), name, outcome, outcome, inner.outputs, code, lines, summary)

    def _script(self, step: Mapping[str, Any], name: str, env: Mapping[str, str], contexts: Contexts) -> StepRun:
        files = RunnerFiles.create(self.temp / "file-commands" / uuid.uuid4().hex)
        script = files.folder / "script.sh"
        script.write_text(contexts.fill(step["run"]))
        directory = self.workspace / contexts.fill(str(step.get("working-directory", ".")))
        variables = {**self._variables(contexts), **env, **files.variables()}
        variables["PATH"] = os.pathsep.join([*self._paths, self._machine["PATH"]])
        if self.is_warm and step["run"] == _ACTION_RUN:
            # The Action's launcher, which a warm run skips, unsets these.
            empty = {name for name in variables.get("NYL_ACTION_PASSED", "").split() if not variables.get(name)}
            variables = {name: value for name, value in variables.items() if name not in empty}
            forks = release_forks(self._release) if self._release else warm_forks()
            call = forks.wait(forks.start(["action", "run"], cwd=directory, environ=variables), SECONDS)
            code, output = call.code, call.stdout + call.stderr
        else:
            code, output = self._shell(step, script, directory, variables)
        self._exported |= files.environment()
        self._paths = [*reversed(files.paths()), *self._paths]
        outcome = "failure" if code else "success"
        lines = output.splitlines()
        return StepRun(step.get("id", ""), name, outcome, outcome, files.outputs(), code, lines, files.summary())

    def _shell(
        self, step: Mapping[str, Any], script: Path, directory: Path, variables: Mapping[str, str]
    ) -> tuple[int, str]:
        process = subprocess.Popen(
            [*_SHELLS[step.get("shell")], str(script)],
            cwd=directory,
            env=variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        output, _ = process.communicate(timeout=SECONDS)
        return finish_step(self.temp, directory, SECONDS) or (process.returncode, output.decode(errors="replace"))

    def _variables(self, contexts: Contexts) -> dict[str, str]:
        """The machine's variables, and those that the runner sets for every step."""
        github = contexts.values["github"]
        event = self.temp / "event.json"
        event.write_text(json.dumps(github["event"]))
        names = {name: value for name, value in github.items() if name not in ("event", "token")}
        return {
            **self._machine,
            **{f"GITHUB_{name.upper()}": str(value) for name, value in names.items()},
            **{f"RUNNER_{name.upper()}": str(value) for name, value in contexts.values["runner"].items()},
            "GITHUB_ACTIONS": "true",
            "CI": "true",
            "GITHUB_EVENT_PATH": str(event),
            **self._job_variables,
        }


def load(file: Path) -> dict[str, Any]:
    """Read a workflow or an action. Every scalar stays a string, as `on` must."""
    document = json.loads(_as_json(file.read_text(encoding="utf-8")))
    assert isinstance(document, dict)
    return document


@cache
def _as_json(text: str) -> str:
    """Every step reads action.yml. JSON is much faster to parse, and each caller still gets its own copy."""
    return json.dumps(yaml.load(text, yaml.CBaseLoader))


def _filled(texts: Mapping[str, Any], contexts: Contexts) -> dict[str, str]:
    return {name: contexts.fill(str(value)) for name, value in texts.items()}


def _shell_defaults(document: Mapping[str, Any]) -> dict[str, str]:
    return dict(document.get("defaults", {}).get("run", {}))
