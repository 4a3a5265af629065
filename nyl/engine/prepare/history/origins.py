"""Find the *origin* of deployed units: the commit that introduced the version that each one runs.

    api = RecordedDeployment("prod", document, ["/env/values/IMAGE"])
    origins = find_origins(workspace, snapshots, {("prod", "api"): api})
    origins.found["prod", "api"].title    # "api: paging", although prod deployed it from "Fix a typo in the README"

The origin is the last commit, at most 50 before the deployed one, that changed the unit or the *builder* of one of its
release values, such as its image. A builder's builders count too, as for a base image. `last_changes.py` says what
counts as a change. The deployed commit is the origin if none of those commits changed the unit, or if any file may
matter, as for a unit with a fingerprint.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

from msgspec import Struct

from nyl.core import pointers
from nyl.core.structs import replace
from nyl.engine.model.references import is_reference
from nyl.engine.model.versions import BuildOrigin
from nyl.engine.prepare.history.last_changes import ChangeSearch, LastChange, last_changes, names_in_history
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.executions.rollback_holds import restored_commit
from nyl.engine.rules.resources.attempts import last_success
from nyl.engine.rules.versions.release_values import release_fields
from nyl.git.origins import DeployedHistory, Order
from nyl.git.worktree.snapshots import worktree_commit_of
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot


class RecordedDeployment(Struct, frozen=True):
    """A unit's recorded document in one environment."""

    environment: str
    document: DesiredUnit
    release_fields: Collection[str]
    """The JSON pointers of the spec's release values. The units that produce them count as builders."""
    promotions: Mapping[str, PromotionRecord] | None = None
    """For a past deployment, the records that the environment had then."""


class VersionOrigin(Struct, frozen=True):
    """The commit that introduced a version. A newer origin has a greater `order`."""

    commit: str
    title: str
    order: Order
    builds: Mapping[str, BuildOrigin]
    """By pointer, for the release values whose builder is known."""


class Origins[KeyT](Struct, frozen=True):
    """The origins of some deployments."""

    found: Mapping[KeyT, VersionOrigin]
    """Omits a deployment if the history that it needs is unavailable, or if it ran with --worktree."""
    is_complete: bool
    """False if some history is unavailable."""
    history: DeployedHistory
    """`history.contains(tip, commit)` says whether an environment's commit includes a deployed commit."""


def find_origins[KeyT](
    workspace: Workspace, snapshots: Mapping[str, StateSnapshot], deployments: Mapping[KeyT, RecordedDeployment]
) -> Origins[KeyT]:
    """Find origins under the caller's keys. `snapshots` has the states of the environments, including the builders'."""
    planner = _Planner(workspace, snapshots)
    committed = {key: each for key, each in deployments.items() if not _is_from_worktree(each.document)}
    steps = {key: list(planner.steps(each)) for key, each in committed.items()}
    records = (snapshot.environment_record for snapshot in snapshots.values())
    uncommitted = {each.document.source_commit for key, each in deployments.items() if key not in committed}
    tips = {record.source_commit for record in records if record} - uncommitted
    history = DeployedHistory(
        SourceRemote(workspace).refs, tips, {step.commit for each in steps.values() for step in each}
    )
    results = last_changes(workspace, history, planner.searches)
    commits, builds = {}, {}
    for key, deployment in committed.items():
        changes = [results.get(step.search) if step.search else LastChange(step.commit, True) for step in steps[key]]
        known = [change for change in changes if change and change.commit in history]
        if len(known) == len(changes):
            own = _version_changes(deployment.document, steps[key], known, history)
            newest = max(own, key=lambda change: (history.order(change.commit), change.is_found))
            commits[key] = newest.commit if newest.is_found else deployment.document.source_commit
            builds[key] = _build_origins(steps[key], known)
    titles = history.titles(set(commits.values()))
    found = {
        key: VersionOrigin(commit, titles[commit], history.order(commit), builds[key])
        for key, commit in commits.items()
    }
    return Origins(found, len(found) == len(committed) and all(tip in history for tip in tips), history)


class _Step(Struct, frozen=True):
    """A commit, and the key of the search that starts there. Without a search, the commit itself counts as a change."""

    commit: str
    search: str | None = None
    build: tuple[str, str] | None = None
    """For a builder's step, the pointer of the release value, and the environment that has built it."""


def _version_changes(
    document: DesiredUnit, steps: Sequence[_Step], changes: Sequence[LastChange], history: DeployedHistory
) -> Sequence[LastChange]:
    """Omit the later builds that a rolled-back unit reads.

    Suppose that one commit changes `api` and its image, and only `api` is rolled back. It keeps the new image, because
    outputs are not restored. That commit must not name it, or --revision would deploy the bad release again.
    """
    if not restored_commit(document):
        return changes
    return [
        change
        for step, change in zip(steps, changes, strict=True)
        if not (step.build and step.build[0] in document.provenance)
        or history.contains(document.source_commit, change.commit)
    ]


