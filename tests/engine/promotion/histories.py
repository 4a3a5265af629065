"""The state histories of `dev`, `staging` and `prod`, in memory. Each operation takes one hour.

The commit `v2` descends from `v1`, and `v9` is the default branch. Commits with different letters have diverged.
"""

from datetime import timedelta
from types import SimpleNamespace
from typing import Any

from nyl.core.clock import Instant
from nyl.core.diagnostics import Location, NylError
from nyl.core.structs import replace
from nyl.engine.prepare.states.timeline import Revision, RevisionReader, Timeline
from nyl.engine.promotion.decision import decide
from nyl.engine.promotion.records import promotion_record, with_summaries
from nyl.engine.promotion.search import PromoteRequest, Search
from nyl.engine.promotion.stages import Stages
from nyl.engine.promotion.states import SettledVersions
from nyl.engine.rules.promotions.versions import goes_back
from nyl.engine.rules.runs.deployment import settle
from nyl.project.resources import EvidenceLevel, PromotionPath
from nyl.state.model import commit_message as trailer
from nyl.state.model.attestations import (
    ENVIRONMENT_SCOPE,
    Attestation,
    AttestationResult,
    Attestations,
    Subject,
    receipt_subject,
)
from nyl.state.model.documents import EnvironmentRecord, Observation, ObservationType, StateRecord
from nyl.state.model.paths import StatePaths
from nyl.state.model.snapshot import StateSnapshot
from tests.engine.builders import desired, identity, observed, receipt
from tests.engine.rules.tables import with_spec

PATHS = StatePaths("")
_REQUESTER: Any = SimpleNamespace(by=(), identity=SimpleNamespace(value=""), source="", url="")


def hour(number: float) -> Instant:
    return Instant(0) + timedelta(hours=number)


class _Timeline(Timeline):
    def __init__(self, commits: list[Any]) -> None:
        self._unread = iter(())
        self._error = None
        self._read = [Revision(each.id, n, PATHS, each.at, each.trailers) for n, each in enumerate(reversed(commits))]


class _Objects:
    """Stands in for a state's repository. A blob's ID is the `id` of its document."""

    def __init__(self, commits: list[Any]) -> None:
        self.documents = self
        self._commits = {each.id: each for each in commits}
        self._blobs = {id(document): document for each in commits for document in each.files.values()}

    def tree(self, commit, _paths=None):
        return {path: SimpleNamespace(oid=id(document)) for path, document in self._commits[commit].files.items()}

    def object_id(self, commit, path):
        document = self._commits[commit].files.get(path)
        return document and id(document)

    def contents(self, blobs):
        return {blob: repr(self._blobs[blob]).encode() for blob in blobs}

    def read_document(self, _codec, file):
        return self._blobs[file.blob]

    def artifact(self, _commit, _unit, _name, digest, _paths):
        return {"digest": digest}

    def message(self, commit):
        return trailer.format_transition("Change", self._commits[commit].summary, self._commits[commit].trailers)

    def changed_paths(self, parent, commit):
        before, after = self.tree(parent), self.tree(commit)
        return [path for path in {*before, *after} if before.get(path) != after.get(path)]


class _States(SettledVersions):
    def __init__(self, history: History) -> None:
        super().__init__(SimpleNamespace(access=None), history.snapshot)
        self.reader = RevisionReader(_Objects(history.desired + history.observed))
        self.desired = _Timeline(history.desired)
        self.observed = _Timeline(history.observed)


