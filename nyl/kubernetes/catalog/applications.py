"""Generate the Argo CD Applications that deploy the manifests of a DeploymentTarget ("target").

Each Application syncs one directory of the manifests that the target publishes to Git. For the target `prod`:

| Function | Application | Directory |
| --- | --- | --- |
| `application` | `web`, for the Release `web` in the group `platform` | `platform/web` |
| `namespace_application` | `prod-namespace-shop`, for a Namespace that no Release owns | `_nyl/namespaces/shop` |
| `catalog_application` | `prod-catalog`, the parent of the others | `_nyl/catalog` |

The last directory is the *catalog*. It contains the manifests of all these Applications, including the parent's own.
"""

import re
from collections.abc import Mapping
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.kubernetes.catalog.app_projects import project_name
from nyl.kubernetes.catalog.objects import RESOURCES_FINALIZER, CatalogContext, argocd_object, destination
from nyl.kubernetes.catalog.options import merged_options, policy_options, with_options
from nyl.kubernetes.model.layout import CATALOG_FOLDER, dedicated_folder, release_folder
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.resources import (
    ApplicationDeletionPolicy,
    ApplicationGroup,
    ArgoCDInstance,
    DeploymentTarget,
    ReleaseDocument,
    ResourcePolicy,
    SyncDefaults,
)
lazy from nyl.project.templating.jinja import TemplateEngine, TemplateFailed, TemplateRules

DEFAULT_SYNC_OPTIONS = ("ApplyOutOfSyncOnly=true", "ServerSideApply=true")
"""Default options of a catalog Application, and of a group that does not set `syncDefaults`."""
_SYNC_OPTIONS = {
    SyncDefaults.SERVER_SIDE: DEFAULT_SYNC_OPTIONS,
    # These are Argo CD's defaults. They are written out so that `syncPolicy` is never empty: Argo CD would delete the
    # empty field from the live Application, which would leave the catalog OutOfSync.
    SyncDefaults.ARGOCD: ("ApplyOutOfSyncOnly=false", "ServerSideApply=false"),
}
_FINALIZERS = {
    ApplicationDeletionPolicy.FOREGROUND: [RESOURCES_FINALIZER],
    ApplicationDeletionPolicy.BACKGROUND: [f"{RESOURCES_FINALIZER}/background"],
    ApplicationDeletionPolicy.ORPHAN: [],
}
_DNS_SUBDOMAIN = re.compile(r"(?=.{1,253}\Z)[a-z0-9](?:[-a-z0-9]*[a-z0-9])?(?:\.[a-z0-9](?:[-a-z0-9]*[a-z0-9])?)*")
_DEFAULT_CATALOG_SYNC_POLICY = {"automated": {"prune": True, "selfHeal": True}}


def application(
    context: CatalogContext, group: ApplicationGroup, release: ReleaseDocument, name: str, namespace: str
) -> Manifest:
    """Build the Application that syncs a Release's directory to `namespace`, before any override."""
    folder = release_folder(group.output_path, release.name)
    origin = f"Release {group.name}/{release.name}"
    metadata, spec = _metadata_and_spec(context, group, name, folder, namespace)
    return argocd_object("Application", metadata, spec, origin, release.location)


def namespace_application(context: CatalogContext, group: ApplicationGroup, namespace: str) -> Manifest:
    """Build the Application that syncs only a Namespace, with the group's policies. Raises NYL-RESOURCE-INVALID."""
    subject = f"the Application of Namespace {namespace}"
    name = checked_name(f"{context.target.name}-namespace-{namespace}", subject, group.location)
    metadata, spec = _metadata_and_spec(context, group, name, dedicated_folder(namespace), namespace)
    return argocd_object("Application", metadata, spec, f"Namespace {namespace}", group.location)


def _metadata_and_spec(
    context: CatalogContext, group: ApplicationGroup, name: str, folder: str, namespace: str
) -> tuple[dict[str, Any], dict[str, Any]]:
    metadata = {
        "name": name,
        "namespace": group.application_namespace or context.argocd.namespace,
        "labels": dict(group.application_labels),
        "annotations": dict(group.application_annotations),
        "finalizers": finalizers(group.deletion_policy),
    }
    spec = {
        "project": project_name(context, group),
        "source": context.application_source(folder),
        "destination": {**destination(context.cluster.destination), "namespace": namespace},
        "syncPolicy": _sync_policy(group.sync_policy, group.sync_defaults),
    }
    return metadata, spec


def _sync_policy(declared: Mapping[str, Any], defaults: SyncDefaults = SyncDefaults.SERVER_SIDE) -> dict[str, Any]:
    return {**declared, "syncOptions": merged_options(_SYNC_OPTIONS[defaults], declared.get("syncOptions") or ())}


