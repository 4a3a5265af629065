"""Decide whether a state, or a tree of published Kubernetes manifests, belongs to the workspace's project.

Suppose that `shop/nyl.toml` and `blog/nyl.toml` both declare an environment `dev`. They would use the same state, and
tear down each other's units. A state or tree therefore records its owner: the project's repository and directory.

Both can be renamed. If the recorded URL or path differs from the workspace's, `ProjectOwnership.conflict` uses the
source commit that the record was written from to distinguish a move from another project.
"""

import posixpath
from collections.abc import Callable
from contextlib import suppress

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.diagnostics import Location, NylError
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.config import comparable_url, is_relative, shared_url
from nyl.git.project_remote import own_place, project_url
from nyl.project.config import FILE_NAME, load_config
from nyl.project.files.paths import local_path
from nyl.project.files.trees import CommitTree
from nyl.project.loading.discovery import Project, discover
from nyl.project.resources import ProjectIdentity


class RecordedOwner(Struct, frozen=True):
    """The project that last wrote a state or tree."""

    project: ProjectIdentity
    commits: tuple[str, ...]
    """The recorded source commits, latest first."""
    in_own_repository: bool
    """Whether the owner and the workspace both keep the state or tree with their sources, and so share a repository."""
    is_declared_by: Callable[[Project], bool]
    """Whether a project declares the state's Environment, or the tree's DeploymentTarget."""
    is_empty: bool = False
    """Whether nothing was deployed yet."""


class Conflict(Struct, frozen=True):
    """The parts of an error such as "The state belongs to `owner`, not to `own`". `own` is the workspace's project."""

    owner: str
    own: str
    transfer: str
    """The fix to use if the two projects are in fact the same."""


def project_identity(workspace: Workspace) -> ProjectIdentity:
    """Return the directory and URL to record. The URL has no credentials, and is omitted if it is relative."""
    url = project_url(workspace.repository)
    return ProjectIdentity(workspace.project_folder, shared_url(url) if url and not is_relative(url) else None)


def project_digest(workspace: Workspace) -> str:
    """Return a digest of the project's repository and directory that is the same in every clone.

    A plan file records it. The repository is the remote's URL in a normal form, or the Git directory without a remote.
    """
    return digest([comparable_url(own_place(workspace.repository)), workspace.project_folder])


