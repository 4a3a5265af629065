"""Find environments by name, open their states, and identify the project and the runner that write to them.

For example, `nyl status -e dev` finds the Environment with `selected_environments`, and reads its state through
`States`. A name that the project does not declare may be a preview, whose declaration is stored in its own state.

The module has five parts, in this order:

1. `States` opens and reads states. It also finds previews, and states whose Environment is no longer declared.
2. `WorkspaceOwner` rejects a state that another project owns.
3. The functions from `offline_warnings` on take a state, for example to warn about it.
4. `ci_run` and `runner_name` identify the *runner*: the CI job or the user that runs nyl.
5. The functions from `state_of` on look up environments.
"""

import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems, Severity
from nyl.core.manual import OUTAGE
from nyl.core.sentences import Sentence, command, preview_command
from nyl.core.structs import replace
from nyl.core.text import enumerated, is_name
from nyl.engine.model.events import Step
from nyl.engine.model.requests import Selection, select_environments
from nyl.engine.prepare.project_identity import ProjectOwnership, RecordedOwner, project_identity
from nyl.engine.prepare.remotes import SourceRemote, own_remote
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.ledger import Ledger, StoredArtifact
from nyl.git.commits import CommitWriter
from nyl.git.local_refs import refs_below
from nyl.git.objects import ObjectReader
from nyl.git.remote.local import LocalCopy
from nyl.git.remote.mirrors import mirror, persistent_mirror
from nyl.git.remote.remotes import Remote
from nyl.git.repository import remote_name
from nyl.git.updates import RefStore
from nyl.project.loading.discovery import Project
from nyl.project.loading.environments import build_preview
from nyl.project.resources import PREVIEW_REFS, Environment, ProjectIdentity, StateLocation
from nyl.state.admin.local import check_published
from nyl.state.model.coordination import is_foreign, stored_location
from nyl.state.model.documents import Data, DesiredUnit, PreviewRecord, StateRecord
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage.fetcher import RefPatterns, StateFetcher
from nyl.state.store import StateParts, StateStore

_CI_MARKERS = (
    "TF_BUILD",
    "BUILD_URL",
    "JENKINS_NODE_COOKIE",
    "TEAMCITY_VERSION",
    "CODEBUILD_BUILD_ID",
    "GO_PIPELINE_NAME",
    "bamboo_buildKey",
    "GITLAB_CI",
    "CIRCLECI",
    "BUILDKITE",
    "BITBUCKET_BUILD_NUMBER",
)
_CI_URLS = ("CI_JOB_URL", "BUILD_URL", "CIRCLE_BUILD_URL", "BUILDKITE_BUILD_URL", "CODEBUILD_BUILD_URL")

_ANY_DEFAULT = StateLocation.usual("*")
"""The default location with a wildcard for the environment, as in `refs/heads/nyl/*/desired`."""
_COORDINATION_REFS = f"{_ANY_DEFAULT.coordination_prefix}/*"
"""The leases and run refs of all environments that use the default prefix."""
_DEFAULT_REFS = RefPatterns(tips=(_ANY_DEFAULT.desired_ref, _ANY_DEFAULT.observed_ref), complete=(_COORDINATION_REFS,))
"""The refs of every state at a default location, declared or not. `tips` may be fetched without their history."""
_PREVIEWS = RefPatterns(tips=(f"{PREVIEW_REFS}*",), complete=(_COORDINATION_REFS,))
_GONE_OR_FOREIGN = (Code.STATE_MISSING, Code.STATE_MOVED, Code.STATE_FOREIGN)

ReadState = tuple[StateStore, StateSnapshot]


