"""Check a KubernetesPublication unit's spec, and add the references that its DeploymentTarget contains.

The unit's spec has only the name of a DeploymentTarget, its "target". The target can bind an input of a Release to a
value from another unit (`fromUnit`) or another environment (`fromPromotion`):

    releaseInputs:
      shop/web: {image: {fromUnit: {unit: image, artifact: image, pointer: /reference}}}

Here, `shop` is an ApplicationGroup and `web` is one of its Releases. nyl collects a unit's references from its spec, so
`expand` first copies these bindings to `spec.releases`. It skips those of disabled groups, and reads no state.

Most errors in Kubernetes resources are reported later, during rendering. This module therefore skips invalid resources,
and discards the `Problems()` in which their errors are collected.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.pointers import join
from nyl.kubernetes.declared.declarations import (
    Declarations,
    check_publishable,
    collect_declarations,
    declared_target,
    target_document,
    written_bindings,
)
from nyl.kubernetes.declared.group_releases import group_releases
from nyl.kubernetes.declared.groups import render_groups
from nyl.kubernetes.declared.targets import effective_target
from nyl.kubernetes.model.resources import ApplicationGroup, ReleaseAddress
from nyl.project.loading.discovery import Project
from nyl.project.units import REFERENCE_KEYS, unit_attestations
from nyl.units.completion import Expansion, PushedBranch
from nyl.units.publication.copies import with_copy

HEALTHY = "healthy"
"""The only attestation that a KubernetesPublication can report: Argo CD has rolled out the manifests."""
RELEASES = "releases"
"""The generated spec field. `expand` puts references in it. Once the unit is resolved, it has every input's value."""
Releases = Mapping[str, Mapping[str, Any]]
"""The content of that field, such as `{"shop/web": {"image": <reference or value>}}`."""


def expand(spec: Mapping[str, Any], project: Project) -> Expansion:
    """Return the spec with the target's references, and with the claim and the branch that the unit uses.

    The result's `errors` do not prevent an execution: `nyl validate` rejects them, and other commands warn.
    Raises NYL-TARGET-UNKNOWN, NYL-RESOURCE-INVALID or NYL-PREVIEW-INVALID.
    """
    document, _ = target_document(project, spec["target"])
    _check_unsupported_fields(spec)
    check_publishable(project, spec["target"])
    is_preview = "copyOf" in document["spec"]  # A preview deploys a copy of another target.
    if is_preview:
        _check_preview_has_context(project, spec["target"])
        spec = with_copy(spec, project)  # Records where the copy is published, and makes its teardown watch Argo CD.
    claims = (f"DeploymentTarget {spec['target']}",)
    pushes = tuple(_pushed_branches(project, spec["target"]))
    errors = tuple(_attestation_errors(spec, project))
    has_references = any(any(written_bindings(document, key)) for key in REFERENCE_KEYS)
    if not has_references:
        return Expansion(spec, claims=claims, pushes=pushes, errors=errors)

    releases, types = _unit_references(project, spec["target"])
    return Expansion({**spec, RELEASES: releases}, types=types, claims=claims, pushes=pushes, errors=errors)


def attests_health(spec: Mapping[str, Any]) -> bool:
    """Return whether a unit declares the attestation `healthy` without `from: external`, so that nyl must check it."""
    return HEALTHY in _driver_attestations(spec)


def source_paths(project: Project, target: str) -> list[str]:
    """Return the files that declare a target, its cluster and its groups, and the directories of its Releases."""
    declarations = collect_declarations(project, Problems())
    declared = declared_target(project, target)
    paths = [declared.location.file]
    if cluster := declarations.clusters.get(declared.cluster):
        paths.append(cluster.location.file)
    for group in _enabled_groups(declarations, target).values():
        paths.append(group.location.file)
        if not group.source.is_remote:
            paths.append(group.source.path)
    return paths


def _check_unsupported_fields(spec: Mapping[str, Any]) -> None:
    # The schema does not catch every `spec.releases`, because validation skips a field whose value is a reference.
    if RELEASES in spec:
        raise NylError(
            Code.RESOURCE_INVALID,
            "Field `spec.releases` cannot be set on a KubernetesPublication.",
            "remove it, and bind the inputs in the DeploymentTarget's `spec.releaseInputs`",
        )
    if spec.get("outputs"):
        raise NylError(
            Code.RESOURCE_INVALID,
            "A KubernetesPublication has no outputs.",
            "remove `spec.outputs` and use the `tree` artifact, as in `{unit: …, artifact: tree, pointer: /commit}`",
        )


