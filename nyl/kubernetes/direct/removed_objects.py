"""Find the objects that were removed from a Release, but still exist in the cluster.

`nyl apply` lists the objects of the Release `web` in the ConfigMap `nyl-inventory.web`, and later runs compare that
list with the Release. The caller only prints the result, so failures to read or write the list are warnings.
"""

import json
from collections.abc import Sequence

import msgspec

from nyl.kubernetes.direct.kubectl import KubectlVerb
from nyl.kubernetes.direct.live_cluster import FIELD_MANAGER, ClusterError, ClusterObject, LiveCluster
from nyl.kubernetes.model.manifests import ObjectIdentity


class Inventory:
    """The ConfigMap of one Release. The constructor reads it, and `save` updates it after an apply."""

    def __init__(self, cluster: LiveCluster, release: str, namespace: str, objects: Sequence[ClusterObject]) -> None:
        self._cluster = cluster
        self._identity = ObjectIdentity("", "ConfigMap", namespace, f"nyl-inventory.{release}")
        # An object with `generateName` has no name to track. Namespaces are not tracked either: nyl adds them only
        # with --target, and deleting one deletes its contents.
        self._current = {obj.identity for obj in objects if not obj.is_generated and obj.kind != ("", "Namespace")}
        self._recorded: set[ObjectIdentity] | None = None
        """The ConfigMap's list, or None if it could not be read."""
        self.removed: list[ObjectIdentity] = []
        """The objects from earlier applies that still exist in the cluster, but are not among `objects`."""
        try:
            self._read()
        except (ClusterError, msgspec.DecodeError) as error:
            self._warn(error)

    def save(self) -> None:
        """Add the current objects and drop the deleted ones. An unreadable inventory is left unchanged."""
        objects = {*self._current, *self.removed}
        if self._recorded is None or objects == self._recorded:
            return
        document = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": self._identity.name, "namespace": self._identity.namespace},
            "data": {"objects": msgspec.json.encode(sorted(objects)).decode()},
        }
        options = (f"--field-manager={FIELD_MANAGER}", "--force-conflicts")
        if failure := self._cluster.kubectl.run(KubectlVerb.APPLY, json.dumps(document).encode(), *options).failure:
            self._warn(failure)

    def _read(self) -> None:
        stored = self._cluster.get([self._identity]).get(self._identity, {})
        recorded = msgspec.json.decode(stored.get("data", {}).get("objects", "[]"), type=set[ObjectIdentity])
        self.removed = sorted(self._cluster.get(recorded - self._current))
        self._recorded = recorded

    def _warn(self, error: object) -> None:
        self._cluster.warnings.append(f"cannot track removed objects in {self._identity}: {error}")
