"""Choose a target for each destination cluster when `nyl discover` converts Argo CD Applications.

A target (DeploymentTarget) selects groups of Releases by label, and deploys them to one Cluster. An ArgoCDInstance
describes the Argo CD installation that syncs them. "In-cluster" is the cluster in which Argo CD itself runs.

For Applications that deploy to the cluster `prod`, `choose_targets` reuses the project's target for that cluster, or
plans a new target `prod` that selects groups labelled `target: prod`. If that would change what another target
deploys, the choice has a `problem`.
"""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from itertools import count
from typing import Any

from msgspec import Struct

from nyl.adoption.argocd.applications import Application, NotConvertible
from nyl.kubernetes.catalog.objects import destination
from nyl.kubernetes.declared.declarations import Declarations
from nyl.kubernetes.declared.targets import EffectiveTarget, effective_target
from nyl.kubernetes.model.resources import Destination
from nyl.project.resources import KUBERNETES

_IN_CLUSTER = Destination(server="https://kubernetes.default.svc")
_IN_CLUSTER_NAME = "in-cluster"
_DEFAULT_NAMESPACE = "argocd"
_MAX_NAME = 55
"""The longest generated name. It leaves room for the number that `unique_name` appends."""


class TargetChoice(Struct, frozen=True):
    """The target of one cluster's Applications."""

    name: str
    labels: Mapping[str, str]
    """The labels that make the target select a group."""
    argocd_namespace: str
    existing: EffectiveTarget | None = None
    resources: tuple[Mapping[str, Any], ...] = ()
    """The resources to create. Several targets can need the same Cluster and ArgoCDInstance."""
    problem: NotConvertible | None = None
    """Why the cluster's Applications cannot be converted."""


def cluster_of(application: Application) -> Destination:
    """Return an Application's cluster. The name `in-cluster` and that cluster's URL give the same result."""
    declared = application.spec.destination
    return _canonical(Destination(declared.server or None, declared.name or None))


def choose_targets(
    applications: Sequence[Application], declarations: Declarations, name: str | None, repository: str | None
) -> dict[Destination, TargetChoice]:
    """Choose a target for each cluster. `name` comes from `--target`.

    `repository` is the URL to which new targets publish, or None for the project's Git remote.
    """
    clusters = sorted({cluster_of(application) for application in applications}, key=repr)
    namespace = _argocd_namespace(applications)
    existing = [effective_target(declarations, target) for _, target in sorted(declarations.targets.items())]
    names = _names_by_cluster(clusters, declarations, name)
    new_targets = _NewTargets(declarations, names, namespace, repository, has_remote_clusters=clusters != [_IN_CLUSTER])
    choices = {}
    for cluster in clusters:
        if name is None:
            matches = [target for target in existing if _canonical(target.cluster.destination) == cluster]
        else:
            matches = [target for target in existing if target.name == names[cluster]]
        choice = _existing_target(matches, cluster) if matches else new_targets.target(cluster)
        choices[cluster] = _reject_if_others_change(choice, existing)
    return choices


def resource_name(text: str) -> str:
    """Derive a valid resource name from a name or URL."""
    return re.sub(r"[^a-z0-9]+", "-", text.lower().rpartition("://")[2])[:_MAX_NAME].strip("-") or "default"


def unique_name(name: str, taken: Collection[str]) -> str:
    """Return the name, with a number if it is taken."""
    candidates = (f"{name}-{number}" if number > 1 else name for number in count(1))
    return next(candidate for candidate in candidates if candidate not in taken)


