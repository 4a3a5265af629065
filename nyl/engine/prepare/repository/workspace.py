"""The `Workspace`: a command's access to its project, repository, configuration, cache and secrets.

A command starts with `Workspace.open`, which finds nyl.toml. It can then read the project from two places:

* From the working tree, including uncommitted changes: `worktree`, `worktree_files` and `config`.
* From a commit, such as the source commit of a run: `project_at`, `tree_at` and `config_at`.

`Workspace.secret_values` collects the GitHub secrets, so that output can be masked. For the units' secrets, see
`secret_providers.py`.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path, PurePosixPath

from msgspec import Struct, field

from nyl.core.cache import Cache
from nyl.core.clock import Clock
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.mask_commands import requested_masks
from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.workers import Background
from nyl.core.system import Spool
from nyl.engine.model.events import Listener, Step
from nyl.engine.prepare.repository.content import CommitContent
from nyl.git.config import Identity
from nyl.git.objects import ObjectReader
from nyl.git.remote.optional_fetches import OptionalFetches
from nyl.git.remote.ref_search import WatchedRefs
from nyl.git.repository import Repository
from nyl.git.trees import TreeListing
from nyl.git.worktree.clones import Clones
from nyl.git.worktree.status import worktree_changes
from nyl.project.config import FILE_NAME, ProjectConfig, load_config
from nyl.project.files.paths import local_path
from nyl.project.files.trees import CommitTree, ProjectTree, WorktreeTree
from nyl.project.loading.discovery import Discovery, Project
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit
from nyl.units.machine import with_absolute_cli_config
from nyl.units.registry import DriverRegistry
lazy from nyl.engine.prepare.repository.state_commits import reject_state_commit
lazy from nyl.engine.rules.resources.claims import Declarations
lazy from nyl.project.scaffold.existing_workflows import secret_variables as secret_names_in
lazy from nyl.project.scaffold.workflow_check import github_files
lazy from nyl.project.secrets import SecretsProvider
lazy from nyl.state.model.documents import UnitIdentity
lazy from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.units.driver import Driver


class _Place(Struct, frozen=True):
    """The project's location and the command's options. `Workspace` describes them under its own attributes."""

    root: Path
    folder: str
    is_local: bool = False
    cancellation: CancellationToken = field(default_factory=CancellationToken)


class Workspace:
    """A project in a working tree. Files and Git objects are read on first use."""

    def __init__(
        self, repository: Repository, place: _Place, environ: Mapping[str, str], clock: Clock, listener: Listener
    ) -> None:
        self.repository = repository
        self.root = place.root
        self.project_folder = place.folder
        """The directory of nyl.toml, relative to the working tree's root; '' for the root."""
        self.is_local = place.is_local
        """Whether to use local copies of state and source without contacting remotes (--local)."""
        self.cancellation = place.cancellation
        """After cancellation, operations release their lease and take no new one."""
        self.environ = environ
        self.clock = clock
        self.listener = listener
        self.kinds = DriverRegistry()
        """The installed drivers, by unit kind."""
        self.objects = ObjectReader(repository)

        # Modules use the attributes from here to `preview_path` to share data for the rest of the command.
        self.optional_fetches = OptionalFetches()
        """Limits the time that the command loses on fetches that it can do without."""
        self.watched_refs = WatchedRefs()
        """The source refs to add to the next fetch, and the results of earlier fetches."""
        self.unconfirmed: dict[str, set[tuple[str, tuple[str, ...]]]] = {}
        """The source commits that were accepted because the clone's cached refs have them on an allowed branch.

        A force push outdates those refs, so `confirm_reachable` repeats the check. Each environment has pairs of a
        commit and the revisions that are allowed in addition to the protected refs.
        """
        self.updated_merge: str | None = None
        """The commit that a pull request's plan uses instead of HEAD, because the base branch has moved."""
        self.spool: Spool | None = None
        """Stores large plan texts in a file, if the CLI has set it. Without it, reports contain plain strings."""
        self.declared_claims: dict[str, Declarations] = {}
        """The claims of every environment's units, by commit. The runs of all environments check the same ones."""
        self.stored_secrets: set[str] = set()
        """The values of the GitHub secrets in the state documents read so far, for example in a unit's output.

        They must be masked even if this job does not receive those secrets.
        """
        self.overridden_states: dict[str, StateSnapshot] = {}
        """The states that may have a rollback or a hotfix (a run with --source), by environment.

        Each is kept as it was last read or written. The command's advice about these environments gets a caution.
        """
        self.secrets_providers: dict[str | None, SecretsProvider] = {}
        """The providers by `secrets_scope`, so that each reads its secrets once."""
        # This is a function, so nyl.toml is not read until Git needs the setting.
        repository.signing.is_requested = lambda: self.config.sign_commits
        self.preview_path: str | None = None
        """While a preview is removed, the project directory that the preview's state records.

        The preview's branch may have moved the project, so `folder_at` tries this directory too.
        """
        self._previews: Mapping[str, Environment] = {}
        self._projects: dict[str, Project] = {}
        self._partial_projects: dict[str, Project] = {}
        self._listings: dict[str, TreeListing] = {}

    @classmethod
    def open(
        cls,
        cwd: Path,
        environ: Mapping[str, str],
        clock: Clock,
        listener: Listener,
        *,
        is_local: bool = False,
        cancellation: CancellationToken | None = None,
    ) -> Workspace:
        """Open the project that contains `cwd`.

        Raises NYL-PROJECT-MISSING outside a Git repository, or if neither `cwd` nor a parent has a nyl.toml.
        """
        token = cancellation or CancellationToken()
        repository = Repository.discover(
            cwd, environ, clock, lambda text: listener(Step(None, text)), is_cancelled=lambda: token.cancelled
        )
        if repository.root is None:
            raise _no_project(cwd, "is in a bare repository, which has no working tree")
        root = repository.root
        here = cwd.resolve()
        for folder in (here, *here.parents):
            if (folder / FILE_NAME).is_file():
                relative = PurePosixPath(folder.relative_to(root.resolve()))
                project_folder = "" if str(relative) == "." else str(relative)
                place = _Place(root, project_folder, is_local, cancellation=token)
                return cls(repository, place, with_absolute_cli_config(environ, cwd), clock, listener)
            if folder == root.resolve():
                break
        upward = "" if cwd == root else f" or in any parent directory up to {root}"
        raise _no_project(cwd, f"is not in a nyl project: no {FILE_NAME} was found there{upward}")

    @classmethod
    def unconfigured(
        cls, repository: Repository, environ: Mapping[str, str], clock: Clock, listener: Listener
    ) -> Workspace:
        """Return a project with default settings for a working tree that has no nyl.toml yet."""
        assert repository.root is not None
        workspace = cls(repository, _Place(repository.root, folder=""), environ, clock, listener)
        workspace.config = load_config(b"", FILE_NAME)
        return workspace

    def cancelled(self) -> bool:
        """Return whether the invocation was cancelled."""
        return self.cancellation.cancelled

    def track_override(self, snapshot: StateSnapshot) -> None:
        """Update `overridden_states` with a state that was just read or written.

        A state without a possible rollback or hotfix is not kept, because a command may read hundreds of states.
        """
        has_run_with_source_option = any(run.record.chosen_by is not None for run in snapshot.runs.values())
        has_promoted_rollback = any(record.rollback for record in snapshot.promotions.values())
        if snapshot.override or has_run_with_source_option or has_promoted_rollback:
            self.overridden_states[snapshot.environment] = snapshot
        else:
            self.overridden_states.pop(snapshot.environment, None)

    def progress(self, environment: str | None, text: str) -> None:
        """Report the step that is starting in an environment."""
        self.listener(Step(environment, text))

    @property
    def folder(self) -> Path:
        """The project's directory in the working tree."""
        return self.root / self.project_folder

    @cached_property
    def config(self) -> ProjectConfig:
        """The settings of the working tree's nyl.toml."""
        file = _config_file_in(self.project_folder)
        return load_config((self.folder / FILE_NAME).read_bytes(), file)

    @cached_property
    def secret_names(self) -> frozenset[str]:
        """The names of the variables that nyl.toml or the running workflow fills from GitHub secrets."""
        names = self._workflow_secret_names()
        with suppress(NylError):  # an operation that needs nyl.toml reports its errors
            names |= self.config.github.secret_variables
        return frozenset(names)

    @cached_property
    def secret_variables(self) -> Mapping[str, str]:
        """The values of the `secret_names` that are set in this job, by name."""
        return {name: self.environ[name] for name in sorted(self.secret_names) if self.environ.get(name)}

    def github_secrets(self) -> tuple[str, ...]:
        """Return the values of all known GitHub secrets: those of this job, and those found in the state."""
        return (*self.secret_variables.values(), *self.stored_secrets)

    def secret_values(self) -> tuple[str, ...]:
        """Return the values to mask: the `github_secrets`, and those that units have passed to `add-mask` so far."""
        return (*self.github_secrets(), *requested_masks.values)

    def _workflow_secret_names(self) -> set[str]:
        reference = self.environ.get("GITHUB_WORKFLOW_REF")
        if not reference:
            return set()
        names = secret_names_in(github_files(self.root), reference)
        # The checkout can be another commit than the one whose workflow runs.
        if self.environ.get("GITHUB_WORKFLOW_SHA") != self.head:
            names |= secret_names_in(self.workflow_commit_files, reference)
        return names

    @cached_property
    def workflow_commit_files(self) -> Mapping[str, bytes]:
        """The YAML files under `.github` in the commit whose workflow runs. Empty if the clone lacks that commit."""
        commit = self.environ.get("GITHUB_WORKFLOW_SHA")
        if not commit:
            return {}
        with suppress(NylError):
            if self.objects.resolve(commit):
                return github_files(CommitTree(self.objects, commit, "", self.listing(commit)))
        return {}

    @cached_property
    def cache_folder(self) -> Path:
        """The directory for data that can be regenerated."""
        return self.folder / self.config.cache_dir

    @property
    def unit_cache_folder(self) -> Path:
        """The directory for downloads by the units' tools."""
        return self.cache_folder / "units"

    @cached_property
    def cache(self) -> Cache:
        """Parsed documents and digests of blobs, by content."""
        return Cache(self.cache_folder / "cache.sqlite")

    @cached_property
    def _discovery(self) -> Discovery:
        return Discovery(self.kinds, self.cache)

    @cached_property
    def head(self) -> str | None:
        """The HEAD commit; None before the first commit."""
        return self.objects.resolve("HEAD")

    @cached_property
    def worktree_files(self) -> WorktreeTree:
        """The files of the working tree, uncommitted changes included."""
        # Git looks for changes in another thread while the commit is read.
        changes = Background(lambda: worktree_changes(self.repository, self.project_folder))
        head_files = self.head_files
        return WorktreeTree(self.root, head_files, changes.result(), self.project_folder)

    @cached_property
    def head_files(self) -> CommitTree | None:
        """The files at HEAD; None before the first commit."""
        head = self.head
        return CommitTree(self.objects, head, self.project_folder, self.listing(head)) if head else None

    @cached_property
    def worktree(self) -> Project:
        """The resources that the working tree declares, including uncommitted changes.

        `use_previews` and `tolerate_invalid_resources` replace this value. After `use_merge`, it is a commit's project.
        """
        return self.project_of(self.worktree_files)

    def use_merge(self, commit: str) -> None:
        """Read resources from an updated merge of a pull request, without modifying the working tree."""
        self.updated_merge = commit
        self.worktree = self.project_at(commit)

    def use_previews(self, previews: Mapping[str, Environment]) -> None:
        """Treat these previews, and no others, as environments of the working tree and of every commit."""
        self._previews = previews
        self.worktree = self.worktree.with_previews(previews)

    def tolerate_invalid_resources(self) -> None:
        """Ignore the working tree's invalid resources, for a command that works from state."""
        self.worktree = self._discovery.partial_project(self.worktree_files, self.config)

    def project_of(self, tree: ProjectTree) -> Project:
        """Load the project from `tree`, with the working tree's settings."""
        return self._discovery.project(tree, self.config)

    def project_at(self, commit: str) -> Project:
        """Load the project at a commit, with that commit's nyl.toml."""
        if commit not in self._projects:
            tree = self.tree_at(commit)
            self._projects[commit] = self._discovery.project(tree, self._config_at(tree))
        return self._projects[commit].with_previews(self._previews)

    def partial_project_at(self, commit: str) -> Project:
        """Load a commit's valid resources. If its nyl.toml is missing or invalid, the working tree's is used."""
        if commit not in self._partial_projects:
            tree = self.tree_at(commit)
            try:
                config = self._config_at(tree)
            except NylError:
                config = self.config
            self._partial_projects[commit] = self._projects.get(commit) or self._discovery.partial_project(tree, config)
        return self._partial_projects[commit].with_previews(self._previews)

    def environments_at(self, commit: str) -> tuple[Environment, ...]:
        """Return a commit's readable Environments, even if the rest of its project is invalid."""
        return self._discovery.environments(self.tree_at(commit), self.config)

    def listing(self, commit: str) -> TreeListing:
        """List all files of a commit in the project's repository."""
        if commit not in self._listings:
            self._listings[commit] = self.objects.tree(commit)
        return self._listings[commit]

    def content(self, commit: str) -> CommitContent:
        """Return a commit's files as unit inputs. Raises NYL-PATH-REFUSED like `folder_at`."""
        return CommitContent(self.repository, commit, self.folder_at(commit), self.listing(commit), self._clones)

    @cached_property
    def _clones(self) -> Clones:
        return Clones(self.repository, self.cache_folder, offline=self.is_local)

    def driver_of(self, unit: RenderedUnit) -> Driver:
        """Return a unit's driver. Raises NYL-KIND-UNKNOWN and NYL-DRIVER-INVALID."""
        return self.kinds.driver(unit.api_version, unit.kind)

    def recorded_driver(self, unit: UnitIdentity) -> Driver | None:
        """Return a recorded unit's driver, or None if it is no longer installed."""
        if self.kinds.find(unit.api_version, unit.kind) is None:
            return None
        return self.kinds.driver(unit.api_version, unit.kind)

    def tree_at(self, commit: str) -> CommitTree:
        """Return a commit's source tree. Raises NYL-PATH-REFUSED like `folder_at`."""
        return CommitTree(self.objects, commit, self.folder_at(commit), self.listing(commit))

    def folder_at(self, commit: str) -> str:
        """Return the project's directory in a commit, which differs from `project_folder` if the project has moved.

        The first of `project_folder`, `previous_paths` and `preview_path` that has a nyl.toml is returned, or else
        `project_folder`. Raises NYL-PATH-REFUSED for a path outside the repository.
        """
        entries = self.listing(commit)
        location = Location(self.config.file)
        if _config_file_in(self.project_folder) not in entries:
            for path in filter(None, (*self.config.project.previous_paths, self.preview_path)):
                folder = local_path(path, self.project_folder, location)
                if _config_file_in(folder) in entries:
                    return folder
        return self.project_folder

    def has_project_at(self, commit: str) -> bool:
        """Return whether a commit has the project's nyl.toml. Raises NYL-PATH-REFUSED like `folder_at`."""
        return _config_file_in(self.folder_at(commit)) in self.listing(commit)

    def check_project_at(self, commit: str) -> None:
        """Raise NYL-PROJECT-MISSING for a commit without the project, and NYL-PATH-REFUSED as `folder_at`."""
        if not self.has_project_at(commit):
            # A commit of nyl's state gets its own error, because it must not be edited as the fix below advises.
            reject_state_commit(self.objects, commit, Code.PROJECT_MISSING)
            path = _config_file_in(self.folder_at(commit))
            raise NylError(
                Code.PROJECT_MISSING,
                f"Commit {commit[:12]} has no {path}, so the project does not exist there.",
                f"commit {path}, or choose a source commit that has it; if the project has moved, add its old "
                "directory to `project.previous_paths` in nyl.toml",
            )

    def config_at(self, commit: str) -> ProjectConfig:
        """Load a commit's nyl.toml."""
        return self._config_at(self.tree_at(commit))

    def _config_at(self, tree: CommitTree) -> ProjectConfig:
        self.check_project_at(tree.commit)
        path = _config_file_in(tree.project_folder)
        data = tree.read_many([path])[path]
        if data == (self.folder / FILE_NAME).read_bytes():
            return self.config
        return load_config(data, path)