class States(Struct, dict=True):
    """Opens and reads the states of a workspace's environments.

    With --local, a command works offline on a *local copy* of the state. Its commits there are *unpublished work* until
    `nyl state publish` pushes them. Most callers need `read` or `store`. These methods open a state:

        By Environment   By name and location   Opens
        store            -                      The remote state, or with --local the local copy.
        unchecked        unchecked_at           The same, but without the check for unpublished work.
        online           store_at               The remote state, even with --local.
        local            -                      The local copy, even without --local.

    Only `store` reuses a state that it has opened. The second column is for environments that need not be declared.

    To save round trips, each fetch also includes the states of the environments in the *batch*, which starts empty.
    """

    workspace: Workspace
    _stores: dict[str, StateStore] = {}
    _batched_names: frozenset[str] = frozenset()
    _batches_all: bool = False
    _batch_stores: dict[str, StateStore] = {}
    """Stores opened only to ask which refs to fetch for the batch. They skip the check for unpublished work."""

    def batch(self, names: Iterable[str]) -> None:
        """Include these environments in every later fetch from their repository."""
        self._batched_names = frozenset(names)
        self._batches_all = False

    def batch_all(self) -> None:
        """Include all environments in every later fetch from their repository, even undeclared ones."""
        self._batches_all = True

    def invalidate(self) -> None:
        """Make the next read fetch again."""
        self._fetcher.invalidate()

    def read(self, environment: Environment) -> ReadState:
        """Read a state without its lease, reusing a fetch made since this command's last push.

        If the environment is not in the batch, all environments join the batch, so that further reads need no fetch.
        """
        if not self._is_batched(environment.name):
            self.batch_all()
        store = self.store(environment)
        return store, store.read(cached=True)

    def read_all(self, environments: Iterable[Environment]) -> dict[str, ReadState | NylError]:
        """Read states like `read`, with at most one fetch per repository. Uninitialized ones are omitted."""
        self.batch_all()
        found: dict[str, ReadState | NylError] = {}
        for environment in environments:
            try:
                found[environment.name] = self.read(environment)
            except NylError as error:
                if error.diagnostic.code is not Code.STATE_MISSING:
                    found[environment.name] = error
        return found

    def undeclared_locations(self) -> dict[str, StateLocation]:
        """List the default state refs on the remote that belong to no declared environment, by environment name."""
        declared = self.workspace.worktree.declared
        return _without_declared(self.default_locations(), declared)

    def undeclared_states(self) -> dict[str, StateLocation]:
        """Like `undeclared_locations`, but omit states that were deleted or moved, or belong to another project.

        With --local, this lists only the states that the clone has already fetched. If the remote cannot be read, it
        lists those too, but does not check which project they belong to.
        """
        self.batch_all()
        try:
            locations = self._undeclared_in_clone() if self.workspace.is_local else self.undeclared_locations()
        except NylError:
            return self._undeclared_in_clone()
        return {name: location for name, location in locations.items() if self._may_be_own(name, location)}

    def _may_be_own(self, name: str, location: StateLocation) -> bool:
        """Return whether a state is still at `location` and is this project's. Assume so if it cannot be read."""
        try:
            self.snapshot_at(name, location)
        except NylError as error:
            return error.diagnostic.code not in _GONE_OR_FOREIGN
        return True

    def snapshot_at(self, name: str, location: StateLocation) -> StateSnapshot:
        """Read the state of an environment that need not be declared. Raises NYL-STATE-FOREIGN and read errors."""
        store = self.unchecked_at(name, location)
        snapshot = store.read(cached=True)
        store.check_project(snapshot)
        return snapshot

    def _undeclared_in_clone(self) -> dict[str, StateLocation]:
        """List the undeclared states in the clone's own refs, except those that were deleted or moved."""
        repository = self.workspace.repository
        declared = self.workspace.worktree.declared
        remote = remote_name(repository)
        branches = refs_below(repository, f"refs/remotes/{remote}/nyl" if remote else "refs/heads/nyl")
        tips = {f"refs/heads/nyl/{branch}": commit for branch, commit in branches.items()}
        found: dict[str, StateLocation] = {}
        for name, location in _without_declared(_default_locations(tips), declared).items():
            documents = self.store_at(name, location).access.documents
            if documents.is_live(tips[location.desired_ref]):
                found[name] = location
        return found

    def default_locations(self) -> dict[str, StateLocation]:
        """List the default state refs on the remote, by environment name."""
        remote = SourceRemote(self.workspace).refs
        pattern = _ANY_DEFAULT.desired_ref
        listing = self._fetcher.cached(remote, [pattern])
        if listing is None:
            if self._batches_all and isinstance(remote, Remote):
                # Unlike a listing, this fetch includes the batch, so later reads can reuse it.
                listing = self._fetcher.fetch(remote, _ANY_DEFAULT, RefPatterns(tips=(pattern,)))
            else:
                listing = remote.list(pattern)
        return _default_locations(listing)

    def previews(self) -> dict[str, ReadState | NylError]:
        """Read the project's previews with at most one fetch, or none with --local. Raises NYL-REMOTE-UNAVAILABLE."""
        if self.workspace.is_local:
            return {}
        found: dict[str, ReadState | NylError] = {}
        names = (ref.removeprefix(PREVIEW_REFS) for ref in self.preview_refs())
        for name in sorted(filter(is_name, names)):
            try:
                if state := self.preview(name):
                    found[name] = state
            except NylError as error:
                if error.diagnostic.code is not Code.STATE_FOREIGN:
                    found[name] = error
        return found

    def preview_refs(self) -> Mapping[str, str]:
        """Return the commits of the previews' refs and of all default coordination refs, with at most one fetch."""
        remote = own_remote(self.workspace)
        patterns = (*_PREVIEWS.tips, *_PREVIEWS.complete)
        listing = self._fetcher.cached(remote, patterns)
        if listing is not None:
            return listing
        if isinstance(remote, Remote):
            return self._fetcher.fetch(remote, _ANY_DEFAULT, _PREVIEWS)
        return remote.list(*patterns)

    def readable_previews(self) -> list[StateSnapshot]:
        """Like `previews`, but report each error as a warning, so that a broken preview does not stop the command."""
        try:
            found = self.previews()
        except NylError as error:
            self._warn_skipped("the previews", error)
            return []
        snapshots: list[StateSnapshot] = []
        for name, state in found.items():
            if isinstance(state, NylError):
                self._warn_skipped(f"preview {name}", state)
            else:
                _store, snapshot = state
                snapshots.append(snapshot)
        return snapshots

    def _warn_skipped(self, what: str, error: NylError) -> None:
        cause = error.diagnostic
        self.workspace.listener(
            Diagnostic(Code.PREVIEW_SKIPPED, f"Skipped {what}: {cause.message}", cause.fix, Severity.WARNING)
        )

    def preview(self, name: str) -> ReadState | None:
        """Read a preview if it exists, reusing a fetch like `read`. Raises NYL-STATE-FOREIGN and read errors."""
        store = self.store_at(name, StateLocation.of_preview(name))
        try:
            snapshot = store.read(cached=True)
        except NylError as error:
            if error.diagnostic.code is Code.STATE_MISSING:
                return None
            raise
        store.check_project(snapshot)
        return (store, snapshot) if snapshot.record.preview else None

    def store(self, environment: Environment) -> StateStore:
        """Open an environment's state at its declared location, or with --local its local copy.

        Raises NYL-STATE-UNPUBLISHED without --local if the local copy has unpublished work.
        """
        if environment.name not in self._stores:
            store = self.unchecked(environment)
            if not store.access.is_local and isinstance(store.access.remote, Remote):
                check_published(store.access)
            self._stores[environment.name] = store
        return self._stores[environment.name]

    def unchecked(self, environment: Environment) -> StateStore:
        """Open a state without checking for unpublished work. The caller must not write to a state ref."""
        return self.unchecked_at(environment.name, environment.state)

    def unchecked_at(self, environment: str, location: StateLocation) -> StateStore:
        """Open a state like `unchecked`, for an environment that need not be declared."""
        if self.workspace.is_local:
            return self._local_at(environment, location)
        return self.store_at(environment, location)

    def online(self, environment: Environment) -> StateStore:
        """Open the remote state, ignoring its local copy."""
        return self.store_at(environment.name, environment.state)

    def store_at(self, environment: str, location: StateLocation) -> StateStore:
        """Open the remote state at any location, ignoring its local copy."""
        workspace = self.workspace
        url = _push_url(location)
        if url is None:
            return self._open(environment, location, own_remote(workspace))
        # A state in another repository is fetched into a separate local repository, its mirror.
        return self._open(environment, location, mirror(workspace.repository, workspace.cache_folder, url))

    def local(self, environment: Environment) -> StateStore:
        """Open the local copy, or the state itself if it has no remote."""
        return self._local_at(environment.name, environment.state)

    @cached_property
    def _fetcher(self) -> StateFetcher:
        return StateFetcher(omits_history=self.workspace.repository.is_shallow, companions=self._batched_refs)

    def _is_batched(self, name: str) -> bool:
        return self._batches_all or name in self._batched_names

    def _batched_refs(self, location: StateLocation) -> list[RefPatterns]:
        """Return the refs of the batched environments that share a location's repository."""
        if not self._batches_all and not self._batched_names:
            return []
        url = _push_url(location)
        refs = [_DEFAULT_REFS] if self._batches_all and url is None else []
        for name, environment in self.workspace.worktree.environments.items():
            if self._is_batched(name) and _push_url(environment.state) == url:
                if name not in self._batch_stores:
                    self._batch_stores[name] = self.online(environment)
                # Prefer the store that the command reads from, if it has opened one.
                store = self._stores.get(name, self._batch_stores[name])
                refs.append(store.access.patterns())
        return refs

    def _local_at(self, name: str, location: StateLocation) -> StateStore:
        workspace = self.workspace
        url = _push_url(location)
        if url is not None:
            # This mirror is outside the cache, because unpublished work must survive clearing the cache.
            original: RefStore = persistent_mirror(workspace.repository, workspace.cache_folder, url)
        else:
            original = own_remote(workspace)
        online = self._open(name, location, original)
        if not isinstance(original, Remote):
            return online
        # Until the copy has unpublished work, it shows the remote's last known commits, which `online` reads offline.
        read_known_tips = online.access.seen.newest_known_tips
        copy = LocalCopy(original.repository, original.description, followed=online.refs.state, seen=read_known_tips)
        return self._open(name, location, copy, is_local=True)

    def _open(
        self, environment: str, location: StateLocation, remote: RefStore, *, is_local: bool = False
    ) -> StateStore:
        workspace = self.workspace
        repository = remote.repository
        is_project_repository = repository is workspace.repository
        parts = StateParts(
            repository=repository,
            remote=remote,
            reader=workspace.objects if is_project_repository else ObjectReader(repository),
            writer=CommitWriter(repository),
            cache=workspace.cache,
            clock=workspace.clock,
            on_wait=lambda text: workspace.listener(Step(environment, text)),
            is_local=is_local,
            owner=WorkspaceOwner(workspace, location),
            fetcher=self._fetcher,
            secrets=workspace.stored_secrets,
            on_snapshot=workspace.track_override,
        )
        return StateStore(parts, environment, location)