def _driver_attestations(spec: Mapping[str, Any]) -> list[str]:
    return [name for name, declaration in unit_attestations(spec).items() if not declaration.external]


def _attestation_errors(spec: Mapping[str, Any], project: Project) -> Iterator[NylError]:
    """Yield an error for each declared attestation that could never pass."""
    external = "add `from: external` and record it with `nyl attest`"
    for name in _driver_attestations(spec):
        if name != HEALTHY:
            message = f"A KubernetesPublication cannot report attestation {name}. It reports only `{HEALTHY}`."
            yield NylError(Code.RESOURCE_INVALID, message, f"rename it to `{HEALTHY}`, or {external}")
        elif cluster := _cluster_without_context(project, spec["target"]):
            message = f"Attestation {HEALTHY} requires `spec.live.context` on Cluster {cluster}, which runs Argo CD."
            yield NylError(Code.RESOURCE_INVALID, message, f"set it to the cluster's kubeconfig context, or {external}")


def _check_preview_has_context(project: Project, target: str) -> None:
    if cluster := _cluster_without_context(project, target):
        message = f"The removal of a preview requires `spec.live.context` on Cluster {cluster}, which runs Argo CD."
        raise NylError(Code.PREVIEW_INVALID, message, "set it to the cluster's kubeconfig context")


def _cluster_without_context(project: Project, target: str) -> str | None:
    """Return the name of the Cluster that runs the target's Argo CD, if it sets no kubeconfig context for kubectl.

    Return None if the Cluster sets `live.context`, or if the target is invalid.
    """
    declarations = collect_declarations(project, Problems())
    try:
        cluster = effective_target(declarations, declared_target(project, target)).argocd_cluster
    except NylError:
        return None
    return cluster if declarations.clusters[cluster].context is None else None


def _pushed_branches(project: Project, target: str) -> Iterator[PushedBranch]:
    """Yield the branch to which the target is published, unless the target is invalid."""
    with suppress(NylError):
        declared = declared_target(project, target)
        publication = declared.publication
        yield PushedBranch(publication.repository, publication.revision, declared.location, "publication.revision")


def _unit_references(project: Project, target: str) -> tuple[Releases, Mapping[str, str]]:
    """Return the content of `spec.releases`, and the type that each reference in it must have."""
    declarations = collect_declarations(project, Problems())
    groups = _enabled_groups(declarations, target)
    document, _ = target_document(project, target)
    releases: dict[str, dict[str, Any]] = {}
    for reference_key in sorted(REFERENCE_KEYS):  # `fromPromotion` and `fromUnit`
        for address, input_name, reference in written_bindings(document, reference_key):
            group, _, _ = address.partition("/")
            if group in groups:
                releases.setdefault(address, {})[input_name] = {reference_key: dict(reference)}
    return releases, _input_types(declarations, groups, releases)


def _enabled_groups(declarations: Declarations, target: str) -> dict[str, ApplicationGroup]:
    if target not in declarations.targets:
        return {}
    try:
        effective = effective_target(declarations, declarations.targets[target])
    except NylError:
        return {}
    groups = render_groups(declarations, effective, Problems())
    return {name: group for name, group in groups.items() if group.enabled}


def _input_types(
    declarations: Declarations, groups: Mapping[str, ApplicationGroup], releases: Releases
) -> dict[str, str]:
    """Return the inputs' declared types by JSON Pointer, such as `{"/releases/shop~1web/image": "string"}`.

    The Releases of a group with a remote source are not read, so their inputs get no type.
    """
    local = [group for group in groups.values() if not group.source.is_remote]
    try:
        declared_releases = group_releases(local, lambda group: declarations.releases)
    except NylError:
        return {}
    types = {}
    for address, inputs in releases.items():
        group, _, name = address.partition("/")
        release = declared_releases.get(ReleaseAddress(group, name))
        for input_name in inputs:
            declared = release.document.inputs.get(input_name) if release else None
            if declared is not None:
                types[join("", RELEASES, address, input_name)] = declared.type
    return types
