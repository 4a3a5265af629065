"""Judge what the workflows did. The oracle shares no code with nyl, and never reads nyl's state."""

from collections.abc import Collection, Iterable, Mapping

from tests.scenarios.team.checks import Check, Checker
from tests.scenarios.team.records import DRIFTED, ENVIRONMENTS, PATCH, Changes, Commit, Deployment, Snapshot, difference
from tests.scenarios.team.releases import Releases
from tests.scenarios.team.texts import announced, mentions_rollback, reported, warns_of_lost_hotfix


class Oracle(Checker):
    """Knows what exists, what was rolled back, and what people have agreed to.

    `following` names the environments that a merge deploys.
    """

    def __init__(self, first: Commit, live: Mapping[str, Snapshot], following: Collection[str]) -> None:
        super().__init__(live)
        self.hotfix: str | None = None
        """The patch that `prod` has from a hotfix, until a commit of `main` is deployed over it."""
        self.deployed = dict.fromkeys(ENVIRONMENTS, first)
        """The commit that last changed each environment."""
        self.complete = {name: [first] for name in ENVIRONMENTS}
        """The commits that were fully deployed, in that order."""
        self._released = dict.fromkeys(ENVIRONMENTS, first)  # Like `deployed`, but without rollbacks and hotfixes.
        self._releases = {name: Releases(name, first) for name in ENVIRONMENTS}
        self._consents: dict[str, str | None] = {}  # The destructions in `dev` that merges have approved.
        self._rolled_back: dict[str, set[tuple[str, str | None]]] = {name: set() for name in ENVIRONMENTS}
        self._rejected: dict[tuple[str, str | None], Commit] = {}
        self._staged = set(first.resources.items())
        self._may_be_paused: dict[str, Commit] = {}  # With the commit that the rollback restored.
        self._kept: set[str] = set()  # The environments with a finished rollback or hotfix that a repair must keep.
        self._following = following
        self._token = first.token
        self._replaced_tokens: set[tuple[str, str]] = set()

    def planned(self, commit: Commit, comment: str) -> None:
        """Check a pull request's comment, which must cover the environments that its merge deploys."""
        certain = _volumes(name for each in self._following for name in self._destructions(each, commit))
        possible = _volumes(name for each in ENVIRONMENTS for name in self._destructions(each, commit))
        shown = _volumes(announced(comment))
        detail = f"the plan destroys {sorted(certain)}, but its comment names {sorted(shown)}"
        self._check(Check.UNTRUE, certain & commit.changes.keys() <= shown <= possible, detail)
        if "prod" in self._following and self.hotfix not in (None, commit.resources[PATCH]):
            self._check(Check.UNTRUE, warns_of_lost_hotfix(comment), f"the comment omits that prod loses {self.hotfix}")

    def merged(self, commit: Commit, comment: str = "", *, by_bot: bool = False) -> None:
        self._token = commit.token
        approved = announced(comment)
        if by_bot:
            approved -= _volumes(approved)
        for name, value in commit.changes.items():
            self._consents.pop(name, None)
            if name in approved:
                self._consents[name] = value
        for values in self._rolled_back.values():
            # The commit asks for these values again.
            values.difference_update(commit.changes.items())
        for change in commit.changes.items():
            self._rejected.pop(change, None)

    def rejected(self, commit: Commit) -> None:
        self._rejected |= dict.fromkeys(commit.changes.items(), commit)

    def job_ended(self, job: Deployment) -> Changes:
        """Check a job, and return its changes."""
        before = self.live[job.environment]
        changes = difference(before.resources, job.after.resources)
        # The role disappears with its database, whichever commit is deployed.
        versioned = {name: value for name, value in changes.items() if name != "role"}
        self._check_destructions(job, before)
        self._check_token(job, before)
        if job.is_undo and versioned:
            self._check_undo(job, before, versioned)
        if job.commit.is_hotfix:
            self._hotfix(job, versioned)
        elif job.is_chosen and self._released[job.environment].is_after(job.commit):
            self._rollback(job, before, versioned)
        else:
            self._release(job, versioned)
        if job.environment == "prod" and versioned:
            self._track_hotfix(job, versioned)
        self._record(job, versioned)
        return changes

    def passed(self, environment: str, commit: Commit, *, is_chosen: bool = False) -> None:
        """Check a run that shows the commit as deployed."""
        wrong = difference(commit.resources, self.live[environment].resources)
        self._check(Check.GREEN, set(wrong.values()) <= {DRIFTED}, f"{environment} has {wrong}")
        is_old_run = self._released[environment].is_after(commit)
        if not (is_chosen or is_old_run):
            self._may_be_paused.pop(environment, None)
            self._releases[environment].is_restored = False
            self._kept.discard(environment)
        is_promoted_hotfix = commit.is_hotfix and environment not in self._following
        if is_chosen and (is_old_run or is_promoted_hotfix):
            self._kept.add(environment)
        if environment == "prod" and not commit.is_hotfix:
            self.hotfix = None

    def passed_with_newest_secret(self, environment: str) -> None:
        """Check a run that was started from the tip of `main`, whichever commit it deployed."""
        self._check(Check.GREEN, not self.lacks_token(environment), f"{environment} lacks {self._token}")

    def reapplied(self, environment: str, *, has_passed: bool) -> None:
        """Check that `reapply` works during a rollback or a promoted environment's hotfix."""
        if environment in self._kept and not self.live[environment].has_drift:
            self._check(Check.REFUSED, has_passed, f"reapply failed in {environment}")

    def merge_failed(self, commit: Commit) -> None:
        """Check that the newest commit's run had a reason to fail before it reached production."""
        destructions = self._destructions("dev", commit).items()
        is_approved = destructions <= commit.changes.items() and destructions <= self._consents.items()
        reasons = (
            not is_approved,
            "dev" in self._may_be_paused and self._has_work_after_rollback(commit),
            "migration" in commit.failing,
            ("volume_cache", None) in destructions,  # A merge never approves a unit's teardown.
        )
        work = difference(self.live["dev"].resources, commit.resources)
        self._check(Check.NAGGED, any(reasons), f"dev did not get {work}")

    def verified(self, *, has_passed: bool) -> None:
        has_drift = any(snapshot.has_drift for snapshot in self.live.values())
        self._check(Check.UNTRUE, has_passed or has_drift, "the drift check failed without drift")

    def outdated(self, commit: Commit) -> list[str]:
        wanted = (commit.resources, commit.token)
        return [name for name, snapshot in self.live.items() if (snapshot.resources, snapshot.token) != wanted]

    def lacks_token(self, environment: str) -> bool:
        return self.live[environment].token != self._token

    def lacks_fix(self, environment: str, commit: Commit) -> bool:
        """Return whether a commit restores a release that was rolled back, and changes none of its values."""
        rolled_back = self._rolled_back[environment]
        restored = {(name, value) for name, value in rolled_back if commit.resources.get(name) == value}
        release = self._released[environment]
        replaces_value = any(release.resources.get(name) == value for name, value in rolled_back - restored)
        has_fix = replaces_value and commit.is_after(release)
        return bool(restored) and not has_fix

    def _has_work_after_rollback(self, commit: Commit) -> bool:
        return "dev" in self.outdated(commit) or commit.trees != self._may_be_paused["dev"].trees

    def _check_token(self, job: Deployment, before: Snapshot) -> None:
        token = job.after.token
        if token == before.token:
            return
        is_revoked = (job.environment, token) in self._replaced_tokens and token != self._token
        self._check(Check.REVOKED, not is_revoked, f"{job.environment} got {token} again")
        self._replaced_tokens.add((job.environment, before.token))

    def _hotfix(self, job: Deployment, changes: Changes) -> None:
        """A hotfix skips `dev` on purpose, but must not undo what was deployed after its plan."""
        live = self.live[job.environment].resources
        for name, value in changes.items():
            was_planned = live.get(name) in (job.planned.get(name), DRIFTED)
            self._check(Check.BACKWARDS, was_planned, f"a late hotfix gave {job.environment} {name} = {value}")
            if job.is_repair:
                self._check_return(job, name, value)

    def _track_hotfix(self, job: Deployment, changes: Changes) -> None:
        if PATCH not in changes:
            if not job.commit.is_hotfix and job.commit.resources[PATCH] == self.hotfix:
                self.hotfix = None  # The backport has arrived.
            return
        if self.hotfix:
            is_requested = job.is_chosen or warns_of_lost_hotfix(job.promotion + job.advice)
            is_intended = warns_of_lost_hotfix(job.review) if job.is_repair else is_requested
            self._check(Check.DROPPED, is_intended, f"prod lost the hotfix {self.hotfix}")
        self.hotfix = None
        if job.commit.is_hotfix:
            self.hotfix = job.after.resources[PATCH]
            self.hotfixes += 1

    def _check_destructions(self, job: Deployment, before: Snapshot) -> None:
        destroyed = {name for name, old in before.volume_ids.items() if job.after.volume_ids.get(name) != old}
        approved = announced(job.review)
        if job.approves:
            approved |= announced(job.advice)
        if job.environment == "dev":
            approved |= {name for name, value in self._consents.items() if job.after.resources.get(name) == value}
        for name in sorted(destroyed):
            self._check(Check.UNSEEN, name in approved, f"{job.environment} lost {name}")
        named = _volumes(reported(job.report))
        if destroyed or named:
            detail = f"{job.environment} lost {sorted(destroyed)}, but the report names {sorted(named)}"
            self._check(Check.UNTRUE, named == destroyed, detail)

    def _check_undo(self, job: Deployment, before: Snapshot, changes: Changes) -> None:
        target = self._releases[job.environment].rollback_target()
        needed = difference(before.resources, target.resources).items()
        # A deletion can stop the job, so its commit shows the remaining changes.
        attempted = difference(before.resources, job.commit.resources).items()
        detail = f"{job.environment} got {changes} from {job.commit.subject} instead of {target.subject}"
        self._check(Check.MISDIRECTED, changes.items() <= needed <= attempted, detail)

    def _rollback(self, job: Deployment, before: Snapshot, changes: Changes) -> None:
        self._may_be_paused[job.environment] = job.commit
        undone = {(name, before.resources.get(name)) for name in changes if before.resources.get(name) != DRIFTED}
        if not undone:
            return
        self.rollbacks += 1
        was_planned = all(job.planned.get(name) == value for name, value in undone)
        self._check(Check.BACKWARDS, was_planned, f"a late rollback gave {job.environment} {changes}")
        self._rolled_back[job.environment] -= set(changes.items())
        self._rolled_back[job.environment] |= undone

    def _release(self, job: Deployment, changes: Changes) -> None:
        if not changes:
            return
        for name, value in changes.items():
            self._check_return(job, name, value)
            if job.environment == "prod":
                self._check_production(job, name, value)
        if self._is_informed(job, job.environment):
            self._rolled_back[job.environment].clear()
        self._rolled_back[job.environment] -= set(changes.items())
        is_older = self.deployed[job.environment].base.is_after(job.commit)
        self._check(Check.BACKWARDS, not is_older, f"{job.environment} got {changes}")
        self._released[job.environment] = job.commit

    def _is_informed(self, job: Deployment, environment: str) -> bool:
        """Return whether a person has agreed to deploy what was rolled back in an environment."""
        if job.is_deliberate:
            return True
        if job.is_repair and environment == job.environment:
            return False
        is_fix = mentions_rollback(job.advice + job.promotion_advice) and not self.lacks_fix(environment, job.commit)
        # A reviewer approves every merge, so only the review of a commit that a person chose counts.
        return is_fix or (job.is_chosen and mentions_rollback(job.review))

    def _check_return(self, job: Deployment, name: str, value: str | None) -> None:
        detail = f"{job.environment} got {name} = {value}"
        if (name, value) in self._rolled_back[job.environment]:
            self._check(Check.RETURNED, self._is_informed(job, job.environment), detail)
        elif (name, value) in self._rolled_back["dev"]:
            self._check(Check.PASSED_ON, self._is_informed(job, "dev"), f"{detail}, which was rolled back in dev")

    def _check_production(self, job: Deployment, name: str, value: str | None) -> None:
        detail = f"prod got {name} = {value}"
        self._check(Check.UNSTAGED, value is None or (name, value) in self._staged, detail)
        if commit := self._rejected.pop((name, value), None):
            self._check(Check.OVERRULED, commit.subject in job.review, detail)

    def _record(self, job: Deployment, changes: Changes) -> None:
        self.live[job.environment] = job.after
        if not (job.is_repair or job.is_automatic):
            self._kept.discard(job.environment)
        if changes:
            self.deployed[job.environment] = job.commit
            self._releases[job.environment].record(job)
        if changes and job.after.resources == job.commit.resources and not job.commit.failing:
            self.complete[job.environment].append(job.commit)
        if job.environment == "dev":
            self._staged.update(job.after.resources.items())
            # A merge approves a destruction once.
            self._consents = dict(self._consents.items() - changes.items())

    def _destructions(self, environment: str, commit: Commit) -> Changes:
        live = self.live[environment].resources
        replaceable = _volumes(live) | {"migration"}
        return {name: value for name, value in difference(live, commit.resources).items() if name in replaceable}


def _volumes(names: Iterable[str]) -> set[str]:
    return {name for name in names if name.startswith("volume_")}
