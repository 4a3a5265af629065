"""Open and merge a case's pull requests, and run the generated workflows for them."""

import itertools
import traceback
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from tests.scenarios.routine.cases import Case, Change
from tests.scenarios.routine.production import read_production
from tests.scenarios.routine.project import Project
from tests.scenarios.routine.verdicts import Verdict, asks_for_review
from tests.scenarios.team.texts import visible
from tests.support.actions import events
from tests.support.actions.workflows import WorkflowRun
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN, GitHubServer, serve_github


@dataclass
class Result:
    case: Case
    verdicts: list[Verdict] = field(default_factory=list)
    transcript: list[str] = field(default_factory=list)
    error: str = ""
    """The traceback, if a pull request's plan failed or the simulation crashed."""

    @property
    def holds(self) -> bool:
        return not self.error and not any(any(verdict.violations()) for verdict in self.verdicts)

    def describe(self) -> str:
        lines = []
        for verdict in self.verdicts:
            outcome = "deploys" if verdict.is_deployed else "STOPS"
            lines.append(f"{outcome:<8} {self.case.project:<11} {verdict.change.name}")
            if verdict.change.known_stop:
                lines.append(f"  known: {verdict.change.known_stop}")
            lines += [f"  {violation}" for violation in verdict.violations()]
        if self.error:
            lines += [f"{'ERROR':<8} {self.case.project:<11} {self.case.name}", self.error]
        return "\n".join(lines)


def play(directory: Path, case: Case, *, release: Path | None = None) -> Result:
    """Play a case. Calls with the same directory share each project's first deployment."""
    result = Result(case)
    batches = [case.changes] if case.is_pair else [(change,) for change in case.changes]
    with serve_github() as api:
        api.pulls.clear()
        api.validates = False  # It is slow, and the Action's tests validate the same requests.
        try:
            pulls = _PullRequests(Project(directory, case.project, release), api, result.transcript)
            for changes in batches:
                opened = [(pulls.open(change), change) for change in changes]
                for pull, change in opened:
                    result.verdicts.append(pulls.merge(pull, change))
        except Exception:
            # One crash must not end a long soak.
            result.error = traceback.format_exc()
    return result


class _PullRequests:
    def __init__(self, project: Project, api: GitHubServer, transcript: list[str]) -> None:
        self._project = project
        self._api = api
        self._transcript = transcript
        self._run_ids = itertools.count(1)
        self._inherited = frozenset[str]()

    def open(self, change: Change) -> Pull:
        base = self._project.tip
        pull = Pull(len(self._api.pulls) + 1, head_sha=self._project.commit(change))
        pull.enable_auto_merge(seconds_ago=1)
        self._api.pulls.append(pull)
        sha = self._project.merge(base, pull.head_sha, "Merge", squash=False)
        self._project.world.git("push", "origin", f"{sha}:refs/pull/{pull.number}/merge")
        failure = self._run("nyl-plan", events.pull_request(sha, head=pull.head_sha, base=base, number=pull.number))
        assert not failure, failure
        return pull

    def merge(self, pull: Pull, change: Change) -> Verdict:
        """Let auto-merge squash a pull request without updating its plan, and wait for its deployment."""
        before = read_production(self._project)
        plan = self._comments(pull)
        if asks_for_review(plan):
            pull.approve()
        base = self._project.tip
        sha = self._project.merge(base, pull.head_sha, f"{change.name} (#{pull.number})", squash=True)
        assert sha, f"{change.name} has a merge conflict"
        pull.state = "closed"
        pull.merge_sha = sha
        self._project.world.git("push", "origin", f"{sha}:refs/heads/main")
        failure = self._run("nyl-reconcile", events.push(sha, before=base))
        report = self._comments(pull)
        self._transcript += [f"# Comments on {change.name}", report]
        verdict = Verdict(change, before, read_production(self._project), plan, report, failure, self._inherited)
        if failure:
            self._inherited |= change.destroys
        return verdict

    def _run(self, name: str, event: events.Event) -> str:
        """Run a workflow, and return the logs of its failed jobs."""
        event = replace(event, run_id=next(self._run_ids))
        runner = partial(self._project.runner, event, self._api)
        contexts = {"github": event.context("https://github.com", self._api.address)}
        workflow = WorkflowRun(self._project.world.root / ".github/workflows", runner, contexts, TOKEN)
        failures = []
        for job in workflow.trigger(name, event.name, "main"):
            log = f"# Run {event.run_id}: {job.name}\n{job.text}"
            self._transcript.append(log)
            if job.failed:
                failures.append(log)
        return "\n".join(failures)

    def _comments(self, pull: Pull) -> str:
        return visible("\n".join(each.body for each in self._api.comments if each.number == pull.number))