class History:
    """An environment's two state refs. The desired commit of hour 2 is `d02`."""

    def __init__(self, name: str = "dev", attestations: tuple[str, ...] = ("qa",)) -> None:
        self.attestations = attestations
        self.snapshot = StateSnapshot(name, "", "", StateRecord(name, hour(0), "", {}))
        self.desired = [SimpleNamespace(id="d00", at=hour(0), trailers={}, summary={}, files={})]
        self.observed = [SimpleNamespace(id="o00", at=hour(0), trailers={}, summary={}, files={})]
        self.hours = 0

    @property
    def states(self) -> SettledVersions:
        return _States(self)

    def write(self, operation, desired=None, observed=None, summary=None, trailers=None) -> History:
        """Commit documents by their paths. A trailer with the value None is left out."""
        self.hours += 1
        usual = {
            trailer.OPERATION: operation,
            trailer.RUN_ID: f"run-{self.hours}",
            trailer.ENVIRONMENT: self.snapshot.environment,
            trailer.READ_DESIRED: self.desired[-1].id,
            trailer.READ_OBSERVED: self.observed[-1].id,
        }
        trailers = {name: value for name, value in (usual | (trailers or {})).items() if value is not None}
        for letter, ref, files in (("d", self.desired, desired), ("o", self.observed, observed)):
            if files is not None:
                fields = {"at": hour(self.hours), "trailers": trailers, "summary": summary or {}}
                ref.append(SimpleNamespace(id=f"{letter}{self.hours:02}", files=ref[-1].files | files, **fields))
        return self

    def deploy(self, *commits: str, settles: bool = True, trailers=None, **units: Any) -> History:
        """Reconcile each commit. `units` are desired documents; by default, `web` changes with every commit."""
        for commit in commits:
            self._deploy(commit, units or {"web": unit(version=commit)}, settles, trailers or {})
        return self

    def _deploy(self, commit, units, settles, trailers) -> None:
        before = self.snapshot
        executed = {}
        for name, document in units.items():
            if name not in before.observed or before.observed[name].receipt.execution_key != document.execution_key:
                made = receipt(document.execution_key, run=f"run-{self.hours + 1}", artifacts={"image": commit})
                executed[name] = observed(name, made)
        known = {**before.observed, **executed}
        declared = {"spec": {"attestations": list(self.attestations)}}
        applied = max((each.sequence for each in before.promotions.values()), default=None)
        record = EnvironmentRecord(before.environment, commit, (*units,), declared, applied_promotion_sequence=applied)
        if settles:
            record = replace(record, settled=settle(record, known, before.settled, hour(self.hours + 1)))
        self.snapshot = replace(before, environment_record=record, desired={**before.desired, **units}, observed=known)
        wanted = {PATHS.environment: record} | {PATHS.desired(name): each for name, each in units.items()}
        results = {PATHS.observed(name): each for name, each in executed.items()}
        self.write("reconcile", wanted, results or None, trailers={trailer.SOURCE_COMMIT: commit} | trailers)
        for name in executed:  # A new receipt deletes the observations of the old one.
            self.observed[-1].files.pop(PATHS.observation(name, "drift"), None)

    def attest(self, result: str, name: str = "qa", scope: str = ENVIRONMENT_SCOPE) -> History:
        """Record a result for the current receipts."""
        state = self.snapshot
        subject = receipt_subject(state.observed[scope]) if scope else Subject(receipts=state.settled.receipts)
        document = Attestations(subject, {name: Attestation(AttestationResult(result), hour(self.hours + 1), "")})
        return self.write("attest", observed={PATHS.attestations(scope): document})

    def verify(self, *statuses: str) -> History:
        """Record each status of `web`: `drifted` or `clean`."""
        for status in statuses:
            at = hour(self.hours + 1)
            found = Observation(identity("web"), ObservationType.DRIFT, status, "", at, "", "nothing else has drifted")
            self.write("verify", observed={PATHS.observation("web", "drift"): found})
        return self

    def observe(self, name: str, trailers=None, **fields: Any) -> History:
        """Replace fields of a unit's observed document."""
        document = replace(self.snapshot.observed.get(name) or observed(name), **fields)
        self.snapshot = replace(self.snapshot, observed={**self.snapshot.observed, name: document})
        return self.write("reconcile", observed={PATHS.observed(name): document}, trailers=trailers)

    def rewrite(self, squashes: bool = False) -> History:
        """Give every commit a new ID, as `git filter-repo` does, or keep only the files of the last one."""
        for ref in (self.desired, self.observed):
            if squashes:
                ref[:-1] = []
                ref[0].trailers = {trailer.ENVIRONMENT: self.snapshot.environment, trailer.RUN_ID: "squash"}
            for commit in ref:
                commit.id = f"x{commit.id}"
                read = {trailer.READ_DESIRED, trailer.READ_OBSERVED} & commit.trailers.keys()
                commit.trailers = commit.trailers | {name: f"x{commit.trailers[name]}" for name in read}
        return self

    def receive(self, record: Any) -> None:
        """Store a PromotionRecord."""
        self.snapshot = replace(self.snapshot, promotions={**self.snapshot.promotions, record.path: record})
        self.write("promote", {PATHS.promotion(record.path): record})