class WorkspaceOwner:
    """Records the workspace's project in the state at a location, and rejects the state if another project owns it.

    A store calls these methods through the protocol `StateOwner`. `ProjectOwnership` compares the two projects, and
    accepts one that was only moved or renamed.
    """

    def __init__(self, workspace: Workspace, location: StateLocation) -> None:
        self._workspace = workspace
        self._location = location
        self._ownership = ProjectOwnership(workspace)

    def record(self) -> Data:
        """Return the `project` field of state.yaml."""
        own = project_identity(self._workspace)
        fields = {"path": f"/{own.path}", "repository": own.repository, "commit": self._workspace.head}
        return {name: value for name, value in fields.items() if value}

    def is_recorded(self, record: StateRecord) -> bool:
        """Return False if the `project` field of state.yaml needs the project's current path or URL."""
        # Only `nyl preview up` updates that field in a preview's state.
        is_preview = self._location.is_disposable
        return is_preview or _recorded_project(record) == project_identity(self._workspace)

    def check(self, snapshot: StateSnapshot) -> None:
        """Raise NYL-STATE-FOREIGN if the state belongs to another project."""
        name = snapshot.environment
        commits = self._source_commits(snapshot)
        was_initialized_elsewhere = "repository" in snapshot.record.location
        in_project_repository = self._location.repository is None and not was_initialized_elsewhere
        has_units_or_runs = bool(snapshot.desired or snapshot.runs)
        owner = RecordedOwner(
            project=_recorded_project(snapshot.record) or ProjectIdentity(self._inferred_path(snapshot, commits)),
            commits=commits,
            in_own_repository=in_project_repository,
            is_declared_by=lambda project: self._is_declared_by(project, name),
            is_empty=not has_units_or_runs,
        )
        conflict = self._ownership.conflict(owner)
        if conflict is not None:
            declared = self._workspace.worktree.environments.get(name)
            raise NylError(
                Code.STATE_FOREIGN,
                f"The state of {name} on {self._location.desired_ref} belongs to {conflict.owner}, not to "
                f"{conflict.own}.",
                "give this Environment another name, or separate refs and a coordinationRefPrefix under `spec.state`; "
                + conflict.transfer,
                environment=name,
                location=declared.location if declared else None,
            )

    def _source_commits(self, snapshot: StateSnapshot) -> tuple[str, ...]:
        """Return the distinct source commits that a state records, starting with the environment's own."""
        record = snapshot.record
        commits: list[str | None] = []
        if record.preview:
            commits.append(record.preview.source_commit)
        if snapshot.environment_record:
            commits.append(snapshot.environment_record.source_commit)
        commits += (document.source_commit for document in snapshot.desired.values())
        runs = (run.record for run in snapshot.runs.values())
        commits += (run.source_commit for run in runs if not is_foreign(run, self._location, record))
        commits.append((record.project or {}).get("commit"))
        # A command that has no source commit records an ID of only zeros.
        return tuple(dict.fromkeys(commit for commit in commits if commit and commit.strip("0")))

    def _inferred_path(self, snapshot: StateSnapshot, commits: tuple[str, ...]) -> str:
        """Infer the project's directory for a state without a `project` field.

        The first of `commits` that has a project decides. Of several projects, the one that best matches the state
        wins, and the workspace's project wins a tie.
        """
        own_path = self._workspace.project_folder
        ownership = self._ownership
        for commit in commits:
            paths = ownership.project_paths(commit)
            if len(paths) == 1:
                return paths[0]
            if paths:
                scores = {path: self._match_count(ownership.project_in(commit, path), snapshot) for path in paths}
                best = max(paths, key=lambda path: (scores[path], path == own_path))
                return best if scores[best] else own_path
        return own_path

    def _match_count(self, project: Project | None, snapshot: StateSnapshot) -> int:
        """Return the number of recorded facts that a project's declarations reproduce."""
        if project is None or snapshot.environment not in project.environments:
            return 0
        environment = project.environments[snapshot.environment]
        deployed = snapshot.environment_record
        units = project.render_adding(environment, Problems()).units
        recorded = {**_units_in_runs(snapshot), **snapshot.desired}
        matches = [self._is_declared_by(project, environment.name), *(name in units for name in recorded)]
        matches += (units[name].spec == document.spec for name, document in recorded.items() if name in units)
        if deployed is not None:
            has_same_unit_names = set(deployed.ownership) == units.keys()
            matches += (deployed.document == environment.document, has_same_unit_names)
        return sum(matches)

    def _is_declared_by(self, project: Project, name: str) -> bool:
        if name not in project.environments:
            return False
        return stored_location(project.environments[name].state) == stored_location(self._location)