class ProjectOwnership:
    """Compares recorded owners with the workspace's project. With `offline`, missing commits are not fetched."""

    def __init__(self, workspace: Workspace, *, offline: bool = False) -> None:
        self._workspace = workspace
        self._offline = offline or workspace.is_local
        self._available: dict[str, bool] = {}

    def conflict(self, owner: RecordedOwner) -> Conflict | None:
        """Return a conflict if the owner is another project. Raises NYL-REMOTE-UNAVAILABLE."""
        own = project_identity(self._workspace)
        other = owner.project
        if not self._is_same_repository(owner, own.repository):
            other_repository = other.repository or f"the repository that contains commit {owner.commits[0]}"
            url_or_commit = other.repository or owner.commits[0]
            return Conflict(
                owner=f"a project in {other_repository}",
                own=f"{_config_file(own.path)} in {own.repository or self._workspace.root}",
                transfer=f'if this project moved from that repository, add "{url_or_commit}" to '
                "`project.previous_repositories` in nyl.toml",
            )
        if other.path != own.path and not self._was_moved(owner):
            return Conflict(
                owner=f"the project {_config_file(other.path)}",
                own=_config_file(own.path),
                transfer=f'to take it over, commit its removal from that project and add "/{other.path}" to '
                "`project.previous_paths` in nyl.toml",
            )
        return None

    def project_paths(self, commit: str) -> list[str]:
        """Return the directories that contain a project in a commit; empty if the commit is unavailable."""
        files = self._workspace.listing(commit).ending_with((FILE_NAME,)) if self._has_commit(commit) else ()
        return [posixpath.dirname(path) for path, _ in files if posixpath.basename(path) == FILE_NAME]

    def project_in(self, commit: str, path: str) -> Project | None:
        """Return the project in one of a commit's `project_paths`; None if it is invalid."""
        workspace = self._workspace
        file = _config_file(path)
        tree = CommitTree(workspace.objects, commit, path, workspace.listing(commit))
        with suppress(NylError):
            return discover(tree, load_config(tree.read_many([file])[file], file), workspace.kinds, workspace.cache)
        return None

    def _is_same_repository(self, owner: RecordedOwner, own_url: str | None) -> bool:
        if owner.in_own_repository:
            return True
        url = owner.project.repository
        previous_urls_or_commits = self._workspace.config.project.previous_repositories
        if url is not None:
            own_urls = {comparable_url(each) for each in (own_url, *previous_urls_or_commits) if each}
            if comparable_url(url) in own_urls:
                return True
            # A renamed or mirrored repository has the latest commit. A fork that diverged has only older ones.
            return bool(owner.commits) and self._has_commit(owner.commits[0])
        if not owner.commits or (self._offline and self._workspace.repository.is_shallow):
            return True  # there is no evidence of another repository
        # Without a recorded URL, any recorded commit identifies the repository.
        return any(commit in previous_urls_or_commits or self._has_commit(commit) for commit in owner.commits)

    def _was_moved(self, owner: RecordedOwner) -> bool:
        """Return whether the owner, which is in another directory of this repository, has become this project."""
        old_path = owner.project.path
        is_listed = self._is_in_previous_paths(old_path)
        if self._still_exists(old_path):
            # Taking over from an existing project needs an edit in both: `previous_paths` here, and a removal there.
            return is_listed and self._has_dropped_declaration(owner)
        # An empty state may have no source commit that shows the move, and it has no units to protect.
        if is_listed or owner.is_empty or not owner.commits:
            return True
        return self._was_this_project(old_path, commit=owner.commits[0])

    def _is_in_previous_paths(self, path: str) -> bool:
        config = self._workspace.config
        folder = self._workspace.project_folder
        return path in (local_path(entry, folder, Location(config.file)) for entry in config.project.previous_paths)

    def _still_exists(self, path: str) -> bool:
        head = self._workspace.head
        if (self._workspace.root / _config_file(path)).is_file():
            return True
        # HEAD must have both projects, because a move that is not committed yet leaves the old directory there.
        return head is not None and self._has_both_projects(head, path)

    def _has_dropped_declaration(self, owner: RecordedOwner) -> bool:
        head = self._workspace.head
        project = self.project_in(head, owner.project.path) if head else None
        return project is not None and not owner.is_declared_by(project)

    def _was_this_project(self, path: str, commit: str) -> bool:
        """Return whether the project that a commit has at `path` is an earlier form of the workspace's project."""
        # If the commit has both projects, they are separate ones.
        if path not in self.project_paths(commit) or self._has_both_projects(commit, path):
            return False
        old_project = self.project_in(commit, path)
        if old_project is None:
            return False
        # An unrelated project on another branch also lacks the old directory, but shares no unit or Release with it.
        # An old project without any of them is accepted.
        old_names = _unit_and_release_names(old_project)
        return not old_names or bool(old_names & _unit_and_release_names(self._workspace.worktree))

    def _has_both_projects(self, commit: str, path: str) -> bool:
        """Return whether a commit has a project at `path`, and one in the workspace's project directory."""
        return {path, self._workspace.project_folder} <= set(self.project_paths(commit))

    def _has_commit(self, commit: str) -> bool:
        if commit not in self._available:
            found = self._workspace.objects.resolve(commit) is not None
            if not found and not self._offline:
                found = SourceRemote(self._workspace).has_commit(commit)
            self._available[commit] = found
        return self._available[commit]


def _unit_and_release_names(project: Project) -> set[str]:
    return {unit.name for unit in project.units} | {release.name for release, _ in project.kubernetes.releases}


def _config_file(path: str) -> str:
    return posixpath.join(path, FILE_NAME)
