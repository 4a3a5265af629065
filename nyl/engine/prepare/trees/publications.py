"""Open the two inputs for rendering a DeploymentTarget: the project's files, and the manifests published so far.

A DeploymentTarget renders Kubernetes Releases into a "tree" of manifests. Its `spec.publication` names the Git branch
and directory to which the tree is published, such as `prod/` on the branch `deploy`.

`open_publication`, `peek_publication` and `LazyPublication` read that tree. `worktree_session` and `commit_session`
return a `RenderSession`, which bundles the project's files with the caches and secrets that rendering needs.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, partial

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.manual import OUTAGE_OF_PUBLICATIONS
from nyl.core.structs import replace
from nyl.engine.prepare.repository.project_identity import project_identity
from nyl.engine.prepare.repository.remotes import own_remote
from nyl.engine.prepare.repository.secret_providers import project_secrets
from nyl.engine.prepare.repository.state_refs import StateBranches
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.objects import ObjectReader
from nyl.git.project_remote import checked_remote_name
from nyl.git.refs import full_ref
from nyl.git.remote.mirrors import mirror, offline_mirror
from nyl.git.remote.optional_fetches import FetchedBranch
from nyl.git.remote.remotes import Remote
from nyl.git.updates import RefStore
from nyl.git.worktree.status import Changed, worktree_changes
from nyl.kubernetes.declared.session import RenderOptions, RenderSession
from nyl.kubernetes.inputs.sources import CarryFiles, carry_paths
from nyl.kubernetes.model.resources import Publication
from nyl.kubernetes.publication.branch import BranchPlace, PublishedFolder, cached_head, read_head
from nyl.kubernetes.sources.includes import source_changes
from nyl.project.files.trees import WholeTree, WorktreeTree
from nyl.project.loading.discovery import Project


@dataclass
class LazyPublication:
    """A publication branch that is read on first use and shared by all renders."""

    workspace: Workspace
    publication: Publication
    offline: bool

    @cached_property
    def folder(self) -> PublishedFolder:
        """The published tree. Raises NYL-URL-REFUSED and NYL-REMOTE-UNAVAILABLE."""
        return open_publication(self.workspace, self.publication, offline=self.offline)

    @property
    def was_read(self) -> bool:
        """Whether the branch has been read."""
        return "folder" in self.__dict__


def open_publication(workspace: Workspace, publication: Publication, *, offline: bool) -> PublishedFolder:
    """Fetch a target's published tree, or read the cached one if `offline`.

    Raises NYL-REMOTE-UNAVAILABLE. Raises NYL-URL-REFUSED for a rejected URL, or for a branch that stores nyl's state
    and must therefore not receive manifests.
    """
    environments = workspace.worktree.environments.values()
    state_branches = StateBranches.of(environments, workspace.repository)
    state_branch_error = state_branches.refusal(publication.repository, publication.revision)
    if state_branch_error is not None:
        raise state_branch_error
    remote = _publication_remote(workspace, publication, offline=offline)
    place = BranchPlace(remote, full_ref(publication.revision), publication.prefix)
    is_project_repository = remote.repository is workspace.repository
    reader = workspace.objects if is_project_repository else ObjectReader(remote.repository)
    if offline:
        return cached_head(place, reader)
    workspace.progress(None, f"reading {place}")
    try:
        return read_head(place, reader)
    except NylError as error:
        codes = [each.code for each in error.diagnostics]
        if not workspace.is_local or codes != [Code.REMOTE_UNAVAILABLE]:
            raise
        message = f"A publication needs its Git repository, even with --local. {error.diagnostic.message}"
        fix = (
            f"select the other units with --unit; to change the cluster during an outage, see {OUTAGE_OF_PUBLICATIONS}"
        )
        raise NylError(Code.REMOTE_UNAVAILABLE, message, fix) from error


def peek_publication(workspace: Workspace, publication: Publication) -> PublishedFolder | None:
    """Return a target's published tree for reading only, such as to reuse rendered files.

    The result is None if the branch cannot be fetched quickly. With --local, it is the copy that was last fetched,
    because the download cache may lack the charts of unchanged Releases.
    """
    if workspace.is_local:
        with suppress(NylError):
            return open_publication(workspace, publication, offline=True)
        return None
    url = publication.repository.pushed_to if publication.repository else ""
    ref = full_ref(publication.revision)
    branch = workspace.optional_fetches.branch(url, ref, partial(_fetch_until, workspace, url, ref))
    if branch is None:
        return None
    reader = ObjectReader(branch.refs.repository) if url else workspace.objects
    # With `is_cached`, the tree does not fetch the branch's earlier commits.
    return PublishedFolder(BranchPlace(branch.refs, ref, publication.prefix), reader, branch.commit, is_cached=True)


def open_carry_files(workspace: Workspace) -> CarryFiles:
    """Open the working tree's carry files, which all sessions of an invocation share.

    A "carry file" is an untracked file, such as a build's result, that a target publishes with `carryFileFromWorktree`.
    """
    return CarryFiles(workspace.repository, workspace.root, workspace.project_folder)


def worktree_session(workspace: Workspace, options: RenderOptions, carry_files: CarryFiles) -> RenderSession:
    """Open a session for the working tree, including uncommitted changes. Raises NylError for an invalid project.

    The session's commit, which a rendered tree records as its source, is HEAD. It is None if the working tree is dirty.
    """
    tree, changes = _whole_worktree(workspace)
    project = workspace.project_of(tree)
    session = _session(workspace, project, tree, commit=None, options=options, carry_files=carry_files)
    return session if _is_dirty(session, changes) else replace(session, commit=workspace.head)


def commit_session(workspace: Workspace, commit: str, options: RenderOptions, carry_files: CarryFiles) -> RenderSession:
    """Open a session for a commit. Raises NylError if its project is missing or invalid."""
    project = workspace.project_at(commit)
    return _session(workspace, project, workspace.tree_at(commit), commit, options, carry_files)


def _publication_remote(workspace: Workspace, publication: Publication, *, offline: bool) -> RefStore:
    if publication.repository is None:
        return own_remote(workspace)
    open_mirror = offline_mirror if offline else mirror
    return open_mirror(workspace.repository, workspace.cache_folder, publication.repository.pushed_to)


def _fetch_until(workspace: Workspace, url: str, ref: str, deadline: float) -> FetchedBranch:
    """Fetch a branch from `url`, or from the project's own repository if `url` is empty. Give up at `deadline`."""
    time_limited = workspace.repository.with_deadline(deadline)
    remote: RefStore
    is_other_repository = bool(url)
    if is_other_repository:
        remote = mirror(time_limited, workspace.cache_folder, url)
    elif name := checked_remote_name(workspace.repository):
        remote = Remote(time_limited, name)  # `own_remote` would return the same remote without the deadline.
    else:
        remote = own_remote(workspace)  # There is no remote, so the branch is read from the clone.
    return FetchedBranch(remote, BranchPlace(remote, ref, "").fetch_head())


