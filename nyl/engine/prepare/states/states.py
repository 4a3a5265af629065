"""Open and read the states of a project's environments and previews.

For example, `nyl status -e dev` calls `States(workspace).read(dev)`. That returns a `StateStore`, which accesses dev's
refs, and a `StateSnapshot` of their content. A state's *location* is its repository and refs.

To save round trips, every fetch also gets the states of the other environments in the *batch*, if they are in the same
repository. `set_batch` and `batch_all` choose the batch. Reading an environment outside it adds all environments.

With --local, a command works offline on a *local copy* of the state. Its commits there are *unpublished work* until
`nyl state publish` pushes them.
"""

from collections.abc import Collection, Iterable, Mapping
from functools import cached_property

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.text import is_name
from nyl.engine.model.events import Step
from nyl.engine.prepare.repository.remotes import SourceRemote, own_remote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.owner import WorkspaceOwner
from nyl.engine.rules.runs.ledger import Ledger, StoredArtifact
from nyl.git.commits import CommitWriter
from nyl.git.objects import ObjectReader
from nyl.git.remote.local import LocalCopy
from nyl.git.remote.remotes import Remote
from nyl.git.updates import RefStore
from nyl.project.resources import PREVIEW_REFS, Environment, StateLocation
from nyl.state.admin.local import check_published
from nyl.state.model.documents import Data
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage.fetcher import RefPatterns, StateFetcher
from nyl.state.store import StateParts, StateStore
lazy from nyl.git.remote.mirrors import mirror, persistent_mirror

_WILDCARD_LOCATION = StateLocation.usual("*")
"""The default location with a wildcard for the environment, as in `refs/heads/nyl/*/desired`."""
_COORDINATION_REFS = f"{_WILDCARD_LOCATION.coordination_prefix}/*"
"""The leases and run refs of all environments that use the default prefix."""
_DEFAULT_REFS = RefPatterns(
    tips=(_WILDCARD_LOCATION.desired_ref, _WILDCARD_LOCATION.observed_ref), complete=(_COORDINATION_REFS,)
)
"""The refs of all states at a default location. `tips` are fetched without their history, and `complete` with it."""
_PREVIEW_PATTERNS = RefPatterns(tips=(f"{PREVIEW_REFS}*",), complete=(_COORDINATION_REFS,))

ReadState = tuple[StateStore, StateSnapshot]


