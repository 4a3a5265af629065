"""Choose a DeploymentTarget and resolve its references.

A DeploymentTarget, or *target*, renders Releases for one Cluster and publishes the manifests to a directory on a Git
branch, from which Argo CD syncs them. For `--target staging`, `select_target` finds the target, its Cluster, its Argo
CD instance and its values.

A target with `is_template` is never published. Each preview publishes a copy, whose `copy_of` names the original.
"""

from collections.abc import Mapping
from functools import cached_property
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.text import suggest
from nyl.kubernetes.declared.declarations import Declarations
from nyl.kubernetes.model.resources import ArgoCDInstance, Cluster, DeploymentTarget, GroupDocument
from nyl.project.loading.group_defaults import deep_merge
from nyl.project.templating.templates import Templates

VALUES_PLACE = "`values` of the DeploymentTarget or its Cluster"
"""Where error messages suggest defining a missing template value."""
VARIABLE_NAMES = "`values`, `cluster` and `target`"
"""The template variables, as error messages list them."""

_IMPLICIT_ARGOCD = "argocd"
"""The namespace and name of Argo CD in a project that declares no ArgoCDInstance."""


class EffectiveTarget(Struct, frozen=True, dict=True):
    """A target with its references resolved."""

    target: DeploymentTarget
    cluster: Cluster
    argocd: ArgoCDInstance
    argocd_cluster: str
    """Name of the Cluster that runs Argo CD."""
    values: Mapping[str, Any]
    """The target's values deep-merged over its Cluster's values."""

    @property
    def name(self) -> str:
        """The target's name."""
        return self.target.name

    @cached_property
    def context(self) -> Mapping[str, Any]:
        """The template variables that all of the target's Releases share. Each Release adds its `inputs`."""
        return {"values": self.values, "cluster": self.cluster.document, "target": self.target.document}

    @cached_property
    def templates(self) -> Templates:
        """The spec renderer for this target."""
        return Templates(self.context, values=VALUES_PLACE, names=VARIABLE_NAMES)


def select_target(declarations: Declarations, name: str | None) -> EffectiveTarget:
    """Resolve the target `name`. Without a name, use the only target, not counting the targets for previews.

    Raises NYL-TARGET-UNKNOWN and the errors of `effective_target`.
    """
    targets = declarations.targets
    regular = [target.name for target in targets.values() if not preview_template_name(target)]
    candidates = regular or list(targets)
    if name is None and len(candidates) == 1:
        name = candidates[0]
    if name is not None and name in targets:
        return effective_target(declarations, targets[name])
    if not targets:
        message = "The project has no DeploymentTarget."
        fix = (
            "declare a DeploymentTarget with `spec: {clusterRef: {name: <cluster>}, publication: {repository: "
            "{repoURL: <url>}, revision: <branch>}}`"
        )
    elif name is None:
        message = f"The project has several DeploymentTargets: {', '.join(sorted(candidates))}."
        fix = "choose one with --target"
    else:
        message = f"DeploymentTarget {name} was not found. Available targets: {', '.join(sorted(targets))}."
        fix = suggest(name, targets, "DeploymentTarget")
    raise NylError(Code.TARGET_UNKNOWN, message, fix)


def effective_target(declarations: Declarations, target: DeploymentTarget) -> EffectiveTarget:
    """Resolve a target's references. Raises NYL-CLUSTER-UNKNOWN and NYL-ARGOCD-UNKNOWN."""
    cluster = _cluster(declarations, target, target.cluster, f"DeploymentTarget {target.name}")
    argocd = _argocd(declarations, target)
    argocd_cluster = target.cluster
    if argocd.cluster is not None:
        argocd_cluster = _cluster(declarations, argocd, argocd.cluster, f"ArgoCDInstance {argocd.name}").name
    return EffectiveTarget(target, cluster, argocd, argocd_cluster, deep_merge(cluster.values, target.values))


def selected_groups(declarations: Declarations, target: DeploymentTarget) -> tuple[GroupDocument, ...]:
    """Return the ApplicationGroups that a target selects, including disabled ones, sorted by name."""
    selector = target.match_labels.items()
    groups = (group for _, group in sorted(declarations.groups.items()))
    return tuple(group for group in groups if all(group.labels.get(key) == value for key, value in selector))


def _cluster(declarations: Declarations, owner: DeploymentTarget | ArgoCDInstance, name: str, subject: str) -> Cluster:
    if name in declarations.clusters:
        return declarations.clusters[name]
    where = f"{owner.location}: " if owner.location else ""
    raise NylError(
        Code.CLUSTER_UNKNOWN,
        f"{where}{subject} refers to unknown Cluster {name}.",
        suggest(name, declarations.clusters, "Cluster") if declarations.clusters else f"declare the Cluster {name}",
        location=owner.location,
    )


def _argocd(declarations: Declarations, target: DeploymentTarget) -> ArgoCDInstance:
    instances = declarations.argocd_instances
    if target.argocd is None and not instances:
        return ArgoCDInstance(
            name=_IMPLICIT_ARGOCD, namespace=_IMPLICIT_ARGOCD, cluster=None, catalog_defaults={}, location=None
        )
    if target.argocd is None and len(instances) == 1:
        return next(iter(instances.values()))
    if target.argocd is not None and target.argocd in instances:
        return instances[target.argocd]
    if target.argocd is None:
        problem = f"must select one of the project's ArgoCDInstances: {', '.join(sorted(instances))}"
        fix = "add `argocdRef: {name: …}` to the target"
    else:
        problem = f"refers to unknown ArgoCDInstance {target.argocd}"
        fix = "declare it, or remove `spec.argocdRef`"
        if instances:
            fix = suggest(target.argocd, instances, "ArgoCDInstance")
    message = f"{target.location}: DeploymentTarget {target.name} {problem}."
    raise NylError(Code.ARGOCD_UNKNOWN, message, fix, location=target.location)


def preview_template_name(target: DeploymentTarget) -> str | None:
    """For a target that previews copy, and for each of its copies, return that target's name. Otherwise None."""
    return target.name if target.is_template else target.copy_of
