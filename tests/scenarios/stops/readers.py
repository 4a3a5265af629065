"""People who do what a fix says, at a terminal or on GitHub."""

import json
import re
import shlex
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from nyl.project.scaffold.workflow_check import LOCAL_ACTION
from tests.scenarios.stops.project import Project, disk_of
from tests.support.actions.events import Event, workflow_dispatch
from tests.support.actions.runner import ACTION, ActionsRunner
from tests.support.actions.steps import StepsRun
from tests.support.actions.workflows import WorkflowRun, artifact_actions
from tests.support.environment import nyl_executable
from tests.support.manual import run_in_terminal

_ALTERNATIVE = re.compile(
    r"[,;] (?:or|otherwise|if the two|if the script|restore it|to tear it down anyway|to stop managing)\b"
)
_COMMAND = r"`(?P<command>(?:nyl|git) [^`]+)`"
_WORKFLOW = r"the \[`(?P<workflow>[\w-]+)`\]\([^)]+\) workflow"
_INPUTS = r"(?: with (?P<inputs>(?:(?:, )?`[\w-]+: [^`]+`)+))?"
_STEP = re.compile(f"{_COMMAND}|{_WORKFLOW}{_INPUTS}")
_PRINTED = re.compile(r'`(nyl\s[^`]+)`|"(nyl [^"]+)"|^  (nyl \w+ (?:-e|\S+ --).*?)(?: &&)?$', re.MULTILINE)
"""A command in a sentence, as a JSON string, or on its own line."""
_DEPLOYING = ("reconcile", "teardown")


@dataclass
class Reader:
    """Someone at a terminal. Every step fails if it destroys something whose plan the reader has not seen."""

    project: Project
    environment: str
    requested: tuple[str, ...] = ()
    """The units whose teardown was requested or started before the stop, and therefore needs no review."""
    seen: str = ""
    output: str = ""
    """The output of the last step."""
    report: dict[str, Any] | None = None
    """The JSON report of the last step, if that was a reconcile or a teardown."""
    destroyed: list[str] = field(default_factory=list)
    steps: list[str] = field(default_factory=list)

    def deploy(self) -> None:
        """Deploy the environment as usual."""
        self.run(f"nyl reconcile -e {self.environment}")

    def fix(self, unit: str) -> str:
        """Return the first fix that the last step printed for a unit."""
        found = re.search(rf"^\w+ NYL-[\w-]+ \((?:\w+/)?{unit}\).*\n(?:  .*\n)*?  fix: (.*)", self.output, re.MULTILINE)
        assert found, f"no fix for {unit}:\n{self.output}"
        return found[1]

    def follow(self, fix: str, unit: str, alternative: int = 0) -> None:
        """Take the steps of one of a fix's alternatives, and deploy again unless the last step reported the unit."""
        self.steps.append(f"fix: {fix}")
        self.report = None
        for step in _STEP.finditer(_ALTERNATIVE.split(fix)[alternative]):
            self.take(step)
        if self.report is None or not self.unit(unit):
            self.deploy()

    def take(self, step: re.Match[str]) -> None:
        """Take one step of a fix."""
        assert step["command"], f"a terminal cannot run {step[0]}"
        self.run(self.filled(step["command"]))

    def run(self, line: str) -> None:
        """Run a command."""
        self.steps.append(line)
        program, *arguments = shlex.split(line)
        self.report = None
        if program == "git":
            self.project.git(*arguments)
            return
        file = self.project.tmp / "report.json"
        reports = [f"--report=json:{file}"] if arguments[0] in _DEPLOYING else []
        call = self.project.nyl(*arguments, *reports, exits=None)
        assert "NYL-USAGE" not in call.stderr, "\n".join([*self.steps, call.stderr])
        self.check_destructions()
        self.read(call.stdout + call.stderr)
        if reports:
            self.report = json.loads(file.read_text())

    def run_in_terminal(self, line: str) -> None:
        """Run a nyl command whose output is not piped."""
        self.steps.append(line)
        script = shlex.quote(str(nyl_executable())) + line.removeprefix("nyl")
        _, output = run_in_terminal(script, self.project.project, self.project.environ)
        self.read(output)

    def commands(self) -> list[str]:
        """Return the last step's printed commands, without mere names such as `nyl hold`."""
        printed = ("".join(groups).split() for groups in _PRINTED.findall(self.output.replace("\\\n", "")))
        return [" ".join(words) for words in printed if len(words) > 2]

    def read(self, output: str) -> None:
        """Take note of a step's output."""
        self.output = output
        self.seen += output

    def check_destructions(self) -> None:
        """Fail if a plan that the reader has not seen has destroyed something."""
        self.destroyed = self.project.destroyed()
        unrequested = [plan for plan in self.destroyed if disk_of(plan) not in self.requested]
        unseen = [plan for plan in unrequested if plan not in self.seen]
        assert not unseen, "\n".join([*self.steps, f"destroyed without a plan: {unseen}"])

    def filled(self, text: str) -> str:
        """Fill in the placeholders. A digest comes from the last step's output."""
        for unit in re.findall(r"(\w+)=<digest>", text):
            text = text.replace(f"{unit}=<digest>", f"{unit}={self.digest(unit)}")
        return text.replace("<text>", "checked")

    def digest(self, unit: str) -> str:
        """Return a unit's digest in the last step's output."""
        found = re.search(rf"\b{unit}=(sha256:\w+)", self.output)
        assert found, "\n".join([*self.steps, f"no digest of {unit} in:", self.output])
        return found[1]

    def unit(self, name: str) -> dict[str, Any]:
        """Return a unit of the last report, or {} if the report does not list it."""
        assert self.report is not None, "\n".join([*self.steps, self.output])
        return dict(self.report["environments"][self.environment]["units"].get(name, {}))


