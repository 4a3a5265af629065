"""Provide the files, caches and downloads that a command needs to render Kubernetes manifests.

A command such as `nyl render-tree` creates a `RenderSession`, passes it to the rendering functions, and closes it.

A project can *vendor* its downloads, such as charts and files of other repositories, by committing copies of them.
`vendor.mode` in nyl.toml determines whether rendering ignores those copies, prefers them or requires them. The
session's `downloads` and `git_trees` obey that setting.
"""

import posixpath
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from pathlib import Path

from msgspec import Struct, field
from msgspec.structs import force_setattr

from nyl.core.cache import Cache
from nyl.core.process.cancellation import CancellationToken
from nyl.git.repository import Repository
from nyl.kubernetes.declared.declarations import Declarations
from nyl.kubernetes.expansion.helm import program_identity
from nyl.kubernetes.inputs.sources import CarryFiles
from nyl.kubernetes.sources.captured_trees import CapturedTrees, GitTrees
from nyl.kubernetes.sources.download_readers import Vendored
from nyl.kubernetes.sources.downloads import DownloadCache, DownloadReader
from nyl.kubernetes.sources.filtered_files import rejecting_filtered
from nyl.kubernetes.sources.git_files import GitFiles
from nyl.kubernetes.sources.vendor import Snapshot
from nyl.project.config import VendorConfig, VendorMode
from nyl.project.files.trees import CommitTree, WholeTree, WorktreeTree
from nyl.project.loading.discovery import Project
from nyl.project.resources import ProjectIdentity
from nyl.project.secrets import SecretsProvider
from nyl.project.unreadable import Unreadable

DEFAULT_CONCURRENCY = 4


class RenderOptions(Struct, frozen=True):
    """Command-line options that affect rendering."""

    offline: bool = False
    refresh: bool = False
    """Ignore cached downloads."""
    no_cache: bool = False
    """Do not reuse rendered Releases."""
    concurrency: int = DEFAULT_CONCURRENCY
    """Number of charts rendered in parallel."""


class RenderSession(Struct, frozen=True, dict=True):
    """A project at one source tree. `environ` is passed to tools and is never visible to templates."""

    project: Project
    tree: WholeTree
    """The repository's files, from a commit or the working tree."""
    commit: str | None
    """None for a dirty working tree."""
    repository: Repository
    """The project's repository. Its Git configuration also applies when fetching other repositories."""
    carry_files: CarryFiles
    """The untracked files that a target publishes with `carryFileFromWorktree`.

    Each is read once from the working tree, even when a commit is rendered, so every render sees the same bytes.
    """
    cache: Cache
    cache_folder: Path
    environ: Mapping[str, str]
    cancellation: CancellationToken = field(default_factory=CancellationToken)
    announce: Callable[[str], None] = lambda text: None
    options: RenderOptions = RenderOptions()
    collector: DownloadReader | None = None
    """Set by `nyl vendor` to record the downloads in use. Every download is then read through it, in any mode."""
    identity: ProjectIdentity | None = None
    """The project's repository and directory, which nyl records with the rendered manifests."""
    secrets: SecretsProvider | None = None
    """Provides the credentials of chart repositories. Never visible to templates."""
    unfiltered: list[Unreadable] = field(default_factory=list)
    """Collects, for a warning, the files that were read as stored because their Git filter is not set up."""
    known_versions: dict[str, str] = field(default_factory=dict)
    """The versions of the tools that were queried so far."""

    def __post_init__(self) -> None:
        # Rendered manifests are committed unencrypted, so reading a file that needs a Git filter, such as git-crypt,
        # must fail. `before_read` is the tree's hook for that check.
        if isinstance(self.tree, CommitTree | WorktreeTree) and self.tree.before_read is None:
            force_setattr(self, "tree", rejecting_filtered(self.tree, self.repository, self.unfiltered))

    @cached_property
    def vendored(self) -> DownloadReader | None:
        """The reader of vendored downloads, or None if vendoring is disabled. Raises NYL-VENDOR-CORRUPT."""
        mode = self.project.config.vendor.mode
        if self.collector is not None:
            return self.collector
        if mode is VendorMode.DISABLED:
            return None
        copies = Snapshot.read(self.tree, self.vendor_folder)
        fallback = None if mode is VendorMode.REQUIRED else open_download_cache(self.cache_folder, self.options)
        return Vendored(copies, fallback)

    def reads_vendored_copy(self, key: str) -> bool:
        """Check whether a download is in the vendor snapshot, or is required to be."""
        vendored = self.vendored
        return isinstance(vendored, Vendored) and (vendored.elsewhere is None or key in vendored.snapshot.entries)

    @cached_property
    def declarations(self) -> Declarations:
        """The project's Kubernetes resources. Raises all their errors together."""
        return Declarations.of(self.project)

    @cached_property
    def git_files(self) -> GitFiles:
        """Reads pinned commits with Git, ignoring vendored copies."""
        return GitFiles(self.repository, self.cache_folder, offline=self.options.offline, unfiltered=self.unfiltered)

    @cached_property
    def git_trees(self) -> GitTrees:
        """Reads pinned commits like `git_files`, but through `vendored` if vendoring is enabled."""
        return CapturedTrees(self.git_files, self.vendored) if self.vendored is not None else self.git_files

    @cached_property
    def downloads(self) -> DownloadReader:
        """Reads downloads through `vendored`, or through the download cache if vendoring is disabled."""
        return self.vendored or open_download_cache(self.cache_folder, self.options)

    @cached_property
    def known(self) -> Cache:
        """The cache of earlier rendering results: `cache`, or an empty cache with `options.no_cache`."""
        return Cache(None) if self.options.no_cache else self.cache

    @property
    def vendor_folder(self) -> str:
        """The vendor directory, relative to the repository root."""
        return vendor_folder(self.tree.project_folder, self.project.config.vendor)

    def versions_of(self, tools: Iterable[str]) -> dict[str, str]:
        """Return the output of each tool's `version` command, such as `helm version`, or '' if it is not on PATH."""
        return {name: program_identity(self.environ, name, self.known_versions, self.cancellation) for name in tools}

    def close(self) -> None:
        """Stop the Git processes that read other repositories. They restart on demand."""
        self.git_files.close()


def open_download_cache(cache_folder: Path, options: RenderOptions) -> DownloadCache:
    """Return the download cache."""
    return DownloadCache(cache_folder / "artifacts", offline=options.offline, refresh=options.refresh)


def vendor_folder(project_folder: str, vendor: VendorConfig) -> str:
    """Return the vendor directory, relative to the repository root."""
    return posixpath.normpath(posixpath.join(project_folder, vendor.path))
