"""Judge how the teams affect each other. The oracle shares no code with nyl, and never reads nyl's state."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from tests.scenarios.team.checks import Check, Checker
from tests.scenarios.team.pipelines.records import (
    ENVIRONMENTS,
    PIPELINES,
    PLATFORM,
    PLATFORM_PRODUCTION,
    TEAMS,
    Change,
    affects,
    declared_for,
    environments_of,
    pipeline_of,
)
from tests.scenarios.team.records import Changes, Commit, Resources, Snapshot, difference
from tests.scenarios.team.texts import about, announced, retries_in

_Values = set[tuple[str, str, str | None]]
"""Each entry has an environment, a resource and its value."""


@dataclass(frozen=True)
class Expectation:
    """What a merge's run must do, given the stalls when it starts."""

    commit: Commit
    omitted: Mapping[str, str]
    """The pipelines that must get no job, with their stalls."""
    deployed: Collection[str]
    """The teams that must reach production or its reviewer."""


class PipelineOracle(Checker):
    """Knows what exists, which environments are stalled, and which deletions people have seen."""

    def __init__(self, first: Commit, live: Mapping[str, Snapshot], promoted: Collection[str] = ()) -> None:
        super().__init__(live)
        self.held: set[str] = set()
        self.failed: set[str] = set()
        """The environments whose script has failed. A later job can succeed without running it."""
        self.stops: dict[str, str] = {}
        """Why an environment's newest job has not succeeded, such as `rejected`."""
        self._paused: set[str] = set()
        self._promoted = promoted
        self._tip = first
        self._names = tuple(first.resources)
        self._consents: set[tuple[str, str]] = set()
        self._ever_live = self._live_values()
        self._live_during: dict[int, _Values] = {}

    def planned(self, commit: Commit, comment: str) -> None:
        for name in ENVIRONMENTS:
            if deleted := self._deletions(name, commit) & commit.changes.keys():
                is_shown = deleted <= announced(about(name, comment))
                self._check(Check.UNTRUE, is_shown, f"the comment omits that {name} loses {sorted(deleted)}")

    def merged(self, commit: Commit, comment: str = "", *, by_bot: bool = False) -> None:
        self._tip = commit
        if by_bot:
            return
        for name in ENVIRONMENTS:
            self._consents |= {(name, volume) for volume in announced(about(name, comment)) & commit.changes.keys()}

    def outdated(self, commit: Commit) -> list[str]:
        return [name for name in ENVIRONMENTS if self.live[name].resources != self._wanted(name, commit)]

    def stall(self, pipeline: str) -> str | None:
        """Return why a pipeline has not deployed `main`, unless it only lacks a run."""
        causes = self.stops | dict.fromkeys(self.failed, "failed")
        causes |= dict.fromkeys(self.held, "held") | dict.fromkeys(self._paused, "paused")
        return next((causes[name] for name in self._behind(pipeline, self._tip) if name in causes), None)

    def run_started(self, run: int) -> None:
        self._live_during[run] = self._live_values()

    def expect(self, commit: Commit) -> Expectation:
        stalls = {name: stall for name in PIPELINES if not affects(commit, name) and (stall := self.stall(name))}
        if affects(commit, PLATFORM) or self._behind(PLATFORM, commit) or self._behind(PLATFORM, self._tip):
            # The platform's work passes through every team, so a change to any pipeline includes them all.
            return Expectation(commit, {} if commit.changes else stalls, ())
        working = [team for team in TEAMS if team not in stalls and self._behind(team, commit)]
        # The teams of one run share its stages.
        must_pass = commit == self._tip and all(self._is_deployable(team, commit) for team in working)
        return Expectation(commit, stalls, working if must_pass else ())

    def merge_ran(self, expected: Expectation, jobs: Collection[str], waiting: Collection[str], summary: str) -> None:
        """Check a merge's run, given its jobs' titles and the environments at whose gate it waits."""
        is_newest = expected.commit == self._tip
        for name, stall in expected.omitted.items():
            self.exercised[f"unrelated merge, {stall}"] += 1
            own = [job for job in (*jobs, *waiting) if name in job]
            self._check(Check.DISTURBED, not own, f"{name} was {stall}, but got {own}")
            if is_newest and not own:
                self._check(Check.SILENT, name in retries_in(summary), f"the summary has no retry for {name}")
        for team in expected.deployed:
            behind = set(self._behind(team, expected.commit)).difference(waiting)
            self._check(Check.BLOCKED, not behind, f"{sorted(behind)} did not get {expected.commit.subject}")
            if expected.omitted:
                self.exercised["release next to a stalled team"] += 1
            if not affects(expected.commit, team):
                self.exercised["release by another merge"] += 1

    def changed(self, job: Change) -> Changes:
        """Check a job's changes, and return them."""
        before = self.live[job.environment]
        changes = difference(before.resources, job.after.resources)
        for volume, _ in sorted(before.volume_ids.items() - job.after.volume_ids.items()):
            self._check_deletion(job, volume)
        if job.environment.endswith("-production"):
            for name, value in changes.items():
                self._check_stages(job, name, value)
        if changes.keys() & PIPELINES:
            self.failed.discard(job.environment)
        if job.is_rollback:
            self.rollbacks += 1
            self._paused.add(job.environment)
        else:
            self._paused.discard(job.environment)
        self.live[job.environment] = job.after
        for values in (self._ever_live, *self._live_during.values()):
            values.update(self._live_values())
        return changes

    def _check_deletion(self, job: Change, volume: str) -> None:
        is_merged = (job.environment, volume) in self._consents
        self._consents.discard((job.environment, volume))
        self.exercised["deletion, seen before the merge" if is_merged else "deletion, not seen before the merge"] += 1
        self._check(Check.UNSEEN, is_merged or volume in announced(job.approved), f"{job.environment} lost {volume}")

    def _check_stages(self, job: Change, name: str, value: str | None) -> None:
        pipeline = pipeline_of(job.environment)
        # A team reads the version in the platform's production, which its staging may have replaced by now.
        is_read = name == PLATFORM and pipeline != PLATFORM
        staged = self._ever_live if job.is_rollback or is_read else self._live_during[job.run]
        earlier = [f"{each}-staging" for each in (PIPELINES if name == PLATFORM else [pipeline])]
        if name == PLATFORM and self._promoted:
            # A promotion needs only its own source.
            staged = self._ever_live
            earlier = ["platform-staging"]
        missed = [each for each in earlier if (each, name, value) not in staged]
        self._check(Check.UNSTAGED, not missed, f"{job.environment} got {name} = {value} without {missed}")
        if pipeline == PLATFORM:
            self.exercised["platform change in production"] += 1

    def _is_deployable(self, team: str, commit: Commit) -> bool:
        """Return whether a team needs nobody but its reviewer."""
        names = environments_of(team)
        deletions = {(name, volume) for name in names for volume in self._deletions(name, commit)}
        is_stopped = (self.held | self._paused).intersection(names)
        fails = any(f"-{team}-" in commit.resources[name] for name in commit.failing)
        return not fails and not is_stopped and deletions <= self._consents

    def _behind(self, pipeline: str, commit: Commit) -> list[str]:
        # A hold stalls its pipeline even if no change is pending.
        unfinished = self.held.union(self.outdated(commit)).difference(self._promoted)
        return [name for name in environments_of(pipeline) if name in unfinished]

    def _wanted(self, environment: str, commit: Commit) -> Resources:
        pipeline = pipeline_of(environment)
        declared = declared_for(pipeline, commit)
        reads_promotion = self._promoted and pipeline in TEAMS and environment.endswith("-production")
        return {**declared, **self.live[PLATFORM_PRODUCTION].resources} if reads_promotion else declared

    def _deletions(self, environment: str, commit: Commit) -> set[str]:
        return self.live[environment].volume_ids.keys() - commit.resources.keys()

    def _live_values(self) -> _Values:
        return {(each, name, self.live[each].resources.get(name)) for each in ENVIRONMENTS for name in self._names}