@dataclass
class WorkflowReader(Reader):
    """Someone who reads job summaries and starts workflows. No reviewer gates them, so only earlier runs show plans."""

    api: str = ""
    workflow: str = ""
    """The workflow of the last step."""

    def deploy(self) -> None:
        self.dispatch("nyl-reconcile")

    def fix(self, unit: str) -> str:
        found = re.search(rf"- \*\*NYL-[\w-]+\*\* `(?:\w+/)?{unit}`: .*<br>Fix: (.*)", self.output)
        assert found, f"no fix for {unit}:\n{self.output}"
        return found[1]

    def take(self, step: re.Match[str]) -> None:
        inputs = dict(re.findall(r"`([\w-]+): ([^`]+)`", self.filled(step["inputs"] or "")))
        if inputs.get("id") == "<digest>":
            inputs["id"] = self.digest(inputs["unit"])
        is_summary = step.string[: step.start()].endswith("the summary of ")
        if step["command"]:
            assert step["command"].split()[1] in ("plan", "status", "attest"), f"{step[0]} bypasses the reviewers"
            super().take(step)
        elif not is_summary or step["workflow"] != self.workflow:
            self.dispatch(step["workflow"], **inputs)

    def dispatch(self, workflow: str, **form: str) -> None:
        """Run a workflow to its end, and read the summary of its last job."""
        self.steps.append(f"{workflow} {form}")
        self.workflow = workflow
        self.report = None
        run = WorkflowRun(self.project.root / ".github/workflows", self.runner, self.runner().contexts(""))
        summaries = []
        for job in run.dispatch(workflow, form):
            self.check_destructions()
            summaries.append(self._summary(job))
            self._keep_report(job)
        self.seen += "".join(summaries)
        self.output = summaries[-1]

    def use_action(self, **inputs: str) -> None:
        """Run a step that uses the Action."""
        self.steps.append(f"action {inputs}")
        self.workflow = ""
        job = self.runner().run_action(**inputs)
        self.check_destructions()
        self.read(self._summary(job))
        self._keep_report(job)

    def _summary(self, job: StepsRun) -> str:
        rejected = [step for step in job.steps if step.code == 1 and not step.outputs.get("report")]
        assert not rejected, "\n".join([*self.steps, job.text])
        return "".join(step.summary for step in job.steps)

    def _keep_report(self, job: StepsRun) -> None:
        for file in filter(None, (step.outputs.get("report") for step in job.steps)):
            report = json.loads(Path(file).read_text())
            if report["kind"] in ("ReconcileReport", "TeardownReport"):
                self.report = report

    def runner(self, event: Event | None = None) -> ActionsRunner:
        """Return the runner of a job, by default in a manually started run."""
        project = self.project
        return ActionsRunner(
            project.tmp,
            project.root,
            project.environ,
            event or workflow_dispatch(self._head()),
            actions={LOCAL_ACTION: ACTION},
            stand_ins=artifact_actions(project.tmp),
            # Without a token, nyl sends no requests.
            variables={"GITHUB_API_URL": self.api} if self.api else {},
            is_warm=True,
        )

    def _head(self) -> str:
        return (self.project.root / ".git/refs/heads/main").read_text().strip()