def _whole_worktree(workspace: Workspace) -> tuple[WorktreeTree, Mapping[str, Changed]]:
    """Return the entire working tree and its changes, because local paths may point outside the project."""
    changes = worktree_changes(workspace.repository)
    tree = WorktreeTree(workspace.root, workspace.head_files, changes, workspace.project_folder)
    return tree, changes


def _session(
    workspace: Workspace,
    project: Project,
    tree: WholeTree,
    commit: str | None,
    options: RenderOptions,
    carry_files: CarryFiles,
) -> RenderSession:
    return RenderSession(
        project=project,
        tree=tree,
        commit=commit,
        repository=workspace.repository,
        carry_files=carry_files,
        cache=workspace.cache,
        cache_folder=workspace.cache_folder,
        environ=workspace.environ,
        cancellation=workspace.cancellation,
        announce=lambda text: workspace.progress(None, text),
        options=options,
        identity=project_identity(workspace),
        secrets=project_secrets(workspace),
    )


def _is_dirty(session: RenderSession, changes: Mapping[str, Changed]) -> bool:
    """Return whether the working tree has changes other than untracked carry files and untracked rendered output."""
    if not changes:
        return False
    carried = set[str]()
    for target in session.declarations.targets.values():
        carried |= carry_paths(target, session.tree.project_folder)
    return bool(source_changes(changes, carried, session.tree.project_folder))
