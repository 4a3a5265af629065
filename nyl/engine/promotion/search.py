"""Find the version that `nyl promote` should pass from a source environment to a target.

Suppose that a PromotionPath (`path`) leads from dev to prod. prod stores a *record* of each promotion. It has received
v1 and then v2, and dev has since deployed v3:

    nyl promote                 `find` returns dev's newest version that *qualifies*, here v3.
    nyl promote --revision v1   This is a rollback. `restored` returns the record of v1, which the rollback copies.

The first request is *automatic*, because it names no version. v3 qualifies unless it has one of these `obstacles`:

* It *goes back*: its commit is older than that of v2.
* It is *rejected*: it has failed a test in dev or in an environment before dev, or prod has rolled back from it.
* It lacks the *evidence* that the path requires: attestations and soak time.
* It *overtakes* a hold: dev has held back its change to a unit that prod would deploy.
* It is *undone*: dev has since returned to an older commit, or reverted a change of v3.

A `SettledVersion` is one deployment in dev. Its ID is `desired_commit`, a commit of dev's state, which a record stores
in `record.state`. A `Version` is only a source commit with the promoted values, so several deployments can share one.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from datetime import timedelta
from functools import cached_property
from itertools import islice

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.sentences import CommandLine
from nyl.core.structs import replace
from nyl.engine.model.requests import ApprovalChoice
from nyl.engine.promotion.requirements import (
    Requirements,
    describe_rejection,
    failures,
    missing_evidence,
    recorded_evidence,
)
from nyl.engine.promotion.stages import Stages
from nyl.engine.promotion.states import SettledVersion, SettledVersions
from nyl.engine.promotion.values import available_values
from nyl.engine.rules.promotions import overtaking
from nyl.engine.rules.promotions.versions import (
    FailedAttestation,
    Rejection,
    UnreadableStage,
    Version,
    is_overridden,
    records_of,
    serialized_values,
)
from nyl.git.config import Identity
from nyl.project.resources import EvidenceLevel, PromotionPath
from nyl.state.model.promotions import IgnoredAttestation, PromotionRecord

SEARCHED_VERSIONS = 100
"""The number of versions to consider if the request does not name one."""


class PromoteRequest(Struct, frozen=True):
    """The options of `nyl promote`."""

    path: str
    revision: str | None = None
    """A source revision. `Search` needs it as a full or abbreviated commit id."""
    state_revision: str | None = None
    reason: str = ""
    expect_sequence: int | None = None
    waives_evidence: bool = False
    ignored: tuple[IgnoredAttestation, ...] = ()
    dry_run: bool = False
    approval: ApprovalChoice = ApprovalChoice()
    author: Identity | None = None
    wait_lease: timedelta | None = None
    allows_rejected: bool = False
    ignores_freeze: bool = False
    typed: CommandLine | None = None
    """The command that the user typed. A fix repeats it with the options that it lacks."""

    @property
    def names_version(self) -> bool:
        """Whether --revision or --state-revision was given."""
        return self.revision is not None or self.state_revision is not None

    def selects(self, record: PromotionRecord) -> bool:
        """Return whether --revision or --state-revision selects a record's version."""
        if self.state_revision is not None:
            return record.state.desired_commit.startswith(self.state_revision)
        return self.revision is not None and record.source_commit.startswith(self.revision)


