"""Run the generated workflows one job at a time, with their queue, reviews and deployments."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from enum import StrEnum, auto
from functools import partial
from itertools import islice

from tests.scenarios.team import texts
from tests.scenarios.team.project import DeployedProject
from tests.scenarios.team.records import Commit, Snapshot
from tests.support.actions.events import Event
from tests.support.actions.steps import StepsRun, Stop
from tests.support.actions.workflows import WorkflowRun
from tests.support.servers.github_server import TOKEN, GitHubServer


class State(StrEnum):
    QUEUED = auto()
    WAITING = auto()
    REJECTED = auto()
    FAILED = auto()
    PASSED = auto()


@dataclass(eq=False)
class Run:
    """A workflow run. It keeps its finished jobs, so that it can continue after a review or rerun the failed ones.

    `Deployment` describes the fields that both classes have.
    """

    workflow: str
    event: Event
    commit: Commit
    """The commit that the form names, or else the event's."""
    advice: str = ""
    is_deliberate: bool = False
    is_repair: bool = False
    attempt: int = 1
    state: State = State.QUEUED
    is_approved: bool = False
    jobs: dict[str, StepsRun] = field(default_factory=dict)
    waiting: dict[str, list[str]] = field(default_factory=dict)
    """The environments at whose gate a job waits, with the states of its deployment."""
    reviews: list[dict[str, object]] = field(default_factory=list)
    planned: dict[str, Snapshot] = field(default_factory=dict)
    overtaken: set[str] = field(default_factory=set)

    @property
    def form(self) -> dict[str, str]:
        return self.event.payload.get("inputs", {})

    @property
    def environment(self) -> str | None:
        """The environment that a person started the run for."""
        return "prod" if self.workflow == "nyl-promote" else self.form.get("environment")

    @property
    def is_reapply(self) -> bool:
        return self.form.get("operation") == "reapply"

    @property
    def is_rollback(self) -> bool:
        return self.form.get("operation") == "rollback"

    @property
    def is_undo(self) -> bool:
        return self.is_rollback and "revision" not in self.form

    @property
    def is_chosen(self) -> bool:
        return self.is_rollback or "revision" in self.form

    @property
    def approves(self) -> bool:
        return bool(self.form.keys() & {"digests", "id", "teardown"})

    @property
    def summary(self) -> str:
        return "\n".join(map(_summary, self.jobs.values()))

    @property
    def failure(self) -> str:
        """The summaries of the failed steps."""
        steps = [step for job in self.jobs.values() for step in job.steps]
        # The step that refuses a rollback has `continue-on-error`, and a later one fails its job.
        failed = [step for step in steps if (step.outcome if self.is_rollback else step.conclusion) == "failure"]
        return texts.visible("\n".join(step.summary for step in failed))


@dataclass
class Log:
    trace: list[str] = field(default_factory=list)
    """A line for each step, run and effect."""
    transcript: list[str] = field(default_factory=list)
    """The trace with every job's log, summary and comments."""

    def add(self, line: str) -> None:
        self.trace.append(line)
        self.transcript.append(line)


@dataclass(frozen=True)
class EndedJob:
    environment: str
    """The GitHub environment, if the job has one."""
    has_failed: bool
    review: str
    """The run's summary when the required reviewer approved the job."""
    report: str


class Scheduler(ABC):
    """The repository's workflow runs. A subclass reports them to its oracle."""

    def __init__(self, project: DeployedProject, api: GitHubServer, log: Log) -> None:
        self.job_count = 0
        self.last: Run | None = None
        """The run that ended last, other than a pull request's."""
        self._project = project
        self._api = api
        self._log = log
        self._runs: list[Run] = []

    def having(self, *states: State) -> list[Run]:
        """Return the runs in these states, oldest first, without those of pull requests."""
        return [run for run in self._runs if run.state in states and run.workflow != "nyl-plan"]

    def queue(self, run: Run) -> None:
        self._runs.append(run)
        run.event = replace(run.event, run_id=len(self._runs))

    def start(self, run: Run) -> None:
        self.queue(run)
        self.advance(run)

    def advance(self, run: Run, *, only_first_job: bool = False) -> None:
        """Run the remaining jobs, except those that need a review and their later stages."""
        if not run.jobs:
            self._run_started(run)
        jobs = list(islice(self._run_jobs(run), 1 if only_first_job else None))
        if only_first_job:
            run.state = State.QUEUED
        elif run.waiting:
            run.state = State.WAITING
        else:
            run.state = State.FAILED if any(job.failed for job in jobs) else State.PASSED
            if run.workflow != "nyl-plan":
                self.last = run
        self._check_result(run)
        form = "".join(f" {name}={value[:24]}" for name, value in run.form.items())
        self._log.add(f"    run {run.event.run_id}, {run.workflow}{form} ({run.commit.subject}): {run.state}")

    def reject(self, run: Run) -> None:
        """Reject the jobs that wait for a review."""
        for states in run.waiting.values():
            states.append("failure")
        run.waiting.clear()
        run.state = State.REJECTED

    @abstractmethod
    def _run_started(self, run: Run) -> None:
        """Called before a run's first job."""

    @abstractmethod
    def _job_ended(self, run: Run, job: EndedJob) -> None:
        """Called after each job."""

    @abstractmethod
    def _check_result(self, run: Run) -> None:
        """Called whenever a run ends or starts to wait."""

    def _run_jobs(self, run: Run) -> Iterator[StepsRun]:
        directory = self._project.world.root / ".github/workflows"
        contexts = {"github": run.event.context("https://github.com", self._api.address)}
        runner = partial(self._project.runner, run.event, self._api, run.attempt)
        workflow = WorkflowRun(directory, runner, contexts, TOKEN, start=partial(self._job, run))
        if run.event.name == "workflow_dispatch":
            return workflow.dispatch(run.workflow, run.form)
        return workflow.trigger(run.workflow, run.event.name, "main")

    def _job(self, run: Run, title: str, environment: str, execute: Callable[[], StepsRun]) -> StepsRun:
        if title in run.jobs:
            return run.jobs[title]
        # `WorkflowRun` would create another deployment each time that a run continues.
        if environment and environment not in run.waiting:
            run.waiting[environment] = self._api.deployment(environment, "waiting").states
        self._api.reviews = run.reviews
        review = ""
        if environment in self._project.reviewed:
            if not run.is_approved:
                return StepsRun(stop=Stop.PENDING)
            run.is_approved = False
            self._api.review("reviewer", environment)
            review = run.summary

        earlier = {comment.body for comment in self._api.comments}
        job = run.jobs[title] = execute()
        self.job_count += 1
        if environment:
            run.waiting.pop(environment).append("failure" if job.failed else "success")
        comments = texts.visible("\n".join(each.body for each in self._api.comments if each.body not in earlier))
        heading = f"# Run {run.event.run_id}: {title}"
        self._log.transcript += [heading, job.text, "SUMMARY", _summary(job), "COMMENTS", comments]
        self._job_ended(run, EndedJob(environment, job.failed, review, comments or _summary(job)))
        return job


def _summary(job: StepsRun) -> str:
    return texts.visible("".join(step.summary for step in job.steps))