def catalog_application(context: CatalogContext) -> Manifest | None:
    """Build the parent Application, which syncs the catalog including itself. Return None if it is disabled.

    The target's settings override the ArgoCDInstance's defaults per key, but labels and annotations are merged.
    Raises NYL-RESOURCE-INVALID for an invalid name.
    """
    target = context.target
    argocd = context.argocd
    settings = _catalog_settings(target, argocd)
    name = catalog_name(target, argocd)
    if name is None:
        return None
    prune_policy = ResourcePolicy(settings.get("selfPrunePolicy", ResourcePolicy.CONFIRM))
    # The default, `Orphan`, adds no finalizer. This Application is one of its own resources, so with a finalizer,
    # deleting it would delete every workload and then wait for its own deletion.
    deletion = ApplicationDeletionPolicy(settings.get("applicationDeletionPolicy", ApplicationDeletionPolicy.ORPHAN))
    annotations = _merge_field("annotations", argocd.catalog_defaults, target.catalog)
    metadata = {
        "name": checked_name(name, f"the catalog Application of DeploymentTarget {target.name}", target.location),
        "namespace": argocd.namespace,
        "labels": _merge_field("labels", argocd.catalog_defaults, target.catalog),
        "annotations": with_options(annotations, policy_options(Prune=prune_policy)),
        "finalizers": finalizers(deletion),
    }
    spec = {
        "project": settings.get("project") or "default",
        "source": context.application_source(CATALOG_FOLDER),
        "destination": {**destination(context.argocd_cluster.destination), "namespace": argocd.namespace},
        "syncPolicy": _sync_policy(settings.get("syncPolicy", _DEFAULT_CATALOG_SYNC_POLICY) or {}),
    }
    return argocd_object(
        "Application", metadata, spec, f"the catalog of DeploymentTarget {target.name}", target.location
    )


def catalog_name(target: DeploymentTarget, argocd: ArgoCDInstance) -> str | None:
    """Return the catalog Application's name, or None if it is disabled."""
    settings = _catalog_settings(target, argocd)
    if not settings.get("enabled", True):
        return None
    return str(settings.get("name") or f"{target.name}-catalog")


def catalog_prunes(target: DeploymentTarget, argocd: ArgoCDInstance) -> bool:
    """Check whether the catalog Application is enabled and prunes automatically."""
    settings = _catalog_settings(target, argocd)
    sync_policy = settings.get("syncPolicy", _DEFAULT_CATALOG_SYNC_POLICY) or {}
    automated = sync_policy.get("automated") or {}
    return bool(settings.get("enabled", True) and automated.get("prune") and automated.get("enabled", True))


def _catalog_settings(target: DeploymentTarget, argocd: ArgoCDInstance) -> dict[str, Any]:
    return {**argocd.catalog_defaults, **target.catalog}


def _merge_field(field: str, defaults: Mapping[str, Any], overrides: Mapping[str, Any]) -> dict[str, str]:
    return {**(defaults.get(field) or {}), **(overrides.get(field) or {})}


def finalizers(policy: ApplicationDeletionPolicy) -> list[str]:
    """Return the Application finalizers that implement a deletion policy."""
    return list(_FINALIZERS[policy])


class ApplicationNames:
    """Names the Applications of a target's Releases, such as `prod-web`."""

    def __init__(self, context: Mapping[str, Any]) -> None:
        """`context` has the template variables `values`, `cluster` and `target`."""
        self._target_variables = context
        self._engine: TemplateEngine | None = None

    def of(self, group: ApplicationGroup, release: ReleaseDocument) -> str:
        """Return the group's rendered `applicationNameTemplate`, or else the Release name.

        The template also receives `release` and `group`. Raises NYL-TEMPLATE-INVALID and NYL-RESOURCE-INVALID.
        """
        template = group.application_name_template
        name = release.name if template is None else self._render(template, group, release).strip()
        return checked_name(name, f"the Application of Release {group.name}/{release.name}", release.location)

    def _render(self, template: str, group: ApplicationGroup, release: ReleaseDocument) -> str:
        if self._engine is None:
            # Errors use these texts to say where to define a value, and which variables exist.
            names = "`values`, `release`, `group`, `cluster` and `target`"
            self._engine = TemplateEngine(TemplateRules(values="the target's `values`", names=names))
        try:
            return str(self._engine.at(context=self._variables(group, release)).render(template))
        except TemplateFailed as error:
            raise NylError(
                Code.TEMPLATE_INVALID,
                f"{group.location}: cannot render `spec.applicationNameTemplate` of ApplicationGroup {group.name} for "
                f"Release {release.name}: {error.reason}.",
                error.fix,
                location=group.location,
            ) from None

    def _variables(self, group: ApplicationGroup, release: ReleaseDocument) -> dict[str, Any]:
        metadata = release.document.get("metadata") or {"name": release.name, "namespace": release.namespace}
        return {
            **self._target_variables,
            "release": {"name": release.name, "namespace": release.namespace, "metadata": metadata},
            "group": {"name": group.name, "metadata": {"name": group.name, "labels": group.labels}},
        }


def checked_name(name: str, what: str, location: Location | None) -> str:
    """Return the name if it is a valid Kubernetes object name. Raises NYL-RESOURCE-INVALID."""
    if _DNS_SUBDOMAIN.fullmatch(name):
        return name
    raise NylError(
        Code.RESOURCE_INVALID,
        f"The name {name!r} of {what} is not a valid Kubernetes name.",
        "use at most 253 lowercase letters, digits, dots and hyphens",
        location=location,
    )
