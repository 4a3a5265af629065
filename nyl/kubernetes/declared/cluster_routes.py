"""Decide whether two DeploymentTargets ("targets") deploy to the same real cluster, or through the same Argo CD.

Two Cluster resources, such as `eu` and `eu-admin`, can describe one real cluster. nyl compares them by the first rule
that applies:

1. If the Clusters have the same name, they are the same cluster.
2. If both have an API server address, the addresses decide.
3. Otherwise, their kubeconfig contexts decide. A match is only an *assumption*, which messages point out.

Two targets that use one Argo CD are first compared by the names under which it knows their clusters.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from urllib.parse import urlsplit

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.structs import replace
from nyl.kubernetes.declared.declarations import Declarations
from nyl.kubernetes.declared.targets import EffectiveTarget, effective_target
from nyl.kubernetes.model.resources import Cluster, Destination

_IN_CLUSTER = "in-cluster"
"""Argo CD's name for the cluster in which it runs."""
_LOCAL_HOSTS = frozenset(
    {"kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"}
    | {"localhost", "127.0.0.1", "::1"}
)
"""Host names that refer to whichever cluster Argo CD runs in, and therefore do not identify a cluster."""


class SharedContext(Struct, frozen=True):
    """Two Clusters that nyl assumes to be the same, only because they have the same kubeconfig context name.

    The assumption can be wrong. For example, all k3s clusters have the same context name.
    """

    one: Cluster
    other: Cluster

    @classmethod
    def of(cls, one: Cluster, other: Cluster) -> SharedContext | None:
        """Return the pair if the context name is the only sign that they are the same cluster, and otherwise None."""
        return cls(one, other) if is_same_cluster(one, other) and not has_same_name_or_server(one, other) else None

    def explain(self, found: Diagnostic) -> Diagnostic:
        """Add the assumption to a diagnostic's message, and suggest renaming the context as the first fix."""
        message = (
            f"{found.message} nyl assumes that Clusters {self.one.name} and {self.other.name} are the same cluster, "
            f"because both have `live.context: {self.one.context}`."
        )
        fix = (
            f"if they are different clusters, rename the context in Cluster {self.one.name} ({self.one.location}) and "
            f"in your kubeconfig; otherwise {found.fix}"
        )
        return replace(found, message=message, fix=fix)


class ClusterRoute(Struct, frozen=True):
    """The Cluster that a target deploys to, and the Cluster that runs its Argo CD.

    Both are needed to identify the real cluster, because a destination such as `{name: eu}` is only a name that is
    registered in one Argo CD.
    """

    cluster: Cluster
    argocd_cluster: Cluster

    @classmethod
    def of(cls, declarations: Declarations, target: EffectiveTarget) -> ClusterRoute:
        """Return a target's route."""
        return cls(target.cluster, declarations.clusters[target.argocd_cluster])

    def shares_argocd(self, other: ClusterRoute) -> bool:
        """Check whether both targets' Applications are in one cluster."""
        return is_same_cluster(self.argocd_cluster, other.argocd_cluster)

    def shares_cluster(self, other: ClusterRoute) -> bool:
        """Check whether both targets' objects are in one cluster."""
        if self.shares_argocd(other):
            # If each target deploys to the cluster that runs this Argo CD, they share that cluster. This is so even if
            # one destination calls it `eu` and the other `in-cluster`.
            if self.cluster == self.argocd_cluster and other.cluster == other.argocd_cluster:
                return True
            name = _registered_name(self.cluster.destination)
            other_name = _registered_name(other.cluster.destination)
            if name is not None and other_name is not None:
                return name == other_name
        return is_same_cluster(self._receiving_cluster, other._receiving_cluster)

    def argocd_assumption(self, other: ClusterRoute) -> SharedContext | None:
        """If `shares_argocd` is true only because two Clusters have the same context name, return those Clusters."""
        return SharedContext.of(self.argocd_cluster, other.argocd_cluster)

    def cluster_assumption(self, other: ClusterRoute) -> SharedContext | None:
        """If `shares_cluster` is true only because two Clusters have the same context name, return those Clusters."""
        # A context can match only if both routes have one, so it is enough to remove this route's.
        without_contexts = ClusterRoute(replace(self.cluster, context=None), replace(self.argocd_cluster, context=None))
        if not self.shares_cluster(other) or without_contexts.shares_cluster(other):
            return None
        # If the receiving Clusters share no context, the match came from assuming that both Argo CDs are one.
        return SharedContext.of(self._receiving_cluster, other._receiving_cluster) or self.argocd_assumption(other)

    @property
    def _receiving_cluster(self) -> Cluster:
        """The Cluster that receives the objects. For the destination `in-cluster`, it is the one that runs Argo CD."""
        is_in_cluster = _registered_name(self.cluster.destination) == _IN_CLUSTER
        return self.argocd_cluster if is_in_cluster else self.cluster


def is_same_cluster(one: Cluster, other: Cluster) -> bool:
    """Check whether two Clusters have the same name, API server or, if a server is unknown, kubeconfig context."""
    if has_same_name_or_server(one, other):
        return True
    if _comparable_server(one.destination) is not None and _comparable_server(other.destination) is not None:
        return False
    return one.context is not None and one.context == other.context


def has_same_name_or_server(one: Cluster, other: Cluster) -> bool:
    """Check whether two Clusters are certainly the same cluster, without relying on their contexts."""
    server = _comparable_server(one.destination)
    return one.name == other.name or (server is not None and server == _comparable_server(other.destination))


def routed_targets(declarations: Declarations) -> Iterator[tuple[EffectiveTarget, ClusterRoute]]:
    """Yield each target that can be published and whose references resolve, in the order of their declarations."""
    for target in declarations.targets.values():
        if target.is_template:
            continue
        try:
            effective = effective_target(declarations, target)
        except NylError:  # Validation reports it.
            continue
        yield effective, ClusterRoute.of(declarations, effective)


def _comparable_server(destination: Destination) -> str | None:
    """Return the API server as `host:port/path`, or None if it is not set or is one of `_LOCAL_HOSTS`."""
    if destination.server is None:
        return None
    with suppress(ValueError):  # An invalid URL is compared as written.
        url = urlsplit(destination.server)
        if url.hostname in _LOCAL_HOSTS:
            return None
        if url.hostname:
            return f"{url.hostname}:{url.port or 443}{url.path.rstrip('/')}"
    return destination.server


def _registered_name(destination: Destination) -> str | None:
    is_local_host = destination.server is not None and _comparable_server(destination) is None
    return _IN_CLUSTER if is_local_host else destination.name


def with_assumption(diagnostics: Iterable[Diagnostic], assumption: SharedContext | None) -> Iterable[Diagnostic]:
    """Add the assumption about the cluster, if there is one, to each message and fix."""
    return map(assumption.explain, diagnostics) if assumption else diagnostics