def offline_warnings(store: StateStore, snapshot: StateSnapshot) -> Iterator[Diagnostic]:
    """Warn that a local copy may lack later deployments, so nyl cannot stop a run that would undo them."""
    record = snapshot.environment_record
    if not store.access.is_local or record is None:
        return
    name = snapshot.environment
    yield Diagnostic(
        Code.STATE_OFFLINE,
        f"Before this command, the clone last saw {name} at commit {record.source_commit[:12]}. If a later commit was "
        "deployed, units that appear up to date may have its changes, and units that run may lose them.",
        "use the clone that has fetched most recently; to roll back a unit that appears up to date, reconcile with "
        f"`--source <commit> --unit <unit> --reapply --reason <text>`; see {OUTAGE}",
        Severity.WARNING,
        name,
    )


def undeclared_warnings(states: States, locations: Mapping[str, StateLocation]) -> Iterator[Diagnostic]:
    """Warn about each of these undeclared environments whose state records units."""
    for name, location in sorted(locations.items()):
        try:
            snapshot = states.snapshot_at(name, location)
        except NylError:
            continue  # for example, the state was deleted or moved, or belongs to another project
        if warning := abandoned_warning(snapshot):
            yield warning


def abandoned_warning(snapshot: StateSnapshot) -> Diagnostic | None:
    """Return the warning for a state without a declaration, or None if it records no units."""
    name = snapshot.environment
    documents = (*_units_in_runs(snapshot).items(), *snapshot.desired.items())
    units = sorted({unit for unit, document in documents if document.unit.uid})
    if not units:
        return None
    return Diagnostic(
        Code.ENVIRONMENT_UNKNOWN,
        f"Environment {name} is no longer declared, but its state still records units: {enumerated(units)}. "
        "They will be neither updated nor torn down.",
        Sentence(
            "restore the Environment and run ",
            command("teardown", name, all=True),
            " before you remove it; if you renamed it, run ",
            command("state move", "<new name>", from_environment=name),
        ),
        Severity.WARNING,
        name,
    )


