"""Find the version that `nyl promote` should copy from a source environment to a target.

Suppose that a PromotionPath (`path`) leads from dev to prod. prod stores a *record* of each promotion, numbered by
`sequence`. It has received v1 and then v2:

    nyl promote                 `find` returns dev's newest version without `obstacles`, such as v3.
    nyl promote --revision v1   `restored` is the record of v1, which this rollback repeats. If no reconcile has
                                deployed v2, the rollback only `withdraws` it.

A version needs the *evidence* that the path requires: attestations and soak time. It is *rejected* if it has failed a
test in dev or an environment before dev, or if a promotion has rolled any of them or prod back from it. If dev itself
has gone back from v3, or reverted one of its changes, v3 is *undone*, and is promoted only if the request names it.

A version's ID is its `desired_commit`, a commit of nyl's state. A record has it in `record.state.desired_commit`.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from datetime import timedelta
from functools import cached_property
from itertools import islice

from msgspec import Struct

from nyl.core.clock import Instant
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
from nyl.engine.rules.versions import (
    FailedAttestation,
    Rejection,
    UnreadableStage,
    Version,
    is_overridden,
    records_of,
    serialized_values,
)
from nyl.git.config import Identity
from nyl.project.resources import Environment, EvidenceLevel, PromotionPath
from nyl.state.model.promotions import IgnoredAttestation, PromotionRecord
from nyl.state.model.snapshot import StateSnapshot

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
    """Finds the version to promote for one request.

    `states` are the source's versions, newest first. `records` has the target's newest record for each path name.
    `stages` looks up commit ancestry, earlier promotions and the tests of all environments up to the target. If it is
    None, no version counts as restored or undone, and only its own stored failures reject it.

    Use `restored` first, and `find` if that is None. `find` tests each of the `_candidates` for `obstacles`, which
    combines `goes_back`, the `blocking` ones of its `rejections`, the `requirements` and `undone_message`.
    """

    path: PromotionPath
    request: PromoteRequest
    states: SettledVersions
    records: Mapping[str, PromotionRecord]
    now: Instant
    declared_paths: Collection[str]
    stages: Stages | None = None

    @property
    def path_record(self) -> PromotionRecord | None:
        """The newest record that is stored under the path's name."""
        return self.records.get(self.path.name)

    @property
    def last_promotion(self) -> PromotionRecord | None:
        """The `path_record` or, if the path was renamed and has none yet, the record under its old name."""
        of_removed_paths = (record for name, record in self.records.items() if name not in self.declared_paths)
        return self.path_record or next(iter(records_of(self.path, of_removed_paths, self.declared_paths)), None)

    @property
    def requirements(self) -> Requirements:
        """The evidence that a version needs."""
        if self.request.waives_evidence:
            return Requirements(EvidenceLevel.PUBLISHED, None, self.request.ignored)
        return Requirements(self.path.evidence, self.path.required_soak_time, self.request.ignored)

    @property
    def newest_candidate(self) -> SettledVersion | None:
        """The newest candidate (see `_candidates`), whether or not it qualifies."""
        return next(self._candidates(), None)

    @cached_property
    def restored(self) -> PromotionRecord | None:
        """The earlier record that a rollback returns to, such as that of v1. None for any other request."""
        request = self.request
        last_promotion = self.last_promotion
        if not (request.names_version and last_promotion and self.stages):
            return None
        if last_promotion.rollback and request.selects(last_promotion):
            return last_promotion  # The request repeats the last rollback.
        # Stop early for a newer commit. It is no rollback, and the search below would read every record in vain.
        if named_version := self.newest_candidate:
            is_older = self.stages.goes_back(named_version.settled.source_commit, last_promotion.source_commit)
            if is_older is False:  # None means that the commits' ancestry does not decide it
                return None
        matching_records = filter(request.selects, self.stages.records(self.path))  # newest first, deployed preferred
        record = next(matching_records, None)
        if record is None:
            return None  # The target has never received this version.
        if record.path != self.path.name:
            # The record is from a path that no longer exists. That may be this path's old name, but also a separate
            # path with other values. Prefer a record of this version under the present name.
            record = next((each for each in matching_records if each.path == self.path.name), record)
        is_rollback = self.goes_back(record.source_commit, self.states.named(record.state.desired_commit))
        return record if is_rollback else None

    def withdraws(self, restored: PromotionRecord) -> bool:
        """Return whether a rollback only withdraws undeployed promotions, because the target still runs `restored`."""
        if restored is self.last_promotion or self.stages is None:
            return restored.withdraws  # Repeating a rollback does not change whether it was a withdrawal.
        name = self.path.to_environment
        target = self.stages.log(name).states.snapshot
        environment = self.stages.workspace.worktree.environments[name]
        if any(run.record.operation == "reconcile" for run in target.runs.values()):
            return False  # An interrupted run may have deployed a part of the newer promotion.
        deployment = target.environment_record
        applied_sequence = (deployment.applied_promotion_sequence if deployment else None) or 0
        records = self.stages.history(self.path)  # newest first
        running = next((record for record in records if record.sequence <= applied_sequence), None)
        if running is None or running == self.last_promotion:
            return False  # The target has deployed no promotion, or already the newest one.
        is_rollback_or_hotfix = running.pauses or not is_applied(running, target, environment)
        if is_rollback_or_hotfix:
            return False
        return Version.of(running) == Version.of(restored)

    def find(self) -> SettledVersion | None:
        """Return the newest candidate that qualifies, or that is already promoted, even if it has failed since."""
        return next((each for each in self._candidates() if self.is_promoted(each) or not self.obstacles(each)), None)

    def is_promoted(self, version: SettledVersion) -> bool:
        """Return whether promoting a version would not change the record."""
        return _is_recorded(self.path_record, self.path, version)

    def obstacles(self, version: SettledVersion) -> tuple[str, ...]:
        """Return why a version does not qualify: it goes back, is rejected, lacks evidence or was undone."""
        commit = version.settled.source_commit
        source = self.path.from_environment
        is_automatic = not self.request.names_version
        # A source that deploys an older commit again must not roll the target back.
        if is_automatic and self.last_promotion and self.goes_back(commit, version=None):
            return (
                f"it would move {self.path.to_environment} back from commit {self.last_promotion.source_commit[:12]}",
            )
        # Each failed attestation is described as a rejection. Tell `missing_evidence` to ignore those, so that none is
        # listed twice. --ignore-attestation is applied by `blocking`.
        already_reported = tuple(IgnoredAttestation(scope, name, reason="") for scope, name in failures(version))
        requirements = replace(self.requirements, ignored=already_reported)
        reasons = [describe_rejection(each, source, commit) for each in self.blocking(self.rejections(version))]
        reasons += missing_evidence(version, requirements, self.now, version.drifts if requirements.soak_time else ())
        if not reasons and is_automatic and self.undone_message(version):
            return (f"{source} has since undone it",)
        return tuple(reasons)

    def later_rejections(self, record: PromotionRecord) -> tuple[Rejection, ...]:
        """Return what has rejected a record's version since it was promoted."""
        version = self.states.named(record.state.desired_commit)
        found = self.stages.rejections(self.path, Version.of(record), version, record) if self.stages else ()
        # Leave out the rejections that a person accepted in this promotion. Also leave out unreadable environments:
        # the target has accepted this version before, so their outage must not prevent a rollback.
        return tuple(each for each in found if not (isinstance(each, UnreadableStage) or is_overridden(each, record)))

    def rejections(self, version: SettledVersion) -> tuple[Rejection, ...]:
        """Return what rejects a version, in the target, the source or an environment before it."""
        commit = version.settled.source_commit
        commit_and_values = Version(commit, serialized_values(available_values(self.path, version)))
        from_stages = self.stages.rejections(self.path, commit_and_values, version) if self.stages else ()
        # `stages` finds failed tests by source commit, so it misses a `fail` if another deployment of the commit has
        # passed since, or if it was recorded for another commit. Add those from the version's own stored results.
        source = self.path.from_environment
        already_found = {
            (each.scope, each.name)
            for each in from_stages
            if isinstance(each, FailedAttestation) and each.environment == source
        }
        only_in_version = failures(version) - already_found
        stored_failures = [
            FailedAttestation(source, each.scope, each.name, commit, each.at)
            for each in recorded_evidence(version)
            if (each.scope, each.name) in only_in_version
        ]
        return (*stored_failures, *from_stages)

    def blocking(self, rejections: Iterable[Rejection]) -> tuple[Rejection, ...]:
        """Return the rejections that neither --allow-rejected nor --ignore-attestation overrides."""
        if self.request.allows_rejected:
            return ()
        ignored = {(entry.scope, entry.name) for entry in self.request.ignored}

        def is_ignored(rejection: Rejection) -> bool:
            return isinstance(rejection, FailedAttestation) and (rejection.scope, rejection.name) in ignored

        return tuple(each for each in rejections if not is_ignored(each))

    def goes_back(self, commit: str, version: SettledVersion | None) -> bool:
        """Return whether a commit is older than that of the last promotion.

        Git ancestry decides if it can. Otherwise, the commit's `version` must have settled before the promoted one.
        With `version=None`, only ancestry counts.
        """
        if self.last_promotion is None:
            return False
        is_older = self.stages.goes_back(commit, self.last_promotion.source_commit) if self.stages else None
        if is_older is not None or version is None:
            return bool(is_older)
        promoted = self.states.named(self.last_promotion.state.desired_commit)
        return promoted is not None and _settled_before(version, promoted)

    def undone_message(self, version: SettledVersion) -> str:
        """Return a message if the source has undone a version, or else an empty string."""
        if self.stages is None:
            return ""
        earlier: list[SettledVersion] = []
        if version is not self.states.current:
            earlier = [other for other in self._recent() if _settled_before(other, version)]
        if not self.stages.is_undone(self.path.from_environment, version, earlier):
            return ""
        return f"Environment {self.path.from_environment} has undone commit {version.settled.source_commit[:12]}."

    def _candidates(self) -> Iterator[SettledVersion]:
        """Yield the versions that the request names or, if it names none, the recent ones. The newest comes first."""
        request = self.request
        record = self.path_record
        if request.state_revision is not None:
            yield from filter(None, [self.states.named(request.state_revision)])
        elif request.revision is not None:
            yield from (each for each in self.states if each.settled.source_commit.startswith(request.revision))
        else:
            for version in self._recent():
                # Skip the promoted version once the source has moved on. If nothing newer qualifies, `nyl promote` then
                # fails instead of reporting "unchanged".
                was_promoted = record is not None and record.state.desired_commit == version.desired_commit
                if not was_promoted or version is self.states.current:
                    yield version

    def _recent(self) -> Iterator[SettledVersion]:
        """Yield the versions back to the one that was last promoted."""
        last_promotion = self.last_promotion
        for version in islice(self.states, SEARCHED_VERSIONS):
            yield version
            if last_promotion is not None and last_promotion.state.desired_commit == version.desired_commit:
                return


def is_applied(record: PromotionRecord, target: StateSnapshot, environment: Environment) -> bool:
    """Return whether a reconcile of the target has used a record, and no hotfix has replaced its source commit."""
    deployment = target.environment_record
    if deployment is None or record.sequence > (deployment.applied_promotion_sequence or 0):
        return False
    # Only the path in the target's `source` supplies its commit, so a hotfix cannot replace the record of another path.
    return record.path != environment.source.promotion_path or record.source_commit == deployment.source_commit


def _settled_before(version: SettledVersion, other: SettledVersion) -> bool:
    return version.position > other.position  # positions count back from the newest commit


def _is_recorded(record: PromotionRecord | None, path: PromotionPath, version: SettledVersion) -> bool:
    """Return whether a record has this version, with the values that the path selects now."""
    if record is None or record.state.desired_commit != version.desired_commit:
        return False
    return serialized_values(available_values(path, version)) == serialized_values(record.values)