def unit(name: str = "web", **spec: Any) -> Any:
    """Return a desired document whose execution key follows its spec."""
    return with_spec(desired(name, f"key of {spec}"), **spec)


class MemoryStages(Stages):
    def contains(self, tip: str, commit: str) -> bool:
        return tip[0] == commit[0] and tip >= commit

    def goes_back(self, commit: str, promoted: str) -> bool | None:
        return goes_back(commit, promoted, self.contains, lambda: ["v9"])

    def _reverts_lines(self, *_arguments: Any) -> bool:
        return False


class Pipeline:
    """The paths `to-staging` and `to-prod`, which also deliver their targets' source commits."""

    stages_type = MemoryStages

    def __init__(self) -> None:
        self.dev = History()
        self.staging = History("staging", ())
        self.prod = History("prod", ())
        self.paths: dict[str, PromotionPath] = {}
        self.declare("to-staging").declare("to-prod", from_environment="staging", to_environment="prod")
        self.sources = {"dev": None, "staging": "to-staging", "prod": "to-prod"}
        """Each declared environment, with the path that it takes its source commit from."""
        self.errors: dict[str, NylError] = {}
        """The errors of the environments that cannot be read."""

    def declare(self, name: str = "to-staging", **fields: Any) -> Pipeline:
        plain = PromotionPath(name, "dev", "staging", EvidenceLevel.PUBLISHED, None, {}, Location("path.yaml"))
        self.paths[name] = replace(plain, **fields)
        return self

    @property
    def stages(self) -> Stages:
        project = SimpleNamespace(
            environments={
                name: SimpleNamespace(name=name, source=SimpleNamespace(promotion_path=path))
                for name, path in self.sources.items()
            },
            promotion_paths=self.paths,
            config=SimpleNamespace(github=SimpleNamespace(pipelines={})),
            paths_to=lambda name: [path for path in self.paths.values() if path.to_environment == name],
        )
        return self.stages_type(SimpleNamespace(worktree=project), self._read)

    def _read(self, environment: Any) -> SettledVersions:
        if environment.name in self.errors:
            raise self.errors[environment.name]
        return getattr(self, environment.name).states

    def search(self, name: str = "to-staging", **options: Any) -> Search:
        path = self.paths[name]
        stages = self.stages
        states = stages.log(path.from_environment).states
        records = getattr(self, path.to_environment).snapshot.promotions
        now = hour(getattr(self, path.from_environment).hours)
        return Search(path, PromoteRequest(name, **options), states, records, now, self.paths, stages)

    def promote(self, name: str = "to-staging", summarizes: bool = True, **options: Any) -> Any:
        """Decide a promotion, and store and return its record. Returns None if the record is unchanged.

        Without `summarizes`, the record is that of an earlier release, which only copies summaries in a rollback.
        """
        search = self.search(name, **options)
        promotion = decide(search)
        if promotion is None:
            return None
        record = promotion_record(search, promotion, _REQUESTER, {})
        if summarizes:
            record = with_summaries(record, search, promotion.state)
        getattr(self, search.path.to_environment).receive(record)
        return record

    def release(self, *commits: str) -> Pipeline:
        """Deploy each commit to `dev`, promote it, and deploy it to `staging`."""
        for commit in commits:
            self.dev.deploy(commit)
            self.promote()
            self.staging.deploy(commit)
        return self