def ledger_of(store: StateStore, snapshot: StateSnapshot) -> Ledger:
    """Return an empty ledger, in which a command collects its results on top of the state that it read."""
    return Ledger(snapshot, stored_artifact(store))


def stored_artifact(store: StateStore) -> StoredArtifact:
    """Return a function that reads a receipt's artifact from the store."""

    def read(snapshot: StateSnapshot, unit: str, name: str) -> Data:
        receipt = snapshot.observed[unit].receipt
        assert receipt is not None
        return store.artifact(snapshot.observed_commit, unit, name, receipt.artifacts[name])

    return read


def ci_run(environ: Mapping[str, str]) -> str | None:
    """Return the CI run's URL, `ci` if the URL is unknown, or None on a workstation."""
    if environ.get("GITHUB_ACTIONS") == "true" and environ.get("GITHUB_RUN_ID"):
        return runner_name(environ)
    marker = _first_value(environ, ("CI", *_CI_MARKERS))
    if marker is None or marker.lower() in ("0", "false"):
        return None
    server, project, build = map(environ.get, ("SYSTEM_COLLECTIONURI", "SYSTEM_TEAMPROJECTID", "BUILD_BUILDID"))
    if server and project and build:  # Azure Pipelines has no variable for the URL.
        return f"{server.rstrip('/')}/{project}/_build/results?buildId={build}"
    return _first_value(environ, _CI_URLS) or "ci"


