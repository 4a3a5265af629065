"""The steps of two teams and their platform."""

from tests.scenarios.team import texts
from tests.scenarios.team.people import People
from tests.scenarios.team.pipelines.oracle import PipelineOracle
from tests.scenarios.team.pipelines.project import CHANGES, SharedProject
from tests.scenarios.team.pipelines.records import ENVIRONMENTS, PIPELINES, PLATFORM, pipeline_of
from tests.scenarios.team.pipelines.runs import PipelineRuns
from tests.scenarios.team.records import Commit
from tests.scenarios.team.scheduler import Log, State
from tests.support.servers.github_server import GitHubServer

COMMITTING = {"push": 5, "ship": 3, "skip": 1, "queue": 0.7, "slow": 1}
"""The steps that take a change, with their weights in a random history."""
PIPELINE_STEPS = frozenset(
    {
        *(f"{step}:{change}" for step in COMMITTING for change in CHANGES),
        *(f"{step}:{environment}" for step in ("hold", "resume", "rollback") for environment in ENVIRONMENTS),
        *(f"retry:{pipeline}" for pipeline in PIPELINES),
        *("start", "approve", "approve:oldest", "reject", "follow", "promote"),
    }
)


class Teams(People):
    def __init__(self, project: SharedProject, api: GitHubServer, log: Log) -> None:
        oracle = PipelineOracle(project.tip, {name: project.snapshot(name) for name in ENVIRONMENTS}, project.promoted)
        super().__init__(project, api, oracle, PipelineRuns(project, api, oracle, log))

    # Steps

    def slow(self, change: str) -> None:
        """Push a commit whose run plans now, and deploys at the step `start`."""
        self.skip(change)
        self._deploy_tip(is_queued=True)
        self.runs.advance(self.runs.having(State.QUEUED)[-1], only_first_job=True)

    def reject(self) -> None:
        if waiting := self.runs.having(State.WAITING):
            self.runs.reject(waiting[-1])

    def hold(self, environment: str) -> None:
        self._operate("hold", environment, unit=pipeline_of(environment))

    def resume(self, environment: str) -> None:
        self._operate("resume", environment, unit=pipeline_of(environment))

    def rollback(self, environment: str) -> None:
        if commit := self.rollback_target(environment):
            self._operate("deploy", environment, revision=commit.sha)

    def promote(self) -> None:
        if self.project.promoted:
            self._run_approved("nyl-promote", {"path": PLATFORM})

    def follow(self) -> None:
        if advice := self.approval():
            self._dispatch(advice.workflow, advice.form, self.runs.last.failure)

    def retry(self, pipeline: str) -> None:
        if advice := self.retries().get(pipeline):
            self._dispatch(advice.workflow, advice.form)

    # What the teams see

    def rollback_target(self, environment: str) -> Commit | None:
        *earlier, current = self.runs.complete[environment]
        return next((commit for commit in reversed(earlier) if current.is_after(commit)), None)

    def can_promote(self) -> bool:
        live = self.oracle.live
        return any(live[name] != live["platform-staging"] for name in self.project.promoted)

    def approval(self) -> texts.Advice | None:
        """Return the approval that the last run asks for. One with a digest takes precedence."""
        if not self.has_failure():
            return None
        options = texts.advice_in(self.runs.last.failure)
        approvals = [advice for advice in options if advice.workflow == "nyl-approve" and advice.form]
        return max(approvals, key=lambda advice: advice.has_digest, default=None)

    def retries(self) -> dict[str, texts.Advice]:
        """Return the retries that the newest merge's run printed."""
        merges = [run for run in self.runs.having(*State) if run.event.name == "push"]
        return texts.retries_in(merges[-1].summary) if merges else {}

    def _operate(self, operation: str, environment: str, **form: str) -> None:
        form |= {"operation": operation, "environment": environment, "reason": "Outage"}
        self._run_approved("nyl-operate", form)

    def _run_approved(self, workflow: str, form: dict[str, str]) -> None:
        """Run a workflow, which its reviewer approves immediately."""
        self._dispatch(workflow, form)
        if self.runs.having(*State)[-1].waiting:
            self.approve()
