"""Collect a project's Kubernetes resources, and add a DeploymentTarget for each preview.

For example, the preview `pr-7` gets a copy of the DeploymentTarget `review` that publishes to the directory `pr-7`.
`kubernetes/rendering/previews.py` later checks the Kubernetes objects of that copy.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import Location
from nyl.project.file_records import FileRecord, GroupRecord, ReleaseRecord
from nyl.project.parsing.kind_schemas import static_kinds


class KubernetesRecords(Struct, frozen=True):
    """A project's raw Kubernetes resources and their locations, for `nyl.kubernetes` to interpret."""

    resources: tuple[tuple[str, Mapping[str, Any], Location], ...] = ()
    """Kind and document of each Cluster, DeploymentTarget, ArgoCDInstance and AppProjectDefinition."""
    groups: tuple[tuple[GroupRecord, Location], ...] = ()
    """The ApplicationGroups."""
    releases: tuple[tuple[ReleaseRecord, Location], ...] = ()

    @property
    def is_empty(self) -> bool:
        """Whether the project declares no Kubernetes resources."""
        return not (self.resources or self.groups or self.releases)

    @property
    def files(self) -> frozenset[str]:
        """The declaring files, relative to the repository root."""
        files = frozenset(location.file for _, _, location in self.resources)
        return files | {location.file for _, location in (*self.groups, *self.releases)}

    def with_copies(self, originals: Mapping[str, str]) -> KubernetesRecords:
        """Add a DeploymentTarget for each preview. With `{"pr-7": "review"}`, `pr-7` is a copy of `review`."""
        declared = self.target_names()
        copies = []
        for preview, original in originals.items():
            if preview in declared:
                continue
            for kind, document, location in self.resources:
                if kind == "DeploymentTarget" and document["metadata"]["name"] == original:
                    copies.append((kind, _target_copy(document, preview), location))
        return KubernetesRecords((*self.resources, *copies), self.groups, self.releases)

    def target_names(self) -> tuple[str, ...]:
        """Return the sorted DeploymentTarget names."""
        return tuple(
            sorted(document["metadata"]["name"] for kind, document, _ in self.resources if kind == "DeploymentTarget")
        )


def _target_copy(document: Mapping[str, Any], preview: str) -> Mapping[str, Any]:
    original = document["metadata"]["name"]
    spec = {
        # A target without `clusterRef` uses the Cluster of its own name, and the copy must use the same Cluster.
        "clusterRef": {"name": original},
        **document["spec"],
        "copyOf": original,
        # Each preview publishes to a separate directory, from which an ApplicationSet creates the Argo CD Applications.
        "publication": {**document["spec"]["publication"], "pathPrefix": preview},
        "catalogApplication": {"enabled": False},
    }
    return {**document, "metadata": {**document["metadata"], "name": preview}, "spec": spec}


def kubernetes_records(records: Mapping[str, FileRecord]) -> KubernetesRecords:
    """Collect the Kubernetes resources from parsed files."""
    kubernetes_kinds = frozenset(static_kinds())  # all Kubernetes kinds except ApplicationGroup and Release
    resources: list[tuple[str, Mapping[str, Any], Location]] = []
    groups: list[tuple[GroupRecord, Location]] = []
    releases: list[tuple[ReleaseRecord, Location]] = []
    for file, record in records.items():
        for resource in record.resources:
            if resource.kind in kubernetes_kinds:
                resources.append((resource.kind, resource.document, Location(file, resource.line)))
        for group in record.groups:
            groups.append((group, Location(file, group.line)))
        for release in record.releases:
            releases.append((release, Location(file, release.line)))
    return KubernetesRecords(tuple(resources), tuple(groups), tuple(releases))