def runner_name(environ: Mapping[str, str]) -> str:
    """Return the CI attempt's URL or `user@host`, with unprintable characters replaced."""
    return "".join(character if character.isprintable() else "?" for character in _runner(environ))


def state_of(workspace: Workspace, name: str) -> StateStore:
    """Open the state of a declared environment or a preview. Raises NYL-ENVIRONMENT-UNKNOWN."""
    return States(workspace).store(environment_named(workspace, name))


def environment_named(workspace: Workspace, name: str) -> Environment:
    """Return an environment declared in the working tree, or else a preview. Raises NYL-ENVIRONMENT-UNKNOWN."""
    return selected_environments(workspace, Selection((name,)))[0]


def declared_environment(workspace: Workspace, name: str) -> Environment:
    """Like `environment_named`, but raise NYL-PREVIEW-INVALID for a preview."""
    environment = environment_named(workspace, name)
    if environment.is_preview:
        fix = Sentence("select a declared environment; to remove the preview, run ", preview_command("down", name))
        message = f"{name} is a preview, but this operation requires a declared environment."
        raise NylError(Code.PREVIEW_INVALID, message, fix, environment=name)
    return environment


@contextmanager
def for_deletion(name: str, action: str) -> Iterator[None]:
    """Wrap a destructive command's lookup of an environment, so that its error never suggests another environment.

    The fix for NYL-ENVIRONMENT-UNKNOWN then advises restoring the declaration, and `action` as the next step.
    """
    try:
        yield
    except NylError as error:
        if error.diagnostic.code is not Code.ENVIRONMENT_UNKNOWN:
            raise
        fix = f"restore the declaration of {name}, {action}, then remove the declaration; or correct the name"
        raise NylError(Code.ENVIRONMENT_UNKNOWN, error.diagnostic.message, fix) from error