def _build_origins(steps: Sequence[_Step], changes: Sequence[LastChange]) -> dict[str, BuildOrigin]:
    commits = defaultdict[tuple[str, str], set[str]](set)
    for step, change in zip(steps, changes, strict=True):
        if step.build:
            commits[step.build].add(change.commit)
    return {field: BuildOrigin(environment, frozenset(each)) for (field, environment), each in commits.items()}


class _Planner:
    """Collects the `searches` for deployments and their builders."""

    def __init__(self, workspace: Workspace, snapshots: Mapping[str, StateSnapshot]) -> None:
        self.searches: dict[str, ChangeSearch] = {}
        self._workspace = workspace
        self._snapshots = snapshots
        self._names = {name: names_in_history(each) for name, each in snapshots.items()}
        self._renders_files: dict[tuple[str, str], bool] = {}

    def steps(self, deployment: RecordedDeployment) -> Iterator[_Step]:
        document = deployment.document
        yield self._step(deployment.environment, document, document.source_commit)
        for field in deployment.release_fields:
            if source := document.provenance.get(field):
                environment = source.environment or deployment.environment
                steps = self._builder_steps(environment, source.unit, source.execution_key, document.source_commit)
                yield from _building(field, environment, steps)
            elif self._snapshots[deployment.environment].promotions or deployment.promotions:
                with suppress(KeyError):
                    yield from self._promoted_steps(deployment, field)

    def _promoted_steps(self, deployment: RecordedDeployment, field: str) -> Iterator[_Step]:
        """Raises KeyError if the field has no promoted value."""
        document = deployment.document
        written = pointers.get(document.spec, field)
        if not is_reference(written):
            return
        reference = written["fromPromotion"]
        environment = self._workspace.worktree.environments[deployment.environment]
        for record in (deployment.promotions or self._snapshots[deployment.environment].promotions).values():
            if reference.get("path", record.path) != record.path or reference["value"] not in record.values:
                continue
            value = record.values[reference["value"]]
            builder = (record.state.environment, value.unit.name)
            is_running = value.value == pointers.get(document.resolved_spec, field)
            if environment.source.promotion_path == record.path:
                # One promotion brought both value and commit. If the builder was held, later ones repeat that value.
                key = value.execution_key if is_running else None
                steps = self._builder_steps(*builder, key, document.source_commit)
            elif is_running:
                steps = self._builder_steps(*builder, value.execution_key, record.source_commit)
            else:
                yield _Step(document.source_commit)
                continue
            yield from _building(field, record.state.environment, steps)

    def _builder_steps(
        self, environment: str, unit: str, execution_key: str | None, latest: str, consumers: Collection[str] = ()
    ) -> Iterator[_Step]:
        """Start at the commit of the build with this key. If the builder has run again since, start at `latest`."""
        snapshot = self._snapshots.get(environment)
        if snapshot is None or unit not in snapshot.desired:
            yield _Step(latest)
            return
        document = last_success(snapshot.desired[unit], snapshot.observed.get(unit)) or snapshot.desired[unit]
        is_that_build = document.execution_key == execution_key and not _is_from_worktree(document)
        commit = document.source_commit if is_that_build else latest
        yield self._step(environment, document, commit)
        for field in release_fields([document]) if document.provenance else ():
            source = document.provenance.get(field)
            # The documents are from different commits, so they can form a cycle if a reference was reversed.
            if source and source.unit not in consumers:
                key = source.execution_key if is_that_build else None
                yield from self._builder_steps(
                    source.environment or environment, source.unit, key, commit, (*consumers, unit)
                )

    def _step(self, environment: str, document: DesiredUnit, commit: str) -> _Step:
        if self._may_read_any_file(document):
            return _Step(commit)
        observed = self._snapshots[environment].observed.get(document.unit.name)
        reads = observed.receipt.reads if observed and observed.receipt else {}
        search = ChangeSearch(commit, self._names[environment], document, reads)
        key = search.key
        self.searches[key] = search
        return _Step(commit, key)

    def _may_read_any_file(self, document: DesiredUnit) -> bool:
        kind = (document.unit.api_version, document.unit.kind)
        if kind not in self._renders_files:
            # With this hook a driver computes further inputs, as KubernetesPublication does by rendering its charts.
            self._renders_files[kind] = hasattr(self._workspace.recorded_driver(document.unit), "complete")
        return self._renders_files[kind] or document.inputs.fingerprint is not None


def _building(field: str, environment: str, steps: Iterable[_Step]) -> Iterator[_Step]:
    return (replace(step, build=(field, environment)) for step in steps)


def _is_from_worktree(document: DesiredUnit) -> bool:
    revision = document.source_revision
    return revision != document.source_commit and worktree_commit_of(revision) is not None
