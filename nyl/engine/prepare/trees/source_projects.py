"""Cache two things per commit for a command: the project as drivers see it, and the dependencies inferred from files.

A KubernetesPublication renders manifests in a `RenderSession`, and pushes them to the Git branch that a `Publication`
describes. Its driver does both through a `SourceProject`, a set of callbacks that the private methods below implement.

Downloading a Helm chart may need a secret. If each environment has its own secrets, `secrets_from` is the name of the
environment whose secrets are used. If all environments have the same secrets, it is None.
"""

from contextlib import suppress
from functools import partial
from threading import Lock

from nyl.core.structs import replace
from nyl.engine.prepare.repository.secret_providers import project_secrets, secrets_scope
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.git.config import Identity
from nyl.git.project_remote import own_place, project_url
from nyl.project.loading.discovery import Project
from nyl.units.source_project import Incarnation, SourceProject
lazy from nyl.engine.prepare.derived.resources import ResourceEdges
lazy from nyl.engine.prepare.derived.sources import AnalyzedSources
lazy from nyl.engine.prepare.trees.owner import check_published_project, find_owner, owner_place
lazy from nyl.engine.prepare.trees.publications import (
    commit_session,
    open_carry_files,
    open_publication,
    peek_publication,
)
lazy from nyl.git.config import comparable_url, shared_url
lazy from nyl.kubernetes.declared.session import RenderOptions, RenderSession
lazy from nyl.kubernetes.inputs.sources import CarryFiles
lazy from nyl.kubernetes.model.index import Index, OwnerPlace
lazy from nyl.kubernetes.model.resources import DeploymentTarget, Publication
lazy from nyl.kubernetes.publication.branch import PublishedFolder
lazy from nyl.kubernetes.publication.branch_push import CommitAuthor


class SourceProjects:
    """One command's `SourceProject`s. `author` writes their commits, and defaults to the Git identity."""

    def __init__(self, workspace: Workspace, author: Identity | None = None) -> None:
        self._workspace = workspace
        self._author = author
        self._build_outputs: CarryFiles | None = None  # Reads the untracked files that a render needs.
        self._sessions: dict[tuple[str, str | None], RenderSession] = {}
        self._projects: dict[tuple[str, str | None], SourceProject] = {}
        self._branch_locks: dict[tuple[str, str], Lock] = {}
        self._resource_edges: dict[str, ResourceEdges] = {}
        self._sessions_lock = Lock()

    def at(self, commit: str, environment: str | None = None) -> SourceProject:
        """Return the project at a commit, which is loaded lazily. It downloads charts with an environment's secrets."""
        key = (commit, secrets_scope(self._workspace, environment))
        if key not in self._projects:
            self._projects[key] = self._create_project(*key)
        return self._projects[key]

    def resource_edges(self, project: Project, commit: str) -> ResourceEdges:
        """Return the analysis that infers dependencies from a commit's files, as from `terraform_remote_state`."""
        edges = self._resource_edges.get(commit)
        # The project at a commit changes when a preview is added to it.
        if edges is None or edges.project is not project:
            edges = ResourceEdges(AnalyzedSources.at(self._workspace, project, commit))
            self._resource_edges[commit] = edges
        return edges

    def close(self) -> None:
        """Close the readers of other repositories. They reopen on demand."""
        for session in self._sessions.values():
            with suppress(OSError):
                session.close()

    def _create_project(self, commit: str, secrets_from: str | None) -> SourceProject:
        return SourceProject(
            open_project=partial(self._workspace.project_at, commit),
            open_session=partial(self._open_session, commit, secrets_from),
            open_publication=self._open_publication,
            open_tree=partial(self._workspace.tree_at, commit),
            cache=self._workspace.cache,
            own_url=self._own_url(),
            committer=self._committer,
            incarnation=self._look_up_incarnation,
            state_of=self._state_of,
            exclusively=self._branch_lock,
            check_project=self._check_project,
            clock=self._workspace.clock,
            checked_out=partial(self._checked_out_project, secrets_from),
            peek_publication=self._peek_publication,
        )

    def _checked_out_project(self, secrets_from: str | None) -> SourceProject | None:
        """Return the project at HEAD, which can be newer than a promoted source commit."""
        head = self._workspace.head
        return None if head is None else self.at(head, environment=secrets_from)

    def _open_session(self, commit: str, secrets_from: str | None) -> RenderSession:
        with self._sessions_lock:  # parallel units call this concurrently
            if not self._workspace.project_at(commit).config.helm_repositories:
                secrets_from = None  # No chart needs a secret, so all environments can share one session.
            if (commit, secrets_from) not in self._sessions:
                if self._build_outputs is None:
                    self._build_outputs = open_carry_files(self._workspace)
                options = RenderOptions(offline=self._workspace.is_local)
                session = commit_session(self._workspace, commit, options, self._build_outputs)
                secrets = project_secrets(self._workspace, secrets_from)
                self._sessions[commit, secrets_from] = replace(session, secrets=secrets)
            return self._sessions[commit, secrets_from]

    def _open_publication(self, publication: Publication) -> PublishedFolder:
        """Fetch the published manifests on every call. `_peek_publication` fetches them at most once per command."""
        return open_publication(self._workspace, publication, offline=False)

    def _peek_publication(self, publication: Publication) -> PublishedFolder | None:
        """Return the published manifests for reuse in a render, or None if the fetch takes too long."""
        return peek_publication(self._workspace, publication)

    def _branch_lock(self, publication: Publication) -> Lock:
        """Return the lock that keeps this process's units from pushing to the same branch concurrently."""
        other_repository = publication.repository  # None if the branch is in the project's repository.
        url = other_repository.pushed_to if other_repository else own_place(self._workspace.repository)
        return self._branch_locks.setdefault((comparable_url(url), publication.revision), Lock())

    def _own_url(self) -> str | None:
        """Return the project's URL without credentials, in a form that is the same in every clone."""
        url = project_url(self._workspace.repository)
        return shared_url(url) if url else None

    def _committer(self) -> CommitAuthor:
        identity = commit_identity(self._workspace, self._author)
        return CommitAuthor(identity, self._workspace.clock.now().epoch_seconds)

    def _look_up_incarnation(self, index: Index) -> Incarnation:
        """Look up the incarnation of the unit that published `index`. The result has whether it still exists."""
        return find_owner(self._workspace, index)

    def _check_project(self, target: DeploymentTarget, published: PublishedFolder) -> None:
        """Raise NYL-TREE-FOREIGN if another project published these manifests."""
        check_published_project(self._workspace, target, published)

    def _state_of(self, environment: str) -> OwnerPlace | None:
        """Return the repository, ref and path of an environment's state, which published manifests record."""
        declared = self._workspace.worktree.environments.get(environment)
        return owner_place(self._workspace, declared.state) if declared else None
