"""One team's reruns, promotions, rollbacks and repairs."""

from tests.scenarios.team import texts
from tests.scenarios.team.changes import CHANGES
from tests.scenarios.team.oracle import Oracle
from tests.scenarios.team.people import People
from tests.scenarios.team.project import PROMOTION_PATH, Project
from tests.scenarios.team.records import ENVIRONMENTS, Commit
from tests.scenarios.team.runs import Runs
from tests.scenarios.team.scheduler import Log, Run, State
from tests.support.actions import events
from tests.support.servers.github_server import GitHubServer

_COMMITTING = ("open", "update", "ship", "auto", "bot", "queue", "push")
STEPS = frozenset(
    {
        *(f"{step}:{change}" for step in _COMMITTING for change in (*CHANGES, "revert", "backport")),
        *(f"{step}:{environment}" for step in ("rollback", "undo", "drift", "reapply") for environment in ENVIRONMENTS),
        *("merge", "start", "approve", "approve:oldest", "reject", "promote", "follow", "drift", "reconcile"),
        *("rerun:failed", "rerun:oldest", "rerun:newest", "hotfix", "follow:rotation", "enable"),
    }
)


class Team(People):
    """The team that deploys `dev` and `prod`."""

    def __init__(self, project: Project, api: GitHubServer, log: Log) -> None:
        oracle = Oracle(project.tip, {name: project.snapshot(name) for name in ENVIRONMENTS}, project.following)
        super().__init__(project, api, oracle, Runs(project, api, oracle, log))

    def take(self, step: str) -> None:
        """Take a step, and repeat any smoke test that has failed."""
        super().take(step)
        for environment in filter(self.project.has_failed_test, ENVIRONMENTS):
            self.project.world.git("checkout", "--force", "--detach", self.project.tip.sha)
            self.project.nyl("verify", "-e", environment, "--unit", "smoke")
            self.oracle.exercised["a test passed when repeated"] += 1

    # Steps

    def reject(self) -> None:
        if waiting := self.runs.having(State.WAITING):
            run = waiting[-1]
            self.runs.reject(run)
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

    def undo(self, environment: str) -> None:
        """Start the operation `rollback`, which chooses the commit."""
        self._dispatch("nyl-operate", {"operation": "rollback", "environment": environment, "reason": "Broken"})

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

    def ended_merges(self) -> list[Run]:
        ended = self.runs.having(State.FAILED, State.REJECTED, State.PASSED)
        return [run for run in ended if run.event.name == "push"]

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
        if self.is_settling and advice.form.get("operation") == "rollback":
            return False
        if not advice.form:
            # The other workflows have required inputs, so the text only mentions them.
            return advice.workflow == "nyl-reconcile"
        return not self.is_settling or self._revision(advice.form).resources == self.project.tip.resources
