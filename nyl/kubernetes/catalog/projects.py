"""Generate a group's AppProject."""

from collections.abc import Mapping
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.kubernetes.catalog.objects import _API_VERSION, _FINALIZER, CatalogContext, _unique, destination, synthesized
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.resources import (
    ApplicationGroup,
    AppProjectDefinition,
    ProjectManagement,
    ProjectTemplate,
)

_NAMESPACE_KIND = {"group": "", "kind": "Namespace"}


def app_project(context: CatalogContext, group: ApplicationGroup) -> Manifest | None:
    """Build a group's AppProject, or return None if it is managed outside nyl or is Argo CD's `default`.

    Raises NYL-RESOURCE-INVALID if `projectTemplate` allows no namespace, or if `projectRef` refers to a definition that
    is unknown or is not an AppProject in Argo CD's namespace.
    """
    if context.target.copy_of:  # The target is a preview's copy. An administrator creates the previews' AppProject.
        return None
    if group.project_template is not None:
        return _project_from_template(context, group, group.project_template)
    if group.project_ref is None:
        return None
    definition = _definition(context, group)
    return (
        _project_from_definition(context, definition) if definition.management is ProjectManagement.RENDERED else None
    )


def project_name(context: CatalogContext, group: ApplicationGroup) -> str:
    """Return the name of a group's AppProject. Raises NYL-RESOURCE-INVALID for an unknown `projectRef`."""
    if context.target.copy_of:  # Previews share an AppProject, named after the target of which they are copies.
        return context.target.copy_of
    if group.project_template is not None:
        return group.project_template.name
    return _defined_name(_definition(context, group)) if group.project_ref is not None else "default"


def _project_from_template(context: CatalogContext, group: ApplicationGroup, template: ProjectTemplate) -> Manifest:
    group_namespace = (group.destination_namespace,) if group.destination_namespace else ()
    namespaces = _unique((*template.destination_namespaces, *group_namespace))
    if not namespaces:
        raise NylError(
            Code.RESOURCE_INVALID,
            f"`spec.projectTemplate` of ApplicationGroup {group.name} allows no namespace, so Argo CD would reject "
            "all its Applications.",
            "set `spec.projectTemplate.destinationNamespaces` or `spec.destinationNamespace`",
            location=group.location,
        )
    cluster = destination(context.cluster.destination)
    generated_kinds = (_NAMESPACE_KIND,) if group.namespace.create else ()
    source_namespaces = template.source_namespaces
    if source_namespaces is None:
        source_namespaces = (group.application_namespace or context.argocd.namespace,)
    spec: dict[str, Any] = {
        "sourceRepos": [context.repository],
        **({"sourceNamespaces": list(source_namespaces)} if source_namespaces else {}),
        "destinations": [{**cluster, "namespace": namespace} for namespace in namespaces],
        "clusterResourceWhitelist": _unique((*template.cluster_resource_whitelist, *generated_kinds)),
    }
    if template.namespace_resource_whitelist is not None:
        spec["namespaceResourceWhitelist"] = list(template.namespace_resource_whitelist)
    metadata = {"name": template.name, "namespace": context.argocd.namespace, "finalizers": template.finalizers}
    return _project_with_finalizer(metadata, spec, f"ApplicationGroup {group.name}", group.location)


def _project_from_definition(context: CatalogContext, definition: AppProjectDefinition) -> Manifest:
    manifest = definition.manifest
    declared = manifest.get("metadata") or {}
    namespace = context.argocd.namespace
    expected = {"apiVersion": _API_VERSION, "kind": "AppProject"}
    mismatches = [
        f"its {field} is {manifest[field]}, not {value}"
        for field, value in expected.items()
        if manifest.get(field, value) != value
    ]
    if declared.get("namespace", namespace) != namespace:
        mismatches.append(f"its namespace is {declared['namespace']}, but Argo CD runs in {namespace}")
    if mismatches:
        raise NylError(
            Code.RESOURCE_INVALID,
            f"The manifest of AppProjectDefinition {definition.name} is not a valid AppProject for ArgoCDInstance "
            f"{context.argocd.name}: {', '.join(mismatches)}.",
            "correct `spec.manifest`",
            location=definition.location,
        )
    metadata = {**declared, "name": _defined_name(definition), "namespace": namespace}
    return _project_with_finalizer(
        metadata, manifest.get("spec") or {}, f"AppProjectDefinition {definition.name}", definition.location
    )


def _project_with_finalizer(
    metadata: Mapping[str, Any], spec: Mapping[str, Any], origin: str, at: Location
) -> Manifest:
    """Build an AppProject whose deletion waits for its Applications. Argo CD needs the project to delete them."""
    kept = _unique((*(metadata.get("finalizers") or ()), _FINALIZER))
    return synthesized("AppProject", {**metadata, "finalizers": kept}, spec, origin, at)


def _definition(context: CatalogContext, group: ApplicationGroup) -> AppProjectDefinition:
    definition = context.projects.get(group.project_ref or "")
    if definition is None:
        raise NylError(
            Code.RESOURCE_INVALID,
            f"`spec.projectRef` of ApplicationGroup {group.name} refers to unknown AppProjectDefinition "
            f"{group.project_ref}.",
            "add the AppProjectDefinition, or correct the reference",
            location=group.location,
        )
    return definition


def _defined_name(definition: AppProjectDefinition) -> str:
    metadata: Mapping[str, Any] = definition.manifest.get("metadata") or {}
    return str(metadata.get("name") or definition.name)
