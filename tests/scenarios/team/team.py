"""What people do on GitHub. The step `ship:release` calls `Team.ship("release")`."""

import itertools

from tests.scenarios.team import texts
from tests.scenarios.team.changes import CHANGES
from tests.scenarios.team.oracle import Oracle
from tests.scenarios.team.project import PROMOTION_PATH, Project
from tests.scenarios.team.records import ENVIRONMENTS, Commit
from tests.scenarios.team.runs import Log, Run, Runs, State
from tests.support.actions import events
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import GitHubServer

_COMMITTING = ("open", "update", "ship", "bot", "queue", "push")
STEPS = frozenset(
    {
        *(f"{step}:{change}" for step in _COMMITTING for change in (*CHANGES, "revert", "backport")),
        *(f"{step}:{environment}" for step in ("rollback", "drift", "reapply") for environment in ENVIRONMENTS),
        *("merge", "start", "approve", "approve:oldest", "reject", "promote", "follow", "drift", "reconcile"),
        *("rerun:failed", "rerun:oldest", "rerun:newest", "hotfix", "follow:rotation"),
    }
)


class Team:
    """A step that is not possible, such as `approve` without a waiting job, does nothing."""

    def __init__(self, project: Project, api: GitHubServer, log: Log) -> None:
        self.project = project
        self.oracle = Oracle(project.tip, {name: project.snapshot(name) for name in ENVIRONMENTS}, project.following)
        self.runs = Runs(project, api, self.oracle, log)
        self.is_settling = False
        """Whether the team has decided to deploy `main` everywhere."""
        self._api = api
        self._numbers = itertools.count(1)
        self._subjects: dict[str, str] = {}
        self._plans: dict[int, Run] = {}

    def take(self, step: str) -> None:
        method, *arguments = step.split(":")
        getattr(self, method)(*arguments)

    # Steps

    def open(self, change: str) -> None:
        pull = Pull(len(self._api.pulls) + 1, head_sha=self.project.tip.sha)
        self._api.pulls.append(pull)
        self.update(change)

    def update(self, change: str) -> None:
        """Add a commit to the newest open pull request."""
        if pull := self.open_pull():
            pull.head_sha = self._commit(pull.head_sha, change)
            self._plan(pull)

    def merge(self, *, by_bot: bool = False, is_queued: bool = False) -> None:
        """Squash the newest open pull request, even if its plan is outdated. Close it if it has a conflict."""
        pull = self.open_pull()
        if pull is None:
            return
        pull.state = "closed"
        subject = self._subjects[pull.head_sha]
        sha = self.project.merge(self.project.tip.sha, pull.head_sha, f"{subject} (#{pull.number})", squash=True)
        if sha is None:
            return
        pull.merge_sha = sha
        if by_bot:
            pull.author = pull.merged_by = "renovate[bot]"
        self.project.push(sha, subject)
        self.oracle.merged(self.project.tip, self._comment(pull), by_bot=by_bot)
        self._deploy_tip(is_queued=is_queued)

    def ship(self, change: str) -> None:
        self.open(change)
        self.merge()

    def bot(self, change: str) -> None:
        self.open(change)
        self.merge(by_bot=True)

    def queue(self, change: str) -> None:
        """Merge a pull request whose run waits for the step `start`."""
        self.open(change)
        self.merge(is_queued=True)

    def push(self, change: str) -> None:
        sha = self._commit(self.project.tip.sha, change)
        self.project.push(sha, self._subjects[sha])
        self.oracle.merged(self.project.tip)
        self._deploy_tip(is_queued=False)

    def start(self) -> None:
        if queued := self.runs.having(State.QUEUED):
            self.runs.advance(queued[0])

    def approve(self, which: str = "newest") -> None:
        if waiting := self.runs.having(State.WAITING):
            run = waiting[0 if which == "oldest" else -1]
            run.is_approved = True
            self.runs.advance(run)

    def reject(self) -> None:
        if waiting := self.runs.having(State.WAITING):
            run = waiting[-1]
            run.state = State.REJECTED
            if run.event.name == "push":
                self.oracle.rejected(run.commit)

    def rerun(self, which: str) -> None:
        """Rerun the `failed` jobs of the newest failed run, or all jobs of the `oldest` or `newest` merge."""
        candidates = self.runs.having(State.FAILED, State.REJECTED) if which == "failed" else self.ended_merges()
        if not candidates:
            return
        run = candidates[0 if which == "oldest" else -1]
        run.attempt += 1
        run.jobs = {title: job for title, job in run.jobs.items() if which == "failed" and not job.failed}
        self.runs.advance(run)

    def reconcile(self) -> None:
        self._dispatch("nyl-reconcile", {})

    def promote(self) -> None:
        if self.project.is_promoted:
            self._dispatch("nyl-promote", {"path": PROMOTION_PATH})

    def rollback(self, environment: str) -> None:
        commit = self.rollback_target(environment)
        if commit is None:
            return
        form = {"revision": commit.sha, "reason": "Broken"}
        if environment in self.project.following:
            self._dispatch("nyl-operate", {"operation": "deploy", "environment": environment, **form})
        else:
            self._dispatch("nyl-promote", {"path": PROMOTION_PATH, **form})

    def hotfix(self) -> None:
        """Branch from the last commit that worked in `prod`, and deploy that branch."""
        commit = self.project.push_hotfix(self.oracle.complete["prod"][-1], next(self._numbers))
        form = {"operation": "deploy", "environment": "prod", "revision": commit.sha, "reason": "Urgent"}
        self._dispatch("nyl-operate", form)

    def reapply(self, environment: str) -> None:
        form = {"operation": "reapply", "environment": environment, "unit": "app", "reason": "Restart"}
        self._dispatch("nyl-operate", form, is_repair=True)

    def follow(self, source: str = "failure") -> None:
        """Start the workflow that the last run's `failure` or the pull request of a `rotation` advises."""
        if source == "rotation":
            if advice := self.rotation_advice():
                self._dispatch(advice.workflow, advice.form, is_repair=True)
        elif advice := self.advice():
            last = self.runs.last
            is_repair = advice.is_reapply or last.is_repair or last.workflow == "nyl-verify"
            self._dispatch(advice.workflow, advice.form, last.failure, is_repair=is_repair)

    def drift(self, environment: str = "") -> None:
        """Run the nightly drift check, after a manual change if an environment is given."""
        if environment:
            self.project.change_manually(environment)
            self.oracle.live[environment] = self.project.snapshot(environment)
        self.runs.start(Run("nyl-verify", events.schedule(self.project.tip.sha), self.project.tip))

    # What the team sees

    def open_pull(self) -> Pull | None:
        return next((pull for pull in reversed(self._api.pulls) if pull.state == "open"), None)

    def ended_merges(self) -> list[Run]:
        ended = self.runs.having(State.FAILED, State.REJECTED, State.PASSED)
        return [run for run in ended if run.event.name == "push"]

    def has_failure(self) -> bool:
        return self.runs.last is not None and self.runs.last.state is State.FAILED

    def rollback_target(self, environment: str) -> Commit | None:
        """Return the last commit that worked before the current one."""
        current = self.oracle.deployed[environment]
        return next(
            (commit for commit in reversed(self.oracle.complete[environment]) if current.is_after(commit)), None
        )

    def advice(self) -> texts.Advice | None:
        """Return the first advice of the last run, if it failed. An approval with a digest takes precedence."""
        if not self.has_failure():
            return None
        options = [advice for advice in texts.advice_in(self.runs.last.failure) if self._would_follow(advice)]
        if texts.warns_of_broken_release(self.runs.last.failure):
            options = self._after_rollback(options)
        return max(options, key=lambda advice: advice.has_digest, default=None)

    def rotation_advice(self) -> texts.Advice | None:
        """Return a merged pull request's advice for the secret that `prod` lacks, unless `prod` has changed since."""
        if not self.oracle.lacks_token("prod"):
            return None
        for pull in reversed(self._api.pulls):
            options = texts.advice_in(texts.about_rotation(self._comment(pull)))
            if options and self.project.find(pull.merge_sha) and "prod" not in self._plans[pull.number].overtaken:
                return options[0]
        return None

    def _after_rollback(self, options: list[texts.Advice]) -> list[texts.Advice]:
        """Resume only with a fix. A new secret cannot wait for one, so the team takes the best step that is printed."""
        paused = {advice.form.get("environment") for advice in options}.intersection(ENVIRONMENTS)
        # A promotion names no environment, and either one may have rolled its commit back.
        unfixed = [name for name in paused or ENVIRONMENTS if self.oracle.lacks_fix(name, self.project.tip)]
        if self.is_settling or not unfixed:
            return [advice for advice in options if not advice.is_reapply]
        if paused and any(map(self.oracle.lacks_token, unfixed)):
            return [advice for advice in options if advice.is_reapply] or options
        return []

    def _would_follow(self, advice: texts.Advice) -> bool:
        if advice.form.get("operation") in ("hold", "state-forget"):
            return False
        if not advice.form:
            # The other workflows have required inputs, so the text only mentions them.
            return advice.workflow == "nyl-reconcile"
        return not self.is_settling or self._revision(advice.form).resources == self.project.tip.resources

    def _revision(self, form: dict[str, str]) -> Commit:
        """Return the form's commit. For a placeholder, the team enters the tip."""
        tip = self.project.tip
        return self.project.find(form.get("revision", tip.sha)) or tip

    def _commit(self, parent: str, change: str) -> str:
        number = next(self._numbers)
        subject = f"Change {number} {change}"
        sha = self.project.commit(parent, change, number, subject)
        self._subjects[sha] = subject
        return sha

    def _plan(self, pull: Pull) -> None:
        sha = self.project.merge(self.project.tip.sha, pull.head_sha, "Merge", squash=False)
        if sha is None:
            return
        self.project.world.git("push", "origin", f"+{sha}:refs/pull/{pull.number}/merge")
        commit = self.project.read_commit(sha, self._subjects[pull.head_sha])
        event = events.pull_request(sha, head=pull.head_sha, base=self.project.tip.sha, number=pull.number)
        self._plans[pull.number] = Run("nyl-plan", event, commit)
        self.runs.start(self._plans[pull.number])
        self.oracle.planned(commit, self._comment(pull))

    def _deploy_tip(self, *, is_queued: bool) -> None:
        tip = self.project.tip
        run = Run("nyl-reconcile", events.push(tip.sha, before=tip.parent.sha), tip)
        self.runs.queue(run)
        if not is_queued:
            self.runs.advance(run)

    def _dispatch(self, workflow: str, form: dict[str, str], advice: str = "", *, is_repair: bool = False) -> None:
        commit = self._revision(form)
        if "revision" in form:
            form = form | {"revision": commit.sha}
        if form.get("unit", "").startswith("<"):
            form = form | {"unit": "app"}  # No other unit has a secret.
        event = events.workflow_dispatch(self.project.tip.sha, **form)
        self.runs.start(Run(workflow, event, commit, advice, is_deliberate=self.is_settling, is_repair=is_repair))

    def _comment(self, pull: Pull) -> str:
        return texts.visible("".join(each.body for each in self._api.comments if each.number == pull.number))
