"""Keep a Release's files independent of the order in which Helm happens to print objects.

Most files are named after their object. The order only numbers the hooks that share a `generateName`, and decides which
of several equal objects is written.
"""

import json
from collections.abc import Sequence
from itertools import groupby

from nyl.kubernetes.model.manifests import Manifest


def in_stable_order(renders: Sequence[Sequence[Manifest]]) -> Sequence[Manifest]:
    """Return the objects of renders that differ at most in order, as they do after a loop over `keys`."""
    first, *others = ([manifest.value for manifest in render] for render in renders)
    if all(other == first for other in others):
        return renders[0]
    # Helm's own order, by kind and then by template, does not vary.
    groups = groupby(renders[0], lambda manifest: (manifest.value["kind"], manifest.helm_source))
    return [manifest for _, group in groups for manifest in sorted(group, key=lambda item: json.dumps(item.value))]


def without_repeated_crds(manifests: Sequence[Manifest]) -> list[Manifest]:
    """Keep one copy of equal CRDs, chosen by its source. Helm prints the CRDs of unlisted subcharts in random order."""
    crds = [manifest for manifest in manifests if manifest.value["kind"] == "CustomResourceDefinition"]
    crds.sort(key=lambda crd: (crd.helm_source is None, crd.helm_source))
    repeated = {id(crd) for index, crd in enumerate(crds) if any(crd.value == other.value for other in crds[:index])}
    return [manifest for manifest in manifests if id(manifest) not in repeated]
