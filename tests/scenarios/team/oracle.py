"""Judge what the workflows did. The oracle shares no code with nyl, and never reads nyl's state."""

from collections import Counter
from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import NamedTuple

from tests.scenarios.team.records import DRIFTED, ENVIRONMENTS, Changes, Commit, Deployment, Snapshot, difference
from tests.scenarios.team.texts import announced, mentions_rollback, reported


class Check(StrEnum):
    """README.md describes each check."""

    UNSEEN = "unseen"
    RETURNED = "returned"
    PASSED_ON = "passed-on"
    OVERRULED = "overruled"
    BACKWARDS = "backwards"
    UNSTAGED = "unstaged"
    GREEN = "green"
    UNTRUE = "untrue"
    NAGGED = "nagged"
    STUCK = "stuck"


class Violation(NamedTuple):
    check: Check
    detail: str

    @property
    def is_accepted(self) -> bool:
        """A job does not check earlier stages again after its review, so the team must reject it."""
        return self.check is Check.PASSED_ON


class Oracle:
    """Knows what exists, what was rolled back, and what people have agreed to."""

    def __init__(self, first: Commit, live: Mapping[str, Snapshot]) -> None:
        self.live = dict(live)
        self.violations: list[Violation] = []
        self.checked: Counter[Check] = Counter()
        self.rollbacks = 0
        """The number of jobs that changed a resource back."""
        self.deployed = dict.fromkeys(ENVIRONMENTS, first)
        """The commit that last changed each environment."""
        self.complete = {name: [first] for name in ENVIRONMENTS}
        """The commits that were fully deployed, in that order."""
        self._released = dict.fromkeys(ENVIRONMENTS, first)  # Like `deployed`, but without rollbacks.
        self._consents: dict[str, str | None] = {}  # The destructions in `dev` that merges have approved.
        self._rolled_back: dict[str, set[tuple[str, str | None]]] = {name: set() for name in ENVIRONMENTS}
        self._rejected: dict[tuple[str, str | None], Commit] = {}
        self._staged = set(first.resources.items())
        self._may_be_paused: set[str] = set()

    def planned(self, commit: Commit, comment: str, environments: Iterable[str]) -> None:
        """Check a pull request's comment, which must cover the `environments` that its merge deploys."""
        certain = _volumes(name for each in environments for name in self._destructions(each, commit))
        possible = _volumes(name for each in ENVIRONMENTS for name in self._destructions(each, commit))
        shown = _volumes(announced(comment))
        detail = f"the plan destroys {sorted(certain)}, but its comment names {sorted(shown)}"
        self._check(Check.UNTRUE, certain & commit.changes.keys() <= shown <= possible, detail)

    def merged(self, commit: Commit, comment: str = "", *, by_bot: bool = False) -> None:
        """Record a new commit of `main`. A direct push has no comment."""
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
        if job.is_chosen and self._released[job.environment].is_after(job.commit):
            self._rollback(job, before, versioned)
        else:
            self._release(job, versioned)
        self._record(job, versioned)
        return changes

    def passed(self, environment: str, commit: Commit, *, is_chosen: bool = False) -> None:
        """Check a run that shows the commit as deployed."""
        wrong = difference(commit.resources, self.live[environment].resources)
        self._check(Check.GREEN, set(wrong.values()) <= {DRIFTED}, f"{environment} has {wrong}")
        is_old_run = self._released[environment].is_after(commit)
        if not (is_chosen or is_old_run):
            self._may_be_paused.discard(environment)

    def merge_failed(self, commit: Commit) -> None:
        """Check that the newest commit's run had a reason to fail before it reached production."""
        destructions = self._destructions("dev", commit).items()
        is_approved = destructions <= commit.changes.items() and destructions <= self._consents.items()
        reasons = (
            not is_approved,
            "dev" in self._may_be_paused,
            "migration" in commit.failing,
            ("volume_cache", None) in destructions,  # A merge never approves a unit's teardown.
        )
        work = difference(self.live["dev"].resources, commit.resources)
        self._check(Check.NAGGED, any(reasons), f"dev did not get {work}")

    def verified(self, *, has_passed: bool) -> None:
        has_drift = any(snapshot.has_drift for snapshot in self.live.values())
        self._check(Check.UNTRUE, has_passed or has_drift, "the drift check failed without drift")

    def settled(self, tip: Commit, *, has_passed: bool) -> None:
        """Check the end of a history. `has_passed` is the result of its last run."""
        outdated = self.outdated(tip)
        detail = f"{outdated} differ from main" if outdated else "the last run failed"
        self._check(Check.STUCK, has_passed and not outdated, detail)

    def outdated(self, commit: Commit) -> list[str]:
        """Return the environments that differ from a commit."""
        return [name for name, snapshot in self.live.items() if snapshot.resources != commit.resources]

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

    def _rollback(self, job: Deployment, before: Snapshot, changes: Changes) -> None:
        self._may_be_paused.add(job.environment)
        undone = {(name, before.resources.get(name)) for name in changes if before.resources.get(name) != DRIFTED}
        if not undone:
            return
        self.rollbacks += 1
        was_planned = all(job.planned.get(name) == value for name, value in undone)
        self._check(Check.BACKWARDS, was_planned, f"a late rollback gave {job.environment} {changes}")
        self._rolled_back[job.environment] -= set(changes.items())
        self._rolled_back[job.environment] |= undone

    def _release(self, job: Deployment, changes: Changes) -> None:
        is_informed = job.is_deliberate or mentions_rollback(job.review + job.advice)
        for name, value in changes.items():
            self._check_return(job, name, value, is_informed=is_informed)
            if job.environment == "prod":
                self._check_production(job, name, value)
        if is_informed:
            self._rolled_back[job.environment].clear()
        if changes:
            is_older = self.deployed[job.environment].is_after(job.commit)
            self._check(Check.BACKWARDS, not is_older, f"{job.environment} got {changes}")
            self._released[job.environment] = job.commit

    def _check_return(self, job: Deployment, name: str, value: str | None, *, is_informed: bool) -> None:
        detail = f"{job.environment} got {name} = {value}"
        if (name, value) in self._rolled_back[job.environment]:
            self._check(Check.RETURNED, is_informed, detail)
            self._rolled_back[job.environment].remove((name, value))
        elif (name, value) in self._rolled_back["dev"]:
            was_waiting = "dev" in job.overtaken
            check = Check.PASSED_ON if was_waiting else Check.RETURNED
            self._check(check, is_informed, f"{detail}, which was rolled back in dev")

    def _check_production(self, job: Deployment, name: str, value: str | None) -> None:
        detail = f"prod got {name} = {value}"
        self._check(Check.UNSTAGED, value is None or (name, value) in self._staged, detail)
        if commit := self._rejected.pop((name, value), None):
            self._check(Check.OVERRULED, commit.subject in job.review, detail)

    def _record(self, job: Deployment, changes: Changes) -> None:
        self.live[job.environment] = job.after
        if changes:
            self.deployed[job.environment] = job.commit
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

    def _check(self, check: Check, holds: bool, detail: str) -> None:
        self.checked[check] += 1
        if not holds:
            self.violations.append(Violation(check, detail))


def _volumes(names: Iterable[str]) -> set[str]:
    return {name for name in names if name.startswith("volume_")}