class Search(Struct, frozen=True, dict=True):
    """Finds the version to promote for one request."""

    path: PromotionPath
    request: PromoteRequest
    states: SettledVersions
    records: Mapping[str, PromotionRecord]
    """The target's newest record for each path name."""
    now: Instant
    declared_paths: Collection[str]
    histories: Stages | None = None
    """Looks up commit ancestry, past promotions and past tests. If None, the checks that need them are skipped."""

    @property
    def source_versions(self) -> SettledVersions:
        """The source's versions, newest first."""
        return self.states

    @property
    def path_record(self) -> PromotionRecord | None:
        """The record that a promotion replaces: the newest under the path's present name, if there is one."""
        return self.records.get(self.path.name)

    @property
    def last_promotion(self) -> PromotionRecord | None:
        """The record of the last promoted version, v2, even if it is stored under the path's old name."""
        of_removed_paths = (record for name, record in self.records.items() if name not in self.declared_paths)
        return self.path_record or next(iter(records_of(self.path, of_removed_paths, self.declared_paths)), None)

    @property
    def requirements(self) -> Requirements:
        """The evidence that a version needs."""
        if self.request.waives_evidence:
            return Requirements(EvidenceLevel.PUBLISHED, None, self.request.ignored)  # PUBLISHED needs no attestations.
        return Requirements(self.path.evidence, self.path.required_soak_time, self.request.ignored)

    @property
    def newest_candidate(self) -> SettledVersion | None:
        """The newest version that the request could promote, whether or not it qualifies."""
        return next(self._candidates(), None)

    @cached_property
    def restored(self) -> PromotionRecord | None:
        """The record that a rollback returns to, or None if the request names no older version that prod has had."""
        last_promotion = self.last_promotion
        if not (self.request.names_version and last_promotion and self.histories):
            return None
        if last_promotion.rollback and self.request.selects(last_promotion):
            return last_promotion  # The request repeats the last rollback.
        # If Git ancestry shows that the named commit is not older, this is no rollback, so skip the slow search.
        if (named := self.newest_candidate) and self._is_older_by_ancestry(named.settled.source_commit) is False:
            return None
        record = self._requested_record(self.histories)
        if record and self.goes_back(record.source_commit, self.version_of(record)):
            return record
        return None

    def _requested_record(self, histories: Stages) -> PromotionRecord | None:
        """Return the record with which the target received the requested version, if it ever did."""
        of_removed_path = None
        for record in filter(self.request.selects, histories.records_to_restore(self.path)):
            if record.path == self.path.name:
                return record
            # The record's path is no longer declared. It may be `self.path` under an old name, or a separate path with
            # other values. So prefer a record under the present name.
            of_removed_path = of_removed_path or record
        return of_removed_path

    def version_of(self, record: PromotionRecord) -> SettledVersion | None:
        """Return the version that a record promoted, or None if the source's history no longer has it."""
        return self.source_versions.named(record.state.desired_commit)

    def find(self) -> SettledVersion | None:
        """Return the newest candidate that qualifies, or None.

        If v2 is named, or dev still runs it, v2 is returned despite any obstacles, because it is already promoted.
        """
        return next((each for each in self._candidates() if self.is_promoted(each) or not self.obstacles(each)), None)

    def is_promoted(self, version: SettledVersion) -> bool:
        """Return whether `path_record` has a version, with the values that the path selects now."""
        return _is_recorded(self.path_record, self.path, version)

    def obstacles(self, version: SettledVersion) -> tuple[str, ...]:
        """Return why a version does not qualify. Going back and being undone count only in an automatic request."""
        commit = version.settled.source_commit
        source = self.path.from_environment
        is_automatic = not self.request.names_version
        # If dev has deployed an older commit again, refuse it, because only a person may roll prod back.
        if is_automatic and self.last_promotion and self.goes_back(commit):
            return (
                f"it would move {self.path.to_environment} back from commit {self.last_promotion.source_commit[:12]}",
            )
        reasons = [describe_rejection(each, source, commit) for each in self.blocking(self.rejections(version))]
        # `reasons` has the failed attestations, except those that the request overrides. `missing_evidence` must
        # report neither group, so tell it to ignore all failures.
        all_failures = tuple(IgnoredAttestation(scope, name, reason="") for scope, name in failures(version))
        drifts = version.drifts if self.requirements.soak_time else ()  # Drift matters only for the soak time.
        reasons += missing_evidence(version, replace(self.requirements, ignored=all_failures), self.now, drifts)
        reasons += [f"{source} has held back its change to {unit}" for unit in self.overtaken_holds(version)]
        if not reasons and is_automatic and self.undone_message(version):
            return (f"{source} has since undone it",)
        return tuple(reasons)

    def overtaken_holds(self, version: SettledVersion) -> overtaking.Overtaken:
        """Return the units whose change the source has held back in a version, and which the target could deploy."""
        if self.histories is None:
            return {}
        project = self.histories.workspace.worktree
        source = self.path.from_environment
        target = self.path.to_environment
        target_state = self.histories.log(target).states.snapshot
        # The version no longer declares a unit whose removal is held back.
        held_changes = version.held_changes({*version.record.ownership, *target_state.desired})
        if not held_changes:
            return {}
        # The source's other targets only show whether a unit is meant for one of them, which needs no state.
        others = project.environments.keys() & {path.to_environment for path in project.paths_from(source)}
        states = {**dict.fromkeys(others), target: target_state}
        return overtaking.overtaken_holds(held_changes, source, project, states, later=[target])

    def later_rejections(self, record: PromotionRecord) -> tuple[Rejection, ...]:
        """Return the rejections of a record's version since it was promoted."""
        version = self.version_of(record)
        found = self.histories.rejections(self.path, Version.of(record), version, record) if self.histories else ()
        # Skip the rejections that the promotion has overridden. Also skip `UnreadableStage`, which rejects a version
        # if an environment cannot be read, because an outage must not prevent a rollback.
        return tuple(each for each in found if not (isinstance(each, UnreadableStage) or is_overridden(each, record)))

    def rejections(self, version: SettledVersion) -> tuple[Rejection, ...]:
        """Return a version's rejections in the target, the source, and the environments before the source."""
        commit = version.settled.source_commit
        commit_and_values = Version(commit, serialized_values(available_values(self.path, version)))
        from_history = self.histories.rejections(self.path, commit_and_values, version) if self.histories else ()
        # The history is searched by source commit. That search misses this version's failed test if another deployment
        # of the commit has passed since, or if the test was recorded for another commit. So add those failures.
        source = self.path.from_environment
        already_found = {
            (each.scope, each.name)
            for each in from_history
            if isinstance(each, FailedAttestation) and each.environment == source
        }
        only_in_version = failures(version) - already_found
        stored_failures = [
            FailedAttestation(source, each.scope, each.name, commit, each.at)
            for each in recorded_evidence(version)
            if (each.scope, each.name) in only_in_version
        ]
        return (*stored_failures, *from_history)

    def blocking(self, rejections: Iterable[Rejection]) -> tuple[Rejection, ...]:
        """Return the rejections that neither --allow-rejected nor --ignore-attestation overrides."""
        if self.request.allows_rejected:
            return ()
        ignored = {(entry.scope, entry.name) for entry in self.request.ignored}

        def is_ignored(rejection: Rejection) -> bool:
            return isinstance(rejection, FailedAttestation) and (rejection.scope, rejection.name) in ignored

        return tuple(each for each in rejections if not is_ignored(each))

    def goes_back(self, commit: str, version: SettledVersion | None = None) -> bool:
        """Return whether a commit is older than that of the last promotion.

        Git ancestry may not decide, as after a hotfix. The result is then False, unless the caller passes the commit's
        `version`, and dev deployed that version before the promoted one.
        """
        is_older = self._is_older_by_ancestry(commit)
        if is_older is not None:
            return is_older
        if version is None or self.last_promotion is None:
            return False
        promoted = self.version_of(self.last_promotion)
        return promoted is not None and _settled_before(version, promoted)

    def _is_older_by_ancestry(self, commit: str) -> bool | None:
        """Compare a commit with that of the last promotion. Return None if ancestry does not decide."""
        if self.last_promotion is None or self.histories is None:
            return None
        return self.histories.goes_back(commit, self.last_promotion.source_commit)

    def undone_message(self, version: SettledVersion) -> str:
        """Return a message if the source has undone a version, or else an empty string."""
        if self.histories is None:
            return ""
        earlier: list[SettledVersion] = []
        if version is not self.source_versions.current:
            earlier = [other for other in self._recent() if _settled_before(other, version)]
        if not self.histories.is_undone(self.path.from_environment, version, earlier):
            return ""
        return f"Environment {self.path.from_environment} has undone commit {version.settled.source_commit[:12]}."

    def _candidates(self) -> Iterator[SettledVersion]:
        """Yield the versions that the request names or, if it names none, the recent ones. The newest comes first."""
        request = self.request
        record = self.path_record
        if request.state_revision is not None:
            yield from filter(None, [self.source_versions.named(request.state_revision)])
        elif request.revision is not None:
            yield from (
                each for each in self.source_versions if each.settled.source_commit.startswith(request.revision)
            )
        else:
            for version in self._recent():
                # If dev has moved on from v2, skip v2, so that an unqualified v3 is an error instead of "no change".
                was_promoted = record is not None and record.state.desired_commit == version.desired_commit
                if not was_promoted or version is self.source_versions.current:
                    yield version

    def _recent(self) -> Iterator[SettledVersion]:
        """Yield the source's versions, from the newest back to the one that was last promoted."""
        last_promotion = self.last_promotion
        for version in islice(self.source_versions, SEARCHED_VERSIONS):
            yield version
            if last_promotion is not None and last_promotion.state.desired_commit == version.desired_commit:
                return


def _settled_before(version: SettledVersion, other: SettledVersion) -> bool:
    return version.position > other.position  # positions count back from the newest commit


def _is_recorded(record: PromotionRecord | None, path: PromotionPath, version: SettledVersion) -> bool:
    """Return whether a record has this version, with the values that the path selects now."""
    if record is None or record.state.desired_commit != version.desired_commit:
        return False
    return serialized_values(available_values(path, version)) == serialized_values(record.values)