def resource(kind: str, name: str, spec: Mapping[str, Any], labels: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Build a `k8s.gitops.nyl/v1` resource."""
    metadata = {"name": name, **({"labels": labels} if labels else {})}
    return {"apiVersion": KUBERNETES, "kind": kind, "metadata": metadata, "spec": spec}


def _argocd_namespace(applications: Sequence[Application]) -> str:
    """Guess where Argo CD runs: in `argocd` if any Application has that namespace or none, else in the most common."""
    counts = Counter(item.status.controller_namespace or item.metadata.namespace for item in applications)
    if _DEFAULT_NAMESPACE in counts or "" in counts:
        return _DEFAULT_NAMESPACE
    [(namespace, _)] = counts.most_common(1)
    return namespace


def _names_by_cluster(
    clusters: list[Destination], declarations: Declarations, requested: str | None
) -> dict[Destination, str]:
    """Name each cluster's target and Cluster. With several clusters, `--target eu` gives names such as `eu-prod`."""
    # A requested name may refer to an existing target, but a derived name must be new.
    taken_names = (*declarations.clusters, *declarations.targets) if requested is None else ()
    names: dict[Destination, str] = {}
    # In-cluster always gets a name, because a new ArgoCDInstance may refer to its Cluster.
    for cluster in dict.fromkeys((*clusters, _IN_CLUSTER)):
        name = _IN_CLUSTER_NAME if cluster == _IN_CLUSTER else resource_name(cluster.name or cluster.server or "")
        if requested is not None:
            name = requested if clusters == [cluster] else resource_name(f"{requested}-{name}")
        names[cluster] = unique_name(name, {*taken_names, *names.values()})
    return names


def _canonical(cluster: Destination) -> Destination:
    server = cluster.server and cluster.server.rstrip("/")
    return _IN_CLUSTER if cluster.name == _IN_CLUSTER_NAME or server == _IN_CLUSTER.server else cluster


def _existing_target(matches: Sequence[EffectiveTarget], cluster: Destination) -> TargetChoice:
    target = matches[0]
    problem = None
    if len(matches) > 1:
        names = ", ".join(match.name for match in matches)
        problem = NotConvertible(f"Several targets deploy to its cluster: {names}.", "choose one with --target")
    elif _canonical(target.cluster.destination) != cluster:
        problem = NotConvertible(f"The target {target.name} deploys to another cluster.", "pass a new name to --target")
    existing = None if problem else target
    return TargetChoice(target.name, target.target.match_labels, target.argocd.namespace, existing, problem=problem)


def _reject_if_others_change(choice: TargetChoice, existing: Sequence[EffectiveTarget]) -> TargetChoice:
    """Return the choice with a problem if its new groups or ArgoCDInstance would change another target."""
    if choice.problem:
        return choice
    adds_instance = any(item["kind"] == "ArgoCDInstance" for item in choice.resources)
    other_targets = [target.target for target in existing if target.name != choice.name]
    for other in other_targets:
        # A selector matches if all its labels are among the groups' labels, so an empty one matches every group.
        selects_new_groups = other.match_labels.items() <= choice.labels.items()
        if selects_new_groups:
            reason = f"The target {other.name} would deploy it too, because it selects the same groups."
            fix = f"give {other.name} an `applicationGroupSelector` that only its own groups match"
        elif adds_instance and other.argocd is None:
            reason = f"It needs a new ArgoCDInstance, which would also apply to the target {other.name}."
            fix = f"declare the ArgoCDInstance of {other.name}, and set that target's `argocdRef`"
        else:
            continue
        problem = NotConvertible(reason, fix)
        return TargetChoice(choice.name, {}, choice.argocd_namespace, choice.existing, problem=problem)
    return choice


class _NewTargets(Struct, frozen=True):
    """Builds a new DeploymentTarget, and the Cluster and ArgoCDInstance that it needs unless they are declared."""

    declarations: Declarations
    names: Mapping[Destination, str]
    argocd_namespace: str
    repository: str | None
    has_remote_clusters: bool
    """Whether any Application deploys to a cluster other than in-cluster."""

    def target(self, cluster: Destination) -> TargetChoice:
        name = self.names[cluster]
        problem = None
        labels = {"target": name}
        resources = self._missing_cluster(cluster)
        declared = self.declarations.clusters.get(name)
        if declared is not None and _canonical(declared.destination) != cluster:
            problem = NotConvertible(f"The Cluster {name} has another destination.", "pass a new name to --target")
        spec: dict[str, Any] = {"applicationGroupSelector": {"matchLabels": labels}}
        # A project without ArgoCDInstances assumes that Argo CD runs in `argocd` on the target's own cluster.
        is_default_installation = not self.has_remote_clusters and self.argocd_namespace == _DEFAULT_NAMESPACE
        if self.declarations.argocd_instances or not is_default_installation:
            instance, missing = self._argocd_instance(cluster)
            spec["argocdRef"] = {"name": instance}
            resources += [item for item in missing if item not in resources]
        spec["publication"] = {"revision": f"deploy/{name}"}
        if self.repository is not None:
            spec["publication"]["repository"] = {"repoURL": self.repository}
        resources.append(resource("DeploymentTarget", name, spec))
        return TargetChoice(name, labels, self.argocd_namespace, resources=tuple(resources), problem=problem)

    def _missing_cluster(self, cluster: Destination) -> list[dict[str, Any]]:
        name = self.names[cluster]
        is_declared = name in self.declarations.clusters
        return [] if is_declared else [resource("Cluster", name, {"destination": destination(cluster)})]

    def _argocd_instance(self, target_cluster: Destination) -> tuple[str, list[dict[str, Any]]]:
        """Return the name of the ArgoCDInstance for a target, and the resources to create for it."""
        instances = self.declarations.argocd_instances
        clusters = self.declarations.clusters
        for instance in instances.values():
            host = clusters.get(instance.cluster or "")
            # An instance without `clusterRef` runs in the target's own cluster.
            instance_cluster = _canonical(host.destination) if host else target_cluster
            if instance_cluster == _IN_CLUSTER and instance.namespace == self.argocd_namespace:
                return instance.name, []
        name = unique_name("argocd", instances)
        spec = {"namespace": self.argocd_namespace}
        if not self.has_remote_clusters:
            return name, [resource("ArgoCDInstance", name, spec)]
        hosted = {**spec, "clusterRef": {"name": self.names[_IN_CLUSTER]}}
        return name, [*self._missing_cluster(_IN_CLUSTER), resource("ArgoCDInstance", name, hosted)]
