"""Add a target's `fromUnit` and `fromPromotion` bindings to its unit's spec, before any state is read."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.kubernetes.declared.resources import declared_target
from nyl.kubernetes.declared.target_documents import target_document, written_bindings
from nyl.project.loading.discovery import Project
from nyl.project.units import REFERENCE_KEYS
from nyl.units.completion import Expansion, PushedBranch
from nyl.units.publication.releases import RELEASES


def expand(spec: Mapping[str, Any], project: Project) -> Expansion:
    """Add the target's references to a spec. Raises NYL-TARGET-UNKNOWN or NYL-RESOURCE-INVALID.

    Other errors in Kubernetes resources are reported during rendering.
    """
    document, _ = target_document(project, spec["target"])
    if RELEASES in spec:
        # Schema validation skips the field if its value is a reference.
        message = "Field `spec.releases` cannot be set on a KubernetesPublication."
        raise NylError(
            Code.RESOURCE_INVALID,
            message,
            "remove it, and bind the inputs in the DeploymentTarget's `spec.releaseInputs`",
        )
    if spec.get("outputs"):
        raise NylError(
            Code.RESOURCE_INVALID,
            "A KubernetesPublication has no outputs.",
            "remove `spec.outputs` and use the `tree` artifact, as in `{unit: …, artifact: tree, pointer: /commit}`",
        )
    claims = (f"DeploymentTarget {spec['target']}",)
    pushes = tuple(_pushes(project, spec["target"]))
    if not any(True for source in REFERENCE_KEYS for _ in written_bindings(document, source)):
        return Expansion(spec, claims=claims, pushes=pushes)
    from nyl.units.publication.references import unit_references

    releases, types = unit_references(project, spec["target"])
    return Expansion({**spec, RELEASES: releases}, types, claims, pushes)


def _pushes(project: Project, target: str) -> Iterator[PushedBranch]:
    """Yield the target's branch, unless the target is invalid."""
    with suppress(NylError):
        declared = declared_target(project, target)
        publication = declared.publication
        yield PushedBranch(publication.repository, publication.revision, declared.location, "publication.revision")