def worktree_projects(repository: Repository) -> list[Path]:
    """Return the directories with a tracked or unignored nyl.toml. A bare repository has none."""
    if repository.root is None:
        return []
    options = ("-z", "--cached", "--others", "--exclude-standard")
    listing = repository.checked("ls-files", *options, "--", FILE_NAME, f"*/{FILE_NAME}")
    files = {repository.root / os.fsdecode(path) for path in listing.split(b"\0") if path}
    return sorted(file.parent for file in files if file.is_file())


def commit_identity(workspace: Workspace, author: Identity | None) -> Identity:
    """Return --author, or else Git's configured identity. Raises NYL-COMMIT-IDENTITY-MISSING."""
    identity = author or workspace.repository.identity()
    if identity is None:
        raise NylError(
            Code.COMMIT_IDENTITY_MISSING,
            "Cannot determine the commit author: Git's user.name or user.email is not set.",
            "run `git config --global user.name 'Your Name'` and `git config --global user.email you@example.com`, "
            "or pass --author 'Your Name <you@example.com>'",
        )
    return identity


def _no_project(cwd: Path, problem: str) -> NylError:
    return NylError(
        Code.PROJECT_MISSING, f"{cwd} {problem}.", "change to a project directory, or create a project with `nyl init`"
    )


def _config_file_in(folder: str) -> str:
    return str(PurePosixPath(folder) / FILE_NAME)