class States(Struct, dict=True):
    """Opens and reads the states of a workspace's environments.

    Method                  State                          Rejects
    store, read, read_all   remote, or the --local copy    unpublished work, unless the command has --local
    open_unchecked          remote, or the --local copy    nothing
    snapshot_at             remote, or the --local copy    another project's state
    open_remote             remote                         nothing
    open_local_copy         the local copy                 nothing
    preview                 remote                         another project's state

    `store` and `open_*` read no snapshot. An `_at` method takes a location, so its environment need not be declared.
    """

    workspace: Workspace
    _stores: dict[str, StateStore] = {}
    _batch: frozenset[str] = frozenset()
    _batches_all: bool = False
    _batch_stores: dict[str, StateStore] = {}  # These stores are opened only to list their refs.

    def store(self, environment: Environment) -> StateStore:
        """Open the remote state or, with --local, the local copy. Repeated calls return the same store.

        Without --local, raises NYL-STATE-UNPUBLISHED if the local copy has unpublished work.
        """
        if environment.name not in self._stores:
            store = self.open_unchecked(environment)
            if not store.access.is_local and isinstance(store.access.remote, Remote):
                check_published(store.access)
            self._stores[environment.name] = store
        return self._stores[environment.name]

    def open_unchecked(self, environment: Environment) -> StateStore:
        """Open a state like `store`, but do not check for unpublished work. The caller must not write state."""
        return self.open_unchecked_at(environment.name, environment.state)

    def open_unchecked_at(self, environment: str, location: StateLocation) -> StateStore:
        """Like `open_unchecked`, for any location."""
        if self.workspace.is_local:
            return self._open_local_copy_at(environment, location)
        return self.open_remote_at(environment, location)

    def open_remote(self, environment: Environment) -> StateStore:
        """Open the remote state, even with --local."""
        return self.open_remote_at(environment.name, environment.state)

    def open_remote_at(self, environment: str, location: StateLocation) -> StateStore:
        """Like `open_remote`, for any location."""
        workspace = self.workspace
        url = _push_url(location)
        if url is None:
            return self._open(environment, location, own_remote(workspace))
        # A state in another repository is fetched into a separate local repository, its mirror.
        return self._open(environment, location, mirror(workspace.repository, workspace.cache_folder, url))

    def open_local_copy(self, environment: Environment) -> StateStore:
        """Open the local copy, even without --local."""
        return self._open_local_copy_at(environment.name, environment.state)

    def _open_local_copy_at(self, name: str, location: StateLocation) -> StateStore:
        workspace = self.workspace
        url = _push_url(location)
        if url is not None:
            # This mirror is outside the cache, because unpublished work must survive clearing the cache.
            origin: RefStore = persistent_mirror(workspace.repository, workspace.cache_folder, url)
        else:
            origin = own_remote(workspace)
        remote_store = self._open(name, location, origin)
        if not isinstance(origin, Remote):
            return remote_store  # Without a remote, the state is already local and needs no copy.
        # Until the copy has a local commit, its refs point to the commits that this clone last saw on the remote.
        desired_and_observed_refs = remote_store.refs.state
        get_seen_tips = remote_store.access.seen.newest_known_tips
        copy = LocalCopy(origin.repository, origin.description, followed=desired_and_observed_refs, seen=get_seen_tips)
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
            on_snapshot=workspace.track_override,  # Lets the workspace note any rollback or hotfix in the state.
        )
        return StateStore(parts, environment, location)

    def read(self, environment: Environment) -> ReadState:
        """Read a state without taking its lease. Reuse an earlier fetch, unless this command has pushed since."""
        if not self._is_batched(environment.name):
            self.batch_all()
        store = self.store(environment)
        return store, store.read(cached=True)

    def read_all(self, environments: Iterable[Environment]) -> dict[str, ReadState | NylError]:
        """Read states like `read`, with at most one fetch per repository. Uninitialized ones are omitted."""
        self.batch_all()
        return self._read_each(environments)

    def read_batch(self, environments: Mapping[str, Environment]) -> dict[str, ReadState | NylError]:
        """Like `read_all`, but fetch no other states. A shallow clone then needs no depth, which slows the server."""
        self.set_batch(environments)
        return self._read_each(environments.values())

    def _read_each(self, environments: Iterable[Environment]) -> dict[str, ReadState | NylError]:
        found: dict[str, ReadState | NylError] = {}
        for environment in environments:
            try:
                found[environment.name] = self.read(environment)
            except NylError as error:
                if error.diagnostic.code is not Code.STATE_MISSING:
                    found[environment.name] = error
        return found

    def snapshots(self, environments: Iterable[Environment]) -> dict[str, StateSnapshot]:
        """Like `read_all`, but raise the first error."""
        found = {}
        for name, result in self.read_all(environments).items():
            if isinstance(result, NylError):
                raise result
            _store, found[name] = result
        return found

    def snapshot_at(self, name: str, location: StateLocation) -> StateSnapshot:
        """Read a state, and raise NYL-STATE-FOREIGN if it belongs to another project."""
        store = self.open_unchecked_at(name, location)
        snapshot = store.read(cached=True)
        store.check_project(snapshot)
        return snapshot

    def default_locations(self) -> dict[str, StateLocation]:
        """List the remote's states that have a default location, by environment name."""
        remote = SourceRemote(self.workspace).refs
        pattern = _WILDCARD_LOCATION.desired_ref
        listing = self._fetcher.cached(remote, [pattern])
        if listing is None:
            if self._batches_all and isinstance(remote, Remote):
                # Fetch the refs instead of only listing them, because the fetch also gets the batch for later reads.
                listing = self._fetcher.fetch(remote, _WILDCARD_LOCATION, RefPatterns(tips=(pattern,)))
            else:
                listing = remote.list(pattern)
        return default_locations_in(listing)

    def previews(self) -> dict[str, ReadState | NylError]:
        """Read the project's previews in one fetch. With --local, return no previews. Raises NYL-REMOTE-UNAVAILABLE."""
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
        """Return the commits of the previews' refs and of the `_COORDINATION_REFS`, with at most one fetch."""
        remote = own_remote(self.workspace)
        patterns = (*_PREVIEW_PATTERNS.tips, *_PREVIEW_PATTERNS.complete)
        listing = self._fetcher.cached(remote, patterns)
        if listing is not None:
            return listing
        if isinstance(remote, Remote):
            return self._fetcher.fetch(remote, _WILDCARD_LOCATION, _PREVIEW_PATTERNS)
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
        store = self.open_remote_at(name, StateLocation.of_preview(name))
        try:
            snapshot = store.read(cached=True)
        except NylError as error:
            if error.diagnostic.code is Code.STATE_MISSING:
                return None
            raise
        store.check_project(snapshot)
        return (store, snapshot) if snapshot.record.preview else None

    def set_batch(self, names: Iterable[str]) -> None:
        """Replace the batch with these environments."""
        self._batch = frozenset(names)
        self._batches_all = False

    def batch_all(self) -> None:
        """Replace the batch with all environments, even undeclared ones."""
        self._batches_all = True

    def _is_batched(self, name: str) -> bool:
        return self._batches_all or name in self._batch

    def invalidate(self) -> None:
        """Make the next read fetch again."""
        self._fetcher.invalidate()

    @cached_property
    def _fetcher(self) -> StateFetcher:
        # Before each fetch, the fetcher calls `companions` to get the refs of the batch.
        return StateFetcher(omits_history=self.workspace.repository.is_shallow, companions=self._batched_refs)

    def _batched_refs(self, location: StateLocation) -> list[RefPatterns]:
        """Return the refs of the batched environments that share a location's repository."""
        if not self._batches_all and not self._batch:
            return []
        url = _push_url(location)
        refs = [_DEFAULT_REFS] if self._batches_all and url is None else []
        for name, environment in self.workspace.worktree.environments.items():
            if self._is_batched(name) and _push_url(environment.state) == url:
                if name not in self._batch_stores:
                    self._batch_stores[name] = self.open_remote(environment)
                # If the command has already opened this state, use that store, because it knows which refs it has seen.
                store = self._stores.get(name, self._batch_stores[name])
                refs.append(store.access.patterns())
        return refs


def ledger_of(store: StateStore, snapshot: StateSnapshot) -> Ledger:
    """Return an empty ledger, in which a command collects its results on top of the state that it read."""
    return Ledger(snapshot, artifact_reader(store))


def artifact_reader(store: StateStore) -> StoredArtifact:
    """Return a function that reads a receipt's artifact from the store."""

    def read(snapshot: StateSnapshot, unit: str, name: str) -> Data:
        receipt = snapshot.observed[unit].receipt
        assert receipt is not None
        return store.artifact(snapshot.observed_commit, unit, name, receipt.artifacts[name])

    return read


def default_locations_in(refs: Collection[str]) -> dict[str, StateLocation]:
    """Return the default locations whose desired ref is among `refs`, by environment name."""
    names = {ref.split("/")[-2] for ref in refs}
    locations = {name: StateLocation.usual(name) for name in sorted(names) if is_name(name)}
    return {name: location for name, location in locations.items() if location.desired_ref in refs}


def _push_url(location: StateLocation) -> str | None:
    """Return the state's push URL, or None for the project's repository."""
    return location.repository.pushed_to if location.repository else None
