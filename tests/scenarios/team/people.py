"""What people do on GitHub in any project. The step `ship:release` calls `People.ship("release")`."""

import itertools
import time

from tests.scenarios.team import texts
from tests.scenarios.team.checks import Checker
from tests.scenarios.team.project import DeployedProject
from tests.scenarios.team.records import Commit
from tests.scenarios.team.scheduler import Run, Scheduler, State
from tests.support.actions import events
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import GitHubServer


class People:
    """A step that is not possible, such as `approve` without a waiting job, does nothing."""

    def __init__(self, project: DeployedProject, api: GitHubServer, oracle: Checker, runs: Scheduler) -> None:
        self.project = project
        self.oracle = oracle
        self.runs = runs
        self.is_settling = False
        """Whether the team has decided to deploy `main` everywhere."""
        self._api = api
        self._numbers = itertools.count(1)
        self._subjects: dict[str, str] = {}
        self._plans: dict[int, Run] = {}
        self._read_before_auto_merge: dict[int, set[str]] = {}
        """By pull request, the destructions that its comment has announced ever since auto-merge was enabled."""

    def take(self, step: str) -> None:
        method, *arguments = step.split(":", 1)
        getattr(self, method)(*arguments)

    # Steps

    def open(self, change: str, *, with_auto_merge: bool = False) -> None:
        pull = Pull(len(self._api.pulls) + 1, head_sha=self.project.tip.sha)
        self._api.pulls.append(pull)
        if with_auto_merge:
            self.enable()
        self.update(change)

    def enable(self) -> None:
        """Read the newest open pull request's comment, and enable auto-merge. The step `merge` is then GitHub's."""
        if pull := self.open_pull():
            self._read_before_auto_merge[pull.number] = texts.announced(self._comment(pull))
            pull.enable_auto_merge()
            time.sleep(1)  # GitHub's times have no fractions of a second, and the next plan must be later.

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
        self.oracle.merged(self.project.tip, self._consented_text(pull), by_bot=by_bot)
        self._deploy_tip(is_queued=is_queued)

    def ship(self, change: str) -> None:
        self.open(change)
        self.merge()

    def auto(self, change: str) -> None:
        """Enable auto-merge before the plan is posted."""
        self.open(change, with_auto_merge=True)
        self.merge()

    def bot(self, change: str) -> None:
        self.open(change)
        self.merge(by_bot=True)

    def queue(self, change: str) -> None:
        """Merge a pull request whose run waits for the step `start`."""
        self.open(change)
        self.merge(is_queued=True)

    def skip(self, change: str) -> None:
        """Push a commit that starts no run, as with `[skip ci]`."""
        sha = self._commit(self.project.tip.sha, change)
        self.project.push(sha, self._subjects[sha])
        self.oracle.merged(self.project.tip)

    def push(self, change: str) -> None:
        self.skip(change)
        self._deploy_tip(is_queued=False)

    def start(self) -> None:
        if queued := self.runs.having(State.QUEUED):
            self.runs.advance(queued[0])

    def approve(self, which: str = "newest") -> None:
        if waiting := self.runs.having(State.WAITING):
            run = waiting[0 if which == "oldest" else -1]
            run.is_approved = True
            self.runs.advance(run)

    # What people see

    def open_pull(self) -> Pull | None:
        return next((pull for pull in reversed(self._api.pulls) if pull.state == "open"), None)

    def has_failure(self) -> bool:
        return self.runs.last is not None and self.runs.last.state is State.FAILED

    def _revision(self, form: dict[str, str]) -> Commit:
        """Return the form's commit. For a placeholder, the team enters the tip."""
        tip = self.project.tip
        restored, _, _ = form.get("revision", tip.sha).partition("..")
        return self.project.find(restored) or tip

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
        if pull.has_auto_merge:
            self._read_before_auto_merge[pull.number] &= texts.announced(self._comment(pull))

    def _consented_text(self, pull: Pull) -> str:
        """Return the comment without the volumes that it first named after auto-merge was enabled."""
        if pull.has_auto_merge:
            return texts.without_volumes(self._comment(pull), kept=self._read_before_auto_merge[pull.number])
        return self._comment(pull)

    def _deploy_tip(self, *, is_queued: bool) -> None:
        tip = self.project.tip
        run = Run("nyl-reconcile", events.push(tip.sha, before=tip.parent.sha), tip)
        self.runs.queue(run)
        if not is_queued:
            self.runs.advance(run)

    def _dispatch(self, workflow: str, form: dict[str, str], advice: str = "", *, is_repair: bool = False) -> None:
        commit = self._revision(form)
        if "revision" in form and ".." not in form["revision"]:
            form = form | {"revision": commit.sha}
        if form.get("unit", "").startswith("<"):
            form = form | {"unit": "app"}  # No other unit has a secret.
        event = events.workflow_dispatch(self.project.tip.sha, workflow=workflow, **form)
        self.runs.start(Run(workflow, event, commit, advice, is_deliberate=self.is_settling, is_repair=is_repair))

    def _comment(self, pull: Pull) -> str:
        return texts.visible("".join(each.body for each in self._api.comments if each.number == pull.number))