def selected_environments(workspace: Workspace, selection: Selection) -> tuple[Environment, ...]:
    """Return the selected environments. A name that is not declared is looked up among the remote's previews."""
    if unknown := [name for name in selection.names if name not in workspace.worktree.environments]:
        _open_previews(workspace, unknown)
    return select_environments(workspace.worktree.environments, workspace.worktree.groups, selection)


def preview_environment(name: str, record: PreviewRecord) -> Environment:
    """Build a preview's Environment from the declaration that its state stores."""
    environment = build_preview(name, record.labels, record.spec, Location("state.yaml"), record.source_commit)
    return replace(environment, template=record.template)


def _open_previews(workspace: Workspace, names: Iterable[str]) -> None:
    """Add the existing previews among `names` to the workspace's environments. Raises read errors."""
    previews = {name: each for name, each in workspace.worktree.environments.items() if each.is_preview}
    if not workspace.is_local:
        previews.update(_existing_previews(workspace, names))
    workspace.use_previews(previews)


def _existing_previews(workspace: Workspace, names: Iterable[str]) -> Iterator[tuple[str, Environment]]:
    for name in filter(is_name, names):
        try:
            state = States(workspace).preview(name)
        except NylError as error:
            # In a project without preview templates, the name is most likely a typo, which is the more useful error.
            if not workspace.worktree.has_templates and error.diagnostic.code is Code.REMOTE_UNAVAILABLE:
                return
            raise
        if state:
            _store, snapshot = state
            if record := snapshot.record.preview:
                yield name, preview_environment(name, record)


def _units_in_runs(snapshot: StateSnapshot) -> dict[str, DesiredUnit]:
    return {name: document for run in snapshot.runs.values() for name, document in run.desired.items()}


def _without_declared(
    locations: Mapping[str, StateLocation], declared: Mapping[str, Environment]
) -> dict[str, StateLocation]:
    used_refs = {environment.state.desired_ref for environment in declared.values()}
    undeclared = {name: location for name, location in locations.items() if name not in declared}
    return {name: location for name, location in undeclared.items() if location.desired_ref not in used_refs}


def _default_locations(refs: Collection[str]) -> dict[str, StateLocation]:
    names = {ref.split("/")[-2] for ref in refs}
    locations = {name: StateLocation.usual(name) for name in sorted(names) if is_name(name)}
    return {name: location for name, location in locations.items() if location.desired_ref in refs}


def _push_url(location: StateLocation) -> str | None:
    """Return the state's push URL, or None for the project's repository."""
    return location.repository.pushed_to if location.repository else None


def _recorded_project(record: StateRecord) -> ProjectIdentity | None:
    project = record.project
    return ProjectIdentity(project["path"].lstrip("/"), project.get("repository")) if project else None


def _first_value(environ: Mapping[str, str], names: Iterable[str]) -> str | None:
    return next((environ[name] for name in names if environ.get(name)), None)


def _runner(environ: Mapping[str, str]) -> str:
    if environ.get("GITHUB_ACTIONS") == "true" and environ.get("GITHUB_RUN_ID"):
        server = environ.get("GITHUB_SERVER_URL", "")
        repository = environ.get("GITHUB_REPOSITORY", "")
        run = environ["GITHUB_RUN_ID"]
        attempt = environ.get("GITHUB_RUN_ATTEMPT", "1")
        return f"{server}/{repository}/actions/runs/{run}/attempts/{attempt}"
    user = environ.get("USER") or environ.get("LOGNAME") or "unknown"
    return f"{user}@{os.uname().nodename or 'localhost'}"
