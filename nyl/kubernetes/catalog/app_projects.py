"""Generate the Argo CD AppProject of an ApplicationGroup, which limits what the group's Applications may deploy.

| The group's spec has | `project_name` returns | `app_project` builds |
| --- | --- | --- |
| `projectTemplate` | The template's name | A project for the DeploymentTarget's repository and cluster |
| `projectRef` | The name in that AppProjectDefinition | Its manifest, unless the project is managed outside nyl |
| Neither | `default` | Nothing, because Argo CD has that project |

A preview deploys a copy of a DeploymentTarget, and `target.copy_of` is the original's name. All such copies use the
AppProject of that name, which an administrator creates.
"""

from collections.abc import Mapping
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.kubernetes.catalog import objects
from nyl.kubernetes.catalog.objects import ARGOCD_API_VERSION, RESOURCES_FINALIZER, CatalogContext
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.resources import ApplicationGroup, AppProjectDefinition, ProjectManagement, ProjectTemplate

_NAMESPACE_KIND = {"group": "", "kind": "Namespace"}


def app_project(context: CatalogContext, group: ApplicationGroup) -> Manifest | None:
    """Build a group's AppProject, or return None if it is managed outside nyl or is Argo CD's `default`.

    Raises NYL-RESOURCE-INVALID if `projectTemplate` allows no namespace, or if `projectRef` refers to a definition that
    is unknown or is not an AppProject in Argo CD's namespace.
    """
    if context.target.copy_of:
        return None
    if group.project_template is not None:
        return _project_from_template(context, group, group.project_template)
    if group.project_ref is None:
        return None
    definition = _definition(context, group)
    if definition.management is not ProjectManagement.RENDERED:
        return None
    return _project_from_definition(context, definition)


def project_name(context: CatalogContext, group: ApplicationGroup) -> str:
    """Return the name of a group's AppProject. Raises NYL-RESOURCE-INVALID for an unknown `projectRef`."""
    if context.target.copy_of:
        return context.target.copy_of
    if group.project_template is not None:
        return group.project_template.name
    if group.project_ref is not None:
        return _defined_name(_definition(context, group))
    return "default"


def _project_from_template(context: CatalogContext, group: ApplicationGroup, template: ProjectTemplate) -> Manifest:
    group_namespace = (group.destination_namespace,) if group.destination_namespace else ()
    namespaces = objects.without_repeats((*template.destination_namespaces, *group_namespace))
    if not namespaces:
        raise NylError(
            Code.RESOURCE_INVALID,
            f"`spec.projectTemplate` of ApplicationGroup {group.name} allows no namespace, so Argo CD would reject "
            "all its Applications.",
            "set `spec.projectTemplate.destinationNamespaces` or `spec.destinationNamespace`",
            location=group.location,
        )
    cluster = objects.destination(context.cluster.destination)
    generated_kinds = (_NAMESPACE_KIND,) if group.namespace.create else ()
    source_namespaces = template.source_namespaces
    if source_namespaces is None:
        source_namespaces = (group.application_namespace or context.argocd.namespace,)
    spec: dict[str, Any] = {
        "sourceRepos": [context.repository],
        **({"sourceNamespaces": list(source_namespaces)} if source_namespaces else {}),
        "destinations": [{**cluster, "namespace": namespace} for namespace in namespaces],
        "clusterResourceWhitelist": objects.without_repeats((*template.cluster_resource_whitelist, *generated_kinds)),
    }
    if template.namespace_resource_whitelist is not None:
        spec["namespaceResourceWhitelist"] = list(template.namespace_resource_whitelist)
    metadata = {"name": template.name, "namespace": context.argocd.namespace, "finalizers": template.finalizers}
    return _project_with_finalizer(metadata, spec, f"ApplicationGroup {group.name}", group.location)


def _project_from_definition(context: CatalogContext, definition: AppProjectDefinition) -> Manifest:
    manifest = definition.manifest
    declared = manifest.get("metadata") or {}
    namespace = context.argocd.namespace
    expected = {"apiVersion": ARGOCD_API_VERSION, "kind": "AppProject"}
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
    finalizers = objects.without_repeats((*(metadata.get("finalizers") or ()), RESOURCES_FINALIZER))
    return objects.argocd_object("AppProject", {**metadata, "finalizers": finalizers}, spec, origin, at)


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
