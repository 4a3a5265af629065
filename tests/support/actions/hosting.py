"""A project on a simulated GitHub, whose generated workflows run from start to end with their gates and secrets."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from itertools import count
from pathlib import Path
from tempfile import mkdtemp

from nyl.project.scaffold.workflow_check import LOCAL_ACTION
from tests.support.actions.events import Event, pull_request, push, workflow_dispatch
from tests.support.actions.runner import ACTION, ActionsRunner
from tests.support.actions.steps import StepsRun, Stop
from tests.support.actions.workflows import WorkflowRun, artifact_actions
from tests.support.servers.git_host import GitHost
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN


@dataclass
class Hosting:
    """`reviewed` lists the environments with a required reviewer, who approves every job that is not stopped."""

    host: GitHost
    reviewed: tuple[str, ...] = ()
    secrets: Mapping[str, str] = field(default_factory=dict)
    environment_secrets: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    machine: Mapping[str, str] = field(default_factory=dict)
    """More environment variables of the runners."""
    actions: Mapping[str, Path] = field(default_factory=dict)
    """More composite actions to run, such as `nyl-setup`, which is otherwise skipped."""
    at_gate: Callable[[str], object] = lambda environment: None
    """Called while a job waits at an environment's gate."""
    stops: dict[str, Stop] = field(default_factory=dict)
    """The environments whose jobs keep waiting for review, are rejected or are cancelled."""
    gates: list[str] = field(default_factory=list)
    """The environments whose gate the last run passed."""
    started: list[str] = field(default_factory=list)
    """The names of the last run's jobs."""
    jobs: list[StepsRun] = field(default_factory=list)
    """The jobs of all runs."""

    def __post_init__(self) -> None:
        self.world, self.api = self.host.world, self.host.github
        self.api.pulls = []
        self.workspace = self.world.root
        """The checkout of the last job."""
        self._run_ids = count(1)
        self._attempts: dict[int, int] = {}
        self._dispatched: list[tuple[WorkflowRun, str, Mapping[str, str], list[StepsRun]]] = []

    def propose(self, into: str = "main", fork: str | None = None) -> bool:
        """Commit the working tree, open a pull request and plan it. Return whether the run passed."""
        base, head = self.world.git("rev-parse", "HEAD"), self.world.commit(push=False)
        request = Pull(len(self.api.pulls) + 1, head, merge_sha=head)
        self.api.pulls.append(request)
        return self._plan(request, base, into, fork)

    def amend(self) -> bool:
        """Replace the newest pull request's commit, as a rebase does, and plan it. Return whether the run passed."""
        request = self.api.pulls[-1]
        self.world.git("reset", "--soft", "HEAD^")
        base = self.world.git("rev-parse", "HEAD")
        request.head_sha = request.merge_sha = self.world.commit(f"Amend {request.head_sha}", push=False)
        return self._plan(request, base, "main", None)

    def _plan(self, request: Pull, base: str, into: str, fork: str | None) -> bool:
        head = request.head_sha
        self.world.git("push", "origin", f"+{head}:refs/pull/{request.number}/merge")
        event = pull_request(head, head=head, base=base, number=request.number, into=into, fork=fork)
        return self.finish(self._trigger("nyl-plan", event, into))

    def merge(self, into: str = "main") -> bool:
        """Push the checked-out commit, which closes its pull request, and deploy it. Return whether the run passed."""
        return self.finish(self.start_merge(into))

    def start_merge(self, into: str = "main") -> Iterator[StepsRun]:
        """Push like `merge`, and return the queued run. Each `next` runs one job."""
        before = self.world.git("ls-remote", "origin", f"refs/heads/{into}").partition("\t")[0]
        self.world.git("push", "origin", f"HEAD:{into}")
        for request in self.api.pulls:
            request.state = "closed"
        event = push(self.world.git("rev-parse", "HEAD"), f"refs/heads/{into}", before=before)
        return self._trigger("nyl-reconcile", event, into)

    def finish(self, run: Iterable[StepsRun]) -> bool:
        """Run the remaining jobs, and return whether they passed."""
        self.gates, self.api.reviews = [], []
        jobs = list(run)
        self.jobs += jobs
        self.started = [job.name for job in jobs]
        return not any(job.failed for job in jobs)

    def dispatch(self, workflow: str, branch: str = "main", **form: str) -> bool:
        """Start a workflow manually, and return whether the run passed."""
        tip = self.world.git("ls-remote", "origin", f"refs/heads/{branch}").split()[0]
        event = workflow_dispatch(tip, ref=f"refs/heads/{branch}", workflow=workflow, **form)
        run, first = self._workflow_run(replace(event, workflow=workflow)), len(self.jobs)
        passed = self.finish(run.dispatch(workflow, form))
        self._dispatched.append((run, workflow, form, self.jobs[first:]))
        return passed

    def rerun(self, kept: int = 0) -> bool:
        """Repeat the last manual run, except for its first `kept` jobs. Return whether it passed."""
        run, workflow, form, jobs = self._dispatched[-1]
        number = int(run.contexts["github"]["run_id"])
        self._attempts[number] = self._attempts.get(number, 1) + 1
        results = iter(jobs[:kept])
        repeated = replace(run, start=lambda title, environment, execute: next(results, None) or execute())
        return self.finish(repeated.dispatch(workflow, form))

    def preview(self, event: Event) -> bool:
        """Run `nyl-preview` for an event, which may be old, and return whether the run passed."""
        return self.finish(self._trigger("nyl-preview", event, "main"))

    @property
    def log(self) -> str:
        """The log of the last job."""
        return self.jobs[-1].text

    def _trigger(self, workflow: str, event: Event, branch: str) -> Iterator[StepsRun]:
        return self._workflow_run(replace(event, workflow=workflow)).trigger(workflow, event.name, branch)

    def _workflow_run(self, event: Event) -> WorkflowRun:
        event = replace(event, run_id=next(self._run_ids))
        runner = partial(self._runner, event, Path(mkdtemp(prefix="artifacts-", dir=self.world.tmp)))
        first = runner()
        workflows = first.workspace / ".github/workflows"
        return WorkflowRun(
            workflows, runner, first.contexts(""), TOKEN, self.secrets, self._pass_gate, api=self.api, stops=self.stops
        )

    def _runner(self, event: Event, artifacts: Path) -> ActionsRunner:
        """Return a runner with a new clone of the event's commit."""
        runner = self.host.runner(
            event,
            # A warm runner skips the step that records the digest.
            machine={
                "PATH": self.world.environ["PATH"],
                "NYL_ACTION_JOB_TOKEN_SHA256": sha256(TOKEN.encode()).hexdigest(),
                **self.machine,
            },
            actions={LOCAL_ACTION: ACTION, **self.actions},
            stand_ins=artifact_actions(artifacts),
            attempt=self._attempts.get(event.run_id, 1),
            is_warm=True,
        )
        self.world.git("fetch", self.world.origin, event.sha, cwd=runner.workspace)
        # Like actions/checkout, create the event's branch at its commit.
        branch = event.ref.removeprefix("refs/heads/")
        head = ("--detach",) if branch == event.ref else ("-B", branch)
        self.world.git("checkout", *head, event.sha, cwd=runner.workspace)
        self.workspace = runner.workspace
        return runner

    def _pass_gate(self, environment: str) -> Mapping[str, str]:
        self.gates.append(environment)
        self.at_gate(environment)
        if environment in self.reviewed:
            self.api.review("mona", environment)
        return self.environment_secrets.get(environment, {})
