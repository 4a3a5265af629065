"""Run the generated workflows one job at a time, and tell the oracle what each job did."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from enum import StrEnum, auto
from functools import partial

from tests.scenarios.team import texts
from tests.scenarios.team.oracle import Oracle
from tests.scenarios.team.project import Project
from tests.scenarios.team.records import ENVIRONMENTS, Commit, Deployment, Snapshot
from tests.support.actions.events import Event
from tests.support.actions.steps import StepsRun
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
    def summary(self) -> str:
        return "\n".join(map(_summary, self.jobs.values()))

    @property
    def failure(self) -> str:
        """The summaries of the failed steps."""
        steps = [step for job in self.jobs.values() for step in job.steps]
        return texts.visible("\n".join(step.summary for step in steps if step.conclusion == "failure"))


@dataclass
class Log:
    trace: list[str] = field(default_factory=list)
    """A line for each step, run and effect."""
    transcript: list[str] = field(default_factory=list)
    """The trace with every job's log, summary and comments."""

    def add(self, line: str) -> None:
        self.trace.append(line)
        self.transcript.append(line)


class _AwaitsReview(Exception):
    pass


class Runs:
    """The repository's workflow runs."""

    def __init__(self, project: Project, api: GitHubServer, oracle: Oracle, log: Log) -> None:
        self.job_count = 0
        self.last: Run | None = None
        """The run that ended last, other than a pull request's."""
        self._project = project
        self._api = api
        self._oracle = oracle
        self._log = log
        self._runs: list[Run] = []
        self._promotion: Run | None = None

    def having(self, *states: State) -> list[Run]:
        """Return the runs in these states, oldest first, without those of pull requests."""
        return [run for run in self._runs if run.state in states and run.workflow != "nyl-plan"]

    def queue(self, run: Run) -> None:
        self._runs.append(run)
        run.event = replace(run.event, run_id=len(self._runs))

    def start(self, run: Run) -> None:
        self.queue(run)
        self.advance(run)

    def advance(self, run: Run) -> None:
        """Run the remaining jobs, until one needs a review."""
        if not run.jobs:
            run.planned = dict(self._oracle.live)
            run.overtaken = set()
        try:
            has_failed = any(job.failed for job in self._run_jobs(run))
        except _AwaitsReview:
            run.state = State.WAITING
        else:
            run.state = State.FAILED if has_failed else State.PASSED
            if run.workflow != "nyl-plan":
                self.last = run
        self._check_result(run)
        form = "".join(f" {name}={value[:24]}" for name, value in run.form.items())
        self._log.add(f"    run {run.event.run_id}, {run.workflow}{form} ({run.commit.subject}): {run.state}")

    def _run_jobs(self, run: Run) -> list[StepsRun]:
        directory = self._project.world.root / ".github/workflows"
        contexts = {"github": run.event.context("https://github.com", self._api.address)}
        runner = partial(self._project.runner, run.event, self._api, run.attempt)
        workflow = WorkflowRun(directory, runner, contexts, TOKEN, start=partial(self._job, run))
        if run.event.name == "workflow_dispatch":
            return list(workflow.dispatch(run.workflow, run.form))
        return list(workflow.trigger(run.workflow, run.event.name, "main"))

    def _job(self, run: Run, title: str, environment: str, execute: Callable[[], StepsRun]) -> StepsRun:
        if title in run.jobs:
            return run.jobs[title]
        review = self._review(run, environment)
        earlier = {comment.body for comment in self._api.comments}
        job = run.jobs[title] = execute()
        self.job_count += 1
        comments = texts.visible("\n".join(each.body for each in self._api.comments if each.body not in earlier))
        heading = f"# Run {run.event.run_id}: {title}"
        self._log.transcript += [heading, job.text, "SUMMARY", _summary(job), "COMMENTS", comments]

        if environment and run.workflow == "nyl-promote":
            self._promotion = run
        for name in ENVIRONMENTS:
            deployment = self._deployment(run, name)
            if name == environment:
                self._check_job(run, replace(deployment, review=review, report=comments or _summary(job)))
            elif deployment.after != self._oracle.live[name]:
                self._check_job(run, deployment)
        return job

    def _review(self, run: Run, environment: str) -> str:
        """Use up the run's approval if the job needs one, and return what the reviewer read."""
        self._api.reviews = run.reviews
        if environment != "prod" or self._project.is_promoted:
            return ""
        if not run.is_approved:
            raise _AwaitsReview
        run.is_approved = False
        self._api.review("reviewer", environment)
        return texts.about_production(run.summary)

    def _deployment(self, run: Run, environment: str) -> Deployment:
        origin = self._origin(run, environment)
        is_promotion = origin is not None and origin.workflow == "nyl-promote"
        return Deployment(
            environment,
            self._commit(run, environment),
            self._project.snapshot(environment),
            is_chosen=origin is not None and "revision" in origin.form,
            is_repair=run.is_repair and environment == run.environment,
            is_automatic=run.event.name == "push" and environment == "dev",
            promotion=origin.summary if is_promotion else "",
            promotion_advice=origin.advice if is_promotion else "",
            advice=run.advice if environment == run.environment else "",
            approves=bool(run.form.keys() & {"digests", "id", "teardown"}),
            is_deliberate=run.is_deliberate,
            overtaken=frozenset((origin or run).overtaken),
            planned=run.planned[environment].resources,
        )

    def _origin(self, run: Run, environment: str) -> Run | None:
        """Return the run that selected the commit. In a promoted environment, an approval continues a promotion."""
        if environment in self._project.following or run.workflow in ("nyl-operate", "nyl-promote"):
            return run
        return self._promotion

    def _commit(self, run: Run, environment: str) -> Commit:
        origin = self._origin(run, environment)
        if origin is None:
            return self._project.commits[0]
        if origin.is_reapply or (origin.workflow == "nyl-promote" and "revision" not in origin.form):
            # nyl selects the commit, and the summary names it.
            return self._project.find(texts.source_commit(origin.summary) or origin.commit.sha)
        return origin.commit

    def _check_job(self, run: Run, deployment: Deployment) -> None:
        if deployment.after.token != self._oracle.live[deployment.environment].token:
            self._log.add(f"      {deployment.environment}: {deployment.after.token}")
        changes = self._oracle.job_ended(deployment)
        if changes:
            self._log.add(f"      {deployment.environment}: {changes}")
        if changes or deployment.is_chosen:
            for other in set(self._runs) - {run}:
                other.overtaken.add(deployment.environment)

    def _check_result(self, run: Run) -> None:
        is_tip = run.commit == self._project.tip
        if run.workflow == "nyl-verify":
            self._oracle.verified(has_passed=run.state is State.PASSED)
        elif run.is_reapply:
            self._check_reapply(run)
        elif run.state is State.FAILED:
            is_new_merge = run.event.name == "push" and run.attempt == 1
            if is_new_merge and is_tip and not run.reviews:
                self._oracle.merge_failed(run.commit)
        elif is_tip or not any("SUPERSEDED" in job.text for job in run.jobs.values()):
            for name in sorted(self._shown_as_deployed(run)):
                self._oracle.passed(name, self._commit(run, name), is_chosen="revision" in run.form)
                self._check_secret(run, name)

    def _check_reapply(self, run: Run) -> None:
        is_current = run.event.sha == self._project.tip.sha and run.environment not in run.overtaken
        if is_current and run.state is not State.WAITING:
            self._oracle.reapplied(run.environment, has_passed=run.state is State.PASSED)
        if run.state is State.PASSED:
            self._check_secret(run, run.environment)

    def _check_secret(self, run: Run, environment: str) -> None:
        if run.event.sha == self._project.tip.sha:
            self._oracle.passed_with_newest_secret(environment)

    def _shown_as_deployed(self, run: Run) -> set[str]:
        """Return the environments that must match the commit of a run that has not failed."""
        environments = set()
        # A promoted environment has no stage, so even `nyl-approve` deploys nothing else.
        if "revision" in run.form or (self._project.is_promoted and run.environment == "prod"):
            environments = {run.environment}
        elif run.workflow in ("nyl-reconcile", "nyl-approve"):
            environments = set(self._project.following) - run.overtaken - set(run.form.get("skip", "").split())
        if run.state is State.WAITING:
            environments.discard("prod")
        return environments


def _summary(job: StepsRun) -> str:
    return texts.visible("".join(step.summary for step in job.steps))
