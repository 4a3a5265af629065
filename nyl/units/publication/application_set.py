"""Watch the ApplicationSet that creates a preview's Applications, and stop the syncs that would block it."""

from collections.abc import Collection, Mapping

from msgspec import Struct

from nyl.kubernetes.declared.declarations import declared_target
from nyl.kubernetes.declared.targets import effective_target
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.units.context import show_progress
from nyl.units.publication.kubectl import ClusterClient
from nyl.units.publication.live import LiveApplication, is_commit
from nyl.units.source_project import SourceProject


class ApplicationSet(Struct, frozen=True):
    """The ApplicationSet with the name of the copied target, as one preview uses it."""

    kubectl: ClusterClient
    namespace: str
    name: str
    copy: DeploymentTarget

    @classmethod
    def of(cls, kubectl: ClusterClient, source: SourceProject, target: str) -> ApplicationSet | None:
        """Return None unless the target is a preview's copy. Raises NylError."""
        copy = declared_target(source.project, target)
        if copy.copy_of is None:
            return None
        return cls(kubectl, effective_target(source.session.declarations, copy).argocd.namespace, copy.copy_of, copy)

    def refresh(self) -> None:
        """Make the ApplicationSet read the branch now. Raises QueryFailed, also if the cluster lacks it.

        The controller can drop a request while it handles that of another preview, so callers repeat theirs.
        """
        self.kubectl.refresh_application_set(self.namespace, self.name)

    def applications(self, published: Collection[str]) -> dict[str, LiveApplication]:
        """Return the preview's Applications, including those of removed Releases. Raises QueryFailed."""
        live = self.kubectl.read_namespace(self.namespace, f"{self.copy.name}-")
        return {name: each for name, each in live.items() if name in published or self._is_own(each)}

    def stop_obsolete_syncs(
        self, live: Mapping[str, LiveApplication], revisions: Mapping[str, Collection[str]]
    ) -> None:
        """Terminate syncs, because Argo CD starts no other sync or deletion while a hook is running."""
        for name, application in live.items():
            if self._is_own(application) and has_obsolete_sync(application, revisions.get(name, ())):
                show_progress(self.kubectl.context, f"Terminating an earlier sync of Application {name}")
                self.kubectl.terminate(application)

    def _is_own(self, application: LiveApplication) -> bool:
        source = application.source
        publication = self.copy.publication
        return source.branch == publication.revision and source.path.startswith(f"{publication.prefix}/")


def has_obsolete_sync(application: LiveApplication, revisions: Collection[str]) -> bool:
    """Return whether a sync is running for an Application that is being deleted, or for an older tree.

    `revisions` are the commits that have the published tree.
    """
    last = application.status.operation_state
    if last.phase != "Running":
        return False
    if application.metadata.deletion_timestamp is not None:
        return True
    # Argo CD starts the next sync only if it has read a newer commit.
    return application.status.sync.revision in revisions and is_commit(last.revision) and last.revision not in revisions
